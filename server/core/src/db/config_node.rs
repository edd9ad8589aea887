//! The members as `/zookeeper/config` and the transactions that set it have them.

use zk_wire::membership::Membership;
use zk_wire::txn::TxnBody;

use super::{CONFIG_PATH, Database, Entry};

/// The config that a reconfiguration carries.
pub(crate) fn config_of(entry: &Entry) -> Option<Membership> {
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

/// A config from its text; `None` if it is none.
pub(crate) fn parse_config(data: &[u8]) -> Option<Membership> {
    Membership::parse(std::str::from_utf8(data).ok()?).ok()
}

/// The config in the tree, if a reconfiguration put it there.
pub(crate) fn config_in(db: &Database) -> Option<Membership> {
    let node = db.node(CONFIG_PATH)?;
    let found = parse_config(node.data()?)?;
    (found.version == node.head.stat.mzxid).then_some(found)
}
