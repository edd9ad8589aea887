//! Repeats rolling restarts of voters and observers under load, triggered by the annotation, a setting or a pod
//! template change. Each must cause exactly one leadership transfer, and disconnect only the clients of the pod being
//! restarted.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::observers::{Zones, with_observers, zones};
use super::pinned_clients::PinnedClients;
use super::validation::set;
use super::{ADMIN_PORT, CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::load::Load;
use crate::zke::{is_ready, role, uids};

const WRITERS: usize = 2;

/// Number of rolling restarts per ensemble: by default one for each trigger, and more with `--soak`.
const ROUNDS: u32 = 3;
const SOAK_ROUNDS: u32 = 20;

/// Timeout for all pods to be replaced. Each voter takes a ten-second stabilization delay plus startup.
const ROLLED_LIMIT: Duration = Duration::from_secs(300);

/// Polling interval for the pod list. Running kubectl in a tight loop would take a CPU core from the servers.
const LIST_INTERVAL: Duration = Duration::from_millis(400);

/// Maximum allowed time without an acknowledged write. Clients of a stopping pod reconnect through the Service.
const GAP_LIMIT: Duration = Duration::from_secs(3);

/// Restarts three voters, with an observer in each zone.
pub(super) fn three_voters(context: &CheckContext<'_>) -> Result<String> {
    restart_repeatedly(context, 3)
}

/// Restarts five voters, with an observer in each zone.
pub(super) fn five_voters(context: &CheckContext<'_>) -> Result<String> {
    restart_repeatedly(context, 5)
}

fn restart_repeatedly(context: &CheckContext<'_>, voters: u8) -> Result<String> {
    let zones = zones(context)?;
    let done = roll(context, &zones, voters)?;
    apply(context, &manifest())?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    Ok(done)
}

fn apply(context: &CheckContext<'_>, wanted: &Value) -> Result<()> {
    context.zke.kubectl.apply(context.zke.namespace, wanted)?;
    Ok(())
}

fn roll(context: &CheckContext<'_>, zones: &Zones, voters: u8) -> Result<String> {
    let mut wanted = with_observers(zones, zones.len())?;
    set(&mut wanted, "/spec/voters/replicas", json!(voters))?;
    apply(context, &wanted)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let load = Load::start(context.service()?, &format!("/rolled-{voters}"), WRITERS)?;
    let mut pinned = PinnedClients::new(context.service()?);
    let began = Instant::now();
    let mut gaps = Vec::new();
    let rounds = if context.is_soak { SOAK_ROUNDS } else { ROUNDS };
    for round in 0..rounds {
        let gap = restart_once(context, &mut pinned, &load, &mut wanted, round)
            .with_context(|| format!("restart {}", round + 1))?;
        gaps.push(gap);
    }
    let took = began.elapsed();
    let operations = pinned.finish()?;
    let acknowledged = load.finish()?;
    check_writes_on_all_pods(context, &acknowledged)?;
    let digest = equal_digests(context)?;
    gaps.sort();
    let (median, longest) = (gaps.get(gaps.len() / 2), gaps.last());
    let seconds = |gap: Option<&Duration>| gap.map_or(0.0, Duration::as_secs_f32);
    Ok(format!(
        "{rounds} restarts, one leadership transfer each, {:.0} s each; longest write gap of a restart: median \
         {:.2} s, longest {:.2} s; {operations} operations of clients of one server each, of which none \
         failed and no session ended but for the restart of that server; {} acknowledged writes, all \
         there, digest {digest}",
        took.as_secs_f64() / f64::from(rounds),
        seconds(median),
        seconds(longest),
        acknowledged.len(),
    ))
}

/// Runs one rolling restart, whose trigger depends on `round`. Returns the longest time without an acknowledged write.
fn restart_once(
    context: &CheckContext<'_>,
    pinned: &mut PinnedClients,
    load: &Load,
    wanted: &mut Value,
    round: u32,
) -> Result<Duration> {
    let before = uids(&pinned.look(context)?);
    let epoch = epoch(context)?;
    let began = Instant::now();
    match round % 3 {
        0 => context.zke.restart()?,
        1 => {
            set(
                wanted,
                "/spec/config",
                json!({ "snapCount": (100_000 + round).to_string() }),
            )?;
            apply(context, wanted)?;
        }
        _ => {
            let template = json!({ "annotations": { "example.com/round": round.to_string() } });
            set(wanted, "/spec/voters/template", template.clone())?;
            set(wanted, "/spec/observers/template", template)?;
            apply(context, wanted)?;
        }
    }
    let mut most_away = 0;
    wait_for("every pod to be another one", ROLLED_LIMIT, || {
        std::thread::sleep(LIST_INTERVAL);
        let pods = pinned.look(context)?;
        let voters = |pod: &&Value| role(pod) == Some("voter");
        let ready = pods
            .iter()
            .filter(voters)
            .filter(|pod| is_ready(pod))
            .count();
        let wanted = wanted
            .pointer("/spec/voters/replicas")
            .and_then(Value::as_u64);
        let away = usize::try_from(wanted.unwrap_or(0))
            .unwrap_or(0)
            .saturating_sub(ready);
        most_away = most_away.max(away);
        let now = uids(&pods);
        let left = now.intersection(&before).count();
        let all = now.len() == before.len() && pods.iter().all(is_ready);
        ensure!(left == 0 && all, "{left} to go, {away} away");
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    pinned.look(context)?;
    let gap = load.longest_gap_since(began);
    ensure!(
        most_away <= 1,
        "{most_away} voters were away at the same time"
    );
    let elections = self::epoch(context)? - epoch;
    ensure!(elections == 1, "the epoch changed {elections} times");
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    let noticed = pinned.noticed();
    ensure!(
        noticed.is_empty(),
        "clients noticed: {}",
        noticed.join("; ")
    );
    Ok(gap)
}

/// The epoch of the leader.
fn epoch(context: &CheckContext<'_>) -> Result<i64> {
    let leader = context.zke.leader_pod()?;
    let pods = context.zke.pods()?;
    let pod = pods.iter().find(|pod| crate::zke::pod_name(pod) == leader);
    let address = connect::pod(pod.context("the leader has a pod")?, ADMIN_PORT)?;
    Ok(i64::from(admin::status(address)?.epoch))
}
