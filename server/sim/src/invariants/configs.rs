//! Membership configs: a server activates only committed configs, in increasing version order, and all servers agree on
//! the members of each version.
//!
//! Follows the dynamic reconfiguration of Apache ZooKeeper 3.5 (USENIX ATC 2012): committing a reconfiguration needs a
//! quorum of both the old and the new config. Later transactions need only a quorum of the new config.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Zxid;
use zk_wire::membership::Membership;

use super::agreement::History;
use super::{CheckResult, ensure};

const NAME: &str = "configs";

/// Tracks the committed membership configs and the config that is active on each server.
#[derive(Debug, Default)]
pub(crate) struct Configs {
    /// The voter sets, keyed by the zxid of the reconfiguration that introduced them. The initial set has zxid 0.
    voters: BTreeMap<Zxid, BTreeSet<u8>>,
    active_versions: BTreeMap<u8, i64>,
    members: BTreeMap<i64, String>,
    /// The config versions whose addresses may differ between servers, because a server took them from an unversioned
    /// config file.
    readdressed: BTreeSet<i64>,
}

impl Configs {
    /// Creates the checker for an ensemble whose initial voters have the ids `1..=servers`.
    pub(crate) fn new(servers: usize) -> Self {
        let first = (1..=servers).filter_map(|sid| u8::try_from(sid).ok());
        Self {
            voters: [(Zxid::ZERO, first.collect())].into(),
            ..Self::default()
        }
    }

    /// Records a committed reconfiguration.
    pub(crate) fn committed(&mut self, zxid: Zxid, config: &Membership) {
        let voters = config.voters().filter_map(|sid| u8::try_from(sid.0).ok());
        self.voters.insert(zxid, voters.collect());
    }

    /// Returns the number of committed reconfigurations.
    pub(crate) fn count(&self) -> u64 {
        self.voters.len() as u64 - 1
    }

    /// Returns the voters of the config that was committed as of `zxid`.
    pub(crate) fn voters(&self, zxid: Zxid) -> BTreeSet<u8> {
        let config = self.voters.range(..=zxid).next_back();
        config.map(|(_, voters)| voters.clone()).unwrap_or_default()
    }

    /// Whether `sids` form a quorum that can commit `zxid`.
    pub(crate) fn is_quorum(&self, zxid: Zxid, sids: &BTreeSet<u8>) -> bool {
        let mut configs = self.voters.range(..=zxid).rev();
        let Some((at, last)) = configs.next() else {
            return false;
        };
        let enough = |voters: &BTreeSet<u8>| voters.intersection(sids).count() * 2 > voters.len();
        // A reconfiguration transaction also needs a quorum of the previous config.
        let before = configs.next().filter(|_| *at == zxid);
        enough(last) && before.is_none_or(|(_, voters)| enough(voters))
    }

    /// Records the config version that server `sid` loaded from disk at startup.
    pub(crate) fn started(&mut self, sid: u8, version: i64) {
        self.active_versions.insert(sid, version);
    }

    /// Records that a starting server found the config `version` in its data but not in its config file. It then takes
    /// the members' addresses from that file, so they may differ between servers.
    pub(crate) fn readdressed(&mut self, version: i64) {
        self.readdressed.insert(version);
    }

    /// Checks that the config that server `sid` has just activated is committed, is newer than its previous one, and has
    /// the same members as on other servers.
    pub(crate) fn activated(
        &mut self,
        sid: u8,
        version: i64,
        members: String,
        history: &History,
    ) -> CheckResult {
        let before = self
            .active_versions
            .insert(sid, version)
            .unwrap_or_default();
        ensure(before < version, NAME, || {
            format!("server {sid} goes from config {before:x} to {version:x}")
        })?;
        let zxid = Zxid::from_wire(version);
        ensure(
            zxid.counter() == 0 || history.is_committed(zxid),
            NAME,
            || format!("config {version:x} is in force at server {sid}, but not committed"),
        )?;
        let first = self
            .members
            .entry(version)
            .or_insert_with(|| members.clone());
        let parse = |text: &str| Membership::parse(&text.replace(',', "\n")).ok();
        let has_same_roles =
            || (parse(first).zip(parse(&members))).is_some_and(|(a, b)| a.same_roles(&b));
        let agrees = *first == members || self.readdressed.contains(&version) && has_same_roles();
        ensure(agrees, NAME, || {
            format!("config {version:x} is {members} at server {sid}, elsewhere {first}")
        })
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::Epoch;

    use super::*;
    use crate::invariants::agreement::tests::history;
    use crate::oracle::Oracle;

    fn z(counter: u32) -> Zxid {
        Zxid::new(Epoch(1), counter)
    }

    #[test]
    fn reconfig_needs_both_quorums_and_later_txns_only_the_new_one() {
        let mut configs = Configs::new(3);
        let next = "server.3=c:1:2\nserver.4=d:1:2\nserver.5=e:1:2";
        configs.committed(z(2), &Membership::parse(next).unwrap());
        let quorum = |at, sids: &[u8]| configs.is_quorum(at, &sids.iter().copied().collect());
        assert!(quorum(z(1), &[1, 2]) && !quorum(z(1), &[3, 4, 5]));
        assert!(!quorum(z(2), &[1, 2]) && !quorum(z(2), &[4, 5]) && quorum(z(2), &[1, 3, 4]));
        assert!(quorum(z(3), &[4, 5]) && !quorum(z(3), &[1, 2, 3]));
    }

    #[test]
    fn detects_activation_of_an_uncommitted_conflicting_or_older_config() {
        let mut history = history(3);
        history.commit(z(2), &mut Oracle::default()).unwrap();
        let mut configs = Configs::new(3);
        assert!(
            configs
                .activated(1, z(3).to_wire(), "a".into(), &history)
                .is_err()
        );
        assert!(
            configs
                .activated(2, z(2).to_wire(), "a".into(), &history)
                .is_ok()
        );
        assert!(
            configs
                .activated(3, z(2).to_wire(), "b".into(), &history)
                .is_err()
        );
        assert!(
            configs
                .activated(2, z(1).to_wire(), "c".into(), &history)
                .is_err()
        );
    }
}
