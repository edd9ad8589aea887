//! Bootstraps a new ensemble. An empty server has no vote until the operator confirms that it cannot have lost data,
//! which happens only once in an ensemble's life.

use quorate_admin::History;

use super::joining;
use super::{Quorum, Step, TargetServer, Wait};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::MemberReport;

/// The progress of an ensemble's bootstrap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapState {
    /// The bootstrap is complete. From now on, an empty volume means lost data.
    Complete,
    /// The bootstrap is waiting, for the given reason.
    Waiting(Wait),
    /// The plan contains the step that bootstraps the servers.
    InProgress,
}

/// Plans the bootstrap step, which allows the empty initial voters to vote. All initial voters must answer, and none
/// may have data that could be lost.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> (BootstrapState, Option<Step>) {
    if ensemble.formation.complete || quorum.leader().is_some() {
        return (BootstrapState::Complete, None);
    }
    let servers = joining::check_may_found(ensemble, observed)
        .and_then(|()| servers_to_bootstrap(ensemble, observed))
        .and_then(|servers| joining::check_ready_to_found(ensemble, observed).map(|()| servers));
    match servers {
        Ok(empty) if empty.is_empty() => (BootstrapState::Waiting(Wait::FirstElection), None),
        Ok(empty) => {
            let form = Step::Bootstrap {
                servers: empty,
                restored: ensemble.restore_source.is_some(),
            };
            (BootstrapState::InProgress, Some(form))
        }
        Err(why) => (BootstrapState::Waiting(why), None),
    }
}

/// Returns a copy of `ensemble` whose bootstrap is marked complete if a leader exists or, in a migration, if the
/// migration has finished. The pod template then drops the parts that only the bootstrap needs.
pub(super) fn with_observed_completion(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> ValidatedEnsemble {
    let mut ensemble = ensemble.clone();
    // Until a site may found an ensemble, no server has its initial members, so their number follows the spec.
    let is_waiting = ensemble.site.as_ref().is_some_and(|site| !site.may_found);
    if is_waiting && !ensemble.formation.complete && ensemble.restore_source.is_none() {
        ensemble.formation.voters = ensemble.replicas;
    }
    ensemble.formation.complete |= match ensemble.migration {
        Some(_) => is_migration_finished(observed),
        None => Quorum::read(&ensemble, observed).leader().is_some(),
    };
    ensemble
}

fn servers_to_bootstrap(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Vec<TargetServer>, Wait> {
    let mut empty = Vec::new();
    for id in ensemble.initial_membership().voters {
        let pod = ensemble.pod_of(id);
        let answer = observed.voters.get(&id).filter(|voter| !voter.terminating);
        let answer = answer.and_then(|voter| Some((voter.report.as_ref()?, voter.ip?)));
        // An unknown history state says no more about the data than a missing answer.
        let answer = answer.filter(|(report, _)| !matches!(report.history, History::Other(_)));
        let Some((report, ip)) = answer else {
            return Err(match ensemble.restore_source {
                Some(_) => Wait::Restored(pod),
                None => Wait::Answer(pod),
            });
        };
        if ensemble.restore_source.is_some() && has_data(ensemble, observed, report)? {
            continue;
        }
        match report.history {
            History::Damaged => return Err(Wait::DamagedVolume(pod)),
            _ if !report.is_blank() => {
                return Err(Wait::OldData(pod));
            }
            // An earlier reconcile has already bootstrapped this server.
            History::Whole | History::Other(_) => {}
            History::Lost => empty.push(TargetServer {
                server_id: id,
                pod,
                ip,
                instance_id: report.instance_id.clone(),
            }),
        }
    }
    Ok(empty)
}

/// For an ensemble that starts from a backup: whether the first server already has data, either restored or left on its
/// volume. `Ok(false)` means that the server can be bootstrapped from the restored backup. Fails if other volumes may
/// hold newer data, or if nothing was restored.
fn has_data(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    report: &MemberReport,
) -> Result<bool, Wait> {
    let pod = ensemble.pod_of(report.server_id);
    if !report.is_blank() && report.history != History::Damaged {
        return Ok(true);
    }
    let others = observed.volumes.iter();
    let others = others.filter(|(id, _)| **id != report.server_id);
    let claims: Vec<String> = others.map(|(_, volume)| volume.claim.clone()).collect();
    if !claims.is_empty() {
        return Err(Wait::EarlierVolumes { claims, pod });
    }
    if report.restored.is_none() {
        return Err(Wait::NothingRestored(pod));
    }
    Ok(false)
}

/// Whether the migration's final reconfiguration has taken effect: some new server reports a reconfigured membership
/// and no migration state.
pub(super) fn is_migration_finished(observed: &Observed) -> bool {
    let mut reports = observed.voters.values().filter_map(|v| v.report.as_ref());
    reports.any(|report| report.migration.is_none() && report.config.version.0 > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{healthy, valid_from_backup};

    #[test]
    fn damaged_history_is_an_error_when_bootstrapping_from_a_backup() {
        let ensemble = valid_from_backup(1);
        let observed = healthy(&ensemble, 1);
        let mut report = observed.voters[&1].report.clone().unwrap();
        assert_eq!(has_data(&ensemble, &observed, &report), Ok(true));
        report.history = History::Damaged;
        assert!(has_data(&ensemble, &observed, &report).is_err());
    }
}
