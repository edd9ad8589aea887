//! Tests of the lease that lets one site at a time disrupt the ensemble, with operators that pause or crash at a chosen call.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_admin::site::{Lease, LeasedStep};
use quorate_crd::SiteRole::{Standby, Voter};
use quorate_crd::condition_type::{DEGRADED, DISRUPTION_SAFE};

use super::rules::{check, check_said, plan_with};
use super::world::{ACQUIRE, STEP};
use crate::ensemble::model::clock;
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::plan::Step;
use crate::ensemble::simulation::harness::Harness;
use crate::fixtures::volume;
use crate::quantity::Size;

/// Returns three sites with `replicas` voters each. The sites whose indexes are in `outdated` need a rolling restart.
fn stretched(replicas: i32, outdated: &[usize]) -> Harness {
    let mut world = Harness::founded(&[(Voter, replicas); 3]);
    for index in outdated {
        world.sites[*index].template += 1;
        world.reconcile(*index);
    }
    world
}

fn lease(world: &Harness) -> Option<Lease> {
    world.zab().registry(1).unwrap().registry.lease
}

fn terminating(world: &Harness) -> Vec<u8> {
    let mut ids = Vec::new();
    for site in &world.sites {
        let cluster = site.world.cluster();
        let pods = cluster
            .store
            .list("pods")
            .into_iter()
            .filter(|pod| pod.is_terminating());
        ids.extend(pods.map(|pod| cluster.pods[pod.name()].server_id));
    }
    ids
}

/// Lets a site's operator acquire the lease that the sites share, and crash before it executes its step.
fn crash_with_lease(world: &mut Harness, index: usize) {
    world.run_until(index, STEP);
    world.sites[index].kill_operator();
    assert_eq!(lease(world).unwrap().site, world.sites[index].spec().name);
}

#[test]
fn only_one_of_two_clusters_racing_for_the_lease_restarts_a_pod() {
    let mut world = stretched(1, &[0, 1]);
    world.run_until(0, ACQUIRE);
    world.run_until(1, ACQUIRE);
    assert!(world.reconcile(1).unwrap().step.is_some());
    assert!(world.reconcile(0).unwrap().step.is_some());
    assert_eq!(terminating(&world), [9]);
}

#[test]
fn only_voter_is_not_restarted_while_its_standby_is_down() {
    let mut world = Harness::founded(&[(Voter, 1), (Standby, 1)]);
    world.lose(1);
    world.sites[0].template += 1;
    world.rounds(5);
    check_said(&world.look(0), "waiting until site b answers");
    assert_eq!(world.sites[0].updated_pods(), 0);
    world.rebuild(1);
    world.settle();
    assert_eq!(world.sites[0].updated_pods(), 1);
}

#[test]
fn lease_is_held_until_the_restarted_pod_is_stable() {
    let mut world = stretched(1, &[0, 1]);
    world.reconcile(1);
    world.reconcile(1);
    let plan = world.look(0);
    check_said(
        &plan,
        "waiting for site b, which holds the site lease for the restart of server 9 of site b",
    );
    check(&plan, DISRUPTION_SAFE, "False NoVoterMayLeave", "server 9");
    assert_eq!(plan.site.unwrap().status.lease_holder.as_deref(), Some("b"));
    while !terminating(&world).is_empty() {
        world.pass(3);
    }
    check(&world.look(0), DEGRADED, "False AsExpected", "");
    world.pass(1);
    world.pass(1);
    check_said(
        &world.look(0),
        "until server 9 of site b (b-9.example) has run for 10 s",
    );
    world.pass(10);
    check_said(&world.look(0), "restarting demo-voter-0");
}

#[test]
fn crashed_lease_holder_blocks_other_clusters_and_reacquires_the_lease_on_return() {
    let mut world = stretched(1, &[0, 1]);
    crash_with_lease(&mut world, 1);
    world.pass(100_000);
    assert_eq!(world.look(0).step, None);
    let version = world.zab().registry(1).unwrap().version;
    world.reconcile(1);
    assert_eq!(world.zab().registry(1).unwrap().version, version + 1);
    assert_eq!(terminating(&world), [9]);
}

#[test]
fn lease_is_released_without_a_restart_if_its_holder_reverts_the_spec_or_is_suspended() {
    let changes: [fn(&mut Harness); 2] = [
        |world| world.sites[1].template -= 1,
        |world| world.sites[1].manifest.suspend = true,
    ];
    for change in changes {
        let mut world = stretched(1, &[1]);
        crash_with_lease(&mut world, 1);
        change(&mut world);
        world.reconcile(1);
        assert_eq!((lease(&world), terminating(&world)), (None, Vec::new()));
    }
}

#[test]
fn delayed_pod_deletion_is_skipped_if_the_server_has_restarted_in_the_meantime() {
    for (mutant, expected) in [
        (None, vec![1]),
        (Some(Mutant::TrustsObservedProcess), vec![1, 9]),
    ] {
        let mut world = stretched(1, &[0, 1]);
        world.mutant = mutant;
        world.run_until(1, STEP);
        world.zab().stop(9);
        (0..5).for_each(|_| world.pass(5));
        world.reconcile(0);
        world.reconcile(1);
        assert_eq!(terminating(&world), expected);
        assert_eq!(world.zab().journal.violation.is_some(), mutant.is_some());
    }
}

#[test]
fn removing_a_lost_cluster_that_holds_the_lease_drops_its_voters_and_frees_the_lease() {
    let mut world = stretched(2, &[2]);
    crash_with_lease(&mut world, 2);
    world.lose(2);
    world.rounds(10);
    assert!(matches!(
        lease(&world).unwrap().step,
        LeasedStep::Restart { .. }
    ));
    world.sites[0].spec().removed_sites.push("c".to_owned());
    world.settle();
    assert_eq!((world.voters(), lease(&world)), (vec![1, 2, 9, 10], None));
    let sites = world.zab().registry(1).unwrap().registry.sites;
    assert_eq!(sites.keys().collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn non_voter_restarts_without_the_lease_but_not_while_it_is_being_made_a_voter() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 1)]);
    for index in [0, 1] {
        world.sites[index].template += 1;
        world.reconcile(index);
    }
    crash_with_lease(&mut world, 0);
    world.reconcile(1);
    assert_eq!(terminating(&world), [9]);
    assert_eq!(lease(&world).unwrap().site, "a");
    world.settle();

    world.sites[1].spec().role = Voter;
    crash_with_lease(&mut world, 1);
    world.sites[1].template += 1;
    world.run_until(1, ACQUIRE);
    let plan = world.look(1);
    check_said(&plan, "waiting until this site's previous step is complete");
    // The first reconcile releases the lease that the sites share, and the second writes the new pod template.
    world.reconcile(1);
    world.reconcile(1);
    assert!(matches!(
        world.look(1).step,
        Some(Step::Restart { server_id: 9, .. })
    ));
}

#[test]
fn outdated_voter_is_restarted_without_a_quorum_only_if_it_cannot_start() {
    let mut world = stretched(1, &[1]);
    world.zab().isolate(1);
    world.pass(300);
    check_said(&world.look(1), "waiting for a leader");
    world
        .site(1)
        .cluster()
        .broken_images
        .insert("quorate:0".to_owned());
    world.zab().stop(9);
    world.pass(1);
    check_said(&world.look(1), "restarting demo-voter-8");
}

#[test]
fn voter_outside_the_quorum_is_restarted_without_the_lease() {
    let mut world = stretched(2, &[1]);
    world.sites[1].fail_node(9);
    (0..2).for_each(|_| world.pass(3));
    let plan = world.look(1);
    check_said(&plan, "restarting demo-voter-8");
    let guard = plan.site.unwrap().guard;
    assert_eq!(guard.acquire, None);
    assert!(
        !guard
            .expected
            .unwrap()
            .matches(world.zab().report(10).as_ref())
    );
}

#[test]
fn pod_restart_for_a_volume_resize_waits_while_another_cluster_holds_the_lease() {
    let mut world = stretched(1, &[]);
    world.pass(500);
    let since = clock();
    world.pass(500);
    let resizing = |world: &mut Harness| {
        let mut volume = volume(&world.sites[1].ensemble(), 9);
        plan_with(world, 1, |observed| {
            volume.capacity = Size::parse(&Quantity("500Mi".to_owned()));
            volume.resize_pending_since = Some(since);
            observed.volumes.insert(9, volume);
        })
    };
    world.sites[0].template += 1;
    let plan = resizing(&mut world);
    check_said(&plan, "so that the file system on its volume can grow");
    let acquire = plan.site.unwrap().guard.acquire.unwrap();
    assert_eq!(acquire.write.registry.lease.unwrap().site, "b");
    world.reconcile(0);
    crash_with_lease(&mut world, 0);
    let plan = resizing(&mut world);
    check_said(&plan, "waiting for site a, which holds the site lease");
}

#[test]
fn concurrent_rollouts_in_three_clusters_update_every_pod() {
    let mut world = stretched(2, &[0, 1, 2]);
    world.settle();
    assert!(world.sites.iter().all(|site| site.updated_pods() == 2));
}

#[test]
fn rollout_of_a_broken_image_in_a_standby_cluster_stops_after_one_pod() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 3)]);
    world.sites[1].template = 1;
    world.sites[1].break_image();
    world.rounds(30);
    assert_eq!(world.sites[1].updated_pods(), 1);
}
