//! Plans the rolling restart of voters: which outdated pod is deleted next.
//!
//! - A voter that is down may be restarted without waiting for a quorum, because the quorum does not depend on it. This
//!   is also how reverting a bad spec repairs the ensemble.
//! - A voter that follows but is unready may never become ready with its old template. It is restarted once all other
//!   voters are healthy. So is one whose release is too old to report to this operator.
//! - Any other voter is restarted only after the observers, and only when all voters are in sync and have been ready
//!   for `STABILIZATION_S`. Followers go before the leader, which transfers leadership when it is stopped.
//! - A voter that lags and does not catch up goes before those. If it lags with the new spec too, the rollout waits.
//!
//! In a site, "all voters" includes those elsewhere, and `site/lease.rs` has the last word on each restart. In a
//! migration, it includes the old servers that still vote.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;

use super::custody::check_no_conflict;
use super::health::{check_voters_stable, not_catching_up};
use super::reports::reported_leader;
use super::wait::split;
use super::{
    ObserverRollout, PROGRESS_DEADLINE_S, Quorum, RestartReason, START_GRACE_S, Step, Wait,
    check_voter_stable, seconds_since, serves,
};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

/// The progress of the voters' rolling update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rollout {
    /// The StatefulSet is missing or does not have the desired template yet, so it is unknown which pods are outdated.
    ObjectsPending,
    /// Every existing voter pod has the desired template.
    Done,
    /// The pods of the servers `ids` are outdated. `wait` says why none of them can be restarted now.
    Outdated { ids: Vec<u8>, wait: Option<Wait> },
}

pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    template: &str,
    observed: &Observed,
    quorum: &Quorum,
    observers: &ObserverRollout,
    now: Timestamp,
) -> (Rollout, Option<Step>) {
    let revision = observed
        .voter_set
        .as_ref()
        .filter(|set| set.template_fingerprint.as_deref() == Some(template) && !set.terminating)
        .and_then(|set| set.update_revision.as_ref());
    let Some(revision) = revision else {
        return (Rollout::ObjectsPending, None);
    };
    let outdated: Vec<(u8, &ServerPod)> = observed
        .voters
        .iter()
        .filter(|(_, voter)| voter.revision.as_ref() != Some(revision))
        .map(|(id, voter)| (*id, voter))
        .collect();
    if outdated.is_empty() {
        return (Rollout::Done, None);
    }
    let ids = outdated.iter().map(|(id, _)| *id).collect();
    let (wait, step) = split(choose(
        ensemble,
        observed,
        quorum,
        (&outdated, observers),
        now,
    ));
    (Rollout::Outdated { ids, wait }, step)
}

/// Finds a voter in `absent`, other than `candidate`, that appears to be starting normally, and returns its pod name.
fn starting_voter(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    absent: &BTreeSet<u8>,
    candidate: u8,
    now: Timestamp,
) -> Option<String> {
    // If no voter answers at all, the voters may be serving under a leader that the operator cannot reach either. In
    // that case, wait for `PROGRESS_DEADLINE_S` instead of the shorter `START_GRACE_S`.
    let mut reports = observed.voters.values().filter_map(|v| v.report.as_ref());
    let unseen = ensemble.formation.complete && reports.next().is_none();
    let grace_s = if unseen {
        PROGRESS_DEADLINE_S
    } else {
        START_GRACE_S
    };
    let comes = |id: &&u8| {
        **id != candidate
            && ensemble.manages(**id)
            && observed.voters.get(id).is_none_or(|voter| {
                let since = voter.unready_since.or(voter.created);
                let late = since.is_some_and(|since| seconds_since(since, now) > grace_s);
                !voter.is_stuck() && !late
            })
    };
    let coming = absent.iter().find(comes);
    coming.map(|id| ensemble.pod_of(*id))
}

/// Checks that there is a leader, that every voter outside `except` is in sync and stable, and that no reconfiguration
/// is in progress.
pub(super) fn check_stable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    except: &BTreeSet<u8>,
    now: Timestamp,
) -> Result<(), Wait> {
    check_steady_leader(quorum)?;
    check_voters_stable(ensemble, observed, quorum, except, now)
}

fn check_steady_leader(quorum: &Quorum) -> Result<(), Wait> {
    if quorum.leader().is_none() {
        return Err(Wait::Leader);
    }
    if quorum.is_reconfiguring() {
        return Err(Wait::Reconfiguration);
    }
    Ok(())
}

/// Checks that a site's servers without a vote are stable, except those in `outdated`. They serve the clients of a
/// standby, so they are restarted one at a time and a bad template stops at the first.
fn check_updated_standby_stable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    outdated: &[(u8, &ServerPod)],
    now: Timestamp,
) -> Result<(), Wait> {
    check_steady_leader(quorum)?;
    let voteless = &ensemble.desired_voter_ids() - &quorum.members().voters;
    let mut updated = voteless
        .into_iter()
        .filter(|id| outdated.iter().all(|(other, _)| other != id))
        .filter(|id| check_no_conflict(observed, *id).is_ok());
    updated
        .try_for_each(|id| check_voter_stable(observed.voters.get(&id), &ensemble.pod_of(id), now))
}

/// Returns the voters that are known to follow a leader. If no leader is confirmed, these are the serving voters and the
/// leader that they report.
fn known_following(observed: &Observed, quorum: &Quorum) -> BTreeSet<u8> {
    if quorum.leader().is_some() {
        return quorum.following().clone();
    }
    let serving = observed.voters.iter().filter(|(_, voter)| serves(voter));
    let mut present: BTreeSet<u8> = serving.map(|(id, _)| *id).collect();
    present.extend(reported_leader(observed));
    &present & &quorum.members().voters
}

/// Picks one of `candidates`: a lagging voter first, then the follower with the highest id, and the leader last.
fn next_of<'a>(
    candidates: impl Iterator<Item = &'a (u8, &'a ServerPod)>,
    quorum: &Quorum,
    leader: Option<u8>,
) -> Option<(&'a (u8, &'a ServerPod), RestartReason)> {
    let next = candidates.max_by_key(|(id, _)| (quorum.lags(*id), Some(*id) != leader, *id))?;
    let why = match Some(next.0) == leader {
        true => RestartReason::OutdatedLeader,
        false => RestartReason::OutdatedFollower,
    };
    Some((next, why))
}

/// Picks the next pod to restart from `outdated`.
pub(super) fn choose(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    (outdated, observers): (&[(u8, &ServerPod)], &ObserverRollout),
    now: Timestamp,
) -> Result<Step, Wait> {
    let restart = |(id, voter): &(u8, &ServerPod), why| Step::restart(*id, voter, why);
    if let Some(voter) = observed.voters.values().find(|voter| voter.terminating) {
        return Err(Wait::PodStopped(voter.pod.clone()));
    }
    let present = known_following(observed, quorum);
    let takes_no_part = |(id, voter): &&(u8, &ServerPod)| {
        let is_present = present.contains(id) && quorum.pod_votes(*id);
        voter.ready_since.is_none() && !is_present && !serves(voter)
    };
    // Among the voters that are down, prefer a stuck one, which cannot recover without a restart.
    let absent = outdated
        .iter()
        .filter(takes_no_part)
        .max_by_key(|(_, voter)| voter.is_stuck());
    if let Some(absent) = absent {
        let is_outdated = |id: &u8| outdated.iter().any(|(other, _)| other == id);
        let mut updated = observed.voters.iter().filter(|(id, _)| !is_outdated(id));
        let failed = updated.find(|(_, voter)| voter.is_stuck());
        let failed = failed.map(|(_, voter)| &voter.pod);
        if let Some(failed) = failed.or(observers.failed.as_ref()) {
            // An updated pod is failing, so the new template may be bad. Do not roll it out further.
            return Err(Wait::NewSpecRuns(failed.clone()));
        }
        // The voter chosen for the restart may have rejoined the quorum since it was observed. So unless its pod is
        // failing to run, do not restart it while another voter is starting.
        let others = &quorum.members().voters - &present;
        let way = starting_voter(ensemble, observed, &others, absent.0, now);
        if let Some(pod) = way.filter(|_| !absent.1.is_stuck()) {
            return Err(Wait::PodStarted(pod));
        }
        return Ok(restart(absent, RestartReason::OutdatedAndAbsent));
    }
    let is_unready = |(id, voter): &&(u8, &ServerPod)| {
        voter.ready_since.is_none() && present.contains(id)
            || observed.outdated_servers.contains_key(&voter.pod)
    };
    let unready = || outdated.iter().filter(is_unready);
    let leader = quorum.leader().or_else(|| reported_leader(observed));
    if let Some((next, why)) = next_of(unready(), quorum, leader) {
        if let Some(failed) = &observers.failed {
            return Err(Wait::NewSpecRuns(failed.clone()));
        }
        let mut reports = observed.voters.values().filter_map(|v| v.report.as_ref());
        if reports.any(|report| report.config.proposed) {
            return Err(Wait::Reconfiguration);
        }
        let ids = unready().map(|(id, _)| *id).collect();
        check_voters_stable(ensemble, observed, quorum, &ids, now)?;
        // A readiness probe can fail briefly. Only after `START_GRACE_S` does restarting an unready pod count as a repair,
        // which is allowed even while updates are paused.
        let since = next.1.unready_since;
        let never = since.is_some_and(|since| seconds_since(since, now) > START_GRACE_S);
        return Ok(restart(
            next,
            if never {
                RestartReason::OutdatedAndUnready
            } else {
                why
            },
        ));
    }
    if let Some(why) = observers.voter_wait().filter(|_| quorum.leader().is_some()) {
        return Err(why);
    }
    // Restart the pods without a vote first. The quorum does not depend on them, but they still go one at a time.
    let voteless = outdated.iter().find(|(id, _)| !quorum.pod_votes(*id));
    let mut lagging = not_catching_up(ensemble, quorum, now);
    lagging.retain(|id| outdated.iter().any(|(other, _)| other == id));
    match voteless.and(ensemble.site.as_ref()) {
        Some(_) => check_updated_standby_stable(ensemble, observed, quorum, outdated, now)?,
        None => check_stable(ensemble, observed, quorum, &lagging, now)?,
    }
    if let Some(voteless) = voteless {
        return Ok(restart(voteless, RestartReason::OutdatedWithoutVote));
    }
    let (next, why) = next_of(outdated.iter(), quorum, leader).ok_or(Wait::Nothing)?;
    Ok(restart(next, why))
}
