//! Runs the balancer against seeded clients that reconnect to a random server, or always to the same one.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

use super::*;

const SEEDS: u64 = 200;

struct Run {
    outcome: Outcome,
    connections: Vec<u64>,
    closed: u64,
    rounds: u32,
}

/// Runs the balancer to its end. `start` has each server's counts of connections that are safe to close (movable) and that are
/// not (sensitive). Given a closed client's server and a random server, `reconnect` returns the client's next server.
fn run(
    seed: u64,
    start: &[(u64, u64)],
    include_sensitive: bool,
    reconnect: fn(usize, usize) -> usize,
) -> Run {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let (mut servers, mut balancer) = (start.to_vec(), Balancer::new(include_sensitive));
    let (mut closed, mut rounds) = (0, 0);
    loop {
        let load = |(movable, sensitive): &(u64, u64)| LoadPage {
            connections: movable + sensitive,
            movable: *movable,
        };
        let loads: Vec<LoadPage> = servers.iter().map(load).collect();
        let requests = match balancer.next(&loads) {
            Round::Shed(requests) => requests,
            Round::End(outcome) => {
                return Run {
                    outcome,
                    connections: loads.iter().map(|load| load.connections).collect(),
                    closed,
                    rounds,
                };
            }
        };
        rounds += 1;
        for (from, request) in requests.iter().enumerate() {
            for number in 0..request.count {
                let to = reconnect(from, rng.next_u32() as usize % servers.len());
                if number < loads[from].movable {
                    servers[from].0 -= 1;
                    servers[to].0 += 1;
                } else {
                    assert!(request.include_sensitive, "seed {seed}");
                    servers[from].1 -= 1;
                    servers[to].1 += 1;
                }
                closed += 1;
            }
        }
    }
}

fn at_random(_: usize, random: usize) -> usize {
    random
}

#[test]
fn uneven_servers_become_even_within_a_dozen_rounds_in_nearly_all_runs() {
    let new_observer: Vec<(u64, u64)> = [(100, 10); 9].into_iter().chain([(0, 0)]).collect();
    for start in [
        &[(191, 0), (109, 0), (0, 0)][..],
        &[(270, 30), (0, 0)],
        &[(30_000, 0), (0, 0), (0, 0), (0, 0), (0, 0)],
        &new_observer,
    ] {
        let runs = (0..SEEDS).map(|seed| run(seed, start, false, at_random));
        let clients: u64 = start.iter().map(|(a, b)| a + b).sum();
        let is_good = |run: &Run| {
            run.outcome == Outcome::Even && run.rounds <= 12 && run.closed <= 2 * clients
        };
        let good = runs.filter(is_good).count() as u64;
        assert!(good >= SEEDS * 97 / 100, "{start:?}: {good}");
    }
}

#[test]
fn even_or_nearly_empty_servers_shed_nothing() {
    for start in [
        &[][..],
        &[(7, 0)],
        &[(3, 0), (0, 0), (0, 0)],
        &[(109, 0), (91, 0)],
    ] {
        let run = run(0, start, false, at_random);
        assert_eq!((run.outcome, run.closed), (Outcome::Even, 0), "{start:?}");
    }
}

#[test]
fn balancing_stops_after_one_sample_if_clients_return_or_avoid_the_emptiest_server() {
    let start = [(1900, 0), (1100, 0), (0, 0)];
    for reconnect in [|from, _| from, |_, random| random % 2] {
        let run = run(1, &start, false, reconnect);
        assert_eq!(run.outcome, Outcome::ClientsDoNotMove);
        assert!(run.closed <= 3 * SAMPLE_PER_SERVER + 2, "{}", run.closed);
    }
    let few = run(1, &[(6, 0), (0, 0), (0, 0)], false, |from, _| from);
    assert_eq!((few.outcome, few.closed), (Outcome::ClientsDoNotMove, 6));
}

#[test]
fn sensitive_connections_stay_unless_they_are_included() {
    let start = [(60, 200), (40, 0), (0, 0)];
    let kept = run(1, &start, false, at_random);
    assert_eq!(kept.outcome, Outcome::OnlySensitive);
    assert!((200..=210).contains(&kept.connections[0]));
    assert!(kept.connections[1].abs_diff(kept.connections[2]) <= 10);
    assert_eq!(run(1, &start, true, at_random).outcome, Outcome::Even);
}

#[test]
fn balancing_ends_after_the_last_round_if_the_emptiest_server_keeps_changing() {
    let mut balancer = Balancer::new(false);
    let mut loads = [300, 150, 0].map(|connections| LoadPage {
        connections,
        movable: connections,
    });
    for _ in 0..ROUNDS_MAX {
        assert!(matches!(balancer.next(&loads), Round::Shed(_)));
        loads.rotate_left(1);
    }
    assert_eq!(balancer.next(&loads), Round::End(Outcome::TooManyRounds));
}
