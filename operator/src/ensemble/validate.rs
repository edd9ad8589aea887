//! Validates a `ZkEnsemble` and converts it to a `ValidatedEnsemble`, whose invariants later stages rely on. Does no
//! IO.
//!
//! The CRD's CEL rules reject most mistakes at admission. This module rechecks the rules that the operator depends on,
//! because admission does not check a stored object again, and adds those that are too expensive in CEL.

mod advertised;
pub mod backup;
mod invalid;
pub mod issuing;
mod listeners;
pub mod migration;
mod names;
mod network;
pub mod observers;
pub mod peer_trust;
pub mod permission;
pub mod pods;
pub mod site;
pub mod tls;
pub mod upgrade_rules;
pub mod volumes;
pub mod windows;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::SignedDuration;
use kube::{Resource, ResourceExt};
use quorate_crd::recovery_request::{RECOVER_ANNOTATION, clip};
use quorate_crd::{
    Auth, ClientService, ClientTlsMode, DataSize, Formation, LaggingVoter, Listener, NetworkAccess,
    Operation, PeerTlsPhase, RESTARTED_AT_ANNOTATION, Recovery, Resources, SITE_ID_COUNT, Spread,
    Template, Volumes, Voters, ZkEnsemble, ZkEnsembleStatus, is_owned, setting,
};

use self::backup::{BackupSpec, RestoreSource};
pub use self::invalid::InvalidSpec;
use self::issuing::{IssuingRules, IssuingViolation};
use self::migration::MigrationSpec;
pub(super) use self::names::{
    ADDRESS_COUNT, BACKUP_CONTAINER, PEER_KEYS_SUFFIX, RESTORE_CONTAINER, SERVER_CONTAINER,
};
use self::observers::ObserverSpec;
use self::peer_trust::Signer;
use self::pods::PodRules;
use self::site::SiteSpec;
use self::tls::TlsSpec;
use self::upgrade_rules::UpgradeRules;
use self::volumes::VolumeSpec;
pub(super) use self::volumes::{DATA_VOLUME, LOG_VOLUME};
use self::windows::UpdateSchedule;
use super::membership::{Membership, VOTER_ID_MAX};
use super::rejection;
use crate::error::ReconcileError;
use crate::key::OperatorKey;
use crate::members::ConfigVersion;

/// Maximum length of an ensemble's name. Must match the CRD's validation rule.
const NAME_LEN_MAX: usize = 30;

/// Maximum length of a DNS name (RFC 1035).
const HOST_LEN_MAX: usize = 253;

/// Maximum length of one label of a DNS name.
const LABEL_LEN_MAX: usize = 63;

/// Maximum length of a key in `spec.config`.
const KEY_LEN_MAX: usize = 128;

/// Annotation on a `ZkEnsemble` with which a user can force a new spec onto a voter by deleting its pod.
const SKIP_TRIAL_ANNOTATION: &str = "quorate.dev/skip-trial";

/// Operator-wide settings that apply to every ensemble.
#[derive(Clone, Debug)]
pub struct OperatorSettings {
    /// The root key from which the operator derives its credential for each ensemble.
    pub key: OperatorKey,
    /// Server image for ensembles that do not set `spec.image`.
    pub server_image: String,
    /// The rules by which ensembles get a new `server_image`.
    pub upgrade: UpgradeRules,
    /// DNS domain of the cluster.
    pub cluster_domain: String,
    /// The namespace in which the operator runs.
    pub operator_namespace: String,
    /// The cert-manager issuers and host names that ensembles may use.
    pub issuing: IssuingRules,
    /// The administrator's restrictions on pod templates.
    pub pods: PodRules,
}

/// A `ZkEnsemble` that passed validation, combined with the operator's settings and the state recorded in its status.
#[derive(Clone, Debug)]
pub struct ValidatedEnsemble {
    /// Name of the `ZkEnsemble`, from which the names of its objects are derived.
    pub name: String,
    /// Namespace of the `ZkEnsemble` and of all its objects.
    pub namespace: String,
    /// The `metadata.generation` of the `ZkEnsemble`.
    pub generation: Option<i64>,
    /// Controller reference to the `ZkEnsemble`, set on every object that the operator creates for it.
    pub owner: OwnerReference,
    /// The ensemble's unique id, which servers store on disk. Taken from the status, or initially from the object's
    /// UID.
    pub ensemble_id: String,
    /// Container image of the servers. `upgrade.rs` replaces the default one until it is the ensemble's turn.
    pub image: String,
    /// Digest of the operator's credential, which servers use to authenticate it (`quorate.operatorDigest`).
    pub operator_digest: String,
    /// The operator's root key, which signs the stored pod template.
    pub key: OperatorKey,
    /// Whether the last reconcile reported that the API server does not admit an object.
    pub was_rejected: bool,
    /// Whether every recreated voter gets the desired template, even before one has run on it.
    pub skips_trial: bool,
    /// Whether `spec.suspend` forbids the operator to change anything.
    pub suspend: bool,
    /// `spec.tenants.protectSessions`, if it is set.
    pub protects_sessions: Option<bool>,
    /// Whether `spec.stopped` asks for all servers to stop.
    pub stopped: bool,
    /// Value of the `ZkEnsemble`'s restart annotation. Each new value triggers a rolling restart.
    pub restarted_at: Option<String>,
    /// Desired number of voters: 1, 3, 5 or 7, or any number from 1 to 7 in a site.
    pub replicas: u8,
    /// Seconds that a voter may be unavailable before it is replaced; `None` to never replace it.
    pub replace_after_s: Option<i64>,
    /// Bootstrap state: the initial number of voters, and whether bootstrap has completed. The spec determines the
    /// number only until the status records it.
    pub formation: Formation,
    /// The operation in progress, as recorded in the status by an earlier reconcile.
    pub operation: Option<Operation>,
    /// The last observed membership, as recorded in the status by an earlier reconcile.
    pub recorded_membership: Option<Membership>,
    /// The voters that lagged at the last reconcile.
    pub recorded_lag: Vec<LaggingVoter>,
    /// The size of the data at the last reconcile at which a server has reported it.
    pub recorded_size: Option<DataSize>,
    /// The recorded outcome of requests to recover from quorum loss.
    pub recovery: Option<Recovery>,
    /// The user's latest request to recover from quorum loss, from the recovery annotation.
    pub recovery_request: Option<String>,
    /// The data volume of a voter.
    pub storage: VolumeSpec,
    /// A voter's separate transaction log volume, if configured.
    pub log_storage: Option<VolumeSpec>,
    /// Names of the Secrets with the passwords of SASL users and of the super user.
    pub auth: Auth,
    /// Whether the cluster, rather than the operator, assigns the pods' UID and GIDs.
    pub assigned_ids: bool,
    /// CPU and memory requests and limits of each voter.
    pub resources: Option<ResourceRequirements>,
    /// Whether spreading voters over zones and nodes is required or only preferred.
    pub spread: Spread,
    /// The user's additions to the voters' pod template.
    pub template: Template,
    /// The desired observers per zone. Empty while a migration is in progress.
    pub observers: ObserverSpec,
    /// The backup configuration. `None` if backups are off or a migration is in progress.
    pub backup: Option<BackupSpec>,
    /// The backup from which the ensemble is or was bootstrapped.
    pub restore_source: Option<RestoreSource>,
    /// The migration from an existing ZooKeeper ensemble, whether in progress or finished.
    pub migration: Option<MigrationSpec>,
    /// Set if this object is one site of an ensemble that has members elsewhere.
    pub site: Option<SiteSpec>,
    /// The DNS names outside the headless Service under which other members reach this site's pods.
    pub advertised_names: BTreeSet<String>,
    /// The TLS modes and the source of the certificate.
    pub tls: TlsSpec,
    /// Set if the spec uses an issuer or host name that the operator's issuing rules forbid.
    pub issuing_violation: Option<IssuingViolation>,
    /// The user's labels, annotations and dual-stack option for the client Services.
    pub client_service: ClientService,
    /// Additional client Services from `spec.listeners`.
    pub listeners: Vec<Listener>,
    /// The maintenance windows and pause flag that limit restarts of healthy servers.
    pub updates: UpdateSchedule,
    /// Retention policy for the voters' volumes after a scale-down or deletion.
    pub volumes: Volumes,
    /// Whether the servers offer ClickHouse Keeper's protocol extensions.
    pub keeper_extensions: bool,
    /// The user's `zoo.cfg` settings from `spec.config`.
    pub config: BTreeMap<String, String>,
    /// DNS domain of the cluster.
    pub cluster_domain: String,
    /// The namespace in which the operator runs.
    pub operator_namespace: String,
    /// The sources that the NetworkPolicy allows to reach the servers; `None` if there is no policy.
    pub network: Option<NetworkAccess>,
}

impl ValidatedEnsemble {
    /// Returns the id of the first server of the voters' StatefulSet. A pod's ordinal is its server id minus one.
    pub fn first_id(&self) -> u8 {
        self.site.as_ref().map_or(1, |site| site.first_id)
    }

    /// Returns the ids of the first `count` servers of the voters' StatefulSet.
    pub fn first_ids(&self, count: u8) -> BTreeSet<u8> {
        (self.first_id()..=u8::MAX).take(count.into()).collect()
    }

    /// Returns the ids that the servers of the voters' StatefulSet may have. Other ids in the config belong to members
    /// that this operator does not manage.
    pub fn own_ids(&self) -> RangeInclusive<u8> {
        match &self.site {
            Some(site) => site.first_id..=site.first_id + (SITE_ID_COUNT - 2),
            None => 1..=VOTER_ID_MAX,
        }
    }

    /// Returns the ids of the `replicas` servers that the spec asks for. In a standby site they have no vote.
    pub fn desired_voter_ids(&self) -> BTreeSet<u8> {
        self.first_ids(self.replicas)
    }

    /// Returns the number of own voters in the last recorded membership, or the initial number if none is recorded.
    pub fn recorded_voter_count(&self) -> usize {
        let recorded = self.recorded_membership.as_ref();
        recorded.map_or(usize::from(self.formation.voters), |m| {
            self.own_voter_count(m)
        })
    }

    /// Returns the number of voters in `members` that this operator manages.
    pub fn own_voter_count(&self, members: &Membership) -> usize {
        members.voters.range(self.own_ids()).count()
    }

    /// Returns the membership that the ensemble is bootstrapped with, before any reconfiguration.
    pub fn initial_membership(&self) -> Membership {
        Membership {
            version: ConfigVersion::default(),
            voters: self.first_ids(self.formation.voters),
            lines: Vec::new(),
        }
    }

    /// Whether servers request client certificates: client TLS is on, and `ssl.clientAuth` is set to something other
    /// than `none`.
    pub fn requests_client_certs(&self) -> bool {
        let asked = setting(&self.config, "ssl.clientAuth");
        self.tls.client != ClientTlsMode::Disabled
            && asked.is_some_and(|value| !value.trim().eq_ignore_ascii_case("none"))
    }

    /// Whether servers need the CA bundle of the ensemble's certificate, to verify peers or clients.
    pub fn needs_ca_bundle(&self) -> bool {
        self.tls.is_for_peers() || self.peers_use_tls_secret() || self.requests_client_certs()
    }

    /// Whether the Secret with the ensemble's certificate has all that servers use for TLS between them.
    pub fn peers_use_tls_secret(&self) -> bool {
        self.tls.peer_phase != PeerTlsPhase::Disabled
            && self.tls.peer_trust == Signer::Provided(self.tls_secret_name()).into()
    }

    /// Whether servers need the Secret `NAME-peer-keys`.
    pub fn peers_use_key_secret(&self) -> bool {
        self.tls.peer_phase != PeerTlsPhase::Disabled && !self.peers_use_tls_secret()
    }
}

/// Validates a `ZkEnsemble`. The inner error tells the user what to change in the spec.
///
/// # Errors
///
/// Fails with the outer error if the object lacks a name, namespace or UID, which the API server always sets.
pub fn validate(
    object: &ZkEnsemble,
    defaults: &OperatorSettings,
) -> Result<Result<ValidatedEnsemble, InvalidSpec>, ReconcileError> {
    let metadata = &object.metadata;
    let required = |field: &Option<String>, name| {
        let field = field.clone();
        field.ok_or(ReconcileError::Incomplete(name))
    };
    let name = required(&metadata.name, "name")?;
    let namespace = required(&metadata.namespace, "namespace")?;
    let uid = required(&metadata.uid, "uid")?;
    let credential = defaults.key.credential(&uid);
    let owner = object
        .controller_owner_ref(&())
        .ok_or(ReconcileError::Incomplete("uid"))?;
    let (spec, status) = (&object.spec, object.status.as_ref());
    // Once the status records the ensemble id, keep the recorded id and the recorded `assigned_ids` (whether the
    // cluster assigns the pods' UID and GIDs), even if the operator's settings change.
    let latched = status.filter(|status| status.ensemble_id.is_some());
    let checked = (defaults.pods.check(spec)).and_then(|()| check(&name, object));
    let annotation = |key: &str| object.annotations().get(key);
    let ensemble = checked.map(|checked| ValidatedEnsemble {
        name,
        namespace,
        generation: object.metadata.generation,
        owner,
        ensemble_id: latched.and_then(|s| s.ensemble_id.clone()).unwrap_or(uid),
        assigned_ids: latched.map_or(defaults.pods.assigned_ids, |s| s.assigned_ids),
        image: spec
            .image
            .clone()
            .unwrap_or_else(|| defaults.server_image.clone()),
        operator_digest: credential.digest(digest_algorithm(&spec.config)),
        key: defaults.key.clone(),
        was_rejected: status.is_some_and(rejection::is_reported),
        skips_trial: annotation(SKIP_TRIAL_ANNOTATION).is_some_and(|value| value == "true"),
        suspend: spec.suspend,
        protects_sessions: (spec.tenants.as_ref()).and_then(|rules| rules.protect_sessions),
        stopped: spec.stopped,
        restarted_at: annotation(RESTARTED_AT_ANNOTATION).cloned(),
        replicas: checked.replicas,
        replace_after_s: checked.replace_after_s,
        formation: checked.formation,
        operation: status.and_then(|status| status.operation.clone()),
        recorded_membership: checked.recorded,
        recorded_lag: status.map_or_else(Vec::new, |status| status.lagging_voters.clone()),
        recorded_size: status.and_then(|status| status.data_size),
        recovery: status.and_then(|status| status.recovery.clone()),
        recovery_request: annotation(RECOVER_ANNOTATION).map(|text| clip(text)),
        storage: checked.storage,
        log_storage: checked.log_storage,
        auth: spec.auth.clone().unwrap_or_default(),
        resources: spec.voters.resources.as_ref().map(requirements),
        spread: spec.voters.spread,
        template: spec.voters.template.clone().unwrap_or_default(),
        observers: checked.observers,
        backup: checked.backup,
        restore_source: checked.origin,
        migration: checked.migration,
        site: checked.site,
        advertised_names: BTreeSet::new(),
        issuing_violation: defaults.issuing.check(&checked.tls, &checked.listeners),
        tls: checked.tls,
        client_service: spec.client_service.clone().unwrap_or_default(),
        listeners: checked.listeners,
        updates: checked.updates,
        volumes: spec.volumes.clone().unwrap_or_default(),
        keeper_extensions: spec.keeper_extensions,
        config: spec.config.clone(),
        cluster_domain: defaults.cluster_domain.clone(),
        operator_namespace: defaults.operator_namespace.clone(),
        network: checked.network,
    });
    Ok(ensemble.and_then(|ensemble| ensemble.with_advertised_names(&defaults.issuing)))
}

/// The fields of the spec and status whose validation can fail, in parsed form.
struct Checked {
    replicas: u8,
    replace_after_s: Option<i64>,
    formation: Formation,
    recorded: Option<Membership>,
    storage: VolumeSpec,
    log_storage: Option<VolumeSpec>,
    observers: ObserverSpec,
    backup: Option<BackupSpec>,
    origin: Option<RestoreSource>,
    migration: Option<MigrationSpec>,
    site: Option<SiteSpec>,
    tls: TlsSpec,
    listeners: Vec<Listener>,
    updates: UpdateSchedule,
    network: Option<NetworkAccess>,
}

fn check(name: &str, object: &ZkEnsemble) -> Result<Checked, InvalidSpec> {
    let (spec, status) = (&object.spec, object.status.as_ref());
    check_name(name)?;
    check_config(&spec.config)?;
    let tls = TlsSpec::read(object);
    tls::check_secret_name(name, &tls)?;
    let site = SiteSpec::read(object)?;
    if site.is_some() && spec.stopped {
        return Err(InvalidSpec::SiteConflict("stopped; remove stopped"));
    }
    let replicas = parse_replicas(spec.voters.replicas, site.is_some())?;
    let bootstrap = spec.bootstrap.clone().unwrap_or_default();
    let origin = bootstrap
        .from_backup
        .as_ref()
        .map(RestoreSource::read)
        .transpose()?;
    let wanted = spec.migration.clone().unwrap_or_default();
    let record = status.and_then(|status| status.migration.as_ref());
    let migration = bootstrap.from_ensemble.as_ref();
    let migration = migration
        .map(|from| MigrationSpec::read(from, wanted, record))
        .transpose()?;
    // Bootstrap from a backup with a single voter, so that there is only one history; the others join later.
    let founders = if origin.is_some() { 1 } else { replicas };
    let formation = read_bootstrap_state(founders, status, site.is_some())?;
    // Defer observers and the backup observer until the migration ends, so the old ensemble sees few new servers.
    let is_own = migration.is_none() || formation.complete;
    let observers = spec.observers.as_ref().filter(|_| is_own);
    let backup = spec.backup.as_ref().map(BackupSpec::read).transpose()?;
    let (storage, log_storage) = VolumeSpec::read(&spec.voters)?;
    Ok(Checked {
        replicas,
        replace_after_s: parse_replace_after(&spec.voters)?,
        formation,
        recorded: read_membership(status, site.is_some())?,
        storage,
        log_storage,
        observers: ObserverSpec::read(observers, status, spec.site.as_ref())?,
        backup: backup.filter(|_| is_own),
        origin,
        migration,
        site,
        listeners: listeners::read(&spec.listeners, &tls)?,
        tls,
        updates: UpdateSchedule::read(spec.updates.as_ref())?,
        network: network::read(spec.network_policy.as_ref())?,
    })
}

fn parse_replicas(replicas: i32, is_site: bool) -> Result<u8, InvalidSpec> {
    let count = u8::try_from(replicas).ok();
    (count.filter(|count| is_voter_count(*count, is_site))).ok_or(InvalidSpec::Replicas(replicas))
}

/// Whether an ensemble may have `count` voters. A site may have an even number, because other members vote too.
fn is_voter_count(count: u8, is_site: bool) -> bool {
    matches!((count, is_site), (1 | 3 | 5 | 7, _) | (2 | 4 | 6, true))
}

/// Allowed range of `voters.replaceUnavailableAfter` in seconds. The minimum keeps a voter that is only restarting from
/// being replaced.
const REPLACE_AFTER_S: RangeInclusive<i64> = 60..=720 * 3600;

fn parse_replace_after(voters: &Voters) -> Result<Option<i64>, InvalidSpec> {
    let Some(text) = &voters.replace_unavailable_after else {
        return Ok(None);
    };
    let time: Option<SignedDuration> = text.parse().ok();
    let seconds = time.map(|time| time.as_secs());
    match seconds.filter(|seconds| REPLACE_AFTER_S.contains(seconds)) {
        Some(seconds) => Ok(Some(seconds)),
        None => Err(InvalidSpec::ReplaceAfter(text.clone())),
    }
}

pub(super) fn requirements(resources: &Resources) -> ResourceRequirements {
    ResourceRequirements {
        requests: Some(resources.requests.clone()),
        limits: Some(resources.limits.clone()),
        ..ResourceRequirements::default()
    }
}

/// Returns the hash algorithm for digest authentication, if `spec.config` sets one.
pub(super) fn digest_algorithm(config: &BTreeMap<String, String>) -> Option<&str> {
    setting(config, "DigestAuthenticationProvider.digestAlg")
}

/// Reads the bootstrap state from the status. If none is recorded yet, starts with `initial_voters` voters.
fn read_bootstrap_state(
    initial_voters: u8,
    status: Option<&ZkEnsembleStatus>,
    is_site: bool,
) -> Result<Formation, InvalidSpec> {
    match status.and_then(|status| status.formation.clone()) {
        None => Ok(Formation {
            voters: initial_voters,
            complete: false,
        }),
        Some(formation) if is_voter_count(formation.voters, is_site) => Ok(formation),
        Some(_) => Err(InvalidSpec::CorruptStatus("formation")),
    }
}

fn read_membership(
    status: Option<&ZkEnsembleStatus>,
    is_site: bool,
) -> Result<Option<Membership>, InvalidSpec> {
    let recorded = status.and_then(|status| status.membership.as_ref());
    let read = |record| {
        Membership::from_record(record, is_site).ok_or(InvalidSpec::CorruptStatus("membership"))
    };
    recorded.map(read).transpose()
}

fn check_name(name: &str) -> Result<(), InvalidSpec> {
    if is_rfc1035_label(name, NAME_LEN_MAX) {
        Ok(())
    } else {
        Err(InvalidSpec::Name(name.to_owned()))
    }
}

/// Whether `text` is an RFC 1035 label (it starts with a letter), as Service names require, of at most `len_max` bytes.
pub(super) fn is_rfc1035_label(text: &str, len_max: usize) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase()) && is_dns_label(text, len_max)
}

/// Whether `text` is an RFC 1123 label (it may start with a digit) of at most `len_max` bytes.
pub(super) fn is_dns_label(text: &str, len_max: usize) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    text.starts_with(|c: char| c != '-')
        && !text.ends_with('-')
        && text.len() <= len_max
        && text.bytes().all(plain)
}

/// Whether `text` is a DNS name in lower case. An IPv4 address has this form too.
fn is_host_name(text: &str) -> bool {
    text.len() <= HOST_LEN_MAX
        && text
            .split('.')
            .all(|label| is_dns_label(label, LABEL_LEN_MAX))
}

/// Whether a Secret or a ConfigMap can have this name.
pub(super) fn is_object_name(text: &str) -> bool {
    text.len() <= HOST_LEN_MAX && text.split('.').all(|part| is_dns_label(part, HOST_LEN_MAX))
}

fn check_config(config: &BTreeMap<String, String>) -> Result<(), InvalidSpec> {
    for (key, value) in config {
        let plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
        if key.is_empty() || key.len() > KEY_LEN_MAX || !key.bytes().all(plain) {
            return Err(InvalidSpec::ConfigKey(key.clone()));
        }
        if is_owned(key) {
            return Err(InvalidSpec::ConfigKeyOwned(key.clone()));
        }
        if value.contains(['\n', '\r']) {
            return Err(InvalidSpec::ConfigValue(key.clone()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
