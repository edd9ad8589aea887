//! Helpers of `CheckContext` that run a check in a temporary namespace, and wait for an ensemble's objects and conditions.

use anyhow::{Result, anyhow};
use quorate_testkit::progress::PollResult;
use serde_json::Value;

use super::plugin::plugin;
use super::{CheckContext, READY_LIMIT};
use crate::zke::{Zke, condition, is_true, pod_name, uids};

impl CheckContext<'_> {
    /// Returns the context for another ensemble of the same namespace.
    pub(super) fn named(&self, name: &'static str) -> Self {
        let zke = Zke {
            name,
            ..self.zke.clone()
        };
        Self { zke, ..*self }
    }

    /// Runs `work` in a new namespace, and deletes it afterwards. An error includes the ensemble's events.
    pub(super) fn in_namespace<T>(
        &self,
        suffix: &str,
        work: impl FnOnce(&CheckContext<'_>) -> Result<T>,
    ) -> Result<T> {
        let namespace = &format!("{}-{suffix}", self.zke.namespace);
        let deletion = ["delete", "namespace", namespace, "--ignore-not-found"];
        self.zke.kubectl.run(&deletion)?;
        self.zke.kubectl.ensure_namespace(namespace)?;
        let zke = Zke {
            namespace,
            ..self.zke.clone()
        };
        let context = CheckContext { zke, ..*self };
        let outcome = work(&context).map_err(|error| {
            let events = plugin(&context, &["events", context.zke.name]);
            anyhow!("{error:#}\n{}", events.unwrap_or_else(|e| e.to_string()))
        });
        self.zke.kubectl.run(&deletion)?;
        outcome
    }

    /// Applies the ensemble's manifest, and waits until the ensemble is ready.
    pub(super) fn apply_ready(&self, manifest: &Value) -> Result<()> {
        self.zke.kubectl.apply(self.zke.namespace, manifest)?;
        self.zke.wait_ready(self.progress, READY_LIMIT)
    }

    /// Waits until the ensemble's objects of `kinds` satisfy `is_done`.
    pub(super) fn wait_objects(
        &self,
        kinds: &str,
        is_done: impl Fn(&[Value]) -> bool,
    ) -> Result<()> {
        let what = format!("{kinds} in {}", self.zke.namespace);
        self.progress.wait(&what, READY_LIMIT * 2, || {
            let objects = self.zke.objects(kinds)?;
            let names: Vec<String> = objects.iter().map(pod_name).collect();
            Ok(match is_done(&objects) {
                true => PollResult::Done(()),
                false => PollResult::Waiting(names.join(", ")),
            })
        })
    }

    /// Runs `work`, and waits until all of the ensemble's objects of `kinds` have been replaced by objects with new UIDs.
    pub(super) fn replacing<T>(&self, kinds: &str, work: impl FnOnce() -> Result<T>) -> Result<()> {
        let before = uids(&self.zke.objects(kinds)?);
        anyhow::ensure!(!before.is_empty(), "the ensemble has no {kinds}");
        work()?;
        self.wait_objects(kinds, |now| {
            now.len() >= before.len() && uids(now).is_disjoint(&before)
        })
    }

    /// Deletes the ensemble's objects of `kinds`, and waits until they have been recreated.
    pub(super) fn delete_all(&self, kinds: &str, options: &[&str]) -> Result<()> {
        let selector = format!("--selector=quorate.dev/ensemble={}", self.zke.name);
        let words = [&["delete", kinds, &selector, "--wait=false"], options].concat();
        self.replacing(kinds, || self.zke.run(&words))
    }

    /// Waits until the condition `kind` has `wanted` as its status or reason, and returns its message.
    pub(super) fn wait_condition(&self, kind: &str, wanted: &str) -> Result<String> {
        let what = format!("{kind}={wanted} in {}", self.zke.namespace);
        self.progress.wait(&what, READY_LIMIT, || {
            let object = self.zke.get()?;
            let field = |name| condition(&object, kind).and_then(|c| c.get(name)?.as_str());
            let [status, reason, message] =
                ["status", "reason", "message"].map(|name| field(name).unwrap_or_default());
            Ok(match [status, reason].contains(&wanted) {
                true => PollResult::Done(message.to_owned()),
                false => PollResult::Waiting(format!("{status}, {reason}: {message}")),
            })
        })
    }

    /// Waits until `pods` pods are ready, and the status reports an ensemble that can lose a voter.
    pub(super) fn wait_healthy(&self, pods: usize) -> Result<()> {
        let runs = |pod: &&Value| is_true(pod, "Ready") && !is_terminating(pod);
        self.wait_objects("pods", |now| now.iter().filter(runs).count() == pods)?;
        self.zke.wait_ready(self.progress, READY_LIMIT)?;
        self.wait_condition("Degraded", "False")?;
        self.wait_condition("DisruptionSafe", "True").map(drop)
    }
}

/// Returns `outcome` if the `cleanup` after it succeeded, and otherwise the cleanup's error. If both failed, the error includes
/// both.
pub(super) fn with_cleanup<T, U>(outcome: Result<T>, cleanup: Result<U>) -> Result<T> {
    match (outcome, cleanup) {
        (outcome, Ok(_)) => outcome,
        (Ok(_), Err(error)) => Err(error),
        (Err(first), Err(second)) => Err(anyhow!("{first:#}; afterwards: {second:#}")),
    }
}

pub(super) fn is_terminating(object: &Value) -> bool {
    object.pointer("/metadata/deletionTimestamp").is_some()
}
