//! Tests that no alert fires during rolling restarts, scaling and leadership transfers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;

use super::{AlertMonitor, check_no_write_lost};
use crate::checks::observers::{Zones, with_observers, zones};
use crate::checks::plugin::transfer_to;
use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT, reset_ensemble};
use crate::load::Load;
use crate::zke::{pod_name, role};

/// A single writer, because every write is read back from every pod at the end.
const WRITERS: usize = 1;

/// Minimum duration of the maintenance. It exceeds the `for` duration of every alert that maintenance could trigger.
const WORK_TIME: Duration = Duration::from_secs(30 * 60);

/// Timeout for a rolling restart or a scaling operation.
const DONE_LIMIT: Duration = Duration::from_secs(420);

/// Number of writes between two maintenance operations.
const WRITES_BETWEEN: usize = 100;

/// Initial number of voters and observers.
const BEFORE: (u8, usize) = (3, 3);

/// The numbers of voters and observers that the test cycles through, at least once.
const SIZES: [(u8, usize); 4] = [(5, 3), (5, 6), (3, 6), BEFORE];

/// Repeatedly scales and restarts the ensemble and transfers the leadership, and checks that no alert fires.
pub(in crate::checks) fn planned_work_is_quiet(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    scale_and_restart(context, &zones, BEFORE, 0)?;
    let watch = AlertMonitor::start(context)?;
    let load = Load::start(context.service()?, "/planned", WRITERS)?;
    let began = Instant::now();
    let mut rounds = 0;
    let mut transfers = 0;
    for sizes in SIZES.iter().cycle() {
        if rounds >= SIZES.len() && began.elapsed() >= watch.scale.wait(WORK_TIME) {
            break;
        }
        rounds += 1;
        let name = format!("round {rounds}, {sizes:?}");
        context.progress.say(&name);
        scale_and_restart(context, &zones, *sizes, rounds).with_context(|| name.clone())?;
        load.wait_more(WRITES_BETWEEN, DONE_LIMIT)?;
        transfers += transfer_leadership(context).with_context(|| name.clone())?;
        load.wait_more(WRITES_BETWEEN, DONE_LIMIT)?;
        watch.check_none_fired().context(name)?;
    }
    let gap = load.longest_gap_since(began);
    let writes = check_no_write_lost(context, load)?;
    watch.check_none_fired()?;
    reset_ensemble(context)?;
    Ok(format!(
        "{rounds} changes of the number of servers with a restart of all of them each, and {transfers} leads that \
         were passed on, in {:.0} s: no alert; longest write gap {:.2} s; {writes}",
        began.elapsed().as_secs_f32(),
        gap.as_secs_f32()
    ))
}

/// Scales to the given numbers of voters and observers, and changes their pod templates to trigger a rolling restart.
fn scale_and_restart(
    context: &CheckContext<'_>,
    zones: &Zones,
    (voters, observers): (u8, usize),
    round: usize,
) -> Result<()> {
    let mut wanted = with_observers(zones, observers)?;
    set(&mut wanted, "/spec/voters/replicas", json!(voters))?;
    let template = json!({ "annotations": { "example.com/round": round.to_string() } });
    set(&mut wanted, "/spec/voters/template", template.clone())?;
    set(&mut wanted, "/spec/observers/template", template)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    context.zke.wait_ready(context.progress, DONE_LIMIT)
}

/// Transfers the leadership to each voter in turn with the kubectl plugin. Returns the number of transfers.
fn transfer_leadership(context: &CheckContext<'_>) -> Result<usize> {
    let pods = context.zke.pods()?;
    let voters = pods.iter().filter(|pod| role(pod) == Some("voter"));
    let mut done = 0;
    for voter in voters.map(pod_name) {
        if voter == context.zke.leader_pod()? {
            continue;
        }
        transfer_to(context, &voter)?;
        context.zke.wait_ready(context.progress, READY_LIMIT)?;
        done += 1;
    }
    Ok(done)
}
