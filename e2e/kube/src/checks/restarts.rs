//! Tests a rolling restart under a write load: one pod at a time, the leader last, with minimal disruption to clients
//! of the other servers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_testkit::peers::wait_for;

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::{CheckContext, READY_LIMIT};
use crate::load::Load;
use crate::zke::{is_ready, uid, uids};

const WRITERS: usize = 4;

/// Timeout for all pods to be replaced. Each takes a ten-second stabilization delay plus startup.
const ROLLED_LIMIT: Duration = Duration::from_secs(240);

/// Maximum allowed time without an acknowledged write. Clients of a stopping pod reconnect through the Service.
const GAP_LIMIT: Duration = Duration::from_secs(3);

/// Requests a rolling restart with the `quorate.dev/restartedAt` annotation. At most one pod may be unready at a time.
pub(super) fn annotation_restarts_all(context: &CheckContext<'_>) -> Result<String> {
    let before = uids(&context.zke.pods()?);
    let load = Load::start(context.service()?, "/restarts", WRITERS)?;
    let began = Instant::now();
    context.zke.restart()?;
    let mut most_away = 0;
    wait_for("every pod to be another one", ROLLED_LIMIT, || {
        let pods = context.zke.pods()?;
        let away = before.len()
            - pods
                .iter()
                .filter(|pod| is_ready(pod))
                .count()
                .min(before.len());
        most_away = most_away.max(away);
        let left = pods
            .iter()
            .filter_map(uid)
            .filter(|uid| before.contains(*uid))
            .count();
        ensure!(left == 0 && away == 0, "{left} to go, {away} away");
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let took = began.elapsed();
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    check_writes_on_all_pods(context, &acknowledged)?;
    let digest = equal_digests(context)?;
    ensure!(
        most_away <= 1,
        "{most_away} pods were away at the same time"
    );
    ensure!(
        gap <= GAP_LIMIT,
        "no write succeeded for {:.1} s",
        gap.as_secs_f32()
    );
    Ok(format!(
        "{} pods restarted one at a time in {:.0} s, {} acknowledged writes, all there, longest gap \
         {:.2} s, digest {digest}",
        before.len(),
        took.as_secs_f32(),
        acknowledged.len(),
        gap.as_secs_f32()
    ))
}
