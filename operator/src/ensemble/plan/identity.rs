//! Decides whether a server belongs to this ensemble, and whether a learner of the leader is the expected process.
//!
//! Server ids are the same in all ensembles, and pod addresses are reused. So an empty server that does not compare ensemble
//! ids may join a neighbour, and a stranger with a copied configuration may take a voter's place.
//!
//! The expected lineage is not recorded, because a restore, an accepted loss or an Apache member can change it. It is that of
//! the leader that a quorum follows by their own reports. Without such a leader, only the hosts in a config can show that a
//! server belongs elsewhere. That suffices to keep a neighbour's members out of the status, which never takes a config back.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_admin::Role;
use quorate_admin::status::BlockerPage;

use super::reports::{all_reports, follows, is_unsigned, report_of, reported_leader};
use super::{START_GRACE_S, seconds_since};
use crate::ensemble::observe::{Observed, ServerPod, SiteSurvey};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{Learner, MemberReport};

/// Returns the predicate for the report of an own server whose history is that of another ensemble.
pub(super) fn is_foreign<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &Observed,
) -> impl Fn(&MemberReport) -> bool + use<'a> {
    let expected = expected_lineages(ensemble, observed);
    move |report| match &report.lineage {
        // The old servers of a migration have no lineage, and may spell their hosts in any way.
        _ if ensemble.migrating().is_some() => false,
        _ if expected.is_empty() => ensemble.has_unknown_members(report),
        Some(lineage) => lineage.is_final && !expected.contains(&lineage.id),
        None => false,
    }
}

/// Returns the lineage of each leader that a quorum follows by their own reports. A leader's list of learners is no evidence,
/// because a pod may lead the neighbour's servers.
fn expected_lineages(ensemble: &ValidatedEnsemble, observed: &Observed) -> BTreeSet<String> {
    let is_confirmed = |leader: &&MemberReport| {
        let voters = &leader.config.voters;
        let supporters = all_reports(observed).filter(|report| {
            let lineages = [report, leader].map(|report| Some(&report.lineage.as_ref()?.id));
            voters.contains(&report.server_id)
                && follows(observed, report, leader)
                && (lineages[0] == lineages[1] || is_unsigned(observed, report.server_id))
        });
        let is_own = observed.voters.contains_key(&leader.server_id);
        supporters.count() > voters.len() / 2 && !(is_own && ensemble.has_unknown_members(leader))
    };
    let leaders = all_reports(observed).filter(|report| report.serving && report.leads());
    let lineages = leaders
        .filter(is_confirmed)
        .flat_map(|leader| &leader.lineage);
    lineages.map(|lineage| lineage.id.clone()).collect()
}

/// Discards the reports of the servers that serve another ensemble, so that no rule counts or commands them.
///
/// A server that does not serve keeps its report, because it may be refusing its leader.
pub(in crate::ensemble) fn discard_foreign_reports(
    ensemble: &ValidatedEnsemble,
    observed: &mut Observed,
) {
    let (is_foreign, surveyor) = (is_foreign(ensemble, observed), observed.site.surveyor);
    let mut has_foreign_survey = false;
    for (id, pod) in observed.all_pods_mut() {
        if let Some(report) = pod
            .report
            .take_if(|report| report.serving && is_foreign(report))
        {
            // With another ensemble id, the neighbour's own server has answered at the former address of this pod.
            pod.serves_other_ensemble = report.ensemble_id.as_ref() == Some(&ensemble.ensemble_id);
            has_foreign_survey |= surveyor == Some(id);
        }
    }
    if has_foreign_survey {
        observed.site = SiteSurvey {
            problems: vec!["the server that was asked belongs to another ensemble".to_owned()],
            ..SiteSurvey::default()
        };
    }
}

/// Whether `learner` is the process of `report`; `None` unless both have an instance hash.
fn is_same_process(learner: &Learner, report: &MemberReport) -> Option<bool> {
    Some(learner.instance_hash.as_ref()? == report.instance_hash.as_ref()?)
}

fn synced_learner(leader: &MemberReport, id: u8) -> Option<&Learner> {
    let mut learners = leader.learners.iter();
    learners.find(|learner| learner.server_id == id && learner.synced)
}

/// Whether the member `id` is `leader`, or the process that `leader` lists as synchronized under that id.
///
/// Without instance hashes, the member must say that it follows. For a pod that does not answer, its readiness says so. A silent
/// member elsewhere is left to its own site.
pub(super) fn is_confirmed_by(
    leader: &MemberReport,
    (ensemble, observed): (&ValidatedEnsemble, &Observed),
    id: u8,
) -> bool {
    let is_expected = |learner| match (report_of(observed, id), observed.voters.get(&id)) {
        (Some(report), _) => {
            is_same_process(learner, report).unwrap_or_else(|| follows(observed, report, leader))
        }
        (None, Some(pod)) => pod.ready_since.is_some() && !pod.serves_other_ensemble,
        (None, None) => !ensemble.manages(id),
    };
    id == leader.server_id || synced_learner(leader, id).is_some_and(is_expected)
}

/// Describes the stranger that keeps the pod of the server `id` out, if any.
///
/// Just after a restart, the other process is the pod's previous one. So the pod must have been refused by the leader, which has
/// then checked that both run, or have been unready for longer than a start takes.
pub(super) fn stranger_in_place_of(observed: &Observed, id: u8, now: Timestamp) -> Option<String> {
    let pod = observed.voters.get(&id)?;
    let report = pod.report.as_ref().filter(|report| !report.serving)?;
    let is_refused = report.is_blocked_by(BlockerPage::DUPLICATE_ID);
    let is_late =
        (pod.unready_since).is_some_and(|since| seconds_since(since, now) > START_GRACE_S);
    let (name, leader) = (
        &pod.pod,
        reported_leader(observed).filter(|_| is_refused || is_late)?,
    );
    if leader == id {
        // The pod may have been elected after it has answered, but its followers are not ready that soon.
        let is_ready_follower = |pod: &ServerPod| {
            pod.ready_since.is_some() && pod.report.iter().any(|report| report.serving)
        };
        return (!report.leads() && observed.voters.values().any(is_ready_follower))
            .then(|| format!("another process leads as server {id} in place of {name}"));
    }
    let learner = synced_learner(report_of(observed, leader)?, id)?;
    let is_outside = is_refused || report.role == Role::Looking;
    let address = (learner.address).map_or_else(String::new, |address| format!(" at {address}"));
    (is_same_process(learner, report).map_or(is_outside, |is_same| !is_same)).then(|| {
        format!("another process{address} follows the leader as server {id} in place of {name}")
    })
}

#[cfg(test)]
mod tests {
    use quorate_admin::status::LineagePage;

    use super::*;
    use crate::ensemble::plan::Quorum;
    use crate::fixtures::{healthy, now, valid};

    /// Returns three voters led by `leader`, in whose view the process of voter 3 is not the one in its pod.
    fn with_other_process(leader: u8, unready_s: i64) -> Observed {
        let mut observed = healthy(&valid(3), leader).unready(3, unready_s);
        for learner in &mut report(&mut observed, leader).learners {
            learner.instance_hash = Some("other".to_owned());
        }
        let own = report(&mut observed, 3);
        (own.role, own.serving, own.leader) = (Role::Looking, false, None);
        own.instance_hash = Some("own".to_owned());
        observed
    }

    fn report(observed: &mut Observed, id: u8) -> &mut MemberReport {
        observed.voter_mut(id).report.as_mut().unwrap()
    }

    #[test]
    fn previous_process_of_a_restarted_pod_is_not_counted_and_is_no_stranger() {
        for (leader, words) in [
            (1, "follows the leader as server 3"),
            (3, "leads as server 3"),
        ] {
            let restarted = with_other_process(leader, 5);
            assert!(
                Quorum::read(&valid(3), &restarted)
                    .out_of_sync()
                    .contains(&3)
            );
            assert_eq!(stranger_in_place_of(&restarted, 3, now()), None);
            let lasting = with_other_process(leader, START_GRACE_S + 1);
            assert!(
                stranger_in_place_of(&lasting, 3, now())
                    .unwrap()
                    .contains(words)
            );
        }
    }

    #[test]
    fn pod_is_blamed_for_another_lineage_only_if_the_answer_has_its_ensemble_id() {
        for is_own_answer in [true, false] {
            let mut observed = healthy(&valid(3), 1);
            for (id, lineage) in [(1, "a"), (2, "a"), (3, "b")] {
                report(&mut observed, id).lineage = Some(LineagePage {
                    id: lineage.to_owned(),
                    is_final: true,
                });
            }
            report(&mut observed, 3)
                .ensemble_id
                .take_if(|_| !is_own_answer);
            discard_foreign_reports(&valid(3), &mut observed);
            let pod = &observed.voters[&3];
            assert_eq!(
                (&pod.report, pod.serves_other_ensemble),
                (&None, is_own_answer)
            );
        }
    }
}
