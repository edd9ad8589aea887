//! Session leases: a server sends to a client only while the session cannot expire before the client's read timeout.
//!
//! With a session timeout T, a client library reports a disconnect after 2T/3 of silence, and its locks count as held
//! until then. Every frame restarts that timer. Suppose that this server sends a touch at time S, and the leader confirms
//! with a quorum that it still leads. Then neither that leader nor a later one expires the session before S + T:
//!
//! ```text
//! S        S + T/5                        S + 13T/15    S + T
//! |-- send --|------- read timeout 2T/3 -------|-- margin --| earliest expiry
//! ```
//!
//! The margin covers the delay to the client and clock drift. The bound does not depend on when a failure is detected.
//!
//! Without a lease, frames are withheld in order until a renewal, and later requests wait in the backlog. A session
//! without ephemeral nodes holds no lock, so only its pings need a lease. Local sessions have none.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use zk_wire::SessionId;
use zk_wire::quorum::SESSIONS_PER_PACKET;

use super::{Clients, Released};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs};
use crate::status::HoldEnd;
use crate::time::Mono;

// These are twentieths of the session timeout.

/// A frame may be sent while this much of the lease is left: the read timeout and the margin.
const RESERVE: u64 = 16;

/// A request triggers a renewal when less is left, so that a busy client never waits for one.
const RENEW_BELOW: u64 = 18;

/// The shortest renewal. It opens a short window for a notification to an idle client, and postpones the expiry of a
/// dead one as little as possible.
const RENEWAL_MIN: u64 = 17;

/// A client that has been silent for longer has missed its ping, which is due after T/3. Its lease is not renewed.
const SILENCE_MAX: u64 = 8;

/// Allowance for clock drift when a lease proves that its session is still alive.
const DRIFT: u64 = 4;

/// Renewals that only pings or busy clients need are batched for this long, ms, or for a fortieth of the timeout.
const BATCH_MAX_MS: u64 = 100;

/// A batch of this size leaves at once: waiting pings count against the shell's limit of requests in progress.
const BATCH_FULL: usize = 64;

/// Memory of a withheld frame beside its bytes.
const FRAME_OVERHEAD: u64 = 64;

fn whole(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

fn twentieths(n: u64, timeout_ms: i32) -> u64 {
    whole(timeout_ms) * n / 20
}

fn weight(frame: &Bytes) -> u64 {
    frame.len() as u64 + FRAME_OVERHEAD
}

/// The kind of a frame to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameKind {
    Reply,
    PingReply,
    Notification,
}

/// The lease of one connection.
#[derive(Debug)]
pub(super) struct Lease {
    /// Invariant: once the session is settled, no leader expires it before this time. Only a confirmed renewal raises it.
    valid_until: Mono,
    /// When the client was last heard, or was waiting for this server.
    heard_at: Mono,
    /// Frames that wait for a renewal, oldest first. While there are any, no other frame is sent.
    withheld: VecDeque<Bytes>,
}

impl Lease {
    /// The lease of a session that is created or revalidated now. The leader touches it later than now, and confirms
    /// its leadership before the session is settled.
    pub(super) fn new(now: Mono, timeout_ms: i32) -> Self {
        Self {
            valid_until: now.plus(whole(timeout_ms)),
            heard_at: now,
            withheld: VecDeque::new(),
        }
    }

    /// Adjusts a new lease to a timeout that is `by_ms` shorter.
    pub(super) fn shorten(&mut self, by_ms: u64) {
        self.valid_until = Mono::from_ms(self.valid_until.as_ms().saturating_sub(by_ms));
    }

    fn has_left(&self, part: u64, timeout_ms: i32, now: Mono) -> bool {
        now.plus(twentieths(part, timeout_ms)) <= self.valid_until
    }

    pub(super) fn is_withholding(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// True if a request at `now` needs neither a renewal nor to be noted.
    pub(super) fn is_fresh(&self, timeout_ms: i32, now: Mono) -> bool {
        !self.is_withholding()
            && self.has_left(RENEW_BELOW, timeout_ms, now)
            && now <= self.heard_at.plus(twentieths(1, timeout_ms))
    }

    /// The timeout for a touch at `now`, so that the session lives for T after its client was heard. `None` if the client
    /// has been silent for too long.
    fn renewal_ms(&self, timeout_ms: i32, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.heard_at.as_ms());
        let min_ms = twentieths(RENEWAL_MIN, timeout_ms);
        (silent_ms <= twentieths(SILENCE_MAX, timeout_ms))
            .then(|| (whole(timeout_ms) - silent_ms).max(min_ms))
    }
}

/// The renewals of all connections. At most one batch is in flight.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    wanted: BTreeSet<ConnId>,
    /// When the next batch is due; `None` if no renewal is wanted.
    due: Option<Mono>,
    /// When the last batch was sent.
    sent_at: Option<Mono>,
    /// The batch in flight, with the `valid_until` that a confirmation gives to each connection.
    in_flight: Option<Vec<(ConnId, Mono)>>,
    /// Invariant: the sum of the weights of all withheld frames.
    withheld_bytes: u64,
}

impl Renewals {
    /// Adds a connection to the next batch, which leaves at most `delay_ms` after the last one.
    fn want(&mut self, id: ConnId, delay_ms: u64, now: Mono) {
        self.wanted.insert(id);
        let delay_ms = if self.wanted.len() < BATCH_FULL {
            delay_ms
        } else {
            0
        };
        let at = self.sent_at.map_or(now, |sent_at| sent_at.plus(delay_ms));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Takes the withheld frames of a connection.
    fn take_withheld(&mut self, lease: &mut Lease) -> VecDeque<Bytes> {
        self.withheld_bytes -= lease.withheld.iter().map(weight).sum::<u64>();
        std::mem::take(&mut lease.withheld)
    }

    /// Forgets a connection that is closed.
    pub(super) fn forget(&mut self, id: ConnId, lease: &mut Lease) {
        self.wanted.remove(&id);
        self.take_withheld(lease);
    }

    /// Discards the batch in flight, whose leader is gone. Connections ask again when they resume.
    pub(super) fn abort(&mut self) {
        self.in_flight = None;
    }
}

fn batch_ms(timeout_ms: i32) -> u64 {
    BATCH_MAX_MS.min(whole(timeout_ms) / 40)
}

impl Clients {
    /// Gives the connection of a session that becomes global a lease.
    pub(crate) fn begin_lease(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.lease = Some(Lease::new(self.now, conn.timeout_ms));
        }
    }

    /// Notes that the client of a connection is active, and asks for a renewal if one is due.
    pub(crate) fn hears(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let Some(lease) = &mut conn.lease else { return };
        lease.heard_at = self.now;
        if lease.is_withholding() {
            self.renewals.want(id, 0, self.now);
        } else if conn.open && !lease.has_left(RENEW_BELOW, conn.timeout_ms, self.now) {
            self.renewals.want(id, batch_ms(conn.timeout_ms), self.now);
        }
    }

    /// Whether a frame may be sent now. If not, a renewal is requested.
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
        if is_allowed || self.bugs.answers_without_lease() {
            return true;
        }
        if kind != FrameKind::Notification {
            lease.heard_at = self.now;
        }
        let delay_ms = match is_ping && conn.queue.is_empty() {
            true => batch_ms(conn.timeout_ms),
            false => 0,
        };
        self.renewals.want(id, delay_ms, self.now);
        false
    }

    /// Sends a frame, or withholds it until the lease is renewed.
    pub(super) fn send(
        &mut self,
        db: &Database,
        id: ConnId,
        kind: FrameKind,
        frame: Bytes,
        out: &mut Outputs,
    ) {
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
        if self.renewals.withheld_bytes > self.hold.bytes_max {
            self.end_hold(id, HoldEnd::Bytes, out);
        }
    }

    /// Sends the withheld frames of a connection.
    pub(super) fn flush(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(lease) = self.conns.get_mut(&id).and_then(|c| c.lease.as_mut()) {
            let frames = self.renewals.take_withheld(lease).into_iter();
            out.extend(frames.map(|frame| Output::ToClient { conn: id, frame }));
        }
    }

    /// When [`Clients::begin_renewal`] has work.
    pub(crate) fn renewal_deadline(&self) -> Option<Mono> {
        let renewals = &self.renewals;
        renewals.due.filter(|_| renewals.in_flight.is_none())
    }

    /// Starts the next batch if it is due, and returns its touches. [`Clients::end_renewal`] completes it.
    pub(crate) fn begin_renewal(&mut self) -> Option<Vec<(SessionId, i32)>> {
        let now = self.now;
        self.renewal_deadline().filter(|due| *due <= now)?;
        let (mut touches, mut batch) = (Vec::new(), Vec::new());
        while touches.len() < SESSIONS_PER_PACKET
            && let Some(id) = self.renewals.wanted.pop_first()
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
        self.renewals.due = (!self.renewals.wanted.is_empty()).then_some(now);
        if batch.is_empty() {
            return None;
        }
        self.renewals.sent_at = Some(now);
        self.renewals.in_flight = Some(batch);
        Some(touches)
    }

    /// Extends the leases of the batch in flight, which the leader has confirmed. Returns the requests that waited.
    ///
    /// Apache's leaders do not say whether a touch came in time. Without `all_alive`, only a lease that is still
    /// running proves it.
    pub(crate) fn end_renewal(
        &mut self,
        db: &Database,
        all_alive: bool,
        out: &mut Outputs,
    ) -> Vec<Released> {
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
                self.renewals.want(id, 0, now);
                continue;
            }
            if conn.suspended.is_none() && lease.is_withholding() {
                released.push(Released::frames(id, self.held.take(&mut conn.held)));
            }
            self.flush(id, out);
            self.drain(db, id, out);
        }
        released
    }
}
