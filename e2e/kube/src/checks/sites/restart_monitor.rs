//! Watches the restarts of the voters of several sites, and fails if two are down together.
//!
//! A voter counts as down from when its pod is terminating or its server stops answering, until a server with its id serves clients
//! again. A running server that briefly has no leader is not down.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::Value;

use super::site::Site;
use crate::checks::ADMIN_PORT;
use crate::checks::stages::STAGE_LIMIT;
use crate::connect;
use crate::watch::Watch;
use crate::zke::uid;

/// Timeout for a watch to deliver the present state of its pod.
const WATCH_LIMIT: Duration = Duration::from_secs(30);

/// Time for which a poll waits for a pod's watch event. It also limits the rate of status queries.
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Watches the voters of all sites.
pub(super) struct RestartMonitor(Vec<Voter>);

struct Voter {
    name: String,
    watch: Watch,
    /// The latest version of the pod.
    pod: Value,
    /// UID of the pod that is to be replaced.
    old_uid: String,
    is_down: bool,
}

impl RestartMonitor {
    pub(super) fn start(sites: &[&Site<'_>]) -> Result<Self> {
        let mut voters = Vec::new();
        for site in sites {
            for name in site.pod_names() {
                let watch = Watch::start(site.kubectl(), &site.namespace, "pod", &name)?;
                let pod = watch
                    .next_within(WATCH_LIMIT)?
                    .context("the watch shows no pod")?;
                voters.push(Voter {
                    name: format!("{name} of site {}", site.name),
                    old_uid: uid(&pod).context("a pod without uid")?.to_owned(),
                    watch,
                    pod,
                    is_down: false,
                });
            }
        }
        Ok(Self(voters))
    }

    /// Waits until every voter serves from a new pod.
    pub(super) fn wait_all_restarted(mut self) -> Result<()> {
        let mut down_before: Vec<String> = Vec::new();
        wait_for("the restart of all voters", STAGE_LIMIT, || {
            if let Err(error) = self.poll(&mut down_before) {
                return Ok(Err(error));
            }
            let left = self
                .names(|voter| voter.is_down || uid(&voter.pod) == Some(voter.old_uid.as_str()));
            ensure!(left.is_empty(), "{left:?} to go");
            Ok(Ok(()))
        })?
    }

    /// Polls all voters, and fails if two were down in both this poll and the previous poll. The voters are queried sequentially,
    /// so a single poll cannot prove that outages overlap.
    fn poll(&mut self, down_before: &mut Vec<String>) -> Result<()> {
        self.0.iter_mut().try_for_each(Voter::poll)?;
        let down = self.names(|voter| voter.is_down);
        down_before.retain(|name| down.contains(name));
        ensure!(
            down_before.len() < 2,
            "{} were down together",
            down_before.join(" and ")
        );
        *down_before = down;
        Ok(())
    }

    fn names(&self, is_chosen: impl Fn(&Voter) -> bool) -> Vec<String> {
        let chosen = self.0.iter().filter(|voter| is_chosen(voter));
        chosen.map(|voter| voter.name.clone()).collect()
    }
}

impl Voter {
    fn poll(&mut self) -> Result<()> {
        while let Some(pod) = self.watch.next_within(POLL_INTERVAL)? {
            self.pod = pod;
        }
        self.is_down = self.pod.pointer("/metadata/deletionTimestamp").is_some()
            || match connect::pod(&self.pod, ADMIN_PORT).and_then(admin::status) {
                Ok(report) => self.is_down && !report.serving,
                Err(_) => true,
            };
        Ok(())
    }
}
