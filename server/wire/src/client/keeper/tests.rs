//! Golden bytes of Keeper's dialect, written by hand from the layouts that ClickHouse's client reads and writes.

use super::*;
use crate::client::request::NO_TTL;
use crate::client::{
    CreateRequest, ErrorCode, MultiOp, PartReply, Request, RequestHeader, Response, decode_parts,
};
use crate::{Acl, Stat, Xid};

/// The string `/a`.
const PATH: &str = "00000002 2f61";
const END: &str = "ffffffff 01 ffffffff";
const STAT_BYTES: &str = "0000000000000001 0000000000000002 0000000000000003 0000000000000004 \
    00000005 00000006 00000007 0000000000000008 00000009 0000000a 000000000000000b";
const STAT: Stat = Stat {
    czxid: 1,
    mzxid: 2,
    ctime: 3,
    mtime: 4,
    version: 5,
    cversion: 6,
    aversion: 7,
    ephemeral_owner: 8,
    data_length: 9,
    num_children: 10,
    pzxid: 11,
};

fn hex(text: &str) -> Bytes {
    hex::decode(text.replace(' ', "")).unwrap().into()
}

/// Decodes a request from its opcode and body.
fn decode(text: &str) -> Result<Option<Request>, DecodeError> {
    let (header, body) = RequestHeader::split(hex(&format!("00000001 {text}")))?;
    Request::decode_keeper(OpCode::from_wire(header.op).unwrap(), body, 1000)
}

/// Checks that the hex `text` decodes to `request`, that `request` encodes to `text`, and that no truncation of `text` decodes.
#[track_caller]
fn check_request(text: &str, request: &Request) {
    assert_eq!(decode(text), Ok(Some(request.clone())), "{text}");
    let frame = hex(&format!("00000001 {text}"));
    assert_eq!(request.encode_with_header(Xid(1)), frame, "{text}");
    let digits = text.replace(' ', "");
    for len in (0..digits.len()).step_by(2) {
        assert!(decode(&digits[..len]).is_err(), "{len} digits of {text}");
    }
}

/// Returns a test case for each kind of read: the opcode in hex, the hex bytes after the path, and the decoded request.
fn reads() -> Vec<(&'static str, &'static str, KeeperRead)> {
    use ListFilter::{All, Ephemeral, Persistent};
    let detailed = |filter, with_stat, with_data| ReadKind::DetailedList {
        filter,
        with_stat,
        with_data,
    };
    let recursive = |limit| ReadKind::ListRecursive { limit };
    let cases = [
        ("00000003", "01", true, ReadKind::Exists),
        ("00000004", "00", false, ReadKind::GetData),
        ("00000008", "01", true, ReadKind::GetChildren),
        ("0000000c", "00", false, ReadKind::GetChildren2),
        ("000001f4", "01 00", true, ReadKind::FilteredList(All)),
        (
            "000001f4",
            "00 01",
            false,
            ReadKind::FilteredList(Persistent),
        ),
        (
            "000001f4",
            "00 02",
            false,
            ReadKind::FilteredList(Ephemeral),
        ),
        (
            "000001fa",
            "01 02 01 00",
            true,
            detailed(Ephemeral, true, false),
        ),
        ("000001fa", "00 00 00 01", false, detailed(All, false, true)),
        ("000001fb", "000003e8", false, recursive(1000)),
        ("000001fb", "ffffffff", false, recursive(u32::MAX)),
    ];
    let read = |(op, rest, watch, kind)| {
        let path = "/a".to_owned();
        (op, rest, KeeperRead { path, watch, kind })
    };
    cases.map(read).into()
}

/// Returns a test case for each kind of write: the opcode in hex, the hex bytes after the path, and the decoded request. The
/// first case is ZooKeeper's standard `check`.
fn writes() -> Vec<(&'static str, String, KeeperWrite)> {
    let (path, version) = (|| "/a".to_owned(), 7);
    let create = CreateRequest {
        path: path(),
        data: Some(Bytes::from_static(b"x")),
        acl: Some(vec![Acl::world(31)]),
        flags: 1,
        ttl_ms: NO_TTL,
    };
    let after_path =
        "00000001 78 00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65 00000001";
    let cases = [
        (
            "0000000d",
            "00000007",
            KeeperWrite::Standard(MultiOp::Check {
                path: path(),
                version,
            }),
        ),
        (
            "000001f5",
            "00000007",
            KeeperWrite::CheckNotExists {
                path: path(),
                version,
            },
        ),
        (
            "000001f6",
            after_path,
            KeeperWrite::CreateIfNotExists(create),
        ),
        (
            "000001f7",
            "ffffffff",
            KeeperWrite::RemoveRecursive {
                path: path(),
                limit: u32::MAX,
            },
        ),
        (
            "000001f8",
            &format!("00000007 {STAT_BYTES}"),
            KeeperWrite::CheckStat {
                path: path(),
                version,
                expected: STAT,
            },
        ),
        (
            "000001f9",
            "00000007",
            KeeperWrite::TryRemove {
                path: path(),
                version,
            },
        ),
    ];
    cases
        .map(|(op, rest, write)| (op, rest.to_owned(), write))
        .into()
}

fn part(op: &str, rest: &str) -> String {
    format!("{op} 00 ffffffff {PATH} {rest} ")
}

#[test]
fn reads_have_the_same_body_alone_and_in_a_multi_read() {
    for (op, rest, read) in reads().into_iter().skip(4) {
        let request = Request::KeeperRead(Batch::One(read));
        check_request(&format!("{op} {PATH} {rest}"), &request);
    }
    let each = reads().into_iter();
    let (text, parts): (String, _) = each.map(|(op, rest, read)| (part(op, rest), read)).unzip();
    let request = Request::KeeperRead(Batch::Multi(parts));
    check_request(&format!("00000016 {text} {END}"), &request);
}

#[test]
fn writes_have_the_same_body_alone_and_in_a_multi() {
    for (op, rest, write) in writes() {
        let request = Request::KeeperWrite(Batch::One(write));
        check_request(&format!("{op} {PATH} {rest}"), &request);
    }
    let each = writes().into_iter();
    let (text, parts): (String, _) = each.map(|(op, rest, w)| (part(op, &rest), w)).unzip();
    let request = Request::KeeperWrite(Batch::Multi(parts));
    check_request(&format!("0000000e {text} {END}"), &request);
}

#[test]
fn single_keeper_write_is_forwarded_as_keeper_multi_and_version_check_as_standard_multi() {
    for (index, (op, rest, write)) in writes().into_iter().enumerate() {
        let forwarded_op = if index == 0 { 14 } else { 0x5153 };
        let (actual_op, body) = Batch::One(write).forwarded(hex(&format!("{PATH} {rest}")));
        assert_eq!(actual_op.to_wire(), forwarded_op);
        assert_eq!(body, hex(&format!("{} {END}", part(op, &rest))));
    }
}

#[test]
fn standard_get_data_and_multi_from_keeper_client_decode_as_standard_requests() {
    let (path, version) = ("/a".to_owned(), 7);
    let get = Request::GetData {
        path: path.clone(),
        watch: true,
    };
    check_request(&format!("00000004 {PATH} 01"), &get);
    let multi = Request::Multi(vec![MultiOp::Delete { path, version }]);
    let delete = part("00000002", "00000007");
    check_request(&format!("0000000e {delete} {END}"), &multi);
}

#[test]
fn clickhouse_feature_flags_request_decodes_as_keeper_get_data() {
    let read = KeeperRead {
        path: "/keeper/feature_flags".to_owned(),
        watch: false,
        kind: ReadKind::GetData,
    };
    let text = "00000004 00000015 2f6b65657065722f666561747572655f666c616773 00";
    check_request(text, &Request::KeeperRead(Batch::One(read)));
}

#[test]
fn malformed_requests_are_rejected() {
    let batch = |op, part_op, rest| format!("{op} {} {END}", part(part_op, rest));
    for (name, text) in [
        ("unknown filter", format!("000001f4 {PATH} 00 03")),
        ("null path", "000001f7 ffffffff 00000001".to_owned()),
        ("read in a multi", batch("0000000e", "000001f4", "00 00")),
        ("nested multi", batch("0000000e", "0000000e", END)),
        ("opcode 508", batch("00000016", "000001fc", "00")),
        (
            "check in a multiRead",
            batch("00000016", "0000000d", "00000007"),
        ),
    ] {
        assert!(decode(&text).is_err(), "{name}");
    }
}

#[track_caller]
fn check_reply(op: OpCode, text: &str, response: &Response) {
    let frame = hex(&format!("00000001 0000000000000002 00000000 {text}"));
    assert_eq!(response.encode(Xid(1), 2), frame, "{op:?}");
    let mut r = Reader::unlimited(hex(text));
    let decoded = match op == OpCode::Multi || op == OpCode::MultiRead {
        true => decode_parts(&mut r).map(Response::KeeperParts),
        false => Response::decode(op, &mut r),
    };
    assert_eq!((decoded.as_ref(), r.remaining()), (Ok(response), 0));
}

#[test]
fn reply_body_is_encoded_identically_alone_and_inside_multi() {
    let names = || vec!["b".to_owned()];
    let detailed = |stats, data| {
        let (names, stat) = (names(), STAT);
        Response::DetailedList(Box::new(DetailedList {
            names,
            stat,
            stats,
            data,
        }))
    };
    let list = format!("00000001 00000001 62 {STAT_BYTES}");
    let data = vec![Bytes::from_static(b"x")];
    for (op, text, response) in [
        (500, list.clone(), Response::ChildrenStat(names(), STAT)),
        (501, String::new(), Response::Empty),
        (502, PATH.to_owned(), Response::Path("/a".to_owned())),
        (503, String::new(), Response::Empty),
        (504, String::new(), Response::Empty),
        (505, String::new(), Response::Empty),
        (
            506,
            format!("{list} 00000001 {STAT_BYTES} 00000000"),
            detailed(vec![STAT], vec![]),
        ),
        (
            506,
            format!("{list} 00000000 00000001 00000001 78"),
            detailed(vec![], data),
        ),
        (
            507,
            format!("00000001 {PATH}"),
            Response::Children(vec!["/a".to_owned()]),
        ),
    ] {
        let part = format!("{op:08x} 00 00000000 {text} {END}");
        let op = OpCode::from_wire(op).unwrap();
        check_reply(op, &text, &response);
        let result = Ok(response);
        let parts = Response::KeeperParts(vec![PartReply { op, result }]);
        check_reply(OpCode::MultiRead, &part, &parts);
    }
}

#[test]
fn failed_read_in_multi_read_reply_is_encoded_with_opcode_and_error_but_no_body() {
    let parts = [(OpCode::Exists, -101), (OpCode::DetailedList, -102)];
    let parts = parts.map(|(op, code)| PartReply {
        op,
        result: Err(code),
    });
    let text = format!("00000003 00 ffffff9b 000001fa 00 ffffff9a {END}");
    check_reply(
        OpCode::MultiRead,
        &text,
        &Response::KeeperParts(parts.into()),
    );
}

#[test]
fn each_keeper_feature_flag_maps_to_expected_bit_and_name() {
    let expected = [
        ("8000", "filtered_list"),
        ("4000", "multi_read"),
        ("2000", "check_not_exists"),
        ("1000", "create_if_not_exists"),
        ("0800", "remove_recursive"),
        ("0400", "multi_watches"),
        ("0200", "check_stat"),
        ("0100", "persistent_watches"),
        ("0080", "create_with_stats"),
        ("0040", "try_remove"),
        ("0020", "list_with_stat_and_data"),
        ("0010", "get_children_recursive"),
        ("0008", "create_ttl"),
        ("0004", "create_container"),
        ("0002", "max_request_size"),
    ];
    assert_eq!(Feature::ALL.len(), expected.len());
    for (feature, (bits, name)) in Feature::ALL.iter().zip(expected) {
        let flags = FeatureFlags::from_iter([*feature]);
        assert_eq!(
            (&flags.to_bytes()[..], feature.name()),
            (&hex(bits)[..], name)
        );
        let flags = FeatureFlags::from_bytes(flags.to_bytes());
        assert!(Feature::ALL.iter().all(|f| flags.has(*f) == (f == feature)));
    }
}

#[test]
fn error_codes_unknown_to_clickhouse_are_mapped_to_codes_it_knows() {
    let is_known = |code| matches!(code, -10..=0 | -103..=-100 | -108 | -119..=-110 | -121);
    for error in (-200..0).filter_map(ErrorCode::from_wire) {
        let code = error.to_wire();
        let expected = match code {
            -124 => -115,
            // ClickHouse knows these two error codes, but would end its session on them.
            -5 | -7 => -8,
            _ if is_known(code) => code,
            _ => -8,
        };
        assert_eq!(error_for_keeper_client(code), expected, "{error:?}");
    }
    assert_eq!(error_for_keeper_client(0), 0);
}
