//! Random walks in which the backup pod is sometimes down. `model/backup.rs` checks `BackupHealthy` after each reconcile.

use serde_json::json;

use super::{Action, EVENTS, Theme, Walk};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::simulation::seeds::{check_caught, check_walks};
use crate::fixtures::backup;

const ALL: &[Action] = &[
    keep_pod_away,
    keep_pod_away,
    keep_pod_away,
    toggle_store,
    wait_long,
];

/// An injected bug: the backup agent does not report gaps in the backup.
#[derive(Clone, Copy, Debug)]
struct HidesGaps;

/// Takes the node of the backup pod down for `seconds`, during which a client writes.
fn absence(walk: &mut Walk, seconds: i64, purges: bool) {
    let (name, Some(id)) = walk.world.cluster().backup_pod() else {
        return;
    };
    let event = format!("{name} is away for {seconds} s; the voters purge: {purges}");
    walk.world.record(event);
    walk.world.with(|cluster, zab| {
        cluster.fail_node(zab, id);
        zab.write();
    });
    walk.round();
    walk.world.pass(seconds);
    if purges {
        walk.world.with(Cluster::purge_logs);
    }
    walk.round();
    walk.world.cluster().nodes_down.remove(&id);
}

fn keep_pod_away(walk: &mut Walk) {
    let (seconds, purges) = (walk.pick([5, 100, 400]).unwrap(), walk.chance(50));
    absence(walk, seconds, purges);
}

fn toggle_store(walk: &mut Walk) {
    let is_down = walk.chance(40);
    walk.world.record(format!("the store is down: {is_down}"));
    walk.world.cluster().backup.is_store_down = is_down;
}

fn wait_long(walk: &mut Walk) {
    walk.world.record("an hour passes");
    walk.world.pass(3600);
    walk.round();
}

fn walk(seed: u64, bug: Option<HidesGaps>) -> Result<(), String> {
    let mut walk = Walk::new(seed, Cluster::new(3), None);
    walk.world.cluster().backup.hides_gaps = bug.is_some();
    walk.edit(&json!({"backup": backup()}));
    walk.rounds(6);
    let actions = [ALL, ALL, &walk.choose_actions(Theme::Faults)].concat();
    let outcome = (0..EVENTS).try_for_each(|_| {
        walk.event(&actions);
        walk.world.check()
    });
    walk.world.cluster().backup.is_store_down = false;
    outcome
        .and_then(|()| walk.settle())
        .map_err(|failure| walk.world.explain(&failure))
}

#[test]
fn random_walks_with_an_absent_backup_pod_claim_no_missing_write() {
    check_walks(30, |seed| walk(seed, None));
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_that_conceal_a_gap_in_the_backup() {
    check_caught(HidesGaps, "is lost", 0, walk);
}

#[test]
fn each_gap_is_reported_for_an_hour_and_an_absence_without_one_is_not() {
    let mut walk = Walk::new(1, Cluster::new(3), None);
    walk.edit(&json!({"backup": backup()}));
    let reason_after = |walk: &mut Walk| {
        walk.rounds(6);
        walk.world.check().unwrap();
        walk.world.cluster().condition("BackupHealthy")["reason"].clone()
    };
    assert_eq!(reason_after(&mut walk), "UpToDate");
    absence(&mut walk, 400, false);
    assert_eq!(reason_after(&mut walk), "UpToDate");
    for _ in 0..2 {
        absence(&mut walk, 400, true);
        assert_eq!(reason_after(&mut walk), "BackupGap");
        wait_long(&mut walk);
        assert_eq!(reason_after(&mut walk), "UpToDate");
    }
}
