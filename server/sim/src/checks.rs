//! Owns the state of all invariant checkers and forwards each observed event to the checkers that need it.
//!
//! The simulation calls these hooks in event order. The first violation ends the run.

mod disks;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zk_wire::membership::Membership;
use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{Epoch, SessionId, Zxid};

use crate::invariants::agreement::History;
use crate::invariants::configs::Configs;
use crate::invariants::damage_reports::DamageReports;
use crate::invariants::durability::Durability;
use crate::invariants::epochs::Epochs;
use crate::invariants::exactly_once::ExactlyOnce;
use crate::invariants::failover::Failover;
use crate::invariants::keeper_support::KeeperSupport;
use crate::invariants::leadership::Leadership;
use crate::invariants::ledger::Ledger;
use crate::invariants::liveness::Liveness;
use crate::invariants::local_sessions::LocalSessions;
use crate::invariants::mutual_exclusion::Locks;
use crate::invariants::progress::Progress;
use crate::invariants::real_time::RealTime;
use crate::invariants::restore::RestoreChecker;
use crate::invariants::session_expiry::SessionExpiry;
use crate::invariants::stays_connected::StaysConnected;
use crate::invariants::total_order::TotalOrder;
use crate::invariants::transfer::Transfers;
use crate::invariants::{CheckResult, container_cleanup};
use crate::keeper_counts::KeeperCounts;
use crate::oracle::Oracle;

/// Statistics of a run, which show how much of the system the run exercised.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Number of simulation events processed.
    pub steps: u64,
    /// Number of times that a leader reached the broadcast phase.
    pub elections: u64,
    /// Number of server crashes, by process kill or power loss.
    pub crashes: u64,
    /// Number of injected faults of any kind.
    pub faults: u64,
    /// Number of writes acknowledged to clients as successful.
    pub writes: u64,
    /// Number of read replies checked against the committed history.
    pub reads: u64,
    /// Number of watch events delivered to clients.
    pub events: u64,
    /// Number of sessions created.
    pub sessions: u64,
    /// Number of sessions expired by a leader.
    pub expired: u64,
    /// Number of times that a client resumed its session on a new connection.
    pub sessions_resumed: u64,
    /// Number of local sessions that expired.
    pub expired_locally: u64,
    /// Number of local sessions upgraded to global ones in order to create an ephemeral node.
    pub upgraded: u64,
    /// Number of requests answered by a server in read-only mode.
    pub read_only: u64,
    /// Number of learner synchronizations by type: DIFF, TRUNC, SNAP, DIFF from the on-disk log, and segments of that log.
    pub syncs: [u64; 5],
    /// Number of leadership transfers.
    pub transfers: u64,
    /// Number of client connections that were suspended during a leader change and then resumed.
    pub connections_resumed: u64,
    /// Number of in-flight requests that were resubmitted after a leader change.
    pub requests_resubmitted: u64,
    /// Number of requests that were queued during a leader change and released afterwards.
    pub requests_suspended: u64,
    /// Number of client connections that were kept open during a leader change, but then closed instead of resumed.
    pub suspended_closed: u64,
    /// Number of committed transactions.
    pub committed: u64,
    /// Number of committed reconfigurations.
    pub reconfigs: u64,
    /// Number of drills (single faults injected into a healthy ensemble).
    pub drills: u64,
    /// Number of times that a migration moved a vote to a new machine or rolled the move back.
    pub votes_moved: u64,
    /// Number of times that the whole ensemble was restored from a backup.
    pub restores: u64,
    /// Number of simulated administrator mistakes, such as cloning a server.
    pub mistakes: u64,
    /// Number of disks that were emptied or damaged.
    pub damaged_disks: u64,
    /// Number of times that the simulated administrator ran `quorate accept-loss`.
    pub losses_accepted: u64,
    /// Number of times that log appends waited for a checkpoint (a snapshot that frees disk space).
    pub checkpoints: u64,
    /// Number of writes that were refused because the servers were short of disk space or memory.
    pub refusals: u64,
    /// Number of forced recoveries.
    pub forced_recoveries: u64,
    /// Number of clients that were required to stay connected, because the slowdowns injected in their run were mild enough.
    pub healthy_paths: u64,
    /// Number of frames that clients have received over connections with limited bandwidth.
    pub slow_frames: u64,
    /// Number of times that a server stopped reading a client.
    pub flow_waits: u64,
    /// Number of connections that were closed because they used the most memory of a full budget.
    pub evictions: u64,
    /// The use of ClickHouse Keeper's dialect.
    pub keeper: KeeperCounts,
}

impl Counts {
    /// Adds the counts of another run to these counts.
    pub fn add(&mut self, other: &Self) {
        let pairs = [
            (&mut self.steps, other.steps),
            (&mut self.elections, other.elections),
            (&mut self.checkpoints, other.checkpoints),
            (&mut self.refusals, other.refusals),
            (&mut self.crashes, other.crashes),
            (&mut self.faults, other.faults),
            (&mut self.writes, other.writes),
            (&mut self.reads, other.reads),
            (&mut self.events, other.events),
            (&mut self.sessions, other.sessions),
            (&mut self.expired, other.expired),
            (&mut self.sessions_resumed, other.sessions_resumed),
            (&mut self.committed, other.committed),
            (&mut self.expired_locally, other.expired_locally),
            (&mut self.upgraded, other.upgraded),
            (&mut self.read_only, other.read_only),
            (&mut self.transfers, other.transfers),
            (&mut self.connections_resumed, other.connections_resumed),
            (&mut self.requests_resubmitted, other.requests_resubmitted),
            (&mut self.requests_suspended, other.requests_suspended),
            (&mut self.suspended_closed, other.suspended_closed),
            (&mut self.reconfigs, other.reconfigs),
            (&mut self.drills, other.drills),
            (&mut self.healthy_paths, other.healthy_paths),
            (&mut self.slow_frames, other.slow_frames),
            (&mut self.flow_waits, other.flow_waits),
            (&mut self.evictions, other.evictions),
            (&mut self.votes_moved, other.votes_moved),
            (&mut self.restores, other.restores),
            (&mut self.mistakes, other.mistakes),
            (&mut self.damaged_disks, other.damaged_disks),
            (&mut self.losses_accepted, other.losses_accepted),
            (&mut self.forced_recoveries, other.forced_recoveries),
        ];
        for (to, more) in pairs {
            *to += more;
        }
        self.keeper.add(&other.keeper);
        for (to, more) in self.syncs.iter_mut().zip(other.syncs) {
            *to += more;
        }
    }
}

/// Returns the new membership if `txn` is a reconfiguration.
fn config_of(txn: &Txn) -> Option<Membership> {
    let TxnBody::SetData {
        reconfig: true,
        data: Some(data),
        ..
    } = &txn.body
    else {
        return None;
    };
    Membership::parse(std::str::from_utf8(data).ok()?).ok()
}

/// The state of all invariant checkers of a run.
#[derive(Debug)]
pub(crate) struct Checks {
    pub history: History,
    pub oracle: Oracle,
    pub configs: Configs,
    pub durability: Durability,
    pub epochs: Epochs,
    pub leadership: Leadership,
    pub transfers: Transfers,
    pub failover: Failover,
    pub total_order: TotalOrder,
    pub exactly_once: ExactlyOnce,
    pub real_time: RealTime,
    pub expiry: SessionExpiry,
    pub liveness: Liveness,
    pub progress: Progress,
    pub stays_connected: StaysConnected,
    pub local: LocalSessions,
    pub restored: RestoreChecker,
    pub locks: Locks,
    pub keeper: KeeperSupport,
    pub damage: DamageReports,
    pub ledger: Ledger,
    /// Whether the run has faults that can fork the history. The content-based checks of `invariants/ledger.rs` then
    /// replace the checks that assume a single history.
    pub may_fork: bool,
    /// Whether an administrator may change any disk at any time, so that no checker can predict what a server recovers.
    pub replaces_disks: bool,
    /// Whether a server has recovered transactions without its timeline file, which records the ensemble and the leaders
    /// that they came from.
    pub has_lost_timeline: bool,
    /// Servers that still have the data of an ensemble that a restore has replaced.
    pub left_over: BTreeSet<u8>,
    /// Servers whose disk was replaced by a restored backup or a stale copy, and that are not yet back in sync.
    pub replaced_disks: BTreeSet<u8>,
    pub counts: Counts,
    /// The epoch of each server that is serving clients. Servers that are not serving have no entry.
    pub serving: BTreeMap<u8, Epoch>,
    /// Skips the checks of protocol-internal guarantees, to test that the other invariants catch the consequences of a
    /// violation.
    effects_only: bool,
    /// Sessions for which a `closeSession` transaction has been proposed.
    close_proposed: BTreeSet<SessionId>,
}

impl Checks {
    pub(crate) fn new(servers: usize, effects_only: bool) -> Self {
        Self {
            history: History::default(),
            oracle: Oracle::default(),
            configs: Configs::new(servers),
            durability: Durability::default(),
            epochs: Epochs::default(),
            leadership: Leadership::default(),
            transfers: Transfers::default(),
            failover: Failover::default(),
            total_order: TotalOrder::default(),
            exactly_once: ExactlyOnce::default(),
            real_time: RealTime::default(),
            expiry: SessionExpiry::default(),
            liveness: Liveness::default(),
            progress: Progress::default(),
            stays_connected: StaysConnected::default(),
            local: LocalSessions::default(),
            restored: RestoreChecker::default(),
            locks: Locks::default(),
            keeper: KeeperSupport::default(),
            damage: DamageReports::default(),
            ledger: Ledger::default(),
            may_fork: false,
            replaces_disks: false,
            has_lost_timeline: false,
            left_over: BTreeSet::new(),
            replaced_disks: BTreeSet::new(),
            counts: Counts::default(),
            serving: BTreeMap::new(),
            effects_only,
            close_proposed: BTreeSet::new(),
        }
    }

    /// Checks that a proposal that server `sid` appends to its log has the same content and predecessor as on all other
    /// servers, and passes it to the leadership transfer and local session checkers.
    pub(crate) fn appended(&mut self, sid: u8, zxid: Zxid, raw: &Bytes) -> CheckResult {
        if self.may_fork {
            return Ok(());
        }
        self.history.appended(sid, zxid, raw)?;
        if !self.effects_only {
            self.transfers.appended(sid, zxid)?;
        }
        let Some(txn) = self.history.txn(zxid) else {
            return Ok(());
        };
        if matches!(txn.body, TxnBody::CloseSession { .. }) {
            self.close_proposed.insert(txn.header.session);
        }
        self.local.logged(txn)
    }

    /// Whether a `closeSession` transaction has been proposed for `session`, or waits for that after its expiry.
    pub(crate) fn is_close_proposed(&self, session: SessionId) -> bool {
        self.close_proposed.contains(&session)
    }

    /// Marks the history up to `zxid` as committed, because a server exposes that state, and checks the newly committed
    /// transactions.
    pub(crate) fn committed(&mut self, zxid: Zxid) -> CheckResult {
        let before = self.history.last_committed();
        if self.may_fork || !self.history.commit(zxid, &mut self.oracle)? {
            return Ok(());
        }
        let zxid = self.history.resolve(zxid);
        let mut at = zxid;
        let mut chain = Vec::new();
        while at > before {
            chain.push(at);
            at = self.history.before(at).unwrap_or(Zxid::ZERO);
        }
        for zxid in &chain {
            if let Some(config) = self.history.txn(*zxid).and_then(config_of) {
                self.configs.committed(*zxid, &config);
            }
        }
        if !self.effects_only {
            let (history, configs) = (&self.history, &self.configs);
            self.durability.committed(zxid, history, configs)?;
        }
        self.counts.reconfigs = self.configs.count();
        for zxid in chain.into_iter().rev() {
            self.counts.committed += 1;
            if let Some(txn) = self.history.txn(zxid) {
                let begins = matches!(txn.body, TxnBody::CreateSession { .. });
                self.counts.upgraded += u64::from(begins && self.local.enabled);
                self.exactly_once.committed(txn)?;
                self.local.committed(txn)?;
                let before = self.history.before(zxid).unwrap_or(Zxid::ZERO);
                container_cleanup::committed(txn, before, &self.oracle)?;
                self.locks.committed(txn, before, &self.oracle)?;
            }
        }
        Ok(())
    }

    /// Checks a transaction that server `sid` applied, and the resulting tree digest. Applying implies a commit only if
    /// the server is serving: a synchronizing learner also applies the leader's uncommitted initial history.
    pub(crate) fn applied(&mut self, sid: u8, zxid: Zxid, digest: u64) -> CheckResult {
        if self.may_fork {
            return Ok(());
        }
        if self.serving.contains_key(&sid) {
            self.committed(zxid)?;
            self.keeper.on_applied(sid, zxid);
        }
        self.total_order.applied(sid, zxid, &self.history)?;
        self.history.check_digest(sid, zxid, digest)
    }

    /// Checks that server `sid`, which enters the broadcast phase, is the only leader of `epoch`, has all earlier
    /// commits, and has a quorum that stored the epoch.
    pub(crate) fn on_broadcast_start(&mut self, epoch: Epoch, sid: u8, now_ms: u64) -> CheckResult {
        self.counts.elections += 1;
        if self.may_fork {
            return Ok(());
        }
        self.restored.on_broadcast_start(epoch)?;
        self.leadership
            .on_broadcast_start(epoch, sid, &self.history)?;
        self.committed(Zxid::new(epoch, 0))?;
        if !self.effects_only {
            let lost = self.durability.lost();
            self.epochs.established(epoch, lost, &self.configs)?;
        }
        self.expiry.on_broadcast_start(sid, now_ms);
        Ok(())
    }

    /// Checks that leader `sid` transfers its leadership only when its whole log is committed and is durable on server `to`.
    pub(crate) fn on_transfer(&mut self, sid: u8, to: u8, epoch: Epoch) -> CheckResult {
        self.counts.transfers += 1;
        if self.effects_only {
            return Ok(());
        }
        let (history, disks) = (&self.history, &self.durability);
        self.transfers.on_transfer(sid, to, epoch, history, disks)
    }

    /// Checks that a quorum still stores every committed transaction after a migration assigned the vote of `id` to a
    /// machine.
    pub(crate) fn vote_moved(&mut self, id: u8) -> CheckResult {
        self.counts.votes_moved += 1;
        self.durability.resynced(id);
        if self.effects_only {
            return Ok(());
        }
        let last = self.history.last_committed();
        self.durability
            .committed(last, &self.history, &self.configs)
    }

    /// Resets the checkers after a restore from backup. The new history is the old one up to `through`, followed by
    /// `txns`. `sessions` are the sessions that clients still hold from the lost ensemble.
    pub(crate) fn restored(
        &mut self,
        through: Zxid,
        txns: &[Txn],
        sessions: Vec<SessionId>,
    ) -> CheckResult {
        // Append the restore's transactions under a dummy server id, since no real server's log has them yet.
        const RESTORER: u8 = 0;
        let lost = std::mem::replace(self, Self::new(0, true));
        self.restored = lost.restored;
        let first = txns.first().map_or(through, |txn| txn.header.zxid);
        self.restored
            .on_restore(first, lost.history.highest(), sessions)?;
        self.history = lost.history.uncommitted();
        self.local = lost.local;
        self.set_local_sessions(self.local.enabled);
        self.set_resets_xids(lost.exactly_once.resets_xids);
        self.history.set_log_end(RESTORER, through);
        for txn in txns {
            self.history
                .appended(RESTORER, txn.header.zxid, &txn.encode())?;
        }
        self.committed(self.history.log_end(RESTORER))?;
        self.configs = lost.configs;
        self.keeper = lost.keeper;
        self.damage = lost.damage;
        self.effects_only = lost.effects_only;
        self.counts = lost.counts;
        self.counts.restores += 1;
        Ok(())
    }

    /// Whether server `sid` has lost data, and so must obey the voting restrictions of `invariants/empty_disk.rs`. False
    /// if its disk was replaced by one with other data, which a server cannot detect.
    pub(crate) fn is_no_witness(&self, sid: u8) -> bool {
        !self.effects_only
            && !self.replaces_disks
            && !self.replaced_disks.contains(&sid)
            && self.durability.lost().contains(&sid)
    }

    /// Checks that leader `sid` does not expire `session` before its timeout.
    pub(crate) fn on_expiry(
        &mut self,
        sid: u8,
        session: SessionId,
        tick_ms: u64,
        now_ms: u64,
    ) -> CheckResult {
        self.counts.expired += 1;
        self.close_proposed.insert(session);
        let timeout = self.oracle.sessions().get(&session).copied();
        let timeout = timeout.and_then(|ms| u64::try_from(ms).ok());
        // Prefer the timeout that the client was granted. The one in the log may include a grace period, which expiry
        // need not wait for.
        let granted = self.local.granted_ms(session);
        let timeout = timeout.map(|ms| granted.unwrap_or(ms.saturating_sub(tick_ms / 2)));
        match timeout {
            Some(timeout_ms) => self.expiry.on_expiry(sid, session, timeout_ms, now_ms),
            // The session has already been closed.
            None => Ok(()),
        }
    }

    /// Sets whether new sessions start as local sessions.
    pub(crate) fn set_local_sessions(&mut self, enabled: bool) {
        self.local.enabled = enabled;
        self.exactly_once.local_sessions = enabled;
    }

    /// Sets whether clients restart their xids at 1 on each new connection.
    pub(crate) fn set_resets_xids(&mut self, enabled: bool) {
        self.exactly_once.resets_xids = enabled;
    }

    /// Checks that server `sid` does not expire a local session before its timeout.
    pub(crate) fn on_local_expiry(
        &mut self,
        sid: u8,
        session: SessionId,
        now_ms: u64,
    ) -> CheckResult {
        self.counts.expired_locally += 1;
        let heard = self.expiry.last_touch_ms(sid, session);
        self.local.on_expiry(sid, session, heard, now_ms)
    }

    /// Whether a server may legitimately report `session` as expired.
    pub(crate) fn may_be_gone(&self, session: SessionId) -> bool {
        self.exactly_once.ended(session).is_some()
            || self.is_close_proposed(session)
            || self.restored.is_lost(session)
            || self.local.may_be_local(session)
    }

    /// Whether server `sid` is serving in the newest established epoch.
    pub(crate) fn is_current(&self, sid: u8) -> bool {
        let epoch = self.serving.get(&sid).copied();
        epoch.is_some() && epoch == self.leadership.newest()
    }
}
