//! Forced recovery after the loss of a quorum: the ensemble continues from one server that the user chose. That server
//! gets a config in which it is the only voter, with a version above all earlier ones. The other servers rejoin through
//! normal scaling.
//!
//! The ensemble loses the writes that only the other servers had. So a recovery runs only on request, once per request,
//! never while a quorum could still come back, and not while a server that answers has more, unless the user abandons it.
//!
//! The survivor need not have had a vote. In a site this is the forced promotion, and a server elsewhere is abandoned
//! under the name `server.ID`.

use std::collections::BTreeSet;

use quorate_admin::{History, Zxid};
use quorate_crd::Recovery;
use quorate_crd::recovery_request::{ParseRequestError, Request, abandoned_at};

use super::custody::refuses_leader;
use super::data_loss::VotersByData;
use super::directory::{Directory, name_of};
use super::reports::{all_reports, report_of};
use super::wording::join_truncated;
use super::{Quorum, RestartReason, Step, Wait, sides};
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{ConfigVersion, MemberReport};

/// The recovery record for the status, and the resulting membership and step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecoveryPlan {
    pub(super) record: Option<Recovery>,
    /// The forced single-voter membership, if a recovery request was accepted in this reconcile.
    pub(super) forced: Option<Membership>,
    pub(super) step: Option<Step>,
}

/// The reason for refusing a recovery request, with advice. The message is recorded in `status.recovery.refused`.
#[derive(Debug, thiserror::Error)]
enum RecoveryRefusal {
    #[error(transparent)]
    Malformed(#[from] ParseRequestError),
    #[error("the ensemble is suspended; set spec.suspend to false first")]
    Suspended,
    #[error("the ensemble was never bootstrapped, so there is nothing to recover")]
    NotBootstrapped,
    #[error("{0} is the leader, with a quorum: there is nothing to recover")]
    HasLeader(String),
    #[error("{0} serves clients, so there is a leader: there is nothing to recover")]
    Serving(String),
    #[error("the epochs are used up; restore a backup into a new ensemble")]
    EpochsExhausted,
    #[error("{0} is not a server of this ZkEnsemble; choose a pod of its voters' StatefulSet")]
    NotOwn(String),
    #[error("the state of the members elsewhere is unknown: {0}")]
    NotSurveyed(Wait),
    #[error("{0} does not answer; wait until its server runs, and try again")]
    Unreachable(String),
    #[error("the volume of {0} is empty or damaged; choose a voter that has data")]
    NoData(String),
    #[error(
        "the last transaction of {from} is {logged}, not {requested:#x}; look again, and repeat the request"
    )]
    ZxidChanged {
        from: String,
        logged: Zxid,
        requested: u64,
    },
    #[error(
        "{}; recover from the newest data or promote its site, or, to do without those writes, repeat the request with \
         --abandon {}",
        join_truncated(.0.iter().map(|copy| copy.description.clone()).collect()),
        Vec::from_iter(.0.iter().map(|copy| copy.entry.as_str())).join(" --abandon ")
    )]
    NewerCopies(Vec<NewerCopy>),
    #[error(
        "{0} is neither a server that does not answer nor one that has more; repeat the request without --abandon {0}"
    )]
    NotAbandonable(String),
    #[error("the voters that have data are a quorum; wait until they elect a leader")]
    QuorumHasData,
    #[error(
        "{} may still have data and bring the quorum back: bring them back; only if their volumes are lost for good, \
         repeat the request with --abandon {}",
        .0.join(", "),
        .0.join(" --abandon ")
    )]
    QuorumMayReturn(Vec<String>),
}

/// A server that answers and has a newer history than the survivor.
#[derive(Debug)]
struct NewerCopy {
    /// The entry of a request that abandons this copy.
    entry: String,
    description: String,
}

/// Accepts or refuses a new recovery request, and restarts servers that still use a config from before the last
/// recovery.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> RecoveryPlan {
    let record = ensemble.recovery.as_ref();
    let asked = ensemble.recovery_request.as_ref();
    let is_new = |text: &&String| record.is_none_or(|record| record.request != **text);
    let Some(request) = asked.filter(is_new) else {
        return RecoveryPlan {
            record: record.cloned(),
            forced: None,
            step: record
                .and_then(|record| restart_stale_server(ensemble, observed, quorum, record)),
        };
    };
    match decide(ensemble, observed, quorum, request) {
        Ok((from, zxid, forced)) => {
            let record = Recovery {
                request: request.clone(),
                refused: None,
                from: Some(from),
                zxid: Some(format!("{zxid:#x}")),
                config: Some(forced.version.to_string()),
            };
            RecoveryPlan {
                record: Some(record),
                forced: Some(forced),
                // Restart nothing yet: the next reconcile finds the accepted recovery request in the status and
                // continues.
                step: None,
            }
        }
        Err(why) => {
            let record = Recovery {
                request: request.clone(),
                refused: Some(why.to_string()),
                ..record.cloned().unwrap_or_default()
            };
            RecoveryPlan {
                // A refused request must not interrupt an earlier recovery that is still in progress.
                step: restart_stale_server(ensemble, observed, quorum, &record),
                record: Some(record),
                forced: None,
            }
        }
    }
}

/// Validates a recovery request. Returns the surviving pod, its last zxid and the forced membership, or the reason for
/// the refusal with advice.
fn decide(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    text: &str,
) -> Result<(String, u64, Membership), RecoveryRefusal> {
    let mut request = text.parse::<Request>()?;
    if ensemble.suspend {
        return Err(RecoveryRefusal::Suspended);
    }
    if !ensemble.formation.complete {
        return Err(RecoveryRefusal::NotBootstrapped);
    }
    if let Some(leader) = quorum.leader() {
        return Err(RecoveryRefusal::HasLeader(name_of(
            ensemble, observed, leader,
        )));
    }
    if ensemble.site.is_some() && observed.site.surveyor.is_none() {
        let problems = observed.site.problems.clone();
        return Err(RecoveryRefusal::NotSurveyed(Wait::Survey(problems)));
    }
    if let Some(report) = all_reports(observed).find(|report| report.serving) {
        let name = name_of(ensemble, observed, report.server_id);
        return Err(RecoveryRefusal::Serving(name));
    }
    let (id, report) = survivor(ensemble, observed, &request)?;
    let newer = newer_copies(ensemble, observed, report);
    if (newer.iter()).any(|copy| !request.abandoned.contains(&copy.entry)) {
        return Err(RecoveryRefusal::NewerCopies(newer));
    }
    (request.abandoned).retain(|entry| newer.iter().all(|copy| copy.entry != *entry));
    check_quorum_cannot_return(ensemble, observed, quorum, &request.abandoned)?;
    // The leap puts the version above any that was ever committed, even on unreachable servers.
    let epochs = copies(ensemble, observed).map(|(_, report)| report.highest_epoch());
    let highest = epochs.fold(quorum.members().version.epoch(), u64::max);
    let version = ConfigVersion::forked(highest, &format!("{} {text}", ensemble.owner.uid))
        .ok_or(RecoveryRefusal::EpochsExhausted)?;
    let own = format!("server.{id}=");
    let lines = quorum.members().lines.iter();
    let forced = Membership {
        version,
        voters: [id].into(),
        lines: lines
            .filter(|line| line.starts_with(&own))
            .cloned()
            .collect(),
    };
    Ok((request.from, request.zxid, forced))
}

/// Returns the server that the request names, if it is reachable, has intact data, and is still at the zxid in the
/// request.
fn survivor<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
    request: &Request,
) -> Result<(u8, &'a MemberReport), RecoveryRefusal> {
    let from = request.from.clone();
    let Some(id) = ensemble.own_ids().find(|id| ensemble.pod_of(*id) == from) else {
        return Err(RecoveryRefusal::NotOwn(from));
    };
    let Some(report) = report_of(observed, id) else {
        return Err(RecoveryRefusal::Unreachable(from));
    };
    if report.history != History::Whole {
        return Err(RecoveryRefusal::NoData(from));
    }
    if report.zxid_logged.as_u64() != request.zxid {
        return Err(RecoveryRefusal::ZxidChanged {
            from,
            logged: report.zxid_logged,
            requested: request.zxid,
        });
    }
    Ok((id, report))
}

/// Returns the unreachable servers that are not known voters. Any of them may have become a voter in a reconfiguration
/// that no server has reported yet. Of the other sites, this includes those that want votes.
fn unreachable_non_members(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Vec<u8> {
    let places = observed.voter_set.as_ref().map_or(0, |set| set.replicas);
    let mut ids = ensemble.first_ids(places);
    for site in Directory::read(ensemble, observed).others() {
        ids.extend(site.servers.keys().filter(|_| site.votes));
    }
    let others = ids.difference(&quorum.members().voters).copied();
    others
        .filter(|id| report_of(observed, *id).is_none())
        .collect()
}

/// Returns the name of the server `id` in a request.
fn request_name(ensemble: &ValidatedEnsemble, id: u8) -> String {
    match ensemble.manages(id) {
        true => ensemble.pod_of(id),
        false => format!("server.{id}"),
    }
}

/// Iterates over all servers that answer, with or without a vote, each with its name in a request.
fn copies<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
) -> impl Iterator<Item = (String, &'a MemberReport)> {
    let own = observed.all_pods();
    let own = own.map(|(_, server)| (server.pod.clone(), &server.report));
    let remote = observed.site.remote.iter();
    let remote = remote.map(|(id, server)| (request_name(ensemble, *id), &server.report));
    own.chain(remote)
        .filter_map(|(name, report)| Some((name, report.as_ref()?)))
}

/// Returns the copies that may be intact and are newer than `survivor`, in the order that an election uses.
fn newer_copies(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    survivor: &MemberReport,
) -> Vec<NewerCopy> {
    let history = |r: &MemberReport| (r.epoch, r.zxid_logged.as_u64());
    copies(ensemble, observed)
        .filter(|(_, report)| !matches!(report.history, History::Lost | History::Damaged))
        .map(|(name, report)| (name, history(report)))
        .filter(|(_, other)| *other > history(survivor))
        .map(|(name, (epoch, zxid))| NewerCopy {
            entry: abandoned_at(&name, zxid),
            description: format!(
                "{name} has more: its last transaction is {zxid:#x} in epoch {epoch}"
            ),
        })
        .collect()
}

/// Fails if a quorum could still come back. An unreachable voter may have data, or even follow a leader, so it counts
/// towards that quorum unless the user has declared it lost with `--abandon`. A voter that has yielded never votes again.
fn check_quorum_cannot_return(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    abandoned: &BTreeSet<String>,
) -> Result<(), RecoveryRefusal> {
    let mut voters = VotersByData::classify(observed, quorum.members());
    (voters.with_data)
        .retain(|id| !report_of(observed, *id).is_some_and(MemberReport::has_yielded));
    let name = |id: u8| request_name(ensemble, id);
    let silent = voters.unreachable.into_iter();
    let silent = silent.chain(unreachable_non_members(ensemble, observed, quorum));
    let silent: BTreeSet<String> = silent.map(name).collect();
    let remote = observed.site.remote.iter();
    let remote = remote.filter(|(_, server)| server.report.is_none());
    let mut abandonable = silent.clone();
    abandonable.extend(remote.map(|(id, _)| name(*id)));
    if let Some(pod) = abandoned.difference(&abandonable).next() {
        return Err(RecoveryRefusal::NotAbandonable(pod.clone()));
    }
    let hoped_for: Vec<String> = silent.difference(abandoned).cloned().collect();
    if voters.with_data.len() + hoped_for.len() < quorum.members().quorum() {
        return Ok(());
    }
    if hoped_for.is_empty() {
        return Err(RecoveryRefusal::QuorumHasData);
    }
    Err(RecoveryRefusal::QuorumMayReturn(hoped_for))
}

/// Restarts a server whose config predates the last recovery, if it is the chosen survivor or still serves clients in a
/// partition. Servers that are looking for a leader get the new config from the new leader and need no restart,
/// except in a site, where their config may not list that leader. A server that refuses the leader has found it.
fn restart_stale_server(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    record: &Recovery,
) -> Option<Step> {
    let version = record.config.as_deref().and_then(ConfigVersion::parse)?;
    let is_past = |voter: &ServerPod| {
        let report = voter.report.as_ref();
        report.is_some_and(|report| {
            let follows = report.leader.is_some() && report.leader == quorum.leader();
            report.config.version < version && !follows
        })
    };
    let matters = |id: u8, voter: &ServerPod| match quorum.leader() {
        None if quorum.members().voters.contains(&id) => true,
        None => super::serves(voter) && !sides::has_yielded(ensemble, observed),
        Some(_) => super::serves(voter) || (ensemble.site.is_some() && !refuses_leader(voter)),
    };
    let mut voters = observed
        .voters
        .iter()
        .filter(|(_, voter)| !voter.terminating);
    let (id, voter) = voters.find(|(id, voter)| is_past(voter) && matters(**id, voter))?;
    Some(Step::Restart {
        server_id: *id,
        pod: ensemble.pod_of(*id),
        uid: voter.uid.clone(),
        reason: RestartReason::Recovering,
        changes: Vec::new(),
    })
}

#[cfg(test)]
mod tests;
