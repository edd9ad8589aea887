//! The data directories of a server pod, and builders for its volumes and mounts.

use k8s_openapi::api::core::v1::{KeyToPath, SecretVolumeSource, Volume, VolumeMount};

use super::servers::ServerGroup;
use crate::ensemble::validate::{DATA_VOLUME, LOG_VOLUME, ValidatedEnsemble};

/// Mount path of the data volume.
pub(in crate::ensemble) const DATA_DIR: &str = "/data";

/// Mount path of the separate transaction log volume. Per-zone observers have no such volume but share the same
/// `zoo.cfg`, so for them this is a plain subdirectory of the data volume.
pub(super) const LOG_DIR: &str = "/data/txlog";

/// Returns the mounts of the data volume and, if the group has one, the transaction log volume.
pub(super) fn data_mounts(
    ensemble: &ValidatedEnsemble,
    servers: ServerGroup<'_>,
) -> Vec<VolumeMount> {
    let has_log = ensemble.log_storage.is_some() && !matches!(servers, ServerGroup::Observers(_));
    let log = has_log.then(|| mount(LOG_VOLUME, LOG_DIR, None));
    [mount(DATA_VOLUME, DATA_DIR, None)]
        .into_iter()
        .chain(log)
        .collect()
}

pub(super) fn mount(name: &str, path: &str, read_only: Option<bool>) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only,
        ..VolumeMount::default()
    }
}

/// Builds a volume with the given `keys` of a Secret, or with all of its keys for `None`.
pub(super) fn secret_volume<'a>(name: &str, secret: &str, keys: Option<&[&'a str]>) -> Volume {
    let unchanged = |keys: &[&'a str]| keys.iter().map(|key| ((*key).to_owned(), *key)).collect();
    renaming_secret_volume(name, secret, keys.map(unchanged))
}

/// Like `secret_volume`, with a file name for each key.
pub(super) fn renaming_secret_volume(
    name: &str,
    secret: &str,
    files: Option<Vec<(String, &str)>>,
) -> Volume {
    let item = |(key, path): (String, &str)| KeyToPath {
        key,
        path: path.to_owned(),
        mode: None,
    };
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.to_owned()),
            // Not world-readable: the server reads the files through the pod's `fsGroup`.
            default_mode: Some(0o440),
            items: files.map(|files| files.into_iter().map(item).collect()),
            optional: None,
        }),
        ..Volume::default()
    }
}
