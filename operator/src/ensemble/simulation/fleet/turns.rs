//! Tests the order, the concurrency and the brake of a fleet's upgrade.

use std::collections::BTreeSet;

use serde_json::json;

use super::{BROKEN, Fleet, NEW, OLD};
use crate::ensemble::lag_poll::next_turn;
use crate::ensemble::model::admission::refusal;
use crate::ensemble::simulation::seeds::check_walks;
use crate::ensemble::validate::upgrade_rules::UpgradeRules;
use crate::fixtures::backup;
use crate::seeded_rng::SeededRng;

fn rules(first: &[usize], concurrency: usize) -> UpgradeRules {
    UpgradeRules {
        first: Vec::from_iter(
            first
                .iter()
                .map(|index| format!("team-{index}").parse().unwrap()),
        ),
        concurrency: concurrency.try_into().unwrap(),
        paused: false,
    }
}

/// Lets a team change its ensemble, or a drain evict a pod of one that has not begun its upgrade.
fn disturb(fleet: &Fleet, dice: &mut SeededRng, index: usize) {
    let word = format!("round-{}", fleet.rounds);
    match dice.below(4) {
        0 => fleet.edit(index, &json!({"spec": {"tenants": {"namespaces": [word]}}})),
        1 => fleet.edit(
            index,
            &json!({"metadata": {"annotations": {"quorate.dev/restartedAt": word}}}),
        ),
        2 => fleet.edit(
            index,
            &json!({"spec": {"voters": {"template": {"labels": {"edit": word}}}}}),
        ),
        _ if fleet.state(index) == "Waiting" => {
            fleet.worlds[index]
                .cluster()
                .delete_as_user("pods", "demo-voter-0", "Background");
        }
        _ => {}
    }
}

/// Upgrades a fleet while teams edit their ensembles and the operator is replaced. Then repairs a broken image.
fn walk(seed: u64) -> Result<(), String> {
    let mut dice = SeededRng::new(seed);
    let mirrored = dice
        .of(&[None, None, Some("pods"), Some("statefulsets")])
        .unwrap();
    let mut fleet = Fleet::with_mirror(&[(); 4].map(|()| dice.of(&[1, 3]).unwrap()), mirrored);
    let (all, image) = ([0, 1, 2, 3], dice.of(&[NEW, BROKEN]).unwrap());
    let first = dice.of(&[&[][..], &[1], &[2, 0]]).unwrap();
    let concurrency = dice.of(&[1, 1, 2]).unwrap();
    let rank = |index: usize| {
        first
            .iter()
            .position(|chosen| *chosen == index)
            .unwrap_or(first.len())
    };
    let (mut rules, mut reached) = (rules(first, concurrency), BTreeSet::new());
    fleet.install(image, &rules);
    for _ in 0..80 {
        let index = dice.of(&all).unwrap();
        match dice.below(100) {
            0..12 => disturb(&fleet, &mut dice, index),
            12..18 => {
                rules.paused = dice.percent(25);
                fleet.install(image, &rules);
            }
            _ => {}
        }
        fleet.round_in(&[(0..4).map(|offset| (index + offset) % 4).collect()]);
        reached.extend(
            all.into_iter()
                .filter(|index| fleet.count(*index, image) > 0),
        );
        let is_early = |index: &usize| {
            all.iter().any(|other| {
                rank(*other) < rank(*index) && (image == BROKEN || fleet.count(*other, OLD) > 0)
            })
        };
        let is_restarting = |index: &&usize| fleet.state(**index) == "Rolling";
        let failure = if reached.iter().any(is_early) {
            "an ensemble goes before its turn"
        } else if all.iter().filter(is_restarting).count() > concurrency {
            "too many ensembles roll at once"
        } else if image == BROKEN && reached.len() > concurrency {
            "the broken image reaches too many ensembles"
        } else {
            continue;
        };
        return Err(format!("{}\n{failure}: {reached:?}", fleet.describe()));
    }
    let last = match image {
        BROKEN => dice.of(&[OLD, NEW]).unwrap(),
        good => good,
    };
    rules.paused = false;
    fleet.install(last, &rules);
    fleet.until(|fleet| all.iter().all(|index| fleet.is_done(*index, last)));
    Ok(())
}

#[test]
fn random_walks_of_a_fleet_keep_the_order_of_an_upgrade_and_stop_a_broken_image() {
    check_walks(20, walk);
}

#[test]
fn waiting_ensemble_is_ready_and_rolls_out_its_own_changes_on_its_image() {
    [None, Some("pods"), Some("statefulsets")]
        .into_iter()
        .for_each(change_while_waiting);
}

fn change_while_waiting(mirrored: Option<&'static str>) {
    let mut fleet = Fleet::with_mirror(&[3, 1], mirrored);
    let before = fleet.worlds[0].cluster().pod_uids();
    fleet.install(BROKEN, &rules(&[1], 1));
    fleet.until(|fleet| fleet.state(1) == "Failed");
    assert_eq!(fleet.worlds[0].cluster().pod_uids(), before);
    fleet.edit(
        0,
        &json!({"spec": {"voters": {"template": {"labels": {"team": "shop"}}}}}),
    );
    fleet.until(|fleet| {
        let cluster = fleet.worlds[0].cluster();
        cluster.is_ready() && cluster.pod_uids().is_disjoint(&before)
    });
    assert!(fleet.runs(0, OLD));
    let progressing = fleet.worlds[0].cluster().condition("Progressing").clone();
    assert_eq!(progressing["reason"], "WaitingForTurn");
    assert!(
        progressing["message"]
            .to_string()
            .contains("failed in team-1/demo")
    );
}

#[test]
fn pause_lets_an_ensemble_finish_and_no_other_begin() {
    let mut fleet = Fleet::new(&[1, 3]);
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.count(1, NEW) == 1);
    fleet.install(
        NEW,
        &UpgradeRules {
            paused: true,
            ..rules(&[], 1)
        },
    );
    fleet.until(|fleet| fleet.is_done(1, NEW));
    fleet.wait(10);
    assert!(fleet.runs(0, OLD) && fleet.worlds[0].cluster().is_ready());
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.is_done(0, NEW));
}

#[test]
fn crashing_pod_gives_no_healthy_server_an_image_outside_of_a_turn() {
    let observers = json!({"replicas": 1, "zones": [{"name": "a"}]});
    for crashing in ["demo-backup-0", "demo-voter-0"] {
        let mut fleet = Fleet::new(&[3]);
        fleet.edit(
            0,
            &json!({"spec": {"backup": backup(), "observers": observers}}),
        );
        fleet.wait(10);
        fleet.worlds[0].with(|cluster, zab| {
            let id = cluster.pods[crashing].server_id;
            zab.server(id).disk.ensemble_id = Some("another".to_owned());
            cluster.crash(zab, id);
        });
        fleet.wait(3);
        let mut healthy = fleet.worlds[0].cluster().pod_uids();
        healthy.remove(&fleet.worlds[0].cluster().pods[crashing].uid);
        fleet.install(BROKEN, &rules(&[], 1));
        fleet.wait(40);
        assert!(
            healthy.is_subset(&fleet.worlds[0].cluster().pod_uids()),
            "{}",
            fleet.describe()
        );
    }
}

#[test]
fn corrected_image_goes_ahead_although_the_ensemble_that_failed_is_stopped() {
    let mut fleet = Fleet::new(&[1, 3]);
    fleet.install(BROKEN, &rules(&[], 1));
    fleet.until(|fleet| fleet.state(1) == "Failed");
    fleet.edit(1, &json!({"spec": {"stopped": true}}));
    fleet.wait(10);
    assert!(fleet.runs(0, OLD));
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.is_done(0, NEW));
}

#[test]
fn bad_edit_after_a_voter_has_served_with_the_image_does_not_stop_the_fleet() {
    let mut fleet = Fleet::new(&[1, 3]);
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.count(1, NEW) == 2);
    fleet.worlds[1]
        .cluster()
        .broken_images
        .insert(NEW.to_owned());
    fleet.edit(
        1,
        &json!({"spec": {"voters": {"template": {"labels": {"edit": "bad"}}}}}),
    );
    fleet.until(|fleet| fleet.is_done(0, NEW));
    assert_eq!(
        fleet.worlds[1].cluster().condition("Degraded")["reason"],
        "VoterCrashing"
    );
}

#[test]
fn chosen_ensemble_is_not_skipped_and_the_next_one_is_woken_when_it_is_done() {
    let mut fleet = Fleet::new(&[1, 1]);
    fleet.edit(0, &json!({"spec": {"updates": {"paused": true}}}));
    fleet.install(NEW, &rules(&[0], 1));
    fleet.wait(10);
    assert!(
        fleet
            .status(1, "/upgrade/message")
            .contains("team-0/demo, which goes first")
    );
    assert_eq!(next_turn(&fleet.operator, None), None);
    fleet.edit(0, &json!({"spec": {"updates": null}}));
    fleet.until(|fleet| fleet.is_done(0, NEW));
    let woken = next_turn(&fleet.operator, None).and_then(|object| object.namespace);
    assert_eq!(woken.as_deref(), Some("team-1"));
    assert_eq!(next_turn(&fleet.operator, None), None);
}

#[test]
fn failure_that_a_team_works_around_stops_the_fleet_until_another_ensemble_runs_the_image() {
    let mut fleet = Fleet::new(&[1, 1, 1]);
    fleet.worlds[2]
        .cluster()
        .broken_images
        .insert(NEW.to_owned());
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.state(2) == "Failed");
    fleet.edit(2, &json!({"spec": {"image": OLD}}));
    fleet.install(NEW, &rules(&[], 1));
    fleet.wait(30);
    assert!((0..3).all(|index| fleet.runs(index, OLD) && fleet.worlds[index].cluster().is_ready()));
    fleet.edit(1, &json!({"spec": {"image": NEW}}));
    fleet.until(|fleet| fleet.is_done(0, NEW));
}

#[test]
fn removing_a_broken_image_from_the_spec_repairs_an_ensemble_that_waits() {
    let mut fleet = Fleet::new(&[3]);
    fleet.install(
        NEW,
        &UpgradeRules {
            paused: true,
            ..rules(&[], 1)
        },
    );
    fleet.edit(0, &json!({"spec": {"image": BROKEN}}));
    fleet.until(|fleet| fleet.count(0, BROKEN) == 1);
    fleet.edit(0, &json!({"spec": {"image": null}}));
    fleet.until(|fleet| fleet.runs(0, OLD) && fleet.worlds[0].cluster().is_ready());
}

#[test]
fn rollback_repairs_ensembles_whose_image_crashes_after_the_upgrade() {
    let mut fleet = Fleet::new(&[3, 1]);
    fleet.install(NEW, &rules(&[1], 1));
    fleet.until(|fleet| (0..2).all(|index| fleet.is_done(index, NEW)));
    for world in &fleet.worlds {
        world.cluster().broken_images.insert(NEW.to_owned());
        world.with(|cluster, zab| cluster.crash(zab, 1));
    }
    fleet.wait(3);
    fleet.install(OLD, &rules(&[1], 1));
    fleet.until(|fleet| (0..2).all(|index| fleet.is_done(index, OLD)));
}

#[test]
fn outdated_default_image_stops_at_the_first_ensemble() {
    let mut fleet = Fleet::new(&[3, 3]);
    for world in &fleet.worlds {
        (world.cluster().outdated_images).insert(NEW.to_owned(), "0.3.0".to_owned());
    }
    fleet.install(NEW, &rules(&[], 1));
    fleet.wait(60);
    assert_eq!([fleet.count(0, NEW), fleet.count(1, NEW)], [0, 1]);
    fleet.install(OLD, &rules(&[], 1));
    fleet.until(|fleet| (0..2).all(|index| fleet.is_done(index, OLD)));
}

#[test]
fn ensemble_whose_policy_refuses_the_image_stays_skipped_until_that_ends() {
    let mut fleet = Fleet::new(&[1, 3]);
    fleet.worlds[1].cluster().admission.refuses = Some(|call, body| {
        let is_new = call.resource == "pods" && body["spec"]["containers"][0]["image"] == NEW;
        is_new.then(|| refusal(403, "Forbidden", "the image is not signed", &[]))
    });
    fleet.install(NEW, &rules(&[], 1));
    fleet.until(|fleet| fleet.is_done(0, NEW));
    for _ in 0..20 {
        fleet.wait(1);
        assert_eq!(
            (fleet.state(1).as_str(), fleet.count(1, OLD)),
            ("Skipped", 3)
        );
    }
    fleet.worlds[1].cluster().admission.refuses = None;
    fleet.until(|fleet| fleet.is_done(1, NEW));
}
