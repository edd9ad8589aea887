//! Measures two real ClickHouse servers that replicate their tables through the ensemble.

mod inserts;
mod restart;

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::applications::clickhouse::{ROOT, Replica};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble};
use tempfile::TempDir;

use crate::conditions::MEMORY_DIRECTORY;
use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::kind::Kind;
use crate::stop;

/// Timeout for the replicas to recover from a lost session.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Measures replicated inserts, and then a rolling restart of the ensemble.
///
/// # Errors
/// Fails if a server does not start, a query fails, a table stays read-only or a replica lacks a row.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut fleet = Fleet::start(turn, 0, 0, options.snap_line(None))?;
    let mut client = Client::connect(fleet.leader_endpoint()?.address, TIMEOUT)?;
    client.create(ROOT, b"", PERSISTENT)?;
    client.close()?;
    // In production, ClickHouse does not share a disk with the ensemble.
    let directory = TempDir::new_in(MEMORY_DIRECTORY)?;
    let mut replicas = start_replicas(&mut fleet.ensemble, directory.path())?;
    for replica in &mut replicas {
        replica.wait_ready()?;
        replica.check_extensions(options.keeper_extensions && turn.kind == Kind::Quorate)?;
    }
    Ok(vec![
        inserts::measure(&mut fleet, &replicas).context("the inserts")?,
        restart::measure(&mut fleet.ensemble, &replicas).context("the rolling restart")?,
    ])
}

/// Starts one replica on each follower. A replica tries the servers in a fixed order, because ClickHouse's default, a
/// random choice, would cost it anything from one to three sessions in a rolling restart.
fn start_replicas(ensemble: &mut Ensemble, directory: &Path) -> Result<[Replica; 2]> {
    let mut ports = Vec::new();
    for id in ensemble.restart_order()? {
        ports.push(ensemble.server(id)?.ports.client);
    }
    let mut replicas = [Replica::new("one")?, Replica::new("two")?];
    for replica in &mut replicas {
        replica.load_balancing = "in_order";
        replica.start(&directory.join(replica.name), &ports)?;
        ports.rotate_left(1);
    }
    Ok(replicas)
}

/// Creates `count` tables on both replicas, and returns their names.
fn create_tables(replicas: &[Replica; 2], prefix: &str, count: usize) -> Result<Vec<String>> {
    let tables: Vec<String> = (0..count).map(|n| format!("{prefix}{n}")).collect();
    for_each_table(&tables, |table| {
        replicas
            .iter()
            .try_for_each(|replica| replica.create_table(table))
    })?;
    Ok(tables)
}

/// Waits until both replicas have fetched all inserts into `table`, and checks their row counts.
fn check_rows(replicas: &[Replica; 2], table: &str, expected: u32) -> Result<()> {
    for replica in replicas {
        replica.query(&format!("SYSTEM SYNC REPLICA {table} LIGHTWEIGHT"))?;
        let rows = query_number(replica, &format!("SELECT count() FROM {table}"))?;
        ensure!(
            rows == expected,
            "replica {} has {rows} rows in {table} instead of {expected}",
            replica.name
        );
    }
    Ok(())
}

fn query_number(replica: &Replica, query: &str) -> Result<u32> {
    let answer = replica.query(query)?;
    let number = answer.trim().parse();
    number.with_context(|| format!("`{query}` returned {answer:?}"))
}

/// Runs an unmeasured `job` for each table, on several threads.
fn for_each_table(tables: &[String], job: impl Fn(&str) -> Result<()> + Sync) -> Result<()> {
    const THREADS: usize = 8;
    let shares = tables.chunks(tables.len().div_ceil(THREADS));
    in_parallel(shares, |share| {
        share
            .iter()
            .try_for_each(|table| stop::check().and_then(|()| job(table)))
    })
    .map(drop)
}

/// Runs `job` for each item on a thread of its own, and returns the results in order.
fn in_parallel<I: Send, T: Send>(
    items: impl Iterator<Item = I>,
    job: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.map(|item| scope.spawn(|| job(item))).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .map(|result| result.map_err(|_| anyhow!("a client panicked"))?)
            .collect()
    })
}
