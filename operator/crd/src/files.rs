//! Additional volumes of the server pods, such as a Secret or ConfigMap with a file that a setting refers to.

use k8s_openapi::api::core::v1::{ConfigMapVolumeSource, EmptyDirVolumeSource, SecretVolumeSource};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Required name suffix of the user's Secrets that server pods may read.
pub const FILES_SUFFIX: &str = "-quorate-files";

/// An additional pod volume: a Secret or ConfigMap in the ensemble's namespace, or an `emptyDir`.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "(has(self.emptyDir) ? !has(self.secret) && !has(self.configMap) : has(self.secret) != has(self.configMap)) && \
         (!has(self.secret) || has(self.secret.secretName)) && \
         (!has(self.configMap) || (has(self.configMap.name) && size(self.configMap.name) > 0))"
    ).message(
        "a volume of the template must be either a Secret or a ConfigMap, or an empty directory: write secret: \
         {secretName: NAME}, configMap: {name: NAME} or emptyDir: {}"
    ),
    // The name suffix is the Secret owner's opt-in, so that permission to create ensembles does not grant access to
    // every Secret. None of the operator's own Secrets has this suffix.
    validation = Rule::new(
        "!has(self.secret) || !has(self.secret.secretName) || self.secret.secretName.endsWith('-quorate-files')"
    ).message(
        "servers may only read Secrets whose name ends in -quorate-files: copy the files into such a Secret, \
         for example NAME-quorate-files"
    )
)]
pub struct FileVolume {
    /// Name of the volume, referenced by `volumeMounts`. `data`, `conf` and `tls` are reserved.
    #[x_kube(
        validation = Rule::new(
            "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && !(self in ['data', 'conf', 'tls'])"
        ).message(
            "the name of a volume must contain only a-z, 0-9 and '-', and cannot be data, conf or tls, which \
             the operator uses; choose another name"
        )
    )]
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Secret that populates the volume, e.g. `{secretName: orders-quorate-files}`. Its name must end in
    /// `-quorate-files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretVolumeSource>,
    /// ConfigMap that populates the volume, e.g. `{name: collector-ca}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<ConfigMapVolumeSource>,
    /// Temporary directory for sidecars and init containers, e.g. `{sizeLimit: 100Mi}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDirVolumeSource>,
}

/// A mount of a volume within a container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileMount {
    /// Name of a volume in `template.volumes`.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Absolute path within the container at which the volume is mounted, e.g. `/etc/collector`.
    #[x_kube(
        validation = Rule::new(
            "self.matches('^(/[A-Za-z0-9_][A-Za-z0-9._-]*)+$') && !self.matches('^/(data|conf|tls)(/|$)')"
        ).message(
            "volumeMounts.mountPath must be an absolute path outside of /data, /conf and /tls, which the \
             operator uses; write for example /etc/collector"
        )
    )]
    #[schemars(length(min = 2, max = 256))]
    pub mount_path: String,
}
