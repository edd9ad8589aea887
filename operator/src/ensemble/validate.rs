//! From the object as it came to a `ValidatedEnsemble` that cannot be wrong further in. Pure.
//!
//! The CEL rules of the CRD refuse most mistakes at the door. What is checked here again is what
//! the rest of the pipeline relies on, so that an older CRD in the cluster cannot mislead it, and
//! what CEL cannot check cheaply.

pub mod backup;
mod invalid;
pub mod issuing;
mod listeners;
pub mod migration;
mod names;
mod network;
pub mod observers;
pub mod pods;
pub mod tls;
pub mod volumes;
pub mod windows;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::SignedDuration;
use kube::{Resource, ResourceExt};
use quorate_crd::recovery_request::{RECOVER_ANNOTATION, clip};
use quorate_crd::{
    Auth, ClientService, ClientTlsMode, Formation, Listener, NetworkAccess, Operation, PeerTlsMode,
    RESTARTED_AT_ANNOTATION, Recovery, Resources, Spread, Template, Volumes, Voters, ZkEnsemble,
    ZkEnsembleSpec, ZkEnsembleStatus, is_owned, setting,
};

use self::backup::{BackupSpec, Origin};
pub use self::invalid::InvalidSpec;
use self::issuing::{Forbidden, IssuingRules};
use self::migration::MigrationSpec;
use self::observers::ObserverSpec;
use self::pods::PodRules;
use self::tls::TlsSpec;
use self::volumes::VolumeSpec;
pub(super) use self::volumes::{DATA_VOLUME, LOG_VOLUME};
use self::windows::UpdateTimes;
use super::error::ReconcileError;
use super::membership::Membership;
use crate::key::OperatorKey;
use crate::members::ConfigVersion;

/// Longest name of an ensemble, see the rule of the CRD.
const NAME_LEN_MAX: usize = 30;

/// Longest key of `zoo.cfg`.
const KEY_LEN_MAX: usize = 128;

/// Settings of the operator itself that end up in objects.
#[derive(Clone, Debug)]
pub struct Defaults {
    /// What the credential for each ensemble follows from.
    pub key: OperatorKey,
    /// Server image for ensembles that name none.
    pub server_image: String,
    /// DNS domain of the cluster.
    pub cluster_domain: String,
    /// The namespace that operators run in.
    pub operator_namespace: String,
    /// What ensembles may ask issuers for.
    pub issuing: IssuingRules,
    /// The rules for pods.
    pub pods: PodRules,
}

/// An ensemble whose every field is known to be usable.
#[derive(Clone, Debug)]
pub struct ValidatedEnsemble {
    /// Name of the object, the root of all other names.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// Its generation.
    pub generation: Option<i64>,
    /// The reference that makes objects belong to it.
    pub owner: OwnerReference,
    /// Identity that the servers keep on disk.
    pub ensemble_id: String,
    /// Container image of the servers.
    pub image: String,
    /// What the servers know the operator by: the value of `quorate.operatorDigest`.
    pub operator_digest: String,
    /// Whether nothing may be changed.
    pub suspend: bool,
    /// What a person wrote to have every server restarted; another text does it again.
    pub restarted_at: Option<String>,
    /// Number of voters that is wanted: 1, 3, 5 or 7.
    pub replicas: u8,
    /// How long a voter may be unavailable before another one stands in for it, s; `None` for ever.
    pub replace_after_s: Option<i64>,
    /// How the ensemble begins or began; the spec has a say in it only before its first object.
    pub formation: Formation,
    /// What was being done in an earlier look.
    pub operation: Option<Operation>,
    /// The members that were seen last, in an earlier look.
    pub recorded: Option<Membership>,
    /// What became of requests to recover from the loss of a quorum.
    pub recovery: Option<Recovery>,
    /// The last such request.
    pub recovery_request: Option<String>,
    /// The data volume of a voter.
    pub storage: VolumeSpec,
    /// Its separate volume for the transaction log.
    pub log_storage: Option<VolumeSpec>,
    /// The Secrets with passwords.
    pub auth: Auth,
    /// Whether the cluster assigns the user and groups of the pods.
    pub assigned_ids: bool,
    /// CPU and memory of a voter.
    pub resources: Option<ResourceRequirements>,
    /// How strictly voters are spread.
    pub spread: Spread,
    /// Additions to the pods of voters.
    pub template: Template,
    /// The observers.
    pub observers: ObserverSpec,
    /// The backup that is wanted.
    pub backup: Option<BackupSpec>,
    /// The backup that the ensemble begins or began with.
    pub origin: Option<Origin>,
    /// The running ensemble that it is or was migrated from.
    pub migration: Option<MigrationSpec>,
    /// What TLS is wanted.
    pub tls: TlsSpec,
    /// What of it no issuer may be asked for.
    pub forbidden: Option<Forbidden>,
    /// Additions to the Services for clients.
    pub client_service: ClientService,
    /// Further Services for clients.
    pub listeners: Vec<Listener>,
    /// When servers that work may be restarted.
    pub updates: UpdateTimes,
    /// What becomes of volumes that are not used any more.
    pub volumes: Volumes,
    /// Settings of the user.
    pub config: BTreeMap<String, String>,
    /// DNS domain of the cluster.
    pub cluster_domain: String,
    /// The namespace that operators run in.
    pub operator_namespace: String,
    /// Who may reach the servers; `None` where everybody may.
    pub network: Option<NetworkAccess>,
}

impl ValidatedEnsemble {
    /// Ids of the voters that are wanted.
    pub fn wanted(&self) -> BTreeSet<u8> {
        (1..=self.replicas).collect()
    }

    /// Number of voters that the ensemble had when it was last seen.
    pub fn members(&self) -> usize {
        let recorded = self.recorded.as_ref();
        recorded.map_or(usize::from(self.formation.voters), |m| m.voters.len())
    }

    /// The members that an ensemble begins with, before any change.
    pub fn founders(&self) -> Membership {
        Membership {
            version: ConfigVersion::default(),
            voters: (1..=self.formation.voters).collect(),
            lines: Vec::new(),
        }
    }

    /// Whether clients are asked for certificates: they are not, unless the settings say so.
    pub fn asks_clients(&self) -> bool {
        let asked = setting(&self.config, "ssl.clientAuth");
        self.tls.client != ClientTlsMode::Disabled
            && asked.is_some_and(|value| !value.trim().eq_ignore_ascii_case("none"))
    }

    /// Whether the servers have to know authorities that sign the certificates of others.
    pub fn needs_authorities(&self) -> bool {
        self.tls.peer != PeerTlsMode::Disabled || self.asks_clients()
    }
}

/// Turns the object into a `ValidatedEnsemble`, or says what a person has to change.
///
/// # Errors
///
/// The outer error when the object lacks what the API server sets on every object.
pub fn validate(
    object: &ZkEnsemble,
    defaults: &Defaults,
) -> Result<Result<ValidatedEnsemble, InvalidSpec>, ReconcileError> {
    let metadata = &object.metadata;
    let required = |field: &Option<String>, name| {
        let field = field.clone();
        field.ok_or(ReconcileError::Incomplete(name))
    };
    let name = required(&metadata.name, "name")?;
    let namespace = required(&metadata.namespace, "namespace")?;
    let uid = required(&metadata.uid, "uid")?;
    let owner_uid = uid.clone();
    let owner = object
        .controller_owner_ref(&())
        .ok_or(ReconcileError::Incomplete("uid"))?;
    let (spec, status) = (&object.spec, object.status.as_ref());
    // An ensemble keeps its identity and its user, whatever the operator's settings become.
    let latched = status.filter(|status| status.ensemble_id.is_some());
    let checked = (defaults.pods.check(spec)).and_then(|()| check(&name, spec, status));
    let restarted_at = object.annotations().get(RESTARTED_AT_ANNOTATION).cloned();
    Ok(checked.map(|checked| ValidatedEnsemble {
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
        operator_digest: defaults
            .key
            .credential(&owner_uid)
            .digest(digest_algorithm(&spec.config)),
        suspend: spec.suspend,
        restarted_at,
        replicas: checked.replicas,
        replace_after_s: checked.replace_after_s,
        formation: checked.formation,
        operation: status.and_then(|status| status.operation.clone()),
        recorded: checked.recorded,
        recovery: status.and_then(|status| status.recovery.clone()),
        recovery_request: object
            .annotations()
            .get(RECOVER_ANNOTATION)
            .map(|text| clip(text)),
        storage: checked.storage,
        log_storage: checked.log_storage,
        auth: spec.auth.clone().unwrap_or_default(),
        resources: spec.voters.resources.as_ref().map(requirements),
        spread: spec.voters.spread,
        template: spec.voters.template.clone().unwrap_or_default(),
        observers: checked.observers,
        backup: checked.backup,
        origin: checked.origin,
        migration: checked.migration,
        forbidden: defaults.issuing.check(&checked.tls, &checked.listeners),
        tls: checked.tls,
        client_service: spec.client_service.clone().unwrap_or_default(),
        listeners: checked.listeners,
        updates: checked.updates,
        volumes: spec.volumes.clone().unwrap_or_default(),
        config: spec.config.clone(),
        cluster_domain: defaults.cluster_domain.clone(),
        operator_namespace: defaults.operator_namespace.clone(),
        network: checked.network,
    }))
}

/// What of the spec and the status had to be looked at more closely.
struct Checked {
    replicas: u8,
    replace_after_s: Option<i64>,
    formation: Formation,
    recorded: Option<Membership>,
    storage: VolumeSpec,
    log_storage: Option<VolumeSpec>,
    observers: ObserverSpec,
    backup: Option<BackupSpec>,
    origin: Option<Origin>,
    migration: Option<MigrationSpec>,
    tls: TlsSpec,
    listeners: Vec<Listener>,
    updates: UpdateTimes,
    network: Option<NetworkAccess>,
}

fn check(
    name: &str,
    spec: &ZkEnsembleSpec,
    status: Option<&ZkEnsembleStatus>,
) -> Result<Checked, InvalidSpec> {
    check_name(name)?;
    check_config(&spec.config)?;
    let mut tls = spec.tls.as_ref().map(TlsSpec::from).unwrap_or_default();
    // Without a record, the ensemble is new, or its mode has never changed.
    if let Some(phase) = status.and_then(|status| status.peer_tls) {
        tls.peer_phase = phase;
    }
    tls::check_secret_name(name, &tls)?;
    let replicas = parse_replicas(spec.voters.replicas)?;
    let bootstrap = spec.bootstrap.clone().unwrap_or_default();
    let origin = bootstrap
        .from_backup
        .as_ref()
        .map(Origin::read)
        .transpose()?;
    let wanted = spec.migration.clone().unwrap_or_default();
    let record = status.and_then(|status| status.migration.as_ref());
    let migration = bootstrap.from_ensemble.as_ref();
    let migration = migration
        .map(|from| MigrationSpec::read(from, wanted, record))
        .transpose()?;
    // One server restores, so that there is one history.
    let founders = if origin.is_some() { 1 } else { replicas };
    let formation = read_formation(founders, status)?;
    // Observers and the backup's server come afterwards: the old ensemble is to see as few new servers as possible.
    let is_own = migration.is_none() || formation.complete;
    let observers = spec.observers.as_ref().filter(|_| is_own);
    let backup = spec.backup.as_ref().map(BackupSpec::read).transpose()?;
    let (storage, log_storage) = VolumeSpec::read(&spec.voters)?;
    Ok(Checked {
        replicas,
        replace_after_s: parse_replace_after(&spec.voters)?,
        formation,
        recorded: read_membership(status)?,
        storage,
        log_storage,
        observers: ObserverSpec::read(observers, status)?,
        backup: backup.filter(|_| is_own),
        origin,
        migration,
        listeners: listeners::read(&spec.listeners, &tls)?,
        tls,
        updates: UpdateTimes::read(spec.updates.as_ref())?,
        network: network::read(spec.network_policy.as_ref())?,
    })
}

fn parse_replicas(replicas: i32) -> Result<u8, InvalidSpec> {
    match replicas {
        1 => Ok(1),
        3 => Ok(3),
        5 => Ok(5),
        7 => Ok(7),
        other => Err(InvalidSpec::Replicas(other)),
    }
}

/// Bounds of the time that voters may be unavailable for, s: a restart is no loss.
const REPLACE_AFTER_S: std::ops::RangeInclusive<i64> = 60..=720 * 3600;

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

/// What the servers compute digests with.
fn digest_algorithm(config: &BTreeMap<String, String>) -> Option<&str> {
    setting(config, "DigestAuthenticationProvider.digestAlg")
}

/// How the ensemble began, as it was recorded before its first object was made.
fn read_formation(
    founders: u8,
    status: Option<&ZkEnsembleStatus>,
) -> Result<Formation, InvalidSpec> {
    match status.and_then(|status| status.formation.clone()) {
        None => Ok(Formation {
            voters: founders,
            complete: false,
        }),
        Some(formation) if matches!(formation.voters, 1 | 3 | 5 | 7) => Ok(formation),
        Some(_) => Err(InvalidSpec::Record("formation")),
    }
}

fn read_membership(status: Option<&ZkEnsembleStatus>) -> Result<Option<Membership>, InvalidSpec> {
    let recorded = status.and_then(|status| status.membership.as_ref());
    let read = |record| Membership::from_record(record).ok_or(InvalidSpec::Record("membership"));
    recorded.map(read).transpose()
}

fn check_name(name: &str) -> Result<(), InvalidSpec> {
    if is_label(name, NAME_LEN_MAX) {
        Ok(())
    } else {
        Err(InvalidSpec::Name(name.to_owned()))
    }
}

/// Whether a text can begin or end the name of a Service: a label of DNS, a letter first.
pub(super) fn is_label(text: &str, len_max: usize) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase()) && is_dns_label(text, len_max)
}

/// The same, but a digit may come first.
pub(super) fn is_dns_label(text: &str, len_max: usize) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    text.starts_with(|c: char| c != '-')
        && !text.ends_with('-')
        && text.len() <= len_max
        && text.bytes().all(plain)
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
