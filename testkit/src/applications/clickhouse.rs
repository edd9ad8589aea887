//! Runs a ClickHouse server that replicates its tables through an ensemble of three servers.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::support::{sources, wait_ready};
use crate::peers::{Process, ports, programs};
use crate::plain_http;

/// The ZooKeeper root path configured in `config.xml`. It must exist before a replica starts.
pub const ROOT: &str = "/clickhouse";

/// Query timeout. After a fault, a query that creates a table waits for a new session.
const QUERY_LIMIT: Duration = Duration::from_secs(60);

/// A ClickHouse server on loopback, which may or may not be running. Dropping it kills the process.
#[derive(Debug)]
pub struct Replica {
    /// The value of the `{replica}` macro.
    pub name: &'static str,
    /// The `zookeeper_load_balancing` setting, which selects the server for each new session.
    pub load_balancing: &'static str,
    http: u16,
    tcp: u16,
    replication: u16,
    process: Option<Process>,
}

impl Replica {
    /// Creates a replica that is not running yet, and reserves its ports.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn new(name: &'static str) -> Result<Self> {
        Ok(Self {
            name,
            load_balancing: "random",
            http: ports::free()?,
            tcp: ports::free()?,
            replication: ports::free()?,
            process: None,
        })
    }

    /// Starts the process with its files in `directory`. `servers` are the ensemble's three client ports.
    ///
    /// # Errors
    /// Fails if ClickHouse cannot be installed or started.
    pub fn start(&mut self, directory: &Path, servers: &[u16]) -> Result<()> {
        let on_loopback = |port: &u16| (Ipv4Addr::LOCALHOST, *port).into();
        let servers: Vec<SocketAddr> = servers.iter().map(on_loopback).collect();
        self.start_as(directory, &servers, "")
    }

    /// Like [`Replica::start`], with the servers' addresses and the digest login `USER:PASSWORD`.
    ///
    /// # Errors
    /// As [`Replica::start`].
    pub fn start_as(
        &mut self,
        directory: &Path,
        servers: &[SocketAddr],
        login: &str,
    ) -> Result<()> {
        let [data, temporary] = ["data/", "temporary/"].map(|name| directory.join(name));
        fs::create_dir_all(&data)?;
        fs::create_dir_all(&temporary)?;
        let sources = sources("clickhouse");
        let mut command = programs::clickhouse_server()?;
        command
            .arg(format!(
                "--config-file={}",
                sources.join("config.xml").display()
            ))
            .current_dir(directory)
            // Keep the credentials and proxy settings of the environment from reaching ClickHouse.
            .env_clear()
            .env("HOME", directory)
            .env("PATH", "/usr/bin:/bin")
            .env("TZ", "UTC")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("CLICKHOUSE_WATCHDOG_ENABLE", "0")
            .env("USERS", sources.join("users.xml"))
            .env("DATA", data)
            .env("TEMPORARY", temporary)
            .env("IDENTITY", login)
            .env("REPLICA", self.name)
            .env("LOAD_BALANCING", self.load_balancing)
            .env("HTTP_PORT", self.http.to_string())
            .env("TCP_PORT", self.tcp.to_string())
            .env("REPLICATION_PORT", self.replication.to_string());
        for (number, server) in (1..).zip(servers) {
            command.env(format!("HOST_{number}"), server.ip().to_string());
            command.env(format!("PORT_{number}"), server.port().to_string());
        }
        let log = directory.join("log");
        self.process = Some(Process::start(&mut command, &log)?);
        Ok(())
    }

    /// Waits until the server answers queries.
    ///
    /// # Errors
    /// Fails if the server exits or does not answer in time.
    pub fn wait_ready(&mut self) -> Result<()> {
        let port = self.http;
        let process = self.process.as_mut().context("the replica does not run")?;
        wait_ready("ClickHouse", process, || query(port, "SELECT 1").map(drop))
    }

    /// Stops the server gracefully.
    ///
    /// # Errors
    /// Fails if the server is not running or does not exit in time.
    pub fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the replica does not run")?;
        process.terminate().map(drop)
    }

    /// Checks whether the server's session uses Keeper's extensions.
    ///
    /// # Errors
    /// Fails if the use of the extensions differs from `are_expected`.
    pub fn check_extensions(&self, are_expected: bool) -> Result<()> {
        let flags = self.query("SELECT enabled_feature_flags FROM system.zookeeper_connection")?;
        ensure!(
            flags.contains("MULTI_READ") == are_expected,
            "ClickHouse uses {flags}"
        );
        Ok(())
    }

    /// Runs a statement, and returns its tab-separated rows.
    ///
    /// # Errors
    /// Fails if the statement fails or times out.
    pub fn query(&self, text: &str) -> Result<String> {
        query(self.http, text).with_context(|| format!("replica {}: {text}", self.name))
    }

    /// Creates this server's replica of a table with the single column `number`.
    ///
    /// # Errors
    /// As [`Replica::query`].
    pub fn create_table(&self, table: &str) -> Result<()> {
        self.query(&format!(
            "CREATE TABLE {table} (number UInt32) \
             ENGINE = ReplicatedMergeTree('/{table}', '{{replica}}') ORDER BY number"
        ))
        .map(drop)
    }

    /// Inserts one row. ClickHouse deduplicates a repeated `number`.
    ///
    /// # Errors
    /// As [`Replica::query`].
    pub fn insert(&self, table: &str, number: u32) -> Result<()> {
        self.query(&format!("INSERT INTO {table} VALUES ({number})"))
            .map(drop)
    }
}

fn query(port: u16, text: &str) -> Result<String> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    plain_http::send_content(address, "POST /", ("text/plain", text), QUERY_LIMIT)?.ok()
}
