//! Computes `SiteFaultTolerant` and `VotesMovable`, and the parts of the other conditions that only a site has.

use std::collections::BTreeMap;

use quorate_crd::{EXTERNAL_SITE, SiteRole, SiteSummary, condition_type};

use super::{ConditionInputs, counted, join_truncated};
use crate::ensemble::condition::Condition;
use crate::ensemble::condition::ConditionStatus::{self, False, True, Unknown};
use crate::ensemble::plan::site::describe_state;
use crate::ensemble::plan::vote_policy::Blocker;
use crate::ensemble::plan::{PROGRESS_DEADLINE_S, Wait, serves};

fn degraded(Blocker { reason, message }: &Blocker) -> Condition {
    Condition::new(condition_type::DEGRADED, True, reason, message)
}

impl ConditionInputs<'_> {
    /// Returns the two conditions of a site; none without `spec.site`.
    pub(super) fn site_conditions(&self) -> Vec<Condition> {
        let Some(site) = self.site else {
            return Vec::new();
        };
        let kind = condition_type::VOTES_MOVABLE;
        let movable = match &site.movable {
            Ok(message) => Condition::new(kind, True, "Movable", *message),
            Err(blocker) => Condition::new(kind, False, blocker.reason, &blocker.message),
        };
        vec![self.site_fault_tolerant(&site.plan.status.sites), movable]
    }

    /// Computes `SiteFaultTolerant`. The external members count as one site.
    fn site_fault_tolerant(&self, sites: &[SiteSummary]) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::SITE_FAULT_TOLERANT, status, reason, message)
        };
        if self.quorum.leader.is_none() {
            let message = "this site sees no leader with a quorum".to_owned();
            return condition(Unknown, "NoLeader", message);
        }
        let (voters, needed) = (&self.quorum.members.voters, self.quorum.members.quorum());
        let has = |site: &SiteSummary, id: &u8| site.servers.iter().any(|s| s.server_id == *id);
        let name = |site: &SiteSummary| match site.name.as_str() {
            EXTERNAL_SITE => "the external servers".to_owned(),
            name => format!("site {name}"),
        };
        for site in sites {
            let (all, outside) = (
                voters.len(),
                voters.iter().filter(|id| !has(site, id)).count(),
            );
            if outside < needed {
                let message = format!(
                    "the loss of {} leaves {outside} of {all} voters, and a quorum needs {needed}",
                    name(site)
                );
                return condition(False, "SiteHoldsQuorum", message);
            }
        }
        let synced = &self.quorum.synced_voters;
        let is_decisive =
            |site: &&SiteSummary| synced.iter().filter(|id| !has(site, id)).count() < needed;
        if let Some(site) = sites.iter().find(is_decisive) {
            let absent: Vec<String> = self
                .quorum
                .absent()
                .iter()
                .map(|id| self.name_of(*id))
                .collect();
            let message = format!(
                "the loss of {} would cost the quorum until {} follows the leader again",
                name(site),
                absent.join(", ")
            );
            return condition(False, "VoterOutOfSync", message);
        }
        let message = "any one site may fail without the loss of the quorum".to_owned();
        condition(True, "SpreadOverSites", message)
    }

    /// Returns the fault tolerance condition `kind` for a site that has no votes.
    pub(super) fn without_votes(&self, kind: &'static str) -> Option<Condition> {
        let message = "this site has no votes, so the quorum does not depend on its servers";
        let has_none = self.site.is_some() && self.own_voters().is_empty();
        has_none.then(|| Condition::new(kind, True, "NoVotes", message))
    }

    /// Explains why a site cannot tell whether there is a quorum, if that is the case.
    pub(super) fn quorum_unseen(&self) -> Option<String> {
        self.site?;
        let (members, survey) = (&self.quorum.members, &self.observed.site);
        if let Some(pod) = self.observed.voters.values().find(|pod| serves(pod)) {
            let why = match survey.surveyor {
                Some(_) => join_truncated(self.absent_elsewhere().into_values().collect()),
                None => Wait::Survey(survey.problems.clone()).to_string(),
            };
            let message = format!(
                "{} serves clients, but its leader is not confirmed",
                pod.pod
            );
            return Some(if why.is_empty() {
                message
            } else {
                format!("{message}; {why}")
            });
        }
        // The voters elsewhere, and the ready pods that the operator cannot reach, may form a quorum.
        let may_serve = |id: &&u8| match self.observed.voters.get(id) {
            Some(pod) => pod.report.is_none() && pod.ready_since.is_some(),
            None => !self.ensemble.manages(**id),
        };
        let is_possible = members.voters.iter().filter(may_serve).count() >= members.quorum();
        (survey.surveyor.is_none() && is_possible).then(|| {
            format!(
                "{}; {}",
                Wait::Survey(survey.problems.clone()),
                self.unhealthy_message()
            )
        })
    }

    /// Describes each voter outside this site that is not in sync, by id.
    pub(super) fn absent_elsewhere(&self) -> BTreeMap<u8, String> {
        let sites = self.site.iter().flat_map(|site| &site.plan.status.sites);
        let voters = sites
            .flat_map(|site| &site.servers)
            .filter(|server| server.voter);
        voters
            .filter(|server| {
                self.observed.site.surveyor.is_some() && !self.ensemble.manages(server.server_id)
            })
            .filter_map(|server| {
                let state = describe_state(server)?;
                Some((
                    server.server_id,
                    format!("{} {state}", self.name_of(server.server_id)),
                ))
            })
            .collect()
    }

    /// Returns a true `Degraded` condition if the site has a conflict with another one, or is fenced.
    pub(super) fn site_fault(&self) -> Option<Condition> {
        Some(degraded(self.site?.fault.as_ref()?))
    }

    /// Returns a true `Degraded` condition if two sides of a fork serve clients, or this site gives way to another one.
    pub(super) fn fork_fault(&self) -> Option<Condition> {
        let site = self.site?;
        Some(degraded(
            site.split_brain.as_ref().or(site.standstill.as_ref())?,
        ))
    }

    /// Returns a false condition `kind` if the site has no leader because of another side of a fork.
    pub(super) fn standstill(&self, kind: &'static str) -> Option<Condition> {
        let Blocker { reason, message } = self.site?.standstill.as_ref()?;
        (self.quorum.leader.is_none()).then(|| Condition::new(kind, False, reason, message))
    }

    /// Returns a true `Degraded` condition if a voter elsewhere is not in sync. A restart under the lease is expected,
    /// unless votes have been immovable for longer than a restart may take.
    pub(super) fn remote_outage(&self) -> Option<Condition> {
        let mut absent = self.absent_elsewhere();
        let since = self.ensemble.site.as_ref()?.immovable_since;
        if let Some(id) = self.site?.restarting
            && !self.is_older(since, PROGRESS_DEADLINE_S)
        {
            absent.remove(&id);
        }
        (!absent.is_empty()).then(|| {
            let message = join_truncated(absent.into_values().collect());
            Condition::new(
                condition_type::DEGRADED,
                True,
                "RemoteVotersUnavailable",
                message,
            )
        })
    }

    /// Returns the `Ready` or `Progressing` condition while the ensemble does not match `spec.site`.
    pub(super) fn site_change(&self, kind: &'static str) -> Option<Condition> {
        let site = self.site?;
        if let Some(Blocker { reason, message }) = &site.fault {
            return Some(Condition::new(kind, False, reason, message));
        }
        let status = ConditionStatus::from(kind == condition_type::PROGRESSING);
        Some(Condition::new(
            kind,
            status,
            "ChangingMembers",
            site.pending.as_ref()?,
        ))
    }

    /// Describes the step that the rules for sites hold back, with the reason.
    pub(super) fn withheld_step(&self) -> Option<String> {
        let (step, wait) = self.site?.withheld.as_ref()?;
        Some(format!("the next step is {}; {wait}", step.text()))
    }

    /// Compares the site's votes and pods with the spec.
    pub(super) fn site_scaling_message(&self) -> Option<String> {
        let wanted = usize::from(self.ensemble.replicas);
        let votes = match self.ensemble.site.as_ref()?.role {
            SiteRole::Voter => wanted,
            SiteRole::Standby => 0,
        };
        Some(format!(
            "this site has {} and {}, and the spec wants {wanted} and {votes}",
            counted(self.observed.voters.len(), "server"),
            counted(self.own_voters().len(), "vote"),
        ))
    }
}
