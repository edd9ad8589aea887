//! Tests the `ZkDiskWillFill` alert by filling a voter's volume, which is replaced by a small tmpfs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;

use super::{AlertMonitor, check_no_write_lost};
use crate::checks::faults::replace;
use crate::checks::{CheckContext, volume_loss};
use crate::load::Load;
use crate::small_disk::{SmallDisk, volume_of};
use crate::zke::pod_name;

const WRITERS: usize = 2;

/// Free space to leave, in thousandths of the disk: under 3%, but enough for the load until the alert fires.
const LEFT_PER_MILLE: u64 = 25;

/// The `for` duration of the critical `ZkDiskWillFill` alert.
const FULL_FOR: Duration = Duration::from_secs(60);

/// Checks that the critical `ZkDiskWillFill` alert names the pod, and resolves when space is freed. `ZkCapacityLow` must fire
/// too, for the same pod only.
pub(in crate::checks) fn disk_fills(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("the volumes of a cluster of somebody else stay as they are");
    }
    let load = Load::start(context.service()?, "/filled", WRITERS)?;
    let leader = context.zke.leader_pod()?;
    let pods: Vec<String> = context.zke.pods()?.iter().map(pod_name).collect();
    let victim = pods.into_iter().find(|pod| *pod != leader);
    let victim = victim.context("no follower")?;
    let small = SmallDisk::new(&volume_of(
        context.layout,
        &context.zke,
        &format!("data-{victim}"),
    )?)?;
    replace(context, &victim)?;
    let watch = AlertMonitor::start(context)?;
    let full = watch.expected(
        "ZkDiskWillFill",
        "critical",
        &[("pod", &victim), ("dir", "data")],
    );
    small.fill(LEFT_PER_MILLE)?;
    let filled = Instant::now();
    let full_for = watch.scale.wait(FULL_FOR);
    let fired = watch.fires(&full, filled, full_for)?;
    let labels = [("pod", victim.as_str()), ("resource", "disk")];
    let low = watch.expected("ZkCapacityLow", "critical", &labels);
    watch.fires(&low, filled, full_for)?;
    let emptied = Instant::now();
    small.free()?;
    let ended = watch.ends(&full, emptied, Duration::ZERO)?;
    watch.check_fired_only(&["ZkDiskWillFill", "ZkCapacityLow"])?;
    // Query `ALERTS` directly, so that even a pending `ZkCapacityLow` alert for another pod fails the check.
    let of_others =
        format!(r#"count_over_time(ALERTS{{alertname="ZkCapacityLow", pod!="{victim}"}}[1h])"#);
    let others = watch.prometheus.query(&of_others)?;
    ensure!(
        others.is_empty(),
        "other pods lack capacity too: {others:?}"
    );
    drop(small);
    // Unmounting the tmpfs uncovers the volume's earlier data, which is stale by now. Delete the volume instead of reusing it.
    volume_loss::lose(context, &load, &victim)?;
    let writes = check_no_write_lost(context, load)?;
    Ok(format!(
        "the disk of {victim} was filled: ZkDiskWillFill fired after {:.0} s and ended {:.0} s after there was \
         room; {writes}",
        fired.as_secs_f32(),
        ended.as_secs_f32()
    ))
}
