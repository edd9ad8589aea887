//! Test fixtures shared by this crate and the operator.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::{
    Backup, ClientTls, ClientTlsMode, DataRetention, EnsembleRef, Formation, FromBackup, IssuerRef,
    Listener, ListenerServers, ListenerTls, ListenerType, LoginType, PeerTls, PeerTlsMode, Site,
    SiteRole, Spread, Storage, TenantLogin, Tls, Voters, ZkEnsemble, ZkEnsembleSpec,
    ZkEnsembleStatus, ZkTenant, ZkTenantSpec,
};

/// A bootstrapped ensemble named `demo`, with the metadata that the API server fills in.
pub fn ensemble(replicas: i32) -> ZkEnsemble {
    ZkEnsemble {
        metadata: ObjectMeta {
            name: Some("demo".to_owned()),
            namespace: Some("default".to_owned()),
            uid: Some("uid-of-demo".to_owned()),
            generation: Some(1),
            ..ObjectMeta::default()
        },
        spec: ZkEnsembleSpec {
            site: None,
            image: None,
            suspend: false,
            stopped: false,
            voters: Voters {
                replicas,
                storage: Storage {
                    size: "1Gi".to_owned(),
                    storage_class_name: None,
                    labels: BTreeMap::new(),
                    annotations: BTreeMap::new(),
                },
                log_storage: None,
                resources: None,
                spread: Spread::Preferred,
                replace_unavailable_after: None,
                template: None,
            },
            observers: None,
            tls: None,
            auth: None,
            client_service: None,
            listeners: Vec::new(),
            rebalance: None,
            tenants: None,
            volumes: None,
            backup: None,
            bootstrap: None,
            migration: None,
            updates: None,
            network_policy: None,
            keeper_extensions: false,
            config: BTreeMap::new(),
        },
        status: Some(ZkEnsembleStatus {
            formation: Some(Formation {
                voters: u8::try_from(replicas).unwrap_or(0),
                complete: true,
            }),
            ..ZkEnsembleStatus::default()
        }),
    }
}

/// A `spec.tls` with the given modes and an optional user-provided certificate Secret.
pub fn tls(client: ClientTlsMode, peer: PeerTlsMode, secret_name: Option<&str>) -> Tls {
    Tls {
        client: ClientTls { mode: client },
        peer: PeerTls { mode: Some(peer) },
        secret_name: secret_name.map(str::to_owned),
        issuer_ref: None,
    }
}

/// A reference to a cert-manager `ClusterIssuer`.
pub fn issuer() -> IssuerRef {
    IssuerRef {
        name: "corp".to_owned(),
        kind: "ClusterIssuer".to_owned(),
        group: "cert-manager.io".to_owned(),
    }
}

/// A `ClusterIP` listener named `edge` that routes to the voters.
pub fn listener() -> Listener {
    Listener {
        name: "edge".to_owned(),
        kind: ListenerType::ClusterIP,
        servers: ListenerServers::Voters,
        tls: ListenerTls::Allow,
        annotations: BTreeMap::new(),
        source_ranges: Vec::new(),
        host_names: Vec::new(),
    }
}

/// A `spec.backup` that uploads to S3 with credentials from a Secret.
pub fn backup() -> Backup {
    Backup {
        url: Some("s3://backups/demo".to_owned()),
        volume: None,
        credentials_secret_name: Some("demo-quorate-backup".to_owned()),
        region: None,
        service_account_name: None,
        encryption_key_secret_name: None,
        keep_for: "14d".to_owned(),
        snapshot_every: "24h".to_owned(),
    }
}

/// A `spec.bootstrap.fromBackup` that restores from S3 with credentials from a Secret.
pub fn from_backup() -> FromBackup {
    FromBackup {
        url: Some("s3://backups/old".to_owned()),
        credentials_secret_name: Some("old-quorate-backup".to_owned()),
        ..FromBackup::default()
    }
}

/// A `spec.site` named `east` whose servers vote and have the ids from `first_id` on.
pub fn site_spec(first_id: i32) -> Site {
    Site {
        name: "east".to_owned(),
        first_id,
        first_observer_id: None,
        role: SiteRole::Voter,
        seeds: Vec::new(),
        host: None,
        secret_name: "sites-quorate-files".to_owned(),
        ca_secret_name: None,
        prefer_leader: false,
        pod_services: None,
        service_export: false,
        service_export_group: None,
        external_servers: None,
        removed_sites: Vec::new(),
    }
}

/// A tenant of the ensemble `demo` with a digest login and the root `/NAME`.
pub fn tenant(name: &str) -> ZkTenant {
    ZkTenant {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some("default".to_owned()),
            uid: Some(format!("uid-of-{name}")),
            generation: Some(1),
            ..ObjectMeta::default()
        },
        spec: ZkTenantSpec {
            ensemble: EnsembleRef {
                name: "demo".to_owned(),
                namespace: None,
            },
            root: format!("/{name}"),
            login: Some(TenantLogin {
                kind: LoginType::Digest,
                subject: None,
                password_secret_name: None,
                exclusive: false,
                password_generation: 0,
                accept_previous_passwords: true,
            }),
            readers: Vec::new(),
            quota: None,
            service: None,
            when_deleted: DataRetention::Retain,
        },
        status: None,
    }
}
