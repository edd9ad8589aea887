//! Tests the `ZkElectionChurn` alert by killing the leader four times within the window of the rule.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use quorate_testkit::cluster::foreign_kubeconfig;

use super::{AlertMonitor, MINUTE, check_no_write_lost, kill_server};
use crate::checks::CheckContext;
use crate::load::Load;

/// A single writer, because every write is read back from every pod at the end.
const WRITERS: usize = 1;

const KILLS: u32 = 4;

/// Interval between leader kills, so that all four fall within [`WINDOW`].
const PAUSE: Duration = Duration::from_secs(120);

/// The time window over which the alerting rule counts elections.
const WINDOW: Duration = Duration::from_secs(15 * 60);

/// Number of writes between two leader kills.
const WRITES_BETWEEN: usize = 200;

/// Checks that `ZkElectionChurn` fires after four leader kills, and resolves once the kills have left the rule's window.
pub(in crate::checks) fn leaders_die(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("the containers of a cluster of somebody else are not killed");
    }
    let watch = AlertMonitor::start(context)?;
    let load = Load::start(context.service()?, "/churn", WRITERS)?;
    let churn = watch.expected("ZkElectionChurn", "warning", &[]);
    let mut last = Instant::now();
    for kill in 0..KILLS {
        load.wait_more(WRITES_BETWEEN, MINUTE)?;
        std::thread::sleep(if kill == 0 {
            Duration::ZERO
        } else {
            watch.scale.interval(PAUSE).saturating_sub(last.elapsed())
        });
        last = Instant::now();
        let leader = context.zke.leader_pod()?;
        kill_server(context, &leader)?;
    }
    let fired = watch.fires(&churn, last, Duration::ZERO)?;
    let writes = check_no_write_lost(context, load)?;
    let ended = watch.ends(&churn, last, watch.scale.interval(WINDOW))?;
    watch.check_fired_only(&["ZkElectionChurn"])?;
    Ok(format!(
        "{KILLS} leaders died, ZkElectionChurn fired {:.0} s after the last and ended {:.0} s after it; \
         {writes}",
        fired.as_secs_f32(),
        ended.as_secs_f32()
    ))
}
