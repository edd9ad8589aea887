//! Limits rollouts that no user requested to one ensemble at a time.
//!
//! An operator upgrade changes the server image of every ensemble without `spec.image`, and a broken image must not
//! spread past the first. Rollouts caused by a spec change never wait.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::jiff::Timestamp;

use super::plan::{RestartReason, Step};
use super::validate::ValidatedEnsemble;

/// Seconds after an ensemble's last pod restart at which its rollout permit expires. A rollout that stalls, on a closed
/// update window or a failing pod, is reported separately and must not block other ensembles forever.
const TURN_S: i64 = 900;

/// Grants a single rollout permit across all ensembles. Held in memory only: after an operator restart, every rollout
/// already in progress needs the permit.
#[derive(Debug, Default)]
pub struct Turns(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    wishes: BTreeMap<String, Wish>,
    /// The ensemble that holds the rollout permit, and the time of its last pod restart.
    turn: Option<(String, Timestamp)>,
}

/// The latest change that a user requested for an ensemble: its spec generation and restart annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wish {
    generation: Option<i64>,
    restarted_at: Option<String>,
    /// Whether the user's change is still being rolled out, which exempts the ensemble from needing the permit.
    open: bool,
}

/// Whether `step` needs the rollout permit. Only template updates of working pods do; restarts of absent or unready
/// pods, or for volume growth, restore or recovery, do not.
fn takes_turns(step: &Step) -> bool {
    let Step::Restart { why, .. } = step else {
        return false;
    };
    match why {
        RestartReason::OutdatedAndAbsent
        | RestartReason::OutdatedAndUnready
        | RestartReason::VolumePending
        | RestartReason::Restored
        | RestartReason::Recovering => false,
        RestartReason::OutdatedWithoutVote
        | RestartReason::OutdatedObserver
        | RestartReason::OutdatedFollower
        | RestartReason::OutdatedLeader => true,
    }
}

fn key(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

impl Turns {
    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: no operation under this lock leaves the state half updated.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tracks whether a user's change to the ensemble is pending, and releases the ensemble's rollout permit once it
    /// has converged. `reported` is the `observedGeneration` of the previous status.
    pub(super) fn sees(&self, ensemble: &ValidatedEnsemble, reported: Option<i64>, rests: bool) {
        let key = key(&ensemble.namespace, &ensemble.name);
        let mut state = self.lock();
        let before = state.wishes.get(&key);
        let same = |wish: &Wish| {
            wish.generation == ensemble.generation && wish.restarted_at == ensemble.restarted_at
        };
        let open = match before {
            Some(wish) => wish.open || !same(wish),
            None => reported != ensemble.generation,
        };
        let wish = Wish {
            generation: ensemble.generation,
            restarted_at: ensemble.restarted_at.clone(),
            open: open && !rests,
        };
        state.wishes.insert(key.clone(), wish);
        if rests && state.turn.as_ref().is_some_and(|(who, _)| *who == key) {
            state.turn = None;
        }
    }

    /// Acquires or extends the rollout permit if `step` needs it. Fails with the `namespace/name` of the ensemble that
    /// holds it.
    pub(super) fn take(
        &self,
        ensemble: &ValidatedEnsemble,
        step: &Step,
        now: Timestamp,
    ) -> Result<(), String> {
        let key = key(&ensemble.namespace, &ensemble.name);
        let mut state = self.lock();
        if !takes_turns(step) || state.wishes.get(&key).is_some_and(|wish| wish.open) {
            return Ok(());
        }
        if let Some((who, since)) = &state.turn
            && *who != key
            && now.as_second() - since.as_second() < TURN_S
        {
            return Err(who.clone());
        }
        state.turn = Some((key, now));
        Ok(())
    }

    /// Releases the ensemble's rollout permit when the restart did not happen after all.
    pub(super) fn give_back(&self, ensemble: &ValidatedEnsemble) {
        let key = key(&ensemble.namespace, &ensemble.name);
        self.lock().turn.take_if(|(who, _)| *who == key);
    }

    /// Drops the state and rollout permit of an ensemble that was deleted or is managed by another operator.
    pub(super) fn forget(&self, namespace: &str, name: &str) {
        let key = key(namespace, name);
        let mut state = self.lock();
        state.wishes.remove(&key);
        state.turn.take_if(|(who, _)| *who == key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{now, seconds_ago, valid};

    fn named(name: &str) -> ValidatedEnsemble {
        ValidatedEnsemble {
            name: name.to_owned(),
            ..valid(3)
        }
    }

    fn restart(why: RestartReason) -> Step {
        Step::Restart {
            server_id: 1,
            pod: "pod".to_owned(),
            uid: "uid".to_owned(),
            why,
            changes: Vec::new(),
        }
    }

    #[test]
    fn an_upgrade_goes_from_one_ensemble_to_the_next() {
        let (turns, follower) = (Turns::default(), restart(RestartReason::OutdatedFollower));
        let [a, b, mut c] = ["a", "b", "c"].map(named);
        for ensemble in [&a, &b, &c] {
            turns.sees(ensemble, ensemble.generation, false);
        }
        assert_eq!(turns.take(&a, &follower, now()), Ok(()));
        assert_eq!(turns.take(&a, &follower, now()), Ok(()));
        assert_eq!(
            turns.take(&b, &follower, now()),
            Err("default/a".to_owned())
        );
        // Neither the restart of an absent server nor a user's spec change needs the rollout permit.
        let absent = restart(RestartReason::OutdatedAndAbsent);
        assert_eq!(turns.take(&b, &absent, now()), Ok(()));
        c.generation = Some(2);
        turns.sees(&c, Some(1), false);
        assert_eq!(turns.take(&c, &follower, now()), Ok(()));
        turns.sees(&c, Some(2), true);
        turns.sees(&c, Some(2), false);
        assert!(turns.take(&c, &follower, now()).is_err());
        turns.sees(&a, a.generation, true);
        assert_eq!(turns.take(&b, &follower, now()), Ok(()));
        turns.forget("default", "b");
        assert_eq!(turns.take(&c, &follower, now()), Ok(()));
    }

    #[test]
    fn an_ensemble_that_comes_to_no_rest_does_not_hold_up_the_others_for_ever() {
        let (turns, leader) = (Turns::default(), restart(RestartReason::OutdatedLeader));
        let [a, b] = ["a", "b"].map(named);
        for ensemble in [&a, &b] {
            turns.sees(ensemble, ensemble.generation, false);
        }
        assert_eq!(turns.take(&a, &leader, seconds_ago(TURN_S)), Ok(()));
        assert!(turns.take(&b, &leader, seconds_ago(1)).is_err());
        assert_eq!(turns.take(&b, &leader, now()), Ok(()));
    }
}
