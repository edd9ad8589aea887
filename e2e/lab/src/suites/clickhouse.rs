//! Tests ClickHouse with two replicas of a table, which use ZooKeeper for discovery and to agree on the table's parts.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::applications::clickhouse::{ROOT, Replica};
use quorate_testkit::peers::clickhouse::KEEPER_EXTENSIONS;
use quorate_testkit::peers::{Kind, wait_for};

use super::application::{Application, Tables};
use super::servers::Servers;

/// Timeout for a replica to replace a lost session. Its tables refuse queries until then.
const SESSION_LIMIT: Duration = Duration::from_secs(120);

/// Two ClickHouse servers. Each table has a replica on both.
#[derive(Debug)]
pub(super) struct ClickHouse {
    replicas: [Replica; 2],
    has_extensions: bool,
}

impl ClickHouse {
    pub(super) fn new(has_extensions: bool) -> Result<Self> {
        Ok(Self {
            replicas: [Replica::new("one")?, Replica::new("two")?],
            has_extensions,
        })
    }
}

impl Application for ClickHouse {
    const NAME: &'static str = "ClickHouse";
    const KEEPS_SESSIONS: bool = false;

    fn settings(&self) -> Vec<String> {
        Vec::from_iter(self.has_extensions.then(|| KEEPER_EXTENSIONS.to_owned()))
    }

    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()> {
        servers.create_root(ROOT)?;
        for replica in &mut self.replicas {
            replica.start(&directory.join(replica.name), &servers.ports())?;
        }
        for replica in &mut self.replicas {
            replica.wait_ready()?;
            replica.check_extensions(self.has_extensions && servers.kind == Kind::Quorate)?;
        }
        Ok(())
    }

    fn stop(&mut self) -> Result<()> {
        self.replicas.iter_mut().try_for_each(Replica::stop)
    }

    fn tables(&self) -> &impl Tables {
        self
    }
}

impl Tables for ClickHouse {
    fn create(&self, table: &str) -> Result<()> {
        let mut replicas = self.replicas.iter();
        replicas.try_for_each(|replica| replica.create_table(table))
    }

    fn add(&self, table: &str, number: u32) -> Result<()> {
        let [even, odd] = &self.replicas;
        let replica = if number.is_multiple_of(2) { even } else { odd };
        replica.insert(table, number)
    }

    fn replicas(&self, table: &str) -> Result<Vec<BTreeSet<u32>>> {
        let read = |replica: &Replica| {
            wait_for("a replica with a session", SESSION_LIMIT, || {
                numbers(replica, table)
            })
        };
        self.replicas.iter().map(read).collect()
    }
}

/// Waits until `replica` has caught up with the other replica, and returns all numbers in `table`.
fn numbers(replica: &Replica, table: &str) -> Result<BTreeSet<u32>> {
    replica.query(&format!("SYSTEM SYNC REPLICA {table}"))?;
    let rows = replica.query(&format!("SELECT number FROM {table}"))?;
    let numbers = rows.lines().map(str::parse).collect::<Result<_, _>>();
    numbers.with_context(|| format!("no numbers: {rows}"))
}
