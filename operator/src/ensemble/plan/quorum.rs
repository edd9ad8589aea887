//! Derives the leader, the in-sync voters and the current membership from the servers' status reports. In a
//! site, the reports of the members elsewhere count like those of the site's own servers, unless `sides.rs` rejects them.

use std::collections::BTreeSet;

use super::lag::Replication;
use super::reports::{all_reports, external_version, follows, is_unsigned, report_of};
use super::{identity, joining, sides};
use crate::ensemble::membership::{Membership, VOTER_ID_MAX};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{Learner, MemberReport};

/// The state of the ensemble's quorum, according to the servers' reports. Its sets are derived from one another, so only
/// the constructors set its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    leader: Option<u8>,
    following: BTreeSet<u8>,
    synced_voters: BTreeSet<u8>,
    replication: Replication,
    answered: usize,
    members: Membership,
    is_reconfiguring: bool,
    replicas_needed: u8,
    /// In a migration, the voters that are old servers. The pods with these ids have no vote.
    old_voters: BTreeSet<u8>,
}

impl Quorum {
    /// The quorum of an ensemble about which nothing is known: it has no members and no leader.
    pub(crate) fn unknown() -> Self {
        Self::leaderless(Membership::default(), 0, 0)
    }

    fn leaderless(members: Membership, answered: usize, replicas_needed: u8) -> Self {
        Self {
            leader: None,
            following: BTreeSet::new(),
            synced_voters: BTreeSet::new(),
            replication: Replication::default(),
            answered,
            members,
            is_reconfiguring: false,
            replicas_needed,
            old_voters: BTreeSet::new(),
        }
    }

    /// The quorum in the reconcile that accepts a forced recovery to the config `members`, which no server has yet. The
    /// pods that the `lost` quorum needed stay.
    pub(crate) fn forced(lost: &Self, members: Membership, observed: &Observed) -> Self {
        let answered = count_answers(observed, &members);
        Self::leaderless(members, answered, lost.replicas_needed)
    }

    /// The quorum during a migration, of old and new voters. It is never reconfiguring, because a migration moves votes
    /// and keeps the config `members`. An old leader does not list its learners, so a voter is in sync if it follows and
    /// does not lag.
    pub(crate) fn migrating(
        members: Membership,
        old_voters: BTreeSet<u8>,
        (leader, following): (Option<u8>, BTreeSet<u8>),
        replication: Replication,
    ) -> Self {
        Self {
            leader,
            synced_voters: in_sync(&following, &replication, |_| true),
            following,
            replication,
            old_voters,
            ..Self::leaderless(members, 0, 0)
        }
    }

    /// Evaluates the servers' reports. A claim to lead counts only if a quorum of the claimant's own config supports
    /// it.
    pub(crate) fn read(ensemble: &ValidatedEnsemble, observed: &Observed) -> Self {
        if joining::is_barred(ensemble, observed) {
            return Self::unknown();
        }
        let credible = sides::credible_reports(ensemble, observed);
        let reports = || credible.iter().copied();
        let recorded = ensemble.recorded_membership.clone();
        let recorded = recorded.unwrap_or_else(|| joining::first_membership(ensemble, observed));
        // A config that any server reports as active is committed, even if there is no leader now.
        let known = reports()
            .map(|report| Membership::from(&report.config))
            .filter(|config| config.version > recorded.version || recorded.voters.is_empty())
            .filter(|config| !config.voters.is_empty())
            .max_by_key(|config| config.version)
            .unwrap_or(recorded);
        let led = reports()
            .filter(|report| report.serving && report.leads())
            .filter_map(|claim| ConfirmedLeader::from_claim(claim, observed, &known))
            // Ignore a stale leader whose config predates the latest known reconfiguration.
            .filter(|led| led.members.version >= known.version)
            .max_by_key(|led| led.members.version);
        let members = led.as_ref().map_or(known, |led| led.members.clone());
        let answered = count_answers(observed, &members);
        let changing = led.as_ref().is_some_and(|led| led.is_reconfiguring);
        // A voter that has not learned of a removal yet still needs the removed servers for its quorum.
        let needs = all_reports(observed)
            .filter(|report| members.voters.contains(&report.server_id))
            .flat_map(|report| report.config.voters.union(&report.config.proposed_voters));
        let needs = members.voters.iter().chain(needs).copied();
        let highest = needs.filter(|id| ensemble.manages(*id)).max();
        let replicas_needed = highest.map_or(1, |id| ensemble.replicas_up_to(id));
        let (leader, following) = led.map(|led| (led.leader, led.following)).unzip();
        let mut following: BTreeSet<u8> = following.unwrap_or_default();
        let of_leader = leader.and_then(|id| report_of(observed, id));
        let signed = of_leader.filter(|report| !is_unsigned(observed, report.server_id));
        let is_confirmed = |id| {
            signed.is_none_or(|leader| identity::is_confirmed_by(leader, (ensemble, observed), id))
        };
        following.retain(|id| {
            let reports = report_of(observed, *id).zip(of_leader);
            is_confirmed(*id)
                || reports.is_none_or(|(report, leader)| follows(observed, report, leader))
        });
        let replication = of_leader.map_or_else(Replication::default, |of_leader| {
            let learners = all_reports(observed).filter(|r| follows(observed, r, of_leader));
            let logged = learners.map(|report| (report.server_id, report.zxid_logged));
            Replication::measure(
                of_leader.zxid_committed,
                signed,
                logged,
                &observed.earlier_commits,
            )
        });
        Self {
            leader,
            synced_voters: in_sync(&following, &replication, is_confirmed),
            following,
            replication,
            answered,
            members,
            is_reconfiguring: changing,
            replicas_needed: replicas_needed.min(VOTER_ID_MAX),
            old_voters: BTreeSet::new(),
        }
    }

    /// Id of the leader. A server that claims to lead but has no quorum behind it does not count.
    pub(crate) fn leader(&self) -> Option<u8> {
        self.leader
    }

    /// The voters that take part in the leader's quorum, by their own report or by the leader's, including the leader.
    /// A voter that does not answer may be the process that the leader lists, but one that contradicts the leader is not.
    pub(crate) fn following(&self) -> &BTreeSet<u8> {
        &self.following
    }

    /// The voters that are *in sync*: they follow, the leader confirms their own process, and they do not lag. Only these count
    /// when another voter is to be stopped.
    pub(crate) fn synced_voters(&self) -> &BTreeSet<u8> {
        &self.synced_voters
    }

    /// The progress of the voters and of the other servers.
    pub(crate) fn replication(&self) -> &Replication {
        &self.replication
    }

    /// Number of voters that answered the status request.
    pub(crate) fn answered(&self) -> usize {
        self.answered
    }

    /// The newest membership config that is known to be committed.
    pub(crate) fn members(&self) -> &Membership {
        &self.members
    }

    /// Whether the leader has proposed a reconfiguration that is not committed yet.
    pub(crate) fn is_reconfiguring(&self) -> bool {
        self.is_reconfiguring
    }

    /// The replica count that covers this operator's voters in every current or proposed config that a voter reports.
    /// These pods must exist, or an election might not find a quorum.
    pub(crate) fn replicas_needed(&self) -> u8 {
        self.replicas_needed
    }

    /// Whether the server in the pod with this id has a vote.
    pub(crate) fn pod_votes(&self, id: u8) -> bool {
        self.members.voters.contains(&id) && !self.old_voters.contains(&id)
    }

    /// Iterates over the voters that stay in sync without the pod with this id.
    fn synced_without(&self, id: u8) -> impl Iterator<Item = &u8> {
        let stays = move |voter: &&u8| **voter != id || self.old_voters.contains(&id);
        self.synced_voters.iter().filter(stays)
    }

    /// Counts the voters that stay in sync without the pod with this id.
    pub(crate) fn synced_besides(&self, id: u8) -> usize {
        self.synced_without(id).count()
    }

    /// Whether a quorum without the pod with this id is in sync, and has logged everything that was committed.
    pub(crate) fn is_logged_without(&self, id: u8) -> bool {
        let has_commits = |voter: &&u8| self.replication.have_commits.contains(voter);
        self.synced_without(id).filter(has_commits).count() >= self.members.quorum()
    }

    /// Returns the voters that do not follow a leader.
    pub(crate) fn absent(&self) -> BTreeSet<u8> {
        &self.members.voters - &self.following
    }

    /// Returns the voters that are absent or not in sync.
    pub(crate) fn out_of_sync(&self) -> BTreeSet<u8> {
        &self.members.voters - &self.synced_voters
    }

    /// Returns the lag in ms of the server `id`, if it is too high. An absent voter has none.
    pub(crate) fn lag_ms(&self, id: u8) -> Option<u64> {
        let is_absent = self.members.voters.contains(&id) && !self.following.contains(&id);
        self.replication
            .lagging
            .get(&id)
            .copied()
            .filter(|_| !is_absent)
    }

    /// Whether the server `id` lags.
    pub(crate) fn lags(&self, id: u8) -> bool {
        self.lag_ms(id).is_some()
    }
}

/// Returns the voters among `following` that do not lag, and that the leader confirms.
fn in_sync(
    following: &BTreeSet<u8>,
    replication: &Replication,
    is_confirmed: impl Fn(u8) -> bool,
) -> BTreeSet<u8> {
    let is_in_sync = |id: &u8| is_confirmed(*id) && !replication.lagging.contains_key(id);
    following.iter().copied().filter(is_in_sync).collect()
}

fn count_answers(observed: &Observed, members: &Membership) -> usize {
    let voters = members.voters.iter();
    voters.filter_map(|id| report_of(observed, *id)).count()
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
    following: BTreeSet<u8>,
    members: Membership,
    is_reconfiguring: bool,
}

impl ConfirmedLeader {
    /// An Apache leader reports neither learners nor proposals, so its claim is judged by the config `known` and by the
    /// reports of the other servers.
    fn from_claim(claim: &MemberReport, observed: &Observed, known: &Membership) -> Option<Self> {
        let leader = claim.server_id;
        let following = || all_reports(observed).filter(|report| follows(observed, report, claim));
        let (members, is_reconfiguring) = match is_unsigned(observed, leader) {
            false => (Membership::from(&claim.config), claim.config.proposed),
            true if known.voters.contains(&leader) => {
                let is_ahead = external_version(observed, leader) > Some(known.version);
                let is_proposed = following().any(|report| report.config.proposed);
                (known.clone(), is_ahead || is_proposed)
            }
            true => return None,
        };
        let following = following().map(|report| report.server_id);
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
            following: participants,
            members,
            is_reconfiguring,
        })
    }
}

#[cfg(test)]
mod tests;
