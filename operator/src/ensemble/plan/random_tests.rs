//! Randomized tests of the planner on a simulated cluster. Operators act on stale observations, stop at any point, or
//! keep running after they were replaced. Servers, pods, nodes and volumes fail, and users keep changing the spec.
//!
//! The tests check these invariants:
//!
//! - No acknowledged write is lost (`model/servers.rs` checks each election), unless a user requested a recovery
//!   after the data of a quorum was lost.
//! - The operator's restarts never make two voters unavailable at once.
//! - The operator's restarts never make more observers unavailable than allowed.
//! - The StatefulSet has a replica for every member.
//! - Once faults stop, the ensemble converges to its spec and the planner becomes idle.

mod mutants;
mod observers;
mod pods;
mod volumes;
mod world;

use mutants::Mutant;
use quorate_crd::condition_type;
use world::{SetVersion, World};

use super::bootstrap::with_observed_completion;
use super::{Plan, Step, plan_towards};
use crate::ensemble::build::ServerGroup;
use crate::ensemble::condition::ConditionStatus;
use crate::ensemble::model::{servers, too_many_voters_away};
use crate::ensemble::observe::Observed;
use crate::fixtures::valid_from_backup;
use crate::seeded_rng::SeededRng;

/// Default number of random runs. `QUORATE_PLANNER_RUNS` overrides it.
const RUNS: u64 = 3_000;

/// Number of events in the fault-injection phase of a run.
const EVENTS: u64 = 120;

/// Maximum number of runs within which each mutant planner must be caught.
const MUTANT_RUNS_MAX: u64 = 10_000;

/// Time after which an unavailable voter is replaced, in the half of the runs that enable replacement. Shorter than a
/// run.
const REPLACE_AFTER_S: i64 = 40;

/// Maximum number of fault-free rounds within which the ensemble must converge to its spec.
const ROUNDS_MAX: u32 = 400;

/// Looks at the world as it is, and plans by that.
fn look(world: &World, dice: &mut SeededRng, silent_percent: u64) -> (Observed, Plan) {
    let observed = world.observe(dice, silent_percent);
    let ensemble = with_observed_completion(&world.ensemble(), &observed);
    let complete = ensemble.formation.complete;
    let template = |servers: ServerGroup<'_>| world.template_of(servers, complete);
    let plan = plan_towards(&ensemble, &template, &observed, world.timestamp());
    (observed, plan)
}

/// A simulated operator that executes a reconcile in stages, so that other events can interleave.
#[derive(Default)]
struct Operator {
    mutant: Option<Mutant>,
    plan: Option<(Plan, u64, Option<SetVersion>)>,
    stage: u8,
}

impl Operator {
    fn with(mutant: Option<Mutant>) -> Self {
        Self {
            mutant,
            ..Self::default()
        }
    }

    /// Goes on by one call to the outside; `works` tells whether it holds the Lease.
    fn go_on(&mut self, world: &mut World, dice: &mut SeededRng, silent_percent: u64, works: bool) {
        let Some((plan, object, seen)) = self.plan.clone() else {
            if works {
                let (observed, mut plan) = look(world, dice, silent_percent);
                if let Some(mutant) = self.mutant {
                    mutant.spoil(&mut plan, world, &observed);
                }
                self.plan = Some((plan, world.object_version(), world.set_version()));
                self.stage = 0;
            }
            return;
        };
        self.stage += 1;
        match self.stage {
            1 if works => {
                if !world.latch(&plan, object) {
                    self.plan = None;
                }
            }
            2 if works => {
                if !world.wish.suspend && !world.apply(&plan, seen) {
                    self.plan = None;
                }
                if self.mutant == Some(Mutant::ForgetsMembers) {
                    world.forget_members();
                }
            }
            3 => {
                // A change of the members that was asked for may come very late; it is conditional.
                // Everything else is over before another operator can hold the Lease.
                let late =
                    |step: &Step| !matches!(step, Step::Bootstrap { .. } | Step::Restart { .. });
                if let Some(step) = &plan.step
                    && (works || (late(step) && dice.percent(50)))
                {
                    world.carry_out(step, dice);
                }
                self.plan = None;
            }
            _ => self.plan = None,
        }
    }
}

/// One event of a disturbed world.
fn disturb(
    world: &mut World,
    dice: &mut SeededRng,
    operators: &mut [Operator; 2],
    works: &mut usize,
) {
    world.now += i64::try_from(dice.below(6)).unwrap();
    let ids: Vec<u8> = world.pods.keys().copied().collect();
    match dice.below(100) {
        0..45 => {
            let which = usize::try_from(dice.below(2)).unwrap();
            let which = if dice.percent(80) { *works } else { which };
            operators[which].go_on(world, dice, 8, which == *works);
        }
        45..60 => world.kubernetes(dice, false),
        60..68 => world.servers.elect(dice),
        68..76 => {
            if let Some(id) = dice.of(&ids) {
                world.servers.sync(id);
            }
        }
        76..84 => {
            world.servers.propose(None, dice);
        }
        84 => {
            if let Some(id) = dice.of(&ids) {
                world.tell(&format!("the process of {id} ends"));
                world.crash(id);
            }
        }
        85 if dice.percent(20) => world.ask_to_recover(),
        85 => {
            if let Some(id) = dice.of(&ids) {
                world.tell(&format!("pod {id} goes"));
                world.lose_pod(id);
            }
        }
        86 if dice.percent(10) => world.lose_quorum(dice),
        86 => {
            if let Some(id) = dice.of(&ids)
                && world.servers.may_lose(id)
            {
                world.tell(&format!("volume {id} is lost"));
                world.lose_disk(id);
            }
        }
        87..89 => operators[*works].plan = None,
        89 => {
            world.tell("another operator works");
            *works = 1 - *works;
            // Who lost the Lease has ended: this is another process.
            operators[*works].plan = None;
        }
        90..92 => {
            let replicas = dice.of(&[1, 3, 5, 7]).unwrap();
            world.wish(|wish| wish.replicas = replicas);
        }
        92 => change_template(world, dice),
        93 => world.wish(|wish| wish.suspend = !wish.suspend),
        94 if dice.percent(30) => world.meddle(u8::try_from(dice.below(6)).unwrap()),
        94 if dice.percent(50) => {
            if let Some(id) = dice.of(&ids) {
                world.tell(&format!("the node of {id} is lost, or is back"));
                world.toggle_node(id);
            }
        }
        94 => world.wish(|wish| wish.size += 1),
        95 => world.copy_volumes(),
        96 => world.bring_back_volumes(),
        event @ 97..100 => disturb_observers(world, dice, event),
        _ => {}
    }
}

/// Another spec, with which pods may not start, or never become ready.
fn change_template(world: &mut World, dice: &mut SeededRng) {
    world.wish(|wish| wish.template += 1);
    match dice.below(4) {
        0 => world.broken.push(world.wish.template),
        1 => world.mute.push(world.wish.template),
        _ => {}
    }
}

/// The same for observers.
fn disturb_observers(world: &mut World, dice: &mut SeededRng, event: u64) {
    match event {
        97 => {
            let observers = u8::try_from(dice.below(13)).unwrap();
            world.wish(|wish| wish.observers = observers);
        }
        98 => {
            let observers: Vec<u8> = world.observers.pods.keys().copied().collect();
            if let Some(id) = dice.of(&observers) {
                world.tell(&format!("observer {id} goes"));
                world.observers.pods.remove(&id);
            }
        }
        _ => {
            let lost = dice.of(&["a", "b", "c"]).filter(|_| dice.percent(50));
            world.tell(&format!("no observer runs in zone {lost:?}"));
            world.observers.lost = lost;
        }
    }
}

/// What must hold after each event.
fn check(world: &mut World) -> Result<(), String> {
    // Whoever was back and goes again does not go by the operator's doing.
    world.note_those_back();
    let leads = world.servers.lead.is_some();
    if world.observers.too_many_away(world.wish.observers, leads) {
        return Err(failure(
            world,
            "too many observers are away by the operator's doing",
        ));
    }
    if too_many_voters_away(world.away.len()) {
        return Err(failure(
            world,
            "two voters are away by the operator's doing",
        ));
    }
    match &world.servers.lost {
        Some(lost) => Err(failure(world, lost)),
        None => Ok(()),
    }
}

fn failure(world: &World, what: &str) -> String {
    format!(
        "{what}:\n{}\n{:#?}",
        world.scenario.join("\n"),
        world.servers
    )
}

/// Five seconds in which what runs does what it should, and a person what only a person can.
fn calm(world: &mut World, dice: &mut SeededRng, operator: &mut Operator) -> Result<(), String> {
    world.now += 5;
    if world.is_lost() {
        world.ask_to_recover();
    }
    world.kubernetes(dice, true);
    world.servers.elect(dice);
    for id in world.pods.keys().copied().collect::<Vec<_>>() {
        world.servers.sync(id);
    }
    for _ in 0..4 {
        operator.go_on(world, dice, 0, true);
    }
    check(world)
}

/// Everything works, and nobody wants anything new: it must come to be as wished, and rest.
fn settle(world: &mut World, dice: &mut SeededRng, mutant: Option<Mutant>) -> Result<(), String> {
    let mut operator = Operator::with(mutant);
    let bad = [&world.broken, &world.mute];
    if bad.iter().any(|bad| bad.contains(&world.wish.template)) {
        world.wish.template += 1;
    }
    world.broken.clear();
    world.wish.suspend = false;
    world.observers.lost = None;
    world.nodes_lost.clear();
    let mut homeless = 0;
    for _ in 0..ROUNDS_MAX {
        calm(world, dice, &mut operator)?;
        let members = world.servers.members();
        let highest = members.voters.last().copied().unwrap_or(0);
        // A change that was asked for under the last wish may have come very late, or a person have
        // taken the pods away.
        homeless = match world.voter_replicas() {
            Some(voter_replicas) if voter_replicas < highest => homeless + 1,
            Some(_) | None => 0,
        };
        if homeless > 20 {
            return Err(failure(world, "a member has no place for its pod"));
        }
        if rests(world, dice) {
            return Ok(());
        }
    }
    let (_, plan) = look(world, dice, 0);
    Err(failure(
        world,
        &format!("it does not come to rest: {plan:#?}"),
    ))
}

/// Whether all is as wished, and the planner has nothing to do and nothing to complain of.
fn rests(world: &World, dice: &mut SeededRng) -> bool {
    let (_, plan) = look(world, dice, 0);
    let ready = plan.conditions.iter().any(|condition| {
        condition.kind == condition_type::READY && condition.status == ConditionStatus::True
    });
    let members = world.servers.members();
    ready
        && plan.step.is_none()
        && plan.operation.is_none()
        && members.voters.len() == usize::from(world.wish.replicas)
        && world.voter_replicas() == Some(world.wish.replicas)
        && world.has_room()
        && world.recorded.as_ref() == Some(&members)
        && world.observers.pods.len() == usize::from(world.wish.observers)
}

fn run_random(seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut dice = SeededRng::new(seed);
    let mut world = World::new(dice.of(&[1, 3, 5]).unwrap());
    world.wish.replace_after_s = dice.percent(50).then_some(REPLACE_AFTER_S);
    world.origin = valid_from_backup(3)
        .restore_source
        .filter(|_| dice.percent(25));
    let mut operators = [Operator::with(mutant), Operator::with(mutant)];
    let mut works = 0;
    for _ in 0..EVENTS {
        disturb(&mut world, &mut dice, &mut operators, &mut works);
        check(&mut world)?;
    }
    settle(&mut world, &mut dice, mutant)?;
    // A volume from an earlier ensemble, or none: the next wish finds it so.
    world.wish.replicas = dice.of(&[1, 3, 5]).unwrap();
    world.wish.observers = u8::try_from(dice.below(13)).unwrap();
    world.wish.size += u8::try_from(dice.below(2)).unwrap();
    settle(&mut world, &mut dice, mutant)
}

#[test]
fn random_tests_lose_nothing_and_come_to_rest() {
    let asked = std::env::var("QUORATE_PLANNER_RUNS").ok();
    let runs = asked.map_or(RUNS, |text| {
        text.parse().expect("QUORATE_PLANNER_RUNS is a number")
    });
    let threads = 2;
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                for seed in (thread..runs).step_by(2) {
                    let outcome = run_random(seed, None);
                    assert!(outcome.is_ok(), "seed {seed}: {}", outcome.unwrap_err());
                }
            });
        }
    });
}

/// The one that failed, alone: `QUORATE_PLANNER_SEED=17 cargo test -p quorate-operator one_random_test`.
#[test]
fn one_random_test() {
    let asked = std::env::var("QUORATE_PLANNER_SEED").ok();
    let seed = asked.map_or(1, |text| {
        text.parse().expect("QUORATE_PLANNER_SEED is a seed")
    });
    run_random(seed, None).unwrap();
}

#[test]
fn random_tests_find_the_mistakes_of_others() {
    for mutant in Mutant::OF_RANDOM_TESTS {
        let found = (0..MUTANT_RUNS_MAX).find(|seed| run_random(*seed, Some(mutant)).is_err());
        assert!(
            found.is_some(),
            "{mutant:?} is not found in {MUTANT_RUNS_MAX} runs"
        );
    }
}

/// Three become one, the volumes of the two from before are put back, and one becomes three: the two
/// have a quorum by what they remember.
fn volumes_come_back(seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut world = World::new(3);
    let mut dice = SeededRng::new(seed);
    settle(&mut world, &mut dice, mutant)?;
    world.copy_volumes();
    world.wish(|wish| wish.replicas = 1);
    settle(&mut world, &mut dice, mutant)?;
    world.servers.propose(None, &mut dice);
    world.now += 100;
    world.kubernetes(&mut dice, true);
    world.bring_back_volumes();
    world.wish(|wish| wish.replicas = 3);
    settle(&mut world, &mut dice, mutant)
}

#[test]
fn volumes_of_former_voters_do_not_vote() {
    // The stale volumes win an election only in some orders of events, so try several seeds.
    let mut is_mutant_caught = false;
    for seed in 0..30 {
        assert_eq!(volumes_come_back(seed, None), Ok(()), "seed {seed}");
        let with_mutant = volumes_come_back(seed, Some(Mutant::ForgetsMembers));
        is_mutant_caught |= with_mutant.is_err_and(|lost| lost.contains("is elected"));
    }
    assert!(is_mutant_caught);
}

/// One voter restores the backup, the others join it, and nothing of the backup is left in the pods.
#[test]
fn an_ensemble_begins_with_one_restored_voter() {
    for replicas in [1, 3, 5] {
        let mut world = World::new(replicas);
        world.origin = valid_from_backup(3).restore_source;
        let mut dice = SeededRng::new(1);
        settle(&mut world, &mut dice, None).unwrap();
        assert_eq!(world.formation.as_ref().map(|f| f.voters), Some(1));
        let of_backup = |entry: &servers::Entry| entry.epoch == 7;
        let kept = world.servers.acknowledged.iter().filter(|e| of_backup(e));
        assert_eq!(kept.count(), 3, "what was restored is there");
        let (observed, _) = look(&world, &mut dice, 0);
        assert!(
            observed
                .voters
                .values()
                .all(|voter| !voter.has_restore_container)
        );
    }
}

#[test]
fn lost_node_is_replaced_until_it_is_back() {
    let mut world = World::new(3);
    let mut dice = SeededRng::new(1);
    settle(&mut world, &mut dice, None).unwrap();
    world.wish.replace_after_s = Some(REPLACE_AFTER_S);
    world.toggle_node(2);
    let mut operator = Operator::default();
    for _ in 0..40 {
        calm(&mut world, &mut dice, &mut operator).unwrap();
    }
    assert_eq!(world.servers.members().voters, [1, 3, 4].into());
    settle(&mut world, &mut dice, None).unwrap();
    assert_eq!(world.servers.members().voters, [1, 2, 3].into());
}

#[test]
fn random_tests_get_around() {
    // The world must offer what the random tests are about: an ensemble that formed, scaled and restarted.
    let mut world = World::new(3);
    let mut dice = SeededRng::new(1);
    settle(&mut world, &mut dice, None).unwrap();
    assert!(world.formation.as_ref().is_some_and(|f| f.complete));
    for replicas in [5, 1, 3] {
        world.wish.replicas = replicas;
        settle(&mut world, &mut dice, None).unwrap();
        assert_eq!(world.servers.members().voters.len(), usize::from(replicas));
    }
    let before = world.servers.acknowledged.len();
    world.wish.template += 1;
    settle(&mut world, &mut dice, None).unwrap();
    assert_eq!(
        world.servers.acknowledged.len(),
        before,
        "no member changed"
    );
    let pods = |world: &World| world.pods.values().map(|pod| pod.uid).collect::<Vec<_>>();
    let before = pods(&world);
    world.wish.size += 1;
    settle(&mut world, &mut dice, None).unwrap();
    assert!(world.has_room());
    assert_eq!(pods(&world), before, "no pod goes for a volume");
    assert_eq!(look(&world, &mut SeededRng::new(1), 0).1.step, None::<Step>);
}

#[test]
fn a_server_that_only_the_others_hear_is_healed_by_taking_the_spec_back() {
    let mut world = World::new(3);
    let mut dice = SeededRng::new(1);
    settle(&mut world, &mut dice, None).unwrap();
    world.wish.template += 1;
    world.mute.push(world.wish.template);
    let mut operator = Operator::default();
    for _ in 0..40 {
        calm(&mut world, &mut dice, &mut operator).unwrap();
    }
    let bad = |world: &World| {
        let pods = world.pods.values();
        pods.filter(|pod| world.mute.contains(&pod.template))
            .count()
    };
    assert_eq!(bad(&world), 1, "it does not spread");
    settle(&mut world, &mut dice, None).unwrap();
    assert_eq!(bad(&world), 0);
}
