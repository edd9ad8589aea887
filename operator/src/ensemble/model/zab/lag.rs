//! Servers that keep their link to the leader, but log its proposals late.
//!
//! A slow server queues proposals for as long as the others form a quorum. Once a commit needs it, writes pause until it
//! has logged the whole queue. An operator must not cause that pause.

use std::collections::BTreeSet;

use super::{Entry, Server, Zab, now_s};
use crate::ensemble::membership::Membership;
use crate::ensemble::model::tap;

/// The lag, in seconds, from which a server counts as lagging. The virtual clock has a resolution of one second.
const BEHIND_S: i64 = 2;

/// The cause of a server's lag. It belongs to the node, so it outlasts a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slowness {
    /// A slow network link: proposals arrive late. This does not affect a leader.
    Link,
    /// A slow disk: proposals arrive on time, but are flushed late.
    Disk,
}

/// A proposal that a slow server has not logged yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queued {
    pub(super) entry: Entry,
    pub(super) at_s: i64,
}

impl Server {
    /// Returns the age of the oldest queued proposal, in seconds.
    pub(super) fn lag_s(&self) -> i64 {
        self.queue.first().map_or(0, |queued| now_s() - queued.at_s)
    }

    /// Returns the zxid of the last proposal that the leader has sent to this server.
    pub(super) fn last_zxid(&self) -> u64 {
        (self.queue.last()).map_or_else(|| self.disk.zxid(), |queued| queued.entry.zxid)
    }

    pub(super) fn catch_up(&mut self) {
        let entries = self.queue.drain(..).map(|queued| queued.entry);
        self.disk.log.extend(entries);
    }
}

impl Zab {
    /// Whether the server `id` logs proposals late: it has a slow disk, or it has a slow link and is not the leader.
    pub(super) fn is_slow(&self, id: u8) -> bool {
        match self.slow.get(&id) {
            Some(Slowness::Link) => self.leader_of(id) != Some(id),
            Some(Slowness::Disk) => true,
            None => false,
        }
    }

    /// Returns the last zxid that the server `id` has received.
    pub(super) fn received_zxid(&self, id: u8) -> u64 {
        match self.slow.get(&id) {
            Some(Slowness::Link) => self.servers[&id].disk.zxid(),
            Some(Slowness::Disk) | None => self.servers[&id].last_zxid(),
        }
    }

    /// Whether `servers` still form a quorum for `leader` without the slow ones.
    pub(super) fn commits_without_slow(&self, leader: u8, mut servers: BTreeSet<u8>) -> bool {
        servers.retain(|id| !self.is_slow(*id));
        self.has_quorum(&self.servers[&leader].disk.config, &servers)
    }

    /// Updates the queues of proposals that slow servers have not logged. A server without a leader discards its queue. A server
    /// that is fast again, or that the quorum needs, logs its queue.
    pub(super) fn settle_queues(&mut self) {
        let queueing = self.servers.iter().filter(|(_, s)| !s.queue.is_empty());
        for id in Vec::from_iter(queueing.map(|(id, _)| *id)) {
            match self.leader_of(id) {
                None => self.server(id).queue.clear(),
                Some(leader)
                    if self.is_slow(id)
                        && self.commits_without_slow(leader, self.followers(leader)) => {}
                Some(_) => self.server(id).catch_up(),
            }
        }
    }

    /// Proposes a client write if any server is slow, so that the slow server lags again after each synchronization.
    pub(crate) fn keep_writing(&mut self) {
        if let Some(leader) = self.leaders().pop_first().filter(|_| !self.slow.is_empty()) {
            self.propose(leader, None, 100);
        }
    }

    /// Makes all slow links and disks fast again.
    pub(crate) fn speed_up(&mut self) {
        self.slow.clear();
        self.settle_queues();
    }

    /// Returns the voters that lag by at least `seconds`.
    pub(crate) fn voters_behind(&self, seconds: i64) -> BTreeSet<u8> {
        let config = self.config();
        let behind = self.servers.iter().filter(|(_, s)| s.lag_s() >= seconds);
        let keys = behind.map(|(key, _)| *key);
        keys.filter(|key| self.is_voter_in(&config, *key)).collect()
    }

    /// Whether any voter lags behind the leader.
    pub(crate) fn has_lag(&self) -> bool {
        !self.voters_behind(BEHIND_S).is_empty()
    }

    /// Whether `config` has a quorum of connected servers that do not lag, not counting the servers `lost`.
    pub(crate) fn has_prompt_quorum(&self, config: &Membership, lost: &BTreeSet<u8>) -> bool {
        let prompt = self.servers.iter().filter(|(key, server)| {
            server.leader.is_some() && server.lag_s() < BEHIND_S && !lost.contains(key)
        });
        self.has_quorum(config, &prompt.map(|(key, _)| *key).collect())
    }

    /// Checks that an operator's `step`, which leaves `config` without the servers `lost`, does not make the quorum depend
    /// on a server that is behind.
    pub(crate) fn check_keeps_up(&mut self, config: &Membership, lost: &BTreeSet<u8>, step: &str) {
        let is_behind = |key: &u8| {
            self.servers[key].lag_s() >= BEHIND_S
                && self.is_voter_in(config, *key)
                && !lost.contains(key)
        };
        let behind: Vec<u8> = self.servers.keys().copied().filter(is_behind).collect();
        if !behind.is_empty() && !self.has_prompt_quorum(config, lost) && !tap::was_paused() {
            self.journal.fail(format!(
                "{step}, so the quorum depends on the lagging {behind:?}"
            ));
        }
    }
}
