//! Simulations with a neighbouring ensemble at reused addresses, and with a server that has copied a voter's id.

use serde_json::json;

use super::tests::{converged, settle};
use super::{Action, EVENTS, Theme, Walk, edits};
use crate::ensemble::model::store::text;
use crate::ensemble::model::zab::strangers::COPY_ADDRESS;
use crate::ensemble::simulation::seeds::check_walks;
use crate::fixtures::backup;

const ALL: &[Action] = &[reuse_addresses, reuse_addresses, toggle_copy, toggle_copy];

/// Returns a converged ensemble with observers and a backup. `is_previous` selects the servers of the previous release.
fn ensemble(seed: u64, mut is_previous: impl FnMut(&mut Walk) -> bool) -> Walk {
    let mut walk = converged(seed, None);
    let previous = (1..=u8::MAX).filter(|_| is_previous(&mut walk)).collect();
    walk.world.zab().strangers.previous_release = previous;
    walk.edit(&json!({"backup": backup(), "observers": {"replicas": 2, "zones": [{"name": "a"}]}}));
    settle(&mut walk);
    walk
}

/// Replaces the pod `name` by one without data.
fn empty(walk: &Walk, name: &str) {
    walk.world.with(|cluster, zab| {
        let id = cluster.pods[name].server_id;
        zab.journal.record(format!("{name} starts without data"));
        if *name == cluster.pod_of(id) {
            return cluster.lose_volume(zab, id);
        }
        cluster.lose_pod(zab, name);
        zab.erase(id);
    });
}

/// Starts an empty server in the pod `name` while names are stale.
fn mislead(walk: &mut Walk, name: &str) {
    walk.world.zab().strangers.has_stale_names = true;
    empty(walk, name);
    walk.rounds(2);
    walk.world.zab().strangers.has_stale_names = false;
}

fn reuse_addresses(walk: &mut Walk) {
    let pods = walk.world.with(|cluster, zab| {
        let pods = cluster.pods.iter().filter(|(_, pod)| {
            let id = pod.server_id;
            !cluster.nodes_down.contains(&id)
                && (!zab.config().voters.contains(&id) || zab.may_lose(id))
        });
        Vec::from_iter(pods.map(|(name, _)| name.clone()))
    });
    if let Some(name) = walk.pick(pods) {
        mislead(walk, &name);
    }
}

fn toggle_copy(walk: &mut Walk) {
    let id = walk.pick(walk.world.voters());
    walk.world.with(|cluster, zab| {
        if zab.strangers.copied_id.take().is_none() {
            zab.strangers.copied_id = id;
            id.into_iter().for_each(|id| cluster.crash(zab, id));
        }
    });
}

fn misled_pods(walk: &Walk) -> Vec<String> {
    walk.world.with(|cluster, zab| {
        let has_joined = |id| {
            zab.servers
                .get(id)
                .is_some_and(|server| server.disk.has_neighbours_data)
        };
        let pods = cluster
            .pods
            .iter()
            .filter(|(_, pod)| has_joined(&pod.server_id));
        pods.map(|(name, _)| name.clone()).collect()
    })
}

#[test]
fn random_walks_with_strangers_count_only_own_servers() {
    check_walks(30, |seed| {
        let mut walk = ensemble(seed, |walk| walk.chance(70));
        let actions = [
            ALL,
            ALL,
            &walk.choose_actions(Theme::Faults),
            &[edits::scale_observers],
        ]
        .concat();
        let outcome = (0..EVENTS).try_for_each(|_| {
            walk.event(&actions);
            walk.world.check()
        });
        walk.world.with(|_, zab| {
            zab.strangers.copied_id = None;
            let misled = zab
                .servers
                .iter()
                .filter(|(_, server)| server.disk.has_neighbours_data);
            Vec::from_iter(misled.map(|(id, _)| *id))
                .into_iter()
                .for_each(|id| zab.erase(id));
        });
        outcome
            .and_then(|()| walk.settle())
            .map_err(|failure| walk.world.explain(&failure))
    });
}

/// Asserts that the condition `kind` has `status`, and a message with all `words`.
#[track_caller]
fn assert_condition(walk: &Walk, kind: &str, status: &str, words: &[&str]) {
    let found = walk.world.cluster().condition(kind).clone();
    let has_words = words
        .iter()
        .all(|word| text(&found, "/message").contains(word));
    let is_right = found["status"] == status && has_words && walk.world.check().is_ok();
    assert!(
        is_right,
        "{}",
        walk.world
            .explain(&format!("{kind}: {found}, {:?}", walk.world.check()))
    );
}

fn pods(walk: &Walk) -> Vec<String> {
    walk.world.cluster().pods.keys().cloned().collect()
}

#[test]
fn pod_that_has_joined_the_neighbour_is_reported_until_its_data_is_deleted() {
    let mut walk = ensemble(1, |_| true);
    for name in pods(&walk) {
        mislead(&mut walk, &name);
        walk.rounds(2);
        assert_eq!(misled_pods(&walk), [name.as_str()]);
        let words = ["another ensemble", &format!("kubectl delete pod {name} ")];
        if name.contains("backup") {
            assert_condition(&walk, "BackupHealthy", "False", &words);
        } else {
            assert_condition(&walk, "Degraded", "True", &words);
            assert_condition(&walk, "Ready", "False", &[&name, "another ensemble"]);
        }
        if name.contains("voter") {
            assert_condition(
                &walk,
                "DisruptionSafe",
                "False",
                &[&name, "another ensemble"],
            );
        }
        assert_condition(&walk, "QuorumAvailable", "True", &[]);
        empty(&walk, &name);
        settle(&mut walk);
    }
}

#[test]
fn neighbours_members_are_not_recorded_while_the_ensemble_has_no_leader() {
    let mut walk = ensemble(1, |_| true);
    mislead(&mut walk, "demo-voter-2");
    for id in [1, 2] {
        walk.world.with(|cluster, zab| cluster.fail_node(zab, id));
    }
    walk.rounds(3);
    assert_condition(
        &walk,
        "QuorumAvailable",
        "False",
        &["demo-voter-2 serves the data of another ensemble"],
    );
}

#[test]
fn servers_of_the_current_release_stay_in_their_ensemble() {
    let mut walk = ensemble(1, |_| false);
    for name in pods(&walk) {
        mislead(&mut walk, &name);
        settle(&mut walk);
    }
    assert!(!walk.world.zab().strangers.has_got_in);
}

#[test]
fn stranger_with_a_voters_id_is_not_counted_and_is_named() {
    for (id, is_previous) in (1..=3).flat_map(|id| [(id, false), (id, true)]) {
        let mut walk = ensemble(1, |_| is_previous);
        walk.world.with(|cluster, zab| {
            zab.strangers.copied_id = Some(id);
            cluster.crash(zab, id);
            (0..2).for_each(|_| zab.step(100));
        });
        walk.round();
        let address = COPY_ADDRESS.to_string();
        let words = ["another process", if is_previous { "" } else { &address }];
        for (rounds, words) in [(0, &[][..]), (11, &words)] {
            walk.rounds(rounds);
            for kind in ["DisruptionSafe", "NodeFaultTolerant", "ZoneFaultTolerant"] {
                assert_condition(&walk, kind, "False", words);
            }
        }
        assert_condition(&walk, "Degraded", "True", &words);
        walk.world.zab().strangers.copied_id = None;
        settle(&mut walk);
    }
}
