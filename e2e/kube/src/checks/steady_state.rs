//! Tests that the operator makes no API writes while it reconciles an ensemble that already matches its spec.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{CheckContext, READY_LIMIT};

/// Observation period, longer than two steady-state reconcile intervals.
const WATCHED: Duration = Duration::from_secs(65);

/// The resources that the operator writes, excluding its Lease and the pods.
const KINDS: [&str; 8] = [
    "configmaps",
    "secrets",
    "services",
    "statefulsets",
    "poddisruptionbudgets",
    "networkpolicies",
    "persistentvolumeclaims",
    "zkensembles",
];

/// The mutating verbs, as labelled in the API server's request metrics.
const VERBS: [&str; 5] = ["APPLY", "PATCH", "POST", "PUT", "DELETE"];

/// Observation periods of the long check, by default and with `--soak`.
const LONG: Duration = Duration::from_secs(125);
const SOAK: Duration = Duration::from_secs(600);

/// Checks in the API server's request metrics that nothing is written while the ensemble matches its spec.
pub(super) fn nothing_is_written_at_rest(context: &CheckContext<'_>) -> Result<String> {
    watch(context, WATCHED)
}

/// Checks that the operator makes no API writes over several minutes.
pub(super) fn nothing_is_written_for_minutes(context: &CheckContext<'_>) -> Result<String> {
    watch(context, if context.is_soak { SOAK } else { LONG })
}

fn watch(context: &CheckContext<'_>, watched: Duration) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = writes(context)?;
    ensure!(before > 0, "the API server counts nothing by these names");
    std::thread::sleep(watched);
    let after = writes(context)?;
    ensure!(
        before == after,
        "{} writes in {} s",
        after - before,
        watched.as_secs()
    );
    Ok(format!("no write in {} s", watched.as_secs()))
}

fn writes(context: &CheckContext<'_>) -> Result<u64> {
    let text = context.zke.kubectl.run(&["get", "--raw", "/metrics"])?;
    let lines = text
        .lines()
        .filter(|line| line.starts_with("apiserver_request_total{"));
    let counted = lines.filter(|line| {
        let has = |label: &str, values: &[&str]| {
            let mut values = values.iter();
            values.any(|value| line.contains(&format!("{label}=\"{value}\"")))
        };
        // Count writes to pods, such as the operator's labels, but not the kubelets' writes to the status subresource.
        let is_pod = has("resource", &["pods"]) && has("subresource", &[""]);
        (is_pod || has("resource", &KINDS)) && has("verb", &VERBS)
    });
    let counts = counted.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok());
    Ok(counts.sum())
}
