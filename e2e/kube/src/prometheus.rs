//! Runs Debian's Prometheus next to the cluster, with the shipped scrape configuration and rules.
//!
//! Debian's build lacks Kubernetes service discovery. The harness lists the pods instead and writes them to target
//! files with the same meta labels, so the relabelling in `deploy/monitoring/prometheus.yaml` still produces the metric
//! labels.

mod api;
mod config;
mod responses;
mod targets;
mod time_scale;

pub(super) use responses::{Alert, Sample};
pub(super) use time_scale::TimeScale;

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::peers::wait_for;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use quorate_testkit::tools::debian;
use tempfile::TempDir;

use self::targets::Discovery;
use super::Kubectl;

/// Timeout for Prometheus to become ready.
const START_LIMIT: Duration = Duration::from_secs(60);

/// A running Prometheus. Dropping it stops the process and deletes its data.
#[derive(Debug)]
pub(super) struct Prometheus {
    process: Child,
    address: SocketAddr,
    _discovery: Discovery,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts Prometheus in this process's network namespace, which must reach the pods, and waits until it is ready.
    ///
    /// # Errors
    /// If Prometheus cannot be fetched or does not start. A startup error includes the end of its log.
    pub(super) fn start(progress: &Progress, kubectl: &Kubectl, scale: TimeScale) -> Result<Self> {
        let program = debian::prometheus(progress)?;
        let directory = tempfile::tempdir()?;
        let jobs = config::write(directory.path(), scale)?;
        let discovery = Discovery::start(kubectl.clone(), jobs)?;
        let address = free_address()?;
        let log = directory.path().join("log");
        let file = File::create(&log)?;
        let process = Command::new(program)
            .arg(flag(
                "config.file",
                config::file(directory.path()).display(),
            ))
            .arg(flag(
                "storage.tsdb.path",
                directory.path().join("data").display(),
            ))
            .arg(flag("web.listen-address", address))
            .current_dir(directory.path())
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .context("cannot start Prometheus")?;
        let started = Self {
            process,
            address,
            _discovery: discovery,
            _directory: directory,
        };
        wait_for("Prometheus", START_LIMIT, || api::get(address, "/-/ready"))
            .with_context(|| shell::log_tail(&log))?;
        Ok(started)
    }

    /// Evaluates a PromQL expression as an instant query.
    ///
    /// # Errors
    /// When Prometheus does not answer, or refuses the expression.
    pub(super) fn query(&self, expression: &str) -> Result<Vec<Sample>> {
        let answer = api::query(self.address, expression)?;
        responses::samples(&answer).with_context(|| expression.to_owned())
    }

    /// The alerts that are pending or fire now.
    ///
    /// # Errors
    /// When Prometheus does not answer.
    pub(super) fn alerts(&self) -> Result<Vec<Alert>> {
        responses::alerts(&api::get(self.address, "/api/v1/alerts")?)
    }

    /// Returns the names and severities of the alerts that fired within the last `time`, in namespaces that match the regular
    /// expression `namespaces`.
    ///
    /// # Errors
    /// When Prometheus does not answer.
    pub(super) fn fired_within(
        &self,
        time: Duration,
        namespaces: &str,
    ) -> Result<BTreeSet<(String, String)>> {
        let of = format!("alertstate=\"firing\", namespace=~\"{namespaces}\"");
        let seconds = time.as_secs();
        let fired = self.query(&format!("count_over_time(ALERTS{{{of}}}[{seconds}s])"))?;
        let label = |sample: &Sample, name: &str| sample.labels.get(name).cloned();
        let named = |sample: &Sample| {
            (
                label(sample, "alertname").unwrap_or_default(),
                label(sample, "severity").unwrap_or_default(),
            )
        };
        Ok(fired.iter().map(named).collect())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("Prometheus stays, process {}: {error}", self.process.id());
        }
    }
}

fn flag(name: &str, value: impl std::fmt::Display) -> String {
    format!("--{name}={value}")
}

/// Returns a loopback address with a free port.
fn free_address() -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?)
}
