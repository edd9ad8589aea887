//! The leader's authoritative record of global sessions: their expiry deadlines and owning servers. Mirrors Apache's
//! `SessionTrackerImpl`.
//!
//! As in Apache, a touch rounds the deadline up to the next tick. A lease renewal may ask for a *grace period* of up to half
//! a tick, and is rounded up to half a tick. So sessions expire in the same range, but a lease can rely on a part of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use zk_wire::SessionId;
use zk_wire::client::ErrorCode;

use super::expiry::ExpiryQueue;
use crate::io::LinkId;
use crate::time::Mono;

/// The server to which a session's client is connected. The leader accepts the session's writes only from this server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    Leader,
    /// A learner, identified by its connection to the leader, so that delayed requests on an older connection are
    /// refused.
    Learner(LinkId),
}

#[derive(Debug)]
struct Session {
    /// The client's timeout, from the session's creation under this leader until its first reconnect. It caps touches, because
    /// every learner reports the logged timeout once, which includes the grace period.
    created_with_ms: Option<u64>,
    owner: Option<Owner>,
    /// Whether the client has reconnected under this leader, so that another server may still have its old connection.
    reconnected: bool,
    closing: bool,
}

/// Number of ended sessions to remember. Far more than the sessions for which learners can have requests in flight.
const ENDED_MAX: usize = 10_000;

/// Tracks the deadlines and owners of all global sessions on the leader.
#[derive(Debug)]
pub(crate) struct SessionTracker {
    sessions: BTreeMap<SessionId, Session>,
    /// Recently ended sessions, oldest first. Keeps a late request of an ended session from being mistaken for a
    /// request of another server's local session.
    ended: VecDeque<SessionId>,
    ended_ids: BTreeSet<SessionId>,
    expiry: ExpiryQueue,
}

fn ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

/// The most grace that a lease may rely on, whatever the `tickTime` of its server.
pub(crate) fn grace_max_ms(timeout_ms: i32) -> u64 {
    (ms(timeout_ms) / 4).min(1000)
}

impl SessionTracker {
    /// Creates a tracker in which each of `sessions` has its full timeout from `now`, so that time without a leader
    /// does not count against a session.
    pub(crate) fn new(
        sessions: impl Iterator<Item = (SessionId, i32)>,
        tick_ms: u64,
        now: Mono,
    ) -> Self {
        let mut tracker = Self {
            sessions: BTreeMap::new(),
            ended: VecDeque::new(),
            ended_ids: BTreeSet::new(),
            expiry: ExpiryQueue::new(tick_ms),
        };
        for (id, timeout_ms) in sessions {
            tracker.add(id, timeout_ms, None, now);
        }
        tracker
    }

    /// Starts tracking a session. If it is already tracked, resets its deadline and sets its owner, if one is given.
    pub(crate) fn add(&mut self, id: SessionId, timeout_ms: i32, owner: Option<Owner>, now: Mono) {
        let session = self.sessions.entry(id).or_insert(Session {
            created_with_ms: owner.map(|_| ms(timeout_ms)),
            owner,
            reconnected: false,
            closing: false,
        });
        if owner.is_some() {
            session.owner = owner;
        }
        if !session.closing {
            self.expiry.touch(id, now, ms(timeout_ms));
        }
    }

    /// Keeps a session alive for at least `timeout_ms`. Returns false if it is unknown or closing. The deadline never
    /// moves earlier, because a server may hold a lease (a promise that the session will not expire before a given
    /// time).
    pub(crate) fn touch(&mut self, id: SessionId, timeout_ms: i32, now: Mono) -> bool {
        match self.sessions.get_mut(&id) {
            Some(session) if !session.closing => {
                let for_ms = ms(timeout_ms).min(session.created_with_ms.unwrap_or(u64::MAX));
                if !self.expiry.is_touched(id, now, for_ms) {
                    self.expiry.touch(id, now, for_ms);
                }
                true
            }
            _ => false,
        }
    }

    /// Like [`SessionTracker::touch`], for a lease renewal whose `for_ms` may include a grace period.
    pub(crate) fn renew(&mut self, id: SessionId, for_ms: i32, now: Mono) -> bool {
        let is_alive = self
            .sessions
            .get(&id)
            .is_some_and(|session| !session.closing);
        if is_alive {
            self.expiry.extend(id, now.plus(ms(for_ms)));
        }
        is_alive
    }

    /// Postpones a session's deadline by the length of `outage`, but not beyond a full timeout after its end.
    pub(crate) fn postpone(&mut self, id: SessionId, timeout_ms: i32, outage: Range<Mono>) {
        if let Some(at) = self.expiry.deadline(id) {
            let shifted = at.plus(outage.end.as_ms().saturating_sub(outage.start.as_ms()));
            let latest = outage.end.plus(ms(timeout_ms));
            self.expiry.schedule(id, shifted.min(latest).max(at));
        }
    }

    /// Sets a live session's deadline. The caller must know that its client no longer relies on it.
    pub(crate) fn expire_at(&mut self, id: SessionId, at: Mono) {
        self.expiry.schedule(id, at);
    }

    /// Whether the session is alive, and its client has not reconnected under this leader.
    pub(crate) fn is_alive_and_unmoved(&self, id: SessionId) -> bool {
        (self.sessions.get(&id)).is_some_and(|session| !session.closing && !session.reconnected)
    }

    /// Whether the session is alive, and [`SessionTracker::touch`] would not postpone its deadline.
    pub(crate) fn is_touched(&self, id: SessionId, timeout_ms: i32, now: Mono) -> bool {
        self.expiry.is_touched(id, now, ms(timeout_ms))
    }

    /// Whether the session is tracked, even if it is closing.
    pub(crate) fn contains(&self, id: SessionId) -> bool {
        self.sessions.contains_key(&id)
    }

    /// Whether the session is alive and owned by a server other than `owner`.
    pub(crate) fn has_moved(&self, id: SessionId, owner: Owner) -> bool {
        let session = self.sessions.get(&id).filter(|s| !s.closing);
        session.and_then(|s| s.owner).is_some_and(|o| o != owner)
    }

    /// Checks that the session is alive and owned by `owner`. A session without an owner is assigned to `owner`.
    pub(crate) fn check(&mut self, id: SessionId, owner: Owner) -> Result<(), ErrorCode> {
        match self.sessions.get_mut(&id) {
            Some(session) if !session.closing => {
                if *session.owner.get_or_insert(owner) == owner {
                    Ok(())
                } else {
                    Err(ErrorCode::SessionMoved)
                }
            }
            _ => Err(ErrorCode::SessionExpired),
        }
    }

    /// Makes `owner` the owner of a session whose client has reconnected, and resets its deadline. Returns false if the
    /// session is unknown or closing.
    pub(crate) fn reopen(
        &mut self,
        id: SessionId,
        timeout_ms: i32,
        owner: Owner,
        now: Mono,
    ) -> bool {
        let alive = self.touch(id, timeout_ms, now);
        if let Some(session) = self.sessions.get_mut(&id).filter(|_| alive) {
            session.owner = Some(owner);
            session.reconnected = true;
            session.created_with_ms = None;
            // Unlike a request or ping, a reconnect may move the deadline earlier: its timeout may be shorter, and the
            // session lifetime promised to earlier connections (their leases) no longer matters. A grace period stays,
            // because the renewal of the current connection may have overtaken this request.
            let graced = now.plus(ms(timeout_ms) + grace_max_ms(timeout_ms));
            let promised = self
                .expiry
                .deadline(id)
                .map_or(now, |at| at.minus(1).min(graced));
            self.expiry.touch(id, now, ms(timeout_ms));
            self.expiry.extend(id, promised);
        }
        alive
    }

    /// Transfers the sessions owned by a learner's closed link `from` to its new link `to`. Sessions that have moved to
    /// another server stay there.
    pub(crate) fn reassign_link(&mut self, from: LinkId, to: LinkId) {
        for session in self.sessions.values_mut() {
            if session.owner == Some(Owner::Learner(from)) {
                session.owner = Some(Owner::Learner(to));
            }
        }
    }

    /// Marks a session as closing: it has no deadline, and attempts to write, extend it or reconnect fail from now on.
    pub(crate) fn set_closing(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.closing = true;
        }
        self.expiry.remove(id);
    }

    /// Removes a session whose closeSession has been applied, and remembers it as recently ended.
    pub(crate) fn remove(&mut self, id: SessionId) {
        self.sessions.remove(&id);
        self.expiry.remove(id);
        if !self.ended_ids.insert(id) {
            return;
        }
        self.ended.push_back(id);
        if self.ended.len() > ENDED_MAX
            && let Some(oldest) = self.ended.pop_front()
        {
            self.ended_ids.remove(&oldest);
        }
    }

    /// Whether the session is among the last `ENDED_MAX` that ended.
    pub(crate) fn has_ended(&self, id: SessionId) -> bool {
        self.ended_ids.contains(&id)
    }

    /// Returns all deadlines, earliest first, each with the sessions that expire then.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (Mono, Vec<SessionId>)> + '_ {
        self.expiry.buckets()
    }

    /// Returns the earliest expiry deadline of any session.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.expiry.next()
    }

    /// Removes one deadline that has passed, and returns its session and owner. The caller must close or renew the session.
    pub(crate) fn pop_due(&mut self, now: Mono) -> Option<(SessionId, Option<Owner>)> {
        let id = self.expiry.pop_due(now)?;
        Some((id, self.sessions.get(&id).and_then(|session| session.owner)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_deadline_with_grace_period_stays_within_one_tick_of_the_timeout() {
        for at in 0..4000 {
            let (id, now) = (SessionId(1), Mono::from_ms(at));
            let lifetime_ms =
                |tracker: &SessionTracker| tracker.next_deadline().unwrap().as_ms() - at;
            let mut tracker = SessionTracker::new(std::iter::empty(), 2000, now);
            tracker.add(id, 40_000, Some(Owner::Leader), now);
            assert!(tracker.touch(id, 41_000, now) && tracker.renew(id, 41_000, now));
            assert!((41_001..=42_000).contains(&lifetime_ms(&tracker)));
            assert!(tracker.reopen(id, 16_000, Owner::Leader, now));
            assert!((17_001..=18_000).contains(&lifetime_ms(&tracker)));
        }
    }

    #[test]
    fn check_returns_session_moved_for_a_non_owner_and_session_expired_once_closing() {
        let now = Mono::from_ms(0);
        let id = SessionId(1);
        let (here, there) = (Owner::Leader, Owner::Learner(LinkId(2)));
        let mut tracker = SessionTracker::new([(id, 4000)].into_iter(), 1000, now);
        assert_eq!(tracker.check(id, here), Ok(()));
        assert_eq!(tracker.check(id, there), Err(ErrorCode::SessionMoved));
        assert!(tracker.reopen(id, 4000, there, now));
        assert_eq!(tracker.check(id, there), Ok(()));
        assert_eq!(
            tracker.pop_due(Mono::from_ms(6000)),
            Some((id, Some(there)))
        );
        tracker.set_closing(id);
        assert_eq!(tracker.check(id, there), Err(ErrorCode::SessionExpired));
        assert!(!tracker.reopen(id, 4000, here, now));
        assert!(!tracker.touch(id, 4000, now));
        tracker.remove(id);
        assert_eq!(tracker.next_deadline(), None);
        assert!(tracker.has_ended(id) && !tracker.contains(id));
    }
}
