//! Checks the `ZkEnsemble` conditions and the PodDisruptionBudget against the true state of the simulated servers, so that neither
//! overstates the ensemble's health.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::cluster::Cluster;
use super::kubelet::Pod;
use super::sets::ordinals;
use super::store::{items, text};
use super::zab::Zab;
use super::zab::strangers::NEIGHBOUR;

/// If a voter lags by this many seconds, the status must not say `Ready=True`.
const READY_LAG_S: i64 = 11;

/// If a voter lags by this many seconds, the status must not say `Degraded=False`.
const DEGRADED_LAG_S: i64 = 121;

impl Cluster {
    /// Checks the conditions of an up-to-date status against the true state of the servers. Skipped after a forced recovery,
    /// which can leave two leaders.
    pub(crate) fn check_conditions(&self, zab: &Zab) -> Result<(), String> {
        let says = |kind, status: &str| self.condition(kind)["status"] == status;
        if zab.is_forced || self.condition("Ready")["reason"] == "Stopped" {
            return Ok(());
        }
        let misled = self
            .pods
            .iter()
            .filter(|(_, pod)| zab.serves_neighbour(pod.server_id));
        for (name, pod) in misled {
            // An agent uploads nothing while its server does not answer.
            let is_copied = self.report(zab, pod.server_id).is_some();
            let kind = match *name == self.backup_pod().0 {
                true if !is_copied => continue,
                true => "BackupHealthy",
                false => "Ready",
            };
            if says(kind, "True") {
                return Err(format!("{kind}=True, but {name} serves the neighbour"));
            }
        }
        let config = zab.config();
        let voters = self.pods.iter();
        let voters = voters.filter(|(_, pod)| config.voters.contains(&pod.server_id));
        let voters: BTreeMap<u8, &String> =
            voters.map(|(name, pod)| (pod.server_id, name)).collect();
        let lagging = |seconds| {
            zab.voters_behind(seconds)
                .into_iter()
                .find(|id| voters.contains_key(id))
        };
        if says("Ready", "True") && (zab.leaders().is_empty() || lagging(READY_LAG_S).is_some()) {
            return Err("Ready=True, but a voter lags or has no leader".to_owned());
        }
        if let Some(id) = lagging(DEGRADED_LAG_S).filter(|_| says("Degraded", "False")) {
            return Err(format!("Degraded=False, but voter {id} lags"));
        }
        // Each node of the model is in a zone of its own.
        let mut nodes: BTreeMap<&str, BTreeSet<u8>> = BTreeMap::new();
        for (id, name) in &voters {
            let pod = self.store.get("pods", name);
            let node = pod.map_or("", |pod| text(pod, "/spec/nodeName"));
            nodes.entry(node).or_default().insert(*id);
        }
        let nodes: Vec<BTreeSet<u8>> = nodes.into_values().collect();
        let losses = [
            (
                "DisruptionSafe",
                voters.keys().map(|id| [*id].into()).collect(),
            ),
            ("NodeFaultTolerant", nodes.clone()),
            ("ZoneFaultTolerant", nodes),
            ("SiteFaultTolerant", vec![voters.keys().copied().collect()]),
        ];
        for (kind, losses) in losses.into_iter().filter(|(kind, _)| says(kind, "True")) {
            if let Some(lost) = losses
                .iter()
                .find(|lost| !zab.has_prompt_quorum(&config, lost))
            {
                return Err(format!("{kind}=True, but writes stop without {lost:?}"));
            }
        }
        let mut evictable = voters.iter().filter(|(_, name)| self.admits_eviction(name));
        match evictable.find(|(id, _)| !zab.has_prompt_quorum(&config, &[**id].into())) {
            Some((id, _)) if zab.has_lag() && self.ensemble()["spec"]["suspend"] != true => Err(
                format!("the budget admits the eviction of voter {id}, which writes need"),
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks, after a reconcile, that the status neither has the neighbour's members, nor reports strangers where there are none.
    pub(crate) fn check_strangers(&self, zab: &mut Zab) {
        let status = &self.ensemble()["status"];
        let mut lines = items(&status["membership"]["lines"]).iter();
        if lines.any(|line| text(line, "").contains(NEIGHBOUR)) {
            zab.journal
                .fail("the neighbour's members are recorded".to_owned());
        }
        let mut messages = items(&status["conditions"])
            .iter()
            .map(|found| text(found, "/message"));
        let is_alarm = |message: &&str| {
            ["data of another ensemble", "another process"]
                .iter()
                .any(|words| message.contains(words))
        };
        if let Some(message) = messages
            .find(is_alarm)
            .filter(|_| !zab.strangers.has_got_in)
        {
            zab.journal.fail(format!("a false alarm: {message}"));
        }
    }

    /// Whether the disruption budget would allow the eviction of the voter pod `name`, assuming that the pod is ready.
    fn admits_eviction(&self, name: &str) -> bool {
        let set = self.voter_set();
        let budget = self.store.get("poddisruptionbudgets", &set);
        let Some((budget, replicas)) = budget.zip(self.store.object("statefulsets", &set)) else {
            return true;
        };
        let spec = &budget["spec"];
        let exempt = items(&spec["selector"]["matchExpressions"][0]["values"]);
        let is_covered =
            |name: &str| name.starts_with(&set) && !exempt.contains(&Value::from(name));
        let is_healthy = |(name, pod): &(&String, &Pod)| {
            let object = self.store.object("pods", name);
            is_covered(name) && pod.is_ready && object.is_some_and(|pod| !pod.is_terminating())
        };
        let count = |value: &Value| value.as_u64().map(|n| usize::try_from(n).unwrap());
        let needed = count(&spec["minAvailable"]).unwrap_or_else(|| {
            let away = count(&spec["maxUnavailable"]).unwrap();
            ordinals(replicas).len().saturating_sub(away)
        });
        !is_covered(name) || self.pods.iter().filter(is_healthy).count() > needed
    }
}
