//! Limits the number of outstanding requests, per connection and for the whole server.
//!
//! A connection that reaches a limit is no longer read, so TCP applies backpressure to the client. To prevent
//! starvation, each connection may have one request that does not count against `globalOutstandingLimit`. The optional
//! `request_throttle_max_requests` is applied afterwards, and has no such exemption.
//!
//! The requests of a congested connection (`backpressure.rs`) wait for its client, not for the server. The short ones
//! do not count against the server-wide limits, so that a few slow readers cannot take all permits.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_observability::metrics::{LabelledCounter, Limit};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::net::client_port::large::SizePermits;

/// Maximum number of outstanding requests per connection.
///
/// Large enough to keep a pipelining client busy across a group commit. A client that sends more is slowed down by
/// backpressure and sees no error.
const UNANSWERED_MAX: u32 = 256;

/// Maximum length of a request that needs no server-wide permit while its connection is congested.
const SHORT_MAX_BYTES: usize = 1024;

/// The server-wide limits on outstanding requests, shared by all client connections.
#[derive(Debug, Clone)]
pub struct OutstandingLimits {
    /// Permits for `globalOutstandingLimit`.
    outstanding: Arc<Semaphore>,
    /// Permits for `request_throttle_max_requests`, if that is set.
    throttle: Option<Arc<Semaphore>>,
}

impl OutstandingLimits {
    /// Creates the limits: `outstanding` is `globalOutstandingLimit`, and `throttled` is the optional
    /// `request_throttle_max_requests`.
    #[must_use]
    pub fn new(outstanding: usize, throttled: Option<usize>) -> Self {
        let semaphore = |n: usize| Arc::new(Semaphore::new(n.min(Semaphore::MAX_PERMITS)));
        Self {
            outstanding: semaphore(outstanding),
            throttle: throttled.map(semaphore),
        }
    }
}

/// Tracks and limits the outstanding requests of one client connection.
#[derive(Debug)]
pub struct RequestThrottle {
    per_connection: Semaphore,
    limits: OutstandingLimits,
    /// The connection's outstanding requests with their permits, oldest first.
    admitted: Mutex<VecDeque<Admitted>>,
    /// Invariant: changes only under the core's lock, together with the core's record of it.
    is_congested: AtomicBool,
    /// Notified when the connection becomes congested.
    congestion: Notify,
}

/// The arrival time and permits of an outstanding request. Dropping it releases the permits.
#[derive(Debug)]
struct Admitted {
    since: Duration,
    is_short: bool,
    outstanding: Option<OwnedSemaphorePermit>,
    throttle: Option<OwnedSemaphorePermit>,
    _large: Option<SizePermits>,
}

impl Admitted {
    fn new(since: Duration, len: usize, large: Option<SizePermits>) -> Self {
        Self {
            since,
            is_short: len <= SHORT_MAX_BYTES,
            outstanding: None,
            throttle: None,
            _large: large,
        }
    }
}

impl RequestThrottle {
    /// Creates the throttle for one connection, which draws on the server-wide `limits`.
    #[must_use]
    pub fn new(limits: OutstandingLimits) -> Self {
        Self {
            per_connection: Semaphore::new(UNANSWERED_MAX as usize),
            limits,
            // An idle connection has one request at a time. The first push would allocate room for four.
            admitted: Mutex::new(VecDeque::with_capacity(1)),
            is_congested: AtomicBool::new(false),
            congestion: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Admitted>> {
        self.admitted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the per-connection limit and `globalOutstandingLimit` allow a request of `len` bytes, and records it
    /// with arrival time `since`. Each limit that causes a wait is counted in `reached`.
    pub(super) async fn admit(
        &self,
        since: Duration,
        len: usize,
        large: Option<SizePermits>,
        reached: &LabelledCounter<Limit>,
    ) {
        if self.per_connection.available_permits() == 0 {
            reached.count(Limit::ConnectionRequests);
        }
        // Acquiring cannot fail, because the semaphores are never closed.
        if let Ok(permit) = self.per_connection.acquire().await {
            permit.forget();
        }
        let mut request = Admitted::new(since, len, large);
        if self.needs_shared_permit(&request, self.unanswered()) {
            let room = self.limits.outstanding.clone();
            if room.available_permits() == 0 {
                reached.count(Limit::OutstandingRequests);
            }
            request.outstanding = room.acquire_owned().await.ok();
        }
        self.lock().push_back(request);
    }

    /// Like [`Self::admit`] for a request without size permits, but returns false instead of waiting.
    pub(super) fn try_admit(&self, since: Duration, len: usize) -> bool {
        if self.limits.throttle.is_some() || self.is_congested() {
            return false;
        }
        let Ok(own) = self.per_connection.try_acquire() else {
            return false;
        };
        let (mut request, mut admitted) = (Admitted::new(since, len, None), self.lock());
        if self.needs_shared_permit(&request, admitted.len()) {
            let Ok(permit) = self.limits.outstanding.clone().try_acquire_owned() else {
                return false;
            };
            request.outstanding = Some(permit);
        }
        own.forget();
        admitted.push_back(request);
        true
    }

    /// Whether `request` counts against `globalOutstandingLimit`, behind `unanswered` requests of this connection.
    fn needs_shared_permit(&self, request: &Admitted, unanswered: usize) -> bool {
        unanswered > 0 && !(request.is_short && self.is_congested())
    }

    /// Tries to acquire a `request_throttle_max_requests` permit for the most recently admitted request. Returns true
    /// if none is free, so that the request must wait.
    pub(super) fn is_throttled(&self) -> bool {
        let Some(throttle) = &self.limits.throttle else {
            return false;
        };
        if self.is_congested() && self.lock().back().is_some_and(|last| last.is_short) {
            return false;
        }
        let permit = throttle.clone().try_acquire_owned().ok();
        let must_wait = permit.is_none();
        self.attach_permit(permit);
        must_wait
    }

    /// Waits for a `request_throttle_max_requests` permit for the most recently admitted request.
    pub(super) async fn pass_throttle(&self) {
        if let Some(throttle) = &self.limits.throttle {
            let permit = throttle.clone().acquire_owned().await.ok();
            self.attach_permit(permit);
        }
    }

    fn attach_permit(&self, permit: Option<OwnedSemaphorePermit>) {
        // The request at the throttle was admitted last and cannot have been answered yet, so it is at the back of the
        // queue.
        if let Some(last) = self.lock().back_mut() {
            last.throttle = permit;
        }
    }

    /// Releases the permits of the oldest outstanding request when its reply is sent. Returns the request's arrival
    /// time.
    pub fn answered(&self) -> Option<Duration> {
        let admitted = self.lock().pop_front()?;
        self.per_connection.add_permits(1);
        Some(admitted.since)
    }

    /// Waits until all admitted requests are answered.
    pub(super) async fn all_answered(&self) {
        drop(self.per_connection.acquire_many(UNANSWERED_MAX).await);
    }

    /// Whether the connection's requests wait for its client to read earlier replies.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.is_congested.load(Relaxed)
    }

    /// Marks the connection as congested, which releases the server-wide permits of its short requests, or clears the
    /// mark.
    pub fn set_congested(&self, is_congested: bool) {
        self.is_congested.store(is_congested, Relaxed);
        if is_congested {
            for request in self.lock().iter_mut().filter(|request| request.is_short) {
                (request.outstanding, request.throttle) = (None, None);
            }
            self.congestion.notify_one();
        }
    }

    /// Waits until the connection becomes congested.
    pub(super) fn congestion(&self) -> impl Future<Output = ()> {
        self.congestion.notified()
    }

    /// Returns the number of requests that were admitted but not yet answered.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn first_request_needs_no_permit_and_closed_connection_returns_permits() {
        let reached = LabelledCounter::default();
        let room = OutstandingLimits::new(1, None);
        let shared = room.outstanding.clone();
        let (a, b) = (
            RequestThrottle::new(room.clone()),
            RequestThrottle::new(room),
        );
        a.admit(Duration::ZERO, 0, None, &reached).await;
        a.admit(Duration::ZERO, 0, None, &reached).await;
        assert_eq!(shared.available_permits(), 0);
        b.admit(Duration::ZERO, 0, None, &reached).await;
        let blocked = tokio::time::timeout(
            Duration::from_millis(10),
            b.admit(Duration::ZERO, 0, None, &reached),
        );
        assert!(blocked.await.is_err());
        assert_eq!(a.answered(), Some(Duration::ZERO));
        assert_eq!(shared.available_permits(), 0, "the first needed none");
        drop(a);
        assert_eq!(shared.available_permits(), 1);
        b.admit(Duration::ZERO, 0, None, &reached).await;
        drop(b);
        assert_eq!(shared.available_permits(), 1);
        let counts: Vec<_> = reached.iter().filter(|(_, n)| n.value() > 0).collect();
        assert_eq!(counts.len(), 1);
        assert_eq!(
            (counts[0].0, counts[0].1.value()),
            ("outstanding_requests", 1)
        );
    }

    #[test]
    fn admission_without_waiting_respects_every_limit_and_leaks_no_permit() {
        for (outstanding, throttled, expected) in
            [(2, None, 3), (1000, None, 256), (1000, Some(5), 0)]
        {
            let throttle = RequestThrottle::new(OutstandingLimits::new(outstanding, throttled));
            for _ in 0..2 {
                let admitted = (0..300).filter(|_| throttle.try_admit(Duration::ZERO, 0));
                assert_eq!(admitted.count(), expected);
                while throttle.answered().is_some() {}
            }
        }
    }

    #[tokio::test]
    async fn congested_connection_holds_permits_only_for_long_requests() {
        let reached = LabelledCounter::default();
        let room = OutstandingLimits::new(10, None);
        let shared = room.outstanding.clone();
        let throttle = RequestThrottle::new(room);
        for len in [20, 20, SHORT_MAX_BYTES + 1] {
            throttle.admit(Duration::ZERO, len, None, &reached).await;
        }
        assert_eq!(shared.available_permits(), 8);
        throttle.set_congested(true);
        assert_eq!(shared.available_permits(), 9);
        for len in [20, SHORT_MAX_BYTES + 1] {
            throttle.admit(Duration::ZERO, len, None, &reached).await;
        }
        assert_eq!(shared.available_permits(), 8);
    }

    #[tokio::test]
    async fn global_throttle_blocks_even_first_request_of_connection() {
        let reached = LabelledCounter::default();
        let room = OutstandingLimits::new(1000, Some(1));
        let (a, b) = (
            RequestThrottle::new(room.clone()),
            RequestThrottle::new(room),
        );
        a.admit(Duration::ZERO, 0, None, &reached).await;
        assert!(!a.is_throttled());
        b.admit(Duration::ZERO, 0, None, &reached).await;
        assert!(b.is_throttled());
        let blocked = tokio::time::timeout(Duration::from_millis(10), b.pass_throttle());
        assert!(blocked.await.is_err());
        assert!(a.answered().is_some());
        b.pass_throttle().await;
        assert!(b.answered().is_some());
        a.admit(Duration::ZERO, 0, None, &reached).await;
        assert!(!a.is_throttled());
    }
}
