//! Computes the status conditions while a migration is in progress.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{
    MigrationStage, MigrationState, MigrationStatus, Operation, condition_type, operation_type,
};

use super::NextStep;
use super::voters::MigrationVoters;
use crate::ensemble::certificates;
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{START_GRACE_S, conditions, seconds_since, serves};
use crate::ensemble::validate::migration::MigrationSpec;

/// Returns the status conditions and the current operation of a migrating ensemble.
pub(super) fn compute(
    voters: &MigrationVoters<'_>,
    record: &MigrationStatus,
    next: &NextStep,
    now: Timestamp,
) -> (Vec<Condition>, Option<Operation>) {
    let progressing = progressing(voters, record, next);
    // Report the operation `Forming` until all votes have moved. As in a bootstrap, the new servers have no quorum of
    // their own, and alerts must not expect one.
    let operation = (record.state != MigrationState::Switched).then(|| Operation {
        kind: operation_type::FORMING.to_owned(),
        step: progressing.message.clone(),
        started_at: None,
    });
    let zones = "the zones are not compared before the migration is finished";
    let quorum = quorum_available(voters);
    let degraded = degraded(voters, &quorum, now);
    let always = [
        ready(voters, record, &progressing, &quorum),
        quorum,
        progressing,
        degraded,
        disruption_safe(voters),
        Condition::new(
            condition_type::ZONE_FAULT_TOLERANT,
            ConditionStatus::Unknown,
            "Migrating",
            zones,
        ),
    ];
    let seen = voters.observed.certificates.as_ref();
    let certificates = certificates::condition(voters.ensemble, seen, now);
    (always.into_iter().chain(certificates).collect(), operation)
}

/// After a finished migration, overrides `Degraded` if the old StatefulSet was scaled up again, and also `Ready` if old
/// pods exist. Returns whether it changed a condition.
pub(super) fn report_old_servers(
    namespace: &str,
    spec: &MigrationSpec,
    observed: &Observed,
    conditions: &mut [Condition],
) -> bool {
    let set = &spec.set;
    let running: Vec<String> = observed
        .old
        .pods
        .keys()
        .map(|id| spec.pod_of(*id))
        .collect();
    let is_wanted = observed
        .old
        .set
        .as_ref()
        .is_some_and(|set| !set.ids.is_empty());
    let (reason, what) = match (running.is_empty(), is_wanted) {
        (false, _) => (
            "OldServerRunning",
            format!(
                "{} started after the migration, and may serve outdated data",
                running.join(", ")
            ),
        ),
        (true, true) => (
            "OldServersRecreated",
            format!("StatefulSet {set} was scaled up after the migration"),
        ),
        (true, false) => return false,
    };
    let message = match observed.old.set {
        Some(_) => {
            format!("{what}; retire its owner, as kubectl quorate migrate plan {set} describes")
        }
        None => format!(
            "{what}; StatefulSet {set} is gone, so run kubectl delete pod {} -n {namespace}",
            running.join(" ")
        ),
    };
    for condition in conditions {
        let status = match condition.kind {
            condition_type::DEGRADED => ConditionStatus::True,
            condition_type::READY if !running.is_empty() => ConditionStatus::False,
            _ => continue,
        };
        *condition = Condition::new(condition.kind, status, reason, message.clone());
    }
    true
}

/// Lists the problems of the new servers.
fn new_server_problems(voters: &MigrationVoters<'_>) -> Vec<String> {
    let ids = voters.ids.iter();
    ids.filter_map(|id| voters.new_server_problem(*id))
        .collect()
}

fn ready(
    voters: &MigrationVoters<'_>,
    record: &MigrationStatus,
    progressing: &Condition,
    quorum: &Condition,
) -> Condition {
    let condition = |status, reason, message: String| {
        Condition::new(condition_type::READY, status, reason, message)
    };
    let troubles = new_server_problems(voters);
    let mut pods = voters.observed.voters.values();
    if progressing.status == ConditionStatus::True {
        condition(
            ConditionStatus::False,
            record.state.as_str(),
            progressing.message.clone(),
        )
    } else if !troubles.is_empty() {
        condition(
            ConditionStatus::False,
            "VotersNotServing",
            troubles.join("; "),
        )
    } else if quorum.status != ConditionStatus::True {
        condition(
            ConditionStatus::False,
            quorum.reason,
            quorum.message.clone(),
        )
    } else if let Some(pod) = pods.find(|pod| pod.ready_since.is_none()) {
        let message = format!("waiting for the readiness probe of {}", pod.pod);
        condition(ConditionStatus::False, "VotersNotReady", message)
    } else {
        condition(
            ConditionStatus::True,
            progressing.reason,
            progressing.message.clone(),
        )
    }
}

fn quorum_available(voters: &MigrationVoters<'_>) -> Condition {
    let kind = condition_type::QUORUM_AVAILABLE;
    let Some(id) = voters.leader() else {
        let absent = voters.voter_problems().join("; ");
        let old = || voters.observed.old.pods.values();
        let silent = old().filter(|pod| pod.ready_since.is_some() && pod.report.is_none());
        if silent.count() * 2 > voters.ids.len() {
            return Condition::new(kind, ConditionStatus::Unknown, "MembersUnreachable", absent);
        }
        let message = format!("no server has a leader; {absent}");
        return Condition::new(kind, ConditionStatus::False, "NoLeader", message);
    };
    let pod = match voters.new_votes(id) {
        true => voters.ensemble.pod_of(id),
        false => voters.spec.pod_of(id),
    };
    let message = format!("{pod} is the leader, with a quorum");
    Condition::new(kind, ConditionStatus::True, "QuorumHealthy", message)
}

fn progressing(
    voters: &MigrationVoters<'_>,
    record: &MigrationStatus,
    next: &NextStep,
) -> Condition {
    let condition = |status, reason, message: String| {
        Condition::new(condition_type::PROGRESSING, status, reason, message)
    };
    let (name, set, reason) = (
        &voters.ensemble.name,
        &voters.spec.set,
        record.state.as_str(),
    );
    match (next, record.state) {
        _ if voters.ensemble.suspend => {
            let message = "spec.suspend is set, so the operator changes nothing".to_owned();
            condition(ConditionStatus::False, "Suspended", message)
        }
        (Ok(Some(step)), _) => condition(ConditionStatus::True, step.reason(), step.text()),
        (Err(awaited), _) => condition(ConditionStatus::True, reason, awaited.to_string()),
        (Ok(None), MigrationState::Following) => {
            let message = format!(
                "the new servers follow {set} without a vote; to switch, run kubectl quorate migrate {name}"
            );
            condition(ConditionStatus::False, reason, message)
        }
        (Ok(None), MigrationState::Switched) => {
            let message = format!(
                "the new servers have all votes; run kubectl quorate migrate {name} with --finish, or with --back"
            );
            condition(ConditionStatus::False, reason, message)
        }
        (Ok(None), _) => condition(
            ConditionStatus::True,
            reason,
            voters.voter_problems().join("; "),
        ),
    }
}

fn degraded(voters: &MigrationVoters<'_>, quorum: &Condition, now: Timestamp) -> Condition {
    let condition = |status, reason, message: String| {
        Condition::new(condition_type::DEGRADED, status, reason, message)
    };
    let mut ids = voters.ids.iter().copied();
    if let Some(id) = ids.find(|id| voters.new_votes(*id) && voters.old_runs(*id)) {
        let message = format!(
            "{} was started although {} has its vote; pause whatever manages StatefulSet {}",
            voters.spec.pod_of(id),
            voters.ensemble.pod_of(id),
            voters.spec.set
        );
        return condition(ConditionStatus::True, "OldServerRunning", message);
    }
    let conflict = conditions::history_conflict(voters.ensemble, voters.observed);
    if let Some(degraded) = conflict.or_else(|| conditions::duplicate_id(voters.observed)) {
        return degraded;
    }
    match quorum.status {
        ConditionStatus::True => {}
        ConditionStatus::False => {
            return condition(ConditionStatus::True, "QuorumLost", quorum.message.clone());
        }
        ConditionStatus::Unknown => {
            return condition(ConditionStatus::True, quorum.reason, quorum.message.clone());
        }
    }
    let switches = voters.stage() != MigrationStage::Follow;
    let mut obstacles = Vec::new();
    if switches || !voters.moved.is_empty() {
        obstacles.extend(voters.obstacles());
    }
    if switches {
        obstacles.extend(voters.risks());
    }
    obstacles.extend(voters.unfit());
    if !obstacles.is_empty() {
        return condition(
            ConditionStatus::True,
            "MigrationBlocked",
            obstacles.join("; "),
        );
    }
    let pods = || voters.observed.voters.values();
    if pods().any(|pod| pod.crashing) {
        return condition(
            ConditionStatus::True,
            "VoterCrashing",
            new_server_problems(voters).join("; "),
        );
    }
    let is_late = |since: Timestamp| seconds_since(since, now) > START_GRACE_S;
    if pods().any(|pod| !serves(pod) && pod.unready_since.is_some_and(is_late)) {
        return condition(
            ConditionStatus::True,
            "VotersUnavailable",
            new_server_problems(voters).join("; "),
        );
    }
    condition(
        ConditionStatus::False,
        "AsExpected",
        "nothing is wrong".to_owned(),
    )
}

fn disruption_safe(voters: &MigrationVoters<'_>) -> Condition {
    let kind = condition_type::DISRUPTION_SAFE;
    let absent = voters.voter_problems();
    if !voters.moved.is_empty() && voters.moved != voters.ids {
        let message = "votes are moving, and the disruption budgets of the old and the new pods each count only some";
        Condition::new(kind, ConditionStatus::False, "Migrating", message)
    } else if absent.is_empty() {
        let message = "one voter may stop without the loss of the quorum";
        Condition::new(kind, ConditionStatus::True, "OneVoterMayLeave", message)
    } else {
        Condition::new(
            kind,
            ConditionStatus::False,
            "NoVoterMayLeave",
            absent.join("; "),
        )
    }
}
