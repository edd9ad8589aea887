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
//! If too little of the lease is left, outgoing frames are withheld in order until a renewal, and later requests wait
//! in the backlog (`backlog.rs`). A session without ephemeral nodes holds no lock, so only its ping replies need a
//! lease. Local sessions have no lease.

use std::collections::{BTreeSet, VecDeque};

use zk_wire::SessionId;
use zk_wire::quorum::SESSIONS_PER_PACKET;

use super::{Clients, ReleasedRequests};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::status::HoldEndReason;
use crate::time::Mono;

/// The lease (the time for which the session cannot expire) that must remain for a frame to be sent, in twentieths of
/// the session timeout. Covers the client's read timeout and a margin.
const RESERVE: u64 = 16;

/// A request triggers a renewal if less lease remains than this, in twentieths of the session timeout. Renewing early
/// keeps a busy client from waiting.
const RENEW_BELOW: u64 = 18;

/// The shortest lease renewal, in twentieths of the session timeout. Just long enough to send a notification to an idle
/// client, so that the expiry of a dead client is postponed as little as possible.
const RENEWAL_MIN: u64 = 17;

/// The longest client silence after which a lease is still renewed, in twentieths of the session timeout. Pings are due
/// after a third of the timeout, so a longer silence means a missed ping.
const SILENCE_MAX: u64 = 8;

/// Allowance for clock drift, in twentieths of the session timeout. If the leader does not report whether a session is
/// alive, the session counts as alive only while this much of its lease remains.
const DRIFT: u64 = 4;

/// Maximum time for which a non-urgent lease renewal (for a ping reply, or requested early) waits to be batched with
/// others. Also capped at 1/40 of the session timeout.
const BATCH_MAX_MS: u64 = 100;

/// Once this many lease renewals are waiting, they are sent to the leader without delay. Pings stay unanswered until
/// their renewal, and count against the server's limit of requests in progress.
const BATCH_FULL: usize = 64;

/// Memory overhead in bytes of an outgoing frame that waits for a lease renewal.
const FRAME_OVERHEAD: u64 = 64;

fn full_timeout_ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

fn twentieths(n: u64, timeout_ms: i32) -> u64 {
    full_timeout_ms(timeout_ms) * n / 20
}

fn weight(frame: &ReplyFrame) -> u64 {
    frame.size() as u64 + FRAME_OVERHEAD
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
    /// The last time at which the client sent a frame, or was waiting for a reply from this server.
    last_active_at: Mono,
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
            last_active_at: now,
            withheld: VecDeque::new(),
        }
    }

    /// Shortens a new lease after the session timeout was reduced by `by_ms`.
    pub(super) fn shorten(&mut self, by_ms: u64) {
        self.valid_until = Mono::from_ms(self.valid_until.as_ms().saturating_sub(by_ms));
    }

    fn has_left(&self, part: u64, timeout_ms: i32, now: Mono) -> bool {
        now.plus(twentieths(part, timeout_ms)) <= self.valid_until
    }

    pub(super) fn is_withholding(&self) -> bool {
        !self.withheld.is_empty()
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
    fn renewal_ms(&self, timeout_ms: i32, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.last_active_at.as_ms());
        let min_ms = twentieths(RENEWAL_MIN, timeout_ms);
        (silent_ms <= twentieths(SILENCE_MAX, timeout_ms))
            .then(|| (full_timeout_ms(timeout_ms) - silent_ms).max(min_ms))
    }
}

/// Batches the lease renewals of all connections. At most one batch is in flight.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    requested: BTreeSet<ConnId>,
    /// The time at which the next batch of lease renewals is due; `None` if no renewal is requested.
    due: Option<Mono>,
    /// The time at which the last renewal batch was sent.
    sent_at: Option<Mono>,
    /// The renewal batch in flight: each connection, and its new `valid_until` once the leader confirms.
    in_flight: Option<Vec<(ConnId, Mono)>>,
    /// Invariant: the total memory (`weight`) of the outgoing frames that wait for a lease renewal, over all
    /// connections.
    withheld_bytes: u64,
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

    /// Removes and returns the outgoing frames that wait for the renewal of `lease`, and updates `withheld_bytes`.
    fn take_withheld(&mut self, lease: &mut Lease) -> VecDeque<ReplyFrame> {
        self.withheld_bytes -= lease.withheld.iter().map(weight).sum::<u64>();
        std::mem::take(&mut lease.withheld)
    }

    /// Cancels the renewal request of a closed connection, and drops its withheld frames.
    pub(super) fn forget(&mut self, id: ConnId, lease: &mut Lease) {
        self.requested.remove(&id);
        self.take_withheld(lease);
    }

    /// Discards the lease renewals in flight after the leader is lost. Connections request a new renewal when they
    /// resume under the next leader.
    pub(super) fn abort(&mut self) {
        self.in_flight = None;
    }
}

fn batch_ms(timeout_ms: i32) -> u64 {
    BATCH_MAX_MS.min(full_timeout_ms(timeout_ms) / 40)
}

impl Clients {
    /// Starts the lease of a connection whose global session is about to be created or revalidated.
    pub(crate) fn begin_lease(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.lease = Some(Lease::new(self.now, conn.timeout_ms));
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
            && (lease.has_left(RESERVE, conn.timeout_ms, self.now)
                || !is_ping && db.ephemerals_of(conn.session).next().is_none());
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
        if self.may_send(db, id, kind) {
            out.push(Output::ToClient { conn: id, frame });
            return;
        }
        if let Some(lease) = self.conns.get_mut(&id).and_then(|c| c.lease.as_mut()) {
            self.renewals.withheld_bytes += weight(&frame);
            lease.withheld.push_back(frame);
        }
        if self.renewals.withheld_bytes > self.suspension_limits.bytes_max {
            self.end_suspension(id, HoldEndReason::Bytes, out);
        }
    }

    /// Sends all frames of a connection that were waiting for a lease renewal, without checking the lease.
    pub(super) fn flush(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(lease) = self.conns.get_mut(&id).and_then(|c| c.lease.as_mut()) {
            let frames = self.renewals.take_withheld(lease).into_iter();
            out.extend(frames.map(|frame| Output::ToClient { conn: id, frame }));
        }
    }

    /// Returns the time at which the next renewal batch is due; `None` if none is requested or one is in flight.
    pub(crate) fn renewal_deadline(&self) -> Option<Mono> {
        let renewals = &self.renewals;
        renewals.due.filter(|_| renewals.in_flight.is_none())
    }

    /// Starts the next batch of lease renewals if it is due, and returns the sessions that the leader should keep
    /// alive, each with a timeout. [`Clients::end_renewal`] completes the batch.
    pub(crate) fn begin_renewal(&mut self) -> Option<Vec<(SessionId, i32)>> {
        let now = self.now;
        self.renewal_deadline().filter(|due| *due <= now)?;
        let (mut touches, mut batch) = (Vec::new(), Vec::new());
        while touches.len() < SESSIONS_PER_PACKET
            && let Some(id) = self.renewals.requested.pop_first()
        {
            let Some(conn) = self.conns.get(&id) else {
                continue;
            };
            let lease = conn.lease.as_ref();
            let lease = lease.filter(|lease| !lease.is_fresh(conn.timeout_ms, now));
            if let Some(ms) = lease.and_then(|lease| lease.renewal_ms(conn.timeout_ms, now)) {
                touches.push((conn.session, i32::try_from(ms).unwrap_or(i32::MAX)));
                batch.push((id, now.plus(ms)));
            }
        }
        self.renewals.due = (!self.renewals.requested.is_empty()).then_some(now);
        if batch.is_empty() {
            return None;
        }
        self.renewals.sent_at = Some(now);
        self.renewals.in_flight = Some(batch);
        Some(touches)
    }

    /// Extends the leases whose renewal was in flight, now that the leader has confirmed it. Returns the requests that
    /// were waiting for the renewal.
    ///
    /// `all_alive` means that the leader found all of those sessions alive, which an Apache leader does not report. If
    /// it is false, only a lease that is still valid proves that the keep-alive reached the leader before the session
    /// could expire. Connections without such a lease are closed.
    pub(crate) fn end_renewal(
        &mut self,
        db: &Database,
        all_alive: bool,
        out: &mut Outputs,
    ) -> Vec<ReleasedRequests> {
        let (now, mut released) = (self.now, Vec::new());
        for (id, valid_until) in self.renewals.in_flight.take().unwrap_or_default() {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            let Some(lease) = &mut conn.lease else {
                continue;
            };
            if !all_alive && !lease.has_left(DRIFT, conn.timeout_ms, now) {
                self.close(id, "its session may have expired", out);
                continue;
            }
            lease.valid_until = lease.valid_until.max(valid_until);
            if !lease.has_left(RESERVE, conn.timeout_ms, now) {
                self.renewals.request(id, 0, now);
                continue;
            }
            if conn.suspended_until.is_none() && lease.is_withholding() {
                released.push(ReleasedRequests::frames(
                    id,
                    self.backlog_totals.take(&mut conn.backlog),
                ));
            }
            self.flush(id, out);
            self.drain(db, id, out);
        }
        released
    }
}
