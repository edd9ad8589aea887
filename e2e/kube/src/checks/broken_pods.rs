//! Tests that the conditions report a failing pod, its cause and the remedy within seconds. Failures that no spec can
//! cause are injected by editing the StatefulSet while the operator is suspended.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::data_recovery::lose;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest, reset_ensemble};
use crate::zke::{Zke, condition, node_name, pod_name, uid, uids};

/// Timeout for the status conditions to report a broken pod. It includes the time for a rollout to replace a pod, and for the new
/// pod to fail.
const REPORTED_LIMIT: Duration = Duration::from_secs(90);

/// Timeout for a healthy pod to terminate and be replaced.
const REPLACED_LIMIT: Duration = Duration::from_secs(120);

/// Timeout for the conditions to report that a quorum of voters has lost its data.
const LOST_LIMIT: Duration = Duration::from_secs(180);

/// The zone label of nodes and pods.
const ZONE: &str = "topology.kubernetes.io/zone";

/// An expected status condition: its type, its reason, and substrings of its message.
pub(super) struct ExpectedCondition {
    pub(super) kind: &'static str,
    pub(super) reason: &'static str,
    pub(super) words: &'static [&'static str],
}

/// Breaks pods in five ways, and checks that a condition reports each cause.
pub(super) fn named_with_a_remedy(context: &CheckContext<'_>) -> Result<String> {
    let mut reported = Vec::new();
    for (field, value, said) in [
        (
            "/spec/image",
            json!("registry.invalid/none:1"),
            ExpectedCondition {
                kind: "Degraded",
                reason: "ImageNotPulled",
                words: &["e2e-voter-", "Image", "voters.template.imagePullSecrets"],
            },
        ),
        (
            "/spec/config",
            // The operator cannot detect a missing file, so this setting gets as far as crashing a server.
            json!({ "java.security.auth.login.config": "/absent.conf" }),
            ExpectedCondition {
                kind: "Degraded",
                reason: "VoterCrashing",
                words: &["e2e-voter-", "absent.conf", "revert the spec"],
            },
        ),
        (
            "/spec/voters/template",
            json!({ "nodeSelector": { "nowhere": "true" } }),
            ExpectedCondition {
                kind: "Degraded",
                reason: "NoNodeFits",
                words: &["e2e-voter-", "nodes are available", "voters.template"],
            },
        ),
    ] {
        let mut broken = manifest();
        set(&mut broken, field, value)?;
        let before = uids(&context.zke.pods()?);
        context.zke.kubectl.apply(context.zke.namespace, &broken)?;
        let applied = Instant::now();
        let began = new_pod_exists(context, &before)?;
        let left = REPORTED_LIMIT.saturating_sub(applied.elapsed());
        reported.push(wait_reported(&context.zke, &said, left, began)?);
        reset_ensemble(context)?;
    }
    reported.push(a_secret_is_missing(context)?);
    reported.push(two_voters_share_a_zone(context)?);
    Ok(reported.join("\n      "))
}

/// Waits for a pod whose UID is not in `before`, and returns the time at which it appeared. Checks time the failure report from
/// then, to exclude the operator's wait for a safe moment to restart the pod.
fn new_pod_exists(context: &CheckContext<'_>, before: &BTreeSet<String>) -> Result<Instant> {
    wait_for("a new pod", REPORTED_LIMIT, || {
        let pods = context.zke.pods()?;
        let is_new = !uids(&pods).is_subset(before);
        ensure!(is_new, "the same pods");
        Ok(Instant::now())
    })
}

/// Breaks a follower's readiness probe. Once the probe is reverted, the operator must replace that pod and no other.
pub(super) fn never_ready_is_healed(context: &CheckContext<'_>) -> Result<String> {
    let before = uids(&context.zke.pods()?);
    let probe = "/spec/template/spec/containers/0/readinessProbe/httpGet/path";
    let nowhere = json!([{ "op": "replace", "path": probe, "value": "/nowhere" }]);
    let back = json!([{ "op": "replace", "path": probe, "value": "/readyz" }]);
    let victim = break_follower(context, &nowhere)?;
    wait_for(
        "a voter that serves and is not ready",
        REPORTED_LIMIT,
        || {
            let object = context.zke.get()?;
            let members = object.pointer("/status/members").and_then(Value::as_array);
            let mut members = members.into_iter().flatten();
            let serves = members.any(|member| {
                member.get("pod") == Some(&json!(victim))
                    && member.get("state") == Some(&json!("Serving"))
            });
            let ready = condition(&object, "Ready").and_then(|c| c.get("status"));
            let found = serves && ready == Some(&json!("False"));
            ensure!(found, "{ready:?}");
            Ok(())
        },
    )?;
    patch_set(context, &back)?;
    let began = Instant::now();
    reset_ensemble(context)?;
    check_one_pod_replaced(context, &before)?;
    Ok(format!(
        "{victim} was restarted alone, well after {}",
        seconds(began)
    ))
}

/// Inserts a crashing sidecar as the pod's first container. The condition must blame the sidecar, not the server.
pub(super) fn container_before_the_server(context: &CheckContext<'_>) -> Result<String> {
    let before = uids(&context.zke.pods()?);
    let pods = context.zke.pods()?;
    let image = pods
        .first()
        .and_then(|pod| pod.pointer("/spec/containers/0/image"));
    let beside = json!({
        "name": "beside",
        "image": image.context("a pod without an image")?,
        "args": ["--version"],
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
        },
    });
    let first = "/spec/template/spec/containers/0";
    let add = json!([{ "op": "add", "path": first, "value": beside }]);
    let began = Instant::now();
    let victim = break_follower(context, &add)?;
    let said = ExpectedCondition {
        kind: "Degraded",
        reason: "ContainerCrashing",
        words: &["container beside"],
    };
    let reported = wait_reported(&context.zke, &said, REPORTED_LIMIT * 2, began)?;
    patch_set(context, &json!([{ "op": "remove", "path": first }]))?;
    reset_ensemble(context)?;
    check_one_pod_replaced(context, &before)?;
    Ok(format!("{victim}: {reported}"))
}

/// Deletes the volumes of two of three voters in a separate ensemble. `QuorumAvailable` must name the pods and the recovery
/// command.
pub(super) fn lost_data_is_named(context: &CheckContext<'_>) -> Result<String> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let zke = Zke {
        name: "wiped",
        ..context.zke.clone()
    };
    let mut ensemble = manifest();
    set(&mut ensemble, "/metadata/name", json!(zke.name))?;
    set(
        &mut ensemble,
        "/spec/volumes",
        json!({ "whenDeleted": "Delete" }),
    )?;
    kubectl.apply(namespace, &ensemble)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let began = Instant::now();
    let lost = [0, 1].map(|number| format!("{}-voter-{number}", zke.name));
    lose(&zke, &lost)?;
    let said = ExpectedCondition {
        kind: "QuorumAvailable",
        reason: "QuorumDataLost",
        words: &[
            "wiped-voter-0, wiped-voter-1",
            "only wiped-voter-2 has data",
            "kubectl quorate recover wiped",
            "ZkQuorumLost",
        ],
    };
    let reported = wait_reported(&zke, &said, LOST_LIMIT, began);
    kubectl.run(&["delete", "zke", zke.name, "--namespace", namespace])?;
    reported
}

/// Makes a container reference a missing Secret, and checks that `Degraded` names the Secret.
fn a_secret_is_missing(context: &CheckContext<'_>) -> Result<String> {
    let before = uids(&context.zke.pods()?);
    let field = "/spec/template/spec/containers/0/envFrom";
    let asks = json!([{ "secretRef": { "name": "nowhere" } }]);
    let add = json!([{ "op": "add", "path": field, "value": asks }]);
    let began = Instant::now();
    break_follower(context, &add)?;
    let said = ExpectedCondition {
        kind: "Degraded",
        reason: "ContainerNotCreated",
        words: &["e2e-voter-", "CreateContainerConfigError", "nowhere"],
    };
    let reported = wait_reported(&context.zke, &said, REPORTED_LIMIT, began)?;
    patch_set(context, &json!([{ "op": "remove", "path": field }]))?;
    reset_ensemble(context)?;
    check_one_pod_replaced(context, &before)?;
    Ok(reported)
}

/// Forces a voter into another voter's zone. `ZoneFaultTolerant` must report this, and deleting the pod and its volume must fix
/// it.
fn two_voters_share_a_zone(context: &CheckContext<'_>) -> Result<String> {
    let (victim, node) = follower(context)?;
    context.zke.kubectl.run(&["cordon", &node])?;
    let said = ExpectedCondition {
        kind: "ZoneFaultTolerant",
        reason: "ZoneHoldsQuorum",
        words: &["e2e-voter-", "kubectl delete pod"],
    };
    let began = Instant::now();
    let reported = delete_claim_and_pod(context, &victim)
        .and_then(|()| wait_reported(&context.zke, &said, REPLACED_LIMIT, began));
    context.zke.kubectl.run(&["uncordon", &node])?;
    let reported = reported?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    delete_claim_and_pod(context, &victim)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let pods = context.zke.pods()?;
    let nodes = pods.iter().map(node_name);
    let nodes: BTreeSet<&str> = nodes.filter(|node| !node.is_empty()).collect();
    ensure!(
        nodes.len() == 3,
        "after the remedy the voters are on {nodes:?}"
    );
    let object = context.zke.get()?;
    let spread = condition(&object, "ZoneFaultTolerant").and_then(|c| c.get("status"));
    ensure!(spread == Some(&json!("True")), "{ZONE}: {spread:?}");
    Ok(reported)
}

/// Deletes the claim and the pod of `victim`, and waits until the pod has been recreated.
fn delete_claim_and_pod(context: &CheckContext<'_>, victim: &str) -> Result<()> {
    let claim = format!("data-{victim}");
    let namespace = context.zke.namespace;
    let words = [
        "delete",
        "pvc",
        &claim,
        "--namespace",
        namespace,
        "--wait=false",
    ];
    context.zke.kubectl.run(&words)?;
    recreate_pod(context, victim)
}

/// Deletes the pod `victim`, and waits until it has been recreated.
fn recreate_pod(context: &CheckContext<'_>, victim: &str) -> Result<()> {
    let before = uids(&context.zke.pods()?);
    context
        .zke
        .kubectl
        .delete_pods(context.zke.namespace, &[victim])?;
    wait_for("another pod in its place", REPLACED_LIMIT, || {
        let pods = context.zke.pods()?;
        let mut pods = pods.iter().filter(|pod| pod_name(pod) == victim);
        let anew = pods.any(|pod| uid(pod).is_some_and(|uid| !before.contains(uid)));
        ensure!(anew, "no other {victim}");
        Ok(())
    })
}

/// Suspends the operator, applies `patch` to the voters' StatefulSet, and recreates a follower's pod. Returns the pod's name.
fn break_follower(context: &CheckContext<'_>, patch: &Value) -> Result<String> {
    let mut suspended = manifest();
    set(&mut suspended, "/spec/suspend", json!(true))?;
    context
        .zke
        .kubectl
        .apply(context.zke.namespace, &suspended)?;
    let said = ExpectedCondition {
        kind: "Ready",
        reason: "Suspended",
        words: &["spec.suspend"],
    };
    wait_reported(&context.zke, &said, REPORTED_LIMIT, Instant::now())?;
    patch_set(context, patch)?;
    let (victim, _) = follower(context)?;
    recreate_pod(context, &victim)?;
    Ok(victim)
}

/// Applies a JSON patch to the voters' StatefulSet.
fn patch_set(context: &CheckContext<'_>, patch: &Value) -> Result<()> {
    let name = format!("{}-voter", context.zke.name);
    let (namespace, patch) = (context.zke.namespace, patch.to_string());
    let words = ["patch", "statefulset", &name, "--namespace", namespace];
    let what = ["--type", "json", "--patch", &patch];
    context.zke.kubectl.run(&[&words[..], &what[..]].concat())?;
    Ok(())
}

/// Returns the names of a follower's pod and of its node.
fn follower(context: &CheckContext<'_>) -> Result<(String, String)> {
    let leader = context.zke.leader_pod()?;
    let pods = context.zke.pods()?;
    let pod = pods.iter().find(|pod| pod_name(pod) != leader);
    let pod = pod.context("no pod but the leader's")?;
    let node = node_name(pod);
    ensure!(!node.is_empty(), "a pod without a node");
    Ok((pod_name(pod), node.to_owned()))
}

/// Waits until the ensemble has the expected condition. Returns a summary with its reason, its message and the time since
/// `began`.
pub(super) fn wait_reported(
    zke: &Zke<'_>,
    said: &ExpectedCondition,
    limit: Duration,
    began: Instant,
) -> Result<String> {
    let what = format!("{} to say {}", said.kind, said.reason);
    let message = wait_for(&what, limit, || {
        let object = zke.get()?;
        let found = condition(&object, said.kind);
        let text = |field: &str| {
            let text = found.and_then(|c| c.get(field)).and_then(Value::as_str);
            text.unwrap_or_default().to_owned()
        };
        let (reason, message) = (text("reason"), text("message"));
        let all = said.words.iter().all(|word| message.contains(word));
        let reported = reason == said.reason && all;
        ensure!(reported, "{reason}: {message}");
        Ok(message)
    })?;
    Ok(format!(
        "{} after {}: {message}",
        said.reason,
        seconds(began)
    ))
}

/// Checks that exactly one of the pods with the UIDs in `before` has been replaced.
fn check_one_pod_replaced(context: &CheckContext<'_>, before: &BTreeSet<String>) -> Result<()> {
    let after = uids(&context.zke.pods()?);
    let kept = after.intersection(before).count();
    ensure!(
        kept + 1 == before.len(),
        "{kept} of {} pods are the same",
        before.len()
    );
    Ok(())
}

fn seconds(began: Instant) -> String {
    format!("{:.0} s", began.elapsed().as_secs_f32())
}
