//! Tests `replaceUnavailableAfter`: when a node is down for longer than that, a replacement server takes over its
//! voter's vote. The original voter regains the vote when the node returns.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::node_outage;
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::node_loss::{ensure_own_cluster, victim};
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT, manifest, reset_ensemble};
use crate::connect;
use crate::load::Load;
use crate::zke::{condition, node_name, pod_name};

const WRITERS: usize = 2;

/// Number of acknowledged writes to wait for before and after each membership change.
const WARM_UP_WRITES: usize = 200;

/// Timeout for the replacement: the node grace period (up to about 50 s), one minute of `replaceUnavailableAfter`, and
/// the startup of the new server.
const REPLACED_LIMIT: Duration = Duration::from_secs(300);

/// Maximum allowed time without an acknowledged write. Only a follower fails, so writes should not pause.
const GAP_LIMIT: Duration = Duration::from_secs(3);

pub(super) fn lost_voter_is_replaced(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let mut wanted = manifest();
    set(
        &mut wanted,
        "/spec/voters/replaceUnavailableAfter",
        json!("1m"),
    )?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let node = victim(context, false)?;
    let pods = context.zke.pods()?;
    let on_node = |pod: &&Value| node_name(pod) == node.name;
    let pod = pods.iter().find(on_node).map(pod_name);
    let pod = pod.context("a voter on the node")?;
    let id: u64 = pod.rsplit_once('-').context("an ordinal")?.1.parse()?;
    // Write directly to a surviving voter. Through the Service, all writers could be on the lost voter and stall until they time
    // out.
    let survivor = pods
        .iter()
        .find(|pod| !on_node(pod))
        .context("a voter on another node")?;
    let load = Load::start(connect::pod(survivor, CLIENT_PORT)?, "/replaced", WRITERS)?;
    load.wait_more(WARM_UP_WRITES, Duration::from_secs(20))?;
    let began = Instant::now();
    let gone = node_outage::NodeOutage::new(context.layout, &node)?;
    let others: Vec<u64> = (1..=4).filter(|other| *other != id + 1).collect();
    wait_voters(context, &others)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let replaced = began.elapsed();
    check_replacement_reported(context)?;
    load.wait_more(WARM_UP_WRITES, Duration::from_secs(20))?;
    let back = Instant::now();
    gone.comes_back()?;
    wait_voters(context, &[1, 2, 3])?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    wait_for("the other pod to go", READY_LIMIT, || {
        let pods = context.zke.pods()?.len();
        ensure!(pods == 3, "{pods} pods");
        Ok(())
    })?;
    let returned = back.elapsed();
    load.wait_more(WARM_UP_WRITES, Duration::from_secs(20))?;
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    reset_ensemble(context)?;
    Ok(format!(
        "{pod} was replaced {:.0} s after its loss and had its vote again {:.0} s after its return, longest \
         write gap {:.2} s, {} acknowledged writes, all there, digest {digest}",
        replaced.as_secs_f32(),
        returned.as_secs_f32(),
        gap.as_secs_f32(),
        acknowledged.len()
    ))
}

/// Waits until `status.membership.voters` equals the server ids in `wanted`.
fn wait_voters(context: &CheckContext<'_>, wanted: &[u64]) -> Result<()> {
    wait_for("the members to change", REPLACED_LIMIT, || {
        let object = context.zke.get()?;
        let found = object.pointer("/status/membership/voters").cloned();
        ensure!(found == Some(json!(wanted)), "{found:?}");
        Ok(())
    })
}

/// Checks that `Degraded` reports `VoterReplaced`, and that the disruption budget allows the eviction of another voter.
fn check_replacement_reported(context: &CheckContext<'_>) -> Result<()> {
    let object = context.zke.get()?;
    let shown = |kind: &str, field: &str| {
        let value = condition(&object, kind).and_then(|c| c.get(field));
        value.and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    let found = [
        shown("Degraded", "reason"),
        shown("DisruptionSafe", "status"),
    ];
    ensure!(found == ["VoterReplaced", "True"], "{found:?}");
    let budget = format!("pdb/{}-voter", context.zke.name);
    let allowed = "--for=jsonpath={.status.disruptionsAllowed}=1";
    let words = [
        "wait",
        &budget,
        allowed,
        "--namespace",
        context.zke.namespace,
    ];
    context.zke.kubectl.run(&words).map(drop)
}
