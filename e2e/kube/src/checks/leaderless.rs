//! Measures time without a leader when no client is connected. It reads the servers' cumulative election and
//! unavailability metrics, so polling cannot miss an outage.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::admin;
use serde_json::Value;

use super::{ADMIN_PORT, CheckContext};
use crate::connect;
use crate::zke::uid;

/// The metrics of one server, accumulated since it started.
#[derive(Debug, Clone, Copy, Default)]
struct ElectionMetrics {
    /// Number of completed periods without a leader, including the one at startup.
    absences: u64,
    /// Total time without a leader, in milliseconds.
    absent_ms: u64,
    /// Number of elections caused by a lost leader or quorum.
    unplanned: u64,
    epoch: u64,
    connections: u64,
}

impl ElectionMetrics {
    fn of(pod: &Value) -> Result<Self> {
        let metrics = admin::metrics(connect::pod(pod, ADMIN_PORT)?)?;
        let value = |name: &str| {
            let value = metrics
                .get(name)
                .with_context(|| format!("no metric {name}"))?;
            let value = value
                .parse()
                .with_context(|| format!("{name} is {value}"))?;
            anyhow::Ok::<u64>(value)
        };
        let elections = |cause| value(&format!("zk_elections_total{{cause=\"{cause}\"}}"));
        Ok(Self {
            absences: value("unavailable_time_count")?,
            absent_ms: value("unavailable_time_sum")?,
            unplanned: elections("leader_lost")? + elections("quorum_lost")?,
            epoch: value("zk_epoch")?,
            connections: value("num_alive_connections")?,
        })
    }
}

/// Aggregates the election metrics of an ensemble's servers since monitoring began.
#[derive(Debug, Default)]
pub(super) struct ElectionMonitor {
    /// The latest metrics of each server, keyed by pod uid.
    servers: BTreeMap<String, ElectionMetrics>,
    /// The longest time for which a server was without a leader.
    pub(super) longest: Duration,
    /// Number of unplanned elections, counted once for each participating server.
    pub(super) unplanned: u64,
    /// The highest epoch that any server reported.
    pub(super) epoch: u64,
}

impl ElectionMonitor {
    /// Records the current metrics of all servers as the baseline. Fails if a server does not answer.
    pub(super) fn begin(context: &CheckContext<'_>) -> Result<Self> {
        let mut watch = Self::default();
        for pod in context.zke.pods()? {
            let counted = ElectionMetrics::of(&pod)?;
            watch.epoch = watch.epoch.max(counted.epoch);
            let uid = uid(&pod).context("a pod without uid")?;
            watch.servers.insert(uid.to_owned(), counted);
        }
        Ok(watch)
    }

    /// Polls the metrics of all `pods`, even if some fail because they are starting or stopping. Returns the first error.
    pub(super) fn look(&mut self, pods: &[Value]) -> Result<()> {
        let looks: Vec<Result<()>> = pods.iter().map(|pod| self.look_at(pod)).collect();
        looks.into_iter().collect()
    }

    fn look_at(&mut self, pod: &Value) -> Result<()> {
        let now = ElectionMetrics::of(pod)?;
        ensure!(
            now.connections == 0,
            "a client is connected, and nobody should be"
        );
        let uid = uid(pod).context("a pod without uid")?;
        let before = self.servers.insert(uid.to_owned(), now);
        // A counter that has decreased means that the process has restarted, so the baseline is zero.
        let before = before
            .filter(|before| before.absences <= now.absences)
            .unwrap_or_default();
        // Ignore a starting server's first search for the leader, even if it takes a second election. No client waits for that
        // server.
        let starts = before.absences == 0 && now.absences <= 1;
        if !starts {
            let absent = Duration::from_millis(now.absent_ms.saturating_sub(before.absent_ms));
            self.longest = self.longest.max(absent);
            self.unplanned += now.unplanned.saturating_sub(before.unplanned);
        }
        self.epoch = self.epoch.max(now.epoch);
        Ok(())
    }
}
