//! Tests that clients of the published connect string keep their sessions through failures and planned work.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::Node;
use quorate_testkit::cluster::node_outage::NodeOutage;
use serde_json::json;

use super::context::with_cleanup;
use super::lock_holder::{LockHolder, with_lock_at};
use super::node_loss::{ensure_own_cluster, victim};
use super::observers::{Zones, scale, with_observers, zones};
use super::operators::StoppedOperator;
use super::plugin::plugin;
use super::published::{self, ADDRESSES};
use super::validation::set;
use super::{CLIENT_PORT, CheckContext};
use crate::connect;
use crate::idle_holders::IdleHolders;
use crate::zke::{node_name, pod_name, role};

/// Three voters, and an observer in each zone.
const PODS: usize = 6;

/// Checks that ninety clients of three libraries keep their locks through a rolling restart, a node failure, drains and scaling.
pub(super) fn published_address_keeps_locks(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let zones = zones(context)?;
    // This check's drains select pods by ensemble name in all namespaces, so the name must differ from the shared ensemble's.
    let summary = context
        .named("orders")
        .in_namespace("sessions", |context| {
            let mut manifest = with_observers(&zones, zones.len())?;
            for (field, value) in [
                ("/metadata/name", json!(context.zke.name)),
                ("/spec/voters/storage/storageClassName", json!("zonal")),
                // All clients share one IP address, so disable the per-address connection limit.
                ("/spec/config", json!({ "maxClientCnxns": "0" })),
            ] {
                set(&mut manifest, field, value)?;
            }
            context.apply_ready(&manifest)?;
            context.wait_healthy(PODS)?;
            published::wait_serving(context)?;
            published::ensure_consistent(context)?;
            let addresses = published::addresses(&context.zke)?;
            let holders = IdleHolders::start(context.progress, &addresses, context.service()?)?;
            let (stages, count) = holders.during(|holders| run_stages(context, &zones, holders))?;
            Ok(format!("{count} clients kept their locks\n      {stages}"))
        })?;
    // The failed node also ran a pod of the ensemble that all checks share, so wait until that ensemble has recovered.
    context.wait_healthy(3)?;
    Ok(summary)
}

/// Restarts the ensemble, fails a node, drains each node and scales, and checks after each stage that `holders` still have their
/// locks. Returns the duration of each stage.
fn run_stages(context: &CheckContext<'_>, zones: &Zones, holders: &IdleHolders) -> Result<String> {
    let mut durations = Vec::new();
    let mut stage = |name: &str, pods: usize, disrupt: &dyn Fn() -> Result<()>| -> Result<()> {
        context.progress.say(format!("stage: {name}"));
        let began = Instant::now();
        disrupt()
            .and_then(|()| context.wait_healthy(pods))
            .and_then(|()| holders.ensure_all_held())
            .with_context(|| format!("in the stage \"{name}\""))?;
        durations.push(format!("{name}: {:.0} s", began.elapsed().as_secs_f32()));
        Ok(())
    };
    stage("rolling restart", PODS, &|| {
        context.replacing("pods", || plugin(context, &["restart", context.zke.name]))
    })?;
    stage("dead node", PODS, &|| kill_node(context))?;
    for node in zones.values() {
        stage(&format!("drain of {node}"), PODS, &|| drain(context, node))?;
    }
    for voters in [5_usize, 3] {
        stage(&format!("{voters} voters"), voters + zones.len(), &|| {
            context
                .zke
                .patch(&json!({ "voters": { "replicas": voters } }))
        })?;
    }
    for observers in [6_u8, 0, 3] {
        let pods = 3 + usize::from(observers);
        stage(&format!("{observers} observers"), pods, &|| {
            scale(context, observers)?;
            context.wait_objects("pods", |now| now.len() == pods)
        })?;
    }
    Ok(durations.join("\n      "))
}

/// Fails a node that does not run the leader, and recovers it once Kubernetes has removed its pods from the Services.
pub(super) fn kill_node(context: &CheckContext<'_>) -> Result<()> {
    published::wait_serving(context)?;
    lose_node(context, &victim(context, false)?)
}

/// Fails `node`, and recovers it once Kubernetes has removed its pods from the Services.
pub(super) fn lose_node(context: &CheckContext<'_>, node: &Node) -> Result<()> {
    let outage = NodeOutage::new(context.layout, node)?;
    published::wait_endpoints(context, "endpoints on the dead node", 0, |endpoint| {
        endpoint.node == node.name
    })?;
    outage.comes_back()
}

pub(super) fn drain(context: &CheckContext<'_>, node: &str) -> Result<()> {
    let kubectl = context.zke.kubectl;
    let selector = format!("--pod-selector=quorate.dev/ensemble={}", context.zke.name);
    let drained = kubectl.run(&[
        "drain",
        node,
        &selector,
        "--delete-emptydir-data",
        "--timeout=3m",
    ]);
    with_cleanup(drained, kubectl.run(&["uncordon", node])).map(drop)
}

/// Deletes the observer and then the voter in the client's zone while no operator runs. The connect string must keep serving.
pub(super) fn zone_falls_back_without_the_operator(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    // This process connects from the first node, so that node's zone is the client's zone.
    let node = zones.values().next().context("no zone")?;
    context.in_namespace("fallback", |context| {
        let (zke, kubectl) = (&context.zke, context.zke.kubectl);
        context.apply_ready(&with_observers(&zones, zones.len())?)?;
        context.wait_healthy(PODS)?;
        published::wait_serving(context)?;
        for endpoint in published::endpoints(zke)? {
            ensure!(
                zones.get(&endpoint.hinted_zone) == Some(&endpoint.node),
                "{endpoint:?} has no hint for its zone"
            );
        }
        let pods = zke.pods()?;
        let local = |wanted: &str| {
            let mut pods = pods.iter();
            let pod = pods.find(|pod| role(pod) == Some(wanted) && node_name(pod) == node.as_str());
            pod.with_context(|| format!("no {wanted} on {node}"))
        };
        let (observer, voter) = (local("observer")?, local("voter")?);
        let addresses = published::addresses(zke)?;
        // The session starts on the observer that will be deleted, and then tries the published addresses in turn.
        let (first, attempts) = (connect::pod(observer, CLIENT_PORT)?, AtomicUsize::new(0));
        let next_address = || {
            let mut order = std::iter::once(first).chain(addresses.iter().copied().cycle());
            let attempt = attempts.fetch_add(1, Ordering::Relaxed);
            order.nth(attempt).context("no address")
        };
        with_lock_at(&next_address, |holder| {
            let stopped = StoppedOperator::new(kubectl)?;
            stopped.wait_until_gone(context.progress)?;
            kubectl.run(&["cordon", node])?;
            let emptied = empty_zone(
                context,
                holder,
                &addresses,
                &pod_name(observer),
                &pod_name(voter),
            );
            with_cleanup(emptied, kubectl.run(&["uncordon", node]))?;
            drop(stopped);
            published::wait_serving(context)?;
            context.wait_healthy(PODS)
        })
    })
}

/// Deletes the servers of a cordoned node. The observer stays pending, and the voter is recreated in another zone.
fn empty_zone(
    context: &CheckContext<'_>,
    holder: &LockHolder<'_>,
    addresses: &[SocketAddr],
    observer: &str,
    voter: &str,
) -> Result<()> {
    let zke = &context.zke;
    let ensure_served = || {
        holder.wait_for_write()?;
        let mut addresses = addresses.iter().copied();
        addresses.try_for_each(published::ensure_serves)
    };
    zke.kubectl.delete_pods(zke.namespace, &[observer])?;
    ensure_served().context("without the zone's observer")?;
    zke.kubectl.delete_pods(zke.namespace, &[voter])?;
    published::wait_endpoints(
        context,
        "addresses of the new voter",
        ADDRESSES,
        |endpoint| endpoint.pod == voter,
    )?;
    ensure_served().context("without a server in the zone")
}
