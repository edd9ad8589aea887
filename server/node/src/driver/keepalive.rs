//! Heartbeats during a long turn, so that other servers can tell a busy server from a dead one.
//!
//! Turns have a work budget, but one transaction can be long: a session may have millions of ephemerals. A thread of its
//! own then repeats the last heartbeat of each link. It does so only while the process uses the processor, and for at most
//! `syncLimit`, so a turn that is blocked or never ends still loses the leadership.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use rustix::time::{ClockId, clock_gettime};
use zk_core::LinkId;

use crate::net::outbox::Outbox;

/// The longest pause between two looks at the turn.
const INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The process is busy if it has used at least this fraction of a processor.
const BUSY_DIVISOR: u32 = 10;

/// What the core's thread shares with the keepalive thread.
#[derive(Debug, Default)]
pub struct Keepalive {
    /// Incremented when a turn begins and when it ends, so it is odd during one.
    turns: AtomicU64,
    /// The last heartbeat of each link.
    links: Mutex<HashMap<LinkId, (Weak<Outbox>, Bytes)>>,
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

impl Keepalive {
    /// Starts the thread, which ends when `self` is dropped.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn spawn(
        self: &Arc<Self>,
        heartbeat_timeout: Duration,
        turn_max: Duration,
    ) -> std::io::Result<()> {
        let interval = (heartbeat_timeout / 10).clamp(Duration::from_millis(1), INTERVAL_MAX);
        let shared = Arc::downgrade(self);
        let watch = move || {
            let (mut turn, mut took, mut cpu) = (0, Duration::ZERO, Duration::ZERO);
            while let Some(keepalive) = shared.upgrade() {
                let (turn_now, cpu_now) = (keepalive.turns.load(Relaxed), cpu_time());
                let is_long = turn_now == turn && turn % 2 == 1;
                took = if is_long {
                    took + interval
                } else {
                    Duration::ZERO
                };
                if is_long
                    && took <= turn_max
                    && cpu_now.saturating_sub(cpu) >= interval / BUSY_DIVISOR
                {
                    keepalive.repeat_heartbeats();
                }
                (turn, cpu) = (turn_now, cpu_now);
                drop(keepalive);
                std::thread::sleep(interval);
            }
        };
        let thread = std::thread::Builder::new().name("quorate-keepalive".into());
        thread.spawn(watch).map(drop)
    }

    /// A turn begins or ends.
    pub(super) fn mark_turn(&self) {
        // Only the holder of the core's lock writes.
        self.turns.store(self.turns.load(Relaxed) + 1, Relaxed);
    }

    /// Remembers the heartbeat that the core has sent on a link.
    pub(super) fn sent(&self, link: LinkId, outbox: &Arc<Outbox>, heartbeat: Bytes) {
        let mut links = self.links();
        if links
            .insert(link, (Arc::downgrade(outbox), heartbeat))
            .is_none()
        {
            links.retain(|_, (outbox, _)| outbox.strong_count() > 0);
        }
    }

    fn links(&self) -> MutexGuard<'_, HashMap<LinkId, (Weak<Outbox>, Bytes)>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn repeat_heartbeats(&self) {
        for (outbox, heartbeat) in self.links().values() {
            // The core closes a link whose queue is full.
            if let Some(outbox) = outbox.upgrade()
                && outbox.push(heartbeat.clone()).is_ok()
            {
                outbox.write_here();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_busy_turn_sends_heartbeats_until_its_time_is_up() {
        let (keepalive, outbox) = (Arc::new(Keepalive::default()), Arc::new(Outbox::new(1000)));
        let (timeout, turn_max) = (Duration::from_millis(100), Duration::from_millis(500));
        keepalive.spawn(timeout, turn_max).unwrap();
        keepalive.sent(LinkId(2), &outbox, Bytes::from_static(b"h"));
        let work = |time| {
            let began = Instant::now();
            while began.elapsed() < time {
                std::hint::spin_loop();
            }
            outbox.held_bytes()
        };
        assert_eq!(work(timeout), 0, "between turns, the core sends them");
        keepalive.mark_turn();
        let sent = work(3 * turn_max);
        assert!((1..=50).contains(&sent), "{sent}");
    }
}
