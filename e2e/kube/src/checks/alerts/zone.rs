//! Tests the alerts for a network partition of a zone that has a voter and an observer. The zone's processes keep
//! running.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use quorate_testkit::cluster::{Node, network};
use quorate_testkit::peers::wait_for;
use serde_json::Value;

use super::{AlertMonitor, check_no_write_lost};
use crate::checks::node_loss::{ensure_own_cluster, victim, wait_nodes_recovered};
use crate::checks::observers::{with_observers, zones};
use crate::checks::{CheckContext, READY_LIMIT, reset_ensemble};
use crate::load::Load;
use crate::zke::condition;

/// A single writer, because every write is read back from every pod at the end.
const WRITERS: usize = 1;

/// The `for` durations of `ZkQuorumAtRisk` and `ZkObserverZoneEmpty`.
const AT_RISK_FOR: Duration = Duration::from_secs(300);
const ZONE_EMPTY_FOR: Duration = Duration::from_secs(600);

/// Alerts that are allowed to fire during a zone outage.
const ALLOWED_ALERTS: [&str; 2] = ["ZkQuorumAtRisk", "ZkObserverZoneEmpty"];

/// A node that is disconnected from the network. Dropping it reconnects the node.
struct IsolatedNode(Node);

impl Drop for IsolatedNode {
    fn drop(&mut self) {
        if let Err(error) = network::rejoin(&self.0) {
            eprintln!("node {} stays cut off: {error:#}", self.0.name);
        }
    }
}

/// Checks that `ZkQuorumAtRisk` and `ZkObserverZoneEmpty` fire while the leader's zone is partitioned, and resolve afterwards.
pub(in crate::checks) fn zone_is_cut(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let wanted = with_observers(&zones(context)?, 3)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let watch = AlertMonitor::start(context)?;
    let load = Load::start(context.service()?, "/zone-cut", WRITERS)?;
    let node = victim(context, true)?;
    let voter = context.zke.leader_pod()?;
    let zone = node.zone();
    let at_risk = watch.expected("ZkQuorumAtRisk", "warning", &[]);
    let empty = watch.expected("ZkObserverZoneEmpty", "warning", &[("zone", &zone)]);
    let gone = Instant::now();
    network::isolate(&node)?;
    let cut = IsolatedNode(node.clone());
    let risk_fired = watch.fires(&at_risk, gone, watch.scale.wait(AT_RISK_FOR))?;
    let empty_fired = watch.fires(&empty, gone, watch.scale.wait(ZONE_EMPTY_FOR))?;
    let back = Instant::now();
    drop(cut);
    let risk_ended = watch.ends(&at_risk, back, Duration::ZERO)?;
    let empty_ended = watch.ends(&empty, back, Duration::ZERO)?;
    let writes = check_no_write_lost(context, load)?;
    watch.check_fired_only(&ALLOWED_ALERTS)?;
    reset_ensemble(context)?;
    wait_nodes_recovered(context)?;
    restore_zone_spread(context, &voter)?;
    Ok(format!(
        "the leader's zone {zone} was cut off: ZkQuorumAtRisk fired after {:.0} s and ended {:.0} s after it was \
         back, ZkObserverZoneEmpty {:.0} s and {:.0} s; {writes}",
        risk_fired.as_secs_f32(),
        risk_ended.as_secs_f32(),
        empty_fired.as_secs_f32(),
        empty_ended.as_secs_f32()
    ))
}

/// Recreates the pod `voter`, so that each zone has a voter again. Kubernetes evicts the pod after five minutes of a node outage.
/// Its volume is not zonal, so it may have moved to another zone, which would fire an alert in later checks.
fn restore_zone_spread(context: &CheckContext<'_>, voter: &str) -> Result<()> {
    let zke = &context.zke;
    zke.kubectl.delete_pods(zke.namespace, &[voter])?;
    wait_for("a voter in each zone", READY_LIMIT, || {
        let object = zke.get()?;
        let spread = condition(&object, "ZoneFaultTolerant");
        match spread.and_then(|c| c.get("status")).and_then(Value::as_str) {
            Some("True") => Ok(()),
            _ => bail!("{spread:?}"),
        }
    })?;
    zke.wait_ready(context.progress, READY_LIMIT)
}
