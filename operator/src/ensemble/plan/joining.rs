//! Decides where a site that has never seen a leader gets its members from: from its seeds, or by bootstrapping an ensemble.

use std::collections::BTreeSet;

use super::Wait;
use super::conflicts;
use super::wording::join_truncated;
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{MemberReport, printable};

/// Whether the site must ignore the ensemble that it sees, because its ids or its name are taken there. It then records
/// no membership, and never mistakes the other members for its own.
pub(super) fn is_barred(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    !ensemble.formation.complete && conflicts::find(ensemble, observed).is_some()
}

/// Returns the membership to assume while none is recorded: the initial one, or an empty one in a site that may not
/// found an ensemble.
pub(super) fn first_membership(ensemble: &ValidatedEnsemble, observed: &Observed) -> Membership {
    match ensemble.site.is_none() || is_founding(ensemble, observed) {
        true => ensemble.initial_membership(),
        false => Membership::default(),
    }
}

/// Returns the membership for `zoo.cfg`. A site uses the membership `seen` only once it has joined.
pub(super) fn members_to_apply(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    seen: Membership,
) -> Membership {
    match ensemble.site.is_none() || ensemble.formation.complete {
        true => seen,
        false => first_membership(ensemble, observed),
    }
}

fn is_founding(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    ensemble.site.as_ref().is_some_and(|site| site.may_found) && !sees_ensemble(ensemble, observed)
}

/// Whether any server shows a sign of an existing ensemble. An empty server elsewhere that has copied this site's
/// initial members is not such a sign.
fn sees_ensemble(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    let initial = ensemble.initial_membership().voters;
    let has_other_list = |report: &MemberReport| {
        let config = &report.config;
        config.version.is_of_reconfiguration()
            || (!config.voters.is_empty() && config.voters != initial)
    };
    let survey = &observed.site;
    let mut own = observed
        .voters
        .values()
        .filter_map(|pod| pod.report.as_ref());
    let mut remote = survey
        .remote
        .values()
        .filter_map(|server| server.report.as_ref());
    // An external server has no instance id.
    let has_history = |report: &MemberReport| !report.is_blank() || report.instance_id.is_empty();
    survey.registry.is_some()
        || own.any(has_other_list)
        || remote.any(|report| has_other_list(report) || has_history(report))
}

/// Checks that the ensemble is not a site, or is a site that may found an ensemble.
pub(super) fn check_may_found(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(), Wait> {
    let Some(site) = &ensemble.site else {
        return Ok(());
    };
    if let Some(conflict) = conflicts::find(ensemble, observed) {
        return Err(Wait::NotJoined(format!(
            "this site cannot join the ensemble: {conflict}"
        )));
    }
    if is_founding(ensemble, observed) {
        return Ok(());
    }
    let reports = observed
        .voters
        .values()
        .filter_map(|pod| pod.report.as_ref());
    let failures = reports.filter_map(|report| report.peer_failure.as_deref().map(printable));
    let mut problems: BTreeSet<String> = failures.collect();
    problems.extend(observed.site.problems.iter().cloned());
    if site.seeds.is_empty() {
        problems.insert("spec.site.seeds is empty".to_owned());
    }
    let problems = match problems.is_empty() {
        true => String::new(),
        false => format!(" ({})", join_truncated(problems.into_iter().collect())),
    };
    let (name, namespace) = (&ensemble.name, &ensemble.namespace);
    Err(Wait::NotJoined(match sees_ensemble(ensemble, observed) {
        true => format!(
            "this site has found an ensemble, but no leader with a quorum{problems}; it will not bootstrap another one"
        ),
        false => format!(
            "this site has not joined an ensemble{problems}; to join one, list members that its pods can reach in \
             spec.site.seeds; to start a new one, run kubectl quorate site bootstrap {name} -n {namespace}"
        ),
    }))
}

/// Checks that a bootstrapping site has looked for an existing ensemble, and that its servers have the initial members.
pub(super) fn check_ready_to_found(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(), Wait> {
    if ensemble.site.is_none() {
        return Ok(());
    }
    let initial = ensemble.initial_membership().voters;
    for id in &initial {
        let report = observed.voters.get(id).and_then(|pod| pod.report.as_ref());
        if report.is_none_or(|report| report.config.voters != initial) {
            return Err(Wait::MemberList(ensemble.pod_of(*id)));
        }
    }
    match observed.site.surveyor {
        Some(_) => Ok(()),
        None => Err(Wait::Survey(observed.site.problems.clone())),
    }
}
