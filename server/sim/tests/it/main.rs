//! Integration tests of the simulator: fixed seeds pass, and runs are deterministic.

mod trial;

use clap::ValueEnum;
use zk_sim::{Counts, Operation, RunConfig, run_seed, search};

fn config(seed: u64, servers: u8) -> RunConfig {
    RunConfig {
        seed,
        servers: Some(servers),
        reconfigs: Some(false),
        drills: Some(false),
        scenarios: None,
        keeper: Some(false),
        operation: Some(Operation::None),
        steps: 6_000,
        bug: None,
        trace: false,
        effects_only: false,
    }
}

/// Runs one seed and returns its statistics. On a violation, panics with the command that replays it.
#[track_caller]
fn check(config: &RunConfig) -> Counts {
    let operation = config
        .operation
        .unwrap_or(Operation::None)
        .to_possible_value();
    let command = format!(
        "./run replay {} --servers {} --reconfigs {} --drills {} --keeper {} --operation {} --steps {}",
        config.seed,
        config.servers.unwrap_or(3),
        config.reconfigs.unwrap_or_default(),
        config.drills.unwrap_or_default(),
        config.keeper.unwrap_or_default(),
        operation.as_ref().map_or("", |value| value.get_name()),
        config.steps
    );
    println!("{command}");
    let report = run_seed(config);
    if let Some(violation) = report.violation {
        panic!("{violation}\nreplay: {command}");
    }
    assert!(report.counts.writes > 0, "no write succeeded: {report:?}");
    report.counts
}

#[test]
fn same_seed_yields_the_same_trace() {
    let config = config(8731, 3);
    let (first, second) = (run_seed(&config), run_seed(&config));
    assert_eq!(first.trace_hash, second.trace_hash);
    assert_eq!(first.virtual_us, second.virtual_us);
    let other = run_seed(&RunConfig {
        seed: 8732,
        ..config
    });
    assert_ne!(first.trace_hash, other.trace_hash);
}

#[test]
fn three_server_runs_violate_no_invariant() {
    for seed in 1..=6 {
        check(&config(seed, 3));
    }
}

#[test]
fn five_server_runs_violate_no_invariant() {
    for seed in 1..=3 {
        check(&config(seed, 5));
    }
}

#[test]
fn runs_with_backups_send_segments_of_the_log() {
    // Search many seeds: only about one in twenty has backups and a learner that falls far enough behind to need log segments.
    assert!((29..200).any(|seed| {
        let [.., segments] = check_default_run(seed).syncs;
        segments > 0
    }));
}

#[test]
fn runs_with_reconfigs_violate_no_invariant() {
    for (seed, servers) in [(1, 3), (2, 3), (3, 5), (4, 3), (5, 5), (6, 3)] {
        check(&RunConfig {
            reconfigs: Some(true),
            ..config(seed, servers)
        });
    }
}

/// Regression seed: the leader defers a write of a local session, and the client then closes that session.
#[test]
fn deferred_write_is_not_overtaken_by_the_close_of_its_local_session() {
    let report = run_seed(&RunConfig {
        servers: None,
        reconfigs: None,
        drills: None,
        steps: 15_000,
        ..config(2420, 3)
    });
    assert!(report.violation.is_none(), "{report:?}");
}

/// Runs one seed with the command line's default options and returns its statistics. Panics on a violation.
fn check_default_run(seed: u64) -> Counts {
    let report = run_seed(&RunConfig {
        servers: None,
        reconfigs: None,
        drills: None,
        keeper: None,
        operation: None,
        steps: 15_000,
        ..config(seed, 3)
    });
    assert!(report.violation.is_none(), "seed {seed}: {report:?}");
    report.counts
}

/// Regression seed: a server adopts the history of a leader without Keeper's extensions, never serves under it, and then leads.
#[test]
fn keeper_support_is_forgotten_with_the_history_of_a_leader_that_does_not_track_it() {
    check_default_run(5378);
}

/// Regression seed: a damaged server follows an Apache leader whose history is empty, and restarts.
#[test]
fn timeline_drops_the_terms_of_commits_that_a_snapshot_replaces() {
    check_default_run(6491);
}

/// Regression seed: under an Apache leader with slow disks, the write that renews session leases takes longer than a lease lasts.
#[test]
fn slow_lease_renewal_under_an_apache_leader_does_not_disconnect_a_client_without_ephemerals() {
    let report = run_seed(&RunConfig {
        servers: None,
        reconfigs: None,
        operation: Some(Operation::Degradation),
        ..config(483, 5)
    });
    assert!(report.violation.is_none(), "{report:?}");
}

#[test]
fn failover_drills_stay_within_their_disruption_bounds() {
    for (seed, servers) in [(1, 3), (2, 3), (3, 5), (4, 3), (5, 5)] {
        check(&RunConfig {
            drills: Some(true),
            ..config(seed, servers)
        });
    }
}

#[test]
fn runs_with_migrations_restores_and_operator_mistakes_violate_no_invariant() {
    let mut counts = Counts::default();
    for operation in [
        Operation::Migration,
        Operation::Restore,
        Operation::Mistakes,
    ] {
        for (seed, servers) in [(1, 3), (2, 3), (3, 5)] {
            counts.add(&check(&RunConfig {
                operation: Some(operation),
                steps: 15_000,
                ..config(seed, servers)
            }));
        }
    }
    assert!(
        counts.votes_moved > 0 && counts.restores > 0 && counts.mistakes > 0,
        "{counts:?}"
    );
}

#[test]
fn clients_stay_connected_and_make_progress_in_degraded_ensembles() {
    let mut counts = Counts::default();
    for (seed, servers) in [(1, 3), (2, 3), (3, 5), (4, 5)] {
        counts.add(&check(&RunConfig {
            operation: Some(Operation::Degradation),
            ..config(seed, servers)
        }));
    }
    assert!(counts.healthy_paths > 0, "{counts:?}");
}

#[test]
#[ignore = "a long simulation, which `./run unit` runs"]
fn slow_and_stalled_clients_cost_only_themselves() {
    let mut counts = Counts::default();
    for seed in 1..=6 {
        counts.add(&check(&RunConfig {
            operation: Some(Operation::SlowClients),
            ..config(seed, 3)
        }));
    }
    assert!(
        counts.slow_frames > 0 && counts.flow_waits > 0 && counts.evictions > 0,
        "{counts:?}"
    );
}

#[test]
fn disaster_runs_never_destroy_the_last_copy_of_a_write() {
    let mut counts = Counts::default();
    for seed in 1..=8 {
        counts.add(&check(&RunConfig {
            operation: Some(Operation::Disasters),
            steps: 15_000,
            ..config(seed, 3)
        }));
    }
    assert!(
        counts.damaged_disks > 0 && counts.losses_accepted > 0,
        "{counts:?}"
    );
}

#[test]
fn advice_leads_to_a_serving_ensemble_after_any_runbook() {
    let mut counts = Counts::default();
    for seed in 1..=24 {
        counts.add(&check(&RunConfig {
            operation: Some(Operation::Runbooks),
            ..config(seed, 3)
        }));
    }
    assert!(counts.losses_accepted > 0, "{counts:?}");
}

#[test]
fn interrupted_joins_and_outdated_lists_end_with_one_leader() {
    for operation in [Operation::Interruptions, Operation::StaleLists] {
        let counts = check(&RunConfig {
            operation: Some(operation),
            ..config(3, 3)
        });
        assert!(counts.elections > 1 && counts.writes > 0, "{counts:?}");
    }
}

#[test]
fn ensembles_that_swap_addresses_keep_their_own_data_and_their_leaders() {
    for seed in 1..=8 {
        let counts = check(&RunConfig {
            operation: Some(Operation::Neighbours),
            ..config(seed, 3)
        });
        assert!(counts.writes > 0, "{counts:?}");
    }
}

#[test]
fn full_disks_stop_no_server_and_lose_no_write() {
    let mut counts = Counts::default();
    for seed in 1..=8 {
        counts.add(&check(&RunConfig {
            operation: Some(Operation::Exhaustion),
            steps: 15_000,
            ..config(seed, 3)
        }));
    }
    assert!(counts.checkpoints > 0 && counts.refusals > 0, "{counts:?}");
}

#[test]
fn keeper_client_runs_cover_every_operation_and_violate_no_invariant() {
    let mut counts = Counts::default();
    for seed in 1..=8 {
        counts.add(&check(&RunConfig {
            keeper: Some(true),
            ..config(seed, 3)
        }));
    }
    let keeper = counts.keeper;
    let mut operations = keeper.alone.iter().chain(&keeper.in_multis);
    assert!(operations.all(|count| *count > 0), "{keeper}");
    assert!(keeper.multi_read_watches > 0, "{keeper}");
    assert!(keeper.writes_across_epochs > 0, "{keeper}");
}

#[test]
fn simulation_search_reports_the_same_run_and_coverage_counts_with_one_or_two_threads() {
    let config = RunConfig {
        steps: 1_000,
        ..config(1, 3)
    };
    let [one, two] = [1, 2].map(|threads| search(&config, 20, threads));
    assert!(one.found.is_none(), "{one:?}");
    assert!(one.situations > 50, "{one:?}");
    assert_eq!((one.runs, one.situations), (two.runs, two.situations));
}
