//! The evidence that a change of the membership needs in a site. The condition `VotesMovable` shows the same checks.

use std::collections::BTreeSet;

use quorate_crd::Reason;
use quorate_crd::SiteRole;

use super::SiteView;
use crate::ensemble::condition::Finding;
use crate::ensemble::membership::ServerLine;
use crate::ensemble::observe::site::misaddressed_voters;
use crate::ensemble::plan::health::{check_member_stable, follows_leader};
use crate::ensemble::plan::reports::{external_version, is_unsigned, report_of};
use crate::ensemble::plan::scale::ScalePlan;
use crate::ensemble::plan::vote_policy::{check_floor, is_fenced};
use crate::ensemble::plan::wording::join_truncated;
use crate::ensemble::plan::{Step, Wait, replace};

/// The members that one reconfiguration concerns.
#[derive(Clone, Debug, Default)]
pub(super) struct VoteMove {
    /// The servers that get a vote.
    pub(super) joining: BTreeSet<u8>,
    /// The voter that loses its vote.
    pub(super) leaving: Option<u8>,
    /// Own voters whose present address need not be reachable from other sites, because it is being changed.
    pub(super) misaddressed: BTreeSet<u8>,
}

impl SiteView<'_> {
    /// Withdraws the change of the site's own votes in `scale` unless there is evidence that it is safe.
    pub(in crate::ensemble::plan) fn check_scaling(&self, scale: &mut ScalePlan) {
        let Some((joining, leaving)) = scale.step.as_ref().map(Step::moved_votes) else {
            return;
        };
        let change = VoteMove {
            joining: joining.into_iter().collect(),
            leaving,
            ..VoteMove::default()
        };
        if let Err(blocker) = self.check_move(&change) {
            scale.hold(blocker.into());
        }
    }

    /// Computes `VotesMovable`, as if all of the site's servers that have no vote were about to get one.
    pub(super) fn check_movable(&self) -> Result<&'static str, Finding> {
        let (ensemble, quorum) = (self.ensemble, self.quorum);
        let unavailable = replace::unavailable_voters(ensemble, self.observed, quorum, self.now);
        let change = VoteMove {
            joining: &replace::wanted(ensemble, &unavailable) - &quorum.members().voters,
            misaddressed: misaddressed_voters(ensemble, quorum.members()),
            ..VoteMove::default()
        };
        self.check_members(&change)?;
        if self.site.role == SiteRole::Standby {
            check_floor(
                ensemble,
                &self.directory,
                quorum,
                &ensemble.own_ids().collect(),
            )?;
        }
        if change.joining.is_empty() && self.observed.site.connections.is_empty() {
            return Ok("all voters are in sync; the peer ports are tested before a vote moves");
        }
        self.check_connections(&change)?;
        Ok("all voters are in sync, and the peer ports are reachable in both directions")
    }

    /// Checks all evidence for `change`. The removal of an absent voter only improves the fault tolerance, so it does
    /// not wait for the other voters.
    pub(super) fn check_move(&self, change: &VoteMove) -> Result<(), Finding> {
        if change.joining.is_empty() && self.absent(change.leaving).is_some() {
            self.check_may_reconfigure()?;
            return self.check_not_static(self.quorum.following());
        }
        self.check_members(change)?;
        self.check_connections(change)
    }

    /// Returns `id` if it is a voter that is not in sync.
    pub(super) fn absent(&self, id: Option<u8>) -> Option<u8> {
        id.filter(|id| self.quorum.out_of_sync().contains(id))
    }

    /// Checks that the site has no conflict and is not fenced.
    pub(super) fn check_no_fault(&self) -> Result<(), Finding> {
        if let Some(conflict) = &self.conflict {
            return Err(Finding::new(Reason::IdConflict, conflict));
        }
        if is_fenced(self.ensemble, self.quorum) {
            let message = "another site was promoted by force, and this site has lost its votes; set spec.site.role \
                           to Standby, and then back to Voter if it should vote again";
            return Err(Finding::new(Reason::Fenced, message));
        }
        Ok(())
    }

    /// Checks the preconditions of every reconfiguration.
    pub(super) fn check_may_reconfigure(&self) -> Result<(), Finding> {
        self.check_no_fault()?;
        self.check_no_wildcard_host()?;
        let survey = &self.observed.site;
        if survey.surveyor.is_none() {
            return Err(Finding::new(
                Reason::Unreachable,
                Wait::Survey(survey.problems.clone()),
            ));
        }
        if self.quorum.leader().is_none() {
            return Err(Finding::new(Reason::NoLeader, Wait::Leader));
        }
        if self.quorum.is_reconfiguring() {
            return Err(Finding::new(Reason::Reconfiguring, Wait::Reconfiguration));
        }
        Ok(())
    }

    /// Checks that no server line has a wildcard host. Static members often have one in their own line, and a
    /// reconfiguration would copy the leader's lines to all servers.
    fn check_no_wildcard_host(&self) -> Result<(), Finding> {
        let mut lines = self.quorum.members().server_lines();
        let Some(line) = lines.find(ServerLine::has_wildcard_host) else {
            return Ok(());
        };
        let message = format!(
            "the line of server {} has the host {}, at which no other server can reach it; give each server its name \
             in its own line, set quorumListenOnAllIPs=true if it cannot listen on that name, and restart it",
            line.id,
            line.host()
        );
        Err(Finding::new(Reason::WildcardAddress, message))
    }

    /// Returns the voters and the joining servers, without a leaving voter that is absent.
    fn involved(&self, change: &VoteMove) -> BTreeSet<u8> {
        let mut ids = &self.quorum.members().voters | &change.joining;
        ids.retain(|id| Some(*id) != self.absent(change.leaving));
        ids
    }

    /// Checks that every server that votes after `change` is stable and has the current config.
    fn check_members(&self, change: &VoteMove) -> Result<(), Finding> {
        self.check_may_reconfigure()?;
        let involved = self.involved(change);
        for id in involved.iter().filter(|id| Some(**id) != change.leaving) {
            self.check_member(*id).map_err(|wait| {
                // A closed port may be the reason why the server is not in sync.
                let failed = self.observed.site.connections.iter();
                let mut failed =
                    failed.filter(|((_, to), failures)| to == id && !failures.is_empty());
                match failed.next() {
                    Some((_, failures)) => Finding::new(
                        Reason::Unreachable,
                        format!("{wait}; {}", failures.join("; ")),
                    ),
                    None if matches!(wait, Wait::Silent(..)) => {
                        Finding::new(Reason::Unreachable, wait)
                    }
                    None if matches!(wait, Wait::Lagging(_)) => {
                        Finding::new(Reason::VoterLagging, wait)
                    }
                    None => Finding::new(Reason::VoterOutOfSync, wait),
                }
            })?;
        }
        self.check_not_static(&involved)
    }

    fn check_member(&self, id: u8) -> Result<(), Wait> {
        let (observed, quorum) = (self.observed, self.quorum);
        check_member_stable(self.ensemble, observed, quorum, id, self.now)?;
        if !follows_leader(observed, quorum, id) {
            return Err(Wait::CaughtUp(self.name_of(id)));
        }
        let report = report_of(observed, id).filter(|_| !is_unsigned(observed, id));
        match report.is_some_and(|report| report.config.version < quorum.members().version) {
            true => Err(Wait::ConfigAt(self.name_of(id))),
            false => Ok(()),
        }
    }

    /// Returns the external servers among `ids` in the order in which they can be restarted: the leader last.
    fn external(&self, ids: &BTreeSet<u8>) -> Vec<u8> {
        let ids = ids.iter().copied();
        let mut ids: Vec<u8> = ids.filter(|id| self.directory.is_external(*id)).collect();
        ids.sort_by_key(|id| self.quorum.leader() == Some(*id));
        ids
    }

    /// Whether only a reconfiguration can show whether the external voters accept one.
    pub(super) fn needs_probe(&self) -> bool {
        let external = self.external(self.quorum.following());
        !external.is_empty()
            && !self.quorum.members().version.is_of_reconfiguration()
            && external
                .iter()
                .all(|id| external_version(self.observed, *id).is_some())
    }

    /// Checks that each external server among `ids` reports the version of the latest reconfiguration. A server with
    /// `reconfigEnabled=false` would keep counting votes by its old config. The message has the user's next step.
    fn check_not_static(&self, ids: &BTreeSet<u8>) -> Result<(), Finding> {
        let (external, members) = (self.external(ids), self.quorum.members());
        let version_of = |id: &u8| external_version(self.observed, *id);
        let lacks_port = |id: &u8| {
            members
                .line_of(*id)
                .is_some_and(|line| !line.has_client_port())
        };
        let ports = match external.iter().any(lacks_port) {
            true => ", append the client port to each server line (such as ;2181)",
            false => "",
        };
        let remedy = format!(
            "add srvr,conf to 4lw.commands.whitelist, set reconfigEnabled=true{ports}, replace 0.0.0.0 as the host of \
             its own server line with its name, restart the server, and wait until it serves again"
        );
        let message = if let Some(id) = external.iter().find(|id| version_of(id).is_none()) {
            format!(
                "{} does not show its config. Next, on that server: {remedy}",
                self.name_of(*id)
            )
        } else if !external.is_empty() && !members.version.is_of_reconfiguration() {
            let names: Vec<String> = external.iter().map(|id| self.name_of(*id)).collect();
            format!(
                "the ensemble has not accepted a reconfiguration yet, so the operator tries one that changes nothing. \
                 ReconfigDisabled means that the leader has reconfigEnabled=false. In that case, on each server that \
                 lacks the setting, in the order {}: {remedy}",
                names.join(", ")
            )
        } else if let Some(id) = external
            .iter()
            .find(|id| version_of(id) != Some(members.version))
        {
            format!(
                "{} does not have the config {}, so it ignores reconfigurations. Next, on that server: {remedy}",
                self.name_of(*id),
                members.version
            )
        } else {
            return Ok(());
        };
        Err(Finding::new(Reason::StaticMembers, message))
    }

    /// Checks that the peer ports between each involved own server and each other involved server have been tested.
    fn check_connections(&self, change: &VoteMove) -> Result<(), Finding> {
        let (involved, survey) = (self.involved(change), &self.observed.site);
        let is_own = |id: &u8| self.ensemble.manages(*id);
        for from in involved.iter().filter(|id| is_own(id)) {
            let is_exempt =
                |to: &u8| to == from || (change.misaddressed.contains(from) && !is_own(to));
            for to in involved.iter().filter(|to| !is_exempt(to)) {
                let pair = || format!("{} and {}", self.name_of(*from), self.name_of(*to));
                let message = match survey.connections.get(&(*from, *to)) {
                    Some(failed) if failed.is_empty() => continue,
                    Some(failed) => format!(
                        "{} cannot connect: {}",
                        pair(),
                        join_truncated(failed.clone())
                    ),
                    None => format!("the peer ports between {} are not tested yet", pair()),
                };
                return Err(Finding::new(Reason::Unreachable, message));
            }
        }
        Ok(())
    }
}
