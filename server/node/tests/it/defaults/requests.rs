//! A request for each opcode of the client protocol. The match is exhaustive, so a new opcode needs an entry.

use bytes::Bytes;
use zk_wire::client::keeper::{Batch, KeeperRead, KeeperWrite, ListFilter, ReadKind};
use zk_wire::client::request::{NO_TTL, PersistentWatches, ReconfigRequest};
use zk_wire::client::{
    CreateOp, CreateRequest, MultiOp, OpCode, ReadOp, Request, SetWatchesRequest,
};
use zk_wire::data::perms;
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};
use zk_wire::{Acl, Stat, Zxid};

const RECURSIVE_WATCH: i32 = 1;
const ANY_WATCH: i32 = 3;

/// Returns a request of each opcode that a client can send, aimed at `path`.
pub(super) fn all(path: &str) -> Vec<Request> {
    let opcodes = (i16::MIN..=i16::MAX).filter_map(|number| OpCode::from_wire(number.into()));
    opcodes
        .filter_map(|op| request(op, path.to_owned()))
        .collect()
}

fn node(path: String, flags: i32, ttl_ms: i64) -> CreateRequest {
    CreateRequest {
        path,
        data: Some(Bytes::new()),
        acl: Some(vec![Acl::world(perms::ALL)]),
        flags,
        ttl_ms,
    }
}

fn carried_watches(path: String, has_persistent: bool) -> Request {
    let paths = vec![path];
    Request::SetWatches(SetWatchesRequest {
        relative_zxid: Zxid::ZERO,
        data: paths.clone(),
        exist: paths.clone(),
        child: paths.clone(),
        persistent: has_persistent.then(|| PersistentWatches {
            exact: paths.clone(),
            recursive: paths,
        }),
        truncated_at_null: false,
    })
}

#[rustfmt::skip]
fn request(op: OpCode, path: String) -> Option<Request> {
    let (watch, version, data, limit) = (true, -1, Some(Bytes::new()), 1000);
    let acl = Some(vec![Acl::world(perms::ALL)]);
    let create = |op, flags, ttl_ms| Request::Create { create: node(path.clone(), flags, ttl_ms), op };
    let read = |kind| Request::KeeperRead(Batch::One(KeeperRead { path: path.clone(), watch: false, kind }));
    let write = |part| Request::KeeperWrite(Batch::One(part));
    let filter = ListFilter::All;
    Some(match op {
        OpCode::Create => create(CreateOp::Create, 0, NO_TTL),
        OpCode::Create2 => create(CreateOp::Create2, 0, NO_TTL),
        OpCode::CreateContainer => create(CreateOp::Container, 4, NO_TTL),
        OpCode::CreateTtl => create(CreateOp::Ttl, 5, 60_000),
        OpCode::Delete => Request::Delete { path, version },
        OpCode::Exists => Request::Exists { path, watch },
        OpCode::GetData => Request::GetData { path, watch },
        OpCode::SetData => Request::SetData { path, data, version },
        OpCode::GetAcl => Request::GetAcl { path },
        OpCode::SetAcl => Request::SetAcl { path, acl, version },
        OpCode::GetChildren => Request::GetChildren { path, watch },
        OpCode::GetChildren2 => Request::GetChildren2 { path, watch },
        // The reply repeats the path.
        OpCode::Sync => Request::Sync { path: Some("/".into()) },
        OpCode::Ping => Request::Ping,
        OpCode::Check => Request::Multi(vec![MultiOp::Check { path, version }]),
        OpCode::Multi => Request::Multi(vec![MultiOp::SetData { path, data, version }]),
        OpCode::Reconfig => Request::Reconfig(ReconfigRequest {
            joining: Some("server.9=127.0.0.1:1:2:observer".into()), from_config: -1, ..ReconfigRequest::default()
        }),
        OpCode::CheckWatches => Request::CheckWatches { path, kind: ANY_WATCH },
        OpCode::RemoveWatches => Request::RemoveWatches { path, kind: ANY_WATCH },
        OpCode::MultiRead => Request::MultiRead(vec![ReadOp::GetData { path: path.clone() }, ReadOp::GetChildren { path }]),
        OpCode::Auth => Request::Auth { scheme: Some("super".into()), auth: data },
        OpCode::SetWatches => carried_watches(path, false),
        OpCode::SetWatches2 => carried_watches(path, true),
        OpCode::Sasl => Request::Sasl { token: Bytes::new() },
        OpCode::GetEphemerals => Request::GetEphemerals { prefix: Some(path) },
        OpCode::GetAllChildrenNumber => Request::GetAllChildrenNumber { path },
        OpCode::AddWatch => Request::AddWatch { path, mode: RECURSIVE_WATCH },
        OpCode::WhoAmI => Request::WhoAmI,
        OpCode::FilteredList => read(ReadKind::FilteredList(filter)),
        OpCode::DetailedList => read(ReadKind::DetailedList { filter, with_stat: true, with_data: true }),
        OpCode::ListRecursive => read(ReadKind::ListRecursive { limit }),
        OpCode::CheckNotExists => write(KeeperWrite::CheckNotExists { path, version }),
        OpCode::CreateIfNotExists => write(KeeperWrite::CreateIfNotExists(node(path, 0, NO_TTL))),
        OpCode::RemoveRecursive => write(KeeperWrite::RemoveRecursive { path, limit }),
        OpCode::CheckStat => write(KeeperWrite::CheckStat { path, version, expected: Stat::default() }),
        OpCode::TryRemove => write(KeeperWrite::TryRemove { path, version }),
        OpCode::KeeperMulti => Request::KeeperWrite(Batch::Multi(vec![KeeperWrite::RemoveRecursive { path, limit }])),
        OpCode::Restore => Request::Restore(TxnBody::Create(CreateTxn {
            path, data, acl, kind: CreateKind::Persistent, parent_cversion: 0, create2: false,
        })),
        OpCode::CloseSession => Request::CloseSession,
        // Only servers send these, and no request stands for them.
        OpCode::DeleteContainer | OpCode::CreateSession => return None,
    })
}
