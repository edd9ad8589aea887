//! Builds the parts of condition messages that describe unhealthy pods and how the user can fix them.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_admin::status::BlockerPage;
use quorate_crd::{MemberState, Reason, Spread};

use super::{ConditionInputs, join_truncated};
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::{Fault, SERVES_OTHER_ENSEMBLE, ServerPod};
use crate::ensemble::plan::{
    SCHEDULING_GRACE_S, STABILIZATION_S, START_GRACE_S, classes, member_state, seconds_since,
    startup,
};
use crate::ensemble::validate::{RESTORE_CONTAINER, SERVER_CONTAINER};

/// Whether the server does not serve, has a fault, or has been unready for too long.
pub(in crate::ensemble) fn is_unhealthy(server: &ServerPod, now: Timestamp) -> bool {
    member_state(Some(server)) != MemberState::Serving
        || server.fault.is_some()
        || is_unready_too_long(server, now)
}

/// Describes a missing or unhealthy server. Returns `None` for a healthy one.
fn describe_unhealthy(pod: &str, server: Option<&ServerPod>, now: Timestamp) -> Option<String> {
    if server.is_some_and(|server| !is_unhealthy(server, now)) {
        return None;
    }
    let report = server.and_then(|server| server.report.as_ref());
    let is_blocked_by = |reason| report.is_some_and(|report| report.is_blocked_by(reason));
    let what = match member_state(server) {
        MemberState::Serving => "serves clients, but its pod is not ready",
        _ if server.is_some_and(|server| server.terminating) => "is stopping",
        _ if server.is_some_and(|server| server.serves_other_ensemble) => SERVES_OTHER_ENSEMBLE,
        MemberState::Missing => "has no pod",
        MemberState::Pending => "is not running yet",
        MemberState::Crashing => "crashes",
        MemberState::Unreachable => "does not answer",
        MemberState::Joining if is_blocked_by(BlockerPage::CONFLICT) => "refuses the leader",
        MemberState::Joining if is_blocked_by(BlockerPage::YIELDED) => {
            "has yielded to another side"
        }
        MemberState::Joining if is_blocked_by(BlockerPage::AWAITING_SITE) => {
            "waits for another site"
        }
        MemberState::Joining if is_blocked_by(BlockerPage::DUPLICATE_ID) => {
            "is refused because another running server has its id"
        }
        MemberState::Joining => "is looking for a leader or synchronizing",
    };
    if let Some(departure) = server.and_then(|server| server.outage_cause.as_ref()) {
        return Some(format!("{pod} {}, and {what}", departure.description));
    }
    let trouble = server.and_then(|server| server.problem.as_deref());
    let failure = server.and_then(|server| server.report.as_ref()?.peer_failure.as_deref());
    Some(match trouble.or(failure) {
        Some(trouble) => format!("{pod} {what} ({trouble})"),
        None => format!("{pod} {what}"),
    })
}

/// Whether the pod has been unready for longer than `START_GRACE_S`.
pub(super) fn is_unready_too_long(server: &ServerPod, now: Timestamp) -> bool {
    let since = server.unready_since;
    since.is_some_and(|since| seconds_since(since, now) > START_GRACE_S)
}

impl ConditionInputs<'_> {
    /// Describes every unhealthy voter (including joining and removed ones) and observer, followed by the remedy for
    /// the first fault.
    pub(super) fn unhealthy_message(&self) -> String {
        let mut ids: BTreeSet<u8> = self.members().map(|(id, _)| id).collect();
        ids.extend(self.observed.voters.keys());
        let voters = ids
            .into_iter()
            .map(|id| (self.name_of(id), self.observed.voters.get(&id)));
        let observers = self.ensemble.observers.groups.iter().flat_map(|group| {
            let found = self.observed.observers.get(&group.zone);
            let pod_of = |id| self.ensemble.observer_pod(group, id);
            group
                .desired_ids()
                .map(move |id| (pod_of(id), found.and_then(|found| found.pods.get(&id))))
        });
        let missing: Vec<String> = voters
            .chain(observers)
            .filter_map(|(pod, server)| describe_unhealthy(&pod, server, self.now))
            .chain(self.absent_elsewhere().into_values())
            .collect();
        if missing.is_empty() {
            return "the other servers answer, and their readiness probes are pending".to_owned();
        }
        let missing = join_truncated(missing);
        match self.first_fault() {
            Some((server, fault)) => format!("{missing}; {}", self.remedy(server, fault)),
            None => missing,
        }
    }

    /// Returns `text`, followed by a description of the unhealthy pods if any pod has a fault.
    pub(super) fn with_faults(&self, text: &str) -> String {
        match self.first_fault() {
            Some(_) => format!("{text}; {}", self.unhealthy_message()),
            None => text.to_owned(),
        }
    }

    /// Finds the first server with a fault that needs user action.
    fn first_fault(&self) -> Option<(&ServerPod, Fault)> {
        let servers = self.observed.servers();
        let mut faulty = servers.filter_map(|(_, server)| Some((server, server.fault?)));
        faulty.find(|(server, fault)| {
            let since = server.unready_since.or(server.created);
            *fault != Fault::Unschedulable || self.is_older(since, SCHEDULING_GRACE_S)
        })
    }

    /// Describes the unhealthy servers and a next step. If no pod status shows the cause, the step is a generic diagnosis.
    pub(super) fn advice(&self) -> String {
        let (message, namespace) = (self.unhealthy_message(), &self.ensemble.namespace);
        let mut servers = self.observed.servers().map(|(_, server)| server);
        match servers.find(|server| is_unhealthy(server, self.now)) {
            Some(ServerPod { pod, .. }) if self.first_fault().is_none() => format!(
                "{message}; if this began with a change, revert the spec; otherwise check the pod and its node: \
                 kubectl describe pod {pod} -n {namespace}"
            ),
            Some(_) | None => message,
        }
    }

    /// Reports a deleted pod that stays, because no kubelet confirms that it has stopped. Only a person can know whether
    /// it still runs.
    pub(super) fn not_stopping(&self) -> Option<Finding> {
        let mut pods = self.observed.all_pods().map(|(_, pod)| pod);
        let stuck = pods.find(|pod| self.is_older(pod.deletion_deadline, STABILIZATION_S))?;
        let (pod, node, namespace) = (&stuck.pod, stuck.node.as_ref()?, &self.ensemble.namespace);
        let message = format!(
            "{pod} was deleted and does not stop, so its node {node} is probably down; unless the node returns, make \
             sure that it is off, and run kubectl delete pod {pod} -n {namespace} --force"
        );
        Some(Finding::new(Reason::PodNotStopping, message))
    }

    /// Returns the reason for the first server that has a fault, if any.
    pub(super) fn fault_reason(&self) -> Option<Reason> {
        let (_, fault) = self.first_fault()?;
        Some(match fault {
            Fault::ImagePull => Reason::ImageNotPulled,
            Fault::ContainerCreation => Reason::ContainerNotCreated,
            Fault::Exited | Fault::DiskFull | Fault::OutOfMemory | Fault::Killed => {
                Reason::ContainerCrashing
            }
            Fault::Restore => Reason::RestoreFailed,
            Fault::Unschedulable => Reason::NoNodeFits,
        })
    }

    /// Returns advice for the user on how to fix `fault`.
    fn remedy(&self, server: &ServerPod, fault: Fault) -> String {
        let (pod, namespace) = (&server.pod, &self.ensemble.namespace);
        let votes = self.observed.voters.values().any(|voter| voter.pod == *pod);
        let group = if votes { "voters" } else { "observers" };
        if let Some(id) = &server.foreign_ensemble_id {
            let name = &self.ensemble.name;
            let caution = match self
                .observed
                .voters
                .values()
                .any(|voter| voter.report.is_some())
            {
                true => format!(
                    "To keep the data of the running voters, give {pod} a new claim, and skip the rest. "
                ),
                false => String::new(),
            };
            return format!(
                "the volumes are from an earlier ensemble. {caution}If they are copies from another namespace or name, give their \
                 claims the annotations of the original's claims. Only if they are not, continue with their data: \
                 kubectl patch zke {name} -n {namespace} --subresource=status --type merge -p \
                 '{{\"status\":{{\"ensembleId\":\"{id}\"}}}}'"
            );
        }
        match fault {
            Fault::ImagePull => format!(
                "correct the image, or set {group}.template.imagePullSecrets to the Secret for its registry"
            ),
            Fault::ContainerCreation => "create the missing object, or revert the spec".to_owned(),
            Fault::DiskFull => self.disk_remedy(votes).to_owned(),
            Fault::Exited if server.crashing => format!(
                "correct the setting in this message, or revert the spec; for the log: kubectl logs {pod} -n \
                 {namespace} -c {SERVER_CONTAINER} --previous"
            ),
            Fault::Exited => "see the log of that container, or revert the spec".to_owned(),
            Fault::Restore => format!(
                "correct the Secret or the backup that spec.bootstrap names, or delete the ensemble and create it with \
                 another one; for the log: kubectl logs {pod} -n {namespace} -c {RESTORE_CONTAINER}"
            ),
            Fault::OutOfMemory if server.crashing => {
                format!("raise {group}.resources.limits.memory")
            }
            Fault::OutOfMemory => "raise the memory limit of that container".to_owned(),
            Fault::Killed => format!(
                "it is started again; if it is killed again, see its events: kubectl describe pod {pod} -n \
                 {namespace}"
            ),
            Fault::Unschedulable => {
                server.cordon_advice().to_owned() + &self.scheduling_remedy(server)
            }
        }
    }

    fn scheduling_remedy(&self, server: &ServerPod) -> String {
        let mut voters = self.observed.voters.iter();
        let Some((id, _)) = voters.find(|(_, voter)| voter.pod == server.pod) else {
            return "if its zone is down or has no nodes, remove it from observers.zones; otherwise free resources on the nodes, or change observers.resources, observers.template".to_owned();
        };
        if let Some(unbound) = classes::unbound(self.ensemble, self.observed, self.now) {
            return unbound.message;
        }
        // The scheduler's messages for a volume node affinity conflict: from Kubernetes 1.33 on, and in earlier versions.
        let marks = ["PersistentVolume's node affinity", "volume node affinity"];
        let problem = server.problem.as_deref().unwrap_or_default();
        if !marks.iter().any(|mark| problem.contains(mark)) {
            return "free resources on the nodes, or change voters.resources, voters.template, voters.spread".to_owned();
        }
        let remedy =
            "its volume ties it to a node or zone that is unavailable or full; make room there";
        let command = self.ensemble.claim_deletion_command(&server.pod);
        if !self.ensemble.formation.complete {
            return format!(
                "{remedy}, or, if the volume has never had data, correct voters.storage.storageClassName and then run {command}"
            );
        }
        let others = self.quorum.members().voters.iter();
        if !startup::is_redundant(self.observed, self.quorum, *id)
            || startup::check_volumes_last(self.ensemble, self.observed, others).is_err()
        {
            return format!("{remedy}, and keep the volume, whose data may be needed");
        }
        let condition = match self.ensemble.spread {
            Spread::Required => " and if voters.spread allows another node",
            Spread::Preferred => "",
        };
        format!("{remedy}, or, as a quorum has the data{condition}, give the volume up: {command}")
    }
}
