//! Tells which site a server id belongs to, and names servers in messages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_admin::site::SiteRecord;
use quorate_crd::{EXTERNAL_SITE, SITE_ID_COUNT, SiteSummary};

use crate::ensemble::observe::{Observed, SurveyedState};
use crate::ensemble::validate::ValidatedEnsemble;

impl ValidatedEnsemble {
    /// Whether the member `id` is a server of the voters' StatefulSet. Without `spec.site`, every member is.
    pub(in crate::ensemble) fn manages(&self, id: u8) -> bool {
        self.site.is_none() || self.own_ids().contains(&id)
    }

    /// Returns the replica count at which the voters' StatefulSet has a pod for the server `id`.
    pub(in crate::ensemble) fn replicas_up_to(&self, id: u8) -> u8 {
        id.saturating_sub(self.first_id() - 1)
    }
}

/// Returns all ids that the site with `record` has reserved.
pub(super) fn ids_of(record: &SiteRecord) -> BTreeSet<u8> {
    let range = record.first_id..=record.first_id.saturating_add(SITE_ID_COUNT - 1);
    range.chain(record.other_ids.iter().copied()).collect()
}

/// Another site of the ensemble.
#[derive(Clone, Debug)]
pub(super) struct OtherSite {
    pub(super) name: String,
    /// All ids that the site has reserved.
    pub(super) ids: BTreeSet<u8>,
    /// The host of each server that can vote.
    pub(super) servers: BTreeMap<u8, String>,
    /// Whether the site's servers are meant to vote.
    pub(super) votes: bool,
    pub(super) prefer_leader: bool,
}

impl OtherSite {
    fn from_record(name: &str, record: &SiteRecord) -> Self {
        Self {
            name: name.to_owned(),
            ids: ids_of(record),
            servers: record.servers.clone(),
            votes: record.votes,
            prefer_leader: record.prefer_leader,
        }
    }

    fn from_summary(summary: &SiteSummary) -> Self {
        let servers = || summary.servers.iter();
        Self {
            name: summary.name.clone(),
            ids: servers().map(|server| server.server_id).collect(),
            servers: servers().map(|s| (s.server_id, s.host.clone())).collect(),
            votes: servers().any(|server| server.voter),
            prefer_leader: summary.prefer_leader,
        }
    }
}

/// The other sites, from the registry or else from the last status.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    own_ids: RangeInclusive<u8>,
    others: Vec<OtherSite>,
    /// Ids of the servers that signed their answer. Each belongs to a site, even if that has no record yet.
    signed: BTreeSet<u8>,
}

impl Directory {
    pub(super) fn read(ensemble: &ValidatedEnsemble, observed: &Observed) -> Self {
        let site = ensemble.site.as_ref();
        let mut others: Vec<OtherSite> = match &observed.site.registry {
            Some(found) => {
                let records = found.registry.sites.iter();
                records
                    .map(|(name, record)| OtherSite::from_record(name, record))
                    .collect()
            }
            None => {
                let recorded = site.and_then(|site| site.recorded.as_ref());
                let summaries = recorded.iter().flat_map(|status| &status.sites);
                summaries.map(OtherSite::from_summary).collect()
            }
        };
        others.retain(|other| {
            other.name != EXTERNAL_SITE && site.is_some_and(|own| own.name != other.name)
        });
        let remote = observed.site.remote.iter();
        let signed =
            remote.filter(|(_, server)| matches!(server.state, SurveyedState::Site { .. }));
        Self {
            own_ids: ensemble.own_ids(),
            others,
            signed: signed.map(|(id, _)| *id).collect(),
        }
    }

    pub(super) fn others(&self) -> &[OtherSite] {
        &self.others
    }

    /// Returns the other site that has reserved `id`.
    pub(super) fn site_of(&self, id: u8) -> Option<&OtherSite> {
        self.others.iter().find(|site| site.ids.contains(&id))
    }

    /// Whether the member `id` belongs to no site.
    pub(super) fn is_external(&self, id: u8) -> bool {
        !self.own_ids.contains(&id) && !self.signed.contains(&id) && self.site_of(id).is_none()
    }

    /// Whether `ensemble` is a site whose recorded membership has a member that belongs to no site.
    pub(super) fn has_external(&self, ensemble: &ValidatedEnsemble) -> bool {
        let mut lines = (ensemble.recorded_membership.iter()).flat_map(|m| m.server_lines());
        ensemble.site.is_some() && lines.any(|line| self.is_external(line.id))
    }
}

/// Returns the name of an own server's pod, or the id, host and site of a member elsewhere.
pub(super) fn name_of(ensemble: &ValidatedEnsemble, observed: &Observed, id: u8) -> String {
    if ensemble.manages(id) {
        return ensemble.pod_of(id);
    }
    let directory = Directory::read(ensemble, observed);
    let site = directory.site_of(id);
    let recorded = ensemble.recorded_membership.as_ref();
    let host = (observed
        .site
        .remote
        .get(&id)
        .map(|server| server.host.as_str()))
    .or_else(|| Some(recorded?.line_of(id)?.host()))
    .or_else(|| site?.servers.get(&id).map(String::as_str));
    let site = site.map(|site| format!(" of site {}", site.name));
    let host = host.map(|host| format!(" ({host})"));
    format!(
        "server {id}{}{}",
        site.unwrap_or_default(),
        host.unwrap_or_default()
    )
}
