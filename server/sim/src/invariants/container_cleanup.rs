//! Container cleanup: the ensemble issues a delete of its own only for a container that once had children and is now
//! empty.
//!
//! Apache ZooKeeper's `ContainerManager` checks a container twice, when it collects candidates and again when the
//! delete is processed, so a child created in between prevents the delete.

use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{SessionId, Zxid};

use super::{CheckResult, ensure};
use crate::oracle::{CONTAINER, Oracle};

/// Checks that a delete issued by the ensemble itself removes only an empty container that once had children. `before` is
/// the zxid that precedes the committed `txn`.
pub(crate) fn committed(txn: &Txn, before: Zxid, oracle: &Oracle) -> CheckResult {
    let TxnBody::Delete { path, .. } = &txn.body else {
        return Ok(());
    };
    if txn.header.session != SessionId::NONE {
        return Ok(());
    }
    let node = oracle.node(path, before);
    let served = node.is_some_and(|node| {
        node.owner == CONTAINER && node.created > 0 && node.children.is_empty()
    });
    ensure(served, "containers", || {
        format!("{} deletes {path}, which is {node:?}", txn.header.zxid)
    })
}

#[cfg(test)]
mod tests {
    use zk_wire::Epoch;
    use zk_wire::txn::CreateKind;

    use super::*;
    use crate::oracle::tests::{create, delete, txn};

    #[test]
    fn detects_cleanup_of_anything_but_a_used_and_emptied_container() {
        let z = |counter| Zxid::new(Epoch(1), counter);
        let mut oracle = Oracle::default();
        oracle.apply(&txn(1, create("/c", CreateKind::Container)));
        oracle.apply(&txn(2, create("/c/x", CreateKind::Persistent)));
        oracle.apply(&txn(3, delete("/c/x")));
        let cleanup = |path: &str| {
            let mut txn = txn(4, delete(path));
            txn.header.session = SessionId::NONE;
            txn
        };
        assert!(
            committed(&cleanup("/c"), z(1), &oracle).is_err(),
            "never used"
        );
        assert!(committed(&cleanup("/c"), z(2), &oracle).is_err(), "in use");
        assert!(committed(&cleanup("/c/x"), z(2), &oracle).is_err());
        assert!(committed(&cleanup("/c"), z(3), &oracle).is_ok());
        assert!(committed(&txn(4, delete("/c")), z(2), &oracle).is_ok());
    }
}
