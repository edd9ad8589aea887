//! Tests HBase with a master, a region server and a client, which all discover each other through ZooKeeper.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::{jars, sources, wait_ready};
use quorate_testkit::peers::{Kind, Process, ports};
use quorate_testkit::plain_http;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use tempfile::TempDir;

use super::checks::{self, Check, Program};
use super::result::TestResults;
use super::servers::{Servers, ensure_complete};

/// Request timeout. The HBase client's own timeout in `hbase-site.xml` is shorter.
const REQUEST_LIMIT: Duration = Duration::from_secs(120);

/// Timeout for the HBase cluster to shut down.
const STOP_LIMIT: Duration = Duration::from_secs(120);

const MASTER: &str = "org.apache.hadoop.hbase.master.HMaster";
const REGION_SERVER: &str = "org.apache.hadoop.hbase.regionserver.HRegionServer";

const CHECKS: [Check<HBase>; 6] = [
    (
        "1 a master and a region server start on three servers",
        HBase::start,
    ),
    ("2 makes a table, writes and reads rows", |hbase| {
        hbase.make_and_fill("first")
    }),
    (
        "3 has every acknowledged row after kill -9 of the servers' leader",
        |hbase| {
            let port = hbase.ports.client;
            hbase.acknowledged = hbase
                .servers
                .write_while_leader_is_killed(|number| add(port, "first", number))?;
            hbase.ensure_complete()
        },
    ),
    ("4 makes another table while a server is missing", |hbase| {
        hbase.make_and_fill("second")
    }),
    ("5 goes on when the killed server is back", |hbase| {
        hbase.servers.start_killed()?;
        hbase.make_and_fill("third")
    }),
    (
        "6 stops, starts again and still has its tables and rows",
        |hbase| {
            hbase.stop()?;
            hbase.start()?;
            hbase.ensure_complete()?;
            hbase.fill("second")
        },
    ),
];

/// An HBase cluster, its client and its ZooKeeper servers.
#[derive(Debug)]
struct HBase {
    running: Option<Running>,
    servers: Servers,
    ports: Ports,
    jars: PathBuf,
    directory: TempDir,
    acknowledged: BTreeSet<u32>,
}

#[derive(Debug)]
struct Running {
    client: Process,
    region_server: Process,
    master: Process,
}

#[derive(Debug)]
struct Ports {
    master: u16,
    region_server: u16,
    client: u16,
}

/// Runs the checks.
///
/// # Errors
/// When Java, Maven or the packages are not to be had, or the servers do not start.
pub fn run(progress: &Progress, kind: Kind) -> Result<TestResults> {
    let jars = jars(progress, "hbase")?;
    let hbase = HBase {
        running: None,
        servers: Servers::start(kind)?,
        ports: Ports {
            master: ports::free()?,
            region_server: ports::free()?,
            client: ports::free()?,
        },
        jars,
        directory: tempfile::Builder::new().prefix("hbase-").tempdir()?,
        acknowledged: BTreeSet::new(),
    };
    Ok(checks::run(progress, kind, hbase, &CHECKS))
}

impl Program for HBase {
    const NAME: &'static str = "HBase";

    fn keep(self) -> [PathBuf; 2] {
        self.servers.keep(self.directory)
    }
}

impl HBase {
    fn java(&self) -> Command {
        let log4j = sources("log4j.properties");
        let sources = sources("hbase");
        let mut class_path = sources.clone().into_os_string();
        class_path.push(":");
        class_path.push(self.jars.join("*"));
        let mut command = Command::new("java");
        command
            .arg(format!("@{}", sources.join("java.options").display()))
            .arg(format!("-Dlog4j.configuration=file:{}", log4j.display()))
            .arg(format!("-Dservers={}", self.servers.connect_string()))
            .arg(format!("-Ddirectory={}", self.directory.path().display()))
            .arg(format!("-Dmaster={}", self.ports.master))
            .arg(format!("-Dregion={}", self.ports.region_server))
            .arg("-cp")
            .arg(class_path)
            .current_dir(self.directory.path());
        command
    }

    fn start(&mut self) -> Result<()> {
        let log = |name: &str| self.directory.path().join(name);
        let port = self.ports.client;
        let mut client = self.java();
        client
            .arg(sources("hbase").join("Rows.java"))
            .arg(port.to_string());
        let running = Running {
            master: Process::start(self.java().args([MASTER, "start"]), &log("master.log"))?,
            region_server: Process::start(
                self.java().args([REGION_SERVER, "start"]),
                &log("region-server.log"),
            )?,
            client: Process::start(&mut client, &log("client.log"))?,
        };
        let running = self.running.insert(running);
        wait_ready("HBase", &mut running.client, || {
            ask(port, "GET /", "").map(drop)
        })
    }

    fn stop(&mut self) -> Result<()> {
        let mut running = self.running.take().context("HBase does not run")?;
        running.client.terminate()?;
        // The master stops the region server, and then itself.
        shell::run(self.java().args([MASTER, "stop", "--shutDownCluster"]))?;
        running.region_server.wait(STOP_LIMIT)?;
        running.master.wait(STOP_LIMIT)?;
        Ok(())
    }

    fn make_and_fill(&self, table: &str) -> Result<()> {
        ask(self.ports.client, &format!("PUT /{table}"), "")?;
        self.fill(table)
    }

    fn fill(&self, table: &str) -> Result<()> {
        let next = self.numbers(table)?.last().map_or(0, |last| last + 1);
        add(self.ports.client, table, next)?;
        let found = self.numbers(table)?;
        ensure!(found.contains(&next), "{table} does not have row {next}");
        Ok(())
    }

    fn numbers(&self, table: &str) -> Result<BTreeSet<u32>> {
        let rows = ask(self.ports.client, &format!("GET /{table}"), "")?;
        let numbers = rows.lines().map(str::parse).collect::<Result<_, _>>();
        numbers.with_context(|| format!("no numbers: {rows}"))
    }

    fn ensure_complete(&self) -> Result<()> {
        ensure_complete(&self.acknowledged, &self.numbers("first")?)
    }
}

fn add(port: u16, table: &str, number: u32) -> Result<()> {
    ask(port, &format!("POST /{table}"), &number.to_string()).map(drop)
}

fn ask(port: u16, route: &str, content: &str) -> Result<String> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    plain_http::send_content(address, route, ("text/plain", content), REQUEST_LIMIT)
        .and_then(plain_http::Response::ok)
        .with_context(|| route.to_owned())
}
