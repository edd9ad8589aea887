//! Decides which operator manages an ensemble when independent installations, each with its own Lease, watch the same
//! namespace.
//!
//! The managing operator claims the ensemble by writing its Lease name to `status.operator`. An operator that finds
//! another's claim challenges it by setting `askedBy`. A running owner responds by clearing that field; an uninstalled
//! owner does not, and the challenger takes over after a timeout. A single installation therefore needs no recurring
//! writes, and no clocks are compared.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use k8s_openapi::jiff::Timestamp;
use quorate_crd::ManagingOperator;

/// Seconds that the operator managing an ensemble has to answer another operator's takeover request (a challenge)
/// before it loses the ensemble. Longer than a reconcile, and than a Lease failover between the managing operator's
/// replicas.
pub(in crate::ensemble) const CHALLENGE_TIMEOUT_S: i64 = 90;

/// Seconds to wait, after finding that another operator actively manages an ensemble, before requesting a takeover
/// again.
const CHALLENGE_INTERVAL_S: i64 = 300;

/// This operator's knowledge of who manages each ensemble, by uid. Held in memory only, so the timeout of a pending
/// takeover request starts over after a restart.
#[derive(Debug, Default)]
pub struct OwnershipTracker(Mutex<BTreeMap<String, OwnershipState>>);

/// This operator's latest knowledge of another operator that has claimed an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ensemble) enum OwnershipState {
    /// This operator's request to take over from the managing operator has been unanswered since the given time.
    Challenging(Timestamp),
    /// Another operator was found to be active at the given time.
    OtherActive(Timestamp),
}

/// The action to take after reading `status.operator`, which names the operator that manages the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::ensemble) enum OwnershipAction {
    /// Reconcile the ensemble; `status.operator` needs no update.
    Manage,
    /// Claim the ensemble by writing this value to `status.operator`, then reconcile it.
    Claim(ManagingOperator),
    /// Request a takeover by writing this value to `status.operator`, and do not reconcile the ensemble.
    Challenge(ManagingOperator),
    /// Leave the ensemble alone for `seconds`. `is_new` is set if the other operator was only just found to be active.
    Wait { seconds: i64, is_new: bool },
}

pub(in crate::ensemble) fn decide(
    me: &str,
    claim: Option<&ManagingOperator>,
    seen: &mut Option<OwnershipState>,
    now: Timestamp,
) -> OwnershipAction {
    let passed = |since: Timestamp| now.as_second() - since.as_second();
    let mine = || ManagingOperator {
        lease: me.to_owned(),
        asked_by: None,
    };
    let Some(other) = claim.filter(|claim| claim.lease != me) else {
        *seen = None;
        return match claim.is_some_and(|claim| claim.asked_by.is_none()) {
            true => OwnershipAction::Manage,
            false => OwnershipAction::Claim(mine()),
        };
    };
    let is_challenging = other.asked_by.as_deref() == Some(me);
    match *seen {
        // The other operator was recently found active: request no takeover until `CHALLENGE_INTERVAL_S` has passed.
        Some(OwnershipState::OtherActive(since)) if passed(since) < CHALLENGE_INTERVAL_S => {
            OwnershipAction::Wait {
                seconds: CHALLENGE_INTERVAL_S - passed(since),
                is_new: false,
            }
        }
        Some(OwnershipState::Challenging(since)) if is_challenging => {
            let left = CHALLENGE_TIMEOUT_S - passed(since);
            if left <= 0 {
                *seen = None;
                return OwnershipAction::Claim(mine());
            }
            OwnershipAction::Wait {
                seconds: left,
                is_new: false,
            }
        }
        _ if is_challenging => {
            *seen = Some(OwnershipState::Challenging(now));
            OwnershipAction::Wait {
                seconds: CHALLENGE_TIMEOUT_S,
                is_new: false,
            }
        }
        // The other operator is active: it has cleared this operator's takeover request.
        Some(OwnershipState::Challenging(_)) => {
            *seen = Some(OwnershipState::OtherActive(now));
            OwnershipAction::Wait {
                seconds: CHALLENGE_INTERVAL_S,
                is_new: true,
            }
        }
        None | Some(OwnershipState::OtherActive(_)) => {
            *seen = Some(OwnershipState::Challenging(now));
            OwnershipAction::Challenge(ManagingOperator {
                lease: other.lease.clone(),
                asked_by: Some(me.to_owned()),
            })
        }
    }
}

impl OwnershipTracker {
    pub(in crate::ensemble) fn lock(
        &self,
    ) -> std::sync::MutexGuard<'_, BTreeMap<String, OwnershipState>> {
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
        claim: Option<ManagingOperator>,
        seen: [Option<OwnershipState>; 2],
    }

    impl Pair {
        /// Runs the ownership decision of operator `who` at second `at`. Returns whether it manages the ensemble.
        fn reconcile(&mut self, who: usize, at: i64) -> bool {
            let me = ["a/x", "b/y"][who];
            let now = seconds_ago(10_000 - at);
            match decide(me, self.claim.as_ref(), &mut self.seen[who], now) {
                OwnershipAction::Manage => true,
                OwnershipAction::Claim(mark) => {
                    self.claim = Some(mark);
                    true
                }
                OwnershipAction::Challenge(mark) => {
                    self.claim = Some(mark);
                    false
                }
                OwnershipAction::Wait { .. } => false,
            }
        }
    }

    #[test]
    fn second_operator_takes_over_only_after_the_owner_stops_reconciling() {
        let (mark, seen) = (None, [None; 2]);
        let mut pair = Pair { claim: mark, seen };
        for at in (0..3000).step_by(10) {
            assert!(pair.reconcile(0, at), "{at}");
            assert!(!pair.reconcile(1, at), "{at}");
        }
        let taken = (3000..9000).step_by(10).find(|at| pair.reconcile(1, *at));
        let taken = taken.expect("it takes over") - 3000;
        assert!(
            (CHALLENGE_TIMEOUT_S..=CHALLENGE_INTERVAL_S + CHALLENGE_TIMEOUT_S + 10)
                .contains(&taken)
        );
        assert!(!pair.reconcile(0, 9000), "and keeps what it has");
    }
}
