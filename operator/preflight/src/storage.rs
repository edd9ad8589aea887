//! Determines which volumes hold the snapshots and transaction logs of the old servers.

use std::path::Path;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, VolumeMount};
use kube::ResourceExt;

use crate::{Installation, Settings, pod_spec, server_container};

/// Pairs of mount path and default `dataDir`, for the Bitnami and official ZooKeeper images.
const DATA_DEFAULTS: [(&str, &str); 2] = [
    ("/bitnami/zookeeper", "/bitnami/zookeeper/data"),
    ("/data", "/data"),
];

/// The default `dataLogDir` of the official ZooKeeper image.
const LOG_DEFAULT: &str = "/datalog";

/// The storage that backs a data or log directory of the old servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A volume from a claim template of the StatefulSet.
    Claim {
        /// The name of the volume claim template.
        template: String,
        /// The directory on the volume, without a leading slash.
        path: String,
    },
    /// Storage that is deleted with the pod.
    Ephemeral,
    /// Any other kind of volume, or the directory could not be determined.
    Unknown,
}

impl Installation {
    /// Returns the `volumeClaimTemplates` of the old StatefulSet.
    pub fn claim_templates(&self) -> &[PersistentVolumeClaim] {
        let spec = self.set.spec.as_ref();
        let templates = spec.and_then(|spec| spec.volume_claim_templates.as_deref());
        templates.unwrap_or_default()
    }

    fn mounts(&self) -> &[VolumeMount] {
        let container = server_container(&self.set);
        let mounts = container.and_then(|container| container.volume_mounts.as_deref());
        mounts.unwrap_or_default()
    }

    fn is_mounted(&self, path: &str) -> bool {
        let mut mounts = self.mounts().iter();
        mounts.any(|mount| Path::new(&mount.mount_path) == Path::new(path))
    }

    /// Returns the storage that backs the old servers' `dataDir`.
    pub fn data(&self, settings: &Settings) -> Location {
        let default = DATA_DEFAULTS
            .iter()
            .find(|(mount, _)| self.is_mounted(mount));
        let configured = settings.get("dataDir").filter(|dir| is_absolute(dir));
        if let Some(directory) = configured.or(default.map(|(_, directory)| *directory)) {
            return self.locate(directory);
        }
        let Some(pod) = pod_spec(&self.set) else {
            return Location::Unknown;
        };
        let mut volumes = pod.volumes.iter().flatten();
        let may_persist =
            volumes.any(|v| v.persistent_volume_claim.is_some() || v.host_path.is_some());
        match may_persist || !self.claim_templates().is_empty() {
            true => Location::Unknown,
            false => Location::Ephemeral,
        }
    }

    /// Returns the storage that backs `dataLogDir`; `None` if the transaction logs are stored with the snapshots.
    pub fn log(&self, settings: &Settings) -> Option<Location> {
        let default = self.is_mounted(LOG_DEFAULT).then_some(LOG_DEFAULT);
        let location = match settings.get("dataLogDir").or(default)? {
            directory if is_absolute(directory) => self.locate(directory),
            _ => Location::Unknown,
        };
        Some(location).filter(|location| *location != self.data(settings))
    }

    fn locate(&self, directory: &str) -> Location {
        // The four-letter word `conf` reports directories with `/version-2` appended.
        let directory = Path::new(directory.trim_end_matches("/version-2"));
        let mounts = self.mounts().iter();
        let below = mounts.filter_map(|m| Some((m, directory.strip_prefix(&m.mount_path).ok()?)));
        let Some((mount, rest)) = below.min_by_key(|(_, rest)| rest.components().count()) else {
            return Location::Ephemeral;
        };
        let mut templates = self.claim_templates().iter();
        if templates.any(|template| template.name_any() == mount.name) {
            let path = Path::new(mount.sub_path.as_deref().unwrap_or_default()).join(rest);
            return Location::Claim {
                template: mount.name.clone(),
                path: path.to_string_lossy().trim_matches('/').to_owned(),
            };
        }
        let volumes = pod_spec(&self.set).and_then(|pod| pod.volumes.as_ref());
        let volume = volumes.into_iter().flatten().find(|v| v.name == mount.name);
        match volume.is_some_and(|v| v.empty_dir.is_some() || v.ephemeral.is_some()) {
            true => Location::Ephemeral,
            false => Location::Unknown,
        }
    }
}

/// Whether `directory` is an absolute path with nothing that a shell would expand.
fn is_absolute(directory: &str) -> bool {
    directory.starts_with('/') && !directory.contains(['$', '`', '\\', ' '])
}
