//! Tests requests that are rejected: those sent after `closeSession`, internal or unknown opcodes, and malformed
//! writes.

use zk_core::ClientFrame;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{MultiOp, Request};
use zk_wire::{Acl, Xid};

use crate::cluster::Cluster;
use crate::helpers::{create, exists, three};

/// The sentinel with which `Cluster::headers` represents a closed connection.
const CLOSED: (i32, i32) = (i32::MIN, 0);

/// Returns the error code of an `exists` request for `path` on server 1.
fn exists_code(c: &mut Cluster, path: &str) -> i32 {
    let (conn, _) = c.connect(1, None);
    c.send(1, conn, 1, exists(path, false));
    c.headers(conn)[0].1
}

#[test]
fn requests_after_close_session_are_not_executed() {
    let mut c = three();
    for sid in [1, 3] {
        let (conn, _) = c.connect(sid, None);
        let late = create("/late", 0);
        c.send_all(sid, conn, [(1, Request::CloseSession), (2, late)]);
        assert_eq!(c.headers(conn), [(1, 0), CLOSED], "{sid}");
        assert_eq!(exists_code(&mut c, "/late"), -101, "{sid}");
    }
}

#[test]
fn create_session_sent_as_a_request_fails_without_a_txn() {
    // Xid 1, the opcode of `createSession`, and a timeout of six seconds.
    const FRAME: &[u8] = b"\0\0\0\x01\xff\xff\xff\xf6\0\0\x17\x70";
    let mut c = three();
    for sid in [1, 3] {
        let (conn, _) = c.connect(sid, None);
        let before = c.status(3).zxid_logged;
        c.send_raw(sid, conn, FRAME);
        c.send(sid, conn, 2, exists("/", false));
        assert_eq!(c.headers(conn), [(1, -5), (2, 0)], "{sid}");
        assert_eq!(c.status(3).zxid_logged, before, "{sid}");
    }
}

/// Sends an opcode that does not exist, and the internal opcode `deleteContainer`.
#[test]
fn unknown_or_internal_opcode_fails_in_order_and_closes_the_connection() {
    const NONE: &[u8] = b"\0\0\0\x02\0\0\0\x0a";
    const DELETE_CONTAINER: &[u8] = b"\0\0\0\x02\0\0\0\x14\0\0\0\x02/b";
    let mut c = three();
    for (path, frame) in [("/a", NONE), ("/b", DELETE_CONTAINER)] {
        let (conn, _) = c.connect(1, None);
        c.pause(3);
        c.send(1, conn, 1, create(path, 0));
        c.send_raw(1, conn, frame);
        assert_eq!(c.take(conn), [], "the write comes first");
        c.resume(3, |_| {});
        assert_eq!(c.headers(conn), [(1, 0), (2, -6), CLOSED]);
        assert_eq!(exists_code(&mut c, path), 0);
    }
}

/// This matches Apache, which detects some malformed requests only after it has assigned them a zxid.
#[test]
fn write_with_a_null_path_consumes_a_zxid_and_other_malformed_requests_do_not() {
    const PATH: &[u8] = b"\0\0\0\x02/a";
    let with_null_path = |request: &Request| {
        let frame = request.encode_with_header(Xid(1));
        let at = frame.windows(PATH.len()).position(|bytes| bytes == PATH);
        let (before, path_and_rest) = frame.split_at(at.unwrap());
        [before, &[0xff; 4], &path_and_rest[PATH.len()..]].concat()
    };
    let multi = |acl| {
        let create = CreateRequest {
            path: "/a".into(),
            data: None,
            acl,
            flags: 0,
            ttl_ms: NO_TTL,
        };
        let op = CreateOp::Create;
        Request::Multi(vec![MultiOp::Create { create, op }])
    };
    let delete = Request::Delete {
        path: "/a".into(),
        version: -1,
    };
    let without_acl = multi(None).encode_with_header(Xid(1)).to_vec();
    let cut_short = [b"\0\0\0\x01\0\0\0\x01", PATH].concat();
    let mut c = three();
    for (what, frame, zxids) in [
        ("create", with_null_path(&create("/a", 0)), 1),
        ("delete", with_null_path(&delete), 1),
        (
            "multi",
            with_null_path(&multi(Some(vec![Acl::world(31)]))),
            1,
        ),
        ("multi without an ACL", without_acl, 0),
        ("exists", with_null_path(&exists("/a", false)), 0),
        ("create that ends early", cut_short, 0),
    ] {
        let frame = ClientFrame::decode(frame.into(), 1 << 20).unwrap();
        for sid in [1, 3] {
            let (conn, _) = c.connect(sid, None);
            let before = c.status(3).zxid_logged.as_u64();
            c.give_frame(sid, conn, frame.clone());
            c.send(sid, conn, 2, exists("/a", false));
            assert_eq!(c.headers(conn), [(1, -5), (2, -101)], "{what} at {sid}");
            let taken = c.status(3).zxid_logged.as_u64() - before;
            assert_eq!(taken, zxids, "{what} at {sid}");
        }
    }
}

#[test]
fn without_the_eager_acl_check_a_denied_write_becomes_an_error_txn() {
    let mut c = crate::helpers::three();
    let (conn, _) = c.connect(1, None);
    let readable = zk_wire::Acl {
        perms: zk_wire::data::perms::READ,
        id: zk_wire::Id::new("world", "anyone"),
    };
    c.send(
        1,
        conn,
        1,
        crate::helpers::create_with("/a", vec![readable], 0),
    );
    let before = c.status(1).zxid_applied;
    c.send(1, conn, 2, create("/a/b", 0));
    assert_eq!(c.headers(conn), [(1, 0), (2, -102)]);
    assert_eq!(Some(c.status(1).zxid_applied), before.next());
}
