//! Deletes an ensemble, first alone and then with its namespace. All its objects must disappear within 30 s, except
//! that the volume claims remain until the namespace is deleted.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::Value;

use super::observers::{with_observers, zones};
use super::{CheckContext, READY_LIMIT};
use crate::zke::{Zke, pod_name};

/// Timeout for all objects of the deleted ensemble to disappear.
const GONE_LIMIT: Duration = Duration::from_secs(30);

/// A dedicated namespace for this check.
const NAMESPACE: &str = "quorate-e2e-gone";

/// The resource kinds that make up an ensemble.
const KINDS: &str = "statefulsets,services,configmaps,poddisruptionbudgets,pods";

/// Deletes the ensemble, recreates it on its retained volumes, and then deletes the namespace.
pub(super) fn deleted_ensembles_go(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    let kubectl = context.zke.kubectl;
    kubectl.ensure_namespace(NAMESPACE)?;
    let zke = Zke {
        namespace: NAMESPACE,
        ..context.zke.clone()
    };
    let ensemble = with_observers(&zones, zones.len())?;
    kubectl.apply(NAMESPACE, &ensemble)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let began = Instant::now();
    let words = ["delete", "zke", zke.name, "--namespace", NAMESPACE];
    kubectl.run(&words)?;
    wait_for("everything of the ensemble to go", GONE_LIMIT, || {
        let selector = format!("quorate.dev/ensemble={}", zke.name);
        let list = kubectl.get(NAMESPACE, &[KINDS, "--selector", &selector])?;
        let items = list.pointer("/items").and_then(Value::as_array);
        let left: Vec<String> = items.into_iter().flatten().map(pod_name).collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    let alone = began.elapsed();
    let volumes = kubectl.get(NAMESPACE, &["persistentvolumeclaims"])?;
    let volumes = volumes.pointer("/items").and_then(Value::as_array);
    let volumes = volumes.context("a list of volumes")?.len();
    ensure!(volumes == 3, "{volumes} volumes are there");

    let began = Instant::now();
    kubectl.apply(NAMESPACE, &ensemble)?;
    let words = ["delete", "namespace", NAMESPACE, "--timeout", "30s"];
    kubectl
        .run(&words)
        .context("the namespace, with an ensemble that was just being made")?;
    Ok(format!(
        "all gone {:.1} s after the ensemble, three volumes stayed; {:.1} s for the namespace",
        alone.as_secs_f32(),
        began.elapsed().as_secs_f32()
    ))
}
