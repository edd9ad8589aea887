//! Session leases: a server sends to a client only while the session cannot expire before the client's read timeout.
//!
//! With a session timeout T, a client library reports a disconnect after 2T/3 of silence, and the application assumes
//! that it holds its locks until then. Every frame restarts that timer. Suppose that this server sends the leader a
//! touch (a keep-alive for the session) at time S, and the leader confirms with a quorum that it still leads. Then
//! neither that leader nor a later one expires the session before S + T. That guarantee is the lease:
//!
//! ```text
//! S        S + T/5                        S + 13T/15    S + T
//! |-- send --|------- read timeout 2T/3 -------|-- margin --| earliest expiry
//! ```
//!
//! The margin covers network delay and clock drift. The guarantee does not depend on when a failure is detected.
//!
//! A Quorate leader also grants a grace period (`session/tracker.rs`), which postpones the earliest expiry and lengthens
//! the time to send by the same amount. It counts only as far as the session's logged timeout includes it.
//!
//! If too little of the lease is left, outgoing frames are withheld in order until a renewal, and later requests wait
//! in the backlog (`backlog.rs`). A session without ephemeral nodes holds no lock, so nothing is withheld from it.
//! Local sessions have no lease.
//!
//! Frames that were sent earlier may still wait for a slow link. Their writes to the socket pause too.
//!
//! Silence does not stop every client: kazoo's timer restarts whenever it sends, and an idle ClickHouse waits for a
//! full T. So the server also resets the connection before the margin begins, which discards what the kernel holds.

use std::collections::{BTreeSet, VecDeque};

use zk_wire::SessionId;
use zk_wire::quorum::SESSIONS_PER_PACKET;

use super::{Clients, ReleasedRequests};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::session::grace_max_ms;
use crate::socket::{BEHIND_BYTES, SocketCommand};
use crate::time::Mono;

/// The lease (the time for which the session cannot expire) that must remain for a frame to be sent, in twentieths of
/// the session timeout. Covers the client's read timeout and a margin.
const RESERVE: u64 = 16;

/// A lease has lapsed if no more than this remains, in twentieths of the session timeout. Covers the margin.
const LAPSED: u64 = 3;

/// A request triggers a renewal if less lease remains than this, in twentieths of the session timeout. Renewing early
/// keeps a busy client from waiting.
const RENEW_BELOW: u64 = 18;

/// The shortest lease renewal, in twentieths of the session timeout, before the latency of renewals is added. Just long
/// enough to send a notification to an idle client, so that a dead client's expiry is postponed as little as possible.
const RENEWAL_MIN: u64 = 17;

/// The longest client silence after which a lease is still renewed, in twentieths of the session timeout. Pings are due
/// after a third of the timeout, so a longer silence means a missed ping.
const SILENCE_MAX: u64 = 8;

/// The longest time from a client's last activity to the expiry of its session, if its socket still accepts
/// notifications, in twentieths of the session timeout. A frozen client's kernel accepts them too, and may still send
/// its last requests. This leaves a tenth for those, of the one and a half timeouts within which it loses its locks.
const READER_EXPIRY_MAX: u64 = 28;

/// Allowance for clock drift, in twentieths of the session timeout. If the leader does not report whether a session is
/// alive, the session counts as alive only while this much of its lease remains.
const DRIFT: u64 = 4;

/// Maximum time for which a non-urgent lease renewal (for a ping reply, or requested early) waits to be batched with
/// others. Also capped at 1/40 of the session timeout.
const BATCH_MAX_MS: u64 = 100;

/// Once this many lease renewals are waiting, they are sent to the leader without delay. Pings stay unanswered until
/// their renewal, and count against the server's limit of requests in progress.
const BATCH_FULL: usize = 64;

/// Minimum time between two batches while the first is in flight.
const PIPELINE_SPACING_MS: u64 = 5;

/// Maximum number of batches in flight.
const IN_FLIGHT_MAX: usize = 1024;

/// Memory overhead in bytes of an outgoing frame that waits for a lease renewal.
const FRAME_OVERHEAD: u64 = 64;

fn full_timeout_ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

fn twentieths(n: u64, timeout_ms: i32) -> u64 {
    full_timeout_ms(timeout_ms) * n / 20
}

/// The grace period that every leader grants a session when it takes office.
fn logged_grace_ms(db: &Database, session: SessionId, timeout_ms: i32) -> u64 {
    let logged_ms = db.session_timeout_ms(session).map_or(0, full_timeout_ms);
    logged_ms
        .saturating_sub(full_timeout_ms(timeout_ms))
        .min(grace_max_ms(timeout_ms))
}

fn weight(frame: &ReplyFrame) -> u64 {
    frame.allocated_bytes() as u64 + FRAME_OVERHEAD
}

/// The kind of an outgoing frame, which determines how the session lease applies to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameKind {
    Reply,
    PingReply,
    Notification,
}

/// The session lease of one connection, and the outgoing frames that wait for its renewal.
#[derive(Debug)]
pub(super) struct Lease {
    /// Invariant: once the session is established, no leader expires it before this time. Only a confirmed renewal
    /// extends it.
    valid_until: Mono,
    /// Like `valid_until`, but with the grace period. It ends with the leader, because a touch to an Apache successor can
    /// move the expiry earlier.
    grace_until: Option<Mono>,
    /// The last time at which the client sent a frame, or was waiting for a reply from this server.
    last_active_at: Mono,
    /// The send time of the latest renewal, while it is in flight.
    renewing_since: Option<Mono>,
    /// This connection's key in `Renewals::checks`.
    check_at: Mono,
    /// Outgoing frames that wait for a lease renewal, oldest first. Later frames queue behind them.
    withheld: VecDeque<ReplyFrame>,
}

impl Lease {
    /// Creates the lease for a session whose creation or revalidation starts at `now`, valid for one session timeout.
    /// This is safe because the leader restarts the session's expiry timer after `now`, and confirms its leadership
    /// before the handshake completes.
    pub(super) fn new(now: Mono, timeout_ms: i32) -> Self {
        Self {
            valid_until: now.plus(full_timeout_ms(timeout_ms)),
            grace_until: None,
            last_active_at: now,
            renewing_since: None,
            check_at: now,
            withheld: VecDeque::new(),
        }
    }

    /// Whether a renewal was sent so recently that another would gain little.
    fn is_renewing(&self, timeout_ms: i32, now: Mono) -> bool {
        self.renewing_since
            .is_some_and(|at| now < at.plus(twentieths(1, timeout_ms)))
    }

    /// The time at which the lease lapses, rounded down so that many connections share one timer.
    fn lapses_at(&self, timeout_ms: i32) -> Mono {
        let at = self
            .valid_until
            .as_ms()
            .saturating_sub(twentieths(LAPSED, timeout_ms));
        Mono::from_ms(at - at % batch_ms(timeout_ms).max(1))
    }

    fn has_left(&self, part: u64, timeout_ms: i32, now: Mono) -> bool {
        now.plus(twentieths(part, timeout_ms)) <= self.valid_until
    }

    fn has_left_with_grace(&self, part: u64, timeout_ms: i32, now: Mono) -> bool {
        let needed = now.plus(twentieths(part, timeout_ms));
        needed <= self.valid_until || Some(needed) <= self.grace_until
    }

    pub(super) fn is_withholding(&self) -> bool {
        !self.withheld.is_empty()
    }

    pub(super) fn withheld_bytes(&self) -> u64 {
        self.withheld.iter().map(weight).sum()
    }

    /// Whether a request at `now` can skip the lease bookkeeping: no renewal is needed, and the client's activity was
    /// recorded recently.
    pub(super) fn is_fresh(&self, timeout_ms: i32, now: Mono) -> bool {
        !self.is_withholding()
            && self.has_left(RENEW_BELOW, timeout_ms, now)
            && now <= self.last_active_at.plus(twentieths(1, timeout_ms))
    }

    /// Returns the timeout for a keep-alive that is sent to the leader at `now`, chosen so that the session expires one
    /// session timeout after the client's last activity (but not sooner than `RENEWAL_MIN` allows). `None` if the
    /// client has been silent for too long.
    fn renewal_ms(&self, timeout_ms: i32, latency_ms: u64, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.last_active_at.as_ms());
        let min_ms =
            full_timeout_ms(timeout_ms).min(twentieths(RENEWAL_MIN, timeout_ms) + 2 * latency_ms);
        (silent_ms <= twentieths(SILENCE_MAX, timeout_ms))
            .then(|| (full_timeout_ms(timeout_ms) - silent_ms).max(min_ms))
    }

    /// Returns the timeout for a keep-alive of a client that has missed a ping, but has read since then (`read_at`). `None`
    /// if that would not extend the lease. The leader adds up to `tick_ms` for the grace period and for rounding.
    fn reader_renewal_ms(
        &self,
        timeout_ms: i32,
        read_at: Mono,
        tick_ms: u64,
        now: Mono,
    ) -> Option<u64> {
        let missed_ping_at = self
            .last_active_at
            .plus(twentieths(SILENCE_MAX, timeout_ms));
        let expiry = self
            .last_active_at
            .plus(twentieths(READER_EXPIRY_MAX, timeout_ms));
        let until = (expiry.minus(tick_ms + batch_ms(timeout_ms)))
            .min(now.plus(full_timeout_ms(timeout_ms)));
        (read_at > missed_ping_at && until > self.valid_until.max(now))
            .then(|| until.as_ms() - now.as_ms())
    }
}

/// The lease that a connection gets once the leader confirms its renewal.
#[derive(Debug)]
struct Renewal {
    conn: ConnId,
    valid_until: Mono,
    grace_ms: u64,
}

/// Batches the lease renewals of all connections. Batches are pipelined, and complete in order.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    requested: BTreeSet<ConnId>,
    /// The time at which the next batch of lease renewals is due; `None` if no renewal is requested.
    due: Option<Mono>,
    /// The time at which the last renewal batch was sent.
    sent_at: Option<Mono>,
    /// The batches in flight, each with its send time.
    in_flight: VecDeque<(Mono, Vec<Renewal>)>,
    /// The time that the last batch took.
    latency_ms: u64,
    /// The next time to check whether each lease has lapsed. A renewal leaves the entry as it is.
    checks: BTreeSet<(Mono, ConnId)>,
}

impl Renewals {
    /// Adds a connection to the next renewal batch, which becomes due at most `delay_ms` after the previous batch was
    /// sent.
    fn request(&mut self, id: ConnId, delay_ms: u64, now: Mono) {
        self.requested.insert(id);
        let delay_ms = if self.requested.len() < BATCH_FULL {
            delay_ms
        } else {
            0
        };
        let at = self.sent_at.map_or(now, |sent_at| sent_at.plus(delay_ms));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Cancels the renewal request and the check of a lease that ends.
    pub(super) fn forget(&mut self, id: ConnId, lease: &Lease) {
        self.requested.remove(&id);
        self.checks.remove(&(lease.check_at, id));
    }

    fn schedule_check(&mut self, id: ConnId, lease: &mut Lease, at: Mono) {
        self.checks.remove(&(lease.check_at, id));
        lease.check_at = at;
        self.checks.insert((at, id));
    }

    /// Shortens a new lease after the session timeout was reduced by `by_ms`, to `timeout_ms`.
    pub(super) fn shorten(&mut self, id: ConnId, lease: &mut Lease, by_ms: u64, timeout_ms: i32) {
        lease.valid_until = lease.valid_until.minus(by_ms);
        self.schedule_check(id, lease, lease.lapses_at(timeout_ms));
    }
}

fn batch_ms(timeout_ms: i32) -> u64 {
    BATCH_MAX_MS.min(full_timeout_ms(timeout_ms) / 40)
}

impl Clients {
    /// Starts the lease of a connection whose global session is about to be created or revalidated.
    pub(crate) fn begin_lease(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(&id) {
            if let Some(old) = &conn.lease {
                debug_assert!(!old.is_withholding(), "the frames of {id:?} would be lost");
                self.renewals.forget(id, old);
            }
            let lease = conn.lease.insert(Lease::new(self.now, conn.timeout_ms));
            self.renewals
                .schedule_check(id, lease, lease.lapses_at(conn.timeout_ms));
        }
    }

    /// Requests the grace period for a lock holder that reconnects, so that a slow handshake needs no further round trip.
    pub(crate) fn renew_during_handshake(&mut self, db: &Database, id: ConnId) {
        if let Some(conn) = self.conns.get(&id)
            && logged_grace_ms(db, conn.session, conn.timeout_ms) > 0
            && db.owns_ephemerals(conn.session)
        {
            self.renewals.request(id, 0, self.now);
        }
    }

    /// Discards the renewals in flight after the leader is lost. Connections request new ones when they resume.
    pub(crate) fn abort_renewal(&mut self) {
        self.renewals.in_flight.clear();
        for lease in self
            .conns
            .values_mut()
            .filter_map(|conn| conn.lease.as_mut())
        {
            (lease.renewing_since, lease.grace_until) = (None, None);
        }
    }

    /// Returns the next time at which a lease may lapse.
    pub(crate) fn lease_deadline(&self) -> Option<Mono> {
        self.renewals.checks.first().map(|(at, _)| *at)
    }

    /// Closes the connections whose lease has lapsed: that of an active lock holder after its grace period, and all if
    /// the leader has been silent for a third of their timeout. Another server may still be able to save their sessions.
    pub(crate) fn close_lapsed(
        &mut self,
        db: &Database,
        leader_contact: Option<Mono>,
        out: &mut Outputs,
    ) {
        let now = self.now;
        while self.lease_deadline().is_some_and(|at| at <= now)
            && let Some((_, id)) = self.renewals.checks.pop_first()
        {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            let has_backlog = conn.has_backlog_under_lease(db);
            let Some(lease) = &mut conn.lease else {
                continue;
            };
            let (timeout_ms, lapses_at) = (conn.timeout_ms, lease.lapses_at(conn.timeout_ms));
            let is_cut_off =
                leader_contact.is_none_or(|at| at.plus(full_timeout_ms(timeout_ms) / 3) <= now);
            let is_active = !lease.has_left(RENEW_BELOW, timeout_ms, lease.last_active_at);
            // The next check is due after a twentieth.
            let is_in_grace = lease.has_left_with_grace(LAPSED + 1, timeout_ms, now);
            if now < lapses_at {
                self.renewals.schedule_check(id, lease, lapses_at);
            } else if is_cut_off || is_active && !is_in_grace && db.owns_ephemerals(conn.session) {
                self.reset(id, "the leader did not confirm its session in time", out);
            } else if !is_in_grace && has_backlog {
                self.reset(id, "it has unread replies or notifications, and has been silent for most of its session timeout", out);
            } else {
                self.renewals
                    .schedule_check(id, lease, now.plus(twentieths(1, timeout_ms).max(1)));
            }
        }
    }

    /// Records client activity on a connection, and requests a lease renewal if one is due.
    pub(crate) fn record_activity(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let Some(lease) = &mut conn.lease else { return };
        lease.last_active_at = self.now;
        if lease.is_withholding() {
            self.renewals.request(id, 0, self.now);
        } else if conn.established && !lease.has_left(RENEW_BELOW, conn.timeout_ms, self.now) {
            self.renewals
                .request(id, batch_ms(conn.timeout_ms), self.now);
        }
    }

    /// Whether the session lease permits sending a frame now. If not, requests a renewal.
    pub(super) fn may_send(&mut self, db: &Database, id: ConnId, kind: FrameKind) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else {
            return true;
        };
        let Some(lease) = &mut conn.lease else {
            return true;
        };
        let is_ping = kind == FrameKind::PingReply;
        let is_allowed = !lease.is_withholding()
            && (lease.has_left_with_grace(RESERVE, conn.timeout_ms, self.now)
                || !db.owns_ephemerals(conn.session));
        if is_allowed {
            return true;
        }
        if kind != FrameKind::Notification {
            lease.last_active_at = self.now;
        }
        let delay_ms = match is_ping && conn.queue.is_empty() {
            true => batch_ms(conn.timeout_ms),
            false => 0,
        };
        self.renewals.request(id, delay_ms, self.now);
        false
    }

    /// Sends a frame, or withholds it until the lease is renewed.
    pub(super) fn send(
        &mut self,
        db: &Database,
        id: ConnId,
        kind: FrameKind,
        frame: impl Into<ReplyFrame>,
        out: &mut Outputs,
    ) {
        let frame = self.in_dialect(id, frame.into());
        if self.large_reads > 0
            && let Some(behind) = self.conns.get_mut(&id).and_then(|c| c.behind_read.as_mut())
        {
            return behind.push((kind, frame));
        }
        let may_send = self.may_send(db, id, kind);
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        if may_send {
            return self.flow.emit(id, conn, frame, self.now, out);
        }
        if let Some(lease) = &mut conn.lease {
            conn.account.withheld_bytes += weight(&frame);
            lease.withheld.push_back(frame);
            if conn.account.withheld_bytes >= BEHIND_BYTES {
                self.flow.update(id, conn, self.now);
            }
        }
    }

    /// Sends all frames of a connection that were waiting for a lease renewal, without checking the lease.
    pub(super) fn flush(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(conn) = self.conns.get_mut(&id)
            && let Some(lease) = &mut conn.lease
        {
            for frame in std::mem::take(&mut lease.withheld) {
                conn.account.withheld_bytes -= weight(&frame);
                self.flow.emit(id, conn, frame, self.now, out);
            }
        }
    }

    /// Pauses the writes of a backlog to its socket while the lease does not permit sending, and resumes them otherwise.
    pub(super) fn pause_writes_without_lease(
        &mut self,
        db: &Database,
        id: ConnId,
        out: &mut Outputs,
    ) {
        let is_behind = self
            .conns
            .get(&id)
            .is_some_and(|conn| conn.account.is_behind());
        let is_paused = is_behind && !self.may_send(db, id, FrameKind::Notification);
        if let Some(conn) = self.conns.get_mut(&id)
            && std::mem::replace(&mut conn.account.are_writes_paused, is_paused) != is_paused
        {
            let command = SocketCommand::PauseWrites(is_paused);
            out.push(Output::ClientSocket { conn: id, command });
        }
    }

    /// Returns the time at which the next renewal batch is due; `None` if none is requested or the pipeline is full.
    pub(crate) fn renewal_deadline(&self) -> Option<Mono> {
        let renewals = &self.renewals;
        let due = renewals
            .due
            .filter(|_| renewals.in_flight.len() < IN_FLIGHT_MAX)?;
        Some(renewals.in_flight.back().map_or(due, |(sent_at, _)| {
            due.max(sent_at.plus(PIPELINE_SPACING_MS))
        }))
    }

    /// Starts the next batch of lease renewals if it is due, and returns the sessions that the leader should keep
    /// alive, each with a timeout. [`Clients::end_renewal`] completes the batch.
    pub(crate) fn begin_renewal(
        &mut self,
        db: &Database,
        grace_ms: u64,
        tick_ms: u64,
    ) -> Option<Vec<(SessionId, i32)>> {
        let now = self.now;
        self.renewal_deadline().filter(|due| *due <= now)?;
        let (mut touches, mut batch) = (Vec::new(), Vec::new());
        while touches.len() < SESSIONS_PER_PACKET
            && let Some(id) = self.renewals.requested.pop_first()
        {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            if let Some(lease) = &mut conn.lease
                && !(conn.established && lease.is_fresh(conn.timeout_ms, now))
                && !lease.is_renewing(conn.timeout_ms, now)
                && let Some(ms) = (lease.renewal_ms(conn.timeout_ms, self.renewals.latency_ms, now))
                    .or_else(|| {
                        lease.reader_renewal_ms(conn.timeout_ms, conn.account.read_at, tick_ms, now)
                    })
            {
                lease.renewing_since = Some(now);
                let grace_ms = grace_ms.min(logged_grace_ms(db, conn.session, conn.timeout_ms));
                touches.push((
                    conn.session,
                    i32::try_from(ms + grace_ms).unwrap_or(i32::MAX),
                ));
                batch.push(Renewal {
                    conn: id,
                    valid_until: now.plus(ms),
                    grace_ms,
                });
            }
        }
        self.renewals.due = (!self.renewals.requested.is_empty()).then_some(now);
        if batch.is_empty() {
            return None;
        }
        self.renewals.sent_at = Some(now);
        self.renewals.in_flight.push_back((now, batch));
        Some(touches)
    }

    /// Extends the leases of the oldest batch in flight, now that the leader has confirmed it. Returns the requests that
    /// were waiting for the renewal.
    ///
    /// `all_alive` means that the leader found all of those sessions alive, which an Apache leader does not report. If
    /// it is false, only a lease that is still valid proves that the keep-alive reached the leader before the session
    /// could expire. A lock holder without such a lease is closed. Other sessions need the proof only once they create
    /// an ephemeral node, and the success of a write that is submitted from now on provides it.
    pub(crate) fn end_renewal(
        &mut self,
        db: &Database,
        all_alive: bool,
        out: &mut Outputs,
    ) -> Vec<ReleasedRequests> {
        let (now, mut released) = (self.now, Vec::new());
        let Some((sent_at, batch)) = self.renewals.in_flight.pop_front() else {
            return released;
        };
        self.renewals.latency_ms = now.as_ms() - sent_at.as_ms();
        for Renewal {
            conn: id,
            valid_until,
            grace_ms,
        } in batch
        {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            let Some(lease) = &mut conn.lease else {
                continue;
            };
            if !all_alive && !lease.has_left(DRIFT, conn.timeout_ms, now) {
                if db.owns_ephemerals(conn.session) {
                    self.reset(id, "its session may have expired", out);
                    continue;
                }
                if !conn.queue.is_empty() {
                    continue;
                }
            }
            lease.valid_until = lease.valid_until.max(valid_until);
            lease.grace_until = lease.grace_until.max(Some(valid_until.plus(grace_ms)));
            lease.renewing_since.take_if(|at| *at == sent_at);
            if !lease.has_left_with_grace(RESERVE, conn.timeout_ms, now)
                && db.owns_ephemerals(conn.session)
            {
                // A client sends no pings while its connect response is withheld, so its lease is no longer renewed. Close
                // the connection: the reconnect restarts the session timeout. A short renewal only keeps a reader connected.
                let is_short = valid_until < sent_at.plus(twentieths(RENEWAL_MIN, conn.timeout_ms));
                match lease.is_withholding()
                    && !is_short
                    && lease.renewal_ms(conn.timeout_ms, 0, now).is_none()
                {
                    true => self.close(id, "renewals take too long for its session timeout", out),
                    false => self.renewals.request(id, 0, now),
                }
                continue;
            }
            if conn.suspended_until.is_none() && lease.is_withholding() {
                released.push(ReleasedRequests::frames(
                    id,
                    self.backlog_totals.take(&mut conn.backlog),
                ));
            }
            self.flush(id, out);
            self.pause_writes_without_lease(db, id, out);
            self.drain(db, id, out);
        }
        released
    }
}
