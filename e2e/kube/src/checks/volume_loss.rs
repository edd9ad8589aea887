//! Deletes the volume and pod of each voter in turn, including the leader. The voter must restart empty and synchronize
//! before it votes. No acknowledged write may be lost.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{admin, wait_for};

use super::clients::equal_digests;
use super::faults::{check_writes_on_all_pods, wait_replaced};
use super::{ADMIN_PORT, CheckContext, READY_LIMIT};
use crate::connect;
use crate::load::Load;
use crate::zke::{self, pod_name};

const WRITERS: usize = 4;

/// Number of acknowledged writes to wait for before and after each volume loss.
const WARM_UP_WRITES: usize = 200;

/// Timeout for Kubernetes to create a new volume and pod.
const REPLACED_LIMIT: Duration = Duration::from_secs(120);

/// Maximum allowed time without an acknowledged write. It covers an election after the leader receives SIGTERM.
const GAP_LIMIT: Duration = Duration::from_secs(5);

/// Deletes each voter's volume in turn under load, at least once that of the current leader. No acknowledged write may be lost.
pub(super) fn each_voter_loses_its_volume(context: &CheckContext<'_>) -> Result<String> {
    let load = Load::start(context.service()?, "/disks", WRITERS)?;
    let mut said = Vec::new();
    let mut left: Vec<String> = context.zke.pods()?.iter().map(pod_name).collect();
    let mut leaders = 0;
    while !left.is_empty() {
        let leader = context.zke.leader_pod()?;
        // Prefer the current leader if it still has its original volume, because that is the harder case.
        let chosen = left.iter().position(|pod| *pod == leader).unwrap_or(0);
        let victim = left.swap_remove(chosen);
        leaders += u8::from(victim == leader);
        let figures = lose(context, &load, &victim).with_context(|| victim.clone())?;
        let leads = if victim == leader {
            " (the leader)"
        } else {
            ""
        };
        said.push(format!("{victim}{leads}: {figures}"));
    }
    ensure!(leaders > 0, "no leader lost its volume");
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    Ok(format!(
        "{} acknowledged writes, all there on each pod, digest {digest}\n      {}",
        acknowledged.len(),
        said.join("\n      ")
    ))
}

/// Deletes the data volume of `pod`, and waits until its server is a voter again.
pub(super) fn lose(context: &CheckContext<'_>, load: &Load, pod: &str) -> Result<String> {
    lose_volume(context, load, pod, "data")
}

/// Deletes `pod` and its claim for `volume` (`data` or `txlog`), and waits until its server is a voter again.
pub(super) fn lose_volume(
    context: &CheckContext<'_>,
    load: &Load,
    pod: &str,
    volume: &str,
) -> Result<String> {
    load.wait_more(WARM_UP_WRITES, GAP_LIMIT * 4)?;
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let claim = format!("{volume}-{pod}");
    let before = [uid(context, "pvc", &claim)?, uid(context, "pod", pod)?];
    let began = Instant::now();
    // Delete the pod too, because a claim is not removed while a pod uses it.
    for words in [["pvc", &claim], ["pod", pod]] {
        let words = [
            &["delete", "--namespace", namespace, "--wait=false"],
            &words[..],
        ];
        kubectl.run(&words.concat())?;
    }
    wait_for("another volume and another pod", REPLACED_LIMIT, || {
        let found = [uid(context, "pvc", &claim), uid(context, "pod", pod)].map(Result::ok);
        let [Some(new_claim), Some(new_pod)] = &found else {
            bail!("{found:?}");
        };
        ensure!(
            *new_claim != before[0] && *new_pod != before[1],
            "the old ones are there"
        );
        Ok(())
    })?;
    // The ensemble's status may still describe the deleted pod.
    wait_replaced(context, &[pod.to_owned()], &before.into())?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let healed = began.elapsed();
    load.wait_more(WARM_UP_WRITES, GAP_LIMIT * 4)?;
    let gap = load.longest_gap_since(began);
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    same_members(context)?;
    Ok(format!(
        "all voters again after {:.0} s, longest write gap {:.2} s",
        healed.as_secs_f32(),
        gap.as_secs_f32()
    ))
}

fn uid(context: &CheckContext<'_>, kind: &str, name: &str) -> Result<String> {
    let object = context
        .zke
        .kubectl
        .get(context.zke.namespace, &[kind, name])?;
    Ok(zke::uid(&object)
        .context("an object without a uid")?
        .to_owned())
}

/// Checks that every server's config still has exactly the voters 1, 2 and 3.
fn same_members(context: &CheckContext<'_>) -> Result<()> {
    for pod in context.zke.pods()? {
        let status = admin::status(connect::pod(&pod, ADMIN_PORT)?)?;
        ensure!(
            status.config.voters == [1, 2, 3],
            "{} knows the voters {:?}",
            pod_name(&pod),
            status.config.voters
        );
    }
    Ok(())
}
