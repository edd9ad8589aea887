//! Builds the `ZkEnsemble` status from the plan and the observed state, and writes it only if it changed.

mod endpoints;
mod incidents;
mod leader_changes;

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self as meta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, Patch, PatchParams};
use kube::{Client, Resource};
use quorate_crd::{
    Leader, Member, MemberRole, MemberState, ObserverCounts, ObserverZoneStatus, Operation, Reason,
    Retention, VoterCounts, ZkEnsemble, ZkEnsembleStatus, condition_type, operation_type,
};

pub use self::incidents::{Incident, incidents, new_incidents};
pub use self::leader_changes::{LeaderChange, leader_changes};
use super::backup;
use super::build::ConnectStrings;
use super::build::{FIELD_MANAGER, observer_selector};
use super::condition::{Condition, ConditionStatus};
use super::observe::Observed;
use super::plan::{PROGRESS_DEADLINE_S, Plan, Step, data_size, member_state};
use super::routing;
use super::validate::ValidatedEnsemble;
use super::validate::tls::TlsSpec;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::printable;

/// Returns the previous status updated with the decisions that must be persisted before the plan is executed: ids,
/// bootstrap state, membership, peer TLS phase, recovery, migration and fencing.
pub fn with_decisions(
    previous: Option<&ZkEnsembleStatus>,
    ensemble: &ValidatedEnsemble,
    plan: &Plan,
) -> ZkEnsembleStatus {
    ZkEnsembleStatus {
        ensemble_id: Some(ensemble.ensemble_id.clone()),
        assigned_ids: ensemble.assigned_ids,
        owns_volumes: ensemble.volumes.when_deleted == Retention::Delete
            || previous.is_some_and(|status| status.owns_volumes),
        peer_tls: Some(plan.tls.peer_phase),
        formation: Some(plan.formation.clone()),
        membership: plan.formation.complete.then(|| plan.members.to_record()),
        recovery: plan.recovery.clone(),
        migration: plan.migration.clone(),
        site: plan.site.as_ref().map(|site| site.status.clone()),
        observers: record_observer_zones(previous, ensemble),
        ..previous.cloned().unwrap_or_default()
    }
}

/// Records each observer zone's block of server ids, before any pod uses them. The replica counts are left unchanged.
fn record_observer_zones(
    previous: Option<&ZkEnsembleStatus>,
    ensemble: &ValidatedEnsemble,
) -> Option<ObserverCounts> {
    let before = previous.and_then(|status| status.observers.clone());
    if before.is_none() && ensemble.observers.groups.is_empty() {
        return None;
    }
    let mut counts = before.unwrap_or_default();
    counts.selector = observer_selector(ensemble);
    // Drop a zone's entry if its block of server ids was reassigned to another zone.
    let groups = &ensemble.observers.groups;
    counts.zones.retain(|zone| {
        groups
            .iter()
            .all(|group| group.id_base != zone.id_base || group.zone == zone.name)
    });
    for group in groups {
        match counts.zones.iter_mut().find(|zone| zone.name == group.zone) {
            Some(zone) => zone.id_base = group.id_base,
            None => counts.zones.push(ObserverZoneStatus {
                name: group.zone.clone(),
                id_base: group.id_base,
                ..ObserverZoneStatus::default()
            }),
        }
    }
    Some(counts)
}

/// Updates the recorded observer zones with the desired, current and ready replica counts.
fn count_observers(
    on_record: Option<&ObserverCounts>,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<ObserverCounts> {
    let mut counts = on_record.cloned()?;
    for zone in &mut counts.zones {
        let group = ensemble
            .observers
            .groups
            .iter()
            .find(|g| g.zone == zone.name);
        zone.desired = group.map_or(0, |group| i32::from(group.replicas));
        let found = observed.observers.get(&zone.name);
        zone.current = count_to_i32(found.map_or(0, |found| found.pods.len()));
        let servers = found.iter().flat_map(|found| found.pods.values());
        let ready = servers.filter(|pod| member_state(Some(pod)) == MemberState::Serving);
        zone.ready = count_to_i32(ready.count());
        zone.remote_clients =
            group.and_then(|_| super::routing::remote_clients(observed, &zone.name));
    }
    counts.replicas = counts.zones.iter().map(|zone| zone.current).sum();
    counts.ready_replicas = counts.zones.iter().map(|zone| zone.ready).sum();
    let desired: i32 = counts.zones.iter().map(|zone| zone.desired).sum();
    counts.summary = format!("{}/{desired}", counts.ready_replicas);
    Some(counts)
}

/// Builds the full status at the end of a reconcile. `step_failure` is the error of the plan's step, if any, and is
/// appended to the `Progressing` message.
pub fn compose(
    persisted: Option<&ZkEnsembleStatus>,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    plan: &Plan,
    step_failure: Option<String>,
    now: Timestamp,
) -> ZkEnsembleStatus {
    let mut ids = plan.members.voters.clone();
    ids.retain(|id| ensemble.manages(*id));
    ids.extend(observed.voters.keys());
    let members: Vec<Member> = ids
        .iter()
        .map(|id| member(*id, ensemble.pod_of(*id), plan, observed, persisted))
        .collect();
    // The servers of a standby site count although they have no vote.
    let is_standby = ensemble.site.is_some() && !members.iter().any(|member| member.votes);
    let serving = members
        .iter()
        .filter(|member| is_standby || plan.members.voters.contains(&member.server_id))
        .filter(|member| member.state == MemberState::Serving)
        .count();
    let zones: BTreeSet<&String> = members
        .iter()
        .filter(|member| member.votes && member.node.is_some())
        .filter_map(|member| member.zone.as_ref())
        .collect();
    let desired = i32::from(ensemble.replicas);
    let leader = plan.leader.map(|id| Leader {
        server_id: id,
        pod: leader_name(ensemble, plan, id),
    });
    let planned = with_step_failure(plan, step_failure);
    let connect = routing::connect_strings(ensemble, observed).unwrap_or_else(|| ConnectStrings {
        plain: persisted.and_then(|status| status.connect_string.clone()),
        tls: persisted.and_then(|status| status.tls_connect_string.clone()),
    });
    ZkEnsembleStatus {
        observed_generation: ensemble.generation,
        data_size: data_size(ensemble, observed),
        version: versions(observed).or_else(|| persisted?.version.clone()),
        conditions: conditions(persisted, &planned, ensemble.generation, now),
        operation: operation(persisted, plan, now),
        backup: backup::backup_status(
            persisted.and_then(|status| status.backup.as_ref()),
            ensemble,
            observed,
        ),
        connect_string: connect.plain,
        tls_connect_string: connect.tls,
        endpoints: endpoints::endpoints(ensemble, &observed.services),
        leader,
        voters: Some(VoterCounts {
            desired,
            current: count_to_i32(observed.voters.len()),
            ready: count_to_i32(serving),
            summary: format!("{serving}/{desired}"),
            zones: (!zones.is_empty()).then(|| count_to_i32(zones.len())),
        }),
        members,
        lagging_voters: plan.lagging_voters.clone(),
        observers: count_observers(
            persisted.and_then(|status| status.observers.as_ref()),
            ensemble,
            observed,
        ),
        ..persisted.cloned().unwrap_or_default()
    }
}

/// Lists the releases that the servers report; `None` if none answers.
fn versions(observed: &Observed) -> Option<String> {
    let reports = observed
        .servers()
        .filter_map(|(_, pod)| pod.report.as_ref());
    let versions = BTreeSet::from_iter(reports.map(|report| report.version.as_str()));
    (!versions.is_empty()).then(|| printable(&Vec::from_iter(versions).join(",")))
}

/// Returns the name of the leader's pod, or its host if it runs outside this site.
fn leader_name(ensemble: &ValidatedEnsemble, plan: &Plan, id: u8) -> String {
    match &ensemble.migration {
        Some(spec) if is_old_vote(plan, id) => spec.pod_of(id),
        _ if ensemble.manages(id) => ensemble.pod_of(id),
        _ => match plan.members.line_of(id) {
            Some(line) => line.host().to_owned(),
            None => format!("server.{id}"),
        },
    }
}

/// Returns the plan's conditions, with the failure of the step appended to those that describe the step.
fn with_step_failure(plan: &Plan, failure: Option<String>) -> Vec<Condition> {
    let mut planned = plan.conditions.clone();
    let Some(why) = failure else {
        return planned;
    };
    let is_probe = plan.step.as_ref().is_some_and(Step::is_probe);
    let grows = matches!(plan.step, Some(Step::GrowVolume { .. }));
    for condition in &mut planned {
        if grows
            && condition.kind == condition_type::DEGRADED
            && condition.status == ConditionStatus::False
        {
            let message = format!("{why}; correct the size in the spec, or raise the limit");
            *condition = Condition::new(
                condition.kind,
                ConditionStatus::True,
                Reason::VolumesCannotGrow,
                message,
            );
        }
        if condition.kind == condition_type::PROGRESSING
            || (is_probe && condition.kind == condition_type::VOTES_MOVABLE)
        {
            condition.message = format!("{}; {why}", condition.message);
        }
    }
    planned
}

/// Builds the status of an ensemble that the operator cannot reconcile, e.g. because of an invalid spec. Only the
/// conditions and `observedGeneration` change, and `Starting` ends at its deadline, because it mutes alerts.
pub fn compose_blocked(
    object: &ZkEnsemble,
    reason: Reason,
    message: &str,
    now: Timestamp,
) -> ZkEnsembleStatus {
    let condition = |kind, status| Condition::new(kind, status, reason, message);
    let planned = [
        condition(condition_type::READY, ConditionStatus::False),
        condition(condition_type::QUORUM_AVAILABLE, ConditionStatus::Unknown),
        condition(condition_type::PROGRESSING, ConditionStatus::False),
        condition(condition_type::DEGRADED, ConditionStatus::True),
        condition(condition_type::DISRUPTION_SAFE, ConditionStatus::Unknown),
        condition(
            condition_type::NODE_FAULT_TOLERANT,
            ConditionStatus::Unknown,
        ),
        condition(
            condition_type::ZONE_FAULT_TOLERANT,
            ConditionStatus::Unknown,
        ),
    ];
    let tls = Some(TlsSpec::read(object)).filter(TlsSpec::is_on);
    let backup = object.spec.backup.as_ref();
    let of_site = [
        condition_type::SITE_FAULT_TOLERANT,
        condition_type::VOTES_MOVABLE,
    ];
    let of_site = object.spec.site.iter().flat_map(|_| of_site);
    let planned: Vec<Condition> = planned
        .into_iter()
        .chain(tls.map(|_| condition(condition_type::CERTIFICATES_VALID, ConditionStatus::Unknown)))
        .chain(backup.map(|_| condition(condition_type::BACKUP_HEALTHY, ConditionStatus::Unknown)))
        .chain(of_site.map(|kind| condition(kind, ConditionStatus::Unknown)))
        .collect();
    let previous = object.status.as_ref();
    let is_overdue = |operation: &Operation| {
        let age_s = (operation.started_at.as_ref()).map(|at| now.duration_since(at.0).as_secs());
        operation.kind == operation_type::STARTING && age_s >= Some(PROGRESS_DEADLINE_S)
    };
    let operation = previous.and_then(|status| status.operation.clone());
    ZkEnsembleStatus {
        observed_generation: object.metadata.generation,
        conditions: conditions(previous, &planned, object.metadata.generation, now),
        operation: operation.filter(|operation| !is_overdue(operation)),
        ..previous.cloned().unwrap_or_default()
    }
}

/// Builds the status of an ensemble whose namespace is being deleted. It omits the conditions that need an observation.
pub fn compose_terminating(object: &ZkEnsemble, now: Timestamp) -> ZkEnsembleStatus {
    let previous = object.status.as_ref();
    let planned = [
        condition_type::READY,
        condition_type::QUORUM_AVAILABLE,
        condition_type::PROGRESSING,
    ]
    .map(|kind| {
        let message = "the namespace is being deleted";
        Condition::new(kind, ConditionStatus::False, Reason::Stopped, message)
    });
    ZkEnsembleStatus {
        observed_generation: object.metadata.generation,
        conditions: conditions(previous, &planned, object.metadata.generation, now),
        leader: None,
        operation: None,
        upgrade: None,
        ..previous.cloned().unwrap_or_default()
    }
}

/// Writes `status` if it differs from that of `object`. Returns the updated object, or `None` if nothing was written.
///
/// # Errors
///
/// Fails if the object changed after it was read, or the API server rejects the write or is unavailable.
pub async fn write(
    client: &Client,
    object: &ZkEnsemble,
    namespace: &str,
    name: &str,
    status: &ZkEnsembleStatus,
) -> Result<Option<ZkEnsemble>, ReconcileError> {
    if object.status.as_ref() == Some(status) {
        return Ok(None);
    }
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), namespace);
    let patch = serde_json::json!({
        "apiVersion": ZkEnsemble::api_version(&()),
        "kind": ZkEnsemble::kind(&()),
        "metadata": {
            "name": name,
            // Precondition: do not write this status to a recreated object of the same name.
            "uid": object.metadata.uid,
            // Precondition: do not overwrite a concurrent change, e.g. by another operator.
            "resourceVersion": object.metadata.resource_version,
        },
        "status": status,
    });
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let written = api
        .patch_status(name, &params, &Patch::Apply(patch))
        .await
        .api_context("write the status")?;
    Ok(Some(written))
}

/// Whether, during a migration, the vote for server `id` is still held by the old server.
fn is_old_vote(plan: &Plan, id: u8) -> bool {
    let migration = plan.migration.as_ref().filter(|_| !plan.formation.complete);
    migration.is_some_and(|migration| !migration.moved.contains(&id))
}

fn member(
    server_id: u8,
    pod: String,
    plan: &Plan,
    observed: &Observed,
    before: Option<&ZkEnsembleStatus>,
) -> Member {
    let voter = observed.voters.get(&server_id);
    let report = voter.and_then(|voter| voter.report.as_ref());
    let node = voter.and_then(|voter| voter.node.clone());
    let zone = match &node {
        Some(_) => voter.and_then(|voter| voter.zone.clone()),
        None => {
            let mut recorded = before.into_iter().flat_map(|status| &status.members);
            let recorded = recorded.find(|member| member.server_id == server_id);
            recorded.and_then(|member| member.zone.clone())
        }
    };
    Member {
        server_id,
        pod,
        votes: plan.members.voters.contains(&server_id) && !is_old_vote(plan, server_id),
        node,
        zone,
        role: report.map_or(MemberRole::Unknown, |report| report.member_role()),
        state: member_state(voter),
    }
}

/// Converts planned conditions to Kubernetes conditions. `lastTransitionTime` changes only when a condition's status
/// does.
fn conditions(
    previous: Option<&ZkEnsembleStatus>,
    planned: &[Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<meta::Condition> {
    let before = previous
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    let with_time = |condition: &Condition| {
        let (same, since) = last_transition(before, condition.kind, condition.status, now);
        // Keep the old backup error message if only the object store's request id differs.
        let said = same.filter(|old| {
            condition.reason == Reason::BackupFailed
                && backup::is_same_error(&old.message, &condition.message)
        });
        meta::Condition {
            type_: condition.kind.to_owned(),
            status: condition.status.as_str().to_owned(),
            reason: condition.reason.to_string(),
            message: said.map_or(&condition.message, |old| &old.message).clone(),
            observed_generation: generation,
            last_transition_time: since,
        }
    };
    planned.iter().map(with_time).collect()
}

/// Returns the previous condition of type `kind` if it already had `status`, and the new `lastTransitionTime`.
pub(super) fn last_transition<'a>(
    before: &'a [meta::Condition],
    kind: &str,
    status: ConditionStatus,
    now: Timestamp,
) -> (Option<&'a meta::Condition>, Time) {
    let same = before
        .iter()
        .find(|old| old.type_ == kind && old.status == status.as_str());
    let since = same.map(|old| old.last_transition_time.clone());
    (same, since.unwrap_or(Time(whole_seconds(now))))
}

/// Returns the operation in progress, keeping its start time for as long as its kind is unchanged.
fn operation(
    previous: Option<&ZkEnsembleStatus>,
    plan: &Plan,
    now: Timestamp,
) -> Option<Operation> {
    let mut operation = plan.operation.clone()?;
    let before = previous.and_then(|status| status.operation.as_ref());
    let same = before.filter(|before| before.kind == operation.kind);
    let since = same.and_then(|same| same.started_at.clone());
    operation.started_at = since.or(Some(Time(whole_seconds(now))));
    Some(operation)
}

/// Truncates to whole seconds, the precision that the API server stores.
fn whole_seconds(now: Timestamp) -> Timestamp {
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}

/// Converts a server count to `i32`. Real counts are far too small to saturate.
fn count_to_i32(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
