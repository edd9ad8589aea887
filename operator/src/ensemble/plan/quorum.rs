//! Derives the leader, the in-sync voters and the current membership from the servers' status reports.

use std::collections::BTreeSet;

use crate::ensemble::membership::{Membership, VOTER_ID_MAX};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{Learner, MemberReport, ReportedRole};

/// The state of the ensemble's quorum, according to the servers' reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// Id of the leader. A server that claims to lead but has no quorum behind it does not count.
    pub leader: Option<u8>,
    /// The voters that are in sync with the leader, including the leader. A voter counts if it reports so itself, or if
    /// the leader reports it as synchronized, even when the operator cannot reach it.
    pub synced_voters: BTreeSet<u8>,
    /// Number of voters that answered the status request.
    pub answered: usize,
    /// The newest membership config that is known to be committed.
    pub members: Membership,
    /// Whether the leader has proposed a reconfiguration that is not committed yet.
    pub is_reconfiguring: bool,
    /// The highest voter id in any current or proposed config that a voter reports. Pods up to this id must exist, or
    /// an election might not find a quorum.
    pub highest_voter_id: u8,
}

impl Quorum {
    /// Evaluates the servers' reports. A claim to lead counts only if a quorum of the claimant's own config supports
    /// it.
    pub(crate) fn read(ensemble: &ValidatedEnsemble, observed: &Observed) -> Self {
        let reports = || {
            observed
                .voters
                .values()
                .filter_map(|voter| voter.report.as_ref())
        };
        let recorded = ensemble.recorded_membership.clone();
        let recorded = recorded.unwrap_or_else(|| ensemble.initial_membership());
        // A config that any server reports as active is committed, even if there is no leader now.
        let known = reports()
            .map(|report| Membership::from(&report.config))
            .filter(|config| config.version > recorded.version && !config.voters.is_empty())
            .max_by_key(|config| config.version)
            .unwrap_or(recorded);
        let led = reports()
            .filter(|report| report.serving && leads(report))
            .filter_map(|claim| ConfirmedLeader::from_claim(claim, observed))
            // Ignore a stale leader whose config predates the latest known reconfiguration.
            .filter(|led| led.members.version >= known.version)
            .max_by_key(|led| led.members.version);
        let members = led.as_ref().map_or(known, |led| led.members.clone());
        let answered = members
            .voters
            .iter()
            .filter(|id| report_of(observed, **id).is_some())
            .count();
        let changing = led.as_ref().is_some_and(|led| led.is_reconfiguring);
        // A voter that has not learned of a removal yet still needs the removed servers for its quorum.
        let needs = reports()
            .filter(|report| members.voters.contains(&report.server_id))
            .flat_map(|report| report.config.voters.union(&report.config.proposed_voters));
        let highest = members.voters.iter().chain(needs).max().copied();
        let (leader, participants) = led.map(|led| (led.leader, led.synced_voters)).unzip();
        Self {
            leader,
            synced_voters: participants.unwrap_or_default(),
            answered,
            members,
            is_reconfiguring: changing,
            highest_voter_id: highest.unwrap_or(1).min(VOTER_ID_MAX),
        }
    }

    /// Returns the voters that are not in sync with a leader.
    pub(crate) fn absent(&self) -> BTreeSet<u8> {
        &self.members.voters - &self.synced_voters
    }
}

fn leads(report: &MemberReport) -> bool {
    matches!(report.role, ReportedRole::Leader | ReportedRole::Standalone)
}

pub(super) fn report_of(observed: &Observed, id: u8) -> Option<&MemberReport> {
    observed.voters.get(&id)?.report.as_ref()
}

/// Returns the leader that a serving voter reports, even if the operator cannot reach that leader.
pub(super) fn reported_leader(observed: &Observed) -> Option<u8> {
    let reports = observed.voters.values().filter_map(|v| v.report.as_ref());
    reports
        .filter(|report| report.serving)
        .find_map(|report| report.leader)
}

/// Returns the leader's report about its learner `id`.
pub(super) fn learner_of<'a>(
    observed: &'a Observed,
    quorum: &Quorum,
    id: u8,
) -> Option<&'a Learner> {
    let leader = report_of(observed, quorum.leader?)?;
    leader
        .learners
        .iter()
        .find(|learner| learner.server_id == id)
}

/// A server's claim to be the leader, confirmed by a quorum of its config.
struct ConfirmedLeader {
    leader: u8,
    synced_voters: BTreeSet<u8>,
    members: Membership,
    is_reconfiguring: bool,
}

impl ConfirmedLeader {
    fn from_claim(claim: &MemberReport, observed: &Observed) -> Option<Self> {
        let leader = claim.server_id;
        let members = Membership::from(&claim.config);
        let following = observed
            .voters
            .values()
            .filter_map(|voter| voter.report.as_ref())
            .filter(|report| report.serving && report.leader == Some(leader))
            .map(|report| report.server_id);
        let synced = claim
            .learners
            .iter()
            .filter(|learner| learner.voter && learner.synced);
        let participants: BTreeSet<u8> = following
            .chain(synced.map(|learner| learner.server_id))
            .chain([leader])
            .filter(|id| members.voters.contains(id))
            .collect();
        (participants.len() >= members.quorum()).then_some(Self {
            leader,
            synced_voters: participants,
            members,
            is_reconfiguring: claim.config.proposed,
        })
    }
}

#[cfg(test)]
mod tests;
