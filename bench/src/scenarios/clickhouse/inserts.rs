//! Measures the rate of single-row inserts into replicated tables, and the ensemble's CPU time for each.

use std::time::{Duration, Instant};

use anyhow::Result;
use quorate_testkit::applications::clickhouse::Replica;

use super::{check_rows, create_tables, for_each_table, in_parallel};
use crate::figure::{Figure, Outcome};
use crate::fleet::Fleet;
use crate::stop;

/// Defaults for `--seconds` and `--clients`.
const SECONDS: u64 = 10;
const CLIENTS: usize = 8;

/// Runs a warm-up and a measurement, which lasts until both replicas have all rows. Each client has its own table.
pub(super) fn measure(fleet: &mut Fleet, replicas: &[Replica; 2]) -> Result<Outcome> {
    let clients = fleet.options().clients.first().copied().unwrap_or(CLIENTS);
    let time = fleet.options().time(SECONDS);
    let tables = create_tables(replicas, "busy", clients)?;
    let mut rows = vec![0; clients];
    let mut run = |time| {
        let counts = in_parallel(tables.iter().zip(&mut rows), |(table, rows)| {
            insert_for(time, replicas, table, rows)
        })?;
        anyhow::Ok(f64::from(counts.iter().sum::<u32>()))
    };
    run(fleet.options().warm_up_before(time))?;
    let (before, began) = (fleet.usage()?, Instant::now());
    let inserts = run(time)?;
    let took = began.elapsed();
    let cpu_time = fleet.usage()?.cpu_time.saturating_sub(before.cpu_time);
    // Pending merges must not disturb the next measurement.
    for_each_table(&tables, |table| {
        let detach = |replica: &Replica| replica.query(&format!("DETACH TABLE {table}")).map(drop);
        replicas.iter().try_for_each(detach)
    })?;
    Ok(Outcome {
        case: format!("inserts of {clients} clients"),
        figures: vec![
            (Figure::Rate, inserts / took.as_secs_f64()),
            (Figure::ServerTime, cpu_time.as_secs_f64() * 1e6 / inserts),
        ],
        charts: Vec::new(),
    })
}

/// Inserts alternately through both replicas, and waits for the replication. Updates the table's count of `rows`, and
/// returns the number of inserts.
fn insert_for(time: Duration, replicas: &[Replica; 2], table: &str, rows: &mut u32) -> Result<u32> {
    let (before, began) = (*rows, Instant::now());
    for replica in replicas
        .iter()
        .cycle()
        .take_while(|_| began.elapsed() < time)
    {
        stop::check()?;
        replica.insert(table, *rows)?;
        *rows += 1;
    }
    check_rows(replicas, table, *rows)?;
    Ok(*rows - before)
}
