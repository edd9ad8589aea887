//! Keeps a pod template that may be bad from reaching more than one voter.
//!
//! A StatefulSet creates every pod from its newest template, also one that was evicted in the middle of a rollout. So
//! until a voter has run stably on the desired template, it is on *trial*: the StatefulSet has it only while the
//! operator restarts a voter, and otherwise has the last *proven* template. An annotation stands for the desired
//! template in the meantime, so that the other rules see an ordinary rollout.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::Reason;

use super::{
    RestartReason, STABILIZATION_S, START_GRACE_S, Step, check_voter_stable, seconds_since, serves,
};
use crate::ensemble::build::{
    ConfigHashes, Pins, ServerGroup, StoredTemplate, Trial, references, template_fingerprint,
};
use crate::ensemble::condition::Finding;
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::{Fault, Observed, ServerPod, ServerSet};
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the last template on which a voter ran stably.
pub(in crate::ensemble) fn proven(observed: &Observed, now: Timestamp) -> Option<StoredTemplate> {
    let set = observed.voter_set.as_ref();
    let running = set.filter(|set| set.trial.is_none() && runs_stably(observed, set, now));
    // During a trial, the StatefulSet has a second copy, in case the ConfigMap is deleted.
    let pinned =
        || stored(set.filter(|set| set.trial.is_some() && observed.config_files.is_empty())?);
    running
        .and_then(stored)
        .or_else(|| observed.proven.clone())
        .or_else(pinned)
}

/// Keeps all StatefulSets on the templates that they have, because no server could start with the spec.
pub(super) fn freeze(ensemble: &ValidatedEnsemble, observed: &Observed, pins: &mut Pins) {
    let voters = observed.voter_set.as_ref().and_then(stored);
    let backup = observed.backup.set.as_ref().and_then(stored);
    let observers = ensemble.observers.groups.iter().map(|group| {
        let found = observed.observers.get(&group.zone);
        let template = found.and_then(|found| stored(found.set.as_ref()?));
        (ensemble.observer_set_name(&group.zone), template)
    });
    let others = [
        (ensemble.voter_set_name(), pins.proven.clone().or(voters)),
        (ensemble.backup_set_name(), backup),
    ];
    for (name, template) in observers.chain(others) {
        if let Some(template) = template {
            pins.templates.insert(name, template);
        } else {
            pins.withheld.insert(name);
        }
    }
}

/// Returns the pins that start or continue the trial of the voters' desired template; `None` if there is no trial.
pub(super) fn trial_pins(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    config_hashes: &ConfigHashes,
    pins: &mut Pins,
    now: Timestamp,
) -> Option<Pins> {
    let set = observed.voter_set.as_ref().filter(|_| !ensemble.suspend)?;
    let fingerprint = template_fingerprint(ensemble, ServerGroup::Voters, config_hashes);
    // Voters that fail on both templates would otherwise alternate between them forever.
    if has_fallback_failed(observed, set) && observed.voters.values().all(|v| v.report.is_none()) {
        pins.proven = None;
    }
    let proven = pins.proven.clone().filter(|proven| {
        proven.fingerprint != fingerprint
            && set.template_fingerprint.as_ref() == Some(&fingerprint)
            && !ensemble.skips_trial
            && !runs_stably(observed, set, now)
            && still_works(observed, set, proven)
    })?;
    let trial = next_trial(ensemble, observed, set, &proven, now)?;
    let pinned = StoredTemplate {
        fingerprint,
        image: Some(ensemble.image.clone()),
        ..proven
    };
    Some(Pins {
        templates: [(ensemble.voter_set_name(), pinned)].into(),
        trial: Some(trial),
        ..pins.clone()
    })
}

/// Whether nothing shows that the proven template has stopped working. If it has, the desired one may be the remedy.
fn still_works(observed: &Observed, set: &ServerSet, proven: &StoredTemplate) -> bool {
    let mut needed = references(&proven.template).into_iter();
    !needed.any(|reference| observed.faulty_references.contains_key(&reference))
        && !outdated_voter_fails(observed, set)
}

/// Whether a voter fails that was created from the proven template after another one got the desired template.
fn has_fallback_failed(observed: &Observed, set: &ServerSet) -> bool {
    observed.voters.values().any(|voter| {
        voter.revision != set.update_revision
            && fails(voter)
            && updated(observed, set).any(|(_, first)| first.created <= voter.created)
    })
}

/// Whether an outdated voter fails. If one with another old template serves, the cause is an earlier bad change.
fn outdated_voter_fails(observed: &Observed, set: &ServerSet) -> bool {
    let outdated = || (observed.voters.values()).filter(|v| v.revision != set.update_revision);
    let has_alternative =
        |failed: &ServerPod| outdated().any(|v| serves(v) && v.revision != failed.revision);
    set.update_revision.is_some() && outdated().any(|voter| fails(voter) && !has_alternative(voter))
}

/// Whether a voter has a fault that a node or a single kill does not explain.
fn fails(voter: &ServerPod) -> bool {
    voter
        .fault
        .is_some_and(|fault| !matches!(fault, Fault::Killed | Fault::Unschedulable))
}

/// Returns the voters' StatefulSet if it has the desired template, and no voter serves with that template.
fn exposed_set<'a>(observed: &'a Observed, pins: &Pins) -> Option<&'a ServerSet> {
    let set = observed.voter_set.as_ref()?;
    let none_serves = updated(observed, set).all(|(_, voter)| !serves(voter));
    (pins.trial.is_none() && none_serves).then_some(set)
}

/// Reports that a recreated voter would get a template on which one voter fails and none serves.
pub(super) fn exposed_failure(observed: &Observed, pins: &Pins) -> Option<Finding> {
    let set = exposed_set(observed, pins)?;
    let (_, failed) = updated(observed, set).find(|(_, voter)| fails(voter))?;
    let pod = &failed.pod;
    let message = format!("a recreated voter would get the spec with which {pod} fails");
    Some(Finding::new(Reason::NewSpecFails, message))
}

/// Reports that a recreated voter would be the second one to get a template with which no voter has served yet.
pub(super) fn exposed_trial(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    pins: &Pins,
) -> Option<Finding> {
    let (set, proven) = exposed_set(observed, pins).zip(pins.proven.as_ref())?;
    let is_untried = set.template_fingerprint.as_ref() != Some(&proven.fingerprint);
    let gets_template = |id: &u8| {
        let voter = observed.voters.get(id);
        voter.is_none_or(|voter| voter.terminating || voter.revision == set.update_revision)
    };
    let first = ensemble
        .first_ids(set.replicas)
        .into_iter()
        .find(gets_template)?;
    is_untried.then(|| untried(&ensemble.pod_of(first)))
}

pub(super) fn untried(first: &str) -> Finding {
    let message = format!("a recreated voter would get the new spec before {first} has tried it");
    Finding::new(Reason::NewSpecUntried, message)
}

/// Returns the trial to record; `None` while the next pod must get the desired template.
fn next_trial(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    set: &ServerSet,
    proven: &StoredTemplate,
    now: Timestamp,
) -> Option<Trial> {
    let ids = ensemble.first_ids(set.replicas);
    let lacks_pod = ids.iter().any(|id| !observed.voters.contains_key(id));
    if let Some(trial) = &set.trial {
        // The API server may no longer admit the proven template, which the desired one then corrects.
        return (!(lacks_pod && ensemble.was_rejected)).then(|| trial.clone());
    }
    // The operator may have just deleted a pod, in order to update it. One that outlasts its grace period is on a lost node.
    let is_stopping = |voter: &ServerPod| {
        voter
            .deletion_deadline
            .is_some_and(|end| seconds_since(end, now) <= STABILIZATION_S)
    };
    if lacks_pod || observed.voters.values().any(is_stopping) {
        return None;
    }
    Some(Trial {
        revision: set.update_revision.clone()?,
        settings_hash: set.settings_hash.clone(),
        proven: proven.fingerprint.clone(),
    })
}

/// Returns the voter that `step` restarts so that it gets the desired template.
pub(super) fn voter_to_update<'a>(
    observed: &'a Observed,
    step: Option<&Step>,
) -> Option<&'a ServerPod> {
    let Some(Step::Restart {
        server_id, reason, ..
    }) = step
    else {
        return None;
    };
    let voter = observed.voters.get(server_id);
    voter.filter(|_| {
        !matches!(
            reason,
            RestartReason::Recovering | RestartReason::FallingBack
        )
    })
}

/// Restarts one of several voters that fail on the desired template. They got it before the trial began.
pub(super) fn surplus_failure(observed: &Observed, members: &Membership) -> Option<Step> {
    let set = observed.voter_set.as_ref();
    let set = set.filter(|set| set.trial.is_some() && observed.terminating_claims.is_empty())?;
    let mut failing = updated(observed, set).filter(|(id, voter)| {
        members.voters.contains(id) && voter.fault.is_some() && voter.report.is_none()
    });
    let (id, voter) = failing.nth(1)?;
    Some(Step::restart(*id, voter, RestartReason::FallingBack))
}

pub(super) fn is_starting(voter: &ServerPod, now: Timestamp) -> bool {
    let is_recent = |since| seconds_since(since, now) <= START_GRACE_S;
    voter.fault.is_none() && voter.unready_since.is_some_and(is_recent)
}

fn runs_stably(observed: &Observed, set: &ServerSet, now: Timestamp) -> bool {
    updated(observed, set)
        .any(|(_, voter)| check_voter_stable(Some(voter), &voter.pod, now).is_ok())
}

fn updated<'a>(
    observed: &'a Observed,
    set: &'a ServerSet,
) -> impl Iterator<Item = (&'a u8, &'a ServerPod)> {
    let voters = observed.voters.iter();
    voters.filter(|(_, voter)| voter.revision.is_some() && voter.revision == set.update_revision)
}

fn stored(set: &ServerSet) -> Option<StoredTemplate> {
    let of_trial = set.trial.as_ref().map(|trial| trial.proven.clone());
    let fingerprint = of_trial.or_else(|| set.template_fingerprint.clone());
    Some(StoredTemplate {
        template: set.template.clone()?,
        fingerprint: fingerprint.unwrap_or_default(),
        image: set.image.clone().filter(|_| set.trial.is_none()),
    })
}
