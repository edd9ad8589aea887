//! Shared test helpers: request builders, reply decoding, and the default three-member ensemble.

use zk_core::ConnId;
use zk_wire::Acl;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{OpCode, ReplyHeader, Request, Response};
use zk_wire::jute::Reader;

use crate::cluster::{ClientEvent, Cluster};

pub(crate) const THREE: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";

/// Starts three members, with server 3 as the leader.
pub(crate) fn three() -> Cluster {
    let mut c = Cluster::new(THREE);
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c
}

pub(crate) fn write(c: &mut Cluster, sid: i64, path: &str) {
    let (conn, _) = c.connect(sid, None);
    c.send(sid, conn, 1, create(path, 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
}

pub(crate) fn has(c: &mut Cluster, sid: i64, path: &str) -> bool {
    let (conn, _) = c.connect(sid, None);
    c.send(sid, conn, 1, exists(path, false));
    c.headers(conn) == [(1, 0)]
}

pub(crate) fn start(c: &mut Cluster, sids: &[i64]) {
    sids.iter().for_each(|sid| c.start(*sid));
    c.run(10_000);
}

/// Starts an empty majority, and lets it found an ensemble without the other voters.
pub(crate) fn found(c: &mut Cluster, sids: &[i64]) {
    sids.iter().for_each(|sid| c.start(*sid));
    sids.iter().for_each(|sid| c.bootstrap(*sid));
    c.run(10_000);
}

pub(crate) fn create(path: &str, flags: i32) -> Request {
    create_with(path, vec![Acl::world(31)], flags)
}

pub(crate) fn create_with(path: &str, acl: Vec<Acl>, flags: i32) -> Request {
    let create = CreateRequest {
        path: path.into(),
        data: None,
        acl: Some(acl),
        flags,
        ttl_ms: NO_TTL,
    };
    Request::Create {
        create,
        op: CreateOp::Create,
    }
}

pub(crate) fn exists(path: &str, watch: bool) -> Request {
    Request::Exists {
        path: path.into(),
        watch,
    }
}

/// Decodes the only reply that the client has received, which must be a success.
#[track_caller]
pub(crate) fn answer(c: &mut Cluster, conn: ConnId, op: OpCode) -> Response {
    let got = c.take(conn);
    let [ClientEvent::Frame(frame)] = &got[..] else {
        panic!("not one answer: {got:?}")
    };
    let mut r = Reader::unlimited(frame.clone());
    assert_eq!(ReplyHeader::decode(&mut r).unwrap().err, 0);
    Response::decode(op, &mut r).unwrap()
}
