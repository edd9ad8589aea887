//! Backpressure on writes for a learner that has to repeat its synchronization.
//!
//! The writes during a synchronization wait in memory: in the leader's send queue behind the history, and then on the
//! learner until the history is durable. If they overflow either queue, the learner starts again, and the same load
//! would defeat every attempt. The leader therefore spreads the bytes that fit into the queues over a *window*, in which
//! a healthy learner finishes.
//!
//! A first attempt is never paced, because most succeed. A stuck or slow learner cannot extend its window, and gets the
//! next one only after a longer time without pacing.

use std::collections::BTreeMap;

use zk_wire::Sid;

use crate::io::LinkId;
use crate::local::Local;
use crate::time::Mono;

/// A window lasts for `syncLimit`, plus the time to transfer and store a snapshot at this rate (25 MB/s).
const SNAPSHOT_BYTES_PER_MS: u64 = 25_000;

/// A learner's windows begin at least this many window lengths apart.
const WINDOW_SPACING: u64 = 4;

/// The bytes that are spread over the rest of the window even if the budget is spent, so that writes never stop.
const HEADROOM_MIN_BYTES: u64 = 1 << 20;

/// The longest pause after one write, in µs.
const PAUSE_MAX_US: u64 = 1_000_000;

/// The time for which an unused rate accumulates, in ms.
const BURST_MS: u64 = 100;

/// The synchronization for which writes are paced.
#[derive(Debug)]
struct PacedSync {
    link: LinkId,
    /// The end of the learner's window.
    until: Mono,
    /// The memory of the transactions that were proposed since the synchronization began.
    spent_bytes: u64,
    /// The earliest time for the next proposal, in µs.
    next_us: u64,
}

/// A rate limiter (leaky bucket) on proposals, active for one synchronization at a time.
#[derive(Debug, Default)]
pub(super) struct SyncPacing {
    /// The learners that have not caught up since they began to synchronize, with the start of their last window.
    unfinished: BTreeMap<Sid, Option<Mono>>,
    paced: Option<PacedSync>,
}

impl SyncPacing {
    /// Records the start of a synchronization, and paces writes if the learner's last one failed.
    pub(super) fn begin(&mut self, sid: Sid, link: LinkId, local: &Local) {
        let Some(window) = self.unfinished.get_mut(&sid) else {
            self.unfinished.insert(sid, None);
            return;
        };
        let now = local.awake.now();
        if self.paced.as_ref().is_some_and(|paced| now < paced.until) {
            return;
        }
        let window_ms =
            local.ticks(local.cfg.sync_limit) + local.db.snapshot_len() / SNAPSHOT_BYTES_PER_MS;
        window.take_if(|start| start.plus(WINDOW_SPACING * window_ms) <= now);
        self.paced = Some(PacedSync {
            link,
            until: window.get_or_insert(now).plus(window_ms),
            spent_bytes: 0,
            next_us: 0,
        });
    }

    /// Records that the learner has handled all transactions that were queued during its synchronization.
    pub(super) fn caught_up(&mut self, sid: Sid, link: LinkId) {
        self.unfinished.remove(&sid);
        self.release(link);
    }

    /// Stops pacing writes for `link`.
    pub(super) fn release(&mut self, link: LinkId) {
        self.paced.take_if(|paced| paced.link == link);
    }

    /// Charges a proposal of `bytes` to the budget, which follows the free memory and can differ between calls.
    pub(super) fn charge(&mut self, bytes: u64, budget_bytes: u64, now: Mono) {
        self.paced.take_if(|paced| paced.until <= now);
        let Some(paced) = &mut self.paced else { return };
        let headroom = budget_bytes.saturating_sub(paced.spent_bytes);
        let left_us = (paced.until.as_ms() - now.as_ms()) * 1000;
        let pause_us = left_us.saturating_mul(bytes) / headroom.max(HEADROOM_MIN_BYTES);
        let earliest_us = now.minus(BURST_MS).as_ms() * 1000;
        paced.next_us = paced.next_us.max(earliest_us) + pause_us.min(PAUSE_MAX_US);
        paced.spent_bytes += bytes;
    }

    /// Returns the time until which proposals must wait; `None` if one may be made `now`.
    pub(super) fn paused_until(&self, now: Mono) -> Option<Mono> {
        let next = Mono::from_ms(self.paced.as_ref()?.next_us / 1000);
        (now < next).then_some(next)
    }
}
