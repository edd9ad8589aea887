//! Tests when the permit that lets one ensemble at a time roll out a new default image is granted, kept and released.

use super::*;
use crate::ensemble::plan::RestartReason;
use crate::fixtures::{healthy, now, seconds_ago, valid};

fn named(name: &str) -> ValidatedEnsemble {
    ValidatedEnsemble {
        name: name.to_owned(),
        ..valid(3)
    }
}

fn restart(why: RestartReason) -> Step {
    Step::Restart {
        server_id: 1,
        pod: "a-voter-0".to_owned(),
        uid: "uid".to_owned(),
        reason: why,
        changes: Vec::new(),
    }
}

#[test]
fn only_one_ensemble_at_a_time_may_restart_pods_after_an_operator_upgrade() {
    let (gate, follower) = (
        RolloutGate::default(),
        restart(RestartReason::OutdatedFollower),
    );
    let [a, b, mut c] = ["a", "b", "c"].map(named);
    for ensemble in [&a, &b, &c] {
        gate.observe(ensemble, ensemble.generation, false);
    }
    assert_eq!(gate.try_acquire(&a, &follower), Ok(()));
    assert_eq!(gate.try_acquire(&a, &follower), Ok(()));
    assert_eq!(
        gate.try_acquire(&b, &follower),
        Err(PermitHolder("default/a".to_owned()))
    );
    // Only one ensemble at a time may roll out a new default image. That limit applies neither to restarting a server that is
    // already down nor to a user's spec change.
    let absent = restart(RestartReason::OutdatedAndAbsent);
    assert_eq!(gate.try_acquire(&b, &absent), Ok(()));
    c.generation = Some(2);
    gate.observe(&c, Some(1), false);
    assert_eq!(gate.try_acquire(&c, &follower), Ok(()));
    gate.observe(&c, Some(2), true);
    gate.observe(&c, Some(2), false);
    assert!(gate.try_acquire(&c, &follower).is_err());
    gate.observe(&a, a.generation, true);
    assert_eq!(gate.try_acquire(&b, &follower), Ok(()));
    gate.forget("default", "b");
    assert_eq!(gate.try_acquire(&c, &follower), Ok(()));
}

/// Whether the ensemble `b` may start its rollout after the gate has seen the pods of ensemble `a` in the state `observed`.
fn is_free_after(gate: &RolloutGate, observed: &Observed) -> bool {
    let [a, b] = ["a", "b"].map(named);
    gate.observe(&a, a.generation, false);
    gate.observe_pods(&a, observed, now());
    gate.try_acquire(&b, &restart(RestartReason::OutdatedFollower))
        .is_ok()
}

#[test]
fn stalled_upgrade_rollout_blocks_other_ensembles_until_its_updated_pod_stays_ready() {
    let (gate, a) = (RolloutGate::default(), named("a"));
    gate.try_acquire(&a, &restart(RestartReason::OutdatedFollower))
        .unwrap();
    let mut rolling = healthy(&a, 2).outdated(&[2, 3]);
    assert!(!is_free_after(&gate, &rolling.clone().missing(1)));
    assert!(!is_free_after(&gate, &rolling.clone().starting(1, 86_400)));
    assert!(!is_free_after(&gate, &healthy(&a, 2).crashing(1)));
    for (ready_s, is_free) in [(PROVEN_AFTER_S - 1, false), (PROVEN_AFTER_S, true)] {
        rolling.voter_mut(1).ready_since = Some(seconds_ago(ready_s));
        assert_eq!(is_free_after(&gate, &rolling), is_free);
    }
}

#[test]
fn stalled_upgrade_rollout_still_blocks_other_ensembles_after_an_operator_restart() {
    let (gate, a) = (RolloutGate::default(), named("a"));
    gate.lock().unobserved.insert("default/a".to_owned());
    let step = restart(RestartReason::OutdatedFollower);
    assert!(gate.try_acquire(&named("b"), &step).is_err());
    assert!(!is_free_after(
        &gate,
        &healthy(&a, 2).outdated(&[2, 3]).crashing(1)
    ));
    // A pod that crashes outside a rollout is no evidence against the new image, so it does not block other ensembles.
    assert!(is_free_after(&gate, &healthy(&a, 2).crashing(1)));
}

#[test]
fn pod_failure_unrelated_to_the_upgrade_does_not_block_rollouts_of_other_ensembles() {
    let stalled = healthy(&named("a"), 2).outdated(&[2, 3]).crashing(1);
    let mut before_upgrade = stalled.clone();
    before_upgrade
        .voter_set
        .as_mut()
        .unwrap()
        .template_fingerprint = None;
    let gate = RolloutGate::default();
    gate.observe_pods(&named("a"), &before_upgrade, now());
    assert!(is_free_after(&gate, &stalled), "was broken before");

    let gate = RolloutGate::default();
    gate.observe(&named("c"), None, true);
    gate.lock().unobserved.insert("default/invalid".to_owned());
    gate.skip("default", "invalid");
    assert!(is_free_after(&gate, &stalled), "the image runs elsewhere");
}
