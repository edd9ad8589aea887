//! Read-only accessors through which the real server and the simulator inspect a `Peer`.

use zk_wire::{SessionId, Zxid};

use crate::capacity::CapacityStatus;
use crate::config::PeerConfig;
use crate::db::HistoryState;
use crate::io::{ConnId, DiskSeq, ShedScope};
use crate::status::{DiskLag, Phase, Status};
use crate::time::Mono;
use crate::zab::leader::Leading;

use super::Peer;
use super::role::Role;

impl Peer {
    /// Returns a snapshot of this server's status.
    #[must_use]
    pub fn status(&self) -> Status {
        let local = &self.local;
        let (phase, leader) = match &self.role {
            Role::Draining | Role::Looking(_) => (Phase::Election, None),
            Role::Leading(leading) => (leading.phase(), Some(local.cfg.sid)),
            Role::Learner(learner) => (learner.phase(), Some(learner.leader)),
        };
        let leading = self.role.leading();
        let applied = local.db.last_applied();
        Status {
            sid: local.cfg.sid,
            standalone: local.cfg.membership.is_none(),
            state: self.state(),
            phase,
            serving: local.serving,
            protects_sessions: local.db.protects_sessions(),
            apache_members: self.apache_members(),
            read_only: local.clients.is_read_only(),
            has_vote: local.integrity.history_state() == HistoryState::Whole
                && local.ensemble.is_voter(local.cfg.sid),
            history: local.integrity.history_state(),
            lineage: local.custody.lineage(),
            forks: local.custody.timeline().forks.clone(),
            blocker: self.blocker(),
            impairment: self.impairment(),
            joining: local.cfg.membership.is_some() && !local.ensemble.is_member(local.cfg.sid),
            leader,
            epoch: local.epochs.current(),
            zxid_logged: local.log.last(),
            // Leaders and learners both apply a transaction as soon as it is committed.
            zxid_committed: applied,
            zxid_applied: applied,
            digest: local.db.digest(),
            nodes: local.db.node_count(),
            approximate_data_bytes: local.db.approximate_data_bytes(),
            capacity: CapacityStatus {
                memory_bytes: local.db.memory_bytes(),
                snapshot_bytes: local.db.snapshot_len(),
                limits: local.capacity,
                exhausted: leading.and_then(|l| l.exhausted(local)),
            },
            ephemerals: local.db.ephemeral_count(),
            sessions: local.db.session_count(),
            local_sessions: local.local_sessions.len(),
            connections: local.clients.established_count(),
            watches: local.clients.watch_count(),
            outstanding: local.clients.outstanding(),
            proposals_outstanding: leading.map_or(0, |l| l.proposals_outstanding()),
            pending_syncs: leading.map_or(0, |l| l.pending_syncs()),
            disk_busy_since: local.disk.busy_since(),
            disk_backlog_bytes: local.disk.backlog_bytes(),
            disk_lag: leading.map_or_else(DiskLag::default, |l| l.disk_lag()),
            txns_since_snapshot: local.snapshots.txns(),
            txns_in_memory: local.log.recent().len(),
            learners: match &self.role {
                Role::Leading(leading) => leading.learners(local),
                Role::Learner(learner) => learner.observers(),
                Role::Draining | Role::Looking(_) => Vec::new(),
            },
            digest_mismatches: local.integrity.mismatches(),
            keeper_features: local.clients.keeper_features(),
            configs: local.configs(),
            leader_config: match &self.role {
                Role::Learner(learner) => learner.leader_config.clone(),
                Role::Draining | Role::Looking(_) | Role::Leading(_) => None,
            },
            election: match &self.role {
                Role::Looking(looking) => Some(local.election_status(looking)),
                Role::Draining | Role::Leading(_) | Role::Learner(_) => None,
            },
        }
    }

    fn apache_members(&self) -> Vec<zk_wire::Sid> {
        let known = self.local.election.members_on_apache().iter().copied();
        known
            .filter(|sid| self.local.ensemble.is_member(*sid))
            .collect()
    }

    /// The last transaction that this server knows to be committed, which the shell records outside the log.
    #[must_use]
    pub fn committed(&self) -> Zxid {
        self.local.custody.committed()
    }

    /// Sequence number of the last disk operation that the core issued.
    #[must_use]
    pub fn disk_issued(&self) -> DiskSeq {
        self.local.disk.issued()
    }

    /// Sequence number of the last disk operation that is durable.
    #[must_use]
    pub fn disk_durable(&self) -> DiskSeq {
        self.local.disk.durable()
    }

    /// Lists the client connections in the order in which to shed them, each with whether a disconnect harms its client.
    /// `None` while this server has no leader.
    #[must_use]
    pub fn shedding_order(&self) -> Option<Vec<(ConnId, bool)>> {
        let local = &self.local;
        local
            .serving
            .then(|| local.clients.shedding_order(&local.db))
    }

    /// Whether [`crate::Input::Shed`] would close `conn` now; `None` if it has closed or is closing.
    #[must_use]
    pub fn may_shed(&self, conn: ConnId, scope: ShedScope) -> Option<bool> {
        self.local.clients.may_shed(&self.local.db, conn, scope)
    }

    pub(crate) fn session_deadlines(&self) -> Option<Vec<(Mono, Vec<SessionId>)>> {
        self.role.leading().and_then(Leading::session_deadlines)
    }

    pub(crate) fn with_data_watches<T>(
        &self,
        report: impl FnOnce(&mut dyn Iterator<Item = (SessionId, String)>) -> T,
    ) -> T {
        self.local.clients.with_data_watches(report)
    }

    pub(crate) fn data_watch_counts(&self) -> [u64; 3] {
        self.local.clients.data_watch_counts()
    }

    pub(crate) fn config(&self) -> &PeerConfig {
        &self.local.cfg
    }

    pub(crate) fn recent_digests(&self) -> impl Iterator<Item = (Zxid, u64)> {
        self.local.integrity.digests()
    }

    /// Whether the tree was dropped to make room for a leader's snapshot, which has not been installed.
    #[must_use]
    pub fn is_unloaded(&self) -> bool {
        self.local.is_unloaded()
    }

    /// Whether the shell must restart this server, because the snapshot for which it dropped its tree has failed.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.local.is_unloaded() && matches!(self.role, Role::Draining)
    }

    /// The server's database, for tests and tools that compare members. Incomplete while [`Peer::is_unloaded`].
    #[must_use]
    pub fn database(&self) -> &crate::db::Database {
        &self.local.db
    }
}
