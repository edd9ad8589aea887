//! Tells apart the sides of a history that a forced recovery has forked, and decides whose reports the planner follows.
//!
//! A recorded membership is never taken back, and the servers restart with it. So the planner leaves the choice between
//! two sides to its own servers, which check the lineage and the tombstones, and adopt only a fork that serves. It follows
//! another side only once one of them has done so.

use super::identity;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{ConfigVersion, MemberReport};

/// Distance in epochs from which two servers may be on different sides. It is half the spacing of `Epoch::fork`.
const EPOCHS_APART: u64 = 32;

fn own_reports(observed: &Observed) -> impl Iterator<Item = &MemberReport> {
    observed.voters.values().flat_map(|pod| &pod.report)
}

fn remote_reports(observed: &Observed) -> impl Iterator<Item = &MemberReport> {
    let servers = observed.site.remote.values();
    servers.flat_map(|server| &server.report)
}

/// Whether the config `later` is from another side than `own`. Two forks of one state are closer than a fork's leap.
pub(super) fn is_of_later_side(later: ConfigVersion, own: ConfigVersion) -> bool {
    let is_fork = own.is_forked_since(ConfigVersion::default());
    later.is_forked_since(own) || (is_fork && later.epoch() >= own.epoch() + EPOCHS_APART)
}

/// Whether a voter of this site has yielded to another side.
pub(super) fn has_yielded(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    let recorded = ensemble.recorded_membership.as_ref();
    let votes = |id: u8| recorded.is_some_and(|members| members.voters.contains(&id));
    own_reports(observed).any(|report| report.has_yielded() && votes(report.server_id))
}

/// Returns the reports from which the membership and the leader may be taken.
pub(super) fn credible_reports<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
) -> Vec<&'a MemberReport> {
    let recorded = ensemble.recorded_membership.iter();
    let is_foreign = identity::is_foreign(ensemble, observed);
    let related = || own_reports(observed).filter(|report| !is_foreign(report));
    let own = related().filter(|report| !report.has_yielded());
    let epochs = own.map(MemberReport::highest_epoch);
    let own_epoch = epochs.chain(recorded.map(|m| m.version.epoch())).max();
    let has_yielded = has_yielded(ensemble, observed);
    let remote = remote_reports(observed).filter(|report| {
        !has_yielded && report.config.version.epoch() < own_epoch.unwrap_or(0) + EPOCHS_APART
    });
    let reports = remote.chain(related());
    reports
        .filter(|report| !report.refuses_leader() && !report.has_yielded())
        .collect()
}

/// Returns the ids of the servers elsewhere that serve clients on another side than `leader`.
pub(super) fn serving_apart(observed: &Observed, leader: &MemberReport) -> Vec<u8> {
    // An Apache follower names no leader, and its zxid stays in the previous epoch until the first write.
    let shows_epoch = |report: &MemberReport| report.leads() || report.leader.is_some();
    remote_reports(observed)
        .filter(|report| report.serving && shows_epoch(report))
        .filter(|report| u64::from(report.epoch.abs_diff(leader.epoch)) >= EPOCHS_APART)
        .map(|report| report.server_id)
        .collect()
}
