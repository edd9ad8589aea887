//! Tests the handshake variants against bytes that the client of ClickHouse 26.9 sent.

use bytes::{BufMut, BytesMut};

use super::*;
use crate::client::{ConnectRequest, ConnectResponse};
use crate::frame::take_frame;

/// The part of a connect request that all handshake variants share, from the last seen zxid on. Its session timeout is 30 s.
const CONNECT_TAIL: &str =
    "0000000000000000 00007530 0000000000000000 00000010 00000000000000000000000000000000 01";

/// The request for the feature flags, and the block in which ClickHouse sent it.
const FLAGS_REQUEST: &str =
    "00000022 00000001 00000004 00000015 2f6b65657065722f666561747572655f666c616773 00";
const FLAGS_BLOCK_HEAD: &str = "5b331ad82102b389 40e312b355256dd8 82 31000000 26000000 f017";

fn hex(text: &str) -> BytesMut {
    BytesMut::from_iter(hex::decode(text.replace(' ', "")).unwrap())
}

fn captured_block() -> BytesMut {
    hex(&format!("{FLAGS_BLOCK_HEAD}{FLAGS_REQUEST}"))
}

/// Returns a compression block: a valid checksum, followed by the hex bytes `covered`, which begin with the compression method.
fn sealed(covered: &str) -> Vec<u8> {
    [&block::checksum(&hex(covered))[..], &hex(covered)].concat()
}

/// Returns the plain data of each block in `stream`.
fn decode_blocks(mut stream: &[u8]) -> Result<Vec<BytesMut>, crate::DecodeError> {
    let mut blocks = Vec::new();
    while let Some(header) = BlockHeader::peek(stream, 1 << 20)? {
        let mut plain = BytesMut::new();
        header.decode(stream, &mut plain)?;
        stream.advance(header.wire_len());
        blocks.push(plain);
    }
    assert!(stream.is_empty());
    Ok(blocks)
}

#[test]
fn handshake_variant_is_detected_only_after_whole_connect_request_arrives() {
    for (head, expected) in [
        ("0000000a", Handshake::supported(false, true)),
        ("0000000b 00", Handshake::supported(true, false)),
        ("0000000b 01", Handshake::supported(true, true)),
        ("0000000c 01 00", Handshake::Tracing),
    ] {
        let mut buf = BytesMut::new();
        for byte in hex(&format!("0000002d {head} {CONNECT_TAIL}")) {
            assert_eq!(Handshake::take(&mut buf), Handshake::Incomplete, "{head}");
            buf.put_u8(byte);
        }
        buf.put_u8(0xee);
        assert_eq!(Handshake::take(&mut buf), expected, "{head}");
        let frame = take_frame(&mut buf, 0, 45).unwrap().unwrap();
        let request = ConnectRequest::decode(frame).unwrap();
        let fields = (request.timeout_ms, request.session, request.read_only);
        assert_eq!(fields, (30_000, None, Some(true)), "{head}");
        assert_eq!(buf.as_ref(), [0xee], "{head}");
    }
}

#[test]
fn non_keeper_handshake_selects_default_variant_and_consumes_no_bytes() {
    for text in [
        "0000002d 00000000",
        "0000002d 0000000d",
        "0000001d 0000000b",
        "47455420",
    ] {
        let mut buf = hex(text);
        let standard = Handshake::Supported(Variant::default());
        assert_eq!((Handshake::take(&mut buf), buf), (standard, hex(text)));
    }
}

#[test]
fn captured_compressed_block_decodes_and_reencodes_byte_for_byte() {
    let captured = captured_block();
    assert_eq!(decode_blocks(&captured), Ok(vec![hex(FLAGS_REQUEST)]));
    let mut encoded = BytesMut::new();
    encode_block(&hex(FLAGS_REQUEST), &mut encoded);
    assert_eq!(encoded, captured);
}

#[test]
fn an_uncompressed_block_is_decoded() {
    let block = sealed("02 0c000000 03000000 010203");
    assert_eq!(decode_blocks(&block), Ok(vec![hex("010203")]));
}

#[test]
fn any_flipped_bit_in_compressed_block_fails_decoding() {
    for bit in 0..captured_block().len() * 8 {
        let mut block = captured_block();
        *block.get_mut(bit / 8).unwrap() ^= 1 << (bit % 8);
        assert!(decode_blocks(&block).is_err(), "{bit}");
    }
}

#[test]
fn invalid_compressed_block_header_is_rejected_before_payload_arrives() {
    for (case, fields) in [
        ("zstd", "90 0c000000 03000000"),
        ("expands beyond the limit", "82 0c000000 01001000"),
        ("stores too much", "82 ffffffff 03000000"),
        ("shorter than its header", "82 08000000 03000000"),
        ("uncompressed with two lengths", "02 0c000000 04000000"),
    ] {
        assert!(
            BlockHeader::peek(&sealed(fields), 1 << 20).is_err(),
            "{case}"
        );
    }
}

#[test]
fn lz4_data_must_expand_to_the_announced_length() {
    assert!(decode_blocks(&sealed("82 0d000000 03000000 30 010203")).is_ok());
    for plain_len in ["02", "04"] {
        let block = sealed(&format!("82 0d000000 {plain_len}000000 30 010203"));
        assert!(decode_blocks(&block).is_err(), "{plain_len}");
    }
}

#[test]
fn reply_encoding_does_not_depend_on_input_chunk_size() {
    let frame = |head: &[u8], body: &[u8]| {
        let len = i32::try_from(head.len() + body.len()).unwrap();
        [&len.to_be_bytes()[..], head, body].concat()
    };
    let response = ConnectResponse::refusal(Some(true)).encode().slice(4..);
    let (short, long) = ([5; 12], vec![6; 150_000]);
    let frames = |event: &[u8], reply: &[u8]| [frame(event, &short), frame(reply, &long)].concat();
    let narrow = frames(&(-1_i32).to_be_bytes(), &1_i32.to_be_bytes());
    let wide = frames(&(-1_i64).to_be_bytes(), &(1_i64 << 32).to_be_bytes());
    let input = [frame(&[0; 4], &response), narrow.clone()].concat();
    for (wide_xids, compressed, version, expected, block_lens) in [
        (false, true, 10_i32, &narrow, [20, 65_536, 65_536, 18_936]),
        (true, false, 11, &wide, [0; 4]),
        (true, true, 11, &wide, [24, 65_536, 65_536, 18_940]),
    ] {
        for piece_len in [1, 7, input.len()] {
            let mut encoder = ReplyEncoder::new(Variant {
                wide_xids,
                compressed,
            });
            let (mut xids, mut out) = (XidMap::default(), BytesMut::new());
            xids.narrow(&mut hex("0000000100000000 00000004")).unwrap();
            for piece in input.chunks(piece_len) {
                encoder.encode(piece, &mut xids, &mut out).unwrap();
            }
            assert_eq!(out.split_to(41), frame(&version.to_be_bytes(), &response));
            if compressed {
                let blocks = decode_blocks(&out).unwrap();
                assert!(blocks.iter().map(BytesMut::len).eq(block_lens));
                out = blocks.into_iter().flatten().collect();
            }
            assert!(out == *expected, "{wide_xids} {compressed} {piece_len}");
        }
    }
}
