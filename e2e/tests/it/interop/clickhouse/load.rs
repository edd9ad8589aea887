//! A write load from ClickHouse that runs during a fault, and checks that no acknowledged write is lost.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use quorate_testkit::peers::clickhouse::ClickHouse;
use quorate_testkit::peers::wait_for;

use super::{create_map, create_replica};

/// Number of successful rounds of statements that the load must complete before and after a fault.
const ROUNDS: u64 = 10;
const ROUNDS_LIMIT: Duration = Duration::from_secs(120);

/// The statements of each round.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Round {
    /// Inserts a row into a `KeeperMap` table.
    Insert,
    /// Inserts a row, generates a serial id, and creates and drops a replicated table.
    Everything,
}

/// The results of the load's statements.
#[derive(Default)]
pub(super) struct Outcome {
    rows: BTreeSet<u64>,
    pub(super) ids: Vec<u64>,
    statements: u64,
    pub(super) failures: Vec<String>,
    pub(super) sessions_lost: u64,
    /// The longest time between two successful statements.
    longest_pause: Duration,
}

/// The load's progress, as the thread that injects the fault sees it.
#[derive(Default)]
pub(super) struct Load {
    successful_rounds: AtomicU64,
    stop: AtomicBool,
}

impl Load {
    /// Runs `fault` under load. `name` is the prefix of the tables, and must be new in the ensemble.
    pub(super) fn during(
        clickhouse: &mut ClickHouse,
        name: &str,
        round: Round,
        fault: impl FnOnce(&Self) -> Result<()>,
    ) -> Result<Outcome> {
        clickhouse.query(&create_map(name))?;
        let sessions = clickhouse.sessions()?;
        let load = Self::default();
        let mut outcome = thread::scope(|scope| {
            let writer = scope.spawn(|| load.write(clickhouse, name, round));
            let injected = load.wait_for_rounds().and_then(|()| fault(&load));
            let recovered = injected.and_then(|()| load.wait_for_rounds());
            load.stop.store(true, Relaxed);
            let outcome = writer
                .join()
                .map_err(|_| anyhow!("the writer panicked"))??;
            recovered.map_err(|error| anyhow!("{error:#}; {outcome}"))?;
            anyhow::Ok(outcome)
        })?;
        outcome.sessions_lost = clickhouse.sessions()? - sessions;

        let rows = clickhouse.query(&format!("SELECT k FROM {name}"))?;
        let rows: BTreeSet<u64> = rows.lines().map(str::parse).collect::<Result<_, _>>()?;
        let missing: Vec<_> = outcome.rows.difference(&rows).collect();
        ensure!(missing.is_empty(), "acknowledged, but lost: {missing:?}");
        let ids = &outcome.ids;
        ensure!(ids.is_sorted_by(|a, b| a < b), "an id repeats: {ids:?}");
        Ok(outcome)
    }

    /// Waits until several more rounds have succeeded.
    pub(super) fn wait_for_rounds(&self) -> Result<()> {
        let wanted = self.successful_rounds.load(Relaxed) + ROUNDS;
        wait_for("ClickHouse's writes", ROUNDS_LIMIT, || {
            let done = self.successful_rounds.load(Relaxed);
            ensure!(done >= wanted, "{done} of {wanted} rounds");
            Ok(())
        })
    }

    fn write(&self, clickhouse: &mut ClickHouse, name: &str, round: Round) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        let mut last_success = Instant::now();
        let mut run = |outcome: &mut Outcome, sql: &str| {
            let answer = clickhouse.try_query(sql)?;
            outcome.statements += 1;
            match &answer {
                Ok(_) => {
                    outcome.longest_pause = outcome.longest_pause.max(last_success.elapsed());
                    last_success = Instant::now();
                }
                Err(message) => outcome.failures.push(format!("{sql}: {message}")),
            }
            anyhow::Ok(answer.ok())
        };
        for number in (0..).take_while(|_| !self.stop.load(Relaxed)) {
            let failures = outcome.failures.len();
            let insert = format!("INSERT INTO {name} VALUES ({number}, 'row')");
            if run(&mut outcome, &insert)?.is_some() {
                outcome.rows.insert(number);
            }
            if round == Round::Everything {
                if let Some(id) = run(&mut outcome, &format!("SELECT generateSerialID('{name}')"))?
                {
                    outcome.ids.push(id.parse()?);
                }
                let table = format!("{name}_{number}");
                if run(&mut outcome, &create_replica(&table, "a"))?.is_some() {
                    run(&mut outcome, &format!("DROP TABLE {table}_a SYNC"))?;
                }
            }
            if outcome.failures.len() == failures {
                self.successful_rounds.fetch_add(1, Relaxed);
            }
        }
        Ok(outcome)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "sessions lost: {}, failed statements: {} of {}, longest pause: {:.0?}",
            self.sessions_lost,
            self.failures.len(),
            self.statements,
            self.longest_pause
        )?;
        match self.failures.last() {
            Some(failure) => write!(f, ", last failure: {failure}"),
            None => Ok(()),
        }
    }
}
