//! Postpones the expiry of sessions on a silent learner that has no session leases, such as an Apache server.
//!
//! Such a learner answers its clients' pings on its own, and reports their activity only in its replies to the leader's
//! pings. While those replies are missing, an expiry would release a lock whose holder still believes that it has it.

use std::collections::BTreeMap;

use crate::io::LinkId;
use crate::local::Local;
use crate::session::Owner;
use crate::time::Mono;

/// The periodic pings on one link.
#[derive(Debug)]
struct Pings {
    /// Each reply cancels two pings. So a constant delay is soon forgiven, but one stale reply does not end a long silence.
    unanswered: u32,
    /// The time by which the learner has left, unless it receives another ping.
    serves_until: Mono,
}

/// The pings to learners without leases, also on links that the leader has dropped.
#[derive(Debug, Default)]
pub(super) struct TouchReports(BTreeMap<LinkId, Pings>);

impl TouchReports {
    pub(super) fn record_ping(&mut self, link: LinkId, local: &Local, now: Mono) {
        let pings = Pings {
            unanswered: self
                .0
                .get(&link)
                .map_or(1, |pings| pings.unanswered.saturating_add(1)),
            serves_until: now.plus(local.ticks(local.cfg.sync_limit + 1)),
        };
        if self.0.insert(link, pings).is_none() {
            self.0.retain(|_, pings| now < pings.serves_until);
        }
    }

    pub(super) fn record_reply(&mut self, link: LinkId) {
        if let Some(pings) = self.0.get_mut(&link) {
            pings.unanswered = pings.unanswered.saturating_sub(2);
        }
    }

    /// Forgets a link that was closed from the other side, so that a learner's crash delays no expiry.
    pub(super) fn remove(&mut self, link: LinkId) {
        self.0.remove(&link);
    }

    /// Whether `owner` is behind with its reports, and may still serve clients.
    pub(super) fn is_overdue(&self, owner: Owner, now: Mono) -> bool {
        let Owner::Learner(link) = owner else {
            return false;
        };
        self.0
            .get(&link)
            .is_some_and(|pings| pings.unanswered > 1 && now < pings.serves_until)
    }
}
