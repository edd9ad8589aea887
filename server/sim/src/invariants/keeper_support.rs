//! Keeper support: a client of ClickHouse Keeper's dialect is promised only what the ensemble can deliver.
//!
//! - A server without the extensions never receives a forwarded Keeper write.
//! - The writes are announced only if every voter has the extensions, or had them when it last took part. Once the
//!   ensemble is at rest, no server announces them if a voter lacks them, and otherwise every voter does.
//! - The client never gets an error code that it does not know, or that ends a session which could continue.
//!
//! The news that a voter has returned without the extensions needs time to spread, and can be lost with its leader. So
//! the check waits for causal evidence: a committed transaction that was proposed after the voter had joined. The
//! leader sent the news ahead of that proposal, so every server that has applied the transaction must know.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Zxid;
use zk_wire::client::keeper::{Feature, FeatureFlags};
use zk_wire::client::{ErrorCode, OpCode, decode_parts};
use zk_wire::jute::Reader;

use super::replies::{Reply, undecodable};
use super::{CheckResult, ensure};

pub(crate) const NAME: &str = "keeper support";

const WRITES: [Feature; 5] = [
    Feature::CheckNotExists,
    Feature::CreateIfNotExists,
    Feature::RemoveRecursive,
    Feature::CheckStat,
    Feature::TryRemove,
];

/// The state of a server that has had Keeper's extensions at some time.
#[derive(Debug, Clone, Copy)]
enum Support {
    /// The server has Keeper's extensions.
    Enabled,
    /// The server has restarted without the extensions.
    Disabled,
    /// The server has joined a leader as a voter without the extensions, when this was the highest proposed zxid.
    Joined(Zxid),
    /// The server has applied this transaction, which was proposed after it joined without the extensions.
    KnownDisabled(Zxid),
}

/// Tracks which voters support Keeper's write operations and, for a voter that no longer does, the zxid from which all
/// servers must know that.
#[derive(Debug, Default)]
pub(crate) struct KeeperSupport {
    /// The state of each server. Servers that never had Keeper's extensions have no entry.
    servers: BTreeMap<u8, Support>,
}

impl KeeperSupport {
    /// Records that server `sid` starts, with or without the extensions.
    pub(crate) fn on_start(&mut self, sid: u8, is_enabled: bool) {
        if is_enabled {
            self.servers.insert(sid, Support::Enabled);
        } else if let Some(support @ Support::Enabled) = self.servers.get_mut(&sid) {
            *support = Support::Disabled;
        }
    }

    /// Records that server `sid` starts to serve. `highest` is the highest zxid proposed so far.
    pub(crate) fn on_serving(&mut self, sid: u8, is_voter: bool, highest: Zxid) {
        if let Some(support @ (Support::Disabled | Support::Joined(_))) = self.servers.get_mut(&sid)
        {
            // Count only a voter as joined. An observer may be connected to a follower, so the leader need not know that
            // it lacks the extensions.
            *support = match is_voter {
                true => Support::Joined(highest),
                false => Support::Disabled,
            };
        }
    }

    /// Records that the serving server `sid` has applied `zxid`.
    pub(crate) fn on_applied(&mut self, sid: u8, zxid: Zxid) {
        if let Some(support) = self.servers.get_mut(&sid)
            && matches!(*support, Support::Joined(highest) if zxid > highest)
        {
            *support = Support::KnownDisabled(zxid);
        }
    }

    /// Checks that feature flags read at `zxid` do not announce Keeper's writes if one of the `voters` is known to lack them.
    pub(crate) fn check_flags(
        &self,
        flags: FeatureFlags,
        zxid: Zxid,
        voters: &BTreeSet<u8>,
    ) -> CheckResult {
        let lacks_support = |sid: &&u8| match self.servers.get(sid) {
            None => true,
            Some(Support::KnownDisabled(since)) => *since <= zxid,
            Some(Support::Enabled | Support::Disabled | Support::Joined(_)) => false,
        };
        let lacking: Vec<&u8> = voters.iter().filter(lacks_support).collect();
        ensure(!announces_writes(flags) || lacking.is_empty(), NAME, || {
            format!(
                "writes are announced at {zxid}, but the voters {lacking:?} do not support them"
            )
        })
    }

    /// Checks that, once all servers are in sync, server `sid` announces Keeper's writes exactly if all voters support them.
    pub(crate) fn check_at_rest(
        &self,
        sid: u8,
        flags: FeatureFlags,
        voters: &BTreeSet<u8>,
    ) -> CheckResult {
        let supports = |sid| matches!(self.servers.get(sid), Some(Support::Enabled));
        let expected = voters.iter().all(supports);
        let is_exact = WRITES.iter().all(|write| flags.has(*write) == expected);
        // A non-voter may leave Keeper's writes out of its feature flags: the follower that it replicates from may lack
        // Keeper's extensions, or it may count spare machines as voters.
        let may_withhold = !voters.contains(&sid) && !announces_writes(flags);
        ensure(is_exact || may_withhold, NAME, || {
            format!("server {sid} announces {flags:x?} at rest; voters {voters:?}, {self:?}")
        })
    }
}

/// Whether `flags` include a write that only a leader with the extensions can execute.
pub(crate) fn announces_writes(flags: FeatureFlags) -> bool {
    WRITES.iter().any(|write| flags.has(*write))
}

/// Checks that no learner forwards a Keeper write to server `sid` unless that server has Keeper's extensions (`is_enabled`).
pub(crate) fn check_forwarded(sid: u8, is_enabled: bool, op: i32) -> CheckResult {
    let is_keepers = op == OpCode::KeeperMulti.to_wire() || (500..=507).contains(&op);
    ensure(is_enabled || !is_keepers, NAME, || {
        format!("server {sid} lacks Keeper's extensions, and receives a write with opcode {op}")
    })
}

/// Checks that ClickHouse can handle every error code in the reply to a request with the opcode `op`.
pub(crate) fn check_error_codes(op: OpCode, reply: &Reply) -> CheckResult {
    let mut codes = vec![reply.header.err];
    if reply.header.err == 0 && matches!(op, OpCode::Multi | OpCode::MultiRead) {
        let parts = decode_parts(&mut Reader::unlimited(reply.body.clone()));
        let parts = parts.map_err(undecodable)?.into_iter();
        codes.extend(parts.filter_map(|part| part.result.err()));
    }
    ensure(codes.iter().copied().all(is_handled), NAME, || {
        format!("{op:?} gives {codes:?}, which ClickHouse cannot handle")
    })
}

/// Whether ClickHouse handles the error `code`, either as the result of one request or as a legitimate end of its
/// session. For the latter, other invariants check that the session really has expired or that the server is read-only.
fn is_handled(code: i32) -> bool {
    let ends_session = [ErrorCode::SessionExpired, ErrorCode::NotReadOnly].map(ErrorCode::to_wire);
    matches!(
        code,
        -3..=0 | -6 | -8 | -101 | -103 | -108 | -110 | -111 | -114
    ) || ends_session.contains(&code)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::Xid;
    use zk_wire::client::ReplyHeader;

    use super::*;

    fn all_flags() -> FeatureFlags {
        Feature::ALL.iter().copied().collect()
    }

    fn may_announce(support: &KeeperSupport, zxid: u64) -> bool {
        let checked = support.check_flags(all_flags(), Zxid::from_u64(zxid), &[1].into());
        checked.is_ok()
    }

    #[test]
    fn detects_keeper_writes_announced_despite_a_voter_without_support() {
        let mut support = KeeperSupport::default();
        support.on_start(1, false);
        assert!(!may_announce(&support, 1), "it never had them");
        support.on_start(1, true);
        support.on_start(1, false);
        support.on_serving(1, true, Zxid::from_u64(5));
        support.on_applied(1, Zxid::from_u64(5));
        assert!(may_announce(&support, 5), "the news may be in flight");
        support.on_applied(1, Zxid::from_u64(6));
        assert!(may_announce(&support, 5) && !may_announce(&support, 6));
        support.on_start(1, true);
        assert!(may_announce(&support, 6));
    }

    #[test]
    fn detects_wrong_feature_flags_at_rest() {
        let mut support = KeeperSupport::default();
        support.on_start(1, true);
        let reads: FeatureFlags = [Feature::MultiRead].into_iter().collect();
        assert!(support.check_at_rest(1, all_flags(), &[1].into()).is_ok());
        assert!(support.check_at_rest(1, reads, &[1].into()).is_err());
        assert!(support.check_at_rest(1, reads, &[1, 2].into()).is_ok());
        assert!(support.check_at_rest(3, reads, &[1].into()).is_ok());
        assert!(support.check_at_rest(3, all_flags(), &[2].into()).is_err());
    }

    #[test]
    fn detects_a_keeper_write_at_a_server_without_keeper_extensions() {
        let op = OpCode::KeeperMulti.to_wire();
        assert!(check_forwarded(1, false, op).is_err());
        assert!(check_forwarded(1, true, op).is_ok());
        assert!(check_forwarded(1, false, OpCode::Multi.to_wire()).is_ok());
    }

    #[test]
    fn detects_an_error_code_that_clickhouse_does_not_know_or_that_needlessly_ends_its_session() {
        for (err, is_valid) in [(-8, true), (-112, true), (-5, false), (-125, false)] {
            let (xid, zxid, body) = (Xid(1), 1, Bytes::new());
            let header = ReplyHeader { xid, zxid, err };
            let checked = check_error_codes(OpCode::MultiRead, &Reply { header, body });
            assert_eq!(checked.is_ok(), is_valid, "{err}");
        }
    }
}
