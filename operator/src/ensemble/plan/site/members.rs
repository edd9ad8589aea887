//! Proposes the steps that only a site takes: it removes the voters of sites that are gone, corrects the addresses of
//! its own voters, changes the roles of external servers, and moves the leadership to the preferred site.

use std::collections::BTreeSet;

use quorate_crd::{ExternalRole, SITE_ID_COUNT};

use super::SiteView;
use super::votes::VoteMove;
use crate::ensemble::build::server_line;
use crate::ensemble::observe::site::{misaddressed_voters, pending_external_servers};
use crate::ensemble::plan::directory::OtherSite;
use crate::ensemble::plan::health::check_member_stable;
use crate::ensemble::plan::quorum::learner_of;
use crate::ensemble::plan::reports::report_of;
use crate::ensemble::plan::scale::{check_removal, reconfig_target};
use crate::ensemble::plan::vote_policy::{check_floor, next_to_leave};
use crate::ensemble::plan::{MemberChange, Rollout, Step, TargetServer, Wait};

/// The steps that the rules for sites propose.
#[derive(Debug, Default)]
pub(in crate::ensemble::plan) struct Proposals {
    /// The removal of a voter of a site that is gone.
    pub(in crate::ensemble::plan) removal: Option<Step>,
    pub(in crate::ensemble::plan) readdress: Option<Step>,
    /// The change of an external server's role, or the reconfiguration that tests the external servers.
    pub(in crate::ensemble::plan) external: Option<Step>,
    pub(in crate::ensemble::plan) transfer: Option<Step>,
    /// Describes the first change that the spec asks for and that is not made yet.
    pub(in crate::ensemble::plan) pending: Option<String>,
}

/// A change that the spec asks for.
struct Wanted {
    description: String,
    step: Result<Step, Wait>,
}

impl SiteView<'_> {
    pub(in crate::ensemble::plan) fn proposals(&self, rollout: &Rollout) -> Proposals {
        if self.quorum.leader().is_none() {
            return Proposals::default();
        }
        let wanted = [
            self.remove_site(),
            self.readdress(rollout),
            self.change_external(),
        ];
        let pending = wanted
            .iter()
            .flatten()
            .next()
            .map(|wanted| match &wanted.step {
                Ok(step) => step.text(),
                Err(wait) => format!("{}; {wait}", wanted.description),
            });
        let [removal, readdress, external] = wanted.map(|wanted| wanted?.step.ok());
        Proposals {
            removal,
            readdress,
            external: self.probe().or(external),
            transfer: self.transfer(),
            pending,
        }
    }

    fn change(&self, id: u8, change: MemberChange, line: Option<String>) -> Result<Step, Wait> {
        Ok(Step::ChangeMember {
            via: reconfig_target(self.ensemble, self.observed, self.quorum)?,
            from: self.quorum.members().version,
            server_id: id,
            line,
            change,
            name: self.name_of(id),
        })
    }

    /// Checks that the member `id` may lose its vote, if it has one.
    fn check_leaving(&self, id: u8) -> Result<(), Wait> {
        let leaving = self.quorum.members().voters.contains(&id).then_some(id);
        self.check_move(&VoteMove {
            leaving,
            ..VoteMove::default()
        })?;
        leaving.map_or(Ok(()), |id| {
            check_removal(self.ensemble, self.observed, self.quorum, id)
        })
    }

    /// Iterates over the sites in `removedSites` that still have a record.
    pub(super) fn removed_sites(&self) -> impl Iterator<Item = &OtherSite> {
        let others = self.directory.others().iter();
        others.filter(|other| self.site.removed_sites.contains(&other.name))
    }

    /// Finds a server of `site` that answers or is connected to the leader.
    pub(super) fn live_server(&self, site: &OtherSite) -> Option<u8> {
        let (observed, quorum) = (self.observed, self.quorum);
        let mut ids = site
            .ids
            .iter()
            .copied()
            .filter(|id| !self.ensemble.manages(*id));
        ids.find(|id| {
            report_of(observed, *id).is_some() || learner_of(observed, quorum, *id).is_some()
        })
    }

    fn remove_site(&self) -> Option<Wanted> {
        let site = self
            .removed_sites()
            .min_by_key(|site| self.live_server(site).is_some())?;
        let mut voters = &site.ids & &self.quorum.members().voters;
        voters.retain(|id| !self.ensemble.manages(*id));
        let step = match (self.live_server(site), voters.last()) {
            (Some(id), _) => Err(Wait::VoteBlocked(format!(
                "{} still runs; stop that site, or remove its name from spec.site.removedSites",
                self.name_of(id)
            ))),
            (None, Some(id)) => (self.check_leaving(*id))
                .and_then(|()| self.change(*id, MemberChange::Remove, None)),
            (None, None) => Err(Wait::VoteBlocked("only its record is left".to_owned())),
        };
        let description = format!("site {} is to be removed", site.name);
        Some(Wanted { description, step })
    }

    /// The rollout goes first, because it gives the servers the certificates for their new names.
    fn readdress(&self, rollout: &Rollout) -> Option<Wanted> {
        let misaddressed = misaddressed_voters(self.ensemble, self.quorum.members());
        let id = next_to_leave(self.quorum, &misaddressed)?;
        let change = VoteMove {
            misaddressed,
            ..VoteMove::default()
        };
        let lists_client = self.quorum.members().line_of(id)?.has_client_port();
        let step = || {
            if *rollout != Rollout::Done {
                return Err(Wait::RolloutDone);
            }
            self.check_move(&change)?;
            self.change(
                id,
                MemberChange::Readdress,
                Some(server_line(self.ensemble, id, lists_client)),
            )
        };
        Some(Wanted {
            description: format!("the config has another host for {}", self.name_of(id)),
            step: step(),
        })
    }

    fn probe(&self) -> Option<Step> {
        // The last id of the site's range never votes, and `conflicts.rs` has checked that no member has it.
        let unused = self.ensemble.first_id() + (SITE_ID_COUNT - 1);
        let is_due = self.needs_probe() && self.check_may_reconfigure().is_ok();
        self.change(unused, MemberChange::Probe, None)
            .ok()
            .filter(|_| is_due)
    }

    /// Picks the first external server whose role can change now, in the order of `next_to_leave`.
    fn change_external(&self) -> Option<Wanted> {
        let (ids, role) = self.site.external_servers.as_ref()?;
        let mut pending = pending_external_servers(self.ensemble, self.quorum.members());
        let change = match role {
            ExternalRole::Voter => MemberChange::Promote,
            ExternalRole::Observer => MemberChange::Demote,
            ExternalRole::Removed => MemberChange::Remove,
        };
        let mut first = None;
        while let Some(id) = next_to_leave(self.quorum, &pending) {
            pending.remove(&id);
            let wanted = Wanted {
                description: format!("{} is to have the role {role:?}", self.name_of(id)),
                step: self.external_step(id, change, ids),
            };
            if wanted.step.is_ok() {
                return Some(wanted);
            }
            first = first.or(Some(wanted));
        }
        first
    }

    fn external_step(
        &self,
        id: u8,
        change: MemberChange,
        listed: &BTreeSet<u8>,
    ) -> Result<Step, Wait> {
        let blocked = |why: &str| Err(Wait::VoteBlocked(why.to_owned()));
        if !self.directory.is_external(id) {
            return blocked("it belongs to a site; remove its id from spec.site.externalServers");
        }
        let Some(line) = self.quorum.members().line_of(id) else {
            return blocked("it is not a member; remove its id from spec.site.externalServers");
        };
        if change == MemberChange::Promote {
            self.check_move(&VoteMove {
                joining: [id].into(),
                ..VoteMove::default()
            })?;
        } else {
            check_floor(self.ensemble, &self.directory, self.quorum, listed)?;
            self.check_leaving(id)?;
        }
        if change == MemberChange::Remove {
            return self.change(id, change, None);
        }
        if !line.has_client_port() {
            return blocked(
                "its server line has no client port; add the line again with one, using reconfig -add",
            );
        }
        self.change(
            id,
            change,
            Some(line.with_vote(change == MemberChange::Promote)),
        )
    }

    /// Transfers the leadership from an own server to a stable voter of a site that prefers to have it.
    fn transfer(&self) -> Option<Step> {
        let (ensemble, observed, quorum) = (self.ensemble, self.observed, self.quorum);
        let is_stable =
            |id: &u8| check_member_stable(ensemble, observed, quorum, *id, self.now).is_ok();
        let leader = quorum
            .leader()
            .filter(|id| ensemble.manages(*id) && is_stable(id))?;
        if self.site.prefer_leader || self.check_may_reconfigure().is_err() {
            return None;
        }
        let is_preferred = |id: &u8| {
            let site = self.directory.site_of(*id);
            site.is_some_and(|site| site.prefer_leader && site.votes)
        };
        let mut voters = quorum.synced_voters().iter().copied();
        let target = voters.find(|id| is_preferred(id) && is_stable(id))?;
        Some(Step::TransferLeadership {
            leader: TargetServer::of(observed, leader)?,
            target,
            name: self.name_of(target),
        })
    }
}
