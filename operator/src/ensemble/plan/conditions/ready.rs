//! Computes `Ready` and `QuorumAvailable`.

use quorate_crd::Reason;
use quorate_crd::condition_type::{QUORUM_AVAILABLE, READY};

use super::degraded::old_servers_finding;
use super::{ConditionInputs, counted};
use crate::ensemble::condition::{Condition, ConditionStatus, Difference, Finding};
use crate::ensemble::plan::{Rollout, Scaling};

impl ConditionInputs<'_> {
    pub(super) fn quorum_available(&self) -> Condition {
        if let Some(leader) = self.quorum.leader() {
            // The message omits the number of followers, which would cause a status update at every restart.
            let message = format!("{} is the leader, with a quorum", self.name_of(leader));
            return Condition::of(
                QUORUM_AVAILABLE,
                Ok(Finding::new(Reason::QuorumHealthy, message)),
            );
        }
        let finding = (self.waiting_bootstrap())
            .or_else(|| self.site?.standstill.clone())
            .or_else(|| self.data_lost())
            .or_else(|| self.split_history())
            .or_else(|| self.witness_missing())
            .unwrap_or_else(|| self.without_leader());
        let status = match finding.reason == Reason::MembersUnreachable {
            true => ConditionStatus::Unknown,
            false => ConditionStatus::False,
        };
        finding.condition(QUORUM_AVAILABLE, status)
    }

    fn without_leader(&self) -> Finding {
        if let Some(why) = self.quorum_unseen() {
            return Finding::new(Reason::MembersUnreachable, why);
        }
        let (members, answered) = (self.quorum.members(), self.quorum.answered());
        let (needed, all, ready) = (members.quorum(), members.voters.len(), self.ready_count());
        if answered >= needed {
            let message =
                format!("{answered} of {all} voters answer, but there is no leader with a quorum");
            return Finding::new(Reason::NoLeader, message);
        }
        if ready >= needed && self.site.is_none() {
            let message = format!(
                "the operator reaches the admin port of only {answered} of {all} voters, although {ready} are ready; \
                 check network policies between the operator and the pods"
            );
            return Finding::new(Reason::MembersUnreachable, message);
        }
        let message = format!(
            "{answered} of {all} voters answer, and a quorum needs {needed}; {}",
            self.unhealthy_message()
        );
        Finding::new(Reason::VotersMissing, message)
    }

    /// Counts the voters whose pods are ready, and which therefore take the Services' connections for this ensemble.
    fn ready_count(&self) -> usize {
        self.members()
            .filter_map(|(_, voter)| voter)
            .filter(|v| v.ready_since.is_some() && !v.terminating && !v.serves_other_ensemble)
            .count()
    }

    pub(super) fn ready(&self, quorum: &Condition) -> Condition {
        let old = old_servers_finding(self.ensemble, self.observed);
        let refusal = self.safeguards.spec_refusal.clone();
        let is_formed = self.ensemble.formation.complete;
        let unready = (old.filter(|old| old.reason == Reason::OldServerRunning))
            .or_else(|| refusal.clone().filter(|_| !is_formed))
            .or_else(|| (quorum.status != ConditionStatus::True).then(|| quorum.finding()))
            .or_else(|| {
                let state = (self.ensemble, self.quorum, self.now);
                super::lagging_voters(state, &self.own_voters(), |id| self.name_of(id))
            })
            .or_else(|| self.unready_voters())
            .or(refusal)
            .or_else(|| self.stop.obstacle())
            .or_else(|| self.unconverged_voters())
            .or_else(|| self.unconverged_observers())
            .or_else(|| {
                let (Difference::Converging(found) | Difference::Stuck(found)) =
                    self.differences().next()?;
                Some(found)
            });
        let ready = Condition::of(READY, unready.map_or_else(|| Ok(self.converged()), Err));
        if !self.ensemble.suspend {
            return ready;
        }
        // `kubectl get` shows this reason.
        let message = format!(
            "spec.suspend is set, so the operator changes nothing; {}",
            ready.message
        );
        Finding::new(Reason::Suspended, message).condition(READY, ready.status)
    }

    /// Returns the number of servers in the voters' StatefulSet with their noun. In a site, they may have no vote.
    fn all_voters(&self) -> String {
        let noun = self.site.map_or("voters", |_| "servers");
        format!("{} {noun}", self.members().count())
    }

    fn converged(&self) -> Finding {
        let observers = match self.observers.wanted {
            0 => String::new(),
            observers => format!(" and {observers} observers"),
        };
        let voters = self.all_voters();
        let message = format!("all {voters}{observers} serve clients and match the spec");
        Finding::new(Reason::Converged, message)
    }

    fn unready_voters(&self) -> Option<Finding> {
        let (serving, all) = (self.serving_count(), self.all_voters());
        if serving < self.members().count() {
            let unhealthy = self.unhealthy_message();
            let message = format!("{serving} of {all} serve clients; {unhealthy}");
            return Some(Finding::new(Reason::VotersNotServing, message));
        }
        let members = self.members();
        let unready = members.filter(|(_, voter)| voter.is_none_or(|v| v.ready_since.is_none()));
        let unready: Vec<String> = unready.map(|(id, _)| self.name_of(id)).collect();
        (!unready.is_empty()).then(|| {
            let message = format!(
                "all {all} serve clients, but only {} are ready and get connections from the client Service: waiting \
                 for the readiness probes of {}",
                self.ready_count(),
                unready.join(", ")
            );
            Finding::new(Reason::VotersNotReady, self.with_faults(&message))
        })
    }

    fn unconverged_voters(&self) -> Option<Finding> {
        let (all, wanted) = (self.all_voters(), self.ensemble.replicas);
        let scaling = || {
            let message = self.site_scaling_message();
            message.unwrap_or_else(|| format!("{all} serve clients, and the spec wants {wanted}"))
        };
        let (reason, message) = match (self.rollout, self.scaling) {
            (Rollout::Done, Scaling::Done) => return None,
            (Rollout::Done, Scaling::Up { .. }) => (Reason::ScalingUp, scaling()),
            (Rollout::Done, Scaling::Down { .. }) => (Reason::ScalingDown, scaling()),
            (Rollout::Done, Scaling::Replacing { number, .. }) => (
                Reason::ReplacingVoter,
                format!("{} to be replaced", counted(*number, "voter")),
            ),
            (Rollout::ObjectsPending, _) => (
                Reason::UpdatingObjects,
                "all voters serve clients; writing the new spec to the StatefulSet and other objects".to_owned(),
            ),
            (Rollout::Outdated { ids, .. }, _) => (
                Reason::RollingOut,
                format!("{} of {all} still run with the old spec", ids.len()),
            ),
        };
        Some(Finding { reason, message })
    }

    pub(super) fn unconverged_observers(&self) -> Option<Finding> {
        let observers = self.observers;
        let (outdated, serving, wanted) = (observers.outdated, observers.serving, observers.wanted);
        let (reason, message) = if observers.objects_pending {
            let message = "writing the StatefulSets of observers".to_owned();
            (Reason::UpdatingObjects, message)
        } else if outdated > 0 {
            let message = format!("{outdated} of {wanted} observers still run with the old spec");
            (Reason::RollingOut, message)
        } else if serving < wanted {
            let unhealthy = self.unhealthy_message();
            let message = format!("{serving} of {wanted} observers serve clients; {unhealthy}");
            (Reason::ObserversNotServing, message)
        } else if observers.to_prune > 0 {
            let message = format!("{} to remove", counted(observers.to_prune, "observer"));
            (Reason::ScalingDown, message)
        } else {
            return None;
        };
        Some(Finding { reason, message })
    }
}
