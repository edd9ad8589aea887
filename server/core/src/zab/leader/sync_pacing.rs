//! Backpressure on writes for a learner that has to repeat its synchronization.
//!
//! The writes during a synchronization wait in memory: in the leader's send queue behind the history, and then on the
//! learner until the history is durable. If they overflow either queue, the learner starts again, and the same load
//! would defeat every attempt. The leader therefore spreads the bytes that fit into the queues over a *window*, in which
//! a healthy learner finishes.
//!
//! A first attempt is never paced, because most succeed. Stuck or slow learners cannot extend the window, and get the
//! next one only after a longer time without pacing. Clients come first: a request that has waited for a fraction of the
//! shortest session timeout is proposed even if the synchronization then fails.

use std::collections::BTreeSet;

use zk_wire::Sid;

use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;
use crate::time::Mono;

/// A window lasts for `syncLimit`, plus the time to transfer and store a snapshot at this rate (25 MB/s).
const SNAPSHOT_BYTES_PER_MS: u64 = 25_000;

/// Windows in which no learner catches up begin at least this many window lengths apart.
const WINDOW_SPACING: u64 = 4;

/// The bytes that are spread over the rest of the window even if the budget is spent, so that writes never stop.
const HEADROOM_MIN_BYTES: u64 = 1 << 20;

/// A request waits for at most this fraction of `minSessionTimeout`. A ping reply waits behind its client's write, which
/// may first wait as long again for room in its server's write window.
const DELAY_DIVISOR: u64 = 8;

/// The longest delay of a request with any `minSessionTimeout`, in ms.
const DELAY_MAX_MS: u64 = 1000;

/// The time for which an unused rate accumulates, in ms.
const BURST_MS: u64 = 100;

/// The synchronization for which writes are paced.
#[derive(Debug)]
struct PacedSync {
    link: LinkId,
    /// The end of the window.
    until: Mono,
    /// The longest time for which pacing delays a request.
    delay_max_ms: u64,
    /// The memory of the transactions that were proposed since the synchronization began.
    spent_bytes: u64,
    /// The earliest time for the next proposal, in µs.
    next_us: u64,
}

/// A rate limiter (leaky bucket) on proposals, active for one synchronization at a time.
#[derive(Debug, Default)]
pub(super) struct SyncPacing {
    /// The learners that have not caught up since they began to synchronize.
    unfinished: BTreeSet<Sid>,
    /// The start of the last window, which all learners share; `None` if a paced learner has caught up since.
    window_start: Option<Mono>,
    paced: Option<PacedSync>,
}

impl SyncPacing {
    /// Records the start of a synchronization, and paces writes if the learner's last one failed.
    pub(super) fn begin(&mut self, sid: Sid, link: LinkId, local: &Local, out: &mut Outputs) {
        let now = local.awake.now();
        let is_first_attempt = self.unfinished.insert(sid);
        if is_first_attempt || self.paced.as_ref().is_some_and(|paced| now < paced.until) {
            return;
        }
        let window_ms =
            local.ticks(local.cfg.sync_limit) + local.db.snapshot_len() / SNAPSHOT_BYTES_PER_MS;
        self.window_start
            .take_if(|start| start.plus(WINDOW_SPACING * window_ms) <= now);
        let until = self.window_start.get_or_insert(now).plus(window_ms);
        if until <= now {
            return;
        }
        let timeout_ms = u64::from(local.cfg.session_timeout_min_ms.unsigned_abs());
        self.paced = Some(PacedSync {
            link,
            until,
            delay_max_ms: DELAY_MAX_MS.min(timeout_ms / DELAY_DIVISOR),
            spent_bytes: 0,
            next_us: 0,
        });
        let for_ms = until.as_ms() - now.as_ms();
        out.push(Output::Event(PeerEvent::WritesPaced { sid, for_ms }));
    }

    /// Records that the learner has handled all transactions that were queued during its synchronization.
    pub(super) fn caught_up(&mut self, sid: Sid, link: LinkId) {
        self.unfinished.remove(&sid);
        if self.paced.take_if(|paced| paced.link == link).is_some() {
            self.window_start = None;
        }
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
        let latest_us = now.plus(paced.delay_max_ms).as_ms() * 1000;
        paced.next_us = latest_us.min(paced.next_us.max(earliest_us) + pause_us);
        paced.spent_bytes += bytes;
    }

    /// Returns the time until which a write that has arrived at `since` must wait; `None` if it may be proposed `now`.
    pub(super) fn paused_until(&self, since: Mono, now: Mono) -> Option<Mono> {
        let paced = self.paced.as_ref()?;
        let next = Mono::from_ms(paced.next_us / 1000).min(since.plus(paced.delay_max_ms));
        (now < next).then_some(next)
    }
}
