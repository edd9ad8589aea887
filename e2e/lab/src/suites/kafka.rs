//! Tests Apache Kafka 3.9 in ZooKeeper mode, with one broker. Each write creates a topic, and so depends on ZooKeeper.

use std::path::Path;

use anyhow::{Context, Result};
use quorate_testkit::applications::kafka::Broker;
use quorate_testkit::progress::Progress;

use super::application::{Application, Tables};
use super::driver::Driver;
use super::servers::Servers;

/// A Kafka broker and its client.
#[derive(Debug)]
pub(super) struct Kafka {
    driver: Driver,
    /// The Kafka broker, or `None` before it is first started.
    broker: Option<Broker>,
    progress: Progress,
}

impl Kafka {
    pub(super) fn new(progress: &Progress) -> Result<Self> {
        Ok(Self {
            driver: Driver::compile(progress, "kafka", "Topics")?,
            broker: None,
            progress: progress.clone(),
        })
    }
}

impl Application for Kafka {
    const NAME: &'static str = "Kafka";

    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()> {
        let broker = match &mut self.broker {
            Some(broker) => broker,
            None => {
                let servers = servers.connect_string() + "/kafka";
                let broker = Broker::configured(&self.progress, &servers, directory)?;
                self.broker.insert(broker)
            }
        };
        broker.start()?;
        let java = self.driver.java();
        self.driver.start(java, &broker.address(), directory)
    }

    fn stop(&mut self) -> Result<()> {
        self.driver.stop()?;
        self.broker.as_mut().context("no broker")?.stop()
    }

    fn tables(&self) -> &impl Tables {
        &self.driver
    }
}
