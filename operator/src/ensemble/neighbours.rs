//! Decides which operator manages an ensemble when independent installations, each with its own Lease, watch the same
//! namespace.
//!
//! The managing operator claims the ensemble by writing its Lease name to `status.operator`. An operator that finds
//! another's claim challenges it by setting `askedBy`. A running owner responds by clearing that field; an uninstalled
//! owner does not, and the challenger takes over after a timeout. A single installation therefore needs no recurring
//! writes, and no clocks are compared.
//!
//! Older operator versions drop the claim when they write the status. An operator whose claim disappears also backs off
//! for a while, because two operators that write the same objects would restart servers repeatedly.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use k8s_openapi::jiff::Timestamp;
use quorate_crd::WorkingOperator;

/// Seconds that an ensemble's owner has to respond to a challenge before another operator takes over. Longer than a
/// reconcile, and than a Lease failover between the owner's replicas.
pub(super) const ANSWER_WITHIN_S: i64 = 90;

/// Seconds to wait, after finding another operator active, before challenging it again.
const ASK_AGAIN_S: i64 = 300;

/// This operator's ownership state for each ensemble, by uid. Held in memory only, so a pending challenge's timeout
/// starts over after a restart.
#[derive(Debug, Default)]
pub struct Neighbours(Mutex<BTreeMap<String, Seen>>);

/// This operator's latest knowledge of who manages one ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// `status.operator` names this operator.
    Mine,
    /// This operator's challenge to the owner has been pending since the given time.
    Asked(Timestamp),
    /// Another operator was found to be active at the given time.
    Works(Timestamp),
    /// The installed CRD is too old to have `status.operator`.
    NoMarks,
}

/// The action to take after reading the claim in `status.operator`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// Reconcile the ensemble; no claim needs to be written.
    Works,
    /// Write this claim to `status.operator`, then reconcile the ensemble.
    Marks(WorkingOperator),
    /// Write this challenge to `status.operator`, and do not reconcile the ensemble.
    Asks(WorkingOperator),
    /// Leave the ensemble alone for `seconds`. `is_new` is set if the other operator was only just found to be active.
    KeepsAway { seconds: i64, news: bool },
}

pub(super) fn decide(
    me: &str,
    mark: Option<&WorkingOperator>,
    seen: &mut Option<Seen>,
    now: Timestamp,
) -> Turn {
    let passed = |since: Timestamp| now.as_second() - since.as_second();
    let mine = || WorkingOperator {
        lease: me.to_owned(),
        asked_by: None,
    };
    if let Some(mark) = mark.filter(|mark| mark.lease == me) {
        *seen = Some(Seen::Mine);
        return match mark.asked_by {
            Some(_) => Turn::Marks(mine()),
            None => Turn::Works,
        };
    }
    let asks = mark.and_then(|mark| mark.asked_by.as_deref()) == Some(me);
    match (mark, *seen) {
        (None, Some(Seen::NoMarks)) => Turn::Works,
        (None, None | Some(Seen::Asked(_))) => Turn::Marks(mine()),
        // Another operator was recently found active: neither claim nor challenge until the interval has passed.
        (_, Some(Seen::Works(since))) if passed(since) < ASK_AGAIN_S => Turn::KeepsAway {
            seconds: ASK_AGAIN_S - passed(since),
            news: false,
        },
        (None, Some(Seen::Works(_))) => {
            *seen = None;
            Turn::Marks(mine())
        }
        (Some(_), Some(Seen::Asked(since))) if asks => {
            let left = ANSWER_WITHIN_S - passed(since);
            if left <= 0 {
                return Turn::Marks(mine());
            }
            Turn::KeepsAway {
                seconds: left,
                news: false,
            }
        }
        (Some(_), _) if asks => {
            *seen = Some(Seen::Asked(now));
            Turn::KeepsAway {
                seconds: ANSWER_WITHIN_S,
                news: false,
            }
        }
        // Another operator is active: it removed this operator's claim or responded to its challenge.
        (None, Some(Seen::Mine)) | (Some(_), Some(Seen::Asked(_))) => {
            *seen = Some(Seen::Works(now));
            Turn::KeepsAway {
                seconds: ASK_AGAIN_S,
                news: true,
            }
        }
        (Some(mark), None | Some(Seen::Mine | Seen::Works(_) | Seen::NoMarks)) => {
            *seen = Some(Seen::Asked(now));
            Turn::Asks(WorkingOperator {
                lease: mark.lease.clone(),
                asked_by: Some(me.to_owned()),
            })
        }
    }
}

impl Neighbours {
    pub(super) fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Seen>> {
        // Ignore poisoning: a panic cannot leave the map inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::seconds_ago;

    /// Two simulated operators that share one ensemble's `status.operator`.
    struct Pair {
        mark: Option<WorkingOperator>,
        seen: [Option<Seen>; 2],
    }

    impl Pair {
        /// Runs the ownership decision of operator `who` at second `at`. Returns whether it manages the ensemble.
        fn looks(&mut self, who: usize, at: i64) -> bool {
            let me = ["a/x", "b/y"][who];
            let now = seconds_ago(10_000 - at);
            match decide(me, self.mark.as_ref(), &mut self.seen[who], now) {
                Turn::Works => true,
                Turn::Marks(mark) => {
                    self.mark = Some(mark);
                    self.seen[who] = Some(Seen::Mine);
                    true
                }
                Turn::Asks(mark) => {
                    self.mark = Some(mark);
                    false
                }
                Turn::KeepsAway { .. } => false,
            }
        }
    }

    #[test]
    fn one_works_and_the_other_takes_over_when_it_is_gone() {
        let (mark, seen) = (None, [None; 2]);
        let mut pair = Pair { mark, seen };
        for at in (0..3000).step_by(10) {
            assert!(pair.looks(0, at), "{at}");
            assert!(!pair.looks(1, at), "{at}");
        }
        let taken = (3000..9000).step_by(10).find(|at| pair.looks(1, *at));
        let taken = taken.expect("it takes over") - 3000;
        assert!((ANSWER_WITHIN_S..=ASK_AGAIN_S + ANSWER_WITHIN_S + 10).contains(&taken));
        assert!(!pair.looks(0, 9000), "and keeps what it has");
    }

    #[test]
    fn one_keeps_away_from_another_that_knows_no_marks() {
        let (mark, seen) = (None, [None; 2]);
        let mut pair = Pair { mark, seen };
        let mut worked = 0;
        for at in (0..3000).step_by(10) {
            worked += u32::from(pair.looks(0, at));
            pair.mark = None;
        }
        assert!((1..=20).contains(&worked), "{worked} of 300");
    }
}
