//! Adds, removes and replaces voters, one reconfiguration at a time. Each reconfiguration is conditional on the
//! observed config version.
//!
//! A pod is created before its server becomes a voter, and is deleted only after the server has been removed from the
//! config.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_admin::History;

use super::custody::{check_disposable, check_no_conflict};
use super::directory::name_of;
use super::health::{check_member_stable, check_no_lag, follows_leader};
use super::quorum::learner_of;
use super::reports::{external_version, is_unsigned, report_of};
use super::startup::check_volumes_last;
use super::vote_policy::{check_standby_floor, next_to_leave, wants_votes};
use super::wait::{Wait, split};
use super::{Quorum, Step, TargetServer, replace};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// The progress of the membership towards the desired voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scaling {
    /// The membership and the replica count match the spec.
    Done,
    /// Voters have to be added. `wait` says why none can be added now.
    Up { missing: usize, wait: Option<Wait> },
    /// Voters have to be replaced by other servers. `wait` says why none can be replaced now.
    Replacing { number: usize, wait: Option<Wait> },
    /// Voters, or the pods of former voters, have to be removed. `wait` says why none can be removed now.
    Down { to_prune: usize, wait: Option<Wait> },
}

/// The replica count for the voters' StatefulSet, the scaling state, and the next reconfiguration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScalePlan {
    pub(super) voter_replicas: u8,
    pub(super) state: Scaling,
    pub(super) step: Option<Step>,
}

impl ScalePlan {
    /// Withdraws the step, and records the reason.
    pub(super) fn hold(&mut self, why: Wait) {
        self.step = None;
        match &mut self.state {
            Scaling::Done => {}
            Scaling::Up { wait, .. }
            | Scaling::Replacing { wait, .. }
            | Scaling::Down { wait, .. } => {
                *wait = Some(why);
            }
        }
    }
}

/// Plans the replica count and the next reconfiguration. Missing or unreachable servers never reduce the desired size,
/// and pods are removed only after the leader's config has dropped them.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    unavailable: &BTreeSet<u8>,
    now: Timestamp,
) -> ScalePlan {
    let kept = replicas_to_keep(ensemble, observed, quorum);
    let members = quorum.members().voters.iter().copied();
    let members: BTreeSet<u8> = members.filter(|id| ensemble.manages(*id)).collect();
    let wanted = match wants_votes(ensemble, quorum) {
        true => replace::wanted(ensemble, unavailable),
        false => BTreeSet::new(),
    };
    let to_prune: BTreeSet<u8> = &members - &wanted;
    let missing: BTreeSet<u8> = &wanted - &members;
    // The replica count must cover the spares as well as the unavailable voters that they substitute for.
    let voter_replicas = wanted.last().map_or(1, |id| ensemble.replicas_up_to(*id));
    let voter_replicas = voter_replicas.max(ensemble.replicas);
    if quorum.leader().is_none() {
        return without_leader(ensemble, kept, to_prune.len(), missing.len());
    }
    let next = (missing.iter()).min_by_key(|id| check_no_conflict(observed, **id).is_err());
    if let Some(next) = next.filter(|_| !to_prune.is_empty()) {
        let chosen = choose_replacement(ensemble, observed, quorum, (*next, &to_prune), now);
        let (wait, step) = split(chosen);
        let number = missing.len().min(to_prune.len());
        return ScalePlan {
            voter_replicas: kept.max(voter_replicas),
            state: Scaling::Replacing { number, wait },
            step,
        };
    }
    let victim = match ensemble.site {
        Some(_) => next_to_leave(quorum, &to_prune),
        None => (to_prune.iter().copied()).max_by_key(|id| quorum.lags(*id)),
    };
    if let Some(victim) = victim {
        let (wait, step) = split(choose_removal(ensemble, observed, quorum, victim));
        let to_prune = to_prune.len();
        return ScalePlan {
            voter_replicas: kept,
            state: Scaling::Down { to_prune, wait },
            step,
        };
    }
    if let Some(next) = next {
        let (wait, step) = split(choose_addition(ensemble, observed, quorum, *next, now));
        let missing = missing.len();
        return ScalePlan {
            voter_replicas: kept.max(voter_replicas),
            state: Scaling::Up { missing, wait },
            step,
        };
    }
    shrink(ensemble, observed, quorum, (kept, voter_replicas))
}

/// Returns the replica count below which a pod would be deleted or a voter would have none.
fn replicas_to_keep(ensemble: &ValidatedEnsemble, observed: &Observed, quorum: &Quorum) -> u8 {
    // If the StatefulSet has to be recreated, it must cover the existing pods, or the initial voters before the
    // bootstrap.
    let mut there = observed.voters.iter().filter(|(_, pod)| !pod.terminating);
    let (again, wanted) = if ensemble.formation.complete {
        let last = there
            .next_back()
            .map(|(id, _)| ensemble.replicas_up_to(*id));
        (last.unwrap_or(0), ensemble.replicas)
    } else {
        (ensemble.formation.voters, ensemble.formation.voters)
    };
    let kept = observed
        .voter_set
        .as_ref()
        .map_or(again, |set| set.replicas);
    // A site sees the ensemble only through its own pods, so it creates them without waiting for a leader.
    let of_site = ensemble.site.as_ref().map_or(0, |_| wanted);
    // Keep a pod for every voter, even if someone has scaled the StatefulSet down.
    kept.max(quorum.replicas_needed()).max(of_site)
}

/// Keeps the replica count and plans no step, because a reconfiguration needs a leader.
fn without_leader(
    ensemble: &ValidatedEnsemble,
    kept: u8,
    to_prune: usize,
    missing: usize,
) -> ScalePlan {
    let wait = Some(Wait::Leader);
    let state = match (ensemble.formation.complete, to_prune, missing) {
        (false, _, _) | (true, 0, 0) => Scaling::Done,
        (true, 0, missing) => Scaling::Up { missing, wait },
        (true, to_prune, _) => Scaling::Down { to_prune, wait },
    };
    ScalePlan {
        voter_replicas: kept,
        state,
        step: None,
    }
}

/// Lowers the replica count to drop the pods of former voters, once the membership matches the spec and the servers
/// have the new config.
fn shrink(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    (kept, wanted): (u8, u8),
) -> ScalePlan {
    let to_prune = usize::from(kept.saturating_sub(wanted));
    let (voter_replicas, state) = if to_prune == 0 {
        (wanted, Scaling::Done)
    } else {
        let mut dropped = (&ensemble.first_ids(kept) - &ensemble.first_ids(wanted)).into_iter();
        let wait = check_config_propagated(ensemble, observed, quorum)
            .and_then(|()| dropped.try_for_each(|id| check_disposable(ensemble, observed, id)))
            .err();
        let replicas = if wait.is_some() { kept } else { wanted };
        (replicas, Scaling::Down { to_prune, wait })
    };
    ScalePlan {
        voter_replicas,
        state,
        step: None,
    }
}

/// Returns the leader as the target of a reconfiguration, or an own follower if the leader is in another site. Fails if
/// there is no such server or another reconfiguration is in progress.
pub(super) fn reconfig_target(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Result<TargetServer, Wait> {
    if quorum.is_reconfiguring() {
        return Err(Wait::Reconfiguration);
    }
    let leader = quorum.leader().ok_or(Wait::Leader)?;
    if ensemble.manages(leader) {
        return TargetServer::of(observed, leader).ok_or(Wait::LeaderReachable);
    }
    let mut followers = observed
        .voters
        .keys()
        .filter(|id| follows_leader(observed, quorum, **id));
    followers
        .find_map(|id| TargetServer::of(observed, *id))
        .ok_or(Wait::OwnFollower)
}

/// Checks that `victim` may lose its vote: the remaining in-sync voters must form a quorum of the new config. An
/// in-sync voter is not removed while another voter is down or lags, because that would reduce fault tolerance further.
pub(super) fn check_removal(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    victim: u8,
) -> Result<(), Wait> {
    let mut rest = quorum.members().voters.clone();
    rest.remove(&victim);
    if quorum.synced_voters().contains(&victim) {
        check_no_lag(ensemble, observed, quorum, rest.iter().copied())?;
    }
    let present = rest.intersection(quorum.synced_voters()).count();
    let absent: Vec<String> = rest
        .difference(quorum.synced_voters())
        .map(|id| name_of(ensemble, observed, *id))
        .collect();
    let after = quorum.members().with_voters(rest);
    if present < after.quorum() {
        return Err(Wait::RemainingQuorum {
            present,
            voters: after.voters.len(),
            needed: after.quorum(),
            absent,
        });
    }
    if !absent.is_empty() && quorum.synced_voters().contains(&victim) {
        return Err(Wait::Following(absent));
    }
    Ok(())
}

fn choose_removal(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    victim: u8,
) -> Result<Step, Wait> {
    let via = reconfig_target(ensemble, observed, quorum)?;
    check_no_conflict(observed, victim)?;
    check_standby_floor(ensemble, observed, quorum)?;
    let staying = quorum.members().voters.iter().filter(|id| **id != victim);
    check_volumes_last(ensemble, observed, staying)?;
    check_removal(ensemble, observed, quorum, victim)?;
    Ok(Step::RemoveVoter {
        via,
        from: quorum.members().version,
        server_id: victim,
        pod: ensemble.pod_of(victim),
    })
}

/// Plans a single reconfiguration that swaps `joining` for a leaving voter, so that no intermediate config has less
/// fault tolerance. `joining` must be in sync, and only leaving voters may be down.
fn choose_replacement(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    (joining, to_prune): (u8, &BTreeSet<u8>),
    now: Timestamp,
) -> Result<Step, Wait> {
    let via = reconfig_target(ensemble, observed, quorum)?;
    let absent = quorum.absent();
    if let Some(other) = absent.difference(to_prune).next() {
        return Err(Wait::Following(vec![name_of(ensemble, observed, *other)]));
    }
    check_in_sync(ensemble, observed, quorum, joining, now)?;
    let away = absent.intersection(to_prune).next();
    let leaving = away.or(to_prune.last()).copied();
    let leaving = leaving.ok_or(Wait::Nothing)?;
    check_no_conflict(observed, leaving)?;
    Ok(Step::ReplaceVoter {
        via,
        from: quorum.members().version,
        joining,
        leaving,
        pods: [joining, leaving].map(|id| ensemble.pod_of(id)),
    })
}

/// Plans the addition of voter `id`, once it is in sync and no current voter is absent.
fn choose_addition(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    id: u8,
    now: Timestamp,
) -> Result<Step, Wait> {
    let via = reconfig_target(ensemble, observed, quorum)?;
    if let Some(absent) = quorum.absent().first() {
        return Err(Wait::Following(vec![name_of(ensemble, observed, *absent)]));
    }
    check_in_sync(ensemble, observed, quorum, id, now)?;
    Ok(Step::AddVoter {
        via,
        from: quorum.members().version,
        server_id: id,
        pod: ensemble.pod_of(id),
    })
}

/// Checks that the joining server `id` is stable, has a complete history, and follows the leader without lag.
fn check_in_sync(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    id: u8,
    now: Timestamp,
) -> Result<(), Wait> {
    let pod = ensemble.pod_of(id);
    check_no_conflict(observed, id)?;
    check_member_stable(ensemble, observed, quorum, id, now)?;
    let whole = report_of(observed, id).is_some_and(|r| r.history == History::Whole);
    let level = match quorum
        .leader()
        .is_some_and(|leader| is_unsigned(observed, leader))
    {
        true => follows_leader(observed, quorum, id),
        false => learner_of(observed, quorum, id).is_some_and(|learner| learner.synced),
    };
    if !whole || !level {
        return Err(Wait::CaughtUp(pod));
    }
    Ok(())
}

/// Checks that the pods of former voters can be deleted: a quorum of voters and every serving server must have the new
/// config, so that they would restart with it. The other servers get it from the member list that their pod starts
/// with.
fn check_config_propagated(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Result<(), Wait> {
    if quorum.is_reconfiguring() {
        return Err(Wait::Reconfiguration);
    }
    let version = quorum.members().version;
    // An Apache server that ignores configs or does not show them never had one with a voter of this site.
    let knows = |id: u8| match is_unsigned(observed, id) {
        true => Some(
            external_version(observed, id)
                .is_none_or(|own| own >= version || !own.is_of_reconfiguration()),
        ),
        false => report_of(observed, id).map(|report| report.config.version >= version),
    };
    let members = &quorum.members().voters;
    let informed = members
        .iter()
        .filter(|id| knows(**id) == Some(true))
        .count();
    if informed < quorum.members().quorum() {
        return Err(Wait::ConfigAtQuorum);
    }
    let slow = observed
        .voters
        .iter()
        .filter(|(_, voter)| !voter.terminating && super::serves(voter))
        .find(|(id, _)| knows(**id) == Some(false));
    match slow {
        Some((id, _)) => Err(Wait::ConfigAt(ensemble.pod_of(*id))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
