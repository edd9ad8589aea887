//! Tests HBase with a master, a region server and a client, which all discover each other through ZooKeeper.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::applications::sources;
use quorate_testkit::peers::{Process, ports};
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;

use super::application::{Application, Tables};
use super::driver::Driver;
use super::servers::Servers;

/// Timeout for the HBase cluster to shut down.
const STOP_LIMIT: Duration = Duration::from_secs(120);

const MASTER: &str = "org.apache.hadoop.hbase.master.HMaster";
const REGION_SERVER: &str = "org.apache.hadoop.hbase.regionserver.HRegionServer";

/// An HBase cluster and its client.
#[derive(Debug)]
pub(super) struct HBase {
    driver: Driver,
    running: Option<Running>,
    master_port: u16,
    region_server_port: u16,
}

#[derive(Debug)]
struct Running {
    region_server: Process,
    master: Process,
    servers: String,
    directory: PathBuf,
}

impl HBase {
    pub(super) fn new(progress: &Progress) -> Result<Self> {
        Ok(Self {
            driver: Driver::compile(progress, "hbase", "Rows")?,
            running: None,
            master_port: ports::free()?,
            region_server_port: ports::free()?,
        })
    }

    fn java(&self, servers: &str, directory: &Path) -> Command {
        let mut command = self.driver.java();
        command
            .arg(format!("@{}", sources("hbase/java.options").display()))
            .arg(format!("-Dservers={servers}"))
            .arg(format!("-Ddirectory={}", directory.display()))
            .arg(format!("-Dmaster={}", self.master_port))
            .arg(format!("-Dregion={}", self.region_server_port))
            .current_dir(directory);
        command
    }
}

impl Application for HBase {
    const NAME: &'static str = "HBase";

    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()> {
        let servers = servers.connect_string();
        let start = |class: &str, log: &str| {
            let mut java = self.java(&servers, directory);
            Process::start(java.args([class, "start"]), &directory.join(log))
        };
        self.running = Some(Running {
            master: start(MASTER, "master.log")?,
            region_server: start(REGION_SERVER, "region-server.log")?,
            servers: servers.clone(),
            directory: directory.to_owned(),
        });
        let java = self.java(&servers, directory);
        self.driver.start(java, &servers, directory)
    }

    fn stop(&mut self) -> Result<()> {
        let mut running = self.running.take().context("HBase does not run")?;
        self.driver.stop()?;
        // The master stops the region server, and then itself.
        let mut java = self.java(&running.servers, &running.directory);
        shell::run(java.args([MASTER, "stop", "--shutDownCluster"]))?;
        running.region_server.wait(STOP_LIMIT)?;
        running.master.wait(STOP_LIMIT).map(drop)
    }

    fn tables(&self) -> &impl Tables {
        &self.driver
    }
}
