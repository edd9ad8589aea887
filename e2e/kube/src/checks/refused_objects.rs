//! Makes the API server reject the operator's objects for ten different reasons. The Degraded condition must name the
//! object, the reason and the remedy, and clear when the cause is removed. No server may be stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::observers::zones;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::zke::{Zke, condition, uids};

/// A dedicated namespace, because this check creates resource quotas.
const NAMESPACE: &str = "quorate-e2e-refused";

/// Name of the ensemble.
const NAME: &str = "refused";

/// Timeout for the condition to report the rejected object.
const REPORTED_LIMIT: Duration = Duration::from_secs(15);

/// Timeout for the condition to clear after the cause is removed.
const GONE_LIMIT: Duration = Duration::from_secs(60);

/// A spec change, the cluster object that blocks it (if any), and the expected condition.
struct Case {
    name: &'static str,
    cause: Option<Value>,
    field: &'static str,
    value: Value,
    reason: &'static str,
    says: [&'static str; 2],
}

/// Applies specs whose objects or pods are rejected, one at a time. `Degraded` must report each rejection, and clear afterwards.
pub(super) fn refused_objects_are_reported(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    let zone = zones.keys().next().context("the nodes have no zone")?;
    let kubectl = context.zke.kubectl;
    kubectl.ensure_namespace(NAMESPACE)?;
    let zke = Zke {
        namespace: NAMESPACE,
        name: NAME,
        ..context.zke.clone()
    };
    kubectl.apply(NAMESPACE, &ensemble())?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let mut reported = Vec::new();
    for case in invalid_specs().into_iter().chain(limits(zone)) {
        let figures = run_case(&zke, &case).with_context(|| case.name)?;
        reported.push(format!("{}: {figures}", case.name));
        kubectl.apply(NAMESPACE, &ensemble())?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
    }
    kubectl.run(&["delete", "namespace", NAMESPACE, "--timeout", "60s"])?;
    Ok(format!(
        "{} refusals\n      {}",
        reported.len(),
        reported.join("\n      ")
    ))
}

/// Checks that `Degraded` names an exceeded memory quota even while a pod-count quota is also full, whichever of the two the API
/// server evaluates first.
pub(super) fn two_quotas(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("quotas", |context| {
        let zke = &context.zke;
        let with_limit = |memory: &str| {
            let mut manifest = manifest();
            set(
                &mut manifest,
                "/spec/voters/resources",
                json!({ "limits": { "memory": memory } }),
            )?;
            anyhow::Ok(manifest)
        };
        context.apply_ready(&with_limit("512Mi")?)?;
        zke.run(&["create", "quota", "count", "--hard=pods=3"])?;
        zke.run(&["create", "quota", "memory", "--hard=limits.memory=2Gi"])?;
        zke.run(&["wait", "quota", "--all", "--for=jsonpath={.status.used}"])?;
        // The memory quota has room for only two of the three pods with the larger limit, so the rollout must stall.
        let before = uids(&zke.pods()?);
        zke.kubectl.apply(zke.namespace, &with_limit("768Mi")?)?;
        let message = context.wait_condition("Degraded", "QuotaExceeded")?;
        ensure!(message.contains("ResourceQuota memory"), "{message}");
        let kept = uids(&zke.pods()?).intersection(&before).count();
        ensure!(kept == 1, "{kept} pods were kept: {message}");
        context.apply_ready(&with_limit("512Mi")?)?;
        Ok(message)
    })
}

/// Returns the cases that are invalid on any cluster. The API server rejects the StatefulSet for some, and only the pods for
/// others.
fn invalid_specs() -> Vec<Case> {
    let invalid = |name, field, value, remedy| Case {
        name,
        cause: None,
        field,
        value,
        reason: "ObjectInvalid",
        says: ["refused-voter", remedy],
    };
    vec![
        invalid(
            "a value that no label can have",
            "/spec/voters/template",
            json!({ "labels": { "team": "infra/core" } }),
            "correct voters.template.labels",
        ),
        invalid(
            "a resource that is none",
            "/spec/voters/resources",
            json!({ "requests": { "cpus": "1" } }),
            "correct voters.resources",
        ),
        invalid(
            "a node selector that fits no label",
            "/spec/voters/template",
            json!({ "nodeSelector": { "disk": "very fast" } }),
            "correct voters.template.nodeSelector",
        ),
        invalid(
            "a toleration of what is no taint",
            "/spec/voters/template",
            json!({ "tolerations": [{ "key": "a b", "operator": "Exists" }] }),
            "correct voters.template.tolerations",
        ),
        Case {
            name: "an annotation that is none",
            cause: None,
            field: "/spec/listeners",
            value: json!([{ "name": "edge", "type": "ClusterIP", "annotations": { "a b": "c" } }]),
            // The operator validates listener annotations itself, before the API server sees them.
            reason: "InvalidSpec",
            says: ["listener \"edge\"", "annotation"],
        },
    ]
}

/// Returns the cases that are valid but blocked by a quota, a limit range or a missing priority class.
fn limits(zone: &str) -> Vec<Case> {
    let quota = |hard: Value| {
        Some(json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "small" },
            "spec": { "hard": hard },
        }))
    };
    let observer = json!({ "replicas": 1, "zones": [{ "name": zone }] });
    let range = json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "small" },
        "spec": { "limits": [{ "type": "Container", "max": { "cpu": "1" } }] },
    });
    vec![
        Case {
            name: "a priority class that is not there",
            cause: None,
            field: "/spec/voters/template",
            value: json!({ "priorityClassName": "nowhere" }),
            reason: "PolicyRefused",
            says: ["Pod refused-voter-0", "voters.template.priorityClassName"],
        },
        Case {
            name: "a quota of Services",
            cause: quota(json!({ "services": "5" })),
            field: "/spec/listeners",
            value: json!([{ "name": "edge", "type": "ClusterIP" }]),
            reason: "QuotaExceeded",
            says: ["Service refused-listener-edge", "ResourceQuota small"],
        },
        Case {
            name: "a quota of StatefulSets",
            cause: quota(json!({ "count/statefulsets.apps": "1" })),
            field: "/spec/observers",
            value: observer.clone(),
            reason: "QuotaExceeded",
            says: ["StatefulSet refused-observer-", "ResourceQuota small"],
        },
        Case {
            name: "a quota of pods",
            cause: quota(json!({ "pods": "1" })),
            field: "/spec/observers",
            value: observer,
            reason: "QuotaExceeded",
            says: ["Pod refused-observer-", "ResourceQuota small"],
        },
        Case {
            name: "more than a container may have",
            cause: Some(range),
            field: "/spec/voters/resources",
            value: json!({ "requests": { "cpu": "10m" }, "limits": { "cpu": "2" } }),
            reason: "PolicyRefused",
            says: ["Pod refused-voter-0", "change "],
        },
    ]
}

fn run_case(zke: &Zke<'_>, case: &Case) -> Result<String> {
    let kubectl = zke.kubectl;
    let before = uids(&zke.pods()?);
    if let Some(cause) = &case.cause {
        kubectl.apply(NAMESPACE, cause)?;
    }
    let mut changed = ensemble();
    set(&mut changed, case.field, case.value.clone())?;
    let began = Instant::now();
    kubectl.apply(NAMESPACE, &changed)?;
    let message = wait_for("Degraded to say what is refused", REPORTED_LIMIT, || {
        let [status, reason, message] = degraded(zke)?;
        let says = case.says.iter().all(|word| message.contains(word));
        let reported = says && status == "True" && reason == case.reason;
        ensure!(reported, "{status}, {reason}: {message}");
        Ok(message)
    })?;
    let said = began.elapsed();
    ensure!(
        before.is_subset(&uids(&zke.pods()?)),
        "a server was taken away for it"
    );
    let began = Instant::now();
    match &case.cause {
        Some(cause) => {
            let kind = cause.get("kind").and_then(Value::as_str);
            let kind = kind.context("an object without a kind")?;
            kubectl.run(&["delete", kind, "small", "--namespace", NAMESPACE])?;
        }
        None => drop(kubectl.apply(NAMESPACE, &ensemble())?),
    }
    wait_for("Degraded to say so no more", GONE_LIMIT, || {
        let [status, reason, message] = degraded(zke)?;
        ensure!(status == "False", "{status}, {reason}: {message}");
        Ok(())
    })?;
    Ok(format!(
        "said in {:.1} s, gone in {:.1} s; {message}",
        said.as_secs_f32(),
        began.elapsed().as_secs_f32()
    ))
}

/// Status, reason and message of Degraded.
fn degraded(zke: &Zke<'_>) -> Result<[String; 3]> {
    let object = zke.get()?;
    let found = condition(&object, "Degraded").context("there is no condition Degraded")?;
    Ok(["status", "reason", "message"].map(|field| {
        let text = found.get(field).and_then(Value::as_str);
        text.unwrap_or_default().to_owned()
    }))
}

/// Returns the manifest for this check, with a single voter for speed.
fn ensemble() -> Value {
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "ZkEnsemble",
        "metadata": { "name": NAME },
        "spec": { "voters": { "replicas": 1, "storage": { "size": "1Gi" } } },
    })
}
