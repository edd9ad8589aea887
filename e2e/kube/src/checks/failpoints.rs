//! Makes the operators exit at random failpoints while an ensemble under load is restarted, scaled and reconfigured.
//! Every spec change must converge, and at most one voter may be unavailable at a time. Requires an operator built with
//! failpoints.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::faults::delete_by_force;
use super::{CheckContext, spec_changes};
use crate::zke::{pod_name, uid};
use crate::{Kubectl, OPERATOR_NAMESPACE};

/// Probability that the operator exits at a failpoint, in thousandths.
const EXITS_PER_MILLE: u32 = 4;

/// Minimum number of operator exits for the check to be meaningful.
const EXITS_MIN: usize = 10;

/// Environment variable that makes the operator exit at failpoints.
const VARIABLE: &str = "QUORATE_FAILPOINT_EXITS";

/// The failpoint of each operator exit, keyed by pod uid and restart count.
#[derive(Default)]
struct FailpointExits(BTreeMap<(String, u64), String>);

pub(super) fn operators_end_at_failpoints(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let mut ends = FailpointExits::default();
    let figures = spec_changes::under_load(context, "/failpoints", || {
        set_variable(kubectl, &format!("{VARIABLE}={EXITS_PER_MILLE}"))?;
        let outcome = spec_changes::apply_all(context, || Ok(()), || ends.note(kubectl));
        disable_failpoints(kubectl)?;
        outcome
    })?;
    let mut sites: Vec<&String> = ends.0.values().collect();
    let number = sites.len();
    sites.sort();
    sites.dedup();
    ensure!(
        number >= EXITS_MIN,
        "operators ended {number} times only; are there failpoints in this one?"
    );
    Ok(format!(
        "operators ended {number} times at {} failpoints, {figures}",
        sites.len()
    ))
}

impl FailpointExits {
    /// Records the failpoints at which operators have exited, and deletes pods in `CrashLoopBackOff` to skip the kubelet's delay.
    fn note(&mut self, kubectl: &Kubectl) -> Result<()> {
        let list = kubectl.get(OPERATOR_NAMESPACE, &["pods"])?;
        let pods = list.pointer("/items").and_then(Value::as_array);
        let mut waiting = Vec::new();
        for pod in pods.into_iter().flatten() {
            let Some(container) = pod.pointer("/status/containerStatuses/0") else {
                continue;
            };
            let uid = uid(pod);
            let restarts = container.get("restartCount").and_then(Value::as_u64);
            for state in ["/state/terminated", "/lastState/terminated"] {
                let words = container.pointer(&format!("{state}/message"));
                let words = words.and_then(Value::as_str).unwrap_or_default();
                let site = words.lines().find_map(site);
                if let (Some(site), Some(uid), Some(restarts)) = (site, uid, restarts) {
                    // An exit appears first in `state`, and after the restart in `lastState`. Key it by the restart count after
                    // that restart, so that it is counted only once.
                    let start = restarts + u64::from(state == "/state/terminated");
                    self.0.insert((uid.to_owned(), start), site);
                }
            }
            if container.pointer("/state/waiting/reason") == Some(&json!("CrashLoopBackOff")) {
                waiting.push(pod_name(pod));
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        delete_by_force(kubectl, OPERATOR_NAMESPACE, &waiting)
    }
}

/// Returns the name of the failpoint in a line of the operator's JSON log, if the line has one.
fn site(line: &str) -> Option<String> {
    let line: Value = serde_json::from_str(line).ok()?;
    Some(line.pointer("/fields/site")?.as_str()?.to_owned())
}

/// Removes the failpoint variable from the operator's Deployment. Also cleans up after an interrupted run.
pub(super) fn disable_failpoints(kubectl: &Kubectl) -> Result<()> {
    set_variable(kubectl, &format!("{VARIABLE}-"))
}

/// Sets (`NAME=VALUE`) or removes (`NAME-`) an environment variable of the operator. Does not wait for the rollout, because a pod
/// may exit at a failpoint before it is ready.
fn set_variable(kubectl: &Kubectl, assignment: &str) -> Result<()> {
    let list = kubectl.get(OPERATOR_NAMESPACE, &["deployments"])?;
    let name = list.pointer("/items/0").map(pod_name);
    let deployment = format!("deployment/{}", name.context("there is an operator")?);
    let words = ["set", "env", "--namespace", OPERATOR_NAMESPACE];
    kubectl.run(&[&words[..], &[&deployment, assignment]].concat())?;
    Ok(())
}
