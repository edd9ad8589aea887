//! Tests how a site joins an ensemble, gains and loses votes, and reports its status.

use quorate_crd::SiteRole::{Standby, Voter};
use quorate_crd::condition_type::{
    DEGRADED, DISRUPTION_SAFE, QUORUM_AVAILABLE, READY, SITE_FAULT_TOLERANT, VOTES_MOVABLE,
    ZONE_FAULT_TOLERANT,
};
use quorate_crd::{ExternalRole, Site, SiteServerState};

use super::world::{APACHE_IDS, DYNAMIC};
use crate::ensemble::membership::Membership;
use crate::ensemble::model::clock;
use crate::ensemble::model::zab::Kind;
use crate::ensemble::observe::Observed;
use crate::ensemble::observe::SiteSurvey;
use crate::ensemble::observe::site::needs_reachability;
use crate::ensemble::plan::tests::{condition, said};
use crate::ensemble::plan::{Plan, Step, plan};
use crate::ensemble::simulation::harness::Harness;
use crate::ensemble::status::compose;

type SpecEdit = fn(&mut Site);

/// Checks a condition's status and reason, and a part of its message.
#[track_caller]
pub(super) fn check(plan: &Plan, kind: &str, expected: &str, words: &str) {
    let found = condition(plan, kind);
    let shown = format!("{} {}", found.status.as_str(), found.reason);
    assert_eq!(shown, expected, "{kind}: {}", found.message);
    assert!(found.message.contains(words), "{kind}: {}", found.message);
}

/// Checks that the description of the planned step contains `words`. Without a step, checks the message of `Progressing`.
#[track_caller]
pub(super) fn check_said(plan: &Plan, words: &str) {
    assert!(said(plan).contains(words), "{}", said(plan));
}

fn surveyed(world: &mut Harness, index: usize) -> Observed {
    world.inspect(index).observed.clone()
}

/// Runs the planner for a site, after `change` has altered its observation.
pub(super) fn plan_with(
    world: &mut Harness,
    index: usize,
    change: impl FnOnce(&mut Observed),
) -> Plan {
    let planned = world.inspect(index);
    let mut observed = planned.observed.clone();
    change(&mut observed);
    plan(&planned.ensemble, &observed, clock())
}

#[test]
fn multi_cluster_ensemble_is_bootstrapped_only_after_an_annotation_allows_it() {
    let mut world = Harness::of_sites(1, &[(Standby, 1)]);
    world.rounds(250);
    world.sites[0].manifest.voters.replicas = 3;
    let plan = world.look(0);
    check(
        &plan,
        READY,
        "False NotJoined",
        "kubectl quorate site bootstrap demo -n default",
    );
    check(&plan, DEGRADED, "True NotJoined", "spec.site.seeds");
    assert_eq!(
        (plan.members, plan.voter_replicas),
        (Membership::default(), 3)
    );
    world.rounds(1);
    world.sites[0].allow_founding();
    world.rounds(20);
    assert_eq!(world.voters(), [1, 2, 3]);
    check(
        &world.look(0),
        VOTES_MOVABLE,
        "False TooFewVoters",
        "would keep 0 voters, and need 3",
    );
}

#[test]
fn cluster_allowed_to_bootstrap_joins_an_existing_ensemble_instead() {
    let mut world = Harness::beside_apache(Standby, DYNAMIC);
    world.sites[0].allow_founding();
    world.rounds(20);
    assert_eq!(world.zab().journal.count(&["bootstraps"]), 0);
    assert_eq!(world.zab().leaders().len(), 1);
}

#[test]
fn converged_multi_cluster_ensemble_reports_the_expected_conditions_for_each_topology() {
    let mut stretched = Harness::founded(&[(Voter, 1); 3]);
    let mut standby = Harness::founded(&[(Voter, 3), (Standby, 2)]);
    let (stretched, primary, standby) = (stretched.look(1), standby.look(0), standby.look(1));
    for (plan, kind, expected, words) in [
        (&stretched, READY, "True Converged", "all 1 servers"),
        (&stretched, SITE_FAULT_TOLERANT, "True SpreadOverSites", ""),
        (&stretched, DISRUPTION_SAFE, "True OneVoterMayLeave", ""),
        (
            &stretched,
            ZONE_FAULT_TOLERANT,
            "Unknown VotersElsewhere",
            "more than 1 of the 3 voters",
        ),
        (
            &primary,
            VOTES_MOVABLE,
            "True Movable",
            "tested before a vote moves",
        ),
        (
            &primary,
            SITE_FAULT_TOLERANT,
            "False SiteHoldsQuorum",
            "site a leaves 0 of 3",
        ),
        (&standby, READY, "True Converged", "all 2 servers"),
        (
            &standby,
            QUORUM_AVAILABLE,
            "True QuorumHealthy",
            " of site a (a-",
        ),
        (&standby, DISRUPTION_SAFE, "True NoVotes", ""),
        (
            &standby,
            VOTES_MOVABLE,
            "True Movable",
            "reachable in both directions",
        ),
        (&standby, DEGRADED, "False AsExpected", ""),
    ] {
        check(plan, kind, expected, words);
    }
}

#[test]
fn multi_cluster_status_lists_only_local_pods_as_members() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 2)]);
    let (plan, observed) = (world.look(1), surveyed(&mut world, 1));
    let status = compose(
        None,
        &world.sites[1].ensemble(),
        &observed,
        &plan,
        None,
        clock(),
    );
    let pods: Vec<&str> = status
        .members
        .iter()
        .map(|member| member.pod.as_str())
        .collect();
    assert_eq!(pods, ["demo-voter-8", "demo-voter-9"]);
    assert_eq!(status.voters.unwrap().summary, "2/2");
    assert!(status.leader.unwrap().pod.ends_with(".example"));
    assert!(needs_reachability(&world.sites[1].ensemble(), &observed));
    assert!(!needs_reachability(
        &world.sites[0].ensemble(),
        &surveyed(&mut world, 0)
    ));
}

#[test]
fn partition_reports_unavailable_voters_on_the_majority_and_quorum_lost_on_the_minority() {
    let mut world = Harness::founded(&[(Voter, 1); 3]);
    world.zab().isolate(2);
    world.rounds(5);
    let (majority, minority) = (world.look(0), world.look(2));
    let silent = "server 17 of site c (c-17.example) does not answer: c-17.example:8080";
    check(&majority, READY, "True Converged", "");
    check(&majority, DEGRADED, "True RemoteVotersUnavailable", silent);
    check(
        &majority,
        DISRUPTION_SAFE,
        "False NoVoterMayLeave",
        "server 17",
    );
    check(
        &majority,
        SITE_FAULT_TOLERANT,
        "False VoterOutOfSync",
        "server 17",
    );
    check(
        &majority,
        VOTES_MOVABLE,
        "False Unreachable",
        "c-17.example:8080",
    );
    check(
        &minority,
        QUORUM_AVAILABLE,
        "False VotersMissing",
        "1 of 3 voters answer",
    );
    check(&minority, DEGRADED, "True QuorumLost", "server 9 of site b");
}

#[test]
fn failed_query_of_other_clusters_keeps_their_last_known_status_and_plans_no_action() {
    let mut world = Harness::founded(&[(Voter, 1); 3]);
    world.sites[1].template += 1;
    world.reconcile(1);
    let plan = plan_with(&mut world, 1, |observed| {
        observed.site = SiteSurvey::default()
    });
    assert_eq!(plan.step, None);
    let sites = plan.site.unwrap().status.sites;
    let server = &sites[2].servers[0];
    assert_eq!(
        (sites.len(), server.voter, server.state),
        (3, true, SiteServerState::Unreachable)
    );
    assert!(server.message.as_ref().unwrap().starts_with("last known"));
}

#[test]
fn lagging_voter_in_another_cluster_blocks_a_rollout() {
    let mut world = Harness::founded(&[(Voter, 1); 3]);
    world.sites[0].template += 1;
    world.reconcile(0);
    let plan = plan_with(&mut world, 0, |observed| {
        let learners = &mut observed.voter_mut(1).report.as_mut().unwrap().learners;
        learners
            .iter_mut()
            .find(|learner| learner.server_id == 9)
            .unwrap()
            .lag_ms = 60_000;
    });
    check_said(
        &plan,
        "waiting for server 9 of site b (b-9.example), which lags",
    );
    assert_eq!(
        plan.site.unwrap().status.sites[1].servers[0].state,
        SiteServerState::Lagging
    );
}

#[test]
fn first_restart_after_enabling_multi_cluster_needs_no_lease_if_all_members_are_local() {
    for (sites, is_restarted) in [
        (&[(Voter, 3)][..], true),
        (&[(Voter, 3), (Standby, 1)], false),
    ] {
        let mut world = Harness::founded(sites);
        world.sites[0].template += 1;
        world.reconcile(0);
        let refused = SiteSurvey {
            is_unsupported: true,
            ..SiteSurvey::default()
        };
        let plan = plan_with(&mut world, 0, |observed| observed.site = refused);
        assert_eq!(
            matches!(plan.step, Some(Step::Restart { .. })),
            is_restarted
        );
    }
}

#[test]
fn switchover_removes_votes_only_after_the_other_cluster_has_voters() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 3)]);
    world.sites[0].spec().role = Standby;
    world.rounds(5);
    check_said(&world.look(0), "would keep 0 voters, and need 3");
    world.sites[1].spec().role = Voter;
    world.zab().closed_ports.insert(2);
    world.rounds(5);
    check(
        &world.look(1),
        VOTES_MOVABLE,
        "False Unreachable",
        "a-2.example:3888",
    );
    assert_eq!(world.voters(), [1, 2, 3]);
    world.zab().closed_ports.clear();
    world.settle();
    assert_eq!(world.voters(), [9, 10, 11]);
    assert_eq!(world.sites[0].pods().len(), 3);
}

#[test]
fn setting_both_clusters_to_standby_keeps_at_least_five_of_six_voters() {
    let mut world = Harness::founded(&[(Voter, 3), (Voter, 3)]);
    for site in &mut world.sites {
        site.spec().role = Standby;
    }
    world.rounds(20);
    assert!(world.voters().len() >= 5, "{:?}", world.voters());
}

#[test]
fn cluster_whose_server_ids_or_name_are_already_in_use_does_not_join_the_ensemble() {
    let changes: [(SpecEdit, &str); 2] = [
        (
            |site| site.first_id = 7,
            "site a has reserved the server id 7",
        ),
        (
            |site| site.name = "a".to_owned(),
            "another site has the name a",
        ),
    ];
    for (change, words) in changes {
        let mut world = Harness::of_sites(1, &[(Voter, 3), (Voter, 1)]);
        world.sites[0].allow_founding();
        change(world.sites[1].spec());
        world.sites[1].is_lost = true;
        world.settle();
        world.sites[1].is_lost = false;
        world.rounds(20);
        check(&world.look(1), VOTES_MOVABLE, "False IdConflict", words);
        assert_eq!(world.voters(), [1, 2, 3]);
        assert_eq!(
            world.zab().registry(1).unwrap().registry.sites["a"].first_id,
            1
        );
    }
}

#[test]
fn site_that_joins_an_ensemble_without_a_site_leaves_it_the_lowest_observer_ids() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 1)]);
    let (mut ensemble, mut observed) = (world.sites[1].ensemble(), surveyed(&mut world, 1));
    ensemble.observers = crate::fixtures::valid_with_observers(3).observers;
    let blocks = |observed: &Observed| -> Vec<u8> {
        let groups = ensemble.clone().with_free_observer_ids(observed);
        groups.observers.groups.iter().map(|g| g.id_base).collect()
    };
    assert_eq!(blocks(&observed), [32, 64, 96]);
    let config = &mut observed.voter_mut(9).report.as_mut().unwrap().config;
    let line = "server.20=old-voter-0.old-peers.default.svc:2888:3888:participant;2181";
    config.members.push(line.to_owned());
    assert_eq!(blocks(&observed), [224, 192, 160]);
}

#[test]
fn new_cluster_does_not_join_if_another_member_has_its_server_id() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 1)]);
    let (mut ensemble, mut observed) = (world.sites[1].ensemble(), surveyed(&mut world, 1));
    (ensemble.formation.complete, ensemble.recorded_membership) = (false, None);

    let config = &mut observed.voter_mut(9).report.as_mut().unwrap().config;
    config.voters.insert(9);
    config
        .members
        .push("server.9=zk-9.example:2888:3888:participant;2181".to_owned());
    let plan = plan(&ensemble, &observed, clock());
    check(
        &plan,
        READY,
        "False NotJoined",
        "the member zk-9.example has the server id 9",
    );
    assert_eq!(
        (plan.step, plan.formation.complete, plan.members),
        (None, false, Membership::default())
    );
}

#[test]
fn changed_host_template_updates_the_voter_addresses_in_the_membership() {
    let mut world = Harness::founded(&[(Voter, 2), (Voter, 1)]);
    world.sites[0].spec().host = Some("{pod}.new.example".to_owned());
    world.settle();
    let config = world.zab().config();
    let hosts: Vec<&str> = config.server_lines().map(|line| line.host()).collect();
    assert_eq!(
        hosts,
        [
            "demo-voter-0.new.example",
            "demo-voter-1.new.example",
            "b-9.example"
        ]
    );
}

#[test]
fn replacement_voter_gets_a_server_id_from_the_range_of_its_own_cluster() {
    let mut world = Harness::founded(&[(Voter, 1), (Voter, 2)]);
    world.sites[1].manifest.voters.replace_unavailable_after = Some("60s".to_owned());
    world.sites[1].fail_node(9);
    world.rounds(40);
    assert_eq!(world.voters(), [1, 10, 11]);
}

#[test]
fn leadership_moves_to_the_preferred_cluster_and_stays_there() {
    let mut world = Harness::founded(&[(Voter, 1); 3]);
    world.sites[2].spec().prefer_leader = true;
    world.settle();
    assert_eq!(world.zab().leaders(), [17].into());
    world.sites[0].spec().prefer_leader = true;
    world.settle();
    assert_eq!(world.zab().leaders(), [17].into());
}

#[test]
fn removal_of_a_cluster_is_blocked_while_one_of_its_servers_still_runs() {
    let mut world = Harness::founded(&[(Voter, 1); 3]);
    world.sites[0].spec().removed_sites.push("c".to_owned());
    world.rounds(5);
    check(
        &world.look(0),
        READY,
        "False ChangingMembers",
        "server 17 of site c (c-17.example) still runs",
    );
    assert_eq!(world.voters(), [1, 9, 17]);
}

#[test]
fn role_changes_move_votes_from_apache_servers_to_the_kubernetes_pods_and_back() {
    let mut world = Harness::beside_apache(Standby, DYNAMIC);
    world.settle();
    check(&world.look(0), VOTES_MOVABLE, "True Movable", "");
    world.sites[0].set_external(ExternalRole::Observer);
    world.rounds(5);
    check_said(&world.look(0), "would keep 0 voters");
    world.sites[0].spec().role = Voter;
    world.settle();
    assert_eq!(world.voters(), [1, 2, 3]);
    let observer = "server.101=zk-101.example:2888:3888:observer;0.0.0.0:2181".to_owned();
    assert!(world.zab().config().lines.contains(&observer));

    world.zab().stop(103);
    world.sites[0].set_external(ExternalRole::Voter);
    world.rounds(10);
    assert_eq!(world.voters(), [1, 2, 3, 101, 102]);
    world.restart_apache(103, DYNAMIC);
    world.sites[0].spec().role = Standby;
    world.settle();
    assert_eq!(world.voters(), APACHE_IDS);
}

#[test]
fn member_with_host_0_0_0_0_blocks_reconfiguration_and_is_reported() {
    let mut world = Harness::beside_apache(Voter, DYNAMIC);
    world.zab().edit_lines("=zk-102.example", "=0.0.0.0");
    let version = world.zab().config().version;
    world.rounds(20);
    let words = "server 102 has the host 0.0.0.0";
    check(
        &world.look(0),
        VOTES_MOVABLE,
        "False WildcardAddress",
        words,
    );
    assert_eq!(world.zab().config().version, version);
}

#[test]
fn no_vote_moves_until_every_apache_server_has_dynamic_reconfiguration_enabled() {
    let mut world = Harness::beside_apache(
        Voter,
        Kind::Apache {
            is_dynamic: false,
            shows_config: false,
        },
    );
    world.rounds(15);
    let leader = world.zab().leader_of(1).unwrap();
    let followers: Vec<u8> = APACHE_IDS.into_iter().filter(|id| *id != leader).collect();
    let is_static = Kind::Apache {
        is_dynamic: false,
        shows_config: true,
    };
    for (id, kind) in [
        (followers[0], is_static),
        (followers[1], DYNAMIC),
        (leader, is_static),
    ] {
        let words = format!("server {id} (zk-{id}.example) does not show its config");
        check(&world.look(0), VOTES_MOVABLE, "False StaticMembers", &words);
        world.zab().server(id).kind = kind;
    }
    let plan = world.reconcile(0).unwrap();
    assert!(plan.step.as_ref().is_some_and(Step::is_probe));
    assert_eq!(world.zab().registry(1).unwrap().registry.lease, None);
    let (ensemble, refusal) = (
        world.sites[0].ensemble(),
        Some("refused: ReconfigDisabled: ..".to_owned()),
    );
    let status = compose(
        None,
        &ensemble,
        &Observed::default(),
        &plan,
        refusal,
        clock(),
    );
    let movable = status
        .conditions
        .iter()
        .find(|c| c.type_ == VOTES_MOVABLE)
        .unwrap();
    assert!(
        movable.message.ends_with("refused: ReconfigDisabled: .."),
        "{}",
        movable.message
    );

    world.zab().server(leader).kind = DYNAMIC;
    world.rounds(10);
    let words = format!(
        "server {0} (zk-{0}.example) does not have the config",
        followers[0]
    );
    check(&world.look(0), VOTES_MOVABLE, "False StaticMembers", &words);
    assert_eq!(world.voters(), APACHE_IDS);
    world.restart_apache(followers[0], DYNAMIC);
    world.settle();
    assert_eq!(world.voters(), [1, 2, 3, 101, 102, 103]);
}
