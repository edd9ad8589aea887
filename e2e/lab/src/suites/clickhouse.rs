//! Tests ClickHouse with two replicas of a table, which use ZooKeeper for discovery and to agree on the table's parts.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::{sources, wait_ready};
use quorate_testkit::peers::{Kind, Process, ports};
use quorate_testkit::plain_http;
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::package_root::PackageRoot;
use tempfile::TempDir;

use super::checks::{self, Check, Program};
use super::result::TestResults;
use super::servers::{Servers, ensure_complete};

const PROGRAM: &str = "sbin/clickhouse-server";

/// The ZooKeeper root path configured in `config.xml`.
const ROOT: &str = "/clickhouse";

/// Query timeout. After a fault, a query that creates a table waits for a new session.
const QUERY_LIMIT: Duration = Duration::from_secs(60);

const CHECKS: [Check<ClickHouse>; 6] = [
    ("1 two replicas start on three servers", ClickHouse::start),
    (
        "2 makes a replicated table, and each replica reads what the other wrote",
        |clickhouse| clickhouse.make_and_fill("first"),
    ),
    (
        "3 has every acknowledged row after kill -9 of the servers' leader",
        |clickhouse| {
            let [first, second] = &clickhouse.replicas;
            let write = |number| {
                let replica = if number % 2 == 0 { first } else { second };
                replica.insert("first", number)
            };
            clickhouse.acknowledged = clickhouse.servers.write_while_leader_is_killed(write)?;
            clickhouse.ensure_complete()
        },
    ),
    (
        "4 makes another table while a server is missing",
        |clickhouse| clickhouse.make_and_fill("second"),
    ),
    ("5 goes on when the killed server is back", |clickhouse| {
        clickhouse.servers.start_killed()?;
        clickhouse.make_and_fill("third")
    }),
    (
        "6 stops, starts again and still has its tables and rows",
        |clickhouse| {
            clickhouse.stop()?;
            clickhouse.start()?;
            clickhouse.ensure_complete()?;
            clickhouse.fill("second")
        },
    ),
];

/// The ClickHouse replicas and their ZooKeeper servers.
#[derive(Debug)]
struct ClickHouse {
    replicas: [Replica; 2],
    servers: Servers,
    root: PackageRoot,
    directory: TempDir,
    acknowledged: BTreeSet<u32>,
}

#[derive(Debug)]
struct Replica {
    name: &'static str,
    http: u16,
    tcp: u16,
    replication: u16,
    process: Option<Process>,
}

/// Runs the checks.
///
/// # Errors
/// When ClickHouse is not to be had, or the servers do not start.
pub fn run(progress: &Progress, kind: Kind) -> Result<TestResults> {
    let root = PackageRoot::bring("suite-clickhouse", &["clickhouse-server"], &[PROGRAM])?;
    let servers = Servers::start(kind)?;
    servers.create_root(ROOT)?;
    let clickhouse = ClickHouse {
        replicas: [Replica::new("one")?, Replica::new("two")?],
        servers,
        root,
        directory: tempfile::Builder::new().prefix("clickhouse-").tempdir()?,
        acknowledged: BTreeSet::new(),
    };
    Ok(checks::run(progress, kind, clickhouse, &CHECKS))
}

impl Program for ClickHouse {
    const NAME: &'static str = "ClickHouse";

    fn keep(self) -> [PathBuf; 2] {
        self.servers.keep(self.directory)
    }
}

impl ClickHouse {
    fn start(&mut self) -> Result<()> {
        let servers = self.servers.ports();
        for replica in &mut self.replicas {
            let directory = self.directory.path().join(replica.name);
            replica.start(&self.root, &directory, &servers)?;
        }
        for replica in &mut self.replicas {
            replica.wait_ready()?;
        }
        Ok(())
    }

    fn stop(&mut self) -> Result<()> {
        for replica in &mut self.replicas {
            let mut process = replica.process.take().context("no replica runs")?;
            process.terminate()?;
        }
        Ok(())
    }

    fn make_and_fill(&self, table: &str) -> Result<()> {
        for replica in &self.replicas {
            replica.query(&format!(
                "CREATE TABLE {table} (number UInt32) \
                 ENGINE = ReplicatedMergeTree('/{table}', '{{replica}}') ORDER BY number"
            ))?;
        }
        self.fill(table)
    }

    /// Writes to each replica, and reads it from the other.
    fn fill(&self, table: &str) -> Result<()> {
        let [first, second] = &self.replicas;
        for (writer, reader) in [(first, second), (second, first)] {
            let next = writer.numbers(table)?.last().map_or(0, |last| last + 1);
            writer.insert(table, next)?;
            let found = reader.numbers(table)?;
            ensure!(
                found.contains(&next),
                "replica {} does not have row {next} of {table}",
                reader.name
            );
        }
        Ok(())
    }

    fn ensure_complete(&self) -> Result<()> {
        for replica in &self.replicas {
            ensure_complete(&self.acknowledged, &replica.numbers("first")?)
                .with_context(|| format!("replica {}", replica.name))?;
        }
        Ok(())
    }
}

impl Replica {
    fn new(name: &'static str) -> Result<Self> {
        Ok(Self {
            name,
            http: ports::free()?,
            tcp: ports::free()?,
            replication: ports::free()?,
            process: None,
        })
    }

    fn start(&mut self, root: &PackageRoot, directory: &Path, servers: &[u16]) -> Result<()> {
        let [data, temporary] = ["data/", "temporary/"].map(|name| directory.join(name));
        fs::create_dir_all(&data)?;
        fs::create_dir_all(&temporary)?;
        let sources = sources("clickhouse");
        let mut command = root.command(PROGRAM);
        command
            .arg(format!(
                "--config-file={}",
                sources.join("config.xml").display()
            ))
            .current_dir(directory)
            .env("USERS", sources.join("users.xml"))
            .env("DATA", data)
            .env("TEMPORARY", temporary)
            .env("REPLICA", self.name)
            .env("HTTP_PORT", self.http.to_string())
            .env("TCP_PORT", self.tcp.to_string())
            .env("REPLICATION_PORT", self.replication.to_string());
        for (number, port) in (1..).zip(servers) {
            command.env(format!("SERVER_{number}"), port.to_string());
        }
        let log = directory.join("log");
        self.process = Some(Process::start(&mut command, &log)?);
        Ok(())
    }

    fn wait_ready(&mut self) -> Result<()> {
        let port = self.http;
        let process = self.process.as_mut().context("the replica does not run")?;
        wait_ready("ClickHouse", process, || query(port, "SELECT 1").map(drop))
    }

    fn query(&self, text: &str) -> Result<String> {
        query(self.http, text).with_context(|| format!("replica {}: {text}", self.name))
    }

    fn insert(&self, table: &str, number: u32) -> Result<()> {
        self.query(&format!("INSERT INTO {table} VALUES ({number})"))
            .map(drop)
    }

    /// All rows of a table, when those of the other replica have arrived.
    fn numbers(&self, table: &str) -> Result<BTreeSet<u32>> {
        self.query(&format!("SYSTEM SYNC REPLICA {table}"))?;
        let rows = self.query(&format!("SELECT number FROM {table}"))?;
        let numbers = rows.lines().map(str::parse).collect::<Result<_, _>>();
        numbers.with_context(|| format!("no numbers: {rows}"))
    }
}

fn query(port: u16, text: &str) -> Result<String> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    plain_http::send_content(address, "POST /", ("text/plain", text), QUERY_LIMIT)?.ok()
}
