//! The state that a server keeps across role changes: database, log position, epochs and clients.
//!
//! The replicated state has four owners. Their fields are private, and their methods assert their invariants:
//!
//! | owner | state |
//! |---|---|
//! | [`Log`] | the last logged zxid, the recent transactions and the uncommitted tail |
//! | [`Epochs`] | `acceptedEpoch` and `currentEpoch` |
//! | [`Custody`] | the timeline and the committed zxid |
//! | [`DataIntegrity`] | whether the history is whole, restored, or different from the quorum's |
//!
//! Roles read them directly. A change that also needs a disk write, or spans several owners, is a method of [`Local`].

mod apply;
mod configs;
pub(crate) mod custody;
pub(crate) mod disk;
pub(crate) mod duplicate;
mod epochs;
pub(crate) mod failover;
pub(crate) mod history;
mod integrity;
mod invariants;
mod keeper_support;
pub(crate) mod log;
mod memory;
mod outvoted;
pub(crate) mod resuming;
pub(crate) mod role_change;
mod session_key;
mod snapshots;
pub(crate) mod strangers;
mod terms;
mod voting;

use std::collections::{BTreeMap, VecDeque};

use zk_wire::client::ErrorCode;
use zk_wire::election::ServerState;
use zk_wire::quorum::Heartbeat;
use zk_wire::recovery::SetAside;
use zk_wire::timeline::Timeline;
use zk_wire::{Epoch, SessionId, Sid, Xid, Zxid};

use crate::capacity::Capacity;
use crate::config::{PeerConfig, disk_stall_ms};
use crate::db::{Change, Database, HistoryState, LogEntry, Recovery, VoteAfterLoss};
use crate::election::ElectionMemory;
use crate::ensemble::Ensemble;
use crate::heartbeat::LivenessClock;
use crate::io::{ConnId, Discarded, DiskOp, DiskSeq, LinkId, MemoryPressure, Output, Outputs};
use crate::request::clients::Clients;
use crate::session::{LocalSessions, MoveTable, SessionIds};
use crate::site::Fence;
use crate::status::{PeerEvent, Phase};
use crate::time::{Mono, Now};

use apply::ApplySource;
pub(crate) use apply::ends_session;
use configs::recover_ensemble;
use custody::{Custody, Offer, Refusal};
use disk::{DiskTracker, OnDurable};
use duplicate::DuplicateRefusal;
use epochs::Epochs;
use history::History;
use integrity::DataIntegrity;
use keeper_support::KeeperSupport;
use log::Log;
use resuming::Resuming;
use role_change::RoleChange;
use snapshots::SnapshotSchedule;

/// The server's state that all roles share.
#[derive(Debug)]
pub(crate) struct Local {
    pub(crate) cfg: PeerConfig,
    pub(crate) ensemble: Ensemble,
    /// The version of the recovered config, if `zoo.cfg` gave its members other addresses than the data has. The
    /// config files are not rewritten for this version.
    readdressed_version: Option<i64>,
    pub(crate) db: Database,
    /// Whether `db` is only an outline of the state (`local/memory.rs`).
    is_unloaded: bool,
    pub(crate) capacity: Capacity,
    pub(crate) pressure: MemoryPressure,
    /// Scratch buffer for a transaction's znode changes, reused to save an allocation. Empty between transactions.
    changes: Vec<Change>,
    pub(crate) log: Log,
    pub(crate) epochs: Epochs,
    pub(crate) integrity: DataIntegrity,
    pub(crate) custody: Custody,
    pub(crate) election: ElectionMemory,
    pub(crate) clients: Clients,
    pub(crate) resuming: Resuming,
    pub(crate) moves: MoveTable,
    pub(crate) keeper_support: KeeperSupport,
    pub(crate) duplicate: DuplicateRefusal,
    pub(crate) fence: Fence,
    /// The host of each server that has sent a statement with the signature of the sites.
    site_hosts: BTreeMap<Sid, String>,
    pub(crate) session_ids: SessionIds,
    pub(crate) local_sessions: LocalSessions,
    /// Error codes to send to clients instead of the one in the leader's failed transaction, by request.
    error_overrides: BTreeMap<(SessionId, Xid), ErrorCode>,
    pub(crate) disk: DiskTracker,
    pub(crate) snapshots: SnapshotSchedule,
    /// Whether a backup agent reads this server's log, so that a leader's snapshot would leave a gap in the backup.
    pub(crate) has_purge_hold: bool,
    /// The in-flight write of the `initialize` marker file, which declares this server's empty data directory to be
    /// new.
    pub(crate) bootstrap_seq: Option<DiskSeq>,
    /// Tracks pauses of this process, which must not count towards timeouts.
    pub(crate) awake: LivenessClock,
    /// The time at which this process started.
    pub(crate) started: Mono,
    /// A pending switch between follower and observer under the same leader, caused by a reconfiguration.
    pub(crate) role_change: Option<RoleChange>,
    /// Incremented whenever a role begins or ends, so that disk completions for an earlier role are ignored.
    pub(crate) role_generation: u64,
    next_link: u64,
    /// Whether this server is serving clients under an established leader.
    pub(crate) serving: bool,
}

impl Local {
    pub(crate) fn new(cfg: PeerConfig, recovery: Recovery, now: Now) -> Self {
        let (ensemble, readdressed_version) = recover_ensemble(&cfg, &recovery);
        let fence = Fence::at_start(&cfg, &recovery, now.mono);
        let is_alone = cfg.membership.is_none();
        let restored = recovery
            .database
            .restored_state()
            .filter(|state| is_alone || state.epoch == recovery.current_epoch);
        let restored = restored.filter(|_| recovery.history_state == HistoryState::Whole);
        let committed = restored.map_or(recovery.committed, |_| Zxid::ZERO);
        let keeper_support = KeeperSupport::new(&recovery.timeline);
        let mut local = Self {
            ensemble,
            readdressed_version,
            fence,
            site_hosts: BTreeMap::new(),
            custody: Custody::new(recovery.timeline, committed),
            moves: MoveTable::default(),
            keeper_support,
            duplicate: DuplicateRefusal::default(),
            log: Log::new(
                recovery.database.last_applied(),
                History::new(recovery.recent, cfg.history),
            ),
            db: recovery.database,
            is_unloaded: false,
            capacity: Capacity::UNLIMITED,
            pressure: MemoryPressure::NONE,
            changes: Vec::new(),
            epochs: Epochs::new(recovery.accepted_epoch, recovery.current_epoch),
            integrity: DataIntegrity::new(
                recovery.history_state,
                recovery.vote_after_loss,
                restored,
            ),
            election: ElectionMemory::default(),
            clients: Clients::new(&cfg, now.mono),
            resuming: Resuming::default(),
            session_ids: SessionIds::new(cfg.sid, now.wall_ms),
            local_sessions: LocalSessions::new(cfg.tick_ms),
            error_overrides: BTreeMap::new(),
            disk: DiskTracker::default(),
            snapshots: SnapshotSchedule::new(cfg.snap_count, cfg.snap_bytes, cfg.seed),
            has_purge_hold: recovery.has_purge_hold,
            bootstrap_seq: None,
            awake: LivenessClock::new(cfg.heartbeat_timeout_ms, now.mono),
            started: now.mono,
            role_change: None,
            role_generation: 0,
            next_link: 1,
            serving: false,
            cfg,
        };
        if recovery.vote_after_loss == VoteAfterLoss::Always {
            local.vote_despite_loss();
        }
        local.snapshots.after_recovery(recovery.has_replayed);
        local.update_config_node(now);
        local
    }

    /// Allocates the id (odd) for a connection that this server dials.
    pub(crate) fn new_link(&mut self) -> LinkId {
        let link = LinkId(self.next_link);
        self.next_link += 2;
        link
    }

    /// Converts `n` ticks to ms.
    pub(crate) fn ticks(&self, n: u64) -> u64 {
        self.cfg.tick_ms * n
    }

    /// Builds a heartbeat for another Quorate server.
    pub(crate) fn heartbeat(&self, stamp: u64) -> Heartbeat {
        let timeout_ms = self.awake.timeout_ms().min(self.ticks(self.cfg.sync_limit));
        self.awake.heartbeat(stamp, timeout_ms)
    }

    /// Issues a disk operation. `after` is carried out when it is durable, unless the role has changed by then.
    pub(crate) fn submit_to_disk(
        &mut self,
        op: DiskOp,
        after: Option<OnDurable>,
        out: &mut Outputs,
    ) {
        let after = after.map(|a| (self.role_generation, a));
        self.disk.submit(op, after, self.awake.now(), out);
    }

    /// The time in ms without a completed operation after which a busy disk counts as stalled.
    pub(crate) fn disk_stall_ms(&self) -> u64 {
        disk_stall_ms(self.cfg.tick_ms, self.cfg.sync_limit)
    }

    /// Whether the busy disk has completed nothing for too long. Always false right after a pause of this process.
    pub(crate) fn is_disk_stalled(&self) -> bool {
        let stalled_at = self
            .disk
            .busy_since()
            .map(|at| at.plus(self.disk_stall_ms()));
        self.awake.may_time_out() && stalled_at.is_some_and(|at| at <= self.awake.now())
    }

    /// Submits a transaction to the log.
    pub(crate) fn append(&mut self, entry: &LogEntry, after: Option<OnDurable>, out: &mut Outputs) {
        let zxid = entry.zxid();
        self.log.append(zxid);
        self.snapshots.logged(entry.raw.len());
        self.submit_to_disk(
            DiskOp::Append {
                zxid,
                raw: entry.raw.clone(),
            },
            after,
            out,
        );
    }

    /// Completes the session handshake of a waiting connection; `valid` says whether the session is alive. Requests
    /// from the session's earlier connections must have been applied, because a client may restart its xids on each
    /// connection. Returns whether the connection continues.
    pub(crate) fn settle_session(&mut self, conn: ConnId, valid: bool, out: &mut Outputs) -> bool {
        let released = self.clients.complete_handshake(&self.db, conn, valid, out);
        let goes_on = released.is_some();
        self.resuming.released.extend(released);
        goes_on
    }

    /// Completes the renewal of session leases (guarantees that sessions do not expire yet) after the leader has
    /// confirmed it. `all_alive` is true if the leader found all of the renewed sessions alive.
    pub(crate) fn leases_renewed(&mut self, all_alive: bool, out: &mut Outputs) {
        let released = self.clients.end_renewal(&self.db, all_alive, out);
        self.resuming.released.extend(released);
    }

    /// Writes `acceptedEpoch`, the promise to follow no leader of an epoch before `epoch`. `expected` is the timeline
    /// with which the epoch would begin.
    pub(crate) fn accept_epoch(
        &mut self,
        epoch: Epoch,
        expected: Option<Timeline>,
        after: Option<OnDurable>,
        out: &mut Outputs,
    ) {
        self.epochs.accept(epoch);
        let op = DiskOp::AcceptedEpoch(epoch, expected.map(Box::new));
        self.submit_to_disk(op, after, out);
    }

    /// Writes `currentEpoch`. The initial history of `epoch` must already have been submitted to the disk.
    pub(crate) fn begin_epoch(
        &mut self,
        epoch: Epoch,
        after: Option<OnDurable>,
        out: &mut Outputs,
    ) {
        self.epochs.begin(epoch);
        assert!(
            self.custody.timeline().epoch >= epoch,
            "epoch {epoch} begins before its timeline is written"
        );
        self.integrity.end_restore();
        self.submit_to_disk(DiskOp::CurrentEpoch(epoch), after, out);
    }

    /// Makes the client receive `code` instead of the leader's error code if this request fails.
    pub(crate) fn override_error(&mut self, session: SessionId, xid: Xid, code: ErrorCode) {
        self.error_overrides.insert((session, xid), code);
    }

    /// Ends the local sessions for which `keep` returns false.
    pub(crate) fn retain_local_sessions(&mut self, keep: impl Fn(SessionId) -> bool) {
        self.local_sessions.retain(&keep);
        self.error_overrides
            .retain(|(session, _), _| keep(*session));
    }

    /// Adds a logged transaction that is not known to be committed to the uncommitted tail.
    ///
    /// Votes and synchronization take the tail into account, as they would after a restart. The tree, clients and
    /// watches do not see it until a leader is established, whose TRUNC or SNAP first removes what was never committed.
    /// If the tail outgrows its limit, all client connections are closed and it is applied early.
    pub(crate) fn push_uncommitted(&mut self, entry: LogEntry, out: &mut Outputs) {
        self.log.push_tail(entry);
        if self.log.tail_exceeds_limit() {
            self.apply_tail_early(out);
        }
    }

    /// Records that the tail ends with a segment of the leader's log, and so is committed, and applies it.
    pub(crate) fn commit_segment(&mut self, out: &mut Outputs) {
        self.custody.commit(self.log.last());
        self.apply_tail_early(out);
    }

    /// Applies the tail before this server serves, to free its memory.
    fn apply_tail_early(&mut self, out: &mut Outputs) {
        // Close all connections first, so that no client sees the effects of uncommitted transactions.
        self.clients.state_replaced(out);
        for entry in self.log.take_tail() {
            self.apply(&entry, ApplySource::Tail, out);
        }
    }

    /// The last zxid of this server's history, including the uncommitted tail.
    pub(crate) fn history_last(&self) -> Zxid {
        let applied = self.db.last_applied();
        self.log
            .tail()
            .back()
            .map_or(applied, |last| last.zxid().max(applied))
    }

    /// Returns a clone of the database with the uncommitted tail applied.
    pub(crate) fn database_with_tail(&self) -> Database {
        assert!(!self.is_unloaded, "an unloaded tree is copied");
        let mut db = self.db.clone();
        for entry in self.log.tail() {
            db.apply(&entry.txn, &mut Vec::new());
        }
        db
    }

    /// Starts serving clients. A leader is established in `epoch`, so the whole history is committed and the tail is
    /// applied. The caller activates the leader's config, and only then takes a snapshot that is due.
    pub(crate) fn begin_serving(&mut self, epoch: Epoch, out: &mut Outputs) {
        let current = self.epochs.current();
        assert_eq!(epoch, current, "epoch {epoch} is served in epoch {current}");
        assert!(!self.is_unloaded, "an unloaded tree is served");
        assert!(self.has_whole_history(), "an incomplete history is served");
        self.custody.commit_history(self.log.last());
        self.serving = true;
        self.fence.has_served = true;
        self.duplicate = DuplicateRefusal::default();
        self.election.begin_serving();
        out.push(Output::Event(PeerEvent::Serving { epoch }));
        for entry in self.log.take_tail() {
            self.apply(&entry, ApplySource::Tail, out);
        }
        // Advance to the epoch's first zxid, so that a client that saw it on another server is not refused as being
        // ahead.
        self.db.begin_epoch(Zxid::new(epoch, 0));
        self.resuming.due = true;
    }

    /// Adopts the state recovered from disk after a log truncation. The in-memory tree is kept if this server's
    /// history, without the truncated transactions that were not yet applied, ends at the recovered zxid. Otherwise the
    /// tree is replaced.
    pub(crate) fn adopt_truncated(&mut self, recovery: Recovery, now: Now, out: &mut Outputs) {
        let to = recovery.database.last_applied();
        self.log.truncate(to);
        self.custody.truncate(to);
        if recovery.history_state != HistoryState::Whole {
            self.integrity.mark_damaged();
        }
        self.drop_truncated_config(to, out);
        self.snapshots.after_recovery(recovery.has_replayed);
        if self.history_last() == to {
            let unused = Discarded::new(recovery.database, recovery.recent);
            out.push(Output::Discard(unused));
            return;
        }
        self.clients.state_replaced(out);
        self.replace_state(recovery.database, out);
        self.log = Log::new(to, History::new(recovery.recent, self.cfg.history));
        self.update_config_node(now);
    }

    /// Replaces the state in memory and on disk with a leader's snapshot, unless that would lose committed transactions.
    /// The commits that follow the snapshot end at `end`.
    pub(crate) fn install_snapshot(
        &mut self,
        offer: Offer<'_>,
        database: Database,
        end: Zxid,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let keep = self.admit_snapshot(offer, &database, end, out)?;
        // The files of the same restore stay. Only they show, after a crash, that no quorum has adopted them yet.
        let is_on_disk = self.integrity.restored().is_some()
            && keep == SetAside::Nothing
            && database.last_applied() == self.log.last()
            && !self.integrity.wants_snapshot();
        self.adopt_database(database, now, out);
        // The new timeline must not keep the terms of commits that the leader's history lacks.
        self.custody.forget_commits_after(end);
        match is_on_disk {
            true => self.continue_history(self.timeline_under(offer), out),
            false => self.persist_database(self.timeline_under(offer), keep, out),
        }
        self.custody.record_snapshot_installed();
        self.snapshots.reset();
        Ok(())
    }

    /// Makes `database` the whole history in memory, and closes the client connections.
    fn adopt_database(&mut self, database: Database, now: Now, out: &mut Outputs) {
        self.integrity.set_fuzzy_until(None);
        self.clients.state_replaced(out);
        self.replace_state(database, out);
        let recent = History::new(VecDeque::new(), self.cfg.history);
        self.log = Log::new(self.db.last_applied(), recent);
        self.update_config_node(now);
    }

    /// Swaps in another database and clears the recent transactions. The old data is freed outside of the core's lock.
    fn replace_state(&mut self, database: Database, out: &mut Outputs) {
        self.is_unloaded = false;
        let old = std::mem::replace(&mut self.db, database);
        let old = Discarded::new(old, self.log.take_recent());
        out.push(Output::Discard(old));
    }

    pub(crate) fn snapshot_if_due(&mut self, out: &mut Outputs) {
        if self.serving && self.snapshots.is_due(self.db.snapshot_len()) {
            self.save_snapshot(out);
        }
    }

    fn save_snapshot(&mut self, out: &mut Outputs) {
        let state = Box::new(self.db.clone());
        self.submit_to_disk(DiskOp::SaveSnapshot(state), None, out);
        self.snapshots.is_wanted = false;
        self.snapshots.reset();
    }

    /// Sends the disk the states that it has asked for to free space, if they are available.
    pub(crate) fn supply_snapshots(&mut self, out: &mut Outputs) {
        if self.serving && std::mem::take(&mut self.snapshots.is_wanted) {
            self.save_snapshot(out);
        }
        if let Some(through) = self.snapshots.checkpoint_through
            && !self.is_unloaded
            && through <= self.history_last()
        {
            self.snapshots.checkpoint_through = None;
            // Avoid the tail if possible: only a leader's snapshot can remove it from a checkpoint.
            let state = match through <= self.db.last_applied() {
                true => self.db.clone(),
                false => self.database_with_tail(),
            };
            self.submit_to_disk(DiskOp::Checkpoint(Box::new(state)), None, out);
        }
    }

    /// The last zxid that this server reports to its leader. If the server needs a snapshot, it reports zero, like an
    /// empty server.
    pub(crate) fn reported_zxid(&self) -> Zxid {
        // A server restored from a backup also needs a snapshot: two restores can give different states the same zxid.
        if self.integrity.wants_snapshot() || self.integrity.restored().is_some() {
            Zxid::ZERO
        } else {
            self.log.last()
        }
    }

    /// Whether this server asks for the leader's log in place of a snapshot.
    pub(crate) fn wants_log(&self) -> bool {
        self.has_purge_hold
            && !self.cfg.like_apache
            && self.has_whole_history()
            && !self.integrity.wants_snapshot()
            && self.integrity.restored().is_none()
    }

    pub(crate) fn report_phase(
        state: ServerState,
        phase: Phase,
        leader: Option<Sid>,
        out: &mut Outputs,
    ) {
        out.push(Output::Event(PeerEvent::Phase {
            state,
            phase,
            leader,
        }));
    }
}
