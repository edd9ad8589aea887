//! Plans a live migration from a running ensemble. Votes move one at a time from an old server to the new server with
//! the same id, or back.
//!
//! Invariant: the old and the new server of an id never run as voters at the same time. So an id is added to
//! `status.migration.moved` before its old server is stopped, and the old server stays stopped while the id is listed.
//! An id leaves that list only after its new server has reported, for the current spec generation, that the old server
//! may start.

mod conditions;
mod tls;
mod voters;

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{MigrationStage, MigrationState, MigrationStatus};

use self::voters::MigrationVoters;
use super::{
    ObserverRollout, Plan, Quorum, REQUEUE_AFTER_STEP, REQUEUE_PROGRESSING, Safeguards, Step, Stop,
    Wait, classes, evictions, health, recovery, rollout, seconds_since, settings, volumes,
};
use crate::ensemble::build::{self, ServerGroup};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;
use crate::members::VoteAction;

/// Seconds for which a restarted old server may still resolve an old server's name to a new pod: 30 s each for the
/// CoreDNS and Java caches, plus a margin. Until then it could not connect to an old server that becomes leader.
const DNS_CACHED_S: i64 = 65;

/// The next migration step. `Ok(None)` means that the requested stage is reached.
type NextStep = Result<Option<Step>, Wait>;

/// Plans a reconcile while a migration is in progress.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    observed: &Observed,
    now: Timestamp,
) -> Plan {
    let config_hashes = settings::config_hashes(ensemble, observed);
    let template = build::template_fingerprint(ensemble, ServerGroup::Voters, &config_hashes);
    let mut voters = MigrationVoters::read(ensemble, spec, observed);
    let quorum = voters.quorum();
    let safeguards = Safeguards::new(ensemble, observed, &quorum, &config_hashes, now);
    let observers = ObserverRollout::default();
    let (_, restart) = rollout::plan(ensemble, &template, observed, &quorum, &observers, now);
    let correction = classes::correction(ensemble, observed, now);
    let repairs = [voters.scale(), correction, restart, safeguards.fallback()];
    let mut repairs = repairs.into_iter().flatten();
    let next = match repairs.find(|step| safeguards.admits(step)) {
        _ if !safeguards.may_act() => Ok(None),
        Some(step) => Ok(Some(step)),
        None => next_step(&mut voters, now),
    };
    let decision = safeguards.decide(next.clone().ok().flatten());
    let record = voters.record();
    let report = conditions::Report {
        voters: &voters,
        quorum: &quorum,
        state: record.state,
        wait: next.err(),
        stop: Stop::read(ensemble, observed, &quorum, now),
        safeguards: &safeguards,
        decision: &decision,
        now,
    };
    let (conditions, operation) = report.conditions();
    let moves = decision.step.is_some()
        || decision.is_restart_next
        || (safeguards.may_act() && voters.id_without_voter().is_some());
    Plan {
        conditions,
        leader: voters.leader(),
        committed: quorum.replication().committed,
        lagging_voters: health::lagging_voters(ensemble, &quorum, now),
        joins_with_address: true,
        eviction_limit: evictions::limit(ensemble, observed, &quorum),
        members: ensemble.old_members(spec, &record.peer_service),
        formation: ensemble.formation.clone(),
        recovery: recovery::plan(ensemble, observed, &Quorum::unknown()).record,
        migration: Some(record),
        site: None,
        voter_replicas: ensemble.formation.voters,
        // Keep the current volume sizes: expansion waits until the migration has finished.
        claims: volumes::claims(ensemble, observed),
        tls: ensemble.tls.clone(),
        config_hashes,
        restart_risk: safeguards.restart_risk(&decision),
        is_stopped: false,
        changes_settings: false,
        pins: decision.pins,
        if_postponed: decision.if_postponed,
        retired_claims: BTreeSet::new(),
        step: decision.step,
        operation,
        // Poll quickly while a vote is moving: the old pods are not watched, and the ensemble is one voter short.
        requeue_after: if moves {
            REQUEUE_AFTER_STEP
        } else {
            REQUEUE_PROGRESSING
        },
    }
}

/// Keeps the old servers stopped after a finished migration, even if their StatefulSet was recreated without the
/// migration annotation. Returns the migration's status and the step. Running old servers would elect their own leader and serve
/// stale data.
pub(super) fn keep_stopped(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<(MigrationStatus, Option<Step>)> {
    let spec = ensemble.migration.as_ref()?;
    let is_given = observed
        .old
        .set
        .as_ref()
        .is_some_and(|set| set.is_authorized);
    // The chart's admission policy rejects the old pods of the ids in `status.migration.moved`. The claims of
    // earlier releases lack that list, so a `ZkEnsemble` that is recreated over them assumes all ids.
    let moved = match spec.moved() {
        [] if is_given => ensemble.initial_membership().voters.into_iter().collect(),
        moved => moved.to_vec(),
    };
    let set = observed.old.set.as_ref();
    let set = set.filter(|set| !moved.is_empty() && !set.ids.is_empty() && !ensemble.suspend);
    let stop = set.map(|set| Step::ScaleOldSet {
        name: spec.set.clone(),
        version: set.version.clone(),
        ids: BTreeSet::new(),
    });
    let services = observed.old.services.iter();
    let status = MigrationStatus {
        state: MigrationState::Finished,
        moved,
        peer_service: observed.old.peer_service(spec).unwrap_or("").to_owned(),
        services: services.map(|service| service.name.clone()).collect(),
        selectors: observed.old.selectors(),
        ..MigrationStatus::default()
    };
    Some((status, stop))
}

fn next_step(voters: &mut MigrationVoters<'_>, now: Timestamp) -> NextStep {
    if let Some(id) = voters.id_without_voter() {
        return assign_vote(voters, id);
    }
    match voters.stage() {
        MigrationStage::Follow if voters.moved.is_empty() => Ok(None),
        MigrationStage::Follow => withdraw(voters, now),
        MigrationStage::Switch | MigrationStage::Finish if voters.moved != voters.ids => {
            stop_old(voters)
        }
        MigrationStage::Switch => Ok(None),
        MigrationStage::Finish => finish(voters),
    }
}

/// Waits for the `blockers`, unless there are none.
fn check(blockers: Vec<String>) -> Result<(), Wait> {
    match blockers.is_empty() {
        true => Ok(()),
        false => Err(Wait::MigrationBlocked(blockers)),
    }
}

/// Handles an id whose vote is assigned to the new server, which does not vote at the moment: lets the new server vote
/// or, in a rollback, returns the id to the old server.
fn assign_vote(voters: &mut MigrationVoters<'_>, id: u8) -> NextStep {
    let goes_back = voters.stage() == MigrationStage::Follow && voters.may_return(id);
    if goes_back && voters.is_released(id) {
        voters.moved.remove(&id);
        voters.returning = Some(id);
        return Ok(voters.scale());
    }
    if goes_back {
        return voters.move_vote(id, VoteAction::Release);
    }
    if voters.old_runs(id) {
        return Err(Wait::PodStopped(voters.spec.pod_of(id)));
    }
    match voters
        .new_server_problem(id)
        .or_else(|| voters.without_policy())
    {
        Some(trouble) => Err(Wait::MigrationBlocked(vec![trouble])),
        None => voters.move_vote(id, VoteAction::Vote),
    }
}

/// Stops the next old server. A StatefulSet can drop only its lowest or highest ordinal. The leader is stopped last, so
/// that no old server has to find a new leader under an old DNS name.
fn stop_old(voters: &mut MigrationVoters<'_>) -> NextStep {
    check(voters.blockers())?;
    let left = &voters.ids - &voters.moved;
    let ends = [left.last(), left.first()].into_iter().flatten();
    let next = ends.min_by_key(|id| voters.leader() == Some(**id));
    voters.moved.extend(next);
    Ok(voters.scale())
}

/// Rollback: withdraws the vote of the next new server, so that the old server with its id can start again.
fn withdraw(voters: &MigrationVoters<'_>, now: Timestamp) -> NextStep {
    check([voters.obstacles(), voters.voter_problems()].concat())?;
    let old_ids = voters.old_ids();
    let is_end = |id: &u8| [voters.ids.first(), voters.ids.last()].contains(&Some(id));
    let candidates = voters.moved.iter().copied();
    let candidates =
        candidates.filter(|id| voters.may_return(*id) && (is_end(id) || !old_ids.is_empty()));
    let next = candidates.min_by_key(|id| voters.leader() == Some(*id));
    let id = next.ok_or(Wait::OldServerStartable)?;
    let is_young = |since: Timestamp| seconds_since(since, now) < DNS_CACHED_S;
    let mut old = voters.observed.old.pods.values();
    if voters.leader() == Some(id) && old.any(|pod| pod.ready_since.is_none_or(is_young)) {
        return Err(Wait::DnsCaches {
            seconds: DNS_CACHED_S,
        });
    }
    voters.move_vote(id, VoteAction::Withdraw)
}

/// Plans the final reconfiguration, which replaces the old servers' addresses with those of the new servers.
fn finish(voters: &mut MigrationVoters<'_>) -> NextStep {
    check(voters.voter_problems())?;
    let leader = voters.leader().ok_or(Wait::Leader)?;
    let (via, report) = voters.target(leader)?;
    let id_of = |line: &String| {
        line.strip_prefix("server.")?
            .split_once('=')?
            .0
            .parse()
            .ok()
    };
    let members = report.config.members.iter().filter_map(id_of);
    let step = Step::FinishMigration {
        via,
        from: report.config.version,
        leaving: members.filter(|id| !voters.ids.contains(id)).collect(),
    };
    voters.is_finishing = true;
    Ok(Some(step))
}

#[cfg(test)]
mod tests;
