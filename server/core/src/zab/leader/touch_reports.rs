//! Postpones the expiry of sessions on a silent learner that has no session leases, such as an Apache server.
//!
//! Such a learner answers its clients' pings on its own, and reports their activity only in its replies to the leader's
//! pings. While those replies are missing, an expiry would release a lock whose holder still believes that it has it.

use std::collections::BTreeMap;

use crate::io::LinkId;
use crate::local::Local;
use crate::session::Owner;
use crate::time::Mono;

/// The time of the last report on each link to a learner without leases, including links that the leader has dropped.
#[derive(Debug, Default)]
pub(super) struct TouchReports(BTreeMap<LinkId, Mono>);

/// Whether a learner may still serve clients. The leader pings it for `syncLimit` after its last report, and the learner
/// waits for `syncLimit` after the last ping.
fn may_serve(reported_at: Mono, local: &Local, now: Mono) -> bool {
    now < reported_at.plus(local.ticks(2 * local.cfg.sync_limit + 1))
}

impl TouchReports {
    pub(super) fn record(&mut self, link: LinkId, local: &Local, now: Mono) {
        if self.0.insert(link, now).is_none() {
            self.0.retain(|_, at| may_serve(*at, local, now));
        }
    }

    /// Forgets a learner that has closed its link. It disconnects its clients at the same time.
    pub(super) fn remove(&mut self, link: LinkId) {
        self.0.remove(&link);
    }

    /// Whether `owner` has missed a report, and may still serve clients. Reports are due every half tick.
    pub(super) fn is_overdue(&self, owner: Owner, local: &Local, now: Mono) -> bool {
        let Owner::Learner(link) = owner else {
            return false;
        };
        self.0
            .get(&link)
            .is_some_and(|at| at.plus(local.cfg.tick_ms) <= now && may_serve(*at, local, now))
    }
}
