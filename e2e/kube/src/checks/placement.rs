//! Tests where the README's manifest puts its voters on clusters without zones, and with a single node.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::context::with_cleanup;
use super::examples::readme_manifest;
use super::observers::{ZONE_LABEL, Zones, zones};
use super::validation::set;
use super::{CheckContext, published, reset_ensemble};
use crate::zke::{Zke, node_name, text_at};

/// Checks that voters spread over nodes without zone labels, even when two of the three nodes are busy and the scheduler's
/// resource scores favour the third.
pub(super) fn voters_spread_without_zones(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    let outcome = remove_zone_labels(&context.zke, &zones).and_then(|()| {
        context.in_namespace("no-zones", |context| {
            for node in zones.values().take(2) {
                reserve_a_third(&context.zke, node)?;
            }
            context.apply_ready(&readme_manifest(context.zke.name)?)?;
            let pods = context.zke.pods()?;
            let nodes: BTreeSet<&str> = pods.iter().map(node_name).collect();
            ensure!(nodes.len() == 3, "the voters are on {nodes:?}");
            published::wait_serving(context)?;
            context.wait_condition("NodeFaultTolerant", "True")
        })
    });
    let summary = with_cleanup(outcome, restore_zone_labels(&context.zke, &zones))?;
    reset_ensemble(context)?;
    Ok(summary)
}

/// Pins all voters to one node. The ensemble must serve on all its addresses, and report `NodeFaultTolerant=False`.
pub(super) fn single_node_is_reported(context: &CheckContext<'_>) -> Result<String> {
    let node = zones(context)?.into_values().next().context("no node")?;
    context.in_namespace("one-node", |context| {
        let mut manifest = readme_manifest(context.zke.name)?;
        let template = json!({ "nodeSelector": { "kubernetes.io/hostname": node } });
        set(&mut manifest, "/spec/voters/template", template)?;
        context.apply_ready(&manifest)?;
        published::wait_serving(context)?;
        context.wait_condition("NodeFaultTolerant", "False")?;
        let message = context.wait_condition("NodeFaultTolerant", "NodeHoldsQuorum")?;
        ensure!(message.contains(&node), "{node} is not named: {message}");
        Ok(message)
    })
}

/// Removes the zone label from all nodes. A kubelet sets labels only when it registers its node, so it does not restore them.
fn remove_zone_labels(zke: &Zke<'_>, zones: &Zones) -> Result<()> {
    for node in zones.values() {
        zke.run(&["label", "node", node, &format!("{ZONE_LABEL}-")])?;
    }
    Ok(())
}

pub(super) fn restore_zone_labels(zke: &Zke<'_>, zones: &Zones) -> Result<()> {
    for (zone, node) in zones {
        let label = format!("{ZONE_LABEL}={zone}");
        zke.run(&["label", "node", node, &label, "--overwrite"])?;
    }
    Ok(())
}

/// Creates a pod that requests a third of the node's CPU and memory. The pod never starts, because its image is missing, but the
/// scheduler counts its requests.
fn reserve_a_third(zke: &Zke<'_>, node: &str) -> Result<()> {
    let object = zke.kubectl.get(zke.namespace, &["node", node])?;
    let cores = text_at(&object, "/status/capacity/cpu").parse::<u64>();
    let cores = cores.context("the node's CPU capacity")?;
    let memory = text_at(&object, "/status/capacity/memory");
    let digits = memory.trim_end_matches(char::is_alphabetic);
    let unit = memory.trim_start_matches(char::is_numeric);
    let amount = digits
        .parse::<u64>()
        .context("the node's memory capacity")?;
    let requests = json!({
        "cpu": format!("{}m", cores * 1000 / 3),
        "memory": format!("{}{unit}", amount / 3),
    });
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": format!("filler-{node}") },
        "spec": {
            "nodeName": node,
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": false,
            "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{
                "name": "filler",
                "image": "quorate.dev/absent:1",
                "imagePullPolicy": "Never",
                "resources": { "requests": requests },
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
        },
    });
    // The API server refuses pods until the controller has created the new namespace's service account.
    zke.run(&[
        "wait",
        "serviceaccount/default",
        "--for=create",
        "--timeout=1m",
    ])?;
    zke.kubectl.apply(zke.namespace, &pod).map(drop)
}
