//! Tracks the runtime settings, which servers apply without a restart.
//!
//! The operator writes the ConfigMap, the kubelets deliver it, and each server reports the revision that it has
//! applied. Pod templates keep their earlier config hash, so that nothing restarts and a reverted spec yields the
//! template that the other pods already have. If a server reports that it cannot apply settings at runtime, the config
//! hash changes and a rolling restart applies them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::jiff::Timestamp;
use quorate_admin::status::SettingsPage;
use quorate_crd::{normalize_key, operation_type};
use quorate_zoo_cfg::keys;

use super::seconds_since;
use crate::ensemble::build::{
    ConfigHashes, ServerGroup, config_hash_of, settings_revision, template_fingerprint,
};
use crate::ensemble::observe::{Observed, ServerPod, ServerSet};
use crate::ensemble::validate::ValidatedEnsemble;

/// Seconds that servers may take to apply changed settings. A kubelet delivers a changed ConfigMap within two minutes.
pub(super) const APPLY_DEADLINE_S: i64 = 300;

/// The servers' progress in applying the runtime settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SettingsState {
    /// Every server that reports a settings revision has the desired one.
    Applied,
    /// The servers in `pods` still have another revision. `late` is true once `APPLY_DEADLINE_S` has passed.
    Pending { pods: Vec<String>, late: bool },
    /// Servers have rejected the settings. Each entry is a message with the pod name and the error.
    Refused(Vec<String>),
}

impl SettingsState {
    /// Whether a server has rejected the current settings, which means that a restarted server would fail to start.
    pub(super) fn are_refused(&self) -> bool {
        matches!(self, Self::Refused(_))
    }
}

/// Chooses the config hash of each pod template, whose change triggers a rolling restart. A hash is kept as long as the
/// template's servers can apply settings at runtime.
pub(super) fn config_hashes(ensemble: &ValidatedEnsemble, observed: &Observed) -> ConfigHashes {
    let mut config_hashes = ConfigHashes::default();
    let mut keep =
        |servers: ServerGroup<'_>, set: Option<&ServerSet>, pods: &BTreeMap<u8, ServerPod>| {
            let Some(set) = set else { return };
            let name = servers.set_name(ensemble);
            let kept = reusable_config_hash(set, pods);
            config_hashes
                .config_hashes
                .extend(kept.map(|config_hash| (name.clone(), config_hash)));
            let used = pods
                .values()
                .filter_map(|pod| pod.config_fingerprint.as_ref());
            let used: BTreeSet<&String> = used.collect();
            config_hashes
                .known
                .insert(name, set.known_settings.in_use(&used));
        };
    keep(
        ServerGroup::Voters,
        observed.voter_set.as_ref(),
        &observed.voters,
    );
    for group in &ensemble.observers.groups {
        if let Some(found) = observed.observers.get(&group.zone) {
            keep(
                ServerGroup::Observers(group),
                found.set.as_ref(),
                &found.pods,
            );
        }
    }
    if ensemble.backup.is_some() {
        let pods = observed.backup.pod.iter();
        let pods = pods
            .map(|pod| (ensemble.backup_id(), pod.clone()))
            .collect();
        keep(ServerGroup::Backup, observed.backup.set.as_ref(), &pods);
    }
    if let Some(config_hash) = proven_config_hash(ensemble, observed) {
        config_hashes
            .config_hashes
            .insert(ensemble.voter_set_name(), config_hash);
    }
    config_hashes
}

/// Returns the config hash of the voters' proven template if the spec still yields that template. Neither a reverted
/// change nor a recreated StatefulSet then restarts the pods that have it.
fn proven_config_hash(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<String> {
    let proven = observed.proven.as_ref()?;
    let config_hash = config_hash_of(&proven.template)?;
    let pinned = BTreeMap::from([(ensemble.voter_set_name(), config_hash.clone())]).into();
    let is_same =
        template_fingerprint(ensemble, ServerGroup::Voters, &pinned) == proven.fingerprint;
    (is_same && observed.voters.values().all(applies_settings_at_runtime)).then_some(config_hash)
}

/// Returns the config hash in the StatefulSet's pod template if it can be kept, which avoids restarting the pods.
fn reusable_config_hash(set: &ServerSet, pods: &BTreeMap<u8, ServerPod>) -> Option<String> {
    // Ignore outdated pods: they will restart anyway, and read the config file then.
    let mut current = pods.values().filter(|p| p.revision == set.update_revision);
    let stays = current.all(applies_settings_at_runtime);
    set.settings_hash.clone().filter(|_| stays)
}

/// Whether the server can apply settings at runtime. An unreachable server is assumed to be able to.
fn applies_settings_at_runtime(pod: &ServerPod) -> bool {
    let Some(report) = &pod.report else {
        return true;
    };
    let waits = |settings: &SettingsPage| {
        let pending = settings.pending.iter();
        let mut known = pending.filter_map(|key| keys::find(normalize_key(key)));
        // The family `quorate.zone.N` is not part of the settings revision.
        known.any(|key| key.reload.is_some() && key.family().is_none())
    };
    report.settings.as_ref().is_some_and(|s| !waits(s))
}

/// The settings status that one server reports.
struct ReportedSettings<'a> {
    pod: &'a ServerPod,
    settings: &'a SettingsPage,
    /// Whether the server's pod has its StatefulSet's current revision.
    current: bool,
}

/// Iterates over the voter and observer pods, each with whether it has its StatefulSet's current revision (true if that
/// is unknown).
fn servers(observed: &Observed) -> impl Iterator<Item = (&ServerPod, bool)> {
    let voters = (observed.voter_set.as_ref(), &observed.voters);
    let observers = observed.observers.values();
    let observers = observers.map(|group| (group.set.as_ref(), &group.pods));
    let groups = std::iter::once(voters).chain(observers);
    groups.flat_map(|(set, pods)| {
        let revision = set.and_then(|set| set.update_revision.as_ref());
        let current =
            move |pod: &ServerPod| revision.is_none_or(|r| pod.revision.as_ref() == Some(r));
        pods.values().map(move |pod| (pod, current(pod)))
    })
}

/// Compares the settings revisions that the servers report with the desired revision.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> SettingsState {
    let said: Vec<ReportedSettings<'_>> = servers(observed)
        .filter(|(pod, _)| !pod.terminating && applies_settings_at_runtime(pod))
        .filter_map(|(pod, current)| {
            Some(ReportedSettings {
                pod,
                settings: pod.report.as_ref()?.settings.as_ref()?,
                current,
            })
        })
        .collect();
    if said.is_empty() {
        return SettingsState::Applied;
    }
    let wanted = settings_revision(ensemble);
    let others = || said.iter().filter(|said| said.settings.revision != wanted);
    // A rejection by an outdated pod must not hold back the rollout, which may be its remedy.
    let refused = said.iter().filter(|said| said.current).filter_map(|said| {
        // Ignore a rejection of an earlier settings revision.
        let refusal = said.settings.refused.as_ref();
        let refusal = refusal.filter(|refusal| refusal.revision.as_ref() == Some(&wanted))?;
        Some(format!(
            "{} refuses its settings: {}",
            said.pod.pod, refusal.error
        ))
    });
    let refused: Vec<String> = refused.collect();
    if !refused.is_empty() {
        return SettingsState::Refused(refused);
    }
    let pods: Vec<String> = others().map(|said| said.pod.pod.clone()).collect();
    if pods.is_empty() {
        return SettingsState::Applied;
    }
    let late = !ensemble.suspend
        && change_started_at(ensemble)
            .is_some_and(|began| seconds_since(began, now) > APPLY_DEADLINE_S);
    SettingsState::Pending { pods, late }
}

/// Returns the start time of the `ChangingSettings` operation, if that is the current operation.
fn change_started_at(ensemble: &ValidatedEnsemble) -> Option<Timestamp> {
    let operation = ensemble.operation.as_ref();
    let operation = operation.filter(|o| o.kind == operation_type::CHANGING_SETTINGS);
    operation
        .and_then(|o| o.started_at.as_ref())
        .map(|time| time.0)
}

#[cfg(test)]
mod tests;
