//! Tests that the NetworkPolicy is created and deleted according to the spec. Enforcement is not tested, because many
//! cluster networks do not enforce policies.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::OPERATOR_NAMESPACE;
use crate::zke::uids;

/// Timeout for the NetworkPolicy to be created or deleted.
const LIMIT: Duration = Duration::from_secs(60);

/// Enables and disables `spec.networkPolicy`. The generated NetworkPolicy must admit the expected sources on each port, and no pod
/// may restart.
pub(super) fn policy_comes_and_goes(context: &CheckContext<'_>) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = uids(&context.zke.pods()?);
    let monitoring = json!({
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "monitoring" } },
    });
    let mut wanted = manifest();
    let access = json!({ "metricsFrom": [monitoring] });
    set(&mut wanted, "/spec/networkPolicy", access)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    let policy = wait_for("the NetworkPolicy", LIMIT, || {
        let found = policies(context)?;
        found.into_iter().next().context("none")
    })?;
    let at = |pointer: &str| policy.pointer(pointer).cloned().unwrap_or_default();
    for (pointer, expected) in [
        (
            "/spec/podSelector/matchLabels/quorate.dev~1ensemble",
            json!(context.zke.name),
        ),
        ("/spec/policyTypes", json!(["Ingress"])),
        (
            "/spec/ingress/0/from/0/podSelector",
            at("/spec/podSelector"),
        ),
        ("/spec/ingress/0/ports/0/port", json!(2888)),
        ("/spec/ingress/0/ports/1/port", json!(3888)),
        ("/spec/ingress/1/from", Value::Null),
        ("/spec/ingress/1/ports/0/port", json!(2181)),
        (
            "/spec/ingress/2/from/0/namespaceSelector/matchLabels/kubernetes.io~1metadata.name",
            json!(OPERATOR_NAMESPACE),
        ),
        ("/spec/ingress/2/from/1", monitoring),
        ("/spec/ingress/2/ports/0/port", json!(8080)),
    ] {
        ensure!(
            at(pointer) == expected,
            "{pointer} of the policy is {}",
            at(pointer)
        );
    }
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    context
        .zke
        .kubectl
        .apply(context.zke.namespace, &manifest())?;
    wait_for("the NetworkPolicy to go", LIMIT, || {
        let left = policies(context)?.len();
        ensure!(left == 0, "{left} left");
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    ensure!(uids(&context.zke.pods()?) == before, "pods were restarted");
    Ok(
        "the object came as wanted and went, no pod was restarted; enforcement is not tested"
            .to_owned(),
    )
}

/// Lists the ensemble's NetworkPolicy objects.
fn policies(context: &CheckContext<'_>) -> Result<Vec<Value>> {
    let selector = format!("quorate.dev/ensemble={}", context.zke.name);
    let words = ["networkpolicies", "--selector", &selector];
    let list = context.zke.kubectl.get(context.zke.namespace, &words)?;
    let items = list.pointer("/items").and_then(Value::as_array);
    Ok(items.cloned().unwrap_or_default())
}
