//! Decides whether a site's servers are meant to vote, and how many voters must remain when some give up their votes.

use std::collections::BTreeSet;

use quorate_crd::Reason;
use quorate_crd::{ExternalRole, SiteRole};

use super::directory::Directory;
use super::sides::is_of_later_side;
use super::wording::counted;
use super::{Quorum, Wait};
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// The number of voters that must remain when at least as many give up their votes. It tolerates one failure.
const VOTERS_KEPT: usize = 3;

impl From<Finding> for Wait {
    fn from(blocker: Finding) -> Self {
        Self::VoteBlocked(blocker.message)
    }
}

/// Whether a forced promotion of another site has taken this site's votes, and the user has not acknowledged that by
/// making the site a standby.
pub(super) fn is_fenced(ensemble: &ValidatedEnsemble, quorum: &Quorum) -> bool {
    let Some(site) = ensemble
        .site
        .as_ref()
        .filter(|site| site.role == SiteRole::Voter)
    else {
        return false;
    };
    let has_own = |voters: &BTreeSet<u8>| voters.iter().any(|id| ensemble.manages(*id));
    let was_fenced = site.recorded.as_ref().is_some_and(|status| status.fenced);
    let is_overtaken = ensemble.recorded_membership.as_ref().is_some_and(|before| {
        has_own(&before.voters) && is_of_later_side(quorum.members().version, before.version)
    });
    (was_fenced || is_overtaken) && !has_own(&quorum.members().voters)
}

/// Whether the servers of the voters' StatefulSet are meant to vote.
pub(super) fn wants_votes(ensemble: &ValidatedEnsemble, quorum: &Quorum) -> bool {
    let role = ensemble.site.as_ref().map(|site| site.role);
    role != Some(SiteRole::Standby) && !is_fenced(ensemble, quorum)
}

/// Picks the member of `ids` that loses its vote next: one that is not in sync first, and the leader last.
pub(super) fn next_to_leave(quorum: &Quorum, ids: &BTreeSet<u8>) -> Option<u8> {
    let ids = ids.iter().copied();
    ids.max_by_key(|id| {
        (
            !quorum.synced_voters().contains(id),
            quorum.leader() != Some(*id),
        )
    })
}

/// Checks that enough voters remain if this site is a standby and gives up its votes.
pub(super) fn check_standby_floor(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Result<(), Wait> {
    if wants_votes(ensemble, quorum) {
        return Ok(());
    }
    let directory = Directory::read(ensemble, observed);
    Ok(check_floor(
        ensemble,
        &directory,
        quorum,
        &ensemble.own_ids().collect(),
    )?)
}

/// Checks that enough voters remain when the voters among `group` give up their votes. Voters that are known to give up
/// theirs too do not count.
pub(super) fn check_floor(
    ensemble: &ValidatedEnsemble,
    directory: &Directory,
    quorum: &Quorum,
    group: &BTreeSet<u8>,
) -> Result<(), Finding> {
    let voters = &quorum.members().voters;
    let external = ensemble
        .site
        .as_ref()
        .and_then(|site| site.external_servers.as_ref());
    let is_demoted = |id: &u8| {
        external.is_some_and(|(ids, role)| ids.contains(id) && *role != ExternalRole::Voter)
    };
    let stays = |id: &&u8| match directory.site_of(**id) {
        Some(site) => site.votes,
        None if ensemble.manages(**id) => wants_votes(ensemble, quorum),
        None => !is_demoted(id),
    };
    let kept = voters.difference(group).filter(stays).count();
    let needed = voters.intersection(group).count().min(VOTERS_KEPT);
    if kept >= needed {
        return Ok(());
    }
    let message = format!(
        "the other members would keep {}, and need {needed} before these votes are given up; give another site the \
         role Voter, or make external servers voters",
        counted(kept, "voter")
    );
    Err(Finding::new(Reason::TooFewVoters, message))
}
