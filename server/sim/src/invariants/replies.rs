//! Replies: every reply matches the committed history exactly.
//!
//! A write reply carries the zxid of its transaction, and a read reply the zxid of the state that was read. All servers
//! apply the same history, so that zxid determines the correct reply: a write's outcome follows from the state before
//! it, and a read's result from the state at it. This checks linearizable writes and sequentially consistent reads
//! without searching for a valid order.

use bytes::Bytes;
use zk_wire::client::multi::decode_results;
use zk_wire::client::request::CreateRequest;
use zk_wire::client::{ErrorCode, MultiOp, MultiResult, OpCode, ReplyHeader, Request};
use zk_wire::jute::Reader;
use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{Acl, DecodeError, SessionId, Stat, Zxid};

use super::agreement::History;
use super::{CheckResult, Violation, ensure};
use crate::oracle::{Node, Oracle, split};

pub(super) const NAME: &str = "replies";

/// A reply as received by a client, with its body still encoded.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub header: ReplyHeader,
    pub body: Bytes,
}

impl Reply {
    /// Returns the zxid in the reply header, or `None` if the reply has none.
    pub(crate) fn zxid(&self) -> Option<Zxid> {
        (self.header.zxid >= 0).then(|| Zxid::from_wire(self.header.zxid))
    }
}

pub(crate) fn undecodable(why: DecodeError) -> Violation {
    Violation {
        invariant: NAME,
        detail: format!("a reply does not decode: {why}"),
    }
}

/// Whether `request` produces a transaction.
pub(crate) fn is_write(request: &Request) -> bool {
    let op = request.op();
    op.is_write() || op == OpCode::CloseSession
}

/// Returns the path that `create` produces in the state at zxid `at`, including any sequence suffix.
fn created_path(create: &CreateRequest, oracle: &Oracle, at: Zxid) -> String {
    let counter = split(&create.path)
        .and_then(|(parent, _)| oracle.node(parent, at))
        .map_or(0, |parent| parent.created);
    if create.flags & 2 == 0 {
        create.path.clone()
    } else {
        format!("{}{counter:010}", create.path)
    }
}

/// Returns the error that `op` must produce in the state at zxid `at`, or `None` if it must succeed.
fn expected_error(op: &MultiOp, oracle: &Oracle, at: Zxid) -> Option<ErrorCode> {
    let versioned = |path: &str, version: i32| match oracle.node(path, at) {
        None => Some(ErrorCode::NoNode),
        Some(node) if version != -1 && version != node.version => Some(ErrorCode::BadVersion),
        Some(_) => None,
    };
    match op {
        MultiOp::Create { create, .. } => {
            let path = created_path(create, oracle, at);
            let (parent, _) = split(&path)?;
            if parent != "/" && oracle.node(parent, at).is_none() {
                Some(ErrorCode::NoNode)
            } else if oracle.node(&path, at).is_some() {
                Some(ErrorCode::NodeExists)
            } else {
                None
            }
        }
        MultiOp::Delete { path, version } => versioned(path, *version).or_else(|| {
            let children = oracle.node(path, at).map_or(0, |node| node.children.len());
            (children > 0).then_some(ErrorCode::NotEmpty)
        }),
        MultiOp::SetData { path, version, .. } | MultiOp::Check { path, version } => {
            versioned(path, *version)
        }
    }
}

/// Converts a create, delete or setData request to the equivalent multi operation.
fn as_op(request: &Request) -> Option<MultiOp> {
    if let Request::Create { create, op } = request {
        let (create, op) = (create.clone(), *op);
        Some(MultiOp::Create { create, op })
    } else if let Request::Delete { path, version } = request {
        let (path, version) = (path.clone(), *version);
        Some(MultiOp::Delete { path, version })
    } else if let Request::SetData {
        path,
        data,
        version,
    } = request
    {
        Some(MultiOp::SetData {
            path: path.clone(),
            data: data.clone(),
            version: *version,
        })
    } else {
        None
    }
}

/// Returns the zxid of the reply to `request`, which must be committed.
pub(crate) fn committed_zxid(
    request: &Request,
    reply: &Reply,
    history: &History,
) -> Result<Zxid, Violation> {
    let zxid = reply.zxid().filter(|zxid| history.is_committed(*zxid));
    zxid.ok_or_else(|| Violation {
        invariant: NAME,
        detail: format!(
            "{request:?} is answered at {:#x}, which is not committed",
            reply.header.zxid
        ),
    })
}

/// Returns the committed transaction to which the reply to a write refers. It must be that of the request.
pub(crate) fn transaction<'a>(
    (session, xid): (SessionId, zk_wire::Xid),
    request: &Request,
    reply: &Reply,
    history: &'a History,
) -> Result<&'a Txn, Violation> {
    let zxid = committed_zxid(request, reply, history)?;
    let about = || format!("session {session}, {request:?} answered at {zxid}");
    let txn = history.txn(zxid).ok_or_else(|| Violation {
        invariant: NAME,
        detail: format!("{}: no transaction", about()),
    })?;
    ensure(
        txn.header.session == session && txn.header.xid == xid,
        NAME,
        || format!("{}: that is {:?}", about(), txn.header),
    )?;
    ensure(matches_request(request, &txn.body), NAME, || {
        format!("{}: that is {:?}", about(), txn.body)
    })?;
    Ok(txn)
}

/// Checks that the reply to a write matches its committed transaction and the state before it. `ended` is the zxid that
/// closed the session, if it is closed.
pub(crate) fn check_write(
    (session, ended): (SessionId, Option<Zxid>),
    xid: zk_wire::Xid,
    request: &Request,
    reply: &Reply,
    history: &History,
    oracle: &Oracle,
) -> CheckResult {
    let txn = transaction((session, xid), request, reply, history)?;
    let zxid = txn.header.zxid;
    let about = || format!("session {session}, {request:?} answered at {zxid}");
    if reply.header.err == ErrorCode::SessionExpired.to_wire() {
        return ensure(ended.is_some_and(|end| end < zxid), NAME, || {
            format!("{}: expired, and its end is {ended:?}", about())
        });
    }
    let before = history.before(zxid).unwrap_or(Zxid::ZERO);
    if let Request::Multi(ops) = request {
        return check_multi(ops, reply, txn, before, oracle);
    }
    if let TxnBody::Error { code } = txn.body {
        ensure(code == reply.header.err, NAME, || {
            format!("{}: error {}, logged {code}", about(), reply.header.err)
        })?;
    } else {
        ensure(reply.header.err == 0, NAME, || {
            format!("{}: error {}", about(), reply.header.err)
        })?;
    }
    if let Request::SetAcl { path, version, .. } = request {
        return check_set_acl(path, *version, reply, (before, zxid), oracle);
    }
    let Some(op) = as_op(request) else {
        return Ok(());
    };
    let expected = expected_error(&op, oracle, before).map_or(0, ErrorCode::to_wire);
    ensure(expected == reply.header.err, NAME, || {
        format!(
            "{}: error {}, must be {expected}",
            about(),
            reply.header.err
        )
    })?;
    if reply.header.err != 0 {
        return Ok(());
    }
    check_success(
        &op,
        &mut Reader::unlimited(reply.body.clone()),
        zxid,
        before,
        oracle,
    )
}

/// Whether `body` can be the transaction of `request`. Relies on the workload writing unique values.
fn matches_request(request: &Request, body: &TxnBody) -> bool {
    match (request, body) {
        (Request::Create { create, .. }, TxnBody::Create(made)) => create.data == made.data,
        (
            Request::SetData { data, path, .. },
            TxnBody::SetData {
                data: d, path: p, ..
            },
        ) => data == d && path == p,
        (Request::Create { .. } | Request::SetData { .. }, other) => {
            matches!(other, TxnBody::Error { .. })
        }
        (Request::Delete { path, .. }, TxnBody::Delete { path: p, .. }) => path == p,
        (_, body) => !matches!(
            body,
            TxnBody::Create(_)
                | TxnBody::SetData {
                    reconfig: false,
                    ..
                }
        ),
    }
}

/// Checks the reply to a setACL against the states before and after its transaction.
fn check_set_acl(
    path: &str,
    version: i32,
    reply: &Reply,
    (before, zxid): (Zxid, Zxid),
    oracle: &Oracle,
) -> CheckResult {
    let expected = match oracle.node(path, before) {
        None => Some(ErrorCode::NoNode),
        Some(node) if version != -1 && version != node.aversion => Some(ErrorCode::BadVersion),
        Some(_) => None,
    };
    let expected = expected.map_or(0, ErrorCode::to_wire);
    let err = reply.header.err;
    ensure(err == expected, NAME, || {
        format!("setACL {version} of {path} at {zxid}: error {err}, must be {expected}")
    })?;
    if err != 0 {
        return Ok(());
    }
    let stat = Stat::decode(&mut Reader::unlimited(reply.body.clone())).map_err(undecodable)?;
    let node = oracle.node(path, zxid);
    ensure(node.is_some_and(|node| node.stat() == stat), NAME, || {
        format!("setACL of {path} at {zxid} gives {stat:?}, must be {node:?}")
    })
}

fn check_success(
    op: &MultiOp,
    r: &mut Reader,
    zxid: Zxid,
    before: Zxid,
    oracle: &Oracle,
) -> CheckResult {
    let result = match op {
        MultiOp::Create { op, .. } => {
            let path = r.string_required("path").map_err(undecodable)?;
            if op.replies_with_stat() {
                MultiResult::Create2(path, Stat::decode(r).map_err(undecodable)?)
            } else {
                MultiResult::Create(path)
            }
        }
        MultiOp::Delete { .. } => MultiResult::Delete,
        MultiOp::SetData { .. } => MultiResult::SetData(Stat::decode(r).map_err(undecodable)?),
        MultiOp::Check { .. } => MultiResult::Check,
    };
    check_result(op, &result, zxid, before, oracle)
}

fn check_result(
    op: &MultiOp,
    result: &MultiResult,
    zxid: Zxid,
    before: Zxid,
    oracle: &Oracle,
) -> CheckResult {
    let stat = |path: &str| oracle.node(path, zxid).map(Node::stat).unwrap_or_default();
    let expected = match op {
        MultiOp::Create { create, op } => {
            let path = created_path(create, oracle, before);
            if op.replies_with_stat() {
                let stat = stat(&path);
                MultiResult::Create2(path, stat)
            } else {
                MultiResult::Create(path)
            }
        }
        MultiOp::Delete { .. } => MultiResult::Delete,
        MultiOp::SetData { path, .. } => MultiResult::SetData(stat(path)),
        MultiOp::Check { .. } => MultiResult::Check,
    };
    ensure(*result == expected, NAME, || {
        format!("{op:?} at {zxid} gives {result:?}, must be {expected:?}")
    })
}

/// Checks the reply to a multi. The workload touches each path at most once per multi, so every operation is checked
/// against the state before the transaction.
fn check_multi(
    ops: &[MultiOp],
    reply: &Reply,
    txn: &Txn,
    before: Zxid,
    oracle: &Oracle,
) -> CheckResult {
    ensure(reply.header.err == 0, NAME, || {
        format!("multi {ops:?} fails as a whole with {}", reply.header.err)
    })?;
    let mut r = Reader::unlimited(reply.body.clone());
    let results = decode_results(&mut r).map_err(undecodable)?;
    ensure(results.len() == ops.len(), NAME, || {
        format!("multi {ops:?} gives {results:?}")
    })?;
    let failed = ops
        .iter()
        .position(|op| expected_error(op, oracle, before).is_some());
    for (i, (op, result)) in ops.iter().zip(&results).enumerate() {
        let code = match failed {
            None => {
                check_result(op, result, txn.header.zxid, before, oracle)?;
                continue;
            }
            Some(at) if i < at => 0,
            Some(at) if i == at => expected_error(op, oracle, before).map_or(0, ErrorCode::to_wire),
            Some(_) => ErrorCode::RuntimeInconsistency.to_wire(),
        };
        ensure(*result == MultiResult::Error(code), NAME, || {
            format!("part {i} of multi {ops:?} gives {result:?}, must fail with {code}")
        })?;
    }
    Ok(())
}

/// Checks the reply to a read against the oracle's state at the reply's zxid.
pub(crate) fn check_read(
    request: &Request,
    reply: &Reply,
    history: &History,
    oracle: &Oracle,
) -> CheckResult {
    let (Request::Exists { path, .. }
    | Request::GetData { path, .. }
    | Request::GetAcl { path }
    | Request::GetChildren { path, .. }
    | Request::GetChildren2 { path, .. }) = request
    else {
        return ensure(reply.header.err == 0, NAME, || {
            format!("{request:?} fails with {}", reply.header.err)
        });
    };
    let zxid = committed_zxid(request, reply, history)?;
    let Some(node) = oracle.node(path, zxid) else {
        return ensure(
            reply.header.err == ErrorCode::NoNode.to_wire(),
            NAME,
            || {
                format!(
                    "{request:?} at {zxid} gives error {}, must be NONODE",
                    reply.header.err
                )
            },
        );
    };
    ensure(reply.header.err == 0, NAME, || {
        format!(
            "{request:?} at {zxid} fails with {}, but the node is there",
            reply.header.err
        )
    })?;
    let mut r = Reader::unlimited(reply.body.clone());
    let r = &mut r;
    let same = if matches!(request, Request::Exists { .. }) {
        Stat::decode(r).map_err(undecodable)? == node.stat()
    } else if matches!(request, Request::GetAcl { .. }) {
        let acl = r.vector(Acl::decode).map_err(undecodable)?;
        acl == node.acl && Stat::decode(r).map_err(undecodable)? == node.stat()
    } else if matches!(request, Request::GetData { .. }) {
        let data = r.buffer().map_err(undecodable)?;
        data == node.data && Stat::decode(r).map_err(undecodable)? == node.stat()
    } else {
        let names = r
            .vector(|r| r.string_required("name"))
            .map_err(undecodable)?;
        let mut names = names.unwrap_or_default();
        names.sort_unstable();
        let full = matches!(request, Request::GetChildren2 { .. });
        names.iter().eq(node.children.iter())
            && (!full || Stat::decode(r).map_err(undecodable)? == node.stat())
    };
    ensure(same, NAME, || {
        format!(
            "{request:?} at {zxid} gives {:?}, must be {node:?}",
            reply.body
        )
    })
}

#[cfg(test)]
mod tests {
    use zk_wire::client::Response;
    use zk_wire::{Epoch, Xid};

    use zk_wire::client::request::{CreateOp, NO_TTL};

    use super::*;
    use crate::invariants::agreement::tests::history;
    use crate::oracle::tests::txn;

    fn z(counter: u32) -> Zxid {
        Zxid::new(Epoch(1), counter)
    }

    fn reply(response: &Response, zxid: Zxid) -> Reply {
        let raw = response.encode(Xid(1), zxid.to_wire());
        let mut r = Reader::unlimited(raw);
        let header = ReplyHeader::decode(&mut r).unwrap();
        Reply {
            header,
            body: r.into_rest(),
        }
    }

    fn committed() -> (History, Oracle) {
        let (mut history, mut oracle) = (history(3), Oracle::default());
        history.commit(z(3), &mut oracle).unwrap();
        (history, oracle)
    }

    #[test]
    fn detects_a_read_reply_that_differs_from_the_state_at_its_zxid() {
        let (history, oracle) = committed();
        let request = Request::Exists {
            path: "/n2".into(),
            watch: false,
        };
        let stat = oracle.latest("/n2").unwrap().stat();
        let good = reply(&Response::Stat(stat), z(2));
        assert_eq!(check_read(&request, &good, &history, &oracle), Ok(()));
        let early = reply(&Response::Stat(stat), z(1));
        assert!(check_read(&request, &early, &history, &oracle).is_err());
        let other = Stat { version: 9, ..stat };
        let wrong = reply(&Response::Stat(other), z(3));
        assert!(check_read(&request, &wrong, &history, &oracle).is_err());
    }

    #[test]
    fn detects_a_write_reply_that_does_not_match_a_committed_txn() {
        let (history, oracle) = committed();
        let create = CreateRequest {
            path: "/n3".into(),
            data: Some(Bytes::from_static(b"x")),
            acl: None,
            flags: 0,
            ttl_ms: NO_TTL,
        };
        let request = Request::Create {
            create,
            op: CreateOp::Create,
        };
        let check = |zxid: Zxid, path: &str| {
            let reply = reply(&Response::Path(path.into()), zxid);
            let xid = Xid(i32::try_from(zxid.counter()).unwrap());
            check_write(
                (SessionId(1), None),
                xid,
                &request,
                &reply,
                &history,
                &oracle,
            )
        };
        assert_eq!(check(z(3), "/n3"), Ok(()));
        assert!(check(z(3), "/n4").is_err());
        assert!(check(z(4), "/n3").is_err());
    }

    #[test]
    fn detects_session_expired_returned_to_a_live_session() {
        let (mut history, mut oracle) = (history(2), Oracle::default());
        let err = ErrorCode::SessionExpired.to_wire();
        let late = txn(3, TxnBody::Error { code: err });
        history.appended(1, z(3), &late.encode()).unwrap();
        history.commit(z(3), &mut oracle).unwrap();
        let request = Request::Delete {
            path: "/n1".into(),
            version: -1,
        };
        let header = ReplyHeader {
            xid: late.header.xid,
            zxid: z(3).to_wire(),
            err,
        };
        let body = Bytes::new();
        let reply = Reply { header, body };
        let check = |ended| {
            let session = (SessionId(1), ended);
            check_write(
                session,
                late.header.xid,
                &request,
                &reply,
                &history,
                &oracle,
            )
        };
        assert_eq!(check(Some(z(2))), Ok(()));
        assert!(check(None).is_err());
        assert!(check(Some(z(4))).is_err());
    }
}
