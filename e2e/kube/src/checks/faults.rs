//! Force-deletes pods under a steady write load. Writes must resume in time, and no acknowledged write may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{Client, wait_for};
use serde_json::Value;
use zk_wire::client::Request;

use super::clients::equal_digests;
use super::{CheckContext, READY_LIMIT};
use crate::Kubectl;
use crate::load::Load;
use crate::zke::{self, is_ready};

const WRITERS: usize = 4;
/// Number of acknowledged writes to wait for before a fault, so that it hits a running load.
const WARM_UP_WRITES: usize = 200;
/// Timeout for writes to resume after the leader is killed.
const LEADER_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for writes to resume after all pods are killed.
pub(super) const ALL_LIMIT: Duration = Duration::from_secs(30);

/// Number of pipelined reads during verification. A long load writes several hundred thousand znodes.
const READS_AT_ONCE: usize = 100;

/// Force-deletes the leader's pod under a write load.
pub(super) fn leader_pod_dies(context: &CheckContext<'_>) -> Result<String> {
    let leader = context.zke.leader_pod()?;
    under_load(context, "/leader-dies", &[leader], LEADER_LIMIT)
}

/// Force-deletes all pods at once under a write load.
pub(super) fn all_pods_die(context: &CheckContext<'_>) -> Result<String> {
    let pods: Vec<String> = context.zke.pods()?.iter().map(zke::pod_name).collect();
    under_load(context, "/all-die", &pods, ALL_LIMIT)
}

fn under_load(
    context: &CheckContext<'_>,
    base: &str,
    victims: &[String],
    limit: Duration,
) -> Result<String> {
    with_fault_under_load(context, base, limit, || replace_by_force(context, victims))
}

/// Force-deletes the pods `victims`, and waits until their replacements are ready. The kubelet may keep an old process running
/// for a while, so a check that did not wait could pass without any fault.
pub(super) fn replace_by_force(context: &CheckContext<'_>, victims: &[String]) -> Result<()> {
    let before = zke::uids(&context.zke.pods()?);
    delete_by_force(context.zke.kubectl, context.zke.namespace, victims)?;
    wait_replaced(context, victims, &before)
}

/// Deletes a pod, and waits until its replacement and the ensemble are ready.
pub(super) fn replace(context: &CheckContext<'_>, pod: &str) -> Result<()> {
    let before = zke::uids(&context.zke.pods()?);
    context
        .zke
        .kubectl
        .delete_pods(context.zke.namespace, &[pod])?;
    wait_replaced(context, &[pod.to_owned()], &before)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)
}

/// Waits until each pod in `victims` is ready with a UID that is not in `before`.
pub(super) fn wait_replaced(
    context: &CheckContext<'_>,
    victims: &[String],
    before: &BTreeSet<String>,
) -> Result<()> {
    wait_for("other pods in their place", READY_LIMIT, || {
        let pods = context.zke.pods()?;
        let anew =
            |pod: &&Value| is_ready(pod) && zke::uid(pod).is_some_and(|uid| !before.contains(uid));
        let anew: Vec<String> = pods.iter().filter(anew).map(zke::pod_name).collect();
        let all = victims.iter().all(|victim| anew.contains(victim));
        ensure!(all, "{anew:?} so far");
        Ok(())
    })
}

/// Force-deletes `pods` with no grace period, and does not wait for them to stop.
pub(super) fn delete_by_force(kubectl: &Kubectl, namespace: &str, pods: &[String]) -> Result<()> {
    let mut words = vec!["delete", "pod", "--namespace", namespace];
    words.extend(["--force", "--grace-period=0", "--wait=false"]);
    words.extend(pods.iter().map(String::as_str));
    kubectl.run(&words)?;
    Ok(())
}

/// Injects a fault under a write load. Checks that writes resume within `limit`, and that every pod has all acknowledged writes.
pub(super) fn with_fault_under_load(
    context: &CheckContext<'_>,
    base: &str,
    limit: Duration,
    happens: impl Fn() -> Result<()>,
) -> Result<String> {
    let load = Load::start(context.service()?, base, WRITERS)?;
    load.wait_more(WARM_UP_WRITES, Duration::from_secs(20))?;
    let killed = Instant::now();
    happens()?;
    // Wait longer than `limit`, so that a slow recovery is reported as a measured gap instead of a timeout.
    load.wait_more(WARM_UP_WRITES, limit * 3)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    load.wait_more(WARM_UP_WRITES, limit)?;
    let gap = load.longest_gap_since(killed);
    let acknowledged = load.finish()?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    if gap > limit {
        bail!(
            "no write succeeded for {:.1} s, more than {} s",
            gap.as_secs_f32(),
            limit.as_secs()
        );
    }
    Ok(format!(
        "{} acknowledged writes, all there, longest gap {:.2} s, digest {digest}",
        acknowledged.len(),
        gap.as_secs_f32()
    ))
}

/// Checks that every pod has all `acknowledged` znodes with their data.
pub(super) fn check_writes_on_all_pods(
    context: &CheckContext<'_>,
    acknowledged: &BTreeMap<String, Vec<u8>>,
) -> Result<()> {
    for (name, address, _) in context.pods()? {
        let mut client = Client::connect(address, Duration::from_secs(10))?;
        client.sync()?;
        check_writes(&mut client, acknowledged).with_context(|| format!("on {name}"))?;
        client.close()?;
    }
    Ok(())
}

/// Checks that `client` can read all `acknowledged` znodes with their data.
pub(super) fn check_writes(
    client: &mut Client,
    acknowledged: &BTreeMap<String, Vec<u8>>,
) -> Result<()> {
    let all: Vec<(&String, &Vec<u8>)> = acknowledged.iter().collect();
    for some in all.chunks(READS_AT_ONCE) {
        let read = |(path, _): &(&String, &Vec<u8>)| Request::GetData {
            path: (*path).clone(),
            watch: false,
        };
        let replies = client.call_all(&some.iter().map(read).collect::<Vec<_>>())?;
        for ((path, data), reply) in some.iter().zip(replies) {
            let found = match reply {
                Ok(mut reader) => reader.buffer()?,
                Err(code) => bail!("{path} is lost: error {code}"),
            };
            if found.as_deref() != Some(data.as_slice()) {
                bail!("{path} holds something else");
            }
        }
    }
    Ok(())
}
