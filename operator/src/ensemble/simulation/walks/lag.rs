//! Scripted simulations with a lagging voter, and with a rollout that has to wait.

use serde_json::{Value, json};

use super::Walk;
use super::tests::{converged, settle};
use crate::ensemble::model::store::{CLAIMS, text};
use crate::ensemble::model::zab::Slowness;

/// Returns a converged ensemble in which one voter has just become slow, and the id of that voter.
fn with_slow_voter(slowness: Slowness, leads: bool) -> (Walk, u8) {
    let walk = converged(1, None);
    let leader = walk.world.zab().leaders().pop_first().unwrap();
    let slow = (1..=3).find(|id| (*id == leader) == leads).unwrap();
    walk.world.zab().slow.insert(slow, slowness);
    (walk, slow)
}

/// Returns the voters whose pod or claim differs from that in `before`, and updates `before`.
fn replaced(walk: &Walk, before: &mut Vec<String>) -> Vec<u8> {
    let cluster = walk.world.cluster();
    let uid = |resource, name: String| {
        cluster
            .store
            .get(resource, &name)
            .map_or("", |o| text(o, "/metadata/uid"))
    };
    let uids = (1..=3).map(|id| {
        [
            uid("pods", cluster.pod_of(id)),
            uid(CLAIMS, cluster.claim_of(id)),
        ]
        .concat()
    });
    let old = std::mem::replace(before, uids.collect());
    let pairs = (1..).zip(old.iter().zip(&*before));
    pairs
        .filter(|(_, (old, new))| old != new)
        .map(|(id, _)| id)
        .collect()
}

fn reason(walk: &Walk, kind: &str) -> Value {
    walk.world.cluster().condition(kind)["reason"].clone()
}

#[test]
fn changes_wait_for_a_lagging_voter_then_take_only_that_one_and_finish_once_it_keeps_up() {
    let class = json!({"voters": {"storage": {"storageClassName": "fast"}}, "volumes": {"whenClassChanged": "Delete"}});
    let restart = json!({"voters": {"template": {"labels": {"new": "label"}}}});
    let cases = [
        (Slowness::Link, false),
        (Slowness::Disk, false),
        (Slowness::Disk, true),
    ];
    for ((slowness, leads), change) in cases
        .into_iter()
        .flat_map(|case| [(case, &class), (case, &restart)])
    {
        let (mut walk, slow) = with_slow_voter(slowness, leads);
        let mut uids = Vec::new();
        replaced(&walk, &mut uids);
        walk.edit(change);
        walk.rounds(8);
        assert_eq!(
            replaced(&walk, &mut uids),
            [0; 0],
            "{}",
            walk.world.explain("")
        );
        assert_eq!(reason(&walk, "Ready"), "VoterLagging");
        walk.rounds(25);
        assert_eq!(
            replaced(&walk, &mut uids),
            [slow],
            "{}",
            walk.world.explain("")
        );
        assert_eq!(reason(&walk, "Degraded"), "VoterLagging");
        settle(&mut walk);
        assert_eq!(replaced(&walk, &mut uids).len(), 2);
    }
}

#[test]
fn scale_down_waits_while_a_remaining_voter_lags() {
    let mut walk = converged(1, None);
    let leads = walk.world.zab().leaders().contains(&1);
    let slowness = if leads {
        Slowness::Disk
    } else {
        Slowness::Link
    };
    walk.world.zab().slow.insert(1, slowness);
    walk.edit(&json!({"voters": {"replicas": 1}}));
    walk.rounds(20);
    assert_eq!(walk.world.voters(), [1, 2, 3]);
    settle(&mut walk);
    assert_eq!(walk.world.voters(), [1]);
}

#[test]
fn lag_triggers_a_reconcile_of_an_ensemble_at_rest() {
    let (mut walk, _) = with_slow_voter(Slowness::Link, false);
    assert_eq!(walk.world.poll_lag(), 0);
    walk.world.pass(0);
    walk.world.wait(2);
    assert_eq!(walk.world.poll_lag(), 1);
    assert_eq!(walk.world.poll_lag(), 0, "the reconcile may be blocked");
    walk.round();
    assert_eq!(reason(&walk, "DisruptionSafe"), "VoterLagging");
    assert_eq!(walk.world.poll_lag(), 0, "its own reconciles follow");
}

#[test]
fn voters_are_scaled_while_a_rollout_is_paused() {
    let mut walk = converged(1, None);
    let pods = walk.world.cluster().pod_uids();
    walk.site().template += 1;
    walk.edit(&json!({"updates": {"paused": true}}));
    walk.rounds(3);
    walk.edit(&json!({"voters": {"replicas": 5}}));
    walk.rounds(2);
    assert_eq!(
        walk.world.cluster().ensemble()["status"]["operation"]["type"],
        "ScalingUp"
    );
    walk.rounds(10);
    assert_eq!(walk.world.voters(), [1, 2, 3, 4, 5]);
    assert!(pods.is_subset(&walk.world.cluster().pod_uids()));
    assert_eq!(reason(&walk, "Progressing"), "UpdatesPaused");
    settle(&mut walk);
}
