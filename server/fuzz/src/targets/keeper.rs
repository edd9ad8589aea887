//! The fuzz target and the sample requests for ClickHouse Keeper's dialect of the client protocol.

use bytes::{Bytes, BytesMut};
use zk_core::{ClientFrame, Dialect};
use zk_wire::client::keeper::{Batch, KeeperRead, KeeperWrite, ListFilter, ReadKind};
use zk_wire::client::request::NO_TTL;
use zk_wire::client::{CreateOp, CreateRequest, MultiOp, Request};
use zk_wire::frame::take_frame;
use zk_wire::{Acl, Stat};

use super::FIELD_LEN_MAX;
use super::client::{self, streams};
use crate::Target;

/// Fuzzes the decoding of request frames in ClickHouse Keeper's dialect, which a client selects by reading the feature flags.
pub(crate) const REQUEST: Target = Target {
    name: "keeper-request",
    run: request,
    seeds: || streams(&[requests(), client::requests()].concat()),
};

fn request(data: &[u8]) {
    let mut stream = BytesMut::from(data);
    let mut dialect = Dialect::Keeper;
    while let Ok(Some(frame)) = take_frame(&mut stream, 0, FIELD_LEN_MAX) {
        let Ok(ClientFrame::Request { request, xid, body }) = dialect.decode(frame, FIELD_LEN_MAX)
        else {
            continue;
        };
        let again = dialect.decode(request.encode_with_header(xid), FIELD_LEN_MAX);
        let Ok(ClientFrame::Request { request: again, .. }) = again else {
            panic!("{request:?} is not read again: {again:?}");
        };
        assert_eq!(again, request);
        if let Request::KeeperWrite(batch) = request {
            check_forwarding(&batch, body);
        }
    }
}

/// Checks that the leader decodes a forwarded write to the same operations as the server that received it from the client.
fn check_forwarding(batch: &Batch<KeeperWrite>, body: Bytes) {
    let (op, body) = batch.forwarded(body);
    let parts = match Request::decode(op, body.clone(), body.len()) {
        Ok(Some(Request::KeeperWrite(Batch::Multi(parts)))) => parts,
        Ok(Some(Request::Multi(ops))) => ops.into_iter().map(KeeperWrite::Standard).collect(),
        other => panic!("the leader reads {batch:?} as {other:?}"),
    };
    assert_eq!(parts, batch.parts());
}

/// Returns the request with which ClickHouse selects Keeper's dialect.
pub(crate) fn read_flags() -> Request {
    Request::KeeperRead(Batch::One(KeeperRead {
        path: "/keeper/feature_flags".to_owned(),
        watch: false,
        kind: ReadKind::GetData,
    }))
}

fn create(path: &str, flags: i32) -> CreateRequest {
    CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::from_static(b"x")),
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    }
}

/// Returns a multi that creates the subtree on which [`requests`] operate.
pub(crate) fn create_tree() -> Request {
    let nodes = [("/a", 0), ("/a/b", 0), ("/a/b/c", 0), ("/a/e", 1)];
    let parts = nodes.map(|(path, flags)| KeeperWrite::CreateIfNotExists(create(path, flags)));
    Request::KeeperWrite(Batch::Multi(parts.into()))
}

/// Returns a sample request for each of Keeper's operations, and multiRead and multi requests that combine them.
pub(crate) fn requests() -> Vec<Request> {
    let kinds = [
        ReadKind::Exists,
        ReadKind::GetData,
        ReadKind::GetChildren,
        ReadKind::GetChildren2,
        ReadKind::FilteredList(ListFilter::Ephemeral),
        ReadKind::DetailedList {
            filter: ListFilter::Persistent,
            with_stat: true,
            with_data: true,
        },
        ReadKind::ListRecursive { limit: 10 },
    ];
    let (path, watch, version) = (|| "/a".to_owned(), true, -1);
    let reads = kinds.map(|kind| KeeperRead {
        path: path(),
        watch,
        kind,
    });
    let writes = [
        KeeperWrite::Standard(MultiOp::Check {
            path: path(),
            version,
        }),
        KeeperWrite::CheckNotExists {
            path: path(),
            version: 1,
        },
        KeeperWrite::TryRemove {
            path: "/a/e".to_owned(),
            version,
        },
        KeeperWrite::RemoveRecursive {
            path: path(),
            limit: 10,
        },
        KeeperWrite::CreateIfNotExists(create("/a", 0)),
        KeeperWrite::Standard(MultiOp::Create {
            create: create("/a/", 2),
            op: CreateOp::Create2,
        }),
    ];
    // This check fails and aborts its multi, so only one of the two sample multis includes it.
    let check_stat = KeeperWrite::CheckStat {
        path: path(),
        version,
        expected: Stat::default(),
    };
    let failing = [writes.as_slice(), &[check_stat]].concat();
    let reads = reads
        .clone()
        .map(Batch::One)
        .into_iter()
        .chain([Batch::Multi(reads.into())]);
    let multis = [Batch::Multi(writes.into()), Batch::Multi(failing.clone())];
    let writes = failing.into_iter().map(Batch::One).chain(multis);
    let all = reads
        .map(Request::KeeperRead)
        .chain(writes.map(Request::KeeperWrite));
    all.chain([read_flags()]).collect()
}
