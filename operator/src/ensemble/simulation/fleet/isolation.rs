//! Tests that ensembles and their tenants converge as fast beside a troubled ensemble as without it.

use quorate_crd::fixtures::tenant;
use serde_json::{Value, json};

use super::{Fleet, NEW};
use crate::ensemble::model::store::merge;
use crate::ensemble::model::tenants::TENANTS;
use crate::ensemble::simulation::seeds::check_walks;
use crate::ensemble::validate::upgrade_rules::UpgradeRules;
use crate::seeded_rng::SeededRng;

/// The index of the troubled ensemble. It is reconciled first, so it would take each turn that it can.
const TROUBLED: usize = 2;

const TROUBLES: [fn(&Fleet); 9] = [
    |fleet| fleet.worlds[TROUBLED].cluster().dropped_calls = Some(0),
    |fleet| fleet.worlds[TROUBLED].with(|cluster, zab| cluster.fail_node(zab, 1)),
    |fleet| {
        fleet.worlds[TROUBLED]
            .with(|cluster, zab| (1..=3).for_each(|id| cluster.fail_node(zab, id)))
    },
    |fleet| {
        fleet.worlds[TROUBLED].with(|cluster, zab| {
            zab.server(1).disk.ensemble_id = Some("another".to_owned());
            cluster.crash(zab, 1);
        });
    },
    |fleet| fleet.edit(TROUBLED, &json!({"spec": {"updates": {"paused": true}}})),
    |fleet| {
        let window = json!({"days": ["Monday"], "start": "00:00", "duration": "10m"});
        fleet.edit(
            TROUBLED,
            &json!({"spec": {"updates": {"windows": [window]}}}),
        );
    },
    |fleet| fleet.edit(TROUBLED, &json!({"spec": {"config": {"dataDir": "/tmp"}}})),
    |fleet| fleet.edit(TROUBLED, &json!({"spec": {"config": {"tickTime": "soon"}}})),
    |fleet| fleet.edit(TROUBLED, &json!({"spec": {"suspend": true}})),
];

impl Fleet {
    fn create_tenant(&self, index: usize, name: &str) {
        let mut object = json!(tenant(name));
        object["metadata"] = json!({});
        assert!(
            self.worlds[index]
                .cluster()
                .create_admitted(TENANTS, name, object)
        );
    }

    fn are_tenants_ready(&self, index: usize) -> bool {
        let is_ready = |tenant: &Value| {
            let status = &tenant["status"];
            status["conditions"][0]["status"] == "True"
                && status["observedGeneration"] == tenant["metadata"]["generation"]
        };
        self.worlds[index]
            .cluster()
            .store
            .all(TENANTS)
            .all(is_ready)
    }

    fn revoke(&self, index: usize, name: &str) {
        let login =
            json!({"spec": {"login": {"passwordGeneration": 5, "acceptPreviousPasswords": false}}});
        (self.worlds[index].cluster().store).change(TENANTS, name, |object| merge(object, &login));
    }
}

/// Returns the rounds that the healthy ensembles take for their tenants and for an upgrade, and the fleet.
fn run(seed: u64, trouble: Option<fn(&Fleet)>) -> ([u32; 2], Fleet) {
    let mut dice = SeededRng::new(seed);
    let mut voters = Vec::from_iter((0..TROUBLED).map(|_| dice.of(&[1, 3]).unwrap()));
    voters.extend(trouble.map(|_| 3));
    let mut fleet = Fleet::new(&voters);
    for index in 0..voters.len() {
        (0..3).for_each(|number| fleet.create_tenant(index, &format!("old-{number}")));
    }
    fleet.wait(4);
    trouble.inspect(|trouble| trouble(&fleet));
    fleet.wait(dice.of(&[2, 10, 40]).unwrap());
    for index in 0..voters.len() {
        fleet.create_tenant(index, "new");
        fleet.revoke(index, "old-0");
    }
    let for_tenants =
        fleet.until(|fleet| (0..TROUBLED).all(|index| fleet.are_tenants_ready(index)));
    let rules = UpgradeRules {
        concurrency: dice.of(&[1, 2]).unwrap().try_into().unwrap(),
        ..UpgradeRules::default()
    };
    fleet.install(NEW, &rules);
    let for_upgrade = fleet.until(|fleet| (0..TROUBLED).all(|index| fleet.is_done(index, NEW)));
    ([for_tenants, for_upgrade], fleet)
}

#[test]
fn random_walks_of_a_fleet_are_as_fast_beside_a_troubled_ensemble_as_without_it() {
    check_walks(18, |seed| {
        let trouble = TROUBLES[usize::try_from(seed).unwrap() % TROUBLES.len()];
        let ((alone, _), (beside, fleet)) = (run(seed, None), run(seed, Some(trouble)));
        let state = fleet.state(TROUBLED);
        match beside == alone && state == "Skipped" && fleet.most_dropped_calls <= 1 {
            true => Ok(()),
            false => Err(format!(
                "{}\n{beside:?} rounds instead of {alone:?}, with the state {state} and {} unanswered calls in a pass",
                fleet.describe(),
                fleet.most_dropped_calls
            )),
        }
    });
}

#[test]
fn tenant_of_an_unreachable_ensemble_is_not_ready_until_its_change_is_in_force() {
    let mut fleet = Fleet::new(&[1]);
    fleet.create_tenant(0, "solr");
    fleet.until(|fleet| fleet.are_tenants_ready(0));
    fleet.worlds[0].cluster().dropped_calls = Some(0);
    fleet.revoke(0, "solr");
    fleet.wait(1);
    let tenant = fleet.worlds[0].cluster().store.list(TENANTS).remove(0);
    assert_eq!(tenant["status"]["conditions"][0]["status"], "Unknown");
    fleet.worlds[0].cluster().dropped_calls = None;
    assert!(fleet.until(|fleet| fleet.are_tenants_ready(0)) <= 3);
}

#[test]
fn ensemble_that_gets_into_trouble_during_its_turn_gives_it_up() {
    for trouble in [
        TROUBLES[0],
        TROUBLES[1],
        TROUBLES[4],
        TROUBLES[6],
        TROUBLES[8],
    ] {
        let mut fleet = Fleet::new(&[1, 1, 3]);
        fleet.install(NEW, &UpgradeRules::default());
        fleet.until(|fleet| fleet.count(TROUBLED, NEW) > 0);
        trouble(&fleet);
        fleet.until(|fleet| (0..TROUBLED).all(|index| fleet.is_done(index, NEW)));
        assert_eq!(fleet.state(TROUBLED), "Skipped");
    }
}
