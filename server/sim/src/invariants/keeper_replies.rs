//! Replies in ClickHouse Keeper's dialect (part of the `replies` invariant): each reply, and the effect of each write,
//! equals the result of the reference model (`oracle/keeper.rs`).
//!
//! The server's size limits count estimates, so near a limit both the result and the refusal are accepted.

use std::collections::BTreeSet;

use zk_wire::Zxid;
use zk_wire::client::keeper::{Batch, KeeperRead, KeeperWrite, Part, ReadKind};
use zk_wire::client::{ErrorCode, PartReply, Response, decode_parts};
use zk_wire::jute::Reader;
use zk_wire::txn::TxnHeader;

use super::replies::{NAME, Reply, undecodable};
use super::{CheckResult, Violation, ensure};
use crate::limits::{MULTI_READ_BYTES, TXN_BYTES};
use crate::oracle::Oracle;
use crate::oracle::keeper::Draft;

/// Upper bound on the bytes that a server counts for one part or node, besides its path and data.
const OVERHEAD_BYTES: usize = 256;

/// Upper bound on the transaction bytes taken by the other operations of a multi that contains a recursive remove.
const OTHER_PARTS_BYTES: u64 = 10_000;

/// Decodes a reply into one result per part. Like ClickHouse, accepts no trailing bytes.
fn decode<T: Part>(batch: &Batch<T>, reply: &Reply) -> Result<Vec<PartReply>, Violation> {
    let mut r = Reader::unlimited(reply.body.clone());
    let op = batch.op();
    let parts = match (batch, reply.header.err) {
        (Batch::Multi(_), 0) => decode_parts(&mut r).map_err(undecodable)?,
        (Batch::One(_), 0) => {
            let result = Ok(Response::decode(op, &mut r).map_err(undecodable)?);
            vec![PartReply { op, result }]
        }
        (Batch::One(_), code) => vec![PartReply {
            op,
            result: Err(code),
        }],
        (Batch::Multi(_), _) => Vec::new(),
    };
    let (is_exact, len) = (r.into_rest().is_empty(), batch.parts().len());
    ensure(is_exact && parts.len() == len, NAME, || {
        format!("{op:?} of {len} parts gives {parts:?} in {reply:?}")
    })?;
    Ok(parts)
}

/// Checks that the reply to a read or multiRead equals the reference model's result at `zxid`, and respects the size limit.
pub(crate) fn check_read(
    batch: &Batch<KeeperRead>,
    reply: &Reply,
    zxid: Zxid,
    oracle: &Oracle,
) -> CheckResult {
    if let Batch::Multi(reads) = batch {
        let bytes = || reads.iter().map(|r| read_bytes_max(r, zxid, oracle));
        if reply.header.err == ErrorCode::BadArguments.to_wire() {
            return ensure(bytes().sum::<u64>() > MULTI_READ_BYTES, NAME, || {
                format!("{reads:?} is refused at {zxid}, but is within the size limit")
            });
        }
        ensure(reply.body.len() as u64 <= MULTI_READ_BYTES, NAME, || {
            format!("a multiRead at {zxid} gives {} bytes", reply.body.len())
        })?;
    }
    for (read, part) in batch.parts().iter().zip(decode(batch, reply)?) {
        let expected = oracle.keeper_read(read, zxid).map_err(ErrorCode::to_wire);
        let is_same = match (read.kind, &part.result, &expected) {
            (
                ReadKind::ListRecursive { .. },
                Ok(Response::Children(paths)),
                Ok(Response::Children(expected)),
            ) => is_breadth_first(paths, expected, &oracle.descendants(&read.path, zxid)),
            _ => part.result.clone().map(sorted) == expected,
        };
        ensure(is_same && part.op == read.op(), NAME, || {
            format!("{read:?} at {zxid} gives {part:?}, must be {expected:?}")
        })?;
    }
    Ok(())
}

/// Returns an upper bound on the bytes that `read` counts against the size limit of a multiRead.
fn read_bytes_max(read: &KeeperRead, zxid: Zxid, oracle: &Oracle) -> u64 {
    let mut paths = match read.kind {
        ReadKind::Exists | ReadKind::GetData => Vec::new(),
        ReadKind::GetChildren
        | ReadKind::GetChildren2
        | ReadKind::FilteredList(_)
        | ReadKind::DetailedList { .. }
        | ReadKind::ListRecursive { .. } => oracle.descendants(&read.path, zxid),
    };
    paths.push(read.path.clone());
    let data_len = |path| Some(oracle.node(path, zxid)?.data.as_ref()?.len());
    let each = paths.iter();
    each.map(|path| (OVERHEAD_BYTES + path.len() + data_len(path).unwrap_or(0)) as u64)
        .sum()
}

/// Whether `paths` equals `expected`, except for the order and the choice of nodes within one level of the subtree.
fn is_breadth_first(paths: &[String], expected: &[String], subtree: &[String]) -> bool {
    let depth = |path: &String| path.matches('/').count();
    let distinct: BTreeSet<&String> = paths.iter().collect();
    paths.iter().map(depth).eq(expected.iter().map(depth))
        && distinct.len() == paths.len()
        && distinct.is_subset(&subtree.iter().collect())
}

/// Orders a list of children by name, because the protocol leaves their order open.
fn sorted(mut response: Response) -> Response {
    fn sort_by_names<T>(names: &[String], items: &mut Vec<T>) {
        if items.len() == names.len() {
            let mut pairs: Vec<_> = names.iter().zip(items.drain(..)).collect();
            pairs.sort_by_key(|(name, _)| *name);
            items.extend(pairs.into_iter().map(|(_, item)| item));
        }
    }
    if let Response::Children(names) | Response::ChildrenStat(names, _) = &mut response {
        names.sort_unstable();
    } else if let Response::DetailedList(list) = &mut response {
        sort_by_names(&list.names, &mut list.stats);
        sort_by_names(&list.names, &mut list.data);
        list.names.sort_unstable();
    }
    response
}

/// Checks that the reply to a write and the effect of its transaction equal the reference model's result. The transaction
/// has `header`, and `before` is the zxid of its predecessor.
pub(crate) fn check_write(
    batch: &Batch<KeeperWrite>,
    reply: &Reply,
    (before, header): (Zxid, TxnHeader),
    oracle: &Oracle,
) -> CheckResult {
    let (zxid, actual) = (header.zxid, decode(batch, reply)?);
    let mut draft = Draft::new(oracle, before, header);
    let mut expected = Vec::new();
    for (part, actual) in batch.parts().iter().zip(&actual) {
        let is_refused = actual.result == Err(ErrorCode::NotEmpty.to_wire());
        let result = match is_oversized(part, is_refused, &draft.tree, zxid) {
            true => Err(ErrorCode::NotEmpty),
            false => draft.write(part),
        };
        match result {
            Ok(response) => expected.push(PartReply {
                op: part.op(),
                result: Ok(response),
            }),
            Err(code) => {
                expected = failure(batch, expected.len(), code);
                draft = Draft::new(oracle, before, header);
                break;
            }
        }
    }
    ensure(actual == expected, NAME, || {
        format!("{batch:?} at {zxid} gives {actual:?}, must be {expected:?}")
    })?;
    let Some(path) = draft.first_difference(oracle) else {
        return Ok(());
    };
    let (is, must) = (oracle.node(path, zxid), draft.tree.node(path, zxid));
    ensure(false, NAME, || {
        format!(
            "{batch:?} at {zxid} has the wrong effect on {path}: it is {is:?}, must be {must:?}"
        )
    })
}

/// Whether `part` removes a subtree whose deletes do not fit in a transaction. Near the size limit both answers are
/// valid, so the server's own decision, `is_refused`, is returned.
fn is_oversized(part: &KeeperWrite, is_refused: bool, tree: &Oracle, zxid: Zxid) -> bool {
    let KeeperWrite::RemoveRecursive { path, .. } = part else {
        return false;
    };
    let paths = tree.descendants(path, zxid);
    let bytes_min = paths.iter().map(String::len).sum::<usize>() as u64;
    let bytes_max = bytes_min + (paths.len() * OVERHEAD_BYTES) as u64 + OTHER_PARTS_BYTES;
    bytes_min > TXN_BYTES || is_refused && bytes_max > TXN_BYTES
}

/// Returns the results of a write whose part at `index` fails with `code`.
fn failure(batch: &Batch<KeeperWrite>, index: usize, code: ErrorCode) -> Vec<PartReply> {
    let codes = std::iter::repeat_n(0, index)
        .chain([code.to_wire()])
        .chain(std::iter::repeat(ErrorCode::RuntimeInconsistency.to_wire()));
    let op = batch.op();
    let reply = |code| PartReply {
        op,
        result: Err(code),
    };
    codes.take(batch.parts().len()).map(reply).collect()
}

#[cfg(test)]
mod tests {
    use zk_wire::client::ReplyHeader;
    use zk_wire::client::keeper::ListFilter;
    use zk_wire::client::response::encode_error;
    use zk_wire::txn::{CreateKind, TxnBody};
    use zk_wire::{Epoch, Xid};

    use super::*;
    use crate::oracle::tests::{create, delete, txn};

    fn z(counter: u32) -> Zxid {
        Zxid::new(Epoch(1), counter)
    }

    /// Returns a tree with `/w`, `/w/a`, `/w/a/x` and the ephemeral `/w/e`, at zxid 4.
    fn tree() -> Oracle {
        let mut oracle = Oracle::default();
        for (counter, path) in (1..).zip(["/w", "/w/a", "/w/a/x"]) {
            oracle.apply(&txn(counter, create(path, CreateKind::Persistent)));
        }
        oracle.apply(&txn(4, create("/w/e", CreateKind::Ephemeral)));
        oracle
    }

    fn reply(result: Result<Response, ErrorCode>) -> Reply {
        let mut r = Reader::unlimited(match result {
            Ok(response) => response.encode(Xid(1), 0),
            Err(code) => encode_error(Xid(1), 0, code.to_wire()),
        });
        let header = ReplyHeader::decode(&mut r).unwrap();
        let body = r.into_rest();
        Reply { header, body }
    }

    fn strings(items: &[&str]) -> Vec<String> {
        items.iter().map(ToString::to_string).collect()
    }

    fn is_valid_read(kind: ReadKind, response: Response) -> bool {
        let (path, watch) = ("/w".to_owned(), false);
        let batch = Batch::One(KeeperRead { path, watch, kind });
        check_read(&batch, &reply(Ok(response)), z(4), &tree()).is_ok()
    }

    #[test]
    fn detects_a_filtered_list_reply_that_ignores_its_filter() {
        let stat = tree().latest("/w").unwrap().stat();
        let is_valid = |filter, names: &[&str]| {
            let response = Response::ChildrenStat(strings(names), stat);
            is_valid_read(ReadKind::FilteredList(filter), response)
        };
        assert!(is_valid(ListFilter::All, &["e", "a"]));
        assert!(is_valid(ListFilter::Ephemeral, &["e"]));
        assert!(!is_valid(ListFilter::Persistent, &["a", "e"]));
    }

    #[test]
    fn detects_a_recursive_list_reply_that_is_incomplete_or_not_breadth_first() {
        let is_valid = |limit, paths: &[&str]| {
            let response = Response::Children(strings(paths));
            is_valid_read(ReadKind::ListRecursive { limit }, response)
        };
        assert!(is_valid(9, &["/w/e", "/w/a", "/w/a/x"]));
        assert!(is_valid(1, &["/w/e"]));
        assert!(!is_valid(9, &["/w/a", "/w/a/x", "/w/e"]));
        assert!(!is_valid(9, &["/w/a", "/w/e"]));
        assert!(!is_valid(2, &["/w/a", "/w/a"]));
    }

    #[test]
    fn detects_a_recursive_remove_with_a_wrong_reply_or_effect() {
        let is_valid = |limit, deleted: &[&str], result| {
            let deletes = deleted.iter().map(|path| delete(path));
            let (mut oracle, txn) = (tree(), txn(5, TxnBody::Multi(deletes.collect())));
            oracle.apply(&txn);
            let path = "/w/a".to_owned();
            let batch = Batch::One(KeeperWrite::RemoveRecursive { path, limit });
            check_write(&batch, &reply(result), (z(4), txn.header), &oracle).is_ok()
        };
        let subtree = ["/w/a/x", "/w/a"];
        assert!(is_valid(2, &subtree, Ok(Response::Empty)));
        assert!(is_valid(1, &[], Err(ErrorCode::NotEmpty)));
        assert!(!is_valid(1, &subtree, Ok(Response::Empty)));
        assert!(!is_valid(1, &["/w/a/x"], Err(ErrorCode::NotEmpty)));
        assert!(!is_valid(2, &["/w/a"], Ok(Response::Empty)));
        assert!(!is_valid(2, &[], Err(ErrorCode::NotEmpty)));
    }
}
