//! Looks up the servers' reports, in this site and elsewhere, and tells whether one server follows another.

use quorate_admin::Role;

use crate::ensemble::observe::{Observed, SurveyedState};
use crate::members::{ConfigVersion, MemberReport};

/// Returns the report of server `id`, which is in the voters' StatefulSet or outside this site.
pub(super) fn report_of(observed: &Observed, id: u8) -> Option<&MemberReport> {
    match observed.voters.get(&id) {
        Some(pod) => pod.report.as_ref(),
        None => observed.site.remote.get(&id)?.report.as_ref(),
    }
}

/// Iterates over the reports of the servers outside this site, and then over those of the voters' StatefulSet.
pub(super) fn all_reports(observed: &Observed) -> impl Iterator<Item = &MemberReport> {
    let remote = observed.site.remote.values().map(|server| &server.report);
    let own = observed.voters.values().map(|pod| &pod.report);
    remote.chain(own).flatten()
}

/// Whether server `id` answered four-letter words only, as Apache ZooKeeper does.
pub(super) fn is_unsigned(observed: &Observed, id: u8) -> bool {
    let server = observed.site.remote.get(&id);
    server.is_some_and(|server| matches!(server.state, SurveyedState::External { .. }))
}

/// Returns the config version in the answer of server `id` to `conf`.
pub(super) fn external_version(observed: &Observed, id: u8) -> Option<ConfigVersion> {
    match observed.site.remote.get(&id)?.state {
        SurveyedState::External { config_version } => config_version,
        SurveyedState::Site { .. } | SurveyedState::Silent(_) => None,
    }
}

/// Whether the server with `report` serves clients as `leader` or under it.
///
/// An Apache server does not name its leader. A Quorate leader lists its followers; otherwise only the epoch can rule
/// a server out. A follower's zxid stays in the previous epoch until the first write.
pub(super) fn follows(observed: &Observed, report: &MemberReport, leader: &MemberReport) -> bool {
    let id = report.server_id;
    let is_under = || match is_unsigned(observed, id) {
        false => report.leader == Some(leader.server_id),
        true if is_unsigned(observed, leader.server_id) || report.role == Role::Observer => {
            !report.leads() && report.epoch <= leader.epoch
        }
        true => leader.confirms(id),
    };
    report.serving && (id == leader.server_id || is_under())
}

/// Returns the leader that a serving voter reports, even if the operator cannot reach that leader.
pub(super) fn reported_leader(observed: &Observed) -> Option<u8> {
    let reports = observed.voters.values().filter_map(|v| v.report.as_ref());
    reports
        .filter(|report| report.serving)
        .find_map(|report| report.leader)
}
