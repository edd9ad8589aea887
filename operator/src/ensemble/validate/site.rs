//! Validates `spec.site`, and describes the site to the others.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use quorate_admin::site::SiteRecord;
use quorate_crd::{
    ExportGroup, ExternalRole, ExternalServers, FILES_SUFFIX, FOUND_ANNOTATION, PeerTlsPhase,
    PodServices, SITE_ID_COUNT, Site, SiteRole, ZkEnsemble, ZkEnsembleSpec, condition_type,
};

use super::observers::{ID_BLOCK_LEN, ObserverGroup};
use super::tls::CertificateSource;
use super::{
    InvalidSpec, LABEL_LEN_MAX, ValidatedEnsemble, is_dns_label, is_host_name, is_object_name,
};

/// Highest `firstId` whose range of ids fits into a byte.
const FIRST_ID_MAX: u8 = u8::MAX - (SITE_ID_COUNT - 1);

/// Maximum number of seeds. Must match the CRD's schema.
const SEEDS_MAX: usize = 16;

/// This ensemble's part of a larger ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteSpec {
    /// Name of the site.
    pub name: String,
    /// Id of the site's first server.
    pub first_id: u8,
    /// Whether the site's servers are meant to vote.
    pub role: SiteRole,
    /// Addresses of other members, as `host` or `host:clientPort`.
    pub seeds: Vec<String>,
    /// Template for the advertised name of a pod; `None` for its DNS name in the cluster.
    pub host: Option<String>,
    /// Name of the Secret that the sites share.
    pub secret_name: String,
    /// Name of the user's Secret with the CA that signs the operator's certificates.
    pub ca_secret_name: Option<String>,
    /// Whether the leader should run in this site.
    pub prefer_leader: bool,
    /// The Service of each pod, if any.
    pub pod_services: Option<PodServices>,
    /// Whether to export the Services to other clusters.
    pub service_export: bool,
    /// The API group of the exports.
    pub export_group: ExportGroup,
    /// Members that belong to no site, and the role to give them.
    pub external_servers: Option<(BTreeSet<u8>, ExternalRole)>,
    /// Names of sites that are gone for good.
    pub removed_sites: BTreeSet<String>,
    /// Whether the user has allowed this very object to start a new ensemble.
    pub may_found: bool,
    /// `status.site`, as recorded by an earlier reconcile.
    pub recorded: Option<quorate_crd::SiteStatus>,
    /// The time since which the condition `VotesMovable` has been false; `None` if it is not false.
    pub immovable_since: Option<Timestamp>,
}

impl SiteSpec {
    /// Validates `spec.site`, except for `host`, which `advertised.rs` checks with the names of the pods.
    pub(super) fn read(object: &ZkEnsemble) -> Result<Option<Self>, InvalidSpec> {
        let Some(site) = &object.spec.site else {
            return Ok(None);
        };
        let first_id = u8::try_from(site.first_id).ok();
        let first_id = (first_id.filter(|id| (1..=FIRST_ID_MAX).contains(id)))
            .ok_or_else(|| invalid("firstId", &site.first_id, "set a number from 1 to 248"))?;
        check_names(site)?;
        check_seeds(&site.seeds)?;
        check_observer_ids(site, &object.spec)?;
        check_conflicts(site, &object.spec)?;
        let external = site.external_servers.as_ref();
        let (found, uid) = (object.annotations().get(FOUND_ANNOTATION), object.uid());
        Ok(Some(Self {
            name: site.name.clone(),
            first_id,
            role: site.role,
            seeds: site.seeds.clone(),
            host: site.host.clone(),
            secret_name: site.secret_name.clone(),
            ca_secret_name: site.ca_secret_name.clone(),
            prefer_leader: site.prefer_leader,
            pod_services: site.pod_services.clone(),
            service_export: site.service_export,
            export_group: site.service_export_group.unwrap_or_default(),
            external_servers: external.map(|e| read_external(e, first_id)).transpose()?,
            removed_sites: site.removed_sites.iter().cloned().collect(),
            may_found: found.is_some() && found == uid.as_ref(),
            recorded: object.status.as_ref().and_then(|s| s.site.clone()),
            immovable_since: immovable_since(object),
        }))
    }
}

impl ValidatedEnsemble {
    /// Refuses the settings that a site may keep from its earlier life, but not begin with. The status shows which is
    /// the case only after retained volumes have been adopted, so this check follows the precheck.
    ///
    /// # Errors
    ///
    /// Fails if the site would run a bootstrap, or create a CA for TLS between servers that no other site has.
    pub fn check_new_site(&self, object: &ZkEnsemble) -> Result<(), InvalidSpec> {
        if self.site.is_none() {
            return Ok(());
        }
        if object.spec.bootstrap.is_some() && !self.formation.complete {
            return Err(InvalidSpec::SiteConflict(
                "a bootstrap that has not finished, because a site gets its data from the other members; to join \
                 them, remove bootstrap. To restore the whole ensemble, first delete all of its sites with their \
                 volumes, and create this one without site",
            ));
        }
        let phase = object.status.as_ref().and_then(|status| status.peer_tls);
        if self.tls.is_for_peers()
            && phase.unwrap_or_default() == PeerTlsPhase::Disabled
            && self.tls.source == CertificateSource::Operator
            && self.shared_ca().is_none()
        {
            return Err(InvalidSpec::SiteConflict(
                "tls.peer.mode Require without a shared CA; remove tls.peer, set site.caSecretName to a copy of another \
                 site's Secret NAME-ca, or set tls.secretName or tls.issuerRef",
            ));
        }
        Ok(())
    }

    /// Returns `site.caSecretName`.
    pub fn shared_ca(&self) -> Option<&str> {
        self.site.as_ref()?.ca_secret_name.as_deref()
    }

    /// Returns the site's record for the registry. `servers` is the number of pods of the voters' StatefulSet.
    pub fn site_record(&self, servers: u8) -> SiteRecord {
        let ids = self.own_ids().take(servers.into());
        let groups = self.observers.groups.iter();
        let observers = groups.flat_map(ObserverGroup::desired_ids);
        let backup = self.backup.as_ref().map(|_| self.backup_id());
        let site = self.site.as_ref();
        SiteRecord {
            first_id: self.first_id(),
            servers: ids.map(|id| (id, self.host_of(&self.pod_of(id)))).collect(),
            other_ids: observers.chain(backup).collect(),
            votes: site.is_none_or(|site| site.role == SiteRole::Voter),
            prefer_leader: site.is_some_and(|site| site.prefer_leader),
            // The planner fills these two in from the observed servers.
            peer_tls_phases: 0,
            peer_cas: None,
            has_client_port: true,
        }
    }
}

fn immovable_since(object: &ZkEnsemble) -> Option<Timestamp> {
    let mut conditions = object.status.as_ref()?.conditions.iter();
    let movable = conditions.find(|c| c.type_ == condition_type::VOTES_MOVABLE)?;
    (movable.status == "False").then_some(movable.last_transition_time.0)
}

fn invalid(field: &'static str, value: &impl ToString, remedy: &'static str) -> InvalidSpec {
    InvalidSpec::Site(field, value.to_string(), remedy)
}

fn check_names(site: &Site) -> Result<(), InvalidSpec> {
    let is_name = |name: &str| is_dns_label(name, LABEL_LEN_MAX);
    if !is_name(&site.name) {
        return Err(invalid(
            "name",
            &site.name,
            "use at most 63 characters of a-z, 0-9 and '-'",
        ));
    }
    let mut removed = site.removed_sites.iter();
    if let Some(name) = removed.find(|name| **name == site.name || !is_name(name)) {
        return Err(invalid(
            "removedSites",
            name,
            "list only the names of other sites",
        ));
    }
    if !site.secret_name.ends_with(FILES_SUFFIX) {
        let remedy = "copy the password into a Secret whose name ends in -quorate-files";
        return Err(invalid("secretName", &site.secret_name, remedy));
    }
    if let Some(name) = site.ca_secret_name.as_ref().filter(|n| !is_object_name(n)) {
        return Err(invalid("caSecretName", name, "set the name of a Secret"));
    }
    Ok(())
}

fn check_seeds(seeds: &[String]) -> Result<(), InvalidSpec> {
    let bad = seeds.iter().find(|seed| !is_seed(seed));
    match bad.or(seeds.get(SEEDS_MAX)) {
        Some(seed) => Err(invalid(
            "seeds",
            seed,
            "list at most 16 addresses, such as zk-1.example.com, 10.0.0.1:2181 or [fd00::1]:2181",
        )),
        None => Ok(()),
    }
}

/// Whether `seed` is a DNS name, an IPv4 address or an IPv6 address in brackets, with an optional port.
fn is_seed(seed: &str) -> bool {
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<NonZeroU16>().is_ok();
    let host = match seed.rsplit_once(':') {
        Some((host, port)) if is_port(port) => host,
        _ => seed,
    };
    match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => is_host_name(host),
    }
}

/// Checks that the blocks of ids for the observer zones exist and do not overlap the site's range.
fn check_observer_ids(site: &Site, spec: &ZkEnsembleSpec) -> Result<(), InvalidSpec> {
    let given = site.first_observer_id.unwrap_or(ID_BLOCK_LEN.into());
    let refuse = |remedy| Err(invalid("firstObserverId", &given, remedy));
    let first = u8::try_from(given).ok();
    let Some(first) = first.filter(|id| *id > 0 && id.is_multiple_of(ID_BLOCK_LEN)) else {
        return refuse("set a multiple of 32 from 32 to 224");
    };
    let zones = spec.observers.as_ref().map_or(0, |o| o.zones.len());
    let own = site.first_id..site.first_id + i32::from(SITE_ID_COUNT);
    let needed = zones * usize::from(ID_BLOCK_LEN);
    let free = (first..=u8::MAX).take_while(|id| !own.contains(&i32::from(*id)));
    if free.count() < needed {
        return refuse(
            "each zone in observers.zones takes 32 ids from there on, which must end at 255 and cannot include the \
             eight ids from site.firstId: remove zones, or set another value",
        );
    }
    Ok(())
}

fn read_external(
    servers: &ExternalServers,
    first_id: u8,
) -> Result<(BTreeSet<u8>, ExternalRole), InvalidSpec> {
    let own = first_id..=first_id + (SITE_ID_COUNT - 1);
    let read = |id: &i32| {
        let remedy = "list ids from 0 to 255, without the eight ids from site.firstId";
        let foreign = u8::try_from(*id).ok().filter(|id| !own.contains(id));
        foreign.ok_or_else(|| invalid("externalServers.ids", id, remedy))
    };
    let ids = servers.ids.iter().map(read).collect::<Result<_, _>>()?;
    Ok((ids, servers.role))
}

/// Rechecks the CRD's rules that relate the site to other fields. `site_rules.rs` of the CRD gives their reasons.
fn check_conflicts(site: &Site, spec: &ZkEnsembleSpec) -> Result<(), InvalidSpec> {
    let source = spec.tls.as_ref().map(CertificateSource::from);
    let policy = spec.network_policy.as_ref().filter(|policy| policy.enabled);
    let users = spec
        .auth
        .as_ref()
        .and_then(|a| a.users_secret_name.as_ref());
    let conflicts = [
        (
            site.ca_secret_name.is_some()
                && source.unwrap_or_default() != CertificateSource::Operator,
            "two sources of certificates; keep one of site.caSecretName, tls.secretName and tls.issuerRef",
        ),
        (
            policy.is_some_and(|policy| policy.sites_from.is_empty()),
            "a networkPolicy that shuts out the other members; list them in networkPolicy.sitesFrom",
        ),
        (
            users == Some(&site.secret_name),
            "an auth.usersSecretName that is also site.secretName; create a second Secret",
        ),
    ];
    match conflicts.into_iter().find(|(applies, _)| *applies) {
        Some((_, conflict)) => Err(InvalidSpec::SiteConflict(conflict)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
