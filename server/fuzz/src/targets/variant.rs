//! Fuzz targets for ClickHouse's handshake variants: the connect request, compressed blocks and 64-bit xids.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use zk_wire::client::ConnectResponse;
use zk_wire::client::variant::{
    BlockHeader, Handshake, ReplyEncoder, Variant, XidMap, encode_block,
};
use zk_wire::frame::take_frame;

use super::{FIELD_LEN_MAX, joined, pieces};
use crate::Target;

/// Fuzzes the detection of ClickHouse's variants of the connect request. The result must not depend on how the bytes are split.
pub(crate) const HANDSHAKE: Target = Target {
    name: "variant-handshake",
    run: handshake,
    seeds: || {
        let request = |variant: &[u8]| [&[0, 0, 0, 45, 0, 0, 0], variant, &[0; 41]].concat();
        [&[0][..], &[10], &[11, 0], &[11, 1], &[12, 1, 1]]
            .map(request)
            .into()
    },
};

/// Fuzzes the decoder of ClickHouse's compressed blocks, with the raw input and with a valid checksum on its first block.
pub(crate) const BLOCKS: Target = Target {
    name: "variant-blocks",
    run: |data| {
        decode_blocks(data);
        if let Ok(Some(header)) = BlockHeader::peek(data, FIELD_LEN_MAX)
            && let Some(covered) = data.get(16..header.wire_len())
        {
            let checksum = cityhash_rs::cityhash_102_128(covered).rotate_right(64);
            decode_blocks(&[&checksum.to_le_bytes(), covered].concat());
        }
        let mut block = BytesMut::new();
        encode_block(data, &mut block);
        assert_eq!(decode_blocks(&block), data);
    },
    seeds: || {
        let mut blocks = BytesMut::new();
        encode_block(&b"/clickhouse/tables".repeat(20), &mut blocks);
        encode_block(b"short", &mut blocks);
        let uncompressed = [&[0; 16][..], &[2, 11, 0, 0, 0, 2, 0, 0, 0, 7, 7]].concat();
        vec![blocks.to_vec(), uncompressed]
    },
};

/// Fuzzes 64-bit xids: each request's xid is mapped to 32 bits, and the encoded reply must carry the original xid again.
pub(crate) const REPLIES: Target = Target {
    name: "variant-replies",
    run: echo,
    seeds: || {
        let request = |(xid, op): (i64, i32)| {
            Bytes::from([&xid.to_be_bytes()[..], &op.to_be_bytes(), b"body"].concat())
        };
        let headers = [(-4, 100), (1 << 32, 4), (-2, 11), (i64::MAX, -11)];
        vec![joined(&headers.map(request))]
    },
};

fn handshake(data: &[u8]) {
    let mut whole = BytesMut::from(data);
    let expected = Handshake::take(&mut whole);
    let (mut buf, mut rest, mut found) = (BytesMut::new(), data, Handshake::Incomplete);
    while found == Handshake::Incomplete && rest.has_remaining() {
        buf.put_u8(rest.get_u8());
        found = Handshake::take(&mut buf);
    }
    buf.extend_from_slice(rest);
    assert_eq!((found, &buf), (expected, &whole));
    if matches!(found, Handshake::Supported(variant) if variant != Variant::default()) {
        assert!(matches!(take_frame(&mut buf, 0, 45), Ok(Some(_))));
    }
}

/// Decompresses the blocks of `stream` up to the first invalid one, and returns their data.
fn decode_blocks(mut stream: &[u8]) -> BytesMut {
    let mut plain = BytesMut::new();
    while let Ok(Some(header)) = BlockHeader::peek(stream, FIELD_LEN_MAX) {
        let start = plain.len();
        if header.decode(stream, &mut plain).is_err() {
            assert_eq!(plain.len(), start);
            break;
        }
        assert_eq!(plain.len(), start + header.plain_len());
        stream.advance(header.wire_len());
    }
    plain
}

fn put_frame(stream: &mut BytesMut, payload: &[u8]) {
    stream.put_uint(payload.len() as u64, 4);
    stream.extend_from_slice(payload);
}

fn echo(data: &[u8]) {
    let (mut xids, mut replies, mut expected) =
        (XidMap::default(), BytesMut::new(), BytesMut::new());
    put_frame(&mut replies, &ConnectResponse::refusal(None).encode());
    let response_len = replies.len();
    for request in pieces(data) {
        let mut narrowed = BytesMut::from(request.as_ref());
        if xids.narrow(&mut narrowed).is_err() {
            continue;
        }
        put_frame(&mut replies, &narrowed);
        // The reply to a ping has the xid -2, whatever the request had.
        match narrowed.strip_prefix(&(-2_i32).to_be_bytes()) {
            Some(rest) => put_frame(&mut expected, &[&(-2_i64).to_be_bytes(), rest].concat()),
            None => put_frame(&mut expected, &request),
        }
    }
    let mut encoder = ReplyEncoder::new(Variant {
        wide_xids: true,
        compressed: true,
    });
    let mut out = BytesMut::new();
    for piece in replies.chunks(1 + data.len() % 61) {
        encoder
            .encode(piece, &mut xids, &mut out)
            .expect("replies in request order");
    }
    out.advance(response_len);
    assert_eq!(decode_blocks(&out), expected);
}
