//! Computes `SiteFaultTolerant` and `VotesMovable`, and the parts of the other conditions that only a site has.

use std::collections::BTreeMap;

use quorate_crd::Reason;
use quorate_crd::{EXTERNAL_SITE, SiteRole, SiteSummary, condition_type};

use super::{ConditionInputs, counted, join_truncated};
use crate::ensemble::condition::Condition;
use crate::ensemble::condition::ConditionStatus::{False, True, Unknown};
use crate::ensemble::condition::Finding;
use crate::ensemble::plan::site::describe_state;
use crate::ensemble::plan::{PROGRESS_DEADLINE_S, Wait, serves};

impl ConditionInputs<'_> {
    /// Returns the two conditions of a site; none without `spec.site`.
    pub(super) fn site_conditions(&self) -> Vec<Condition> {
        let Some(site) = self.site else {
            return Vec::new();
        };
        let movable = site.movable.clone();
        let movable = movable.map(|message| Finding::new(Reason::Movable, message));
        let movable = Condition::of(condition_type::VOTES_MOVABLE, movable);
        vec![self.site_fault_tolerant(&site.plan.status.sites), movable]
    }

    /// Computes `SiteFaultTolerant`. The external members count as one site.
    fn site_fault_tolerant(&self, sites: &[SiteSummary]) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::SITE_FAULT_TOLERANT, status, reason, message)
        };
        if self.quorum.leader().is_none() {
            let message = "this site sees no leader with a quorum".to_owned();
            return condition(Unknown, Reason::NoLeader, message);
        }
        let (voters, needed) = (
            &self.quorum.members().voters,
            self.quorum.members().quorum(),
        );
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
                return condition(False, Reason::SiteHoldsQuorum, message);
            }
        }
        let unreliable = self.unreliable_voters();
        let is_decisive = |site: &&SiteSummary| {
            let outside = voters.difference(&unreliable).filter(|id| !has(site, id));
            outside.count() < needed
        };
        if let Some(site) = sites.iter().find(is_decisive) {
            let risk = format!("the loss of {} would cost the quorum", name(site));
            let Finding { reason, message } =
                self.until_in_sync(&risk, &unreliable, Reason::VoterOutOfSync);
            return condition(False, reason, message);
        }
        let message = "any one site may fail without the loss of the quorum".to_owned();
        condition(True, Reason::SpreadOverSites, message)
    }

    /// Reports that the quorum does not depend on a site, because it has no votes.
    pub(super) fn without_votes(&self) -> Option<Finding> {
        let message = "this site has no votes, so the quorum does not depend on its servers";
        let has_none = self.site.is_some() && self.own_voters().is_empty();
        has_none.then(|| Finding::new(Reason::NoVotes, message))
    }

    /// Explains why a site cannot tell whether there is a quorum, if that is the case.
    pub(super) fn quorum_unseen(&self) -> Option<String> {
        self.site?;
        let (members, survey) = (self.quorum.members(), &self.observed.site);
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

    /// Reports a voter elsewhere that does not follow the leader. A restart under the lease is expected,
    /// unless votes have been immovable for longer than a restart may take.
    pub(super) fn remote_outage(&self) -> Option<Finding> {
        let mut absent = self.absent_elsewhere();
        absent.retain(|id, _| !self.quorum.lags(*id));
        let since = self.ensemble.site.as_ref()?.immovable_since;
        if let Some(id) = self.site?.restarting
            && !self.is_older(since, PROGRESS_DEADLINE_S)
        {
            absent.remove(&id);
        }
        (!absent.is_empty()).then(|| {
            let message = join_truncated(absent.into_values().collect());
            Finding::new(Reason::RemoteVotersUnavailable, message)
        })
    }

    /// Describes the step that the rules for sites hold back, with the reason.
    pub(super) fn withheld_step(&self) -> Option<Finding> {
        let (step, wait) = self.site?.withheld.as_ref()?;
        let message = format!("the next step is {}; {wait}", step.text());
        Some(Finding::new(Reason::WaitingForSites, message))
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
