//! The leader's broadcast phase: proposes transactions, counts acknowledgements and commits in zxid order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zk_wire::client::Request;
use zk_wire::quorum::{Packet, SessionToken};
use zk_wire::txn::{Txn, TxnBody, TxnHeader};
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use super::container_manager::ContainerManager;
use super::lag::Lag;
use super::link::LinkState;
use super::offers::Offers;
use super::room::refuse_unlogged;
use super::write_request::WriteRequest;
use super::{Leading, RoleOver, Stage};
use crate::db::config_from_txn;
use crate::db::{Database, LogEntry};
use crate::io::{ConnId, LinkId, Output, Outputs};
use crate::local::disk::OnDurable;
use crate::local::{Local, ends_session};
use crate::request::clients::ReconnectingClient;
use crate::request::outstanding::Outstanding;
use crate::request::prep::{Prepared, Write, WriteContext, prepare};
use crate::session::{LocalSessionInfo, SessionCheck, SessionTracker};
use crate::status::{Oversized, PeerEvent};
use crate::time::{Mono, Now};
use crate::zab::OUTPUTS_MAX;
use crate::zab::serve_learners::commit_packet;

/// The number of proposal send times sampled per follower in each `syncLimit` period, to measure its lag.
const LAG_SAMPLES_PER_SYNC_LIMIT: u64 = 32;

/// With more uncommitted proposals, a reconnect waits for all of them instead of searching them for its session's.
const SEARCHED_PROPOSALS_MAX: usize = 1024;

/// The requester of a sync, to be answered when the sync completes.
#[derive(Debug, Clone, Copy)]
pub(super) enum SyncWaiter {
    Client(ConnId),
    Learner(LinkId),
    /// A learner's own sync, for a session that reconnected to it.
    Reconnect(LinkId, SessionId),
    /// A session that reconnected to this server. It resumes once the requests of its earlier connections are applied
    /// or rejected.
    Session {
        client: ReconnectingClient,
        /// Whether the leader knew the session when the reconnect arrived; if not, the client is refused. A local
        /// session that another server is upgrading can become known during the sync. Accepting its client then would
        /// send the replies to the old connection's requests to the new connection.
        is_valid: bool,
    },
}

impl SyncWaiter {
    /// Returns the learner link on which the sync arrived; `None` for a client of this server.
    pub(super) fn link(self) -> Option<LinkId> {
        match self {
            Self::Learner(link) | Self::Reconnect(link, _) => Some(link),
            Self::Client(_) | Self::Session { .. } => None,
        }
    }
}

/// The state of an established leader in the broadcast phase.
#[derive(Debug)]
pub(crate) struct Broadcast {
    epoch: Epoch,
    /// The zxid of the last proposal. Invariant: at least `committed`.
    pub(super) last: Zxid,
    /// The last committed zxid. Invariant: it is applied on this server and durable on a quorum.
    committed: Zxid,
    pub(super) outstanding: Outstanding,
    /// The uncommitted proposals. Invariant: exactly the transactions after `committed` up to `last`, in order.
    proposals: VecDeque<LogEntry>,
    /// The total encoded size of `proposals`, in bytes.
    proposed_bytes: u64,
    /// Whether the last proposal is a closeSession that does not list its ephemerals. No other write can be prepared
    /// until it is applied.
    awaits_close: bool,
    /// Whether committing must continue with the next input, because the core had produced `OUTPUTS_MAX` outputs for one
    /// input event, or a synchronization has acknowledged proposals.
    pub(super) has_commits_left: bool,
    /// Expired sessions whose closeSession is not committed yet.
    pub(super) expiring: BTreeSet<SessionId>,
    /// The highest zxid that each voter has acknowledged; acknowledgements are cumulative. Invariant: each came from
    /// the voter's current link, so no TRUNC or SNAP can have removed the transaction.
    acked: BTreeMap<Sid, Zxid>,
    /// The lag of this server's own log, without which the followers can commit.
    pub(super) disk_lag: Lag,
    pub(super) offers: Offers,
    pub(super) sessions: SessionTracker,
    /// The tokens of the ClickHouse sessions whose server has stopped (`replaced_sessions.rs`).
    pub(super) tokens: BTreeMap<SessionId, SessionToken>,
    /// Pending syncs, each with the zxid whose commit it waits for. Invariant: sorted by that zxid, so that a sync is
    /// answered before a later write of its connection is applied.
    syncs: VecDeque<(Zxid, SyncWaiter)>,
    pub(super) cleanup: ContainerManager,
    /// Set once a reconfiguration has made another server the leader. This server then commits nothing more, and waits
    /// until this deadline for its followers to leave.
    deposed_until: Option<Mono>,
}

impl Broadcast {
    pub(super) fn new(local: &Local, epoch: Epoch, now: Now) -> Self {
        let sessions = SessionTracker::new(local.db.sessions(), local.cfg.tick_ms, now.mono);
        let last = local.db.last_applied();
        let mut disk_lag = Lag::new(now.mono);
        disk_lag.acked(last);
        Self {
            epoch,
            last,
            committed: last,
            outstanding: Outstanding::new(local.db.digest()),
            tokens: BTreeMap::new(),
            proposals: VecDeque::new(),
            proposed_bytes: 0,
            awaits_close: false,
            has_commits_left: false,
            expiring: BTreeSet::new(),
            acked: BTreeMap::new(),
            disk_lag,
            offers: Offers::default(),
            sessions,
            syncs: VecDeque::new(),
            cleanup: ContainerManager::new(&local.cfg.node_settings, now.mono),
            deposed_until: None,
        }
    }

    pub(super) fn check_invariants(&self, local: &Local) {
        let (committed, last) = (self.committed, self.last);
        assert_eq!(
            committed,
            local.db.last_applied(),
            "the commits and the tree differ"
        );
        assert_eq!(
            last,
            local.log.last().max(committed),
            "the proposals and the log differ"
        );
        let zxids = || self.proposals.iter().map(LogEntry::zxid);
        assert!(
            zxids().next().is_none_or(|first| first > committed)
                && zxids().next_back().unwrap_or(committed) == last,
            "the proposals are not those after {committed} up to {last}"
        );
        assert_eq!(
            self.proposals.is_empty(),
            self.proposed_bytes == 0,
            "the size of the proposals is miscounted"
        );
        assert!(
            self.acked.values().all(|acked| *acked <= last),
            "the acknowledgements {:?} go beyond the last proposal {last}",
            self.acked
        );
        assert!(
            self.syncs.iter().is_sorted_by_key(|(after, _)| after),
            "the syncs are out of order"
        );
        assert!(
            self.syncs
                .front()
                .is_none_or(|(after, _)| *after > committed),
            "a sync still waits for a committed transaction"
        );
    }

    /// Starts tracking the session of a createSession before it commits, because its next request may follow
    /// immediately. Ignores other writes.
    pub(super) fn begin_session(&mut self, request: &WriteRequest, now: Now) {
        if let Write::CreateSession { timeout_ms } = request.write {
            self.sessions
                .add(request.session, timeout_ms, Some(request.owner), now.mono);
        }
    }

    /// Stops proposing and committing because another server takes over. The role ends at `until` at the latest.
    pub(super) fn depose(&mut self, until: Mono) {
        self.deposed_until = Some(until);
    }

    pub(super) fn deposed_until(&self) -> Option<Mono> {
        self.deposed_until
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the zxid of the last proposal.
    pub(super) fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the highest zxid that the voter `sid` has acknowledged, or zero.
    pub(super) fn acked_by(&self, sid: Sid) -> Zxid {
        self.acked.get(&sid).copied().unwrap_or_default()
    }

    /// Records that the voter `sid` has all transactions up to `zxid` on disk.
    pub(super) fn record_ack(&mut self, sid: Sid, zxid: Zxid) {
        let acked = self.acked.entry(sid).or_default();
        *acked = (*acked).max(zxid);
    }

    pub(super) fn committed(&self) -> Zxid {
        self.committed
    }

    /// Returns the sessions grouped by expiry time, earliest first.
    pub(super) fn session_deadlines(&self) -> Vec<(Mono, Vec<SessionId>)> {
        self.sessions.deadlines().collect()
    }

    pub(super) fn proposals_len(&self) -> u64 {
        self.proposals.len() as u64
    }

    /// Whether another write may be proposed: at most `bytes_max` are uncommitted, and no closeSession that omits its
    /// list of ephemerals is in flight.
    pub(super) fn has_room(&self, bytes_max: u64) -> bool {
        !self.awaits_close && self.proposed_bytes <= bytes_max
    }

    /// Returns the next time at which the container manager has work, or at which a leader that a reconfiguration has
    /// replaced ends its role.
    pub(super) fn deadline(&self) -> Mono {
        let cleanup = self.cleanup.deadline();
        self.deposed_until.map_or(cleanup, |at| at.min(cleanup))
    }

    /// Returns the uncommitted proposals, which a follower that joins now must also receive.
    pub(super) fn proposals(&self) -> impl Iterator<Item = &LogEntry> {
        self.proposals.iter()
    }

    /// Discards the acknowledgements of a voter that has reconnected, because synchronization may truncate its log.
    pub(super) fn forget_acks(&mut self, sid: Sid) {
        self.acked.remove(&sid);
    }

    pub(super) fn syncs_len(&self) -> u64 {
        self.syncs.len() as u64
    }

    /// Returns the last proposal up to `after` that a sync must wait for. A reconnect needs only the writes of its own
    /// session, because a client's handshake may time out before a slow disk has committed the others.
    fn last_needed(&self, after: Zxid, waiter: SyncWaiter) -> Zxid {
        let session = match waiter {
            SyncWaiter::Client(_) | SyncWaiter::Learner(_) => return after,
            _ if self.proposals.len() > SEARCHED_PROPOSALS_MAX => return after,
            SyncWaiter::Reconnect(_, session) => session,
            SyncWaiter::Session { client, .. } => client.session,
        };
        let own = self
            .proposals
            .iter()
            .rfind(|entry| entry.txn.header.session == session);
        // A learner matches the replies to its syncs by their order.
        let earlier = waiter.link().and_then(|link| {
            self.syncs
                .iter()
                .rfind(|(_, other)| other.link() == Some(link))
        });
        after.min(
            own.map(LogEntry::zxid)
                .max(earlier.map(|(zxid, _)| *zxid))
                .unwrap_or_default(),
        )
    }

    /// Answers the sync of `waiter` as soon as the proposal `after` is committed, which may be immediately.
    pub(super) fn sync_after(
        &mut self,
        after: Zxid,
        waiter: SyncWaiter,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let after = self.last_needed(after, waiter);
        if after <= self.committed {
            answer_sync(waiter, self, local, now, out);
        } else {
            assert!(
                after <= self.last,
                "a sync waits for {after}, beyond the last proposal {}",
                self.last
            );
            let at = self.syncs.partition_point(|(other, _)| *other <= after);
            self.syncs.insert(at, (after, waiter));
        }
    }

    pub(super) fn lag_of(&self, sid: Sid) -> u64 {
        let acked = self.acked.get(&sid).copied().unwrap_or_default();
        let known = self.proposals.partition_point(|e| e.zxid() <= acked);
        (self.proposals.len() - known) as u64
    }

    pub(super) fn into_tail(self) -> Vec<LogEntry> {
        self.proposals.into()
    }

    /// Removes the outstanding changes up to the applied transaction `zxid`, and returns how many were removed.
    fn applied(&mut self, zxid: Zxid, db: &Database) -> u64 {
        let before = self.outstanding.len();
        self.outstanding.applied(zxid);
        if zxid == self.last && std::mem::take(&mut self.awaits_close) {
            self.outstanding = Outstanding::new(db.digest());
        }
        before.saturating_sub(self.outstanding.len())
    }

    /// Whether the oldest proposal can be committed because a quorum has it on disk.
    fn head_has_quorum(&self, local: &Local) -> bool {
        if self.deposed_until.is_some() {
            return false;
        }
        let Some(head) = self.proposals.front().map(LogEntry::zxid) else {
            return false;
        };
        local
            .ensemble
            .is_quorum_of(|sid| self.acked_by(sid) >= head)
    }
}

impl Leading {
    /// Prepares a write as a transaction with the next zxid, sends the PROPOSAL to the followers and appends it to the
    /// log.
    #[expect(clippy::too_many_lines, reason = "one step after the other")]
    pub(super) fn propose_now(
        &mut self,
        request: WriteRequest,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let (standalone, room) = (self.standalone, self.room(local));
        let synced: Vec<Sid> = if let Write::Client(Request::Reconfig(_)) = &request.write {
            // The next round of pings admits the learners that the new config lists.
            self.ping_at = now.mono;
            self.invited.clear();
            self.synced().collect()
        } else {
            Vec::new()
        };
        let Stage::Broadcast(b) = &mut self.stage else {
            return Ok(());
        };
        if b.deposed_until.is_some() {
            // A reconfiguration has made another server the leader, so drop the write. The requester finds out when
            // this leadership ends.
            return Ok(());
        }
        let zxid = next_zxid(b.last, standalone).ok_or_else(|| {
            RoleOver("no zxid is left in this epoch, so a new one must begin".into())
        })?;
        b.begin_session(&request, now);
        let write = request.write.with_grace(local.cfg.session_grace_ms());
        let view = LocalSessionInfo {
            me: local.cfg.sid,
            enabled: local.cfg.session_modes.local,
            here: request.was_local,
        };
        let mut session_check = SessionCheck::ALLOWED;
        match &write {
            Write::CloseSession => b.sessions.set_closing(request.session),
            Write::Client(_) => {
                session_check =
                    SessionCheck::evaluate(request.session, request.owner, &mut b.sessions, view);
            }
            Write::CreateSession { .. }
            | Write::DeleteContainer { .. }
            | Write::CreateSessionKey(_)
            | Write::Refused(_) => {}
        }
        let asker = WriteContext {
            session: request.session,
            auth: &request.auth,
            session_check,
            zxid,
            time_ms: now.wall_ms,
            cfg: &local.cfg,
            ensemble: &local.ensemble,
            synced: &synced,
            room,
            has_member_on_3_4: !local.election.members_on_3_4().is_empty(),
        };
        let before = b.outstanding.len();
        let body = match prepare(&local.db, &mut b.outstanding, asker, &write) {
            Prepared::Recorded(body) => body,
            Prepared::UnlistedClose => {
                b.awaits_close = true;
                // Write an empty list of ephemeral paths rather than no list: Apache expects a list length in a
                // closeSession unless its own configuration disables the list.
                TxnBody::CloseSession {
                    paths: Some(Vec::new()),
                }
            }
        };
        let count = b.outstanding.len().saturating_sub(before);
        out.push(Output::Event(PeerEvent::ChangesProposed { count }));
        let over_quota = b.outstanding.take_over_quota().into_iter();
        out.extend(
            over_quota.map(|namespace| Output::Event(PeerEvent::QuotaExceeded { namespace })),
        );
        let refused = b.outstanding.take_refused();
        let lacks_room = matches!(
            refused,
            Some(PeerEvent::RequestRefused {
                limit: Oversized::Data(_),
                ..
            })
        );
        out.extend(refused.map(Output::Event));
        let id = (request.session, request.xid);
        if lacks_room && refuse_unlogged(&self.links, request.owner, id, local, out) {
            return Ok(());
        }
        let has_digest = !matches!(body, TxnBody::Error { .. }) && !b.awaits_close;
        let digest = has_digest.then(|| b.outstanding.digest());
        let header = TxnHeader {
            session: request.session,
            xid: request.xid,
            zxid,
            time_ms: now.wall_ms,
        };
        let txn = Txn {
            header,
            body,
            digest,
        };
        let raw = txn.encode();
        b.last = zxid;
        let entry = LogEntry { txn, raw };
        let spacing_ms = local.ticks(local.cfg.sync_limit) / LAG_SAMPLES_PER_SYNC_LIMIT;
        for (id, link) in &mut self.links {
            if link.stream_open() && !link.observer {
                let packet = Packet::Proposal {
                    zxid,
                    txn: entry.raw.clone(),
                };
                out.push(Output::ToLink { link: *id, packet });
                link.lag.sent(zxid, now.mono, spacing_ms);
                // Start the `syncLimit` timer for the acknowledgement only on serving links. During synchronization,
                // `initLimit` applies.
                if link.state == LinkState::Serving {
                    link.oldest_unacked.get_or_insert((zxid, now.mono));
                }
            }
        }
        b.disk_lag.sent(zxid, now.mono, spacing_ms);
        local.append_proposal(&entry, Some(OnDurable::SelfAck(zxid)), out);
        b.proposed_bytes += entry.raw.len() as u64;
        b.proposals.push_back(entry);
        self.roll_over_if_due(zxid, local, now, out)
    }

    /// Records that the voter `sid` has all transactions up to `zxid` on disk, and commits the proposals that now have
    /// a quorum.
    pub(super) fn acked(
        &mut self,
        sid: Sid,
        zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Broadcast(b) = &mut self.stage else {
            return Ok(());
        };
        assert!(
            zxid <= b.last,
            "server {sid} acknowledges {zxid}, beyond the last proposal {}",
            b.last
        );
        b.record_ack(sid, zxid);
        if sid == self.me {
            b.disk_lag.acked(zxid);
        }
        self.commit_acked(local, now, out)
    }

    pub(super) fn commit_acked(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Broadcast(b) = &mut self.stage else {
            return Ok(());
        };
        let outputs_max = out.len() + OUTPUTS_MAX;
        while out.len() < outputs_max
            && b.head_has_quorum(local)
            && let Some(entry) = b.proposals.pop_front()
        {
            b.proposed_bytes -= entry.raw.len() as u64;
            let zxid = entry.zxid();
            assert!(
                zxid > b.committed,
                "{zxid} is committed after {}",
                b.committed
            );
            // This commit proves the leadership for the syncs and other actions queued before its proposal. Run them
            // before applying it, so that each connection's replies stay in request order.
            while let Some(waiter) = self.confirmations.confirmed_by(zxid) {
                waiter.run(b, local, now, out);
            }
            b.committed = zxid;
            let next = config_from_txn(&entry).map(|next| {
                let acked = b.acked.iter().filter(|(_, acked)| **acked >= zxid);
                let leader =
                    local.choose_next_leader(&next, acked.map(|(sid, acked)| (*sid, *acked)));
                (next, leader)
            });
            let leader = next.as_ref().map(|(_, leader)| *leader);
            for (id, link) in self.links.iter().filter(|(_, link)| link.synced_to < zxid) {
                if link.stream_open() {
                    let packet = commit_packet(&entry, link.observer, leader);
                    out.push(Output::ToLink { link: *id, packet });
                }
            }
            if ends_session(&entry) {
                b.sessions.remove(entry.txn.header.session);
                b.expiring.remove(&entry.txn.header.session);
            }
            if let TxnBody::CreateSession { timeout_ms } = entry.txn.body {
                // Restart the session timeout: the client learns of its session only now, however long the commit took.
                let session = entry.txn.header.session;
                b.sessions.touch(session, timeout_ms, now.mono);
            }
            local.apply_committed(&entry, out);
            let count = b.applied(zxid, &local.db);
            out.push(Output::Event(PeerEvent::ChangesApplied { count }));
            if let Some((next, leader)) = next
                && local.activate_config(next, Some((leader, zxid)), now, out)
            {
                b.depose(now.mono.plus(local.ticks(local.cfg.sync_limit)));
            }
            while let Some((after, who)) = b.syncs.front().copied()
                && after <= zxid
            {
                b.syncs.pop_front();
                answer_sync(who, b, local, now, out);
            }
        }
        b.has_commits_left = out.len() >= outputs_max;
        if b.deposed_until.is_some() {
            self.check_quorum(local, out)?;
        } else if self.is_comparison_due {
            self.start_comparison(local, now, out);
        }
        self.admit_non_witnesses(local, now, out)?;
        self.continue_transfer(local, out)
    }

    /// Whether this leader must not answer requests, because it is not established yet or a reconfiguration has deposed
    /// it. The next leader might not know what a deposed leader answered, so requesters must retry there.
    pub(super) fn is_inactive(&self) -> bool {
        let Stage::Broadcast(b) = &self.stage else {
            return true;
        };
        b.deposed_until.is_some()
    }
}

/// Returns the zxid that follows `last`; `None` if the epoch's counter is exhausted.
fn next_zxid(last: Zxid, standalone: bool) -> Option<Zxid> {
    match last.next() {
        // A standalone server needs no quorum to start a new epoch.
        None if standalone => Some(Zxid::new(Epoch(last.epoch().0 + 1), 1)),
        next => next,
    }
}

fn answer_sync(
    waiter: SyncWaiter,
    b: &mut Broadcast,
    local: &mut Local,
    now: Now,
    out: &mut Outputs,
) {
    match waiter {
        SyncWaiter::Client(conn) => local.clients.complete_sync(&local.db, conn, out),
        SyncWaiter::Session { client, is_valid } => {
            // Restart the session timeout, because the client receives its connect response only now.
            let (session, timeout_ms) = (client.session, client.timeout_ms);
            let is_alive = is_valid
                && (b.sessions.touch(session, timeout_ms, now.mono)
                    || local.local_sessions.touch(session, timeout_ms, now.mono));
            local.settle_session(client.conn, is_alive, out);
        }
        SyncWaiter::Learner(link) | SyncWaiter::Reconnect(link, _) => out.push(Output::ToLink {
            link,
            packet: Packet::Sync,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxid_counter_overflow_starts_a_new_epoch_only_when_standalone() {
        let (first, last) = (Zxid::new(Epoch(7), 1), Zxid::new(Epoch(7), u32::MAX));
        for standalone in [true, false] {
            let second = Zxid::new(Epoch(7), 2);
            assert_eq!(next_zxid(first, standalone), Some(second));
        }
        assert_eq!(next_zxid(last, true), Some(Zxid::new(Epoch(8), 1)));
        assert_eq!(next_zxid(last, false), None);
    }
}
