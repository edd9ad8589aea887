//! Measures how long ClickHouse's replicated tables are read-only during a rolling restart of the ensemble.
//!
//! ClickHouse never resumes a session. After each lost connection it reactivates every table in a new session.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use quorate_testkit::applications::clickhouse::Replica;
use quorate_testkit::peers::Ensemble;

use super::{TIMEOUT, check_rows, create_tables, for_each_table, in_parallel, query_number};
use crate::figure::{Figure, Outcome};
use crate::stop;

const TABLES: usize = 300;

/// Pause between two samples of a replica.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);

const READ_ONLY_TABLES: &str = "SELECT value FROM system.metrics WHERE metric = 'ReadonlyReplica'";

/// Also counts the tables that have not yet reacted to a lost session, but is too expensive for every sample.
const INACTIVE_TABLES: &str =
    "SELECT countIf(is_readonly OR is_session_expired) FROM system.replicas";

const SESSIONS: &str = "SELECT value FROM system.events WHERE event = 'ZooKeeperInit'";

/// Restarts each server with SIGTERM, the leader last, and then checks that every table replicates an insert.
pub(super) fn measure(ensemble: &mut Ensemble, replicas: &[Replica; 2]) -> Result<Outcome> {
    let tables = create_tables(replicas, "idle", TABLES)?;
    let sessions_before = sum(replicas, SESSIONS)?;
    let mut read_only = Duration::ZERO;
    for id in ensemble.restart_order()? {
        // The tables recover before the server starts, so that a starting JVM does not take their CPU time.
        read_only += read_only_during(replicas, || ensemble.server(id)?.terminate().map(drop))?;
        read_only += read_only_during(replicas, || {
            ensemble.start_all()?;
            ensemble.wait_serving()
        })?;
    }
    let sessions_lost = sum(replicas, SESSIONS)? - sessions_before;
    for_each_table(&tables, |table| replicas[0].insert(table, 0))?;
    for_each_table(&tables, |table| check_rows(replicas, table, 1))?;
    Ok(Outcome {
        case: format!("rolling restart with {TABLES} tables"),
        figures: vec![
            (Figure::ReadOnly, read_only.as_secs_f64() / 2.0),
            (Figure::SessionsLost, sessions_lost.into()),
        ],
        charts: Vec::new(),
    })
}

fn sum(replicas: &[Replica; 2], query: &str) -> Result<u32> {
    let numbers = replicas.iter().map(|replica| query_number(replica, query));
    numbers.sum()
}

/// Runs `operation` and waits until all tables are active. Returns the sum of the replicas' read-only times.
fn read_only_during(
    replicas: &[Replica; 2],
    operation: impl FnOnce() -> Result<()> + Send,
) -> Result<Duration> {
    thread::scope(|scope| {
        let running = scope.spawn(operation);
        let began = Instant::now();
        let (mut sampled, mut read_only) = (began, Duration::ZERO);
        loop {
            stop::check()?;
            let counts = in_parallel(replicas.iter(), |replica| {
                query_number(replica, READ_ONLY_TABLES)
            })?;
            let affected: u32 = counts.iter().map(|count| u32::from(*count > 0)).sum();
            read_only += sampled.elapsed() * affected;
            sampled = Instant::now();
            if affected == 0 && running.is_finished() && sum(replicas, INACTIVE_TABLES)? == 0 {
                break;
            }
            ensure!(
                began.elapsed() < TIMEOUT,
                "no recovery within {TIMEOUT:?}; the replicas have {counts:?} read-only tables"
            );
            thread::sleep(SAMPLE_INTERVAL);
        }
        running
            .join()
            .map_err(|_| anyhow!("the restart panicked"))??;
        Ok(read_only)
    })
}
