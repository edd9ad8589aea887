//! Computes the status conditions of an ensemble. Reasons are fixed strings; messages say what the operator is waiting
//! for.

mod capacity;
mod data_loss;
mod fault_tolerance;
mod faults;
mod peer_tls;
mod progress;
mod settings;
mod site;
mod volumes;

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::condition_type;

pub(super) use self::data_loss::history_conflict;
pub(in crate::ensemble) use self::faults::is_unhealthy;
use self::faults::is_unready_too_long;
use super::custody::refuses_leader;
use super::directory::name_of;
use super::site::SiteOutcome;
use super::wording::{counted, join_truncated};
use super::{
    BootstrapState, ObserverRollout, PROGRESS_DEADLINE_S, Quorum, Rollout, START_GRACE_S, Scaling,
    SettingsState, Step, VolumeExpansion, Wait, seconds_since, serves,
};
use crate::ensemble::condition::ConditionStatus::{False, True, Unknown};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::{backup, certificates};

/// The observed state and the planner's intermediate results, from which the conditions are computed.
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
    pub(super) settings: &'a SettingsState,
    /// The condition reason and message, if restarts of healthy servers are on hold.
    pub(super) restart_hold: Option<&'a (&'static str, String)>,
    /// The results of the rules for sites; `None` without `spec.site`.
    pub(super) site: Option<&'a SiteOutcome>,
    pub(super) now: Timestamp,
}

/// Whether the conditions show a healthy ensemble with no operation in progress.
pub(super) fn is_converged(conditions: &[Condition]) -> bool {
    conditions.iter().all(|condition| match condition.kind {
        condition_type::READY
        | condition_type::QUORUM_AVAILABLE
        | condition_type::CERTIFICATES_VALID => condition.status == True,
        // These two conditions describe fault tolerance, and can be false permanently in a converged ensemble.
        condition_type::DISRUPTION_SAFE | condition_type::ZONE_FAULT_TOLERANT => true,
        // These two conditions depend on other sites.
        condition_type::SITE_FAULT_TOLERANT | condition_type::VOTES_MOVABLE => true,
        // A failing backup does not affect the health of the servers.
        condition_type::BACKUP_HEALTHY => true,
        // A full ensemble has finished its rollout, and must not delay those of other ensembles.
        _ if capacity::is_full(condition) => true,
        _ => condition.status == False,
    })
}

/// Returns a `Degraded` condition if a leader has rejected a second server that uses the id of a member.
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

impl ConditionInputs<'_> {
    /// Computes all status conditions. The conditions for certificates, backups and sites are included only if those
    /// features are in use.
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
        always
            .into_iter()
            .chain(optional)
            .chain(self.site_conditions())
            .collect()
    }

    fn quorum_available(&self) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::QUORUM_AVAILABLE, status, reason, message)
        };
        let (needed, all) = (
            self.quorum.members.quorum(),
            self.quorum.members.voters.len(),
        );
        if let Some(leader) = self.quorum.leader {
            // The message omits the number of followers, which would cause a status update at every restart.
            let pod = self.name_of(leader);
            return condition(
                True,
                "QuorumHealthy",
                format!("{pod} is the leader, with a quorum"),
            );
        }
        if let BootstrapState::Waiting(why) = self.forming {
            return condition(
                False,
                forming_reason(why),
                self.with_faults(&why.to_string()),
            );
        }
        if let Some(standstill) = self.standstill(condition_type::QUORUM_AVAILABLE) {
            return standstill;
        }
        if let Some(lost) = self.data_lost() {
            return condition(False, DATA_LOST, lost);
        }
        if let Some(missing) = self.witness_missing() {
            return condition(False, WITNESS_MISSING, missing);
        }
        if let Some(why) = self.quorum_unseen() {
            return condition(Unknown, "MembersUnreachable", why);
        }
        let ready = self.ready_count();
        if self.quorum.answered < needed && ready >= needed && self.site.is_none() {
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
                self.unhealthy_message()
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

    /// Returns the number of servers in `members`.
    fn voter_count(&self) -> usize {
        self.members().count()
    }

    /// Iterates over the voters of the current membership, each with its pod if that exists. In a site, these are its
    /// own voters and its desired servers without a vote.
    fn members(&self) -> impl Iterator<Item = (u8, Option<&ServerPod>)> {
        let mut ids = self.own_voters();
        if self.site.is_some() {
            ids.extend(
                self.ensemble
                    .desired_voter_ids()
                    .difference(self.unavailable),
            );
        }
        ids.into_iter()
            .map(|id| (id, self.observed.voters.get(&id)))
    }

    /// Returns the voters of the current membership that this operator manages.
    fn own_voters(&self) -> BTreeSet<u8> {
        let ids = self.quorum.members.voters.iter().copied();
        ids.filter(|id| self.ensemble.manages(*id)).collect()
    }

    /// Counts the voters whose pods are ready, and which therefore receive connections from the client Service.
    fn ready_count(&self) -> usize {
        self.members()
            .filter(|(_, voter)| voter.is_some_and(|v| v.ready_since.is_some()))
            .count()
    }

    fn ready(&self, quorum: &Condition) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::READY, status, reason, message)
        };
        let (serving, all) = (self.serving_count(), self.voter_count());
        let voters = self.site.map_or("voters", |_| "servers");
        if quorum.status != True {
            return condition(False, quorum.reason, quorum.message.clone());
        }
        if serving < all {
            let message = format!(
                "{serving} of {all} {voters} serve clients; {}",
                self.unhealthy_message()
            );
            return condition(False, "VotersNotServing", message);
        }
        let called_ready = self.ready_count();
        if called_ready < all {
            let unready = self
                .members()
                .filter(|(_, voter)| voter.is_none_or(|voter| voter.ready_since.is_none()));
            let unready: Vec<String> = unready.map(|(id, _)| self.name_of(id)).collect();
            let message = format!(
                "all {all} {voters} serve clients, but only {called_ready} are ready and get connections from \
                 the client Service: waiting for the readiness probes of {}",
                unready.join(", ")
            );
            return condition(False, "VotersNotReady", self.with_faults(&message));
        }
        self.ready_by_spec()
    }

    /// Returns the `Ready` condition of an ensemble whose servers all serve clients.
    fn ready_by_spec(&self) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::READY, status, reason, message)
        };
        let (all, wanted) = (self.voter_count(), self.ensemble.replicas);
        let voters = self.site.map_or("voters", |_| "servers");
        let scaling = || {
            let message = self.site_scaling_message();
            message.unwrap_or_else(|| {
                format!("{all} voters serve clients, and the spec wants {wanted}")
            })
        };
        match (self.rollout, self.scaling) {
            (Rollout::Done, Scaling::Done) => {
                let unlike = self.observers_ready(&condition);
                unlike
                    .or_else(|| self.site_change(condition_type::READY))
                    .or_else(|| self.peer_tls(condition_type::READY))
                    .or_else(|| self.settings(condition_type::READY))
                    .or_else(|| self.volumes(condition_type::READY))
                    .unwrap_or_else(|| {
                        let observers = match self.observers.wanted {
                            0 => String::new(),
                            observers => format!(" and {observers} observers"),
                        };
                        let message = format!(
                            "all {all} {voters}{observers} serve clients and match the spec"
                        );
                        condition(True, "Converged", message)
                    })
            }
            (Rollout::Done, Scaling::Up { .. }) => condition(False, "ScalingUp", scaling()),
            (Rollout::Done, Scaling::Replacing { number, .. }) => {
                let message = format!("{} to be replaced", counted(*number, "voter"));
                condition(False, "ReplacingVoter", message)
            }
            (Rollout::Done, Scaling::Down { .. }) => condition(False, "ScalingDown", scaling()),
            (Rollout::ObjectsPending, _) => {
                let message = "all voters serve clients; writing the new spec to the StatefulSet and other \
                               objects";
                condition(False, "UpdatingObjects", message.to_owned())
            }
            (Rollout::Outdated { ids, .. }, _) => {
                let message = format!(
                    "{} of {all} {voters} still run with the old spec",
                    ids.len()
                );
                condition(False, "RollingOut", message)
            }
        }
    }

    /// Returns a false `Ready` condition if the observers do not match the spec yet.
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
                self.unhealthy_message()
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
        let of_fork = self.fork_fault();
        if let Some(fault) = of_fork.or_else(|| history_conflict(self.ensemble, self.observed)) {
            return fault;
        }
        // `Issuing` is not a fault: a certificate that the operator issues itself exists by the next reconcile.
        let bad = certificates.filter(|c| c.status != True && c.reason != "Issuing");
        if let Some(bad) = bad {
            return condition(True, bad.reason, bad.message.clone());
        }
        if matches!(quorum.reason, DATA_LOST | WITNESS_MISSING) {
            return condition(True, quorum.reason, quorum.message.clone());
        }
        if let Some(degraded) = duplicate_id(self.observed).or_else(|| self.site_fault()) {
            return degraded;
        }
        if self.observed.voters.values().any(|voter| voter.crashing) {
            return condition(True, "VoterCrashing", self.unhealthy_message());
        }
        if self.observed.servers().any(|(_, server)| server.crashing) {
            return condition(True, "ObserverCrashing", self.unhealthy_message());
        }
        if let Some(replaced) = self.replaced() {
            return condition(True, "VoterReplaced", replaced);
        }
        if self.stalled().is_some() {
            return condition(True, "DeadlineExceeded", self.unhealthy_message());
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
        if grown && (quorum.status == Unknown || quorum.reason == NOT_JOINED) {
            return condition(True, quorum.reason, quorum.message.clone());
        }
        if (grown || self.ensemble.formation.complete) && quorum.status == False {
            return condition(True, "QuorumLost", quorum.message.clone());
        }
        let late = |server: &ServerPod| {
            // A ready pod has no `unready_since`. If its server still does not answer, the network path from the
            // operator is at fault, so measure from the pod's creation.
            let since = server.unready_since.or(server.created);
            let silent = !serves(server) && self.is_older(since, START_GRACE_S);
            silent || is_unready_too_long(server, self.now)
        };
        if self.observed.voters.values().any(late) {
            return condition(True, "VotersUnavailable", self.unhealthy_message());
        }
        if self.observed.servers().any(|(_, server)| late(server)) {
            return condition(True, "ObserversUnavailable", self.unhealthy_message());
        }
        let small = (self.remote_outage())
            .or_else(|| self.settings(condition_type::DEGRADED))
            .or_else(|| self.volumes(condition_type::DEGRADED))
            .or_else(|| self.capacity());
        small.unwrap_or_else(|| condition(False, "AsExpected", "nothing is wrong".to_owned()))
    }

    /// Returns a message with advice if unavailable voters have been replaced by other servers.
    fn replaced(&self) -> Option<String> {
        let members = &self.quorum.members.voters;
        let mut replaced = self.unavailable.difference(members).peekable();
        replaced.peek()?;
        let pods: Vec<String> = replaced.map(|id| self.name_of(*id)).collect();
        let pods = pods.join(", ");
        Some(format!(
            "{pods} was unavailable for too long, so another server votes in its place; it gets its vote back \
             when it returns. If its node is lost for good, force-delete the pod, and delete its \
             PersistentVolumeClaim if the volume is lost too"
        ))
    }

    /// Finds a pod that does not serve and has been unready for more than `PROGRESS_DEADLINE_S`. A pod that is
    /// restoring a backup or refuses its leader is exempt, and so is a site that has not joined an ensemble.
    fn stalled(&self) -> Option<&ServerPod> {
        if matches!(self.forming, BootstrapState::Waiting(Wait::NotJoined(_))) {
            return None;
        }
        self.observed
            .servers()
            .map(|(_, server)| server)
            .find(|server| {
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

/// Condition reason: a site has not joined an ensemble, and may not found one.
const NOT_JOINED: &str = "NotJoined";

/// Returns the condition reason for a bootstrap that waits.
fn forming_reason(why: &Wait) -> &'static str {
    match matches!(why, Wait::NotJoined(_)) {
        true => NOT_JOINED,
        false => "Forming",
    }
}

/// Condition reason: too few voters have data to ever elect a leader.
const DATA_LOST: &str = "QuorumDataLost";

/// Condition reason: the election waits for an absent voter, because running ones have lost data.
const WITNESS_MISSING: &str = "WitnessMissing";

/// Marks the `Ready` condition of a suspended ensemble with the reason `Suspended`, so that `kubectl get` shows it.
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

/// Describes what an operation is waiting for, or says that it is in progress.
fn wait_message(wait: Option<&Wait>) -> String {
    wait.map_or_else(|| "in progress".to_owned(), Wait::to_string)
}

#[cfg(test)]
mod tests;
