//! Regression tests for bugs that users reported against other operators and charts, such as
//! pravega/zookeeper-operator, bitnami/charts, strimzi, Altinity/clickhouse-operator and etcd-io/etcd-operator. Each
//! test cites the upstream issues.

mod spec_fields;

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{LocalObjectReference, NodeAffinity, Toleration};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_admin::{History, Zxid};
use quorate_crd::condition_type::{PROGRESSING, QUORUM_AVAILABLE};
use quorate_crd::{
    Backup, BackupVolume, ClientTls, ClientTlsMode, Ephemeral, Listener, ListenerServers,
    ListenerTls, ListenerType, NetworkAccess, ObserverStorage, ObserverZone, Observers, PeerTls,
    PeerTlsMode, Retention, Spread, Storage, Template, Tls, Updates, Volumes, Voters, ZkEnsemble,
    ZkEnsembleSpec,
};

use super::*;
use crate::ensemble::build;
use crate::ensemble::build::{ClaimSettings, ServerGroup, Zones};
use crate::ensemble::validate::validate;
use crate::fixtures::{
    backup, defaults, ensemble, healthy, issuer, listener, now, tls, valid, voter,
};
use crate::members::{ConfigVersion, Learner};

/// Returns the voters' pod template in `spec`, inserting a default if it is missing.
fn template(spec: &mut ZkEnsembleSpec) -> &mut Template {
    spec.voters.template.get_or_insert_default()
}

/// Builds an ensemble that was bootstrapped with `voters` voters and whose spec now asks for `wanted`.
pub(super) fn bootstrapped(voters: i32, wanted: u8) -> ValidatedEnsemble {
    ValidatedEnsemble {
        replicas: wanted,
        ..valid(voters)
    }
}

/// Adds a joining member: a server that is in sync with `leader` but has no vote yet.
pub(super) fn with_joiner(
    mut observed: Observed,
    of: &ValidatedEnsemble,
    id: u8,
    leader: u8,
) -> Observed {
    let members = of.initial_membership().voters;
    observed.voters.insert(id, voter(of, id, &members, leader));
    let report = observed.voter_mut(leader).report.as_mut().unwrap();
    report.learners.push(Learner {
        server_id: id,
        voter: false,
        synced: true,
        lag: 0,
        ..Learner::default()
    });
    let set = observed.voter_set.as_mut().unwrap();
    set.replicas = set.replicas.max(id);
    observed
}

fn reason_of(plan: &Plan, kind: &str) -> &'static str {
    let mut conditions = plan.conditions.iter();
    conditions
        .find(|condition| condition.kind == kind)
        .unwrap()
        .reason
        .as_str()
}

/// bitnami/charts#32542, #1031: scaling from one server to three lost all data, because the two empty servers outvoted
/// the server with data.
#[test]
fn joining_server_gets_a_vote_only_when_it_has_data_and_has_caught_up() {
    let grows = bootstrapped(1, 3);
    let level = with_joiner(healthy(&grows, 1), &grows, 2, 1);
    let step = plan(&grows, &level, now()).step;
    assert!(
        matches!(&step, Some(Step::AddVoter { server_id: 2, via, .. }) if via.server_id == 1),
        "{step:?}"
    );
    let mut empty = level.clone();
    empty.voter_mut(2).report.as_mut().unwrap().history = History::Lost;
    assert_eq!(plan(&grows, &empty, now()).step, None);
    let mut behind = level.clone();
    for learner in &mut behind.voter_mut(1).report.as_mut().unwrap().learners {
        learner.lag_ms = 60_000;
    }
    assert_eq!(plan(&grows, &behind, now()).step, None);
    let mut unknown = level.clone();
    unknown
        .voter_mut(1)
        .report
        .as_mut()
        .unwrap()
        .learners
        .clear();
    assert_eq!(plan(&grows, &unknown, now()).step, None);
    // The joining server is not in the planned membership until the reconfiguration has given it a vote.
    assert_eq!(
        plan(&grows, &level, now()).members.voters,
        BTreeSet::from([1])
    );
}

/// pravega/zookeeper-operator#240, #102, #132: a failed DNS lookup was mistaken for a missing ensemble, and an empty
/// one was bootstrapped.
#[test]
fn formed_ensemble_with_unreachable_or_empty_servers_is_not_bootstrapped_again() {
    let three = valid(3);
    let silent = healthy(&three, 1).silent(1).silent(2).silent(3);
    assert_eq!(plan(&three, &silent, now()).step, None);
    let mut empty = healthy(&three, 1).leaderless();
    for voter in empty.voters.values_mut() {
        let report = voter.report.as_mut().unwrap();
        report.history = History::Lost;
        report.epoch = 0;
        report.zxid_logged = Zxid::ZERO;
    }
    let after = plan(&three, &empty, now());
    assert_eq!(
        after.step, None,
        "all volumes of an ensemble that served are lost"
    );
    assert_eq!(reason_of(&after, QUORUM_AVAILABLE), "QuorumDataLost");
    // In a new ensemble, the same empty servers are bootstrapped.
    let mut young = valid(3);
    young.formation.complete = false;
    let reported = plan(&young, &empty, now()).step;
    assert!(
        matches!(&reported, Some(Step::Bootstrap { servers, .. }) if servers.len() == 3),
        "{reported:?}"
    );
    // There is no bootstrap while a server is unreachable or has data.
    assert_eq!(plan(&young, &empty.clone().silent(2), now()).step, None);
    empty.voter_mut(3).report.as_mut().unwrap().zxid_logged = Zxid::from_u64(0x1_0000_0001);
    assert_eq!(plan(&young, &empty, now()).step, None);
}

/// pravega/zookeeper-operator#94, #448, #315 and others: a reused volume brought back an outdated membership.
#[test]
fn zoo_cfg_lists_the_recorded_membership_and_not_the_initial_one() {
    let mut shrunk = bootstrapped(3, 1);
    shrunk.recorded_membership = Some(Membership {
        version: ConfigVersion(0x2_0000_0009),
        voters: BTreeSet::from([1]),
        lines: Vec::new(),
    });
    let planned = plan(&shrunk, &Observed::default(), now());
    let built = build::build(
        &shrunk,
        &planned.members,
        planned.voter_replicas,
        &planned.claims,
        &planned.config_hashes,
        &Zones::default(),
    );
    let config = built.config;
    let text = &config.data.unwrap()["zoo.cfg"];
    assert!(
        text.contains("quorate.members.version=200000009\n"),
        "{text}"
    );
    assert_eq!(text.matches("\nserver.").count(), 1, "{text}");
}

/// pravega/zookeeper-operator#92, #376, #393, #615: after all pods were lost, starting them needed a reconfiguration,
/// which needed a quorum.
#[test]
fn losing_all_pods_keeps_the_replicas_and_the_membership() {
    let five = valid(5);
    let mut gone = healthy(&five, 1);
    gone.voters.clear();
    let planned = plan(&five, &gone, now());
    assert_eq!((planned.voter_replicas, planned.step), (5, None));
    assert_eq!(planned.members, five.initial_membership());
}

/// etcd-io/etcd-operator#193: lost pods were mistaken for a requested scale-down.
#[test]
fn missing_pods_do_not_cause_a_scale_down() {
    let five = valid(5);
    let planned = plan(&five, &healthy(&five, 1).missing(4).missing(5), now());
    assert_eq!((planned.voter_replicas, planned.step), (5, None));
}

/// pravega/zookeeper-operator#312, #314: an operator that read stale objects deleted volumes that were in use. Quorate's
/// operator deletes a claim only over the version that it has marked (`retention.rs`), and never a PersistentVolume.
#[test]
fn rbac_role_allows_delete_only_on_the_listed_resources() {
    let root = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../charts/quorate-operator/templates/rbac.yaml"
    );
    let text = std::fs::read_to_string(root).unwrap();
    let rules = text.split("- apiGroups:").skip(1);
    let deletable: BTreeSet<&str> = rules
        .filter(|rule| {
            rule.lines()
                .any(|l| l.contains("verbs:") && l.contains("delete"))
        })
        .filter_map(|rule| rule.split_once("resources: ")?.1.lines().next())
        .collect();
    let expected = [
        // Changing the owners of an object can require this verb.
        "[certificates]",
        "[configmaps]",
        "[secrets]",
        "[endpointslices]",
        "[networkpolicies]",
        "[persistentvolumeclaims]",
        "[pods]",
        "[poddisruptionbudgets]",
        "[serviceexports]",
        "[services]",
        "[statefulsets]",
    ];
    assert_eq!(deletable, BTreeSet::from(expected));
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    assert!(
        !lines
            .into_iter()
            .any(|line| line.contains('*') || line.contains("nodes/"))
    );
}

/// Altinity/clickhouse-operator#1598, strimzi#1001, #7685: a rollout restarted the next pod before the previous one was
/// back.
#[test]
fn rollout_waits_until_the_previously_restarted_voter_is_back() {
    let three = valid(3);
    let begun = || healthy(&three, 2).outdated(&[1, 2]);
    for away in [
        begun().missing(3),
        begun().starting(3, 30),
        begun().silent(3),
    ] {
        assert_eq!(plan(&three, &away, now()).step, None);
    }
}

/// strimzi#1262, #1332: without a leader the operator did nothing, not even the restarts that would have restored one.
#[test]
fn crashing_outdated_voter_is_restarted_without_a_leader() {
    let three = valid(3);
    let broken = healthy(&three, 2).leaderless().outdated(&[3]).crashing(3);
    let step = plan(&three, &broken, now()).step;
    assert!(
        matches!(&step, Some(Step::Restart { server_id: 3, .. })),
        "{step:?}"
    );
}

/// pravega/zookeeper-operator#493, #569, #216: a failed or superseded change blocked all later changes.
#[test]
fn reverting_an_unfinished_scale_up_or_rollout_removes_the_added_voter_or_restarts_the_bad_pod() {
    // A scale-up from three voters to five is reverted after the fourth voter has been added.
    let mut between = valid(3);
    between.recorded_membership = Some(Membership {
        version: ConfigVersion(7),
        voters: BTreeSet::from([1, 2, 3, 4]),
        lines: Vec::new(),
    });
    let four = BTreeSet::from([1, 2, 3, 4]);
    let mut observed = healthy(&between, 1);
    observed.voters.insert(4, voter(&between, 4, &four, 1));
    for report in observed
        .voters
        .values_mut()
        .filter_map(|v| v.report.as_mut())
    {
        report.config.version = ConfigVersion(7);
        report.config.voters.clone_from(&four);
    }
    observed.voter_set.as_mut().unwrap().replicas = 5;
    let step = plan(&between, &observed, now()).step;
    assert!(
        matches!(
            &step,
            Some(Step::RemoveVoter {
                server_id: 4,
                from: ConfigVersion(7),
                ..
            })
        ),
        "{step:?}"
    );
    assert_eq!(
        plan(&between, &observed, now()).voter_replicas,
        5,
        "its pod stays as long as it votes"
    );
    // After a bad template is reverted, the crashing pod is restarted at once, and no other pod.
    let three = valid(3);
    let reverted = healthy(&three, 1).outdated(&[2]).crashing(2);
    let step = plan(&three, &reverted, now()).step;
    assert!(
        matches!(&step, Some(Step::Restart { server_id: 2, .. })),
        "{step:?}"
    );
}

/// kubernetes/kubernetes#67250: a bad template spread to the next pod when that pod happened to be down.
#[test]
fn crashing_template_is_not_rolled_out_to_further_voters() {
    let five = valid(5);
    let failed = healthy(&five, 1).outdated(&[1, 2, 3, 4]).crashing(5);
    assert_eq!(plan(&five, &failed, now()).step, None);
    let mut one_more_away = failed.starting(4, 5);
    one_more_away.voter_mut(4).revision = Some("old".to_owned());
    let planned = plan(&five, &one_more_away, now());
    assert_eq!(planned.step, None);
    assert_eq!(reason_of(&planned, PROGRESSING), "RollingOut");
}

/// pravega/zookeeper-operator#625: a requested restart was undone.
#[test]
fn restarted_at_annotation_changes_the_template_fingerprint_once() {
    let mut object = ensemble(3);
    let template = |object: &ZkEnsemble| {
        let ensemble = validate(object, &defaults()).unwrap().unwrap();
        build::template_fingerprint(
            &ensemble,
            ServerGroup::Voters,
            &build::ConfigHashes::default(),
        )
    };
    let before = template(&object);
    let key = quorate_crd::RESTARTED_AT_ANNOTATION;
    let annotations = object.metadata.annotations.get_or_insert_default();
    annotations.insert(key.to_owned(), "2026-11-30".to_owned());
    let after = template(&object);
    assert_ne!(before, after);
    assert_eq!(template(&object), after, "once");
}

/// zalando/postgres-operator#867: a PodDisruptionBudget for a single pod blocks node drains forever.
#[test]
fn single_voter_gets_no_disruption_budget() {
    let budget = |ensemble: &ValidatedEnsemble| {
        let claims = ClaimSettings::from_spec(ensemble);
        build::build(
            ensemble,
            &ensemble.initial_membership(),
            ensemble.replicas,
            &claims,
            &build::ConfigHashes::default(),
            &Zones::default(),
        )
        .disruption_budget
    };
    assert!(budget(&valid(1)).is_none());
    assert!(budget(&valid(3)).is_some());
}
