//! Applies specs with which no server can run. The rollout must stop at the first pod, the conditions must name that
//! pod and the cause, and reverting the spec must repair the pod without touching the others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::lock_holder::with_lock;
use super::validation::set;
use super::{CheckContext, manifest, reset_ensemble};
use crate::zke::{condition, pod_name, uid};

/// Timeout for the status conditions to report a broken spec. It includes the time for the rollout to replace its first pod, and
/// for the new pod to fail.
const REPORTED_LIMIT: Duration = Duration::from_secs(90);

/// Time for which the rollout must stay halted: several reconciles.
const HALTED_FOR: Duration = Duration::from_secs(15);

/// A breaking spec change, and a substring that the conditions must contain.
struct Case {
    name: &'static str,
    field: &'static str,
    value: Value,
    says: &'static str,
    /// The number of pods that restart with the change. Zero if the operator detects the error before the rollout.
    restarts: usize,
}

/// Applies four broken specs in turn, and checks that each restarts at most one pod.
pub(super) fn broken_specs_stop_at_one_pod(context: &CheckContext<'_>) -> Result<String> {
    let cases = [
        Case {
            name: "an image that is nowhere",
            field: "/spec/image",
            value: json!("registry.invalid/none:1"),
            says: "Image",
            restarts: 1,
        },
        Case {
            name: "a setting that servers refuse",
            field: "/spec/config",
            value: json!({ "tickTime": "soon" }),
            says: "tickTime",
            restarts: 0,
        },
        Case {
            name: "a missing Secret",
            field: "/spec/auth",
            value: json!({ "usersSecretName": "absent-quorate-files" }),
            says: "absent-quorate-files",
            restarts: 0,
        },
        Case {
            name: "a node that is not there",
            field: "/spec/voters/template",
            value: json!({ "nodeSelector": { "nowhere": "true" } }),
            says: "nodes are available",
            restarts: 1,
        },
    ];
    let mut said = Vec::new();
    for case in cases {
        let began = Instant::now();
        let message = run_case(context, &case).with_context(|| case.name)?;
        said.push(format!(
            "{}: {:.0} s, {message}",
            case.name,
            began.elapsed().as_secs_f32()
        ));
    }
    Ok(format!(
        "{} specs\n      {}",
        said.len(),
        said.join("\n      ")
    ))
}

/// Deletes a voter's pod while the rollout of a broken image is stalled. The pod must be recreated with its previous image.
pub(super) fn deleted_pod_returns_unchanged(context: &CheckContext<'_>) -> Result<String> {
    with_lock(&context.zke, |holder| {
        let mut broken = manifest();
        set(&mut broken, "/spec/image", json!("quorate.dev/absent:1"))?;
        context.zke.kubectl.apply(context.zke.namespace, &broken)?;
        context.wait_condition("Degraded", "ImageNotPulled")?;
        let leader = context.zke.leader_pod()?;
        context
            .zke
            .kubectl
            .delete_pods(context.zke.namespace, &[&leader])?;
        holder.wait_for_write()?;
        reset_ensemble(context)
    })
}

fn run_case(context: &CheckContext<'_>, case: &Case) -> Result<String> {
    let before = uids(context)?;
    let mut broken = manifest();
    set(&mut broken, case.field, case.value.clone())?;
    context.zke.kubectl.apply(context.zke.namespace, &broken)?;
    let message = wait_for(
        "the conditions to say what is wrong",
        REPORTED_LIMIT,
        || {
            let object = context.zke.get()?;
            let ready = condition(&object, "Ready");
            let text = ready.and_then(|c| c.get("message")).and_then(Value::as_str);
            let text = text.unwrap_or_default();
            let reported = text.contains(case.says);
            ensure!(reported, "{text}");
            Ok(text.to_owned())
        },
    )?;
    let calm = Instant::now();
    while calm.elapsed() < HALTED_FOR {
        let now = uids(context)?;
        let touched = before
            .iter()
            .filter(|(name, uid)| now.get(*name) != Some(uid))
            .count();
        ensure!(
            touched <= case.restarts,
            "{touched} pods were restarted with it"
        );
        std::thread::sleep(Duration::from_secs(1));
    }
    let stopped = uids(context)?;
    reset_ensemble(context)?;
    let after = uids(context)?;
    let kept = before
        .iter()
        .filter(|(name, uid)| after.get(*name) == Some(uid))
        .count();
    ensure!(
        kept + case.restarts == before.len(),
        "{kept} of {} pods are the same: {before:?} {stopped:?} {after:?}",
        before.len()
    );
    Ok(message)
}

fn uids(context: &CheckContext<'_>) -> Result<BTreeMap<String, String>> {
    let pods = context.zke.pods()?;
    let uid = |pod: &Value| uid(pod).unwrap_or_default().to_owned();
    Ok(pods.iter().map(|pod| (pod_name(pod), uid(pod))).collect())
}
