//! Runs SQL in chdb, which is ClickHouse as a library and contains its real ZooKeeper client.
//!
//! chdb has no port for replication, so replicated tables can be created and dropped but stay read-only.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, Result, anyhow, bail};
use tempfile::TempDir;

use super::programs;
use crate::shell;

/// The `zoo.cfg` line that enables Keeper's extensions. Apache's servers ignore it.
pub const KEEPER_EXTENSIONS: &str = "quorate.keeperExtensions=true";

/// The znode below which `KeeperMap` tables keep their rows.
pub const MAPS: &str = "/maps";

/// Turns off crash reports and every lookup of cloud metadata or credentials.
const LOOPBACK_ONLY: &str = "<send_crash_reports><enabled>false</enabled></send_crash_reports>\
    <placement><use_imds>false</use_imds></placement>\
    <s3><use_environment_credentials>false</use_environment_credentials></s3>";

/// A chdb process with an empty database. Dropping it kills the process.
#[derive(Debug)]
pub struct ClickHouse {
    child: Child,
    statements: ChildStdin,
    answers: BufReader<ChildStdout>,
    directory: TempDir,
}

impl ClickHouse {
    /// Starts chdb with additional XML for the `<zookeeper>` section. It connects when a statement needs a session.
    ///
    /// # Errors
    /// When chdb cannot be installed or does not start.
    pub fn start(servers: &[SocketAddr], zookeeper: &str) -> Result<Self> {
        Self::start_with(servers, zookeeper, "")
    }

    /// Like [`ClickHouse::start`], with additional XML for the top level of the configuration.
    ///
    /// # Errors
    /// As [`ClickHouse::start`].
    pub fn start_with(servers: &[SocketAddr], zookeeper: &str, top_level: &str) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("chdb-").tempdir()?;
        let home = directory.path();
        let node = |server: &SocketAddr| {
            let (host, port) = (server.ip(), server.port());
            format!("<node><host>{host}</host><port>{port}</port></node>")
        };
        let nodes: String = servers.iter().map(node).collect();
        let config = format!(
            "<clickhouse>{LOOPBACK_ONLY}{top_level}<zookeeper>{nodes}{zookeeper}</zookeeper>\
             <keeper_map_path_prefix>{MAPS}</keeper_map_path_prefix>\
             <logger><level>information</level><log>clickhouse.log</log></logger></clickhouse>"
        );
        fs::write(home.join("config.xml"), config)?;
        let mut child = programs::chdb()?
            .arg(home)
            .current_dir(home)
            // The user's environment may have credentials and proxies.
            .env_clear()
            .env("HOME", home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(home.join("stderr.log"))?)
            .spawn()
            .context("cannot start chdb")?;
        let mut clickhouse = Self {
            statements: child.stdin.take().context("no input")?,
            answers: BufReader::new(child.stdout.take().context("no output")?),
            child,
            directory,
        };
        clickhouse.query("SELECT 1")?;
        Ok(clickhouse)
    }

    /// Runs a statement, and returns its tab-separated rows or ClickHouse's error message.
    ///
    /// # Errors
    /// When chdb has crashed, or has exited because the statement hung.
    pub fn try_query(&mut self, sql: &str) -> Result<Result<String, String>> {
        let mut answer = String::new();
        let sent = writeln!(self.statements, "{}", serde_json::to_string(sql)?);
        if sent.is_err() || self.answers.read_line(&mut answer)? == 0 {
            let status = self.child.wait()?;
            let log = |name| shell::log_tail(&self.directory.path().join(name));
            let (stderr, log) = (log("stderr.log"), log("clickhouse.log"));
            bail!("chdb ended with {status} in `{sql}`:\n{stderr}\n{log}");
        }
        serde_json::from_str(&answer).with_context(|| format!("chdb printed {answer:?}"))
    }

    /// Runs a statement, and returns its tab-separated rows.
    ///
    /// # Errors
    /// When the statement fails.
    pub fn query(&mut self, sql: &str) -> Result<String> {
        let answer = self.try_query(sql)?;
        answer.map_err(|message| anyhow!("`{sql}` failed: {message}"))
    }

    /// Runs statements in order.
    ///
    /// # Errors
    /// At the first statement that fails.
    pub fn run(&mut self, statements: &[&str]) -> Result<()> {
        let mut statements = statements.iter();
        statements.try_for_each(|sql| self.query(sql).map(drop))
    }

    /// Returns the number of sessions that ClickHouse has opened. It never resumes one.
    ///
    /// # Errors
    /// When chdb has crashed.
    pub fn sessions(&mut self) -> Result<u64> {
        self.event("ZooKeeperInit")
    }

    /// Returns the number of requests that ClickHouse has sent, without pings.
    ///
    /// # Errors
    /// When chdb has crashed.
    pub fn requests(&mut self) -> Result<u64> {
        self.event("ZooKeeperTransactions")
    }

    fn event(&mut self, name: &str) -> Result<u64> {
        let sql = format!("SELECT sum(value) FROM system.events WHERE event = '{name}'");
        Ok(self.query(&sql)?.parse()?)
    }
}

impl Drop for ClickHouse {
    fn drop(&mut self) {
        // `kill` fails only if the process has already ended.
        if self.child.kill().is_ok() {
            drop(self.child.wait());
        }
    }
}
