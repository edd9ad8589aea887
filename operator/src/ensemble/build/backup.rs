//! Pod additions for backup and restore: the agent sidecar of the backup observer, and the init container that restores
//! a backup before the first voter of a new ensemble starts.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EnvFromSource, EnvVar, PersistentVolumeClaimVolumeSource,
    SecretEnvSource, Volume, VolumeMount,
};
use quorate_admin::{ADMIN_PORT, BACKUP_PORT};

use super::containers::{pod_name_env, probe, restricted_security_context};
use super::files;
use super::servers::ServerGroup;
use super::volumes::{DATA_DIR, LOG_DIR, data_mounts, mount, secret_volume};
use crate::ensemble::validate::backup::{
    BackupLocation, BackupSpec, BackupStore, RestorePoint, RestoreSource,
};
use crate::ensemble::validate::{BACKUP_CONTAINER, RESTORE_CONTAINER, ValidatedEnsemble};

/// Name of the backup agent's container port.
const PORT_NAME: &str = "backup";

/// A retention period within which nothing expires.
const KEEP_ALL: &str = "36500d";

/// Name and mount path of the volume that stores backups.
const STORE_VOLUME: (&str, &str) = ("quorate-backups", "/backups");

/// Name and mount path of the volume with the `dataLogDir` of the ZooKeeper server that is restored from.
const OLD_LOG_VOLUME: (&str, &str) = ("quorate-old-log", "/old-log");

/// Name and mount path of the volume with the backup encryption key.
const KEY_VOLUME: (&str, &str) = ("quorate-backup-key", "/backup-key");

/// The Secret field that holds the backup encryption key, and the name of the mounted file.
const KEY_FILE: &str = "key.txt";

/// Pod label that enables Azure Workload Identity for the pod's service account.
const AZURE_LABEL: &str = "azure.workload.identity/use";

/// Additions to a server pod for backup or restore.
#[derive(Default)]
pub(super) struct BackupPodParts {
    pub(super) init_containers: Vec<Container>,
    pub(super) sidecars: Vec<Container>,
    /// Volumes that the backup or restore container mounts.
    pub(super) volumes: Vec<Volume>,
    /// Service account whose cloud identity grants access to the backup store.
    pub(super) service_account: Option<String>,
    /// Extra pod labels, for workload identity.
    pub(super) labels: BTreeMap<String, String>,
}

/// Returns the pod additions for a server group: the agent for the backup observer, and the restore container for
/// voters while a restore is pending.
pub(super) fn parts(ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>) -> BackupPodParts {
    match (servers, &ensemble.backup, ensemble.pending_restore()) {
        (ServerGroup::Backup, Some(backup), _) => BackupPodParts {
            sidecars: vec![agent(ensemble, backup)],
            ..store_access(&backup.store, false)
        },
        (ServerGroup::Voters, _, Some(origin)) => {
            let mut parts = store_access(&origin.store, true);
            let mut restorer = restore_container(ensemble, origin);
            if let Some(BackupLocation::Volume { claim, path }) = &origin.log {
                // A pod cannot list the same claim twice, so reuse the backup volume if the log is on the same claim.
                let is_shared = matches!(&origin.store.location, BackupLocation::Volume { claim: data, .. } if data == claim);
                let (name, root) = if is_shared {
                    STORE_VOLUME
                } else {
                    OLD_LOG_VOLUME
                };
                if !is_shared {
                    parts.volumes.push(claim_volume(name, claim, true));
                    restorer.volume_mounts.get_or_insert_default().push(mount(
                        name,
                        root,
                        Some(true),
                    ));
                }
                let words = ["--data-log-dir".to_owned(), format!("{root}/{path}")];
                restorer.args.get_or_insert_default().extend(words);
            }
            parts.init_containers.push(restorer);
            parts
        }
        _ => BackupPodParts::default(),
    }
}

fn claim_volume(name: &str, claim: &str, read_only: bool) -> Volume {
    Volume {
        name: name.to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: claim.to_owned(),
            // Mark the volume itself read-only, so that the kubelet does not change the ownership of its files.
            read_only: read_only.then_some(true),
        }),
        ..Volume::default()
    }
}

fn store_access(store: &BackupStore, read_only: bool) -> BackupPodParts {
    let claimed = match &store.location {
        BackupLocation::Url(_) => None,
        BackupLocation::Volume { claim, .. } => {
            Some(claim_volume(STORE_VOLUME.0, claim, read_only))
        }
    };
    let key = store
        .key
        .as_ref()
        .map(|secret| secret_volume(KEY_VOLUME.0, secret, Some(&[KEY_FILE])));
    BackupPodParts {
        volumes: claimed.into_iter().chain(key).collect(),
        service_account: store.service_account.clone(),
        labels: store
            .service_account
            .iter()
            .map(|_| (AZURE_LABEL.to_owned(), "true".to_owned()))
            .collect(),
        ..BackupPodParts::default()
    }
}

/// Builds the backup agent sidecar, which uploads the observer's snapshots and transaction logs.
fn agent(ensemble: &ValidatedEnsemble, backup: &BackupSpec) -> Container {
    let admin = format!("http://127.0.0.1:{ADMIN_PORT}");
    let listen = format!("0.0.0.0:{BACKUP_PORT}");
    let place = match &backup.store.location {
        BackupLocation::Url(url) => url.clone(),
        BackupLocation::Volume { path, .. } => format!("file://{}", directory(path)),
    };
    let mut words = vec![
        "backup",
        "run",
        &place,
        "--data-dir",
        DATA_DIR,
        "--admin",
        &admin,
        "--snapshot-every",
        &backup.snapshot_every,
        "--keep",
        if backup.is_pruning_held {
            KEEP_ALL
        } else {
            &backup.keep_for
        },
        "--listen",
        &listen,
    ];
    if ensemble.log_storage.is_some() {
        words.extend(["--data-log-dir", LOG_DIR]);
    }
    let restored_from = ensemble
        .restore_source
        .as_ref()
        .map(|origin| &origin.store.location);
    words.extend((restored_from == Some(&backup.store.location)).then_some("--after-restore"));
    Container {
        name: BACKUP_CONTAINER.to_owned(),
        ports: Some(vec![ContainerPort {
            name: Some(PORT_NAME.to_owned()),
            container_port: i32::from(BACKUP_PORT),
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        liveness_probe: Some(probe(PORT_NAME, "/livez", 10, 3)),
        ..container(ensemble, &backup.store, &words, false)
    }
}

/// Builds the init container that restores the backup onto the first voter's volume. It does nothing on other voters,
/// or if the volume already has data.
fn restore_container(ensemble: &ValidatedEnsemble, origin: &RestoreSource) -> Container {
    let place = match &origin.store.location {
        BackupLocation::Url(url) => url.clone(),
        // Pass a plain path, not a `file://` URL: the volume may also hold a ZooKeeper data directory.
        BackupLocation::Volume { path, .. } => directory(path),
    };
    let mut words = vec!["restore", &place, "--bootstrap", "--to", DATA_DIR];
    let at = match &origin.until {
        Some(RestorePoint::At(time)) => Some(["--at".to_owned(), time.to_string()]),
        Some(RestorePoint::Zxid(zxid)) => Some(["--zxid".to_owned(), zxid.clone()]),
        None => None,
    };
    words.extend(at.iter().flatten().map(String::as_str));
    let mut container = container(ensemble, &origin.store, &words, true);
    RESTORE_CONTAINER.clone_into(&mut container.name);
    (container.env.get_or_insert_default()).push(pod_name_env("QUORATE_POD_NAME"));
    container
}

/// Builds a container that runs the server image with access to the backup store. It gets a voter's resources, because
/// it loads the whole data tree.
fn container(
    ensemble: &ValidatedEnsemble,
    store: &BackupStore,
    arguments: &[&str],
    read_only: bool,
) -> Container {
    let mut args: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
    if store.key.is_some() {
        let file = format!("{}/{KEY_FILE}", KEY_VOLUME.1);
        args.extend(["--key-file".to_owned(), file]);
    }
    Container {
        image: Some(ensemble.image.clone()),
        image_pull_policy: Some(super::pull_policy(&ensemble.image).to_owned()),
        args: Some(args),
        // Set the region in `env`: otherwise the EKS webhook injects the cluster's region there, overriding `envFrom`.
        env: store.region.as_ref().map(|region| {
            vec![EnvVar {
                name: "AWS_REGION".to_owned(),
                value: Some(region.clone()),
                value_from: None,
            }]
        }),
        env_from: store.credentials.as_ref().map(|secret| {
            vec![EnvFromSource {
                secret_ref: Some(SecretEnvSource {
                    name: secret.clone(),
                    optional: None,
                }),
                ..EnvFromSource::default()
            }]
        }),
        resources: ensemble.resources.clone(),
        security_context: Some(restricted_security_context()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts(ensemble, store, read_only)),
        ..Container::default()
    }
}

/// Returns the mounts of a backup or restore container. They include the user's template mounts, which may provide the
/// CA certificate of the object store.
fn mounts(ensemble: &ValidatedEnsemble, store: &BackupStore, read_only: bool) -> Vec<VolumeMount> {
    let claimed = matches!(store.location, BackupLocation::Volume { .. });
    let claimed = claimed.then(|| mount(STORE_VOLUME.0, STORE_VOLUME.1, read_only.then_some(true)));
    let key = store.key.as_ref();
    let key = key.map(|_| mount(KEY_VOLUME.0, KEY_VOLUME.1, Some(true)));
    let data = data_mounts(ensemble, ServerGroup::Voters);
    let files = files::mounts(&ensemble.template);
    let ours = data.into_iter().chain(claimed).chain(key);
    ours.chain(files).collect()
}

/// Maps a directory on the backup volume to its absolute path in the container.
fn directory(path: &str) -> String {
    match path {
        "" => STORE_VOLUME.1.to_owned(),
        path => format!("{}/{path}", STORE_VOLUME.1),
    }
}

#[cfg(test)]
mod tests;
