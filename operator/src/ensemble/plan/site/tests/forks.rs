//! Tests of forced promotions and what follows: abandoned promotions, removed sites, returning servers and two leaders.

use quorate_admin::Role;
use quorate_admin::site::Tombstone;
use quorate_crd::SiteRole::{Standby, Voter};
use quorate_crd::condition_type::{DEGRADED, PROGRESSING, QUORUM_AVAILABLE, READY, VOTES_MOVABLE};
use quorate_crd::recovery_request::RECOVER_ANNOTATION;

use super::rules::{check, plan_with};
use super::world::DYNAMIC;
use super::world::MACHINES;
use crate::ensemble::model::clock;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::sides::is_of_later_side;
use crate::ensemble::simulation::harness::Harness;
use crate::members::ConfigVersion;

type Fault = fn(&mut Harness);

/// Requests a forced promotion of the second site, continuing from the pod `from`. Returns the reason if it is refused.
fn promote(world: &mut Harness, from: &str, abandon: &str) -> Option<String> {
    let zxid = world.zab().report(9).unwrap().zxid_logged;
    let request = format!(
        "from={from} zxid={zxid} {abandon} at={}",
        clock().as_second()
    );
    world.sites[1].annotate(RECOVER_ANNOTATION, request);
    world.reconcile(1).unwrap().recovery.unwrap().refused
}

/// Partitions the second site from the others, and promotes it by force. `abandon` names the servers that the request gives up.
fn promote_apart(world: &mut Harness, abandon: &str) {
    world.zab().isolate(1);
    world.sites[1].spec().role = Voter;
    assert_eq!(promote(world, "demo-voter-8", abandon), None);
    world.rounds(20);
}

/// Returns two sites after a failover drill: the standby was promoted by force, and then recreated on its volumes with `role`.
fn after_drill(role: quorate_crd::SiteRole) -> Harness {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    promote_apart(&mut world, "abandon=server.1");
    world.recreate(1, role);
    world.zab().isolated.clear();
    world.rounds(20);
    let primary = world.look(0);
    check(&primary, READY, "True Converged", "");
    assert_eq!(primary.members.voters, [1].into());
    world
}

#[test]
fn primary_that_restarts_while_its_standby_is_down_waits_for_a_confirmation() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    world.lose(1);
    world.zab().restart(1);
    world.rounds(5);
    assert_eq!(world.sites[0].degraded_reason(), "AwaitingSite");
    world.zab().confirm_no_promotion();
    world.rounds(5);
    assert!(world.zab().report(1).unwrap().serving);
}

#[test]
fn promotion_is_refused_while_a_quorum_serves_or_could_return() {
    let all = "abandon=server.1,server.2,server.3";
    let cut: Fault = |world| world.zab().isolate(0);
    let cases: [(Fault, &str, &str, &str); 5] = [
        (|_| {}, "demo-voter-8", all, "is the leader, with a quorum"),
        (
            cut,
            "demo-voter-8",
            "abandon=server.1",
            "--abandon server.2 --abandon server.3",
        ),
        (cut, "demo-voter-0", all, "not a server of this ZkEnsemble"),
        (
            cut,
            "demo-voter-8",
            "abandon=server.1,server.2,server.4",
            "without --abandon server.4",
        ),
        (
            |world| [2, 3].into_iter().for_each(|id| world.zab().stop(id)),
            "demo-voter-8",
            all,
            "without --abandon server.1",
        ),
    ];
    for (fault, from, abandon, words) in cases {
        let mut world = Harness::founded(&[(Voter, 3), (Standby, 2)]);
        fault(&mut world);
        let refusal = promote(&mut world, from, abandon).unwrap();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn old_primary_regains_votes_after_a_forced_failover_only_by_becoming_a_standby_first() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 3)]);
    world.zab().isolate(0);
    world.sites[1].spec().role = Voter;
    assert_eq!(
        promote(
            &mut world,
            "demo-voter-8",
            "abandon=server.1,server.2,server.3"
        ),
        None
    );
    world.rounds(40);
    assert_eq!(world.voters(), [9, 10, 11]);
    world.zab().isolated.clear();
    world.rounds(20);
    world.zab().accept_losses();
    world.rounds(10);
    let plan = world.look(0);
    check(
        &plan,
        VOTES_MOVABLE,
        "False Fenced",
        "set spec.site.role to Standby",
    );
    check(&plan, READY, "False Fenced", "");
    assert!(plan.site.unwrap().status.fenced);
    assert_eq!(
        (world.voters(), world.zab().leaders().len()),
        (vec![9, 10, 11], 1)
    );
    for role in [Standby, Voter] {
        world.sites[0].spec().role = role;
        world.settle();
    }
    assert_eq!(world.voters(), [1, 2, 3, 9, 10, 11]);
}

#[test]
fn standby_cluster_starts_no_pod_on_volumes_from_a_forced_promotion_and_rejoins_once_rebuilt() {
    let mut world = after_drill(Standby);
    assert_eq!(world.sites[1].degraded_reason(), "VolumesPromoted");
    assert!(world.sites[1].pods().is_empty());
    world.rebuild(1);
    world.settle();
    assert_eq!(world.zab().leader_of(9), Some(1));
}

#[test]
fn promoted_cluster_that_stepped_down_for_the_old_primary_restarts_no_pod_until_recovered() {
    let mut world = after_drill(Voter);
    world.sites[1].template += 1;
    world.rounds(10);
    assert_eq!(world.sites[1].updated_pods(), 0);
    let plan = world.look(1);
    check(&plan, DEGRADED, "True Yielded", "recover demo -n default");
    check(&plan, QUORUM_AVAILABLE, "False Yielded", "with its volumes");
    check(&plan, PROGRESSING, "False Yielded", "");
    let refusal = promote(&mut world, "demo-voter-8", "").unwrap();
    assert!(refusal.contains("serves clients"), "{refusal}");

    world.sites[0].fail_node(1);
    world.pass(3);
    assert_eq!(
        promote(&mut world, "demo-voter-8", "abandon=server.1"),
        None
    );
    world.rounds(20);
    check(&world.look(1), READY, "True Converged", "");
}

/// Edits the observation so that server 9 of another site reports a forced config in which it is the only voter.
fn force_9(observed: &mut Observed, serving: bool) {
    let report = observed
        .site
        .remote
        .get_mut(&9)
        .unwrap()
        .report
        .as_mut()
        .unwrap();
    let version = ConfigVersion::forked(1, "drill").unwrap();
    (report.config.version, report.config.voters) = (version, [9].into());
    (report.serving, report.leader) = (serving, serving.then_some(9));
    if serving {
        (report.role, report.epoch) = (Role::Leader, version.epoch().try_into().unwrap());
    }
}

#[test]
fn membership_forced_by_another_cluster_is_recorded_only_after_a_local_server_adopts_it() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    for (other_serves, own_serves, has_adopted) in [
        (false, false, false),
        (false, true, false),
        (true, false, false),
        (true, true, false),
        (true, false, true),
    ] {
        let plan = plan_with(&mut world, 0, |observed| {
            force_9(observed, other_serves);
            let forced = observed.site.remote[&9].report.clone().unwrap().config;
            let own = observed.voter_mut(1).report.as_mut().unwrap();
            own.serving = own_serves;
            if has_adopted {
                own.config = forced;
                own.blocker.get_or_insert_default().reason = "conflict".to_owned();
            }
        });
        let case = format!("{other_serves} {own_serves} {has_adopted}");
        assert_eq!(plan.members.voters.contains(&9), has_adopted, "{case}");
        assert_eq!(plan.leader == Some(1), own_serves, "{case}");
        assert_eq!(plan.site.unwrap().status.fenced, has_adopted, "{case}");
    }
}

#[test]
fn config_epochs_of_two_forced_recoveries_from_one_state_are_recognized_as_diverged() {
    let at = |epoch: u64| ConfigVersion(epoch << 32);
    assert!(is_of_later_side(at(0x1_0041), at(0x1_0001)));
    assert!(!is_of_later_side(at(0x1_0004), at(0x1_0001)));
    assert!(!is_of_later_side(at(0x41), at(1)));
}

#[test]
fn removed_cluster_is_recorded_as_removed_and_its_forced_promotion_does_not_affect_the_primary() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    promote_apart(&mut world, "abandon=server.1");
    let version = world.zab().registry(1).unwrap().version;
    world.sites[0].spec().removed_sites.push("b".to_owned());
    world.rounds(5);
    let tombstone = Tombstone {
        site: "b".to_owned(),
        servers: (9..=15).collect(),
        version,
    };
    assert_eq!(
        world.zab().registry(1).unwrap().registry.removed,
        [tombstone]
    );
    world.zab().isolated.clear();
    world.rounds(10);
    check(&world.look(0), READY, "True Converged", "");
    assert_eq!(world.sites[1].degraded_reason(), "Yielded");
}

#[test]
fn list_of_removed_clusters_stays_at_its_size_limit_when_another_one_is_added() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    world.zab().isolate(1);
    world.sites[0].spec().removed_sites.push("b".to_owned());
    let plan = plan_with(&mut world, 0, |observed| {
        let registry = &mut observed.site.registry.as_mut().unwrap().registry;
        registry.removed = vec![Tombstone::default(); Tombstone::COUNT_MAX];
    });
    let removed = plan.site.unwrap().upkeep.unwrap().write.registry.removed;
    assert_eq!(
        (removed.len(), &*removed.last().unwrap().site),
        (Tombstone::COUNT_MAX, "b")
    );
}

#[test]
fn promotion_is_refused_while_another_standby_has_a_higher_zxid() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1), (Standby, 1)]);
    world.zab().isolate(1);
    assert!(world.zab().write());
    world.sites[0].fail_node(1);
    world.zab().isolated.clear();
    let refusal = promote(&mut world, "demo-voter-8", "abandon=server.1").unwrap();
    let entry = format!("server.17@{}", world.zab().report(17).unwrap().zxid_logged);
    assert!(
        refusal.ends_with(&format!("--abandon {entry}")),
        "{refusal}"
    );
    let abandon = format!("abandon=server.1,{entry}");
    assert_eq!(promote(&mut world, "demo-voter-8", &abandon), None);
    world.rounds(20);
    assert_eq!(world.sites[2].degraded_reason(), "HistoryConflict");
}

#[test]
fn old_primary_keeps_its_pods_and_diverged_writes_after_a_failover_until_the_loss_is_accepted() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 1)]);
    promote_apart(&mut world, "abandon=server.1,server.2,server.3");
    assert!(world.zab().write());
    let (pods, zxid) = world.with(|cluster, zab| {
        (
            Vec::from_iter(cluster.pods.values().map(|pod| pod.uid.clone())),
            zab.servers[&1].disk.zxid(),
        )
    });
    world.zab().isolated.clear();
    world.sites[0].spec().role = Standby;
    world.rounds(30);
    world.with(|cluster, zab| {
        assert!(cluster.pods.values().map(|pod| &pod.uid).eq(&pods));
        assert_eq!(zab.servers[&1].disk.zxid(), zxid);
    });
    check(
        &world.look(0),
        DEGRADED,
        "True HistoryConflict",
        "export-diff",
    );
    check(&world.look(1), DEGRADED, "False AsExpected", "");
    world.zab().accept_losses();
    world.settle();
}

#[test]
fn server_with_a_history_conflict_is_not_restarted_for_its_outdated_membership() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 2)]);
    promote_apart(&mut world, "abandon=server.1");
    for (blocker, is_restarted) in [("conflict", false), ("", true)] {
        let plan = plan_with(&mut world, 1, |observed| {
            let report = observed.voter_mut(10).report.as_mut().unwrap();
            (report.serving, report.leader, report.config.version) =
                (false, None, ConfigVersion(1));
            report.blocker.get_or_insert_default().reason = blocker.to_owned();
        });
        assert_eq!(plan.step.is_some(), is_restarted, "{:?}", plan.step);
    }
}

#[test]
fn primary_waiting_for_a_force_promoted_cluster_reports_degraded_and_keeps_its_membership() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    let plan = plan_with(&mut world, 0, |observed| {
        force_9(observed, false);
        let report = observed.voter_mut(1).report.as_mut().unwrap();
        report.serving = false;
        report.blocker.get_or_insert_default().reason = "awaiting-site".to_owned();
    });
    check(&plan, READY, "False AwaitingSite", "demo-voter-0 waits");
    check(&plan, DEGRADED, "True AwaitingSite", "");
    assert_eq!(plan.members.voters, [1].into());
}

#[test]
fn apache_primary_that_still_serves_after_a_standby_promotion_is_reported_as_split_brain() {
    let mut world = Harness::beside_apache(Standby, DYNAMIC);
    world.settle();
    world.zab().isolate(MACHINES);
    let zxid = world.zab().report(1).unwrap().zxid_logged;
    let abandon = "abandon=server.101,server.102,server.103";
    let request = format!("from=demo-voter-0 zxid={zxid} {abandon} at=1");
    world.sites[0].annotate(RECOVER_ANNOTATION, request);
    world.rounds(30);
    check(&world.look(0), DEGRADED, "False PeerTlsWaiting", "votes");
    world.zab().isolated.clear();
    world.rounds(3);
    check(&world.look(0), DEGRADED, "True SplitBrain", "server 10");
}
