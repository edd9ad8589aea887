//! Computes the status conditions while a migration is in progress.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::condition_type::{
    NODE_FAULT_TOLERANT, PROGRESSING, QUORUM_AVAILABLE, READY, ZONE_FAULT_TOLERANT,
};
use quorate_crd::{MigrationStage, MigrationState, Operation, Reason, operation_type};

use super::voters::MigrationVoters;
use crate::ensemble::certificates;
use crate::ensemble::condition::ConditionStatus::{False, True, Unknown};
use crate::ensemble::condition::{Condition, Finding};
use crate::ensemble::plan::safeguards::{Decision, Safeguards};
use crate::ensemble::plan::{
    Quorum, START_GRACE_S, Stop, Wait, classes, conditions, seconds_since, serves,
};

/// The planner's results, from which the conditions are computed.
pub(super) struct Report<'a> {
    pub(super) voters: &'a MigrationVoters<'a>,
    pub(super) quorum: &'a Quorum,
    pub(super) state: MigrationState,
    /// The reason why no vote moves now.
    pub(super) wait: Option<Wait>,
    pub(super) stop: Stop,
    pub(super) safeguards: &'a Safeguards<'a>,
    pub(super) decision: &'a Decision,
    pub(super) now: Timestamp,
}

impl Report<'_> {
    /// Returns the status conditions and the current operation.
    pub(super) fn conditions(&self) -> (Vec<Condition>, Option<Operation>) {
        let progressing = self.safeguards.progressing(self.decision);
        let progressing = progressing.unwrap_or_else(|| Condition::of(PROGRESSING, self.awaited()));
        // Report the operation `Forming` until all votes have moved. As in a bootstrap, the new servers have no quorum of
        // their own, and alerts must not expect one.
        let operation = (self.state != MigrationState::Switched).then(|| Operation {
            kind: operation_type::FORMING.to_owned(),
            step: progressing.message.clone(),
            started_at: None,
        });
        let unchecked = |kind| {
            let message = "the placement is not checked before the migration is finished";
            Finding::new(Reason::Migrating, message).condition(kind, Unknown)
        };
        let quorum = self.quorum_available();
        let degraded = self.safeguards.degraded(self.problem(&quorum));
        let always = [
            Condition::of(READY, self.ready(&progressing, &quorum)),
            quorum,
            progressing,
            degraded,
            (self.safeguards).disruption_safe(self.spare_voter(), &self.decision.pins),
            unchecked(NODE_FAULT_TOLERANT),
            unchecked(ZONE_FAULT_TOLERANT),
        ];
        let seen = self.voters.observed.certificates.as_ref();
        let certificates = certificates::condition(self.voters.ensemble, seen, self.now);
        (always.into_iter().chain(certificates).collect(), operation)
    }

    fn state_reason(&self) -> Reason {
        match self.state {
            MigrationState::Following => Reason::Following,
            MigrationState::Switching => Reason::Switching,
            MigrationState::Switched => Reason::Switched,
            MigrationState::RollingBack => Reason::RollingBack,
            MigrationState::Finishing => Reason::Finishing,
            MigrationState::Finished => Reason::Finished,
        }
    }

    /// Returns the name of the pod that has the vote `id`.
    fn voter_pod(&self, id: u8) -> String {
        match self.voters.new_votes(id) {
            true => self.voters.ensemble.pod_of(id),
            false => self.voters.spec.pod_of(id),
        }
    }

    fn new_server_problems(&self) -> String {
        let ids = self.voters.ids.iter();
        Vec::from_iter(ids.filter_map(|id| self.voters.new_server_problem(*id))).join("; ")
    }

    fn ready(&self, progressing: &Condition, quorum: &Condition) -> Result<Finding, Finding> {
        let problems = self.new_server_problems();
        let mut pods = self.voters.observed.voters.values();
        if progressing.status == True {
            Err(Finding::new(self.state_reason(), &progressing.message))
        } else if let Some(refusal) = &self.safeguards.spec_refusal {
            Err(refusal.clone())
        } else if !problems.is_empty() {
            Err(Finding::new(Reason::VotersNotServing, problems))
        } else if quorum.status != True {
            Err(quorum.finding())
        } else if let Some(pod) = pods.find(|pod| pod.ready_since.is_none()) {
            let message = format!("waiting for the readiness probe of {}", pod.pod);
            Err(Finding::new(Reason::VotersNotReady, message))
        } else {
            let state = (self.voters.ensemble, self.quorum, self.now);
            let lag = conditions::lagging_voters(state, &self.voters.ids, |id| self.voter_pod(id));
            lag.map_or_else(|| Ok(progressing.finding()), Err)
        }
    }

    fn quorum_available(&self) -> Condition {
        let voters = self.voters;
        let Some(id) = voters.leader() else {
            let absent = voters.voter_problems().join("; ");
            let old = voters.observed.old.pods.values();
            let silent = old.filter(|pod| pod.ready_since.is_some() && pod.report.is_none());
            if silent.count() * 2 > voters.ids.len() {
                return Condition::new(
                    QUORUM_AVAILABLE,
                    Unknown,
                    Reason::MembersUnreachable,
                    absent,
                );
            }
            let message = format!("no server has a leader; {absent}");
            return Condition::new(QUORUM_AVAILABLE, False, Reason::NoLeader, message);
        };
        let message = format!("{} is the leader, with a quorum", self.voter_pod(id));
        Condition::new(QUORUM_AVAILABLE, True, Reason::QuorumHealthy, message)
    }

    /// Returns what the operator waits for. The error names the command with which the user continues.
    fn awaited(&self) -> Result<Finding, Finding> {
        let (name, set) = (&self.voters.ensemble.name, &self.voters.spec.set);
        let finding = |message: String| Finding::new(self.state_reason(), message);
        match (&self.wait, self.state) {
            (Some(wait), _) => Ok(finding(wait.to_string())),
            (None, MigrationState::Following) => Err(finding(format!(
                "the new servers follow {set} without a vote; to switch, run kubectl quorate migrate {name}"
            ))),
            (None, MigrationState::Switched) => Err(finding(format!(
                "the new servers have all votes; run kubectl quorate migrate {name} with --finish, or with --back"
            ))),
            (None, _) => Ok(finding(self.voters.voter_problems().join("; "))),
        }
    }

    /// Returns the problem to solve first.
    fn problem(&self, quorum: &Condition) -> Option<Finding> {
        let (voters, observed) = (self.voters, self.voters.observed);
        let mut ids = voters.ids.iter().copied();
        if let Some(id) = ids.find(|id| voters.new_votes(*id) && voters.old_runs(*id)) {
            let message = format!(
                "{} was started although {} has its vote; pause whatever manages StatefulSet {}",
                voters.spec.pod_of(id),
                voters.ensemble.pod_of(id),
                voters.spec.set
            );
            return Some(Finding::new(Reason::OldServerRunning, message));
        }
        let outage = match quorum.status {
            True => None,
            False => Some(Finding::new(Reason::QuorumLost, &quorum.message)),
            Unknown => Some(quorum.finding()),
        };
        conditions::history_conflict(voters.ensemble, observed)
            .or_else(|| self.safeguards.restart_obstacle.clone())
            .or_else(|| conditions::duplicate_id(observed))
            .or_else(|| self.safeguards.spec_refusal.clone())
            .or(outage)
            .or_else(|| self.blocked())
            .or_else(|| classes::unbound(voters.ensemble, observed, self.now))
            .or_else(|| self.failing_pod())
            .or_else(|| {
                let state = (voters.ensemble, self.quorum, self.now);
                conditions::lasting_lag(state, |id| self.voter_pod(id))
            })
            .or_else(|| self.stop.obstacle())
    }

    fn blocked(&self) -> Option<Finding> {
        let voters = self.voters;
        let switches = voters.stage() != MigrationStage::Follow;
        let mut obstacles = Vec::new();
        if switches || !voters.moved.is_empty() {
            obstacles.extend(voters.obstacles());
        }
        if switches {
            obstacles.extend(voters.risks());
        }
        obstacles.extend(voters.unfit());
        (!obstacles.is_empty())
            .then(|| Finding::new(Reason::MigrationBlocked, obstacles.join("; ")))
    }

    fn failing_pod(&self) -> Option<Finding> {
        let pods = || self.voters.observed.voters.values();
        let is_late = |since: Timestamp| seconds_since(since, self.now) > START_GRACE_S;
        let reason = if pods().any(|pod| pod.crashing) {
            Reason::VoterCrashing
        } else {
            pods().find(|pod| !serves(pod) && pod.unready_since.is_some_and(is_late))?;
            Reason::VotersUnavailable
        };
        Some(Finding::new(reason, self.new_server_problems()))
    }

    fn spare_voter(&self) -> Result<Finding, Finding> {
        let (voters, absent) = (self.voters, self.voters.voter_problems());
        if !voters.moved.is_empty() && voters.moved != voters.ids {
            let message = "votes are moving, and the disruption budgets of the old and the new pods each count only some";
            Err(Finding::new(Reason::Migrating, message))
        } else if absent.is_empty() {
            let message = "one voter may stop without the loss of the quorum";
            Ok(Finding::new(Reason::OneVoterMayLeave, message))
        } else {
            Err(Finding::new(Reason::NoVoterMayLeave, absent.join("; ")))
        }
    }
}
