//! Applies a fixed sequence of spec changes that restart and scale voters and observers, while the caller injects
//! faults. Each change must converge, and at most one voter may be unavailable at a time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::observers::{with_observers, zones};
use super::validation::set;
use super::{CheckContext, reset_ensemble};
use crate::load::Load;
use crate::zke::{condition, is_true, pod_name, role};

/// Timeout for one spec change to converge. Each operator exit adds one Lease duration.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(420);

/// Maximum allowed time without an acknowledged write, including leader restarts.
const GAP_LIMIT: Duration = Duration::from_secs(3);

const WRITERS: usize = 2;

/// The specs to apply in order, as (voters, observers, `tickTime`).
const SPEC_CHANGES: [(u8, usize, &str); 7] = [
    (3, 3, "2000"),
    (3, 3, "2500"),
    (5, 3, "2500"),
    (5, 1, "2000"),
    (3, 6, "2000"),
    (1, 2, "2000"),
    (3, 2, "2000"),
];

/// Applies each spec change and waits for it to converge. Calls `after_apply` after each apply, and `on_poll` on every poll.
pub(super) fn apply_all(
    context: &CheckContext<'_>,
    mut after_apply: impl FnMut() -> Result<()>,
    mut on_poll: impl FnMut() -> Result<()>,
) -> Result<()> {
    let zones = zones(context)?;
    for (voters, observers, tick) in SPEC_CHANGES {
        let change = format!("{voters} voters, {observers} observers, tickTime {tick}");
        context.progress.say(&change);
        let mut wanted = with_observers(&zones, observers)?;
        set(&mut wanted, "/spec/voters/replicas", json!(voters))?;
        set(&mut wanted, "/spec/config", json!({ "tickTime": tick }))?;
        context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
        after_apply().with_context(|| change.clone())?;
        wait_for("the wish", CONVERGENCE_TIMEOUT, || {
            on_poll()?;
            match state(context, usize::from(voters) + observers)? {
                Convergence::True => Ok(Ok(())),
                Convergence::NotYet(why) => bail!("{why}"),
                Convergence::Wrong(why) => Ok(Err(anyhow!(why))),
            }
        })
        .and_then(|found| found)
        .with_context(|| change.clone())?;
    }
    Ok(())
}

/// Runs `scenario` under a write load, resets the ensemble, and checks that no acknowledged write is lost. Returns a summary.
pub(super) fn under_load(
    context: &CheckContext<'_>,
    base: &str,
    scenario: impl FnOnce() -> Result<()>,
) -> Result<String> {
    let load = Load::start(context.service()?, base, WRITERS)?;
    let began = Instant::now();
    scenario()?;
    let took = began.elapsed();
    reset_ensemble(context)?;
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    Ok(format!(
        "all wishes came true in {:.0} s, longest write gap {:.2} s, {} acknowledged writes, all there, \
         digest {digest}",
        took.as_secs_f32(),
        gap.as_secs_f32(),
        acknowledged.len()
    ))
}

/// The convergence state of a spec change.
enum Convergence {
    True,
    NotYet(String),
    Wrong(String),
}

fn state(context: &CheckContext<'_>, pods_wanted: usize) -> Result<Convergence> {
    let object = context.zke.get()?;
    let pods = context.zke.pods()?;
    let members = object.pointer("/status/membership/voters");
    let votes = |pod: &&Value| {
        let ordinal = pod_name(pod)
            .rsplit_once('-')
            .and_then(|(_, n)| n.parse::<u64>().ok());
        let id = ordinal.map(|ordinal| json!(ordinal + 1));
        let members = members.and_then(Value::as_array);
        role(pod) == Some("voter") && id.is_some_and(|id| members.is_some_and(|m| m.contains(&id)))
    };
    // Use `ContainersReady`: after an API server outage, Kubernetes clears `Ready` on all pods of a node whose Lease is late.
    let is_away = |pod: &&Value| !is_true(pod, "ContainersReady");
    let away = pods.iter().filter(votes).filter(is_away).count();
    if away > 1 {
        return Ok(Convergence::Wrong(format!(
            "{away} voters are away at the same time"
        )));
    }
    let ready = condition(&object, "Ready");
    let current = object.pointer("/metadata/generation");
    let has_converged = is_true(&object, "Ready")
        && ready.and_then(|c| c.get("observedGeneration")) == current
        && pods.len() == pods_wanted;
    let why = ready.and_then(|c| c.get("message")).and_then(Value::as_str);
    Ok(if has_converged {
        Convergence::True
    } else {
        Convergence::NotYet(format!("{} pods, {}", pods.len(), why.unwrap_or_default()))
    })
}
