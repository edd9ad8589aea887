//! Checks whether members are in sync and stable, wherever they run, and tracks how long a voter has lagged.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use quorate_crd::LaggingVoter;

use super::directory::{Directory, name_of};
use super::reports::{follows, report_of};
use super::{Quorum, STABILIZATION_S, START_GRACE_S, Wait, check_voter_stable, seconds_since};
use crate::ensemble::observe::{Observed, SurveyedState};
use crate::ensemble::validate::ValidatedEnsemble;

/// Whether the server `id` answered, and serves clients as the confirmed leader or under it.
pub(super) fn follows_leader(observed: &Observed, quorum: &Quorum, id: u8) -> bool {
    let leader = quorum
        .leader()
        .and_then(|leader| report_of(observed, leader));
    let reports = report_of(observed, id).zip(leader);
    reports.is_some_and(|(report, leader)| follows(observed, report, leader))
}

/// Returns the lagging voters, each with the time since which it has lagged.
pub(super) fn lagging_voters(
    ensemble: &ValidatedEnsemble,
    quorum: &Quorum,
    now: Timestamp,
) -> Vec<LaggingVoter> {
    let lagging = |server_id: u8| {
        let lag_s = i64::try_from(quorum.lag_ms(server_id)? / 1000).ok()?;
        let since = Time(Timestamp::from_second(now.as_second() - lag_s).unwrap_or(now));
        let recorded = ensemble
            .recorded_lag
            .iter()
            .find(|voter| voter.server_id == server_id);
        Some(
            recorded
                .cloned()
                .unwrap_or(LaggingVoter { server_id, since }),
        )
    };
    quorum
        .members()
        .voters
        .iter()
        .copied()
        .filter_map(lagging)
        .collect()
}

/// Returns the voters that have lagged for at least `seconds`.
pub(super) fn lagging_for(
    ensemble: &ValidatedEnsemble,
    quorum: &Quorum,
    seconds: i64,
    now: Timestamp,
) -> BTreeSet<u8> {
    let voters = lagging_voters(ensemble, quorum, now).into_iter();
    let long = voters.filter(|voter| seconds_since(voter.since.0, now) >= seconds);
    long.map(|voter| voter.server_id).collect()
}

/// Returns the lagging voters that a change no longer waits for, but takes first, because it may be the remedy. Before that,
/// they get time to catch up, which is cheaper than synchronizing again.
pub(super) fn not_catching_up(
    ensemble: &ValidatedEnsemble,
    quorum: &Quorum,
    now: Timestamp,
) -> BTreeSet<u8> {
    lagging_for(ensemble, quorum, START_GRACE_S, now)
}

/// Checks that none of the servers `ids` lags.
pub(super) fn check_no_lag(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    ids: impl IntoIterator<Item = u8>,
) -> Result<(), Wait> {
    let lagging = ids.into_iter().find(|id| quorum.lags(*id));
    lagging.map_or(Ok(()), |id| {
        Err(Wait::Lagging(name_of(ensemble, observed, id)))
    })
}

/// Checks that every voter outside `except` is stable, and in sync if there is a leader.
pub(super) fn check_voters_stable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    except: &BTreeSet<u8>,
    now: Timestamp,
) -> Result<(), Wait> {
    for id in quorum.members().voters.difference(except) {
        check_member_stable(ensemble, observed, quorum, *id, now)?;
        if quorum.leader().is_some() && !quorum.synced_voters().contains(id) {
            return Err(Wait::Following(vec![name_of(ensemble, observed, *id)]));
        }
    }
    Ok(())
}

/// Checks that the member `id` does not lag, and is stable. An own server must have been ready for `STABILIZATION_S`. A
/// member elsewhere must follow the leader and, unless it is external, have run for that long.
pub(super) fn check_member_stable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    id: u8,
    now: Timestamp,
) -> Result<(), Wait> {
    let name = || name_of(ensemble, observed, id);
    check_no_lag(ensemble, observed, quorum, [id])?;
    if ensemble.manages(id) {
        return check_voter_stable(observed.voters.get(&id), &name(), now);
    }
    let Some(server) = observed.site.remote.get(&id) else {
        return Err(Wait::Survey(observed.site.problems.clone()));
    };
    match &server.state {
        SurveyedState::Silent(why) => Err(Wait::Silent(name(), why.clone())),
        SurveyedState::External { .. } if !Directory::read(ensemble, observed).is_external(id) => {
            Err(Wait::Unsigned(name()))
        }
        _ if !follows_leader(observed, quorum, id) => Err(Wait::Following(vec![name()])),
        SurveyedState::Site { uptime_s } if *uptime_s < STABILIZATION_S.unsigned_abs() => {
            Err(Wait::Uptime(name()))
        }
        SurveyedState::Site { .. } | SurveyedState::External { .. } => Ok(()),
    }
}
