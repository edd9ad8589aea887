//! After the loss of a quorum: the ensemble continues from the one server that a person chose. It gets a config in
//! which it votes alone, newer than any that there was, and the others join it by the usual scaling.
//!
//! What those others acknowledged and that server does not have is lost by this. So it is done on request only, once
//! for each request, and never where a quorum could still come back.

use std::collections::BTreeSet;

use quorate_crd::Recovery;
use quorate_crd::recovery_request::{Request, parse_zxid};

use super::data::{self, Voters};
use super::quorum::report_of;
use super::{Quorum, RestartReason, Step};
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{ConfigVersion, History, MemberReport};

/// So many epochs are left out. Servers take a leader whose epoch is so much higher than theirs for one with another
/// history, and get its whole state.
const EPOCH_LEAP: u64 = 1 << 16;

/// The last epoch that a config may have: versions are signed.
const EPOCH_MAX: u64 = (1 << 31) - EPOCH_LEAP;

/// What is on record of recoveries, and what is to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Recovering {
    pub(super) record: Option<Recovery>,
    /// The members from here on, where a request was just accepted.
    pub(super) forced: Option<Membership>,
    pub(super) step: Option<Step>,
}

/// Decides a request that was not decided before, and restarts whoever does not know of the last recovery.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Recovering {
    let record = ensemble.recovery.as_ref();
    let asked = ensemble.recovery_request.as_ref();
    let is_new = |text: &&String| record.is_none_or(|record| record.request != **text);
    let Some(request) = asked.filter(is_new) else {
        return Recovering {
            record: record.cloned(),
            forced: None,
            step: record.and_then(|record| restart_unaware(ensemble, observed, quorum, record)),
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
            Recovering {
                record: Some(record),
                forced: Some(forced),
                // The next look has it on record, and goes on.
                step: None,
            }
        }
        Err(why) => {
            let record = Recovery {
                request: request.clone(),
                refused: Some(why),
                ..record.cloned().unwrap_or_default()
            };
            Recovering {
                // The recovery before it goes on, however often a person asks again.
                step: restart_unaware(ensemble, observed, quorum, &record),
                record: Some(record),
                forced: None,
            }
        }
    }
}

/// Whether the ensemble may continue from one server, and by which config; otherwise why not, and what to do.
fn decide(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    request: &str,
) -> Result<(String, u64, Membership), String> {
    let request = request.parse::<Request>().map_err(|e| e.to_string())?;
    if ensemble.suspend {
        return Err("the ensemble is suspended; set spec.suspend to false first".to_owned());
    }
    if !ensemble.formation.complete {
        return Err(
            "the ensemble was never bootstrapped, so there is nothing to recover".to_owned(),
        );
    }
    if let Some(leader) = quorum.leader {
        let pod = ensemble.pod_of(leader);
        return Err(format!(
            "{pod} is the leader, with a quorum: there is nothing to recover"
        ));
    }
    let mut voters = Voters::of(observed, &quorum.members);
    voters.silent.extend(unheard(observed, quorum));
    if let Some(id) = voters.serving {
        let pod = ensemble.pod_of(id);
        return Err(format!(
            "{pod} serves clients, so there is a leader: there is nothing to recover"
        ));
    }
    let (id, report) = survivor(ensemble, observed, quorum, &request)?;
    check_others(ensemble, observed, &voters, (id, report))?;
    check_quorum(ensemble, quorum, &voters, &request)?;
    let version = next_version(observed, quorum)
        .ok_or("the epochs are used up; restore a backup into a new ensemble")?;
    let own = format!("server.{id}=");
    let lines = quorum.members.lines.iter();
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

/// The server that is named, if it is as it was seen.
fn survivor<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
    quorum: &Quorum,
    request: &Request,
) -> Result<(u8, &'a MemberReport), String> {
    let from = &request.from;
    let mut members = quorum.members.voters.iter();
    let Some(id) = members.find(|id| ensemble.pod_of(**id) == *from) else {
        let voters = pods(ensemble, &quorum.members.voters);
        return Err(format!("{from} is not a voter; the voters are {voters}"));
    };
    let Some(report) = report_of(observed, *id) else {
        return Err(format!(
            "{from} does not answer; wait until its server runs, and try again"
        ));
    };
    if report.history != History::Whole {
        return Err(format!(
            "the volume of {from} is empty or damaged; choose a voter that has data"
        ));
    }
    if parse_zxid(&report.zxid_logged) != Some(request.zxid) {
        return Err(format!(
            "the last transaction of {from} is {}, not {:#x}; look again, and repeat the request",
            report.zxid_logged, request.zxid
        ));
    }
    Ok((*id, report))
}

/// Servers that are no members and do not answer: one of them may have got a vote that nobody has reported yet.
fn unheard(observed: &Observed, quorum: &Quorum) -> impl Iterator<Item = u8> {
    let places = observed
        .voter_set
        .as_ref()
        .map_or(0, |set| set.voter_replicas);
    let others = (1..=places).filter(|id| !quorum.members.voters.contains(id));
    others.filter(|id| report_of(observed, *id).is_none())
}

/// Whoever has most is the one to continue from.
fn check_others(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    voters: &Voters,
    (id, report): (u8, &MemberReport),
) -> Result<(), String> {
    let history = |report: &MemberReport| (report.epoch, parse_zxid(&report.zxid_logged));
    let others = voters.with.iter().filter(|other| **other != id);
    let mut others = others.filter_map(|other| Some((*other, report_of(observed, *other)?)));
    match others.find(|(_, other)| history(other) > history(report)) {
        Some((other, has)) => Err(format!(
            "{} has more: its last transaction is {} in epoch {}; recover from it",
            ensemble.pod_of(other),
            has.zxid_logged,
            has.epoch
        )),
        None => Ok(()),
    }
}

/// Silence proves nothing: voters that do not answer may have data, and even a leader.
fn check_quorum(
    ensemble: &ValidatedEnsemble,
    quorum: &Quorum,
    voters: &Voters,
    request: &Request,
) -> Result<(), String> {
    let names =
        |ids: &[u8]| -> BTreeSet<String> { ids.iter().map(|id| ensemble.pod_of(*id)).collect() };
    let silent = names(&voters.silent);
    if let Some(pod) = request.abandoned.difference(&silent).next() {
        return Err(format!(
            "{pod} is not a voter that does not answer; repeat the request without --abandon {pod}"
        ));
    }
    let hoped_for: Vec<&String> = silent.difference(&request.abandoned).collect();
    if voters.with.len() + hoped_for.len() < quorum.members.quorum() {
        return Ok(());
    }
    if hoped_for.is_empty() {
        return Err(
            "the voters that have data are a quorum; wait until they elect a leader".to_owned(),
        );
    }
    let each = |before: &str| {
        let words: Vec<String> = hoped_for
            .iter()
            .map(|pod| format!("{before}{pod}"))
            .collect();
        words.join(if before.is_empty() { ", " } else { " " })
    };
    Err(format!(
        "{} may still have data and bring the quorum back: bring them back; only if their volumes are lost for \
         good, repeat the request with {}",
        each(""),
        each("--abandon ")
    ))
}

/// A version above all that was ever in force, also at servers that do not answer.
fn next_version(observed: &Observed, quorum: &Quorum) -> Option<ConfigVersion> {
    let reports = observed.voters.values().filter_map(|v| v.report.as_ref());
    let epochs = reports.flat_map(|report| {
        let last = parse_zxid(&report.zxid_logged).unwrap_or(0);
        [
            u64::from(report.epoch),
            last >> 32,
            report.config.version.0 >> 32,
        ]
    });
    let epoch = epochs.chain([quorum.members.version.0 >> 32]).max()?;
    (epoch < EPOCH_MAX).then_some(ConfigVersion((epoch + EPOCH_LEAP) << 32))
}

/// Restarts a server that runs by a config from before the last recovery: the one that is to lead, and those that
/// serve clients all the same, because they were cut off. Others that look for a leader learn of it from the new one.
fn restart_unaware(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    record: &Recovery,
) -> Option<Step> {
    let version = record.config.as_deref().and_then(ConfigVersion::parse)?;
    let is_past = |voter: &ServerPod| {
        let report = voter.report.as_ref();
        report.is_some_and(|report| {
            let follows = report.leader.is_some() && report.leader == quorum.leader;
            report.config.version < version && !follows
        })
    };
    let matters = |id: u8, voter: &ServerPod| {
        super::serves(voter) || (quorum.leader.is_none() && quorum.members.voters.contains(&id))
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
        why: RestartReason::Recovering,
        changes: Vec::new(),
    })
}

fn pods<'a>(ensemble: &ValidatedEnsemble, ids: impl IntoIterator<Item = &'a u8>) -> String {
    data::pods(ensemble, ids)
}

#[cfg(test)]
mod tests;
