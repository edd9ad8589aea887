//! Tests the sync lag alerts by throttling the links to a follower and an observer below the write rate.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::cluster::throttle::PodThrottle;
use serde_json::Value;

use super::{AlertMonitor, ExpectedAlert, check_no_write_lost, node, pod};
use crate::checks::observers::{with_observers, zones};
use crate::checks::{CheckContext, READY_LIMIT, reset_ensemble};
use crate::load::Load;
use crate::zke::{pod_name, role};

const WRITERS: usize = 3;

/// Data size of each znode. At about 50 writes per second, the load is several times the throttled bandwidth.
const DATA_LEN: usize = 2000;

const RATE: &str = "200kbit";

/// The window over which both rules take the median of the lag.
const WINDOW: Duration = Duration::from_secs(5 * 60);

/// The `for` durations of `ZkVoterSyncLag` and `ZkObserverSyncLag`.
const VOTER_FOR: Duration = Duration::from_secs(2 * 60);
const OBSERVER_FOR: Duration = Duration::from_secs(5 * 60);

/// Timeout for a member to catch up once its link is restored.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(2 * 60);

/// Alerts that are allowed to fire. A member that is repeatedly disconnected also counts as unavailable.
const ALLOWED_ALERTS: [&str; 4] = [
    "ZkVoterSyncLag",
    "ZkObserverSyncLag",
    "ZkQuorumAtRisk",
    "ZkObserverZoneEmpty",
];

/// Checks that the lag alerts name the pod and zone of each throttled member, and resolve when the throttling ends.
pub(in crate::checks) fn networks_are_slow(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("the network of a cluster of somebody else stays as it is");
    }
    let wanted = with_observers(&zones(context)?, 3)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let watch = AlertMonitor::start(context)?;
    let load = Load::start_with(context.service()?, "/slow", WRITERS, DATA_LEN)?;
    let leader = context.zke.leader_pod()?;
    let follower = find_pod(context, |pod| {
        role(pod) == Some("voter") && pod_name(pod) != leader
    })?;
    let observer = find_pod(context, |pod| role(pod) == Some("observer"))?;
    let from = Instant::now();
    let slow = [slow(context, &follower)?, slow(context, &observer)?];
    let voter_lags = expected_lag_alert(&watch, "ZkVoterSyncLag", &follower)?;
    let observer_lags = expected_lag_alert(&watch, "ZkObserverSyncLag", &observer)?;
    let window = watch.scale.interval(WINDOW);
    let voter_fired = watch.fires(&voter_lags, from, window + watch.scale.wait(VOTER_FOR))?;
    let observer_fired = watch.fires(
        &observer_lags,
        from,
        window + watch.scale.wait(OBSERVER_FOR),
    )?;
    let good = Instant::now();
    drop(slow);
    let observer_ended = watch.ends(&observer_lags, good, CATCH_UP_LIMIT + window)?;
    let voter_ended = watch.ends(&voter_lags, good, CATCH_UP_LIMIT + window)?;
    let writes = check_no_write_lost(context, load)?;
    watch.check_fired_only(&ALLOWED_ALERTS)?;
    reset_ensemble(context)?;
    Ok(format!(
        "{RATE} to {follower}: ZkVoterSyncLag fired after {:.0} s and ended after {:.0} s; to {observer}: \
         ZkObserverSyncLag fired after {:.0} s and ended after {:.0} s; {writes}",
        voter_fired.as_secs_f32(),
        voter_ended.as_secs_f32(),
        observer_fired.as_secs_f32(),
        observer_ended.as_secs_f32()
    ))
}

fn find_pod(context: &CheckContext<'_>, which: impl Fn(&Value) -> bool) -> Result<String> {
    let pods = context.zke.pods()?;
    let found = pods.iter().find(|pod| which(pod));
    Ok(pod_name(found.context("no such pod")?))
}

/// Throttles the network link to the pod `name` until the returned guard is dropped.
pub(in crate::checks) fn slow(context: &CheckContext<'_>, name: &str) -> Result<PodThrottle> {
    let pod = pod(context, name)?;
    let word = |pointer: &str| pod.pointer(pointer).and_then(Value::as_str);
    PodThrottle::new(
        &node(context, &pod)?,
        word("/status/podIP").context("a pod without an address")?,
        RATE,
    )
}

/// Returns the expected warning `alert`, with the member, pod and zone labels of the pod `name`.
fn expected_lag_alert(
    watch: &AlertMonitor<'_>,
    alert: &'static str,
    name: &str,
) -> Result<ExpectedAlert> {
    let members = watch.prometheus.query(&format!(
        "zke_member_info{} and on (pod) zke_member_info{{pod=\"{name}\"}}",
        watch.selector()
    ))?;
    let labels = &members.first().context("no such member")?.labels;
    let label = |name: &str| labels.get(name).map(String::as_str).unwrap_or_default();
    let labels = [
        ("member", label("member")),
        ("pod", name),
        ("zone", label("zone")),
    ];
    Ok(watch.expected(alert, "warning", &labels))
}
