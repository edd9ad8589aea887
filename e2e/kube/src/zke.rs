//! Reads the status and pods of a `ZkEnsemble` through kubectl.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::progress::{PollResult, Progress};
use serde_json::Value;

use super::{CLIENT_PORT, Kubectl, connect};

/// A handle to a `ZkEnsemble` on a cluster.
#[derive(Debug, Clone)]
pub(super) struct Zke<'a> {
    pub(super) kubectl: &'a Kubectl,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
}

impl Zke<'_> {
    pub(super) fn get(&self) -> Result<Value> {
        self.kubectl.get(self.namespace, &["zkensemble", self.name])
    }

    /// Runs kubectl in the ensemble's namespace.
    pub(super) fn run(&self, words: &[&str]) -> Result<String> {
        self.kubectl
            .run(&[&["--namespace", self.namespace], words].concat())
    }

    /// Applies a merge patch to the spec.
    pub(super) fn patch(&self, spec: &Value) -> Result<()> {
        let patch = format!(r#"--patch={{"spec":{spec}}}"#);
        self.run(&["patch", "zke", self.name, "--type=merge", &patch])
            .map(drop)
    }

    /// Requests a rolling restart by setting the `restartedAt` annotation to the current time. The value must differ from any that
    /// an earlier check has set on this ensemble.
    pub(super) fn restart(&self) -> Result<()> {
        let annotation = format!("quorate.dev/restartedAt={}", now_ms());
        self.run(&["annotate", "--overwrite", "zke", self.name, &annotation])
            .map(drop)
    }

    /// Lists the objects of these comma-separated kinds that have the ensemble's label.
    pub(super) fn objects(&self, kinds: &str) -> Result<Vec<Value>> {
        let selector = format!("--selector=quorate.dev/ensemble={}", self.name);
        let list = self.kubectl.get(self.namespace, &[kinds, &selector])?;
        let items = list.get("items").and_then(Value::as_array);
        items.cloned().context("kubectl printed no list")
    }

    /// Waits until the ensemble is `Ready` for its current generation, and prints the condition's message as progress.
    pub(super) fn wait_ready(&self, progress: &Progress, limit: Duration) -> Result<()> {
        progress.wait(&format!("ensemble {}", self.name), limit, || {
            let object = self.get()?;
            let generation = object.pointer("/metadata/generation");
            let ready = condition(&object, "Ready");
            let is_true = ready.and_then(|c| c.get("status")) == Some(&Value::from("True"));
            let is_current = ready.and_then(|c| c.get("observedGeneration")) == generation;
            if is_true && is_current {
                return Ok(PollResult::Done(()));
            }
            let text = ready.and_then(|c| c.get("message")).and_then(Value::as_str);
            Ok(PollResult::Waiting(
                text.unwrap_or("no status yet").to_owned(),
            ))
        })
    }

    /// Returns the address of the ensemble's client Service.
    pub(super) fn client_address(&self) -> Result<SocketAddr> {
        let service = format!("{}-client", self.name);
        connect::service(self.kubectl, self.namespace, &service, CLIENT_PORT)
    }

    /// All pods of the ensemble, sorted by name.
    pub(super) fn pods(&self) -> Result<Vec<Value>> {
        let mut pods = self.objects("pods")?;
        pods.sort_by_key(pod_name);
        Ok(pods)
    }

    /// Maps each pod's name to its UID and container restart count. Any server restart changes the result.
    pub(super) fn instances(&self) -> Result<BTreeMap<String, (String, u64)>> {
        let life = |pod: &Value| -> Result<(String, (String, u64))> {
            let restarts = pod.pointer("/status/containerStatuses/0/restartCount");
            let restarts = restarts.and_then(Value::as_u64);
            let uid = uid(pod).context("a pod without uid")?;
            let restarts = restarts.context("a pod without a container")?;
            Ok((pod_name(pod), (uid.to_owned(), restarts)))
        };
        self.pods()?.iter().map(life).collect()
    }

    /// Name of the leader's pod.
    pub(super) fn leader_pod(&self) -> Result<String> {
        let object = self.get()?;
        let pod = object.pointer("/status/leader/pod").and_then(Value::as_str);
        pod.map(str::to_owned).context("the status names no leader")
    }
}

pub(super) fn pod_name(pod: &Value) -> String {
    pod.pointer("/metadata/name")
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

/// Returns the string at a JSON pointer, or an empty one if there is none.
pub(super) fn text_at<'a>(object: &'a Value, pointer: &str) -> &'a str {
    let found = object.pointer(pointer).and_then(Value::as_str);
    found.unwrap_or_default()
}

/// The name of a pod's node. Empty until the pod is scheduled.
pub(super) fn node_name(pod: &Value) -> &str {
    text_at(pod, "/spec/nodeName")
}

/// Returns the value of a pod's role label.
pub(crate) fn role(pod: &Value) -> Option<&str> {
    pod.pointer("/metadata/labels/quorate.dev~1role")?.as_str()
}

/// The uid of an object.
pub(super) fn uid(object: &Value) -> Option<&str> {
    object.pointer("/metadata/uid")?.as_str()
}

/// The uids of these pods.
pub(super) fn uids(pods: &[Value]) -> BTreeSet<String> {
    pods.iter().filter_map(uid).map(str::to_owned).collect()
}

/// Returns true if the status condition of type `name` is `True`.
pub(super) fn is_true(object: &Value, name: &str) -> bool {
    condition(object, name).and_then(|c| c.get("status")?.as_str()) == Some("True")
}

/// Returns the status condition of type `name`.
pub(super) fn condition<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let conditions = object.pointer("/status/conditions")?.as_array()?;
    conditions
        .iter()
        .find(|c| c.get("type").and_then(Value::as_str) == Some(name))
}

/// Whether the pod has the condition `Ready`.
pub(super) fn is_ready(pod: &Value) -> bool {
    is_true(pod, "Ready")
}
