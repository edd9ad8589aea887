//! Runs `kubectl quorate drill`, a trial restore into a temporary pod, for the checks of backups and of standby sites.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_admin::Zxid;
use quorate_testkit::peers::wait_for;

use super::CheckContext;
use super::plugin::plugin;

/// Timeout for the deleted pod of a drill to disappear.
const GONE_LIMIT: Duration = Duration::from_secs(60);

/// Runs `kubectl quorate drill`, a trial restore of the backup or of a standby site's volume, and returns a summary with the
/// recovery time. The drill must pass, recover at least up to each of the `zxids`, and delete its pod.
pub(super) fn run_drill(
    context: &CheckContext<'_>,
    ensemble: &str,
    zxids: impl IntoIterator<Item = Zxid>,
) -> Result<String> {
    let printed = plugin(context, &["drill", ensemble, "--timeout-s=120"])?;
    context.progress.say(&printed);
    let value = |label: &str| {
        let rest = printed.lines().find_map(|line| line.strip_prefix(label));
        let value = rest.and_then(|rest| rest.split(',').next());
        value.with_context(|| format!("no {label:?} in: {printed}"))
    };
    let point = value("recovery point: ")?;
    let recovered = u64::from_str_radix(point.trim_start_matches("0x"), 16)?;
    for zxid in zxids {
        ensure!(
            recovered >= zxid.as_u64(),
            "the recovery point {point} is before {zxid}"
        );
    }
    let selector = format!("--selector=quorate.dev/drill={ensemble}");
    wait_for("the pod of the drill to go", GONE_LIMIT, || {
        let pods = context
            .zke
            .kubectl
            .get(context.zke.namespace, &["pods", &selector])?;
        let is_gone = pods.pointer("/items/0").is_none();
        ensure!(is_gone, "it still exists");
        Ok(())
    })?;
    Ok(format!(
        "a drill recovered in {}",
        value("recovery time: ")?
    ))
}
