//! The operator's Kubernetes API: the kinds `ZkEnsemble` and `ZkTenant` in the `quorate.dev` group.
//!
//! The manifests in `crds/` are generated from these types. Their doc comments become the descriptions that
//! `kubectl explain` shows, so write them for users and spell field names as in YAML.

#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod auth;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod backup;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod bootstrap;
#[cfg(test)]
mod cel_rules;
mod chart_schema;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod client_service;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod containers;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod files;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod listeners;
mod manifest;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod migration;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod network;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod observers;
mod quantities;
mod reason;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod rebalance;
mod recovery;
pub mod recovery_request;
mod reference;
mod settings;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod site;
mod site_rules;
mod source_range_rules;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod spec;
mod status;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod template;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod tenancy;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod tenant;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod tls;
#[expect(
    unreachable_pub,
    reason = "the schema derive copies each struct into a private place"
)]
mod updates;
mod upgrade;

pub use auth::Auth;
pub use backup::{BACKUP_SUFFIX, Backup, BackupGapStatus, BackupStatus, BackupVolume};
pub use bootstrap::{Bootstrap, FromBackup};
pub use chart_schema::chart_schema;
pub use client_service::ClientService;
pub use containers::{ExtraContainer, Resources, Variable, VariableSource};
pub use files::{FILES_SUFFIX, FileMount, FileVolume};
pub use listeners::{Listener, ListenerServers, ListenerTls, ListenerType};
pub use manifest::{crd, crd_yaml, tenant_crd, tenant_crd_yaml};
pub use migration::{
    FromEnsemble, MIGRATE_TO_ANNOTATION, Migration, MigrationStage, MigrationState,
    MigrationStatus, OldServer, Risk,
};
pub use network::NetworkAccess;
pub use observers::{
    Ephemeral, OBSERVER_ZONES_MAX, OBSERVERS_PER_ZONE_MAX, ObserverStorage, ObserverZone,
    Observers, observer_set_name,
};
pub use reason::{Reason, reason_reference};
pub use rebalance::{Pool, ROLE_LABEL, Rebalance, ZONE_LABEL};
pub use recovery::Recovery;
pub use reference::api_reference;
pub use settings::{ALLOWED_PREFIXES, OWNED_PREFIXES, is_owned, normalize_key, setting};
pub use site::{
    EXTERNAL_SITE, ExportGroup, ExternalRole, ExternalServers, FOUND_ANNOTATION, PodServiceType,
    PodServices, SITE_ID_COUNT, Site, SiteRole, SiteServer, SiteServerState, SiteStatus,
    SiteSummary, TrafficPolicy,
};
pub use spec::{Retention, Spread, Storage, Volumes, Voters, ZkEnsemble, ZkEnsembleSpec};
pub use status::{
    DataSize, Endpoint, Formation, LaggingVoter, Leader, ManagingOperator, Member, MemberRole,
    MemberState, Membership, ObserverCounts, ObserverZoneStatus, Operation, VoterCounts,
    ZkEnsembleStatus, condition_type, operation_type,
};
pub use template::{PodIds, Template};
pub use tenancy::{Adoption, Tenancy};
pub use tenant::{
    Binding, DataRetention, EnsembleRef, LoginType, Placement, Reader, TenantLogin, TenantQuota,
    Usage, ZkTenant, ZkTenantSpec, ZkTenantStatus,
};
pub use tls::{ClientTls, ClientTlsMode, IssuerRef, PeerTls, PeerTlsMode, PeerTlsPhase, Tls};
pub use updates::{Day, Updates, Window};
pub use upgrade::{Upgrade, UpgradeState};

/// Label whose value is the name of the ensemble that an object belongs to.
pub const ENSEMBLE_LABEL: &str = "quorate.dev/ensemble";

/// Annotation on a `ZkEnsemble` that triggers a rolling restart of all servers whenever its value changes.
pub const RESTARTED_AT_ANNOTATION: &str = "quorate.dev/restartedAt";

/// Annotation on a `ZkEnsemble` whose volumes are copies. With the object's UID as its value, it lets the backup agent delete
/// expired files again.
pub const PRUNE_BACKUP_ANNOTATION: &str = "quorate.dev/prune-backup";

/// Annotation on a `ZkEnsemble` that makes it an independent clone, if its volumes are copies of those of the ensemble
/// `NAMESPACE/NAME` in the value.
pub const CLONE_ANNOTATION: &str = "quorate.dev/clone";
