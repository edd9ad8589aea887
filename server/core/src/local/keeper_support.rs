//! Tracks which servers can execute Keeper's writes as a leader.
//!
//! ClickHouse reads the feature flags once per connection, and the connection outlives leader changes. So the writes
//! are announced only while every voter supports them. Each learner states its support when it connects, and the leader
//! distributes what it knows. The timeline keeps that knowledge across restarts, so an absent voter keeps its support.
//!
//! A voter can still return as another program and win an election before anyone has noticed. Its learners see that it
//! sends no [`Packet::KeeperSupport`], and close the affected connections instead of resuming them.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Sid;
use zk_wire::quorum::Packet;
use zk_wire::timeline::Timeline;

use super::Local;
use crate::ensemble::Ensemble;
use crate::io::{LinkId, Output, Outputs};
use crate::status::KeeperWrites;

/// The last known support of each server for Keeper's writes.
#[derive(Debug)]
pub(crate) struct KeeperSupport {
    servers: BTreeMap<Sid, bool>,
    /// The state that the client connections were last adjusted to; `None` while there is no leader.
    pub(crate) in_effect: Option<KeeperWrites>,
}

impl Local {
    /// The voters that are known to support Keeper's writes. A server without the extensions tracks none.
    pub(crate) fn keeper_voters(&self) -> BTreeSet<Sid> {
        let supports = |sid: &Sid| self.keeper_support.servers.get(sid) == Some(&true);
        let voters = self.ensemble.voters().filter(supports);
        voters.filter(|_| self.cfg.keeper.is_some()).collect()
    }
}

impl KeeperSupport {
    pub(super) fn new(timeline: &Timeline) -> Self {
        let voters = timeline.keeper_voters.iter();
        Self {
            servers: voters.map(|sid| (*sid, true)).collect(),
            in_effect: None,
        }
    }

    /// Adds first-hand knowledge, and forgets the other servers unless they are relevant. Returns true if anything
    /// changed.
    pub(crate) fn record(
        &mut self,
        known: [(Sid, bool); 2],
        is_relevant: impl Fn(Sid) -> bool,
    ) -> bool {
        let before = self.servers.clone();
        self.servers.retain(|sid, _| is_relevant(*sid));
        self.servers.extend(known);
        self.servers != before
    }

    /// Replaces all knowledge by the leader's.
    pub(crate) fn replace(&mut self, servers: Vec<(Sid, bool)>) {
        self.servers = servers.into_iter().collect();
    }

    pub(crate) fn send(&self, link: LinkId, out: &mut Outputs) {
        let servers = self.servers.iter().map(|(sid, supports)| (*sid, *supports));
        let packet = Packet::KeeperSupport(servers.collect());
        out.push(Output::ToLink { link, packet });
    }

    /// Returns the state of Keeper's writes on the server `me`, under a leader that supports them.
    pub(crate) fn evaluate(&self, me: Sid, ensemble: &Ensemble) -> KeeperWrites {
        let supports = |sid| {
            (sid == me)
                .then_some(true)
                .or_else(|| self.servers.get(&sid).copied())
        };
        if ensemble.all_voters(|sid| supports(sid) == Some(true)) {
            return KeeperWrites::Announced;
        }
        let find = |state| ensemble.voters().find(|sid| supports(*sid) == state);
        let unsupported = find(Some(false)).map(KeeperWrites::Unsupported);
        unsupported.unwrap_or_else(|| KeeperWrites::Unconfirmed(find(None).unwrap_or(me)))
    }
}
