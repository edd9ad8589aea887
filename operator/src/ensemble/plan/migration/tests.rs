//! Randomized tests of the migration planner on a simulated ensemble. The requested stage changes at any time, steps
//! are lost or delayed, and servers crash and lose their disks.

mod hazards;
mod repairs;
mod tables;
mod tls;

use std::collections::BTreeMap;

use quorate_admin::Role;
use quorate_crd::condition_type;

use super::*;
use crate::ensemble::observe::{OldPod, OldSet};
use crate::ensemble::plan::tests::condition;
use crate::ensemble::simulation::seeds::sample;
use crate::fixtures::{healthy, now, seconds_ago, valid_from_ensemble};
use crate::members::{ConfigVersion, OldReport, ReportedMigration};
use crate::seeded_rng::SeededRng;

const SEEDS: u64 = 60;

const STAGES: [MigrationStage; 2] = [MigrationStage::Follow, MigrationStage::Switch];

/// The in-memory and on-disk state of a simulated Quorate server.
#[derive(Clone, Debug, Default)]
struct NewServer {
    instance_id: u32,
    is_down: bool,
    votes: bool,
    votes_on_disk: bool,
    generation: i64,
    released: Option<i64>,
}

impl NewServer {
    fn restart(&mut self) {
        *self = Self {
            instance_id: self.instance_id + 1,
            votes: self.votes_on_disk,
            votes_on_disk: self.votes_on_disk,
            ..Self::default()
        };
    }
}

struct World {
    ensemble: ValidatedEnsemble,
    set: OldSet,
    /// The old pods by server id. The value is true while the pod is terminating.
    old: BTreeMap<u8, bool>,
    new: BTreeMap<u8, NewServer>,
    /// The server ids whose old (Apache) server has stale data, because its replacement has voted under the same id and has not
    /// given the vote back.
    outdated: BTreeSet<u8>,
    leader: u8,
    is_finished: bool,
}

impl World {
    fn new(voters: u8, leader: u8) -> Self {
        let ids = 1..=voters;
        Self {
            ensemble: valid_from_ensemble(voters.into()),
            set: OldSet {
                service: "zookeeper-headless".to_owned(),
                ids: ids.clone().collect(),
                is_authorized: true,
                ..OldSet::default()
            },
            old: ids.clone().map(|id| (id, false)).collect(),
            new: ids.map(|id| (id, NewServer::default())).collect(),
            outdated: BTreeSet::new(),
            leader,
            is_finished: false,
        }
    }

    fn spec(&mut self) -> &mut MigrationSpec {
        self.ensemble.migration.as_mut().unwrap()
    }

    fn want(&mut self, stage: MigrationStage) {
        self.spec().stage = stage;
        self.ensemble.generation = self.ensemble.generation.map(|n| n + 1);
    }

    fn has_voter(&self, id: u8) -> bool {
        let new = &self.new[&id];
        self.old.get(&id) == Some(&false) || (new.votes && new.votes_on_disk && !new.is_down)
    }

    fn absent(&self) -> usize {
        self.new.keys().filter(|id| !self.has_voter(**id)).count()
    }

    fn observe(&self) -> Observed {
        let mut observed = healthy(&self.ensemble, self.leader);
        for (id, new) in &self.new {
            let report = &mut observed.voter_mut(*id).report;
            let said = report.as_mut().unwrap();
            let restarts = new.votes != new.votes_on_disk;
            said.instance_id = new.instance_id.to_string();
            said.config.version = ConfigVersion(self.is_finished.into());
            said.migration = (!self.is_finished).then(|| ReportedMigration {
                server_id: *id,
                votes: new.votes || restarts,
                released: new.released,
                problem: restarts.then(|| "it is about to restart".to_owned()),
            });
            report.take_if(|_| new.is_down);
        }
        let pod = |id: u8, stops: bool| OldPod {
            ready_since: (!stops).then(|| seconds_ago(100)),
            report: (!stops).then(|| OldReport {
                zxid: None,
                mode: Some(if id == self.leader {
                    Role::Leader
                } else {
                    Role::Follower
                }),
                version: Some("3.9.7".to_owned()),
                conf: None,
            }),
        };
        observed.old.set = Some(self.set.clone());
        observed.old.pods = self
            .old
            .iter()
            .map(|(id, stops)| (*id, pod(*id, *stops)))
            .collect();
        observed
    }

    /// Runs the planner and persists its migration record, but does not execute the planned step.
    fn look(&mut self) -> Plan {
        let plan = crate::ensemble::plan::plan(&self.ensemble, &self.observe(), now());
        self.spec().record.clone_from(&plan.migration);
        self.ensemble.formation = plan.formation.clone();
        plan
    }

    fn take(&mut self, step: &Step) {
        #[expect(clippy::wildcard_enum_match_arm, reason = "a migration has no others")]
        match step {
            Step::ScaleOldSet { version, ids, .. } if *version == self.set.version => {
                self.set.version.push('+');
                self.set.ids.clone_from(ids);
            }
            Step::ScaleOldSet { .. } => {}
            Step::MoveVote {
                server,
                action,
                generation,
                ..
            } => {
                let id = server.server_id;
                let new = self.new.get_mut(&id).unwrap();
                let is_meant = new.instance_id.to_string() == server.instance_id
                    && new.generation <= *generation;
                if !is_meant || new.is_down || new.votes != new.votes_on_disk {
                    return;
                }
                new.generation = *generation;
                match action {
                    VoteAction::Vote => (new.votes_on_disk, new.released) = (true, None),
                    VoteAction::Withdraw => new.votes_on_disk = false,
                    VoteAction::Release if new.votes => {}
                    VoteAction::Release => {
                        new.released = Some(*generation);
                        self.outdated.remove(&id);
                    }
                }
            }
            Step::FinishMigration { .. } => self.is_finished = true,
            other => panic!("{other:?}"),
        }
    }

    /// Advances the simulation: pods terminate and start, servers restart, and a leader is elected if necessary.
    fn pass(&mut self, dice: &mut SeededRng) {
        for (id, new) in &mut self.new {
            match (self.old.get(id), self.set.ids.contains(id)) {
                (Some(false), false) => drop(self.old.insert(*id, true)),
                (Some(true), _) if dice.percent(40) => drop(self.old.remove(id)),
                (None, true) if dice.percent(40) => drop(self.old.insert(*id, false)),
                _ => {}
            }
            if (new.is_down || new.votes != new.votes_on_disk) && dice.percent(40) {
                new.restart();
            }
            self.outdated.extend(new.votes.then_some(*id));
        }
        let mut ids = self.new.keys().copied();
        if !self.has_voter(self.leader) {
            self.leader = ids.find(|id| self.has_voter(*id)).unwrap_or(self.leader);
        }
    }

    fn check(&self, seed: u64) {
        for id in self.old.keys() {
            let new = &self.new[id];
            assert!(
                !new.votes && !new.votes_on_disk,
                "seed {seed}: two voters {id}"
            );
            assert!(
                !self.outdated.contains(id),
                "seed {seed}: {id} without a barrier"
            );
        }
    }

    /// Plans and executes steps without faults until the migration has converged in `state`. Returns the steps' descriptions.
    fn run_to(&mut self, state: MigrationState, dice: &mut SeededRng) -> Vec<String> {
        let mut steps = Vec::new();
        for _ in 0..500 {
            let plan = self.look();
            if plan.step.is_none() && plan.migration.unwrap().state == state && self.absent() == 0 {
                return steps;
            }
            steps.extend(plan.step.iter().map(Step::text));
            plan.step.iter().for_each(|step| self.take(step));
            self.pass(dice);
        }
        panic!("not {state:?}: {:?}", self.look().conditions);
    }
}

#[test]
fn migration_moves_votes_one_at_a_time_with_the_leader_last_and_can_be_rolled_back() {
    let (mut world, dice) = (World::new(3, 2), &mut SeededRng::new(1));
    assert_eq!(world.run_to(MigrationState::Following, dice), [""; 0]);
    world.want(MigrationStage::Switch);
    let there = [
        "scaling StatefulSet zookeeper to the pods zookeeper-0, zookeeper-1",
        "giving demo-voter-2 the vote of zookeeper-2",
        "scaling StatefulSet zookeeper to the pods zookeeper-1",
        "giving demo-voter-0 the vote of zookeeper-0",
        "scaling StatefulSet zookeeper to no pods",
        "giving demo-voter-1 the vote of zookeeper-1",
    ];
    assert_eq!(world.run_to(MigrationState::Switched, dice), there);
    world.want(MigrationStage::Follow);
    let back = world.run_to(MigrationState::Following, dice);
    let first = [
        "taking the vote from demo-voter-2, for zookeeper-2",
        "making sure through demo-voter-2 that zookeeper-2 may start with its outdated data",
        "scaling StatefulSet zookeeper to the pods zookeeper-2",
    ];
    assert_eq!((&back[..3], back.len()), (&first.map(str::to_owned)[..], 9));
}

#[test]
fn random_migrations_never_run_two_voters_with_one_id_and_reach_the_requested_stage() {
    for seed in sample(0..SEEDS) {
        let dice = &mut SeededRng::new(seed);
        let voters = if dice.percent(70) { 3 } else { 5 };
        let any_id = |dice: &mut SeededRng| u8::try_from(dice.below(voters.into())).unwrap() + 1;
        let any_stage = |dice: &mut SeededRng| STAGES[usize::from(dice.percent(60))];
        let has_faults = dice.percent(60);
        let mut world = World::new(voters, any_id(dice));
        let mut late: Vec<Step> = Vec::new();
        for _ in 0..150 {
            if dice.percent(8) {
                world.want(any_stage(dice));
            }
            match world.look().step {
                Some(step @ Step::MoveVote { .. }) if has_faults && dice.percent(30) => {
                    late.push(step)
                }
                Some(step) if dice.percent(80) => world.take(&step),
                Some(_) | None => {}
            }
            if !late.is_empty() && dice.percent(10) {
                world.take(&late.remove(0));
            }
            if has_faults && dice.percent(5) {
                let new = world.new.get_mut(&any_id(dice)).unwrap();
                new.is_down = true;
                new.votes_on_disk &= dice.percent(70);
            }
            if dice.percent(5) {
                world.leader = any_id(dice);
            }
            world.pass(dice);
            world.check(seed);
            assert!(
                has_faults || world.absent() <= 1,
                "seed {seed}: two voters are away"
            );
        }
        for (stage, state, old) in [
            (MigrationStage::Follow, MigrationState::Following, voters),
            (MigrationStage::Finish, MigrationState::Finished, 0),
        ] {
            world.want(stage);
            world.run_to(state, dice);
            world.check(seed);
            assert_eq!(world.old.len(), usize::from(old), "seed {seed}");
        }
    }
}

#[test]
fn manually_restarted_old_servers_are_reported_and_stopped_again() {
    let (mut world, dice) = (World::new(3, 1), &mut SeededRng::new(1));
    for (stage, state) in [
        (MigrationStage::Switch, MigrationState::Switched),
        (MigrationStage::Finish, MigrationState::Finished),
    ] {
        world.want(stage);
        world.run_to(state, dice);
        world.set.ids = (1..=3).collect();
        let plan = world.look();
        let expected = if stage == MigrationStage::Switch {
            "OldServerRunning"
        } else {
            "OldServersRecreated"
        };
        assert_eq!(condition(&plan, condition_type::DEGRADED).reason, expected);
        world.take(&plan.step.unwrap());
        assert_eq!(world.set.ids, BTreeSet::new());
    }
}

#[test]
fn lost_migration_status_is_rebuilt_from_the_votes_without_starting_old_servers() {
    let (mut world, dice) = (World::new(3, 1), &mut SeededRng::new(1));
    world.want(MigrationStage::Switch);
    world.run_to(MigrationState::Switched, dice);
    world.spec().record = None;
    world.want(MigrationStage::Follow);
    world.new.get_mut(&3).unwrap().is_down = true;
    let plan = world.look();
    assert_eq!(
        (plan.step, plan.migration.unwrap().moved),
        (None, vec![1, 2])
    );
    world.run_to(MigrationState::Following, dice);
    world.check(0);
}

#[test]
fn rollback_is_ignored_once_the_final_reconfiguration_may_be_in_flight() {
    let (mut world, dice) = (World::new(3, 1), &mut SeededRng::new(1));
    world.want(MigrationStage::Switch);
    world.run_to(MigrationState::Switched, dice);
    for stage in [MigrationStage::Finish, MigrationStage::Follow] {
        world.want(stage);
        assert!(matches!(
            world.look().step,
            Some(Step::FinishMigration { .. })
        ));
    }
}

#[test]
fn rollback_of_the_leader_waits_for_the_dns_cache_ttl_of_the_old_servers() {
    let mut world = World::new(3, 3);
    world.set.ids.remove(&3);
    world.old.remove(&3);
    let new = world.new.get_mut(&3).unwrap();
    (new.votes, new.votes_on_disk) = (true, true);
    for (ready_s, goes_on) in [(DNS_CACHED_S - 1, false), (DNS_CACHED_S, true)] {
        let mut observed = world.observe();
        observed.old.pods.get_mut(&2).unwrap().ready_since = Some(seconds_ago(ready_s));
        let plan = crate::ensemble::plan::plan(&world.ensemble, &observed, now());
        assert_eq!(plan.step.is_some(), goes_on);
    }
}

#[test]
fn failed_migration_precondition_is_reported_and_no_old_server_is_stopped() {
    type Change = fn(&mut World);
    let cases: [(Change, &str); 7] = [
        (
            |w| w.set.is_authorized = false,
            "quorate.dev/migrate-to=demo",
        ),
        (|w| w.set.deletes_volumes = true, "whenScaled to Retain"),
        (
            |w| w.set.is_owned_by_ensemble = true,
            "belongs to a ZkEnsemble",
        ),
        (|w| w.set.ids.extend([4, 5]), "has 5 replicas"),
        (
            |w| w.old.retain(|id, _| *id != 2),
            "zookeeper-1 is not ready",
        ),
        (
            |w| w.new.get_mut(&2).unwrap().is_down = true,
            "demo-voter-1 does not answer",
        ),
        (|w| *w = World::new(1, 1), "with one voter"),
    ];
    for (change, words) in cases {
        let mut world = World::new(3, 1);
        change(&mut world);
        world.want(MigrationStage::Switch);
        let plan = world.look();
        let said = &condition(&plan, condition_type::PROGRESSING).message;
        assert!(said.contains(words), "{said}");
        assert_eq!((plan.step, plan.migration.unwrap().moved), (None, vec![]));
    }
}
