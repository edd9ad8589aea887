//! Tests the outage of a node, and so of its zone: network, kubelet and servers, including the leader. Writes must
//! continue, and the voter must rejoin when the node returns.

pub(super) mod advice;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::{Node, foreign_kubeconfig, node_outage};
use quorate_testkit::peers::wait_for;
use quorate_testkit::progress::PollResult;
use serde_json::Value;

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::observers::{with_observers, zones};
use super::plugin::transfer_to;
use super::{CheckContext, READY_LIMIT, reset_ensemble};
use crate::load::Load;
use crate::zke::{condition, node_name, pod_name, role};

const WRITERS: usize = 4;

/// Number of acknowledged writes to wait for before and after the outage.
const WARM_UP_WRITES: usize = 200;

/// Maximum allowed time without an acknowledged write: the two-second heartbeat timeout plus an election.
const GAP_LIMIT: Duration = Duration::from_secs(6);

/// Timeout for `WARM_UP_WRITES` writes. It is generous, because only the write gap is under test.
const WARM_UP_LIMIT: Duration = Duration::from_secs(40);

/// Timeout for the conditions to report an unavailable voter.
const REPORTED_LIMIT: Duration = Duration::from_secs(60);

/// Fails and recovers the leader's node, and then a follower's node, under a write load.
pub(super) fn node_is_lost(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let mut said = Vec::new();
    for of_leader in [true, false] {
        let node = victim(context, of_leader)?;
        let name = if of_leader {
            "the leader's"
        } else {
            "a follower's"
        };
        let base = if of_leader {
            "/lost-leader"
        } else {
            "/lost-follower"
        };
        let figures =
            lose(context, &node, base).with_context(|| format!("{name} node {}", node.name))?;
        said.push(format!("{name} node: {figures}"));
    }
    Ok(said.join("\n      "))
}

/// Fails and recovers the leader's zone, which has one voter and two of the six observers.
pub(super) fn zone_with_observers_is_lost(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let wanted = with_observers(&zones(context)?, 6)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let node = victim(context, true)?;
    let figures = lose(context, &node, "/lost-zone")?;
    let object = context.zke.get()?;
    let serve = object.pointer("/status/observers/readyReplicas");
    ensure!(
        serve == Some(&Value::from(6)),
        "of six observers {serve:?} serve"
    );
    reset_ensemble(context)?;
    Ok(format!("the zone of {}: {figures}", node.name))
}

/// Fails unless the harness created the cluster, because it cannot simulate node outages on other clusters.
pub(super) fn ensure_own_cluster(context: &CheckContext<'_>) -> Result<()> {
    ensure!(
        foreign_kubeconfig(context.layout).is_none(),
        "node outages need the harness's own cluster"
    );
    Ok(())
}

/// Waits until no node of the harness's cluster has the taint of an outage. An ensemble is ready again before
/// Kubernetes removes that taint, and until then new pods avoid the node.
pub(super) fn wait_nodes_recovered(context: &CheckContext<'_>) -> Result<()> {
    if foreign_kubeconfig(context.layout).is_some() {
        return Ok(());
    }
    let output = "--output=jsonpath={.items[*].spec.taints[*].key}";
    context.progress.wait("the nodes", READY_LIMIT, || {
        let taints = context.zke.kubectl.run(&["get", "nodes", output])?;
        if taints.contains("/unreachable") || taints.contains("/not-ready") {
            return Ok(PollResult::Waiting(format!("tainted with {taints}")));
        }
        Ok(PollResult::Done(()))
    })
}

/// Picks a node to fail: the leader's node if `of_leader`, and otherwise another node. Never picks the node in whose network
/// namespace the checks run.
pub(super) fn victim(context: &CheckContext<'_>, of_leader: bool) -> Result<Node> {
    let usable: Vec<Node> = context.layout.nodes().into_iter().skip(1).collect();
    wait_for("a leader on the right node", READY_LIMIT, || {
        let leader = context.zke.leader_pod()?;
        let pods = context.zke.pods()?;
        let leads = pods
            .iter()
            .find(|pod| pod_name(pod) == leader)
            .map(node_name);
        let node = usable
            .iter()
            .find(|node| (Some(node.name.as_str()) == leads) == of_leader);
        if let Some(node) = node {
            return Ok(node.clone());
        }
        // The leader is on the node that the checks run on. Move it by a transfer, because a restart would leave the
        // pod's old address in DNS during the outage. The transfer repeats until the status shows the new leader, so it
        // always names the same successor.
        let is_usable = |pod: &&Value| usable.iter().any(|node| node.name == node_name(pod));
        let mut voters = pods.iter().filter(|pod| role(pod) == Some("voter"));
        let successor = voters.find(is_usable).context("no voter on another node")?;
        transfer_to(context, &pod_name(successor))?;
        bail!("{leader} leads")
    })
}

fn lose(context: &CheckContext<'_>, node: &Node, base: &str) -> Result<String> {
    let load = Load::start(context.service()?, base, WRITERS)?;
    load.wait_more(WARM_UP_WRITES, WARM_UP_LIMIT)?;
    let began = Instant::now();
    let gone = node_outage::NodeOutage::new(context.layout, node)?;
    load.wait_more(WARM_UP_WRITES, WARM_UP_LIMIT)?;
    wait_for("the conditions to say so", REPORTED_LIMIT, || {
        let object = context.zke.get()?;
        let status = |kind| {
            let status = condition(&object, kind).and_then(|c| c.get("status"));
            status
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        let found = [
            status("Ready"),
            status("QuorumAvailable"),
            status("DisruptionSafe"),
        ];
        ensure!(found == ["False", "True", "False"], "{found:?}");
        Ok(())
    })?;
    load.wait_more(WARM_UP_WRITES, WARM_UP_LIMIT)?;
    let gap = load.longest_gap_since(began);
    let back = Instant::now();
    gone.comes_back()?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let healed = back.elapsed();
    load.wait_more(WARM_UP_WRITES, WARM_UP_LIMIT)?;
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    Ok(format!(
        "longest write gap {:.1} s, all three voters {:.0} s after it was back, {} acknowledged writes, all \
         there, digest {digest}",
        gap.as_secs_f32(),
        healed.as_secs_f32(),
        acknowledged.len()
    ))
}
