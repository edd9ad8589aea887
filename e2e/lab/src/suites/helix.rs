//! Tests Apache Helix, the cluster manager of Pinot. A write assigns a segment to two participants, and completes when a
//! spectator sees both online: controller, participants and spectator communicate only through ZooKeeper.

use std::path::Path;

use anyhow::Result;
use quorate_testkit::progress::Progress;

use super::application::{Application, Tables};
use super::driver::Driver;
use super::servers::Servers;

/// A Helix cluster. Its members share a JVM, and each has its own session.
#[derive(Debug)]
pub(super) struct Helix {
    driver: Driver,
}

impl Helix {
    pub(super) fn new(progress: &Progress) -> Result<Self> {
        let driver = Driver::compile(progress, "helix", "Segments")?;
        Ok(Self { driver })
    }
}

impl Application for Helix {
    const NAME: &'static str = "Helix";

    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()> {
        let (java, servers) = (self.driver.java(), servers.connect_string());
        self.driver.start(java, &servers, directory)
    }

    fn stop(&mut self) -> Result<()> {
        self.driver.stop()
    }

    fn tables(&self) -> &impl Tables {
        &self.driver
    }
}
