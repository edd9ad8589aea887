//! Limits rollouts that no user requested to one ensemble at a time.
//!
//! An operator upgrade changes the server image of every ensemble without `spec.image`. A single operator-wide permit
//! staggers these rollouts, which gives an administrator time to notice a broken image. The permit does not stop a
//! broken image from spreading: if a rollout stalls, its permit expires after `PERMIT_TIMEOUT_S` and the next ensemble
//! starts. Rollouts caused by a spec change never wait.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::jiff::Timestamp;

use crate::ensemble::plan::{RestartReason, Step};
use crate::ensemble::validate::ValidatedEnsemble;

/// Seconds after an ensemble's last pod restart at which its rollout permit (the exclusive right to roll out an
/// operator upgrade) expires. A rollout that stalls, on a closed update window or a failing pod, is reported separately
/// and must not block other ensembles forever.
const PERMIT_TIMEOUT_S: i64 = 900;

/// Grants the single rollout permit, which an ensemble needs for a rollout that no user requested. Held in memory only:
/// after an operator restart, every rollout already in progress needs the permit.
#[derive(Debug, Default)]
pub struct RolloutGate(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    changes: BTreeMap<String, UserChange>,
    /// The ensemble that holds the rollout permit, and the time of its last pod restart.
    holder: Option<(String, Timestamp)>,
}

/// The `namespace/name` of the ensemble that holds the rollout permit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::ensemble) struct PermitHolder(pub(in crate::ensemble) String);

/// The latest change that a user requested for an ensemble: its spec generation and restart annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
struct UserChange {
    generation: Option<i64>,
    restarted_at: Option<String>,
    /// Whether the user's change is still being rolled out, which exempts the ensemble from needing the permit.
    pending: bool,
}

/// Whether `step` needs the permit that limits rollouts to one ensemble at a time. Only template updates of working
/// pods do; restarts of absent or unready pods, or for volume growth, restore or recovery, do not.
fn needs_permit(step: &Step) -> bool {
    let Step::Restart { reason: why, .. } = step else {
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

impl RolloutGate {
    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: no operation under this lock leaves the state half updated.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tracks whether a user's change to the ensemble is pending. Once the ensemble has converged, releases its rollout
    /// permit, so that the next ensemble can start. `reported` is the `observedGeneration` of the previous status.
    pub(in crate::ensemble) fn observe(
        &self,
        ensemble: &ValidatedEnsemble,
        reported: Option<i64>,
        is_converged: bool,
    ) {
        let key = key(&ensemble.namespace, &ensemble.name);
        let mut state = self.lock();
        let before = state.changes.get(&key);
        let same = |change: &UserChange| {
            change.generation == ensemble.generation && change.restarted_at == ensemble.restarted_at
        };
        let pending = match before {
            Some(change) => change.pending || !same(change),
            None => reported != ensemble.generation,
        };
        let change = UserChange {
            generation: ensemble.generation,
            restarted_at: ensemble.restarted_at.clone(),
            pending: pending && !is_converged,
        };
        state.changes.insert(key.clone(), change);
        if is_converged && state.holder.as_ref().is_some_and(|(who, _)| *who == key) {
            state.holder = None;
        }
    }

    /// Acquires or extends the rollout permit if `step` needs it. Fails if another ensemble holds it.
    pub(in crate::ensemble) fn try_acquire(
        &self,
        ensemble: &ValidatedEnsemble,
        step: &Step,
        now: Timestamp,
    ) -> Result<(), PermitHolder> {
        let key = key(&ensemble.namespace, &ensemble.name);
        let mut state = self.lock();
        if !needs_permit(step) || state.changes.get(&key).is_some_and(|change| change.pending) {
            return Ok(());
        }
        if let Some((who, since)) = &state.holder
            && *who != key
            && now.as_second() - since.as_second() < PERMIT_TIMEOUT_S
        {
            return Err(PermitHolder(who.clone()));
        }
        state.holder = Some((key, now));
        Ok(())
    }

    /// Releases the ensemble's rollout permit when the pod restart for which it was acquired is not carried out.
    pub(in crate::ensemble) fn release(&self, ensemble: &ValidatedEnsemble) {
        let key = key(&ensemble.namespace, &ensemble.name);
        self.lock().holder.take_if(|(who, _)| *who == key);
    }

    /// Drops the state and rollout permit of an ensemble that was deleted or is managed by another operator.
    pub(in crate::ensemble) fn forget(&self, namespace: &str, name: &str) {
        let key = key(namespace, name);
        let mut state = self.lock();
        state.changes.remove(&key);
        state.holder.take_if(|(who, _)| *who == key);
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
            reason: why,
            changes: Vec::new(),
        }
    }

    #[test]
    fn an_upgrade_goes_from_one_ensemble_to_the_next() {
        let (gate, follower) = (
            RolloutGate::default(),
            restart(RestartReason::OutdatedFollower),
        );
        let [a, b, mut c] = ["a", "b", "c"].map(named);
        for ensemble in [&a, &b, &c] {
            gate.observe(ensemble, ensemble.generation, false);
        }
        assert_eq!(gate.try_acquire(&a, &follower, now()), Ok(()));
        assert_eq!(gate.try_acquire(&a, &follower, now()), Ok(()));
        assert_eq!(
            gate.try_acquire(&b, &follower, now()),
            Err(PermitHolder("default/a".to_owned()))
        );
        // Neither the restart of an absent server nor a user's spec change needs the rollout permit.
        let absent = restart(RestartReason::OutdatedAndAbsent);
        assert_eq!(gate.try_acquire(&b, &absent, now()), Ok(()));
        c.generation = Some(2);
        gate.observe(&c, Some(1), false);
        assert_eq!(gate.try_acquire(&c, &follower, now()), Ok(()));
        gate.observe(&c, Some(2), true);
        gate.observe(&c, Some(2), false);
        assert!(gate.try_acquire(&c, &follower, now()).is_err());
        gate.observe(&a, a.generation, true);
        assert_eq!(gate.try_acquire(&b, &follower, now()), Ok(()));
        gate.forget("default", "b");
        assert_eq!(gate.try_acquire(&c, &follower, now()), Ok(()));
    }

    #[test]
    fn the_permit_of_a_stalled_rollout_expires() {
        let (gate, leader) = (
            RolloutGate::default(),
            restart(RestartReason::OutdatedLeader),
        );
        let [a, b] = ["a", "b"].map(named);
        for ensemble in [&a, &b] {
            gate.observe(ensemble, ensemble.generation, false);
        }
        assert_eq!(
            gate.try_acquire(&a, &leader, seconds_ago(PERMIT_TIMEOUT_S)),
            Ok(())
        );
        assert!(gate.try_acquire(&b, &leader, seconds_ago(1)).is_err());
        assert_eq!(gate.try_acquire(&b, &leader, now()), Ok(()));
    }
}
