//! One ensemble at a time where nobody asked for restarts: an operator that brings another image of the server
//! changes all ensembles that name none, and an image that does not work must stop at the first. What a person
//! changes in a spec waits for nobody.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::jiff::Timestamp;

use super::plan::{RestartReason, Step};
use super::validate::ValidatedEnsemble;

/// How long an ensemble has the turn after its last restart, s: one that comes to no rest, because its window has
/// ended or a pod does not start, is reported elsewhere.
const TURN_S: i64 = 900;

/// What is known of ensembles, by namespace and name. It is lost when the operator ends: then all that is under way
/// takes turns.
#[derive(Debug, Default)]
pub struct Turns(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    wishes: BTreeMap<String, Wish>,
    /// Whose turn it is, since its last restart.
    turn: Option<(String, Timestamp)>,
}

/// What a person asked for last.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wish {
    generation: Option<i64>,
    restarted_at: Option<String>,
    /// Whether it is not carried out yet, as far as is known.
    open: bool,
}

/// Whether somebody would notice: who takes no part may go at any time, and volumes grow by a spec.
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
        // Nothing that is done under the lock leaves it half done.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes what is asked for; `reported` is the generation that the last status was about, and `rests` whether
    /// all of it is done.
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

    /// Takes the turn for a step, where it needs one; otherwise the ensemble that has it.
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

    /// Leaves the turn to others: nothing was restarted.
    pub(super) fn give_back(&self, ensemble: &ValidatedEnsemble) {
        let key = key(&ensemble.namespace, &ensemble.name);
        self.lock().turn.take_if(|(who, _)| *who == key);
    }

    /// Forgets an ensemble that is gone, or another operator's.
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
        // Who takes no part waits for nobody, and neither does a person.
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
