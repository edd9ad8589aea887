//! Ensemble membership and quorum checks (Apache's `QuorumMaj` and `QuorumHierarchical`).
//!
//! A server tracks the committed config and, during a reconfiguration, the proposed one. Until the proposal is
//! committed or dropped, every decision needs a quorum of both (joint consensus).

use std::collections::BTreeSet;
use std::sync::Arc;

use zk_wire::membership::{Membership, Role, ServerSpec};
use zk_wire::{Epoch, Sid, Zxid};

/// The committed and the proposed membership config, as one server knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configs {
    /// The config that is currently in effect.
    pub committed: Membership,
    /// The config of an uncommitted reconfiguration, if any. Its version is higher than that of `committed`.
    pub proposed: Option<Membership>,
}

impl Configs {
    /// Looks up `sid` in the proposed config, then in the committed one.
    #[must_use]
    pub fn server(&self, sid: Sid) -> Option<&ServerSpec> {
        let newer = self.proposed.as_ref().and_then(|p| p.servers.get(&sid));
        newer.or_else(|| self.committed.servers.get(&sid))
    }
}

/// A membership config with its voter set and text form precomputed.
#[derive(Debug, Clone)]
struct Config {
    membership: Membership,
    voters: BTreeSet<Sid>,
    /// The config in text form, including its version.
    text: String,
}

impl Config {
    fn new(membership: Membership) -> Self {
        Self {
            voters: membership.voters().collect(),
            text: membership.to_text(),
            membership,
        }
    }

    fn is_quorum(&self, has: impl Fn(Sid) -> bool) -> bool {
        let voters = self.voters.iter().copied().filter(|sid| has(*sid));
        if self.membership.groups.is_empty() {
            return voters.count() > self.voters.len() / 2;
        }
        self.membership.is_quorum(voters)
    }
}

/// This server's view of the membership: the committed config and any proposed one. Decides which sets are quorums.
#[derive(Debug, Clone)]
pub(crate) struct Ensemble {
    me: Sid,
    /// This server's role if the committed config does not list it.
    unlisted_role: Role,
    committed: Arc<Config>,
    /// The config of an uncommitted reconfiguration. Invariant: its version is higher than that of `committed`.
    proposed: Option<Arc<Config>>,
}

impl Ensemble {
    /// Creates the view of server `me`, with `membership` as the committed config.
    pub(crate) fn new(membership: Membership, me: Sid) -> Self {
        Self {
            me,
            unlisted_role: Role::Participant,
            committed: Arc::new(Config::new(membership)),
            proposed: None,
        }
    }

    /// Sets the role that this server has while the committed config does not list it.
    pub(crate) fn with_unlisted_role(self, unlisted_role: Role) -> Self {
        Self {
            unlisted_role,
            ..self
        }
    }

    /// Creates the view of a standalone server, which is a quorum by itself.
    pub(crate) fn standalone(me: Sid) -> Self {
        let config = Config {
            membership: Membership::default(),
            voters: [me].into(),
            text: String::new(),
        };
        Self {
            me,
            unlisted_role: Role::Participant,
            committed: Arc::new(config),
            proposed: None,
        }
    }

    pub(crate) fn check_invariants(&self) {
        let (proposed, committed) = (self.proposed().map(|next| next.version), self.version());
        assert!(
            proposed.is_none_or(|proposed| proposed > committed),
            "the proposed config {proposed:x?} is not newer than {committed:x}"
        );
    }

    /// Records `next` as the proposed config. If `next` is not newer than the committed config, clears the proposed
    /// config instead. Returns true if anything changed.
    pub(crate) fn propose(&mut self, next: Membership) -> bool {
        let known = self.proposed.as_ref().map(|p| p.membership.version);
        let newer = next.version > self.version();
        if newer && known == Some(next.version) || !newer && known.is_none() {
            return false;
        }
        self.proposed = newer.then(|| Arc::new(Config::new(next)));
        true
    }

    /// Makes `next` the committed config and returns the previous one.
    pub(crate) fn activate(&mut self, next: Membership) -> Membership {
        let version = next.version;
        let before = std::mem::replace(&mut self.committed, Arc::new(Config::new(next)));
        self.proposed.take_if(|p| p.membership.version <= version);
        before.membership.clone()
    }

    /// Returns the membership that is currently in effect.
    pub(crate) fn committed(&self) -> &Membership {
        &self.committed.membership
    }

    /// Returns the membership of an uncommitted reconfiguration, if any.
    pub(crate) fn proposed(&self) -> Option<&Membership> {
        self.proposed.as_ref().map(|p| &p.membership)
    }

    /// Returns the committed config in text form.
    pub(crate) fn text(&self) -> &str {
        &self.committed.text
    }

    /// Returns the text of the proposed config, or of the committed config if none is proposed.
    pub(crate) fn last_seen_text(&self) -> &str {
        &self.proposed.as_ref().unwrap_or(&self.committed).text
    }

    /// Returns the version of the committed config.
    pub(crate) fn version(&self) -> i64 {
        self.committed.membership.version
    }

    fn configs(&self) -> impl Iterator<Item = &Config> {
        std::iter::once(self.committed.as_ref()).chain(self.proposed.as_deref())
    }

    /// Whether this server is an observer.
    pub(crate) fn is_observer(&self) -> bool {
        let own = self.committed.membership.servers.get(&self.me);
        own.map_or(self.unlisted_role, |s| s.role) == Role::Observer
    }

    /// Whether `sid` is a voter in the committed or the proposed config.
    pub(crate) fn is_voter(&self, sid: Sid) -> bool {
        self.configs().any(|c| c.voters.contains(&sid))
    }

    /// Whether the proposed config adds a voter.
    pub(crate) fn has_joining_voters(&self) -> bool {
        let mut voters = self.proposed.iter().flat_map(|c| &c.voters);
        voters.any(|sid| !self.committed.voters.contains(sid))
    }

    /// Returns the voters of the committed config.
    pub(crate) fn committed_voters(&self) -> &BTreeSet<Sid> {
        &self.committed.voters
    }

    /// Whether `sid` is a voter in the committed config.
    pub(crate) fn is_committed_voter(&self, sid: Sid) -> bool {
        self.committed.voters.contains(&sid)
    }

    /// Whether the committed config lists `sid`, as a voter or an observer.
    pub(crate) fn is_member(&self, sid: Sid) -> bool {
        self.committed.membership.servers.contains_key(&sid)
    }

    /// Whether `sid` may be elected. With hierarchical quorums, a server of weight 0 may not.
    pub(crate) fn may_lead(&self, sid: Sid) -> bool {
        let membership = &self.committed.membership;
        membership.groups.is_empty() || membership.weight(sid) != 0
    }

    /// Returns the voters of the committed and the proposed config, without duplicates.
    pub(crate) fn voters(&self) -> impl Iterator<Item = Sid> + '_ {
        let all: BTreeSet<Sid> = self.configs().flat_map(|c| &c.voters).copied().collect();
        all.into_iter()
    }

    /// Whether `holds` returns true for every voter of the committed and the proposed config.
    pub(crate) fn all_voters(&self, holds: impl Fn(Sid) -> bool) -> bool {
        self.configs()
            .flat_map(|c| &c.voters)
            .all(|sid| holds(*sid))
    }

    /// Whether `sids` are a quorum of the committed config and of the proposed config, if any. Non-voters are ignored.
    pub(crate) fn is_quorum(&self, sids: impl IntoIterator<Item = Sid>) -> bool {
        let sids: BTreeSet<Sid> = sids.into_iter().collect();
        self.is_quorum_of(|sid| sids.contains(&sid))
    }

    /// Whether the voters for which `has` returns true are a quorum of the committed config and of the proposed config,
    /// if any.
    pub(crate) fn is_quorum_of(&self, has: impl Fn(Sid) -> bool) -> bool {
        self.configs().all(|c| c.is_quorum(&has))
    }

    /// Whether every quorum of the committed config, and of the proposed config, has a voter for which `has` returns
    /// true. With an even number of equal voters, half of them suffice.
    pub(crate) fn overlaps_every_quorum(&self, has: impl Fn(Sid) -> bool) -> bool {
        self.configs().all(|c| !c.is_quorum(|sid| !has(sid)))
    }

    /// Whether an uncommitted reconfiguration exists that was proposed in an epoch before `epoch`.
    pub(crate) fn was_proposed_before(&self, epoch: Epoch) -> bool {
        let begin = Zxid::new(epoch, 0).to_wire();
        self.proposed().is_some_and(|next| next.version < begin)
    }

    /// Returns a copy that has only the committed config.
    pub(crate) fn without_proposed(&self) -> Self {
        Self {
            proposed: None,
            ..self.clone()
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Builds a membership with the given voter ids and config version.
    pub(crate) fn members(voters: &[i64], version: i64) -> Membership {
        let line = |sid: &i64| format!("server.{sid}=h{sid}:1:2\n");
        let text: String = voters.iter().map(line).collect();
        Membership::parse(&format!("{text}version={version:x}")).unwrap()
    }

    #[test]
    fn a_quorum_is_more_than_half_of_the_voters() {
        let text = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.9=d:1:2:observer";
        let e = Ensemble::new(Membership::parse(text).unwrap(), Sid(9));
        let quorum = |sids: &[i64]| e.is_quorum(sids.iter().map(|s| Sid(*s)));
        assert!(quorum(&[1, 3]) && !quorum(&[1, 9]) && !quorum(&[2, 2]) && !quorum(&[7, 8]));
        assert!(e.is_observer() && !e.is_voter(Sid(9)));
    }

    #[test]
    fn pending_reconfig_requires_a_quorum_of_both_configs() {
        let mut e = Ensemble::new(members(&[1, 2, 3], 0), Sid(1));
        assert!(!e.propose(members(&[1, 2, 3], 0)), "nothing new");
        assert!(e.propose(members(&[3, 4, 5], 7)));
        let quorum = |e: &Ensemble, sids: &[i64]| e.is_quorum(sids.iter().map(|s| Sid(*s)));
        assert!(!quorum(&e, &[1, 2]) && !quorum(&e, &[4, 5]) && !quorum(&e, &[1, 3, 2]));
        assert!(quorum(&e, &[1, 3, 4]) && e.voters().count() == 5);
        assert!(e.is_voter(Sid(5)) && !e.is_committed_voter(Sid(5)));
        e.activate(members(&[3, 4, 5], 7));
        assert!(quorum(&e, &[4, 5]) && !e.is_voter(Sid(1)) && e.proposed().is_none());
        assert!(e.propose(members(&[3, 4], 9)) && e.propose(members(&[3, 4, 5], 7)));
        assert!(e.proposed().is_none(), "the leader knows of no proposal");
    }
}
