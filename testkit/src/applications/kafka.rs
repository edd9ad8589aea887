//! Runs an Apache Kafka 3.9 broker in ZooKeeper mode.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::support::{jars, jvm, sources, wait_ready};
use crate::peers::{Process, ports};
use crate::progress::Progress;
use crate::shell;

/// Number of messages that [`Broker::messages`] produces.
const MESSAGES: &str = "1000";

/// A Kafka broker on loopback, which may or may not be running.
#[derive(Debug)]
pub struct Broker {
    /// Further options of the broker's JVM.
    pub java_options: Vec<String>,
    process: Option<Process>,
    jars: PathBuf,
    directory: PathBuf,
    port: u16,
}

impl Broker {
    /// Writes the configuration of a broker that uses the servers of the connect string `servers`, and keeps
    /// its files in `directory`.
    ///
    /// # Errors
    /// Fails if Maven cannot fetch the jars.
    pub fn configured(progress: &Progress, servers: &str, directory: &Path) -> Result<Self> {
        let broker = Self {
            java_options: Vec::new(),
            process: None,
            jars: jars(progress, "kafka")?,
            directory: directory.to_owned(),
            port: ports::free()?,
        };
        broker.configure(servers)?;
        Ok(broker)
    }

    /// The address for clients, as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn settings(&self) -> PathBuf {
        self.directory.join("server.properties")
    }

    fn log(&self) -> PathBuf {
        self.directory.join("broker.log")
    }

    fn configure(&self, servers: &str) -> Result<()> {
        let text = format!(
            "broker.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port}\n\
             advertised.listeners=PLAINTEXT://127.0.0.1:{port}\n\
             zookeeper.connect={servers}\nzookeeper.session.timeout.ms=6000\n\
             log.dirs={logs}\noffsets.topic.replication.factor=1\n\
             offsets.topic.num.partitions=3\ntransaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\ngroup.initial.rebalance.delay.ms=0\n",
            port = self.port,
            logs = self.directory.join("logs").display(),
        );
        fs::write(self.settings(), text)?;
        Ok(())
    }

    fn java(&self) -> Command {
        let log4j = sources("log4j.properties");
        let mut command = jvm();
        command
            .arg(format!("-Dlog4j.configuration=file:{}", log4j.display()))
            .arg("-cp")
            .arg(self.jars.join("*"));
        command
    }

    /// Starts the broker, and waits until it listens.
    ///
    /// # Errors
    /// Fails if the broker exits or does not listen in time.
    pub fn start(&mut self) -> Result<()> {
        let mut command = self.java();
        command
            .args(&self.java_options)
            .arg("kafka.Kafka")
            .arg(self.settings());
        let broker = self
            .process
            .insert(Process::start(&mut command, &self.log())?);
        let port = self.port;
        wait_ready("the broker", broker, || {
            TcpStream::connect(("127.0.0.1", port))?;
            Ok(())
        })
    }

    /// Stops the broker gracefully.
    ///
    /// # Errors
    /// Fails if the broker is not running or does not stop.
    pub fn stop(&mut self) -> Result<()> {
        let mut broker = self.process.take().context("no broker runs")?;
        broker.terminate()?;
        Ok(())
    }

    /// Creates the topic if it is missing, produces messages and consumes them.
    ///
    /// # Errors
    /// Fails if a step fails or a message is missing.
    pub fn messages(&self, topic: &str) -> Result<()> {
        let mut command = self.java();
        command
            .arg(sources("kafka").join("Messages.java"))
            .arg(self.address())
            .args([topic, MESSAGES]);
        shell::run(&mut command).map(drop).with_context(|| {
            format!(
                "the broker's log ends with {}",
                shell::log_tail(&self.log())
            )
        })
    }
}
