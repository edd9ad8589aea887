//! Changes and observes TLS between an ensemble's servers.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use super::CheckContext;
use super::context::is_terminating;
use crate::zke::{is_ready, pod_name, text_at};

/// Timeout for three rolling restarts, which may wait for those of another site or ensemble.
pub(super) const CHANGE_LIMIT: Duration = Duration::from_mins(15);

/// Returns the first key that `pod` mounts from the Secret or the ConfigMap of `volume`.
fn mounted_key<'a>(pod: &'a Value, volume: &str) -> Option<&'a str> {
    let mut volumes = pod.pointer("/spec/volumes")?.as_array()?.iter();
    let found = volumes.find(|found| text_at(found, "/name") == volume)?;
    let source = found.get("secret").or(found.get("configMap"))?;
    source.pointer("/items/0/key")?.as_str()
}

impl CheckContext<'_> {
    /// Sets `tls.peer.mode` to `Disabled`.
    pub(super) fn disable_peer_tls(&self) -> Result<()> {
        let tls = json!({ "tls": { "peer": { "mode": "Disabled" } } });
        self.zke.patch(&tls)
    }

    /// Waits until all servers run without TLS between them.
    pub(super) fn wait_peer_tls_off(&self) -> Result<()> {
        self.wait_peer_tls("Disabled", |_, file| !file.contains("\nsslQuorum="))
            .map(drop)
    }

    /// Waits until all servers require TLS between them, and trust only one CA that the operator has derived, which is
    /// not `former`. Returns the id of that CA.
    pub(super) fn wait_peer_ca(&self, former: Option<&str>) -> Result<String> {
        let ca_of = |pod: &Value| {
            let id = mounted_key(pod, "quorate-peer-ca")?.strip_suffix(".bundle")?;
            (!id.contains('_') && Some(id) != former).then(|| id.to_owned())
        };
        let pods = self.wait_peer_tls("Require", |pod, file| {
            let has = |line: &str| file.lines().any(|found| found == line);
            let is_closed = has("portUnification=false") && !file.contains("admitUnlistedServers");
            has("sslQuorum=true") && is_closed && ca_of(pod).is_some()
        })?;
        let mut cas: BTreeSet<String> = pods.iter().filter_map(ca_of).collect();
        ensure!(cas.len() == 1, "the servers trust the CAs {cas:?}");
        cas.pop_first().context("no CA")
    }

    /// Waits until the ensemble is ready in `phase`, and `is_done` accepts each pod with its `zoo.cfg`. Returns the pods.
    fn wait_peer_tls(
        &self,
        phase: &str,
        is_done: impl Fn(&Value, &str) -> bool,
    ) -> Result<Vec<Value>> {
        let Self { zke, progress, .. } = self;
        let what = format!("the phase {phase} of {} in {}", zke.name, zke.namespace);
        let config = format!("{}-config", zke.name);
        let pods = progress.wait(&what, CHANGE_LIMIT, || {
            let (object, pods) = (zke.get()?, zke.pods()?);
            let files = zke.kubectl.get(zke.namespace, &["configmap", &config])?;
            let has_arrived = |pod: &Value| {
                let file =
                    mounted_key(pod, "conf").and_then(|key| files.get("data")?.get(key)?.as_str());
                is_ready(pod) && !is_terminating(pod) && file.is_some_and(|file| is_done(pod, file))
            };
            let left: Vec<String> = pods
                .iter()
                .filter(|pod| !has_arrived(pod))
                .map(pod_name)
                .collect();
            let current = text_at(&object, "/status/peerTls");
            Ok(
                match current == phase && left.is_empty() && !pods.is_empty() {
                    true => PollResult::Done(pods),
                    false => PollResult::Waiting(format!("{current}; {}", left.join(", "))),
                },
            )
        })?;
        zke.wait_ready(progress, CHANGE_LIMIT)?;
        Ok(pods)
    }
}
