//! What the observation means, as conditions. Reasons are constants; messages say what is awaited.

mod faults;
mod progress;

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::condition_type;

use self::faults::is_unready;
use super::{
    Forming, Growth, Observers, PROGRESS_DEADLINE_S, Quorum, Rollout, START_GRACE_S, Scaling,
    Settings, Step, seconds_since, serves,
};
use crate::ensemble::condition::ConditionStatus::{False, True, Unknown};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::{backup, certificates};

/// All that conditions are drawn from.
pub(super) struct Facts<'a> {
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) quorum: &'a Quorum,
    pub(super) forming: &'a Forming,
    pub(super) rollout: &'a Rollout,
    pub(super) observers: &'a Observers,
    pub(super) scaling: &'a Scaling,
    /// Voters that others stand in for, or will.
    pub(super) lost: &'a BTreeSet<u8>,
    pub(super) growth: &'a Growth,
    pub(super) settings: &'a Settings,
    /// Why no server that works is restarted now.
    pub(super) hold: Option<&'a (&'static str, String)>,
    pub(super) now: Timestamp,
}

/// Whether nothing is under way and nothing is wrong.
pub(super) fn at_rest(conditions: &[Condition]) -> bool {
    conditions.iter().all(|condition| match condition.kind {
        condition_type::READY
        | condition_type::QUORUM_AVAILABLE
        | condition_type::CERTIFICATES_VALID => condition.status == True,
        // How the voters are spread is as it is.
        condition_type::DISRUPTION_SAFE | condition_type::ZONE_FAULT_TOLERANT => true,
        // The servers are well without a backup.
        condition_type::BACKUP_HEALTHY => true,
        _ => condition.status == False,
    })
}

/// `Degraded`, if a leader has refused a second server with a member's id.
pub(super) fn duplicate_id(observed: &Observed) -> Option<Condition> {
    let mut servers = observed.servers();
    let (pod, id) = servers
        .find_map(|(_, server)| Some((&server.pod, server.report.as_ref()?.duplicate_id?)))?;
    let message = format!(
        "{pod} has refused a second running server with the id {id}; stop it. It may be a server from before a migration, \
         a clone, or a force-deleted pod on a node that still runs"
    );
    Some(Condition::new(
        condition_type::DEGRADED,
        True,
        "DuplicateServerId",
        message,
    ))
}

impl Facts<'_> {
    /// Returns one condition for each condition.
    pub(super) fn conditions(&self, step: Option<&Step>) -> Vec<Condition> {
        let quorum = self.quorum_available();
        let seen = self.observed.certificates.as_ref();
        let certificates = certificates::condition(self.ensemble, seen, self.now);
        let ready = self.ready(&quorum);
        let ready = if self.ensemble.suspend {
            suspended(ready)
        } else {
            ready
        };
        let degraded = self.degraded(&quorum, certificates.as_ref());
        let always = [
            ready,
            quorum,
            self.progressing(step),
            degraded,
            self.disruption_safe(),
            self.zone_fault_tolerant(),
        ];
        let backup = backup::condition(self.ensemble, self.observed, self.now);
        let optional = certificates.into_iter().chain(backup);
        always.into_iter().chain(optional).collect()
    }

    fn quorum_available(&self) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::QUORUM_AVAILABLE, status, reason, message)
        };
        let (needed, all) = (self.quorum.members.quorum(), self.voters());
        if let Some(leader) = self.quorum.leader {
            // No count of followers here: it would rewrite the status at every restart.
            let pod = self.pod_of(leader);
            return condition(
                True,
                "QuorumHealthy",
                format!("{pod} is the leader, with a quorum"),
            );
        }
        if let Forming::Waits(why) = self.forming {
            return condition(False, "Forming", self.with_faults(why));
        }
        if let Some(lost) = self.data_lost() {
            return condition(False, DATA_LOST, lost);
        }
        let ready = self.called_ready();
        if self.quorum.answered < needed && ready >= needed {
            let message = format!(
                "the operator reaches the admin port of only {} of {all} voters, although {ready} are ready; \
                 check network policies between the operator and the pods",
                self.quorum.answered
            );
            return condition(Unknown, "MembersUnreachable", message);
        }
        if self.quorum.answered < needed {
            let message = format!(
                "{} of {all} voters answer, and a quorum needs {needed}; {}",
                self.quorum.answered,
                self.missing_text()
            );
            return condition(False, "VotersMissing", message);
        }
        condition(
            False,
            "NoLeader",
            format!(
                "{} of {all} voters answer, but there is no leader with a quorum",
                self.quorum.answered
            ),
        )
    }

    /// Number of members.
    fn voters(&self) -> usize {
        self.quorum.members.voters.len()
    }

    /// The pods of the members.
    fn members(&self) -> impl Iterator<Item = (u8, Option<&ServerPod>)> {
        let ids = self.quorum.members.voters.iter();
        ids.map(|id| (*id, self.observed.voters.get(id)))
    }

    /// Number of voters that the kubelet calls ready: those behind the client Service.
    fn called_ready(&self) -> usize {
        self.members()
            .filter(|(_, voter)| voter.is_some_and(|v| v.ready_since.is_some()))
            .count()
    }

    fn ready(&self, quorum: &Condition) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::READY, status, reason, message)
        };
        let (serving, all) = (self.serving(), self.voters());
        if quorum.status != True {
            return condition(False, quorum.reason, quorum.message.clone());
        }
        if serving < all {
            let message = format!(
                "{serving} of {all} voters serve clients; {}",
                self.missing_text()
            );
            return condition(False, "VotersNotServing", message);
        }
        let called_ready = self.called_ready();
        if called_ready < all {
            let unready = self
                .members()
                .filter(|(_, voter)| voter.is_none_or(|voter| voter.ready_since.is_none()));
            let unready: Vec<String> = unready.map(|(id, _)| self.pod_of(id)).collect();
            let message = format!(
                "all {all} voters serve clients, but only {called_ready} are ready and get connections from \
                 the client Service: waiting for the readiness probes of {}",
                unready.join(", ")
            );
            return condition(False, "VotersNotReady", self.with_faults(&message));
        }
        let wanted = self.ensemble.replicas;
        match (self.rollout, self.scaling) {
            (Rollout::Done, Scaling::Done) => {
                let unlike = self.observers_ready(&condition);
                unlike
                    .or_else(|| self.peer_tls(condition_type::READY))
                    .or_else(|| self.settings(condition_type::READY))
                    .or_else(|| self.volumes(condition_type::READY))
                    .unwrap_or_else(|| {
                        let observers = match self.observers.wanted {
                            0 => String::new(),
                            observers => format!(" and {observers} observers"),
                        };
                        let message =
                            format!("all {all} voters{observers} serve clients and match the spec");
                        condition(True, "Converged", message)
                    })
            }
            (Rollout::Done, Scaling::Up { .. }) => {
                let message = format!("{all} voters serve clients, and the spec wants {wanted}");
                condition(False, "ScalingUp", message)
            }
            (Rollout::Done, Scaling::Replacing { number, .. }) => {
                let message = format!("{} to be replaced", counted(*number, "voter"));
                condition(False, "ReplacingVoter", message)
            }
            (Rollout::Done, Scaling::Down { .. }) => {
                let message = format!("{all} voters serve clients, and the spec wants {wanted}");
                condition(False, "ScalingDown", message)
            }
            (Rollout::ObjectsPending, _) => {
                let message = "all voters serve clients; writing the new spec to the StatefulSet and other \
                               objects";
                condition(False, "UpdatingObjects", message.to_owned())
            }
            (Rollout::Outdated { ids, .. }, _) => {
                let message = format!("{} of {all} voters still run with the old spec", ids.len());
                condition(False, "RollingOut", message)
            }
        }
    }

    /// What keeps the observers from being as wanted.
    fn observers_ready(
        &self,
        condition: &impl Fn(ConditionStatus, &'static str, String) -> Condition,
    ) -> Option<Condition> {
        let observers = self.observers;
        if observers.objects_pending {
            let message = "writing the StatefulSets of observers".to_owned();
            return Some(condition(False, "UpdatingObjects", message));
        }
        if observers.outdated > 0 {
            let message = format!(
                "{} of {} observers still run with the old spec",
                observers.outdated, observers.wanted
            );
            return Some(condition(False, "RollingOut", message));
        }
        if observers.serving < observers.wanted {
            let message = format!(
                "{} of {} observers serve clients; {}",
                observers.serving,
                observers.wanted,
                self.missing_text()
            );
            return Some(condition(False, "ObserversNotServing", message));
        }
        (observers.to_prune > 0).then(|| {
            let message = format!("{} to remove", counted(observers.to_prune, "observer"));
            condition(False, "ScalingDown", message)
        })
    }

    fn degraded(&self, quorum: &Condition, certificates: Option<&Condition>) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::DEGRADED, status, reason, message)
        };
        // What the operator makes itself is there after its next look.
        let bad = certificates.filter(|c| c.status != True && c.reason != "Issuing");
        if let Some(bad) = bad {
            return condition(True, bad.reason, bad.message.clone());
        }
        if quorum.reason == DATA_LOST {
            return condition(True, DATA_LOST, quorum.message.clone());
        }
        if let Some(duplicate) = duplicate_id(self.observed) {
            return duplicate;
        }
        if self.observed.voters.values().any(|voter| voter.crashing) {
            return condition(True, "VoterCrashing", self.missing_text());
        }
        if self.observed.servers().any(|(_, server)| server.crashing) {
            return condition(True, "ObserverCrashing", self.missing_text());
        }
        if let Some(replaced) = self.replaced() {
            return condition(True, "VoterReplaced", replaced);
        }
        if self.stalled().is_some() {
            return condition(True, "DeadlineExceeded", self.missing_text());
        }
        if let Some(fault) = self.fault() {
            return fault;
        }
        if self.observed.voters.values().any(|voter| voter.restoring) {
            let message = "a backup is being restored".to_owned();
            return condition(False, "AsExpected", message);
        }
        let created = self.observed.voter_set.as_ref().and_then(|set| set.created);
        let grown = self.is_older(created, START_GRACE_S);
        if grown && quorum.status == Unknown {
            return condition(True, quorum.reason, quorum.message.clone());
        }
        if (grown || self.ensemble.formation.complete) && quorum.status == False {
            return condition(True, "QuorumLost", quorum.message.clone());
        }
        let late = |server: &ServerPod| {
            // Ready and yet silent: then the way from the operator to the pod is what is wrong.
            let since = server.unready_since.or(server.created);
            let silent = !serves(server) && self.is_older(since, START_GRACE_S);
            silent || is_unready(server, self.now)
        };
        if self.observed.voters.values().any(late) {
            return condition(True, "VotersUnavailable", self.missing_text());
        }
        if self.observed.servers().any(|(_, server)| late(server)) {
            return condition(True, "ObserversUnavailable", self.missing_text());
        }
        let small = self
            .settings(condition_type::DEGRADED)
            .or_else(|| self.volumes(condition_type::DEGRADED));
        small.unwrap_or_else(|| condition(False, "AsExpected", "nothing is wrong".to_owned()))
    }

    /// What to do about voters that others stand in for.
    fn replaced(&self) -> Option<String> {
        let members = &self.quorum.members.voters;
        let mut replaced = self.lost.difference(members).peekable();
        replaced.peek()?;
        let pods: Vec<String> = replaced.map(|id| self.pod_of(*id)).collect();
        let pods = pods.join(", ");
        Some(format!(
            "{pods} was unavailable for too long, so another server votes in its place; it gets its vote back \
             when it returns. If its node is lost for good, force-delete the pod, and delete its \
             PersistentVolumeClaim if the volume is lost too"
        ))
    }

    /// A pod that has been unready for too long, if there is one.
    fn stalled(&self) -> Option<&ServerPod> {
        self.observed
            .servers()
            .map(|(_, server)| server)
            .find(|server| {
                let late = self.is_older(server.unready_since, PROGRESS_DEADLINE_S);
                !serves(server) && late && !server.restoring
            })
    }

    fn is_older(&self, then: Option<Timestamp>, seconds: i64) -> bool {
        then.is_some_and(|then| seconds_since(then, self.now) > seconds)
    }

    fn serving(&self) -> usize {
        self.members()
            .filter(|(_, voter)| voter.is_some_and(serves))
            .count()
    }

    fn pod_of(&self, server_id: u8) -> String {
        self.ensemble.pod_of(server_id)
    }
}

/// Why nobody is ever going to lead.
const DATA_LOST: &str = "QuorumDataLost";

/// Ready, as long as the operator changes nothing: `kubectl get` shows the reason.
fn suspended(ready: Condition) -> Condition {
    let message = format!(
        "spec.suspend is set, so the operator changes nothing; {}",
        ready.message
    );
    Condition {
        reason: "Suspended",
        message,
        ..ready
    }
}

/// So many of them, in words.
pub(super) fn counted(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// Servers that a message names at most: there may be hundreds of observers.
const NAMED_MAX: usize = 8;

/// The first of them, and how many more there are.
pub(super) fn shorten(mut missing: Vec<String>) -> String {
    let more = missing.len().saturating_sub(NAMED_MAX);
    missing.truncate(NAMED_MAX);
    if more > 0 {
        missing.push(format!("and {more} more"));
    }
    missing.join("; ")
}

#[cfg(test)]
mod tests;
