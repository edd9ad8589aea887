//! Builds `status.site`. It holds no number that changes in a steady state.

use std::collections::BTreeMap;

use quorate_crd::{EXTERNAL_SITE, SiteServer, SiteServerState, SiteStatus, SiteSummary};

use super::SiteView;
use crate::ensemble::observe::SurveyedState;
use crate::ensemble::plan::health::follows_leader;
use crate::ensemble::plan::reports::report_of;
use crate::ensemble::plan::vote_policy::is_fenced;
use crate::members::printable;

/// The message for a server elsewhere while this site cannot make a survey.
const NOT_SURVEYED: &str = "last known entry: no server of this site can query the other members";

/// Describes a server that is not in sync, as the predicate of a sentence.
pub(in crate::ensemble::plan) fn describe_state(server: &SiteServer) -> Option<String> {
    let state = match server.state {
        SiteServerState::InSync => return None,
        SiteServerState::Lagging => "is far behind the leader",
        SiteServerState::NotServing => "does not follow the leader",
        SiteServerState::Unreachable => "does not answer",
    };
    Some(match &server.message {
        Some(why) => format!("{state}: {why}"),
        None => state.to_owned(),
    })
}

impl SiteView<'_> {
    /// Lists the sites by name, and then the external members. This site has `replicas` servers.
    pub(super) fn summary(&self, replicas: u8) -> SiteStatus {
        let own = self.ensemble.site_record(replicas).servers;
        let is_own = |id: u8| self.ensemble.manages(id);
        let mut sites =
            vec![self.site_summary(&self.site.name, self.site.prefer_leader, own, is_own)];
        for other in self.directory.others() {
            let has = |id: u8| other.ids.contains(&id);
            sites.push(self.site_summary(
                &other.name,
                other.prefer_leader,
                other.servers.clone(),
                has,
            ));
        }
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        let has_no_site = |id: u8| !is_own(id) && self.directory.site_of(id).is_none();
        let external = self.site_summary(EXTERNAL_SITE, false, BTreeMap::new(), has_no_site);
        sites.extend((!external.servers.is_empty()).then_some(external));
        SiteStatus {
            name: self.site.name.clone(),
            fenced: is_fenced(self.ensemble, self.quorum),
            sites,
            lease_holder: self.active_lease().map(|lease| lease.site.clone()),
        }
    }

    /// Summarizes the servers in `hosts`, and the members of the config for which `has` is true.
    fn site_summary(
        &self,
        name: &str,
        prefer_leader: bool,
        mut hosts: BTreeMap<u8, String>,
        has: impl Fn(u8) -> bool,
    ) -> SiteSummary {
        let lines = self
            .quorum
            .members()
            .server_lines()
            .filter(|line| has(line.id));
        hosts.extend(lines.map(|line| (line.id, line.host().to_owned())));
        let server = |(id, host): (u8, String)| {
            let (state, message) = self.state_of(id);
            SiteServer {
                server_id: id,
                host,
                voter: self.quorum.members().voters.contains(&id),
                leader: self.quorum.leader() == Some(id),
                state,
                message,
            }
        };
        SiteSummary {
            name: name.to_owned(),
            prefer_leader,
            servers: hosts.into_iter().map(server).collect(),
        }
    }

    fn state_of(&self, id: u8) -> (SiteServerState, Option<String>) {
        let (observed, quorum) = (self.observed, self.quorum);
        let Some(report) = report_of(observed, id) else {
            let why = match observed.site.remote.get(&id).map(|server| &server.state) {
                Some(SurveyedState::Silent(why)) => Some(why.clone()),
                _ if self.ensemble.manages(id) || observed.site.surveyor.is_some() => None,
                _ => Some(NOT_SURVEYED.to_owned()),
            };
            return (SiteServerState::Unreachable, why);
        };
        let has_other_leader = quorum.leader().is_some() && !follows_leader(observed, quorum, id);
        if !report.serving || has_other_leader {
            let blocker = report.blocker.as_ref();
            let blocker = blocker.map(|blocker| format!("it has the blocker {}", blocker.reason));
            let why = blocker.as_ref().or(report.peer_failure.as_ref());
            return (SiteServerState::NotServing, why.map(|why| printable(why)));
        }
        match quorum.lags(id) {
            true => (SiteServerState::Lagging, None),
            false => (SiteServerState::InSync, None),
        }
    }
}
