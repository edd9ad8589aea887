//! Reads the ensemble's membership from `/zookeeper/config` and from reconfig transactions.

use zk_wire::membership::Membership;
use zk_wire::txn::TxnBody;

use super::{CONFIG_PATH, Database, LogEntry};

/// Returns the new config if `entry` is a reconfig transaction.
pub(crate) fn config_from_txn(entry: &LogEntry) -> Option<Membership> {
    let TxnBody::SetData {
        reconfig: true,
        data: Some(data),
        ..
    } = &entry.txn.body
    else {
        return None;
    };
    parse_config(data)
}

/// Parses the text of a config; `None` if it is malformed.
pub(crate) fn parse_config(data: &[u8]) -> Option<Membership> {
    Membership::parse(std::str::from_utf8(data).ok()?).ok()
}

/// Returns the config in `/zookeeper/config`, provided that its version equals the node's mzxid, as after a reconfig.
pub(crate) fn config_from_tree(db: &Database) -> Option<Membership> {
    let node = db.node(CONFIG_PATH)?;
    let found = parse_config(node.data()?)?;
    (found.version == node.header.stat.mzxid).then_some(found)
}
