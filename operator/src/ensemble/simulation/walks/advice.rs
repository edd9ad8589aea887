//! Tests the remedies in status messages. A simulated administrator reads only the message of `Degraded`, and does what it
//! says. The ensemble must become healthy, and the model checks that no acknowledged write is lost.

use quorate_crd::RESTARTED_AT_ANNOTATION;
use serde_json::{Value, json};

use super::tests::converged;
use super::{Walk, repairs};
use crate::ensemble::model::clock;
use crate::ensemble::model::cluster::{Cluster, USERS_SECRET};
use crate::ensemble::model::settings::FATAL_SETTING;
use crate::ensemble::model::store::{CLAIMS, text};
use crate::ensemble::model::volumes::MISSING_CLASS;

/// Maximum number of rounds within which following the status messages must lead to a healthy ensemble.
const ROUNDS_MAX: u32 = 120;

/// Number of rounds for which the administrator waits before acting on a message.
const ROUNDS_BEFORE_ACTING: u32 = 3;

/// Carries out an instruction from a `Degraded` message. The second argument is the text after the instruction's key phrase.
type Remedy = fn(&mut Walk, &str);

/// The key phrases that the simulated administrator recognizes in a `Degraded` message, each with its action.
const REMEDIES: [(&str, Remedy); 11] = [
    ("kubectl delete pod ", delete_pod),
    ("kubectl delete pvc ", |walk, rest| {
        for claim in names(rest) {
            walk.world
                .cluster()
                .delete_as_user(CLAIMS, claim, "Background");
        }
    }),
    ("kubectl quorate restart", |walk, _| {
        walk.site()
            .annotate(RESTARTED_AT_ANNOTATION, clock().to_string());
    }),
    ("kubectl quorate recover", |walk, _| {
        repairs::request_recovery(walk)
    }),
    ("set voters.replicas to 3", |walk, _| {
        walk.edit(&json!({"voters": {"replicas": 3}}));
    }),
    ("set voters.storage.storageClassName", |walk, _| {
        walk.edit(&class("fast"))
    }),
    ("set spec.stopped to false", |walk, _| {
        walk.edit(&json!({"stopped": false}))
    }),
    ("revert the spec", revert),
    ("correct spec.config", revert),
    ("; create it", |walk, _| {
        walk.world.cluster().provide_secrets()
    }),
    ("raise the ResourceQuota", |walk, _| {
        walk.world.cluster().set_quota([100, 100]);
    }),
];

fn names(arguments: &str) -> impl Iterator<Item = &str> {
    arguments
        .split_whitespace()
        .take_while(|word| *word != "-n")
}

fn delete_pod(walk: &mut Walk, arguments: &str) {
    for pod in names(arguments) {
        walk.world
            .with(|cluster, zab| match arguments.contains("--force") {
                true => cluster.lose_pod(zab, pod),
                false => drop(cluster.delete_as_user("pods", pod, "Background")),
            });
    }
}

fn revert(walk: &mut Walk, _: &str) {
    walk.site().template = 0;
    walk.edit(&json!({"config": null}));
}

fn class(name: &str) -> Value {
    json!({"voters": {"storage": {"storageClassName": name}}})
}

/// Follows the first instruction in each `Degraded` message that persists. Returns the reasons of the messages acted on.
#[track_caller]
fn follow_advice(walk: &mut Walk) -> Vec<String> {
    let (mut reasons, mut last, mut unchanged) = (Vec::new(), Value::Null, 0);
    for _ in 0..ROUNDS_MAX {
        walk.round();
        walk.world.zab().write();
        if let Err(violation) = walk.world.check() {
            panic!("{}", walk.world.explain(&violation));
        }
        let degraded = walk.world.cluster().condition("Degraded").clone();
        if degraded["status"] == "False"
            && walk.world.with(|cluster, zab| cluster.is_converged(zab))
        {
            return reasons;
        }
        unchanged = if degraded == last { unchanged + 1 } else { 0 };
        let message = text(&degraded, "/message");
        let found = REMEDIES
            .iter()
            .filter_map(|(phrase, remedy)| Some((message.find(phrase)? + phrase.len(), remedy)));
        let first = found.min_by_key(|(end, _)| *end);
        if let Some((end, remedy)) = first.filter(|_| unchanged == ROUNDS_BEFORE_ACTING) {
            walk.world.record(format!("the user follows: {message}"));
            reasons.push(text(&degraded, "/reason").to_owned());
            remedy(walk, &message[end..]);
        }
        last = degraded;
    }
    panic!("{}", walk.world.explain("the advice leads nowhere"));
}

/// Returns a converged ensemble that has acknowledged a write.
fn running(replicas: i32) -> Walk {
    let mut walk = converged(1, None);
    walk.edit(&json!({"voters": {"replicas": replicas}}));
    assert!(follow_advice(&mut walk).is_empty());
    assert!(!walk.world.zab().acknowledged.is_empty());
    walk
}

/// Permanently removes the node of voter 2 with its local volume, and evicts the pod as Kubernetes does.
fn lose_node(walk: &mut Walk) {
    walk.world.with(|cluster, zab| {
        cluster.fail_node(zab, 2);
        cluster.lost_volumes.insert(2);
        cluster.delete_as_user("pods", &cluster.pod_of(2), "Background");
    });
}

fn delete_claim(walk: &Walk, id: u8) {
    let claim = walk.world.cluster().claim_of(id);
    assert!(
        walk.world
            .cluster()
            .delete_as_user(CLAIMS, &claim, "Background")
    );
}

fn classes(walk: &Walk) -> Vec<String> {
    let claims = walk.world.cluster().store.list(CLAIMS);
    let class = |claim: &Value| text(claim, "/spec/storageClassName").to_owned();
    claims.iter().map(|claim| class(claim)).collect()
}

#[test]
fn advice_replaces_a_voter_whose_node_and_local_volume_are_lost() {
    let mut walk = running(3);
    lose_node(&mut walk);
    assert_eq!(follow_advice(&mut walk), ["PodNotStopping", "NoNodeFits"]);
    lose_node(&mut walk);
    delete_claim(&walk, 2);
    assert_eq!(follow_advice(&mut walk), ["PodNotStopping"]);
}

#[test]
fn advice_for_a_lost_node_also_works_after_a_spare_has_taken_the_vote() {
    let mut walk = running(3);
    walk.edit(&json!({"voters": {"replaceUnavailableAfter": "60s"}}));
    lose_node(&mut walk);
    walk.rounds(20);
    assert_eq!(walk.world.voters(), [1, 3, 4]);
    assert_eq!(follow_advice(&mut walk)[0], "VoterReplaced");
}

#[test]
fn advice_never_gives_up_a_volume_without_a_quorum_of_others() {
    let mut walk = running(3);
    lose_node(&mut walk);
    walk.world.with(|cluster, zab| {
        cluster.lose_pod(zab, &cluster.pod_of(2));
        cluster.fail_node(zab, 3);
    });
    walk.rounds(5);
    let status = walk.world.cluster().ensemble()["status"].to_string();
    assert!(
        status.contains("keep the volume") && !status.contains("delete pvc"),
        "{status}"
    );
}

#[test]
fn advice_corrects_a_missing_default_class_and_a_mistyped_one() {
    for patch in [json!({}), class(MISSING_CLASS)] {
        let mut walk = Walk::new(1, Cluster::new(3), None);
        walk.world.cluster().lacks_default_class = true;
        walk.edit(&patch);
        assert_eq!(follow_advice(&mut walk), ["VolumeNotBound"]);
        assert_eq!(classes(&walk), ["fast"; 3]);
    }
}

#[test]
fn volumes_get_another_class_only_on_request_and_one_at_a_time() {
    let mut walk = running(3);
    let pods = walk.world.cluster().pod_uids();
    walk.edit(&class("fast"));
    walk.rounds(10);
    assert_eq!(
        walk.world.cluster().condition("Degraded")["reason"],
        "VolumesOfOtherClass"
    );
    assert_eq!(walk.world.cluster().pod_uids(), pods);
    assert_eq!(classes(&walk), ["standard"; 3]);
    walk.edit(&json!({"volumes": {"whenClassChanged": "Delete"}}));
    for _ in 0..40 {
        walk.round();
        assert!(!walk.world.zab().leaders().is_empty());
        assert_eq!(
            walk.world.cluster().condition("Degraded")["status"],
            "False"
        );
    }
    assert!(follow_advice(&mut walk).is_empty());
    assert_eq!(classes(&walk), ["fast"; 3]);
}

#[test]
fn advice_moves_a_single_voter_to_another_class_that_was_mistyped_at_first() {
    let mut walk = running(1);
    walk.edit(&class(MISSING_CLASS));
    walk.edit(&json!({"volumes": {"whenClassChanged": "Delete"}}));
    assert_eq!(follow_advice(&mut walk), ["VolumesCannotMove"; 2]);
    assert_eq!(classes(&walk), ["fast"; 3]);
}

#[test]
fn advice_keeps_the_data_of_deleted_claims_although_a_stop_is_requested() {
    for replicas in [1, 3] {
        let mut walk = running(replicas);
        walk.world
            .voters()
            .into_iter()
            .for_each(|id| delete_claim(&walk, id));
        walk.edit(&json!({"stopped": true}));
        let pods = walk.world.cluster().pod_uids();
        walk.rounds(5);
        assert_eq!(walk.world.cluster().pod_uids(), pods);
        walk.edit(&json!({"stopped": false}));
        let reasons = follow_advice(&mut walk);
        assert!(
            reasons.iter().all(|reason| reason == "VolumesDeleted"),
            "{reasons:?}"
        );
        assert!(!walk.world.zab().is_forced);
    }
}

#[test]
fn advice_solves_simultaneous_problems_one_after_the_other() {
    let mut walk = running(3);
    walk.edit(&json!({"auth": {"usersSecretName": USERS_SECRET}}));
    assert!(follow_advice(&mut walk).is_empty());
    walk.world
        .cluster()
        .delete_as_user("secrets", USERS_SECRET, "Background");
    walk.world.cluster().set_quota([2, 100]);
    walk.edit(&json!({"config": {"tickTime": "60s"}}));
    lose_node(&mut walk);
    let reasons = follow_advice(&mut walk);
    let expected = [
        "QuotaExceeded",
        "ContainerNotCreated",
        "SettingsRefused",
        "PodNotStopping",
        "NoNodeFits",
    ];
    assert_eq!(reasons, expected);
}

#[test]
fn advice_reverts_a_change_with_which_a_server_crashes_or_stays_silent() {
    type Change = fn(&mut Walk);
    let changes: [(Change, &str); 3] = [
        (
            |walk| walk.edit(&json!({"config": {FATAL_SETTING.0: FATAL_SETTING.1}})),
            "VoterCrashing",
        ),
        (
            |walk| {
                walk.site().template += 1;
                walk.site().break_image();
            },
            "VoterCrashing",
        ),
        (
            |walk| {
                walk.site().template += 1;
                let image = walk.site().image();
                walk.world.cluster().mute_images.insert(image);
            },
            "VotersUnavailable",
        ),
    ];
    for (change, reason) in changes {
        let mut walk = running(3);
        change(&mut walk);
        assert_eq!(follow_advice(&mut walk), [reason]);
    }
}

#[test]
fn advice_continues_with_the_one_voter_that_has_data() {
    let mut walk = running(3);
    walk.rounds(1);
    walk.world
        .with(|cluster, zab| (1..=2).for_each(|id| cluster.lose_volume(zab, id)));
    assert_eq!(follow_advice(&mut walk), ["QuorumDataLost"]);
}

#[test]
fn stopped_ensemble_is_never_degraded_and_keeps_its_volumes() {
    let mut walk = running(3);
    let observers = json!({"replicas": 2, "zones": [{"name": "a"}]});
    walk.edit(&json!({"observers": observers, "volumes": {"whenScaled": "Delete"}}));
    assert!(follow_advice(&mut walk).is_empty());
    for (stopped, operation) in [(true, "Stopped"), (false, "Starting")] {
        walk.edit(&json!({"stopped": stopped}));
        walk.round();
        assert_eq!(
            walk.world.cluster().ensemble()["status"]["operation"]["type"],
            operation
        );
        for _ in 0..10 {
            assert_eq!(
                walk.world.cluster().condition("Degraded")["status"],
                "False"
            );
            walk.world.wait(if stopped { 3600 } else { 0 });
            walk.round();
        }
        assert_eq!(walk.world.cluster().pods.is_empty(), stopped);
        assert_eq!(classes(&walk).len(), 3);
    }
    assert!(follow_advice(&mut walk).is_empty());
}

#[test]
fn mistyped_class_does_not_reach_the_stateful_set_of_a_running_ensemble() {
    let mut walk = running(3);
    let templates = |walk: &Walk| {
        let cluster = walk.world.cluster();
        cluster.store.object("statefulsets", "demo-voter").unwrap()["spec"]["volumeClaimTemplates"]
            .clone()
    };
    let before = templates(&walk);
    walk.edit(&class(MISSING_CLASS));
    (0..10).for_each(|_| walk.round());
    assert_eq!(templates(&walk), before);
    let degraded = walk.world.cluster().condition("Degraded").clone();
    assert!(
        text(&degraded, "/message").contains("does not exist"),
        "{degraded}"
    );
}
