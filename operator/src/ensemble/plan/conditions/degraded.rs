//! Chooses the problem that `Degraded` reports: the one to solve first. Its message names one next step.

use quorate_crd::Reason;

use super::faults::is_unready_too_long;
use super::{ConditionInputs, history_conflict};
use crate::ensemble::condition::{Condition, ConditionStatus, Difference, Finding};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::plan::stop::Stop;
use crate::ensemble::plan::{START_GRACE_S, classes, serves};
use crate::ensemble::validate::ValidatedEnsemble;

/// Reports that a leader has rejected a second server that uses the id of a member.
pub(in crate::ensemble::plan) fn duplicate_id(observed: &Observed) -> Option<Finding> {
    let mut servers = observed.servers();
    let (pod, id) = servers
        .find_map(|(_, server)| Some((&server.pod, server.report.as_ref()?.duplicate_id?)))?;
    let message = format!(
        "{pod} has refused a second running server with the id {id}; stop it. It may be a server from before a migration, \
         a clone, or a force-deleted pod on a node that still runs"
    );
    Some(Finding::new(Reason::DuplicateServerId, message))
}

/// After a finished migration, reports old pods, or an old StatefulSet that was scaled up again.
pub(super) fn old_servers_finding(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<Finding> {
    let (spec, old) = (ensemble.migration.as_ref()?, &observed.old);
    let (set, namespace) = (&spec.set, &ensemble.namespace);
    let running: Vec<String> = old.pods.keys().map(|id| spec.pod_of(*id)).collect();
    let (reason, what) = if running.is_empty() {
        old.set.as_ref().filter(|set| !set.ids.is_empty())?;
        let what = format!("StatefulSet {set} was scaled up after the migration");
        (Reason::OldServersRecreated, what)
    } else {
        let pods = running.join(", ");
        let what = format!("{pods} started after the migration, and may serve outdated data");
        (Reason::OldServerRunning, what)
    };
    let message = match old.set {
        Some(_) => {
            format!("{what}; retire its owner, as kubectl quorate migrate plan {set} describes")
        }
        None => format!(
            "{what}; StatefulSet {set} is gone, so run kubectl delete pod {} -n {namespace}",
            running.join(" ")
        ),
    };
    Some(Finding { reason, message })
}

impl ConditionInputs<'_> {
    /// Threats to the data come first, then whatever keeps servers from starting, because most remedies restart one.
    pub(super) fn problem(
        &self,
        quorum: &Condition,
        certificates: Option<&Condition>,
    ) -> Option<Finding> {
        let (ensemble, observed, site) = (self.ensemble, self.observed, self.site);
        // A certificate that the operator issues itself exists by the next reconcile.
        let certificate = certificates
            .filter(|c| c.status != ConditionStatus::True && c.reason != Reason::Issuing);
        let is_replacing = classes::voter_in_replacement(ensemble, observed).is_some()
            && self.quorum.absent().is_empty();
        let obstacle = self.safeguards.restart_obstacle.clone();
        let lacks_data = matches!(
            quorum.reason,
            Reason::QuorumDataLost | Reason::WitnessMissing
        );
        old_servers_finding(ensemble, observed)
            .or_else(|| site?.split_brain.clone())
            .or_else(|| site?.standstill.clone())
            .or_else(|| self.joined_other_ensemble())
            .or_else(|| history_conflict(ensemble, observed))
            .or_else(|| certificate.map(Condition::finding))
            .or(obstacle.filter(|found| !(is_replacing && found.reason == Reason::VolumesDeleted)))
            .or_else(|| lacks_data.then(|| quorum.finding()))
            .or_else(|| self.stranger())
            .or_else(|| duplicate_id(observed))
            .or_else(|| site?.fault.clone())
            .or_else(|| self.safeguards.spec_refusal.clone())
            .or_else(|| self.failing_pod())
            .or_else(|| {
                let state = (self.ensemble, self.quorum, self.now);
                super::lasting_lag(state, |id| self.name_of(id))
            })
            .or_else(|| self.outage(quorum))
            .or_else(|| self.stop.obstacle())
            .or_else(|| self.remote_outage())
            .or_else(|| {
                self.differences().find_map(|difference| match difference {
                    Difference::Stuck(finding) => Some(finding),
                    Difference::Converging(_) => None,
                })
            })
            .or_else(|| self.capacity())
    }

    fn failing_pod(&self) -> Option<Finding> {
        let described = |reason| Finding::new(reason, self.advice());
        if self.observed.voters.values().any(|voter| voter.crashing) {
            return Some(described(Reason::VoterCrashing));
        }
        if self.observed.servers().any(|(_, server)| server.crashing) {
            return Some(described(Reason::ObserverCrashing));
        }
        (self.replaced())
            .or_else(|| self.not_stopping())
            .or_else(|| classes::unbound(self.ensemble, self.observed, self.now))
            .or_else(|| self.stalled().map(|_| described(Reason::DeadlineExceeded)))
            .or_else(|| self.fault_reason().map(described))
    }

    /// Reports unavailable voters that other servers have replaced.
    fn replaced(&self) -> Option<Finding> {
        let replaced = self.unavailable.difference(&self.quorum.members().voters);
        let pods: Vec<String> = replaced.map(|id| self.name_of(*id)).collect();
        (!pods.is_empty()).then(|| {
            let stuck = (self.not_stopping())
                .or_else(|| classes::unbound(self.ensemble, self.observed, self.now));
            let message = format!(
                "{} was unavailable for too long, so another server votes in its place until it returns; {}",
                pods.join(", "),
                stuck.map_or_else(|| self.advice(), |stuck| stuck.message)
            );
            Finding::new(Reason::VoterReplaced, message)
        })
    }

    /// Reports a lost quorum, or a server that is away for longer than a start takes.
    fn outage(&self, quorum: &Condition) -> Option<Finding> {
        let mut voters = self.observed.voters.values();
        if *self.stop == Stop::Starting || voters.any(|voter| voter.restoring) {
            return None;
        }
        let created = self.observed.voter_set.as_ref().and_then(|set| set.created);
        let grown = self.is_older(created, START_GRACE_S);
        if grown
            && (quorum.status == ConditionStatus::Unknown || quorum.reason == Reason::NotJoined)
        {
            return Some(quorum.finding());
        }
        if (grown || self.ensemble.formation.complete) && quorum.status == ConditionStatus::False {
            return Some(Finding::new(Reason::QuorumLost, &quorum.message));
        }
        let is_late = |server: &ServerPod| {
            // A ready pod has no `unready_since`. If its server still does not answer, the network path from the
            // operator is at fault, so measure from the pod's creation, unless it is stopping.
            let created = server.created.filter(|_| !server.terminating);
            let since = server.unready_since.or(created);
            let silent = !serves(server) && self.is_older(since, START_GRACE_S);
            silent || is_unready_too_long(server, self.now)
        };
        let (id, _) = self.observed.servers().find(|(_, pod)| is_late(pod))?;
        let reason = match self.observed.voters.contains_key(&id) {
            true => Reason::VotersUnavailable,
            false => Reason::ObserversUnavailable,
        };
        Some(Finding::new(reason, self.advice()))
    }
}
