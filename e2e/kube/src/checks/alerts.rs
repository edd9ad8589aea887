//! Tests the shipped alerting rules with a real Prometheus and real faults. Each alert must fire in time, carry the
//! labels of the affected pod or zone, and resolve when the fault ends.
//!
//! The checks state durations as the shipped rules have them. Without `--soak`, a [`TimeScale`] shortens both the rules
//! and the waits.

/// The alert for an ensemble whose data is about to exceed its disk or memory capacity.
pub(super) mod capacity;
/// The alert for an expiring certificate.
pub(super) mod certificate;
/// The alert for repeated leader failures.
pub(super) mod churn;
/// Dashboard queries, including those written for Apache ZooKeeper.
pub(super) mod dashboards;
/// The alert for a nearly full disk.
pub(super) mod disk;
/// The alerts for members that lag because of a slow network.
pub(super) mod lag;
/// Planned maintenance, which must not fire any alert.
pub(super) mod maintenance;
/// The alert for an absent operator.
pub(super) mod operator;
/// The alert for a failing backup object store.
pub(super) mod store;
/// The alerts for a partitioned zone.
pub(super) mod zone;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::{self, Node};
use quorate_testkit::peers::wait_for;
use serde_json::Value;

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::{CheckContext, READY_LIMIT};
use crate::OPERATOR_NAMESPACE;
use crate::load::Load;
use crate::prometheus::{Alert, Prometheus, TimeScale};
use crate::zke::{is_ready, node_name, pod_name};

/// Timeout for the first scrape of all pods.
const SEEN_LIMIT: Duration = Duration::from_secs(120);

/// Allowance for Kubernetes, the operator and the servers to notice a fault or its end. It is not scaled.
const REACTION_TIME: Duration = Duration::from_secs(60);

/// The shipped scrape interval plus the shipped evaluation interval.
const SAMPLING_DELAY: Duration = Duration::from_secs(60);

/// Polling interval for Prometheus.
const POLL_PAUSE: Duration = Duration::from_secs(1);

const MINUTE: Duration = Duration::from_secs(60);

/// A Prometheus that monitors the ensemble under test.
struct AlertMonitor<'a> {
    context: &'a CheckContext<'a>,
    prometheus: Prometheus,
    scale: TimeScale,
    began: Instant,
}

/// The name, severity and labels of an alert that a check expects.
#[derive(Debug)]
struct ExpectedAlert {
    name: &'static str,
    severity: &'static str,
    labels: BTreeMap<String, String>,
}

impl ExpectedAlert {
    /// Returns an expected alert without labels to match, for alerts that concern the whole cluster.
    fn cluster_wide(name: &'static str, severity: &'static str) -> Self {
        Self {
            name,
            severity,
            labels: BTreeMap::new(),
        }
    }

    fn is(&self, alert: &Alert) -> bool {
        let label = |name: &str| alert.labels.get(name).map(String::as_str);
        label("alertname") == Some(self.name)
            && label("severity") == Some(self.severity)
            && self
                .labels
                .iter()
                .all(|(name, value)| label(name) == Some(value))
    }

    fn title(&self) -> String {
        format!("{} ({})", self.name, self.severity)
    }
}

impl<'a> AlertMonitor<'a> {
    /// Starts Prometheus, and waits until it has scraped every server and the operator that holds the Lease.
    fn start(context: &'a CheckContext<'a>) -> Result<Self> {
        let scale = match context.is_soak {
            true => TimeScale::SHIPPED,
            false => TimeScale::FAST,
        };
        let prometheus = Prometheus::start(context.progress, context.zke.kubectl, scale)?;
        let watch = Self {
            context,
            prometheus,
            scale,
            began: Instant::now(),
        };
        let pods: BTreeSet<String> = context.zke.pods()?.iter().map(pod_name).collect();
        let up = format!("up{} == 1", watch.selector());
        wait_for("every pod to be scraped", SEEN_LIMIT, || {
            let seen = watch.prometheus.query(&up)?;
            let seen: BTreeSet<&str> = seen
                .iter()
                .filter_map(|sample| sample.labels.get("pod").map(String::as_str))
                .collect();
            let leads = watch.prometheus.query("quorate_operator_leading == 1");
            let all = pods.iter().all(|pod| seen.contains(pod.as_str()));
            if all && !leads?.is_empty() {
                return Ok(());
            }
            std::thread::sleep(POLL_PAUSE);
            bail!("{seen:?} so far")
        })?;
        Ok(watch)
    }

    /// Returns a PromQL label selector for this ensemble's series.
    fn selector(&self) -> String {
        let (namespace, ensemble) = (self.context.zke.namespace, self.context.zke.name);
        format!("{{namespace=\"{namespace}\", ensemble=\"{ensemble}\"}}")
    }

    /// Returns an expected alert with this ensemble's namespace and name as labels, plus `labels`.
    fn expected(
        &self,
        name: &'static str,
        severity: &'static str,
        labels: &[(&str, &str)],
    ) -> ExpectedAlert {
        let of = [
            ("namespace", self.context.zke.namespace),
            ("ensemble", self.context.zke.name),
        ];
        let labels = of.iter().chain(labels);
        ExpectedAlert {
            name,
            severity,
            labels: labels
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        }
    }

    /// Waits until the `expected` alert fires, which should take about `wait` from the start of the fault at `from`. Returns the
    /// time since `from`.
    fn fires(&self, expected: &ExpectedAlert, from: Instant, wait: Duration) -> Result<Duration> {
        self.until(expected, from, wait, true)
    }

    /// Waits until the alert resolves, allowing for the rule's range window `window`. Returns the time since `from`.
    fn ends(&self, expected: &ExpectedAlert, from: Instant, window: Duration) -> Result<Duration> {
        self.until(expected, from, window, false)
    }

    fn until(
        &self,
        expected: &ExpectedAlert,
        from: Instant,
        wait: Duration,
        fires: bool,
    ) -> Result<Duration> {
        let what = format!(
            "{} to {}",
            expected.title(),
            if fires { "fire" } else { "end" }
        );
        self.context.progress.say(format!("waiting for {what}"));
        let slack = REACTION_TIME + self.scale.interval(SAMPLING_DELAY);
        let limit = (wait + slack).saturating_sub(from.elapsed());
        wait_for(&what, limit, || {
            let alerts = self.prometheus.alerts()?;
            let found = alerts.iter().any(|a| a.fires() && expected.is(a));
            if found == fires {
                return Ok(());
            }
            std::thread::sleep(POLL_PAUSE);
            bail!("there are {}", format_alerts(&alerts))
        })?;
        let took = from.elapsed();
        let done = format!("{what}: after {:.0} s", took.as_secs_f32());
        self.context.progress.say(done);
        Ok(took)
    }

    /// Checks that no alerts other than `names` have fired in the ensemble's namespace since monitoring began.
    fn check_fired_only(&self, names: &[&str]) -> Result<()> {
        self.only(self.context.zke.namespace, names)
    }

    /// Checks that no alert has fired for the ensemble or the operator since monitoring began.
    fn check_none_fired(&self) -> Result<()> {
        let namespaces = format!("|{OPERATOR_NAMESPACE}|{}", self.context.zke.namespace);
        self.only(&namespaces, &[])
    }

    fn only(&self, namespaces: &str, names: &[&str]) -> Result<()> {
        let fired = self
            .prometheus
            .fired_within(self.began.elapsed() + MINUTE, namespaces)?;
        let others: Vec<_> = fired
            .iter()
            .filter(|(name, _)| !names.contains(&name.as_str()))
            .collect();
        ensure!(
            others.is_empty(),
            "besides {names:?} there fired {others:?}"
        );
        Ok(())
    }
}

/// Formats the states and labels of `alerts` on one line.
fn format_alerts(alerts: &[Alert]) -> String {
    let one = |alert: &Alert| {
        let labels: Vec<String> = alert
            .labels
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        format!("{} {}", alert.state, labels.join(" "))
    };
    let all: Vec<String> = alerts.iter().map(one).collect();
    format!("[{}]", all.join("; "))
}

/// Waits until the ensemble is ready, stops `load`, and checks that every pod has all acknowledged writes.
fn check_no_write_lost(context: &CheckContext<'_>, load: Load) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    Ok(format!(
        "{} acknowledged writes, all there, digest {digest}",
        acknowledged.len()
    ))
}

/// Returns the node on which `pod` runs.
fn node(context: &CheckContext<'_>, pod: &Value) -> Result<Node> {
    let nodes = context.layout.nodes().into_iter();
    let mut of_pod = nodes.filter(|node| node.name == node_name(pod));
    of_pod.next().context("a pod on no node")
}

/// Kills the server container of the pod `name`, and waits until it is ready again. Deleting the pod, even by force, would give
/// the server time to transfer the leadership.
fn kill_server(context: &CheckContext<'_>, name: &str) -> Result<()> {
    let before = pod(context, name)?;
    let id = |pod: &Value| -> Option<String> {
        let id = pod.pointer("/status/containerStatuses/0/containerID")?;
        Some(id.as_str()?.strip_prefix("containerd://")?.to_owned())
    };
    let killed = id(&before).context("a pod without a container")?;
    cluster::kill_container(&node(context, &before)?, &killed)?;
    wait_for("the server to run again", READY_LIMIT, || {
        let now = pod(context, name)?;
        ensure!(
            is_ready(&now) && id(&now).as_ref() != Some(&killed),
            "not ready yet"
        );
        Ok(())
    })
}

/// Returns the ensemble's pod called `name`.
fn pod(context: &CheckContext<'_>, name: &str) -> Result<Value> {
    let pods = context.zke.pods()?.into_iter();
    let mut named = pods.filter(|pod| pod_name(pod) == name);
    named.next().with_context(|| format!("no pod {name}"))
}
