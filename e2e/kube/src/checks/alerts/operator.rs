//! Tests the `ZkeOperatorAbsent` alert by scaling the operator's Deployment to zero.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{AlertMonitor, ExpectedAlert, check_no_write_lost};
use crate::checks::operators::StoppedOperator;
use crate::checks::{CheckContext, READY_LIMIT};
use crate::load::Load;

/// A single writer, because every write is read back from every pod at the end.
const WRITERS: usize = 1;

/// The `for` duration of `ZkeOperatorAbsent`.
const ABSENT_FOR: Duration = Duration::from_secs(600);

/// Checks that `ZkeOperatorAbsent` fires after its `for` duration, and resolves when the operator returns. No write may be lost.
pub(in crate::checks) fn operators_are_gone(context: &CheckContext<'_>) -> Result<String> {
    let watch = AlertMonitor::start(context)?;
    let load = Load::start(context.service()?, "/no-operator", WRITERS)?;
    let absent = ExpectedAlert::cluster_wide("ZkeOperatorAbsent", "warning");
    let gone = Instant::now();
    let stopped = StoppedOperator::new(context.zke.kubectl)?;
    let fired = watch.fires(&absent, gone, watch.scale.wait(ABSENT_FOR))?;
    let back = Instant::now();
    drop(stopped);
    let ended = watch.ends(&absent, back, Duration::ZERO)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let writes = check_no_write_lost(context, load)?;
    watch.check_fired_only(&[])?;
    Ok(format!(
        "ZkeOperatorAbsent fired after {:.0} s and ended {:.0} s after operators were wanted again; {writes}",
        fired.as_secs_f32(),
        ended.as_secs_f32()
    ))
}
