//! Tests operator failover. If the active operator's pod is killed, another must take over within seconds. If all
//! operators and servers are killed together, the servers must recover without an operator, and the next operator must
//! resume reconciling.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use quorate_testkit::progress::{PollResult, Progress};
use serde_json::Value;

use super::faults::{ALL_LIMIT, delete_by_force, replace_by_force, with_fault_under_load};
use super::{CheckContext, READY_LIMIT};
use crate::zke::pod_name;
use crate::{Kubectl, OPERATOR_NAMESPACE};

/// Timeout for the Lease to expire and be acquired by another operator, with a margin for a busy machine.
const TAKE_OVER_MAX: Duration = Duration::from_secs(45);

/// Keeps the operator's Deployment scaled to zero until dropped.
pub(super) struct StoppedOperator<'a> {
    kubectl: &'a Kubectl,
    deployment: String,
    replicas: u64,
}

impl<'a> StoppedOperator<'a> {
    pub(super) fn new(kubectl: &'a Kubectl) -> Result<Self> {
        let list = kubectl.get(OPERATOR_NAMESPACE, &["deployments"])?;
        let deployment = list.pointer("/items/0").context("no Deployment")?;
        let replicas = deployment.pointer("/spec/replicas").and_then(Value::as_u64);
        let stopped = Self {
            kubectl,
            deployment: pod_name(deployment),
            replicas: replicas.context("a Deployment without replicas")?,
        };
        stopped.scale(0)?;
        Ok(stopped)
    }

    /// Waits until the Deployment's pods are gone. A terminating operator may still reconcile.
    pub(super) fn wait_until_gone(&self, progress: &Progress) -> Result<()> {
        let words = [
            "get",
            "pods",
            "--selector=pod-template-hash",
            "--output=name",
            "--namespace",
            OPERATOR_NAMESPACE,
        ];
        progress.wait("the operators to stop", READY_LIMIT, || {
            let pods = self.kubectl.run(&words)?;
            Ok(match pods.lines().count() {
                0 => PollResult::Done(()),
                left => PollResult::Waiting(format!("{left} left")),
            })
        })
    }

    fn scale(&self, replicas: u64) -> Result<()> {
        let words = ["scale", "deployment", &self.deployment, "--replicas"];
        let rest = [&replicas.to_string(), "--namespace", OPERATOR_NAMESPACE];
        self.kubectl.run(&[&words[..], &rest[..]].concat())?;
        Ok(())
    }
}

impl Drop for StoppedOperator<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.scale(self.replicas) {
            eprintln!("the operators stay stopped: {error:#}");
        }
    }
}

/// Returns the holder identity of the operator's Lease: a pod name followed by a random suffix.
fn holder(kubectl: &Kubectl) -> Result<String> {
    let leases = kubectl.get(OPERATOR_NAMESPACE, &["leases"])?;
    let holder = leases.pointer("/items/0/spec/holderIdentity");
    let holder = holder.and_then(Value::as_str).filter(|h| !h.is_empty());
    Ok(holder.context("nobody is in the Lease")?.to_owned())
}

/// Names of the operators' pods.
pub(super) fn operator_pods(kubectl: &Kubectl) -> Result<Vec<String>> {
    let pods = kubectl.get(OPERATOR_NAMESPACE, &["pods"])?;
    let pods = pods.pointer("/items").and_then(Value::as_array);
    Ok(pods.into_iter().flatten().map(pod_name).collect())
}

/// Force-deletes the operator pod that holds the Lease, and checks that another operator takes over and reconciles.
pub(super) fn operator_pod_dies(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let before = holder(kubectl)?;
    let (pod, _) = before.rsplit_once('_').context("no pod's name")?;
    let killed = Instant::now();
    delete_by_force(kubectl, OPERATOR_NAMESPACE, &[pod.to_owned()])?;
    let after = wait_for("another operator in the Lease", TAKE_OVER_MAX, || {
        let now = holder(kubectl)?;
        ensure!(now != before, "the killed operator still holds it");
        Ok(now)
    })?;
    let took = killed.elapsed();
    context.delete_all("configmaps", &[])?;
    Ok(format!(
        "{after} works {:.1} s after the death of the one before",
        took.as_secs_f32()
    ))
}

/// Force-deletes all server and operator pods at once. Writes must resume, and a new operator must acquire the Lease.
pub(super) fn all_pods_and_operators_die(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let before = holder(kubectl)?;
    let operators = operator_pods(kubectl)?;
    let servers: Vec<String> = context.zke.pods()?.iter().map(pod_name).collect();
    let killed = Instant::now();
    let figures = with_fault_under_load(context, "/everybody-dies", ALL_LIMIT, || {
        delete_by_force(kubectl, OPERATOR_NAMESPACE, &operators)?;
        replace_by_force(context, &servers)
    })?;
    wait_for("another operator in the Lease", TAKE_OVER_MAX, || {
        let now = holder(kubectl)?;
        ensure!(now != before, "{now}");
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    Ok(format!(
        "{figures}; an operator works at the latest {:.0} s after",
        killed.elapsed().as_secs_f32()
    ))
}
