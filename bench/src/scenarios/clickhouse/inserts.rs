//! Measures the rate of single-row inserts into replicated tables, and the ensemble's CPU time for each.

use std::time::{Duration, Instant};

use anyhow::Result;
use quorate_testkit::applications::clickhouse::Replica;

use super::{check_rows, create_tables, for_each_table, in_parallel};
use crate::figure::{Figure, Outcome};
use crate::fleet::Fleet;
use crate::{stop, warm_up};

/// Defaults for `--seconds` and `--clients`.
const SECONDS: u64 = 10;
const CLIENTS: usize = 8;

/// Runs a warm-up and a measurement, which lasts until both replicas have all rows.
pub(super) fn measure(fleet: &mut Fleet, replicas: &[Replica; 2]) -> Result<Outcome> {
    let clients = fleet.options().clients.first().copied().unwrap_or(CLIENTS);
    let time = fleet.options().time(SECONDS);
    // The measurement gets new tables, so that a longer warm-up leaves it no more parts to merge.
    let mut load = Load::new(replicas, "warm", clients)?;
    let warm_up = warm_up::run(fleet, time, |time| load.run(time).map(u64::from))?;
    load.detach()?;
    let mut load = Load::new(replicas, "busy", clients)?;
    let (before, began) = (fleet.usage()?, Instant::now());
    let inserts = f64::from(load.run(time)?);
    let took = began.elapsed();
    let cpu_time = fleet.usage()?.cpu_time_since(&before);
    load.detach()?;
    let mut figures = vec![
        (Figure::Rate, inserts / took.as_secs_f64()),
        (Figure::ServerTime, cpu_time.as_secs_f64() * 1e6 / inserts),
    ];
    figures.extend(warm_up);
    Ok(Outcome {
        case: format!("inserts of {clients} clients"),
        figures,
        charts: Vec::new(),
    })
}

/// One table for each client, with its number of rows.
struct Load<'a> {
    replicas: &'a [Replica; 2],
    tables: Vec<String>,
    rows: Vec<u32>,
}

impl<'a> Load<'a> {
    fn new(replicas: &'a [Replica; 2], prefix: &str, clients: usize) -> Result<Self> {
        Ok(Self {
            replicas,
            tables: create_tables(replicas, prefix, clients)?,
            rows: vec![0; clients],
        })
    }

    /// Returns the number of inserts.
    fn run(&mut self, time: Duration) -> Result<u32> {
        let replicas = self.replicas;
        let counts = in_parallel(self.tables.iter().zip(&mut self.rows), |(table, rows)| {
            insert_for(time, replicas, table, rows)
        })?;
        Ok(counts.iter().sum())
    }

    /// Stops the pending merges, which would disturb the next measurement.
    fn detach(self) -> Result<()> {
        for_each_table(&self.tables, |table| {
            let detach =
                |replica: &Replica| replica.query(&format!("DETACH TABLE {table}")).map(drop);
            self.replicas.iter().try_for_each(detach)
        })
    }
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
