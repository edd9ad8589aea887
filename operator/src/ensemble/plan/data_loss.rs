//! Detects that a quorum of voters has lost its data.
//!
//! A server with an empty volume has no vote until a leader has synchronized it, and a damaged one counts only in an
//! election of all voters. If the intact voters are fewer than a quorum, only such an election can succeed.

use k8s_openapi::jiff::Timestamp;
use quorate_admin::History;

use super::directory::name_of;
use super::reports::report_of;
use super::{Quorum, seconds_since};
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::MemberReport;

/// Minimum age in seconds of the pods without data before a data loss is reported. An election may still be finishing,
/// since a follower has ten ticks to join its leader.
const ELECTION_GRACE_S: i64 = 30;

/// The voter ids, grouped by the state of their data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VotersByData {
    /// Voters whose volume is empty or damaged.
    pub(super) without_data: Vec<u8>,
    /// Voters that have every transaction they ever acknowledged.
    pub(super) with_data: Vec<u8>,
    /// Voters that did not answer, or reported a history state that this release does not know.
    pub(super) unreachable: Vec<u8>,
    /// A voter that serves clients. This proves that a leader exists, even if the operator cannot reach the leader.
    pub(super) serving: Option<u8>,
}

impl VotersByData {
    /// Groups the voters of `members` by the history state that they report.
    pub(super) fn classify(observed: &Observed, members: &Membership) -> Self {
        let mut found = Self::default();
        for id in &members.voters {
            match report_of(observed, *id) {
                Some(report) if report.serving => found.serving = Some(*id),
                Some(report) if report.history == History::Whole => found.with_data.push(*id),
                Some(report) if matches!(report.history, History::Lost | History::Damaged) => {
                    found.without_data.push(*id)
                }
                Some(_) | None => found.unreachable.push(*id),
            }
        }
        found
    }
}

/// Returns the grouped voters if too few of them have data to elect a leader; `None` while an election can still
/// succeed.
pub(super) fn detect(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    now: Timestamp,
) -> Option<VotersByData> {
    if !ensemble.formation.complete || quorum.leader().is_some() {
        return None;
    }
    let voters = VotersByData::classify(observed, quorum.members());
    let created = |id: &u8| observed.voters.get(id).and_then(|pod| pod.created);
    let old = |id: &u8| created(id).is_some_and(|then| seconds_since(then, now) > ELECTION_GRACE_S);
    let may_vote = voters.with_data.len() + voters.unreachable.len();
    let awaits_all = |report: &MemberReport| !report.is_empty();
    let may_elect = !voters.unreachable.is_empty()
        && voters
            .without_data
            .iter()
            .all(|id| report_of(observed, *id).is_some_and(awaits_all));
    let is_lost = voters.serving.is_none() && !may_elect && may_vote < quorum.members().quorum();
    (is_lost && voters.without_data.iter().all(old)).then_some(voters)
}

/// Returns the names of the servers `ids`, separated by commas.
pub(super) fn server_names<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    ids: impl IntoIterator<Item = &'a u8>,
) -> String {
    let pods: Vec<String> = ids
        .into_iter()
        .map(|id| name_of(ensemble, observed, *id))
        .collect();
    pods.join(", ")
}
