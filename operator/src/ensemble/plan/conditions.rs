//! Computes the status conditions of an ensemble from the planner's results, once the step is decided. Each rule returns
//! a `Finding`, and a condition reports the first that applies.

mod capacity;
mod data_loss;
mod degraded;
mod differences;
mod fault_tolerance;
mod faults;
mod lag;
mod progress;
mod ready;
mod site;
mod strangers;

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Reason, condition_type};

pub(super) use self::data_loss::history_conflict;
pub(super) use self::degraded::duplicate_id;
use self::fault_tolerance::{NODES, ZONES};
pub(in crate::ensemble) use self::faults::is_unhealthy;
pub(super) use self::lag::{lagging_voters, lasting_lag};
use super::custody::refuses_leader;
use super::directory::name_of;
use super::safeguards::{Decision, Safeguards};
use super::site::SiteOutcome;
use super::stop::Stop;
use super::wording::{counted, join_truncated};
use super::{
    BootstrapState, ObserverRollout, PROGRESS_DEADLINE_S, Quorum, Rollout, Scaling,
    VolumeExpansion, Wait, seconds_since, serves,
};
use crate::ensemble::condition::ConditionStatus::{False, True, Unknown};
use crate::ensemble::condition::Difference;
use crate::ensemble::condition::{Condition, Finding};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::{backup, certificates};

/// The observed state and the planner's results, from which the conditions are computed.
pub(super) struct ConditionInputs<'a> {
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) quorum: &'a Quorum,
    pub(super) forming: &'a BootstrapState,
    pub(super) rollout: &'a Rollout,
    pub(super) observers: &'a ObserverRollout,
    pub(super) scaling: &'a Scaling,
    /// Ids of the voters that have been unavailable for too long, and that are or will be replaced.
    pub(super) unavailable: &'a BTreeSet<u8>,
    pub(super) growth: &'a VolumeExpansion,
    pub(super) class_change: Option<&'a Difference>,
    pub(super) stop: &'a Stop,
    pub(super) safeguards: &'a Safeguards<'a>,
    pub(super) decision: &'a Decision,
    /// The results of the rules for sites; `None` without `spec.site`.
    pub(super) site: Option<&'a SiteOutcome>,
    pub(super) now: Timestamp,
}

/// Whether the conditions show a healthy ensemble with no operation in progress. The other conditions describe fault
/// tolerance, other sites or the backup, and can be false permanently.
pub(super) fn is_converged(conditions: &[Condition]) -> bool {
    conditions.iter().all(|condition| match condition.kind {
        condition_type::READY
        | condition_type::QUORUM_AVAILABLE
        | condition_type::CERTIFICATES_VALID => condition.status == True,
        // The operator can do nothing about a full ensemble.
        condition_type::PROGRESSING | condition_type::DEGRADED => {
            condition.status == False
                || matches!(condition.reason, Reason::MemoryFull | Reason::DiskFull)
        }
        _ => true,
    })
}

impl ConditionInputs<'_> {
    /// Computes all status conditions. The conditions for certificates, backups and sites are included only if those
    /// features are in use.
    pub(super) fn conditions(&self) -> Vec<Condition> {
        let seen = self.observed.certificates.as_ref();
        let certificates = certificates::condition(self.ensemble, seen, self.now);
        let backup = backup::condition(self.ensemble, self.observed, self.now);
        if let Some(stopped) = self.stopped() {
            let statuses = [
                (condition_type::READY, False),
                (condition_type::QUORUM_AVAILABLE, False),
                (condition_type::PROGRESSING, False),
                (condition_type::DISRUPTION_SAFE, True),
                (condition_type::NODE_FAULT_TOLERANT, Unknown),
                (condition_type::ZONE_FAULT_TOLERANT, Unknown),
            ];
            let statuses = statuses
                .into_iter()
                .chain(backup.map(|b| (b.kind, Unknown)));
            let all = statuses.map(|(kind, status)| stopped.clone().condition(kind, status));
            let degraded = self.safeguards.degraded(None);
            return all.chain([degraded]).chain(certificates).collect();
        }
        let quorum = self.quorum_available();
        let problem = self.problem(&quorum, certificates.as_ref());
        let always = [
            self.ready(&quorum),
            quorum,
            self.progressing(),
            self.safeguards.degraded(problem),
            (self.safeguards).disruption_safe(self.spare_voter(), &self.decision.pins),
            self.fault_tolerant(&NODES),
            self.fault_tolerant(&ZONES),
        ];
        let optional = certificates.into_iter().chain(backup);
        let all = always.into_iter().chain(optional);
        all.chain(self.site_conditions()).collect()
    }

    fn stopped(&self) -> Option<Finding> {
        let message = "spec.stopped is set; to start the servers again, set it to false";
        (*self.stop == Stop::Stopped).then(|| Finding::new(Reason::Stopped, message))
    }

    /// Describes a bootstrap that waits.
    fn waiting_bootstrap(&self) -> Option<Finding> {
        let BootstrapState::Waiting(why) = self.forming else {
            return None;
        };
        let reason = match matches!(why, Wait::NotJoined(_)) {
            true => Reason::NotJoined,
            false => Reason::Forming,
        };
        Some(Finding::new(reason, self.with_faults(&why.to_string())))
    }

    /// Iterates over the voters of the current membership, each with its pod if that exists. In a site, these are its
    /// own voters and its desired servers without a vote.
    fn members(&self) -> impl Iterator<Item = (u8, Option<&ServerPod>)> {
        let mut ids = self.own_voters();
        if self.site.is_some() {
            ids.extend(&self.ensemble.desired_voter_ids() - self.unavailable);
        }
        ids.into_iter()
            .map(|id| (id, self.observed.voters.get(&id)))
    }

    /// Returns the voters of the current membership that this operator manages.
    fn own_voters(&self) -> BTreeSet<u8> {
        let ids = self.quorum.members().voters.iter().copied();
        ids.filter(|id| self.ensemble.manages(*id)).collect()
    }

    /// Finds a pod that does not serve and has been unready for more than `PROGRESS_DEADLINE_S`. A pod that is
    /// restoring a backup or refuses its leader is exempt, and so is a site that has not joined an ensemble.
    fn stalled(&self) -> Option<&ServerPod> {
        if matches!(self.forming, BootstrapState::Waiting(Wait::NotJoined(_))) {
            return None;
        }
        let mut servers = self.observed.servers().map(|(_, server)| server);
        servers.find(|server| {
            let late = self.is_older(server.unready_since, PROGRESS_DEADLINE_S);
            !serves(server) && late && !server.restoring && !refuses_leader(server)
        })
    }

    fn is_older(&self, then: Option<Timestamp>, seconds: i64) -> bool {
        then.is_some_and(|then| seconds_since(then, self.now) > seconds)
    }

    fn serving_count(&self) -> usize {
        self.members()
            .filter(|(_, voter)| voter.is_some_and(serves))
            .count()
    }

    fn name_of(&self, server_id: u8) -> String {
        name_of(self.ensemble, self.observed, server_id)
    }
}

/// Describes what an operation is waiting for, or says that it is in progress.
fn wait_message(wait: Option<&Wait>) -> String {
    wait.map_or_else(|| "in progress".to_owned(), Wait::to_string)
}

#[cfg(test)]
mod tests;
