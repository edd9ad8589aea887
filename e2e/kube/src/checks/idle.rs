//! Tests that an ensemble without clients handles restarts, scaling and a node outage as smoothly as a busy one.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::{foreign_kubeconfig, node_outage};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::json;

use super::leaderless::ElectionMonitor;
use super::node_loss::victim;
use super::plugin::transfer_to;
use super::scaling::request_voters;
use super::{ADMIN_PORT, CheckContext, READY_LIMIT, reset_ensemble};
use crate::connect;
use crate::zke::{condition, is_ready, node_name, pod_name, uids};

/// Maximum allowed time without a leader during a leadership transfer.
const PLANNED_LIMIT: Duration = Duration::from_millis(200);

/// Maximum allowed time without a leader after its node fails. The heartbeat timeout is two seconds.
const LOST_LIMIT: Duration = Duration::from_secs(5);

/// Timeout for a change to converge. Each voter restart takes a ten-second stabilization delay plus startup.
const DONE_LIMIT: Duration = Duration::from_secs(240);

/// Measures the time without a leader during a rolling restart, a scale-up, a leadership transfer, and a scale-down that removes
/// the leader.
pub(super) fn planned_work(context: &CheckContext<'_>) -> Result<String> {
    let name = context.zke.name;
    let restart = || context.zke.restart();
    let scale = |voters| request_voters(context, voters);
    let last = format!("{name}-voter-4");
    let transfer = || transfer_to(context, &last).map(drop);
    let said = [
        step(context, "restart", 1, 3, true, restart)?,
        step(context, "3 to 5 voters", 0, 5, false, || scale(5))?,
        step(context, "leadership transfer", 1, 5, false, transfer)?,
        step(
            context,
            "5 to 3 voters, the leader leaves",
            1,
            3,
            false,
            || scale(3),
        )?,
    ];
    Ok(format!(
        "the longest time without a leader: {}",
        said.join(", ")
    ))
}

/// Runs the operation `act`, which must cause exactly `leaders` leader changes and no unplanned election. Returns a summary with
/// the longest time without a leader.
fn step(
    context: &CheckContext<'_>,
    what: &str,
    leaders: u64,
    voters: usize,
    replaces: bool,
    act: impl Fn() -> Result<()>,
) -> Result<String> {
    let before = uids(&context.zke.pods()?);
    let mut watch = ElectionMonitor::begin(context)?;
    let epoch = watch.epoch;
    act().with_context(|| what.to_owned())?;
    wait_for(what, DONE_LIMIT, || {
        let pods = context.zke.pods()?;
        watch.look(&pods)?;
        let left = uids(&pods).intersection(&before).count();
        let is_done = pods.len() == voters && pods.iter().all(is_ready) && !(replaces && left > 0);
        ensure!(is_done, "{} pods, {left} of before", pods.len());
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    watch.look(&context.zke.pods()?)?;
    let (longest, unplanned) = (watch.longest, watch.unplanned);
    ensure!(
        unplanned == 0,
        "{what}: {unplanned} servers took part in elections that nobody planned"
    );
    let changes = watch.epoch - epoch;
    ensure!(
        changes == leaders,
        "{what}: the leader changed {changes} times and not {leaders}"
    );
    ensure!(
        longest <= PLANNED_LIMIT,
        "{what}: no leader for {longest:?}"
    );
    Ok(format!("{what} {} ms", longest.as_millis()))
}

/// Fails and recovers the leader's node, and then a follower's node, while no client is connected.
pub(super) fn node_is_lost(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("the nodes of a cluster of somebody else are not taken away");
    }
    let leader = lose(context, true).context("the leader's node")?;
    let follower = lose(context, false).context("a follower's node")?;
    reset_ensemble(context)?;
    Ok(format!(
        "no leader for {:.1} s after the loss of the leader's node, for {:.1} s after that of a follower's, and for \
         no moment when they came back",
        leader.as_secs_f32(),
        follower.as_secs_f32()
    ))
}

/// Fails the leader's or a follower's node, and keeps it down until the ensemble reports `Ready=False`. Returns the time from the
/// failure until a server on another node leads.
fn lose(context: &CheckContext<'_>, of_leader: bool) -> Result<Duration> {
    let node = victim(context, of_leader)?;
    let pods = context.zke.pods()?;
    let stays = |pod: &serde_json::Value| node_name(pod) != node.name;
    let stay: Vec<_> = pods.into_iter().filter(stays).collect();
    let addresses = stay
        .iter()
        .map(|pod| Ok((pod_name(pod), connect::pod(pod, ADMIN_PORT)?)));
    let addresses = addresses.collect::<Result<Vec<_>>>()?;
    let mut watch = ElectionMonitor::begin(context)?;
    let epoch = watch.epoch;
    let began = Instant::now();
    let gone = node_outage::NodeOutage::new(context.layout, &node)?;
    wait_for("a leader elsewhere", LOST_LIMIT * 4, || {
        for (name, address) in &addresses {
            let status = admin::status(*address).with_context(|| name.to_string())?;
            if status.role == quorate_admin::Role::Leader && status.serving {
                return Ok(());
            }
        }
        bail!("none leads")
    })?;
    let leaderless = began.elapsed();
    wait_for("the conditions to say so", READY_LIMIT, || {
        let object = context.zke.get()?;
        let status = condition(&object, "Ready").and_then(|ready| ready.get("status"));
        ensure!(status == Some(&json!("False")), "Ready is {status:?}");
        Ok(())
    })?;
    watch.look(&stay)?;
    let elected = watch.epoch - epoch;
    ensure!(
        elected == u64::from(of_leader),
        "{elected} leaders were elected"
    );
    ensure!(leaderless <= LOST_LIMIT, "no leader for {leaderless:?}");
    gone.comes_back()?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    watch.look(&stay)?;
    let elected = watch.epoch - epoch;
    ensure!(
        elected == u64::from(of_leader),
        "{elected} leaders were elected by the time the node was back"
    );
    Ok(leaderless)
}
