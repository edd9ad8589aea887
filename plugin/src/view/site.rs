//! The part of a `View` that describes the sites of an ensemble. The plugin cannot reach the servers of other sites, so
//! their state comes from `status.site`.

use quorate_crd::{EXTERNAL_SITE, SITE_ID_COUNT, SiteRole, SiteServer, SiteSummary, ZkEnsemble};
use serde::Serialize;

use crate::text::sanitize;

/// The site that a `ZkEnsemble` is, and the whole ensemble as the operator last saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    /// Name of this site.
    pub name: String,
    /// The role in the spec.
    pub role: SiteRole,
    /// First server id of this site's range.
    pub first_id: i32,
    /// Whether a forced promotion of another site has taken this site's votes.
    pub fenced: bool,
    /// The site whose disruptive step is in progress, if any.
    pub lease_holder: Option<String>,
    /// All sites, including this one.
    pub sites: Vec<SiteSummary>,
}

impl Site {
    /// Reads the site from the spec and status; `None` without `spec.site`.
    #[must_use]
    pub fn of(object: &ZkEnsemble) -> Option<Self> {
        let spec = object.spec.site.as_ref()?;
        let status = object.status.as_ref().and_then(|s| s.site.clone());
        let mut status = status.unwrap_or_default();
        for site in &mut status.sites {
            site.name = sanitize(&site.name);
            for server in &mut site.servers {
                server.host = sanitize(&server.host);
                server.message = server.message.as_deref().map(sanitize);
            }
        }
        Some(Self {
            name: sanitize(&spec.name),
            role: spec.role,
            first_id: spec.first_id,
            fenced: status.fenced,
            lease_holder: status.lease_holder.as_deref().map(sanitize),
            sites: status.sites,
        })
    }

    /// Whether this site's servers are meant to follow without a vote.
    #[must_use]
    pub fn is_standby(&self) -> bool {
        self.role == SiteRole::Standby || self.fenced
    }

    /// Whether `id` is in this site's range of server ids.
    #[must_use]
    pub fn owns(&self, id: u8) -> bool {
        let offset = i32::from(id).saturating_sub(self.first_id);
        (0..i32::from(SITE_ID_COUNT)).contains(&offset)
    }

    /// Returns all sites except this one.
    pub fn other_sites(&self) -> impl Iterator<Item = &SiteSummary> {
        self.sites.iter().filter(|site| site.name != self.name)
    }

    /// Returns the servers of the other sites, and the external servers.
    pub fn foreign_servers(&self) -> impl Iterator<Item = &SiteServer> {
        self.other_sites().flat_map(|site| &site.servers)
    }

    /// Names a server that has no pod here, such as `server 9 of site west`.
    #[must_use]
    pub fn describe(&self, id: u8) -> String {
        let has = |site: &&SiteSummary| site.servers.iter().any(|s| s.server_id == id);
        match self.sites.iter().find(has) {
            Some(site) if site.name == EXTERNAL_SITE => format!("external server {id}"),
            Some(site) => format!("server {id} of site {}", site.name),
            None => format!("server {id}"),
        }
    }
}
