//! Files for settings that name one: a Secret or a ConfigMap in the pods of the servers.

use k8s_openapi::api::core::v1::{ConfigMapVolumeSource, EmptyDirVolumeSource, SecretVolumeSource};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The end of the names of Secrets that pods of servers may read.
pub const FILES_SUFFIX: &str = "-quorate-files";

/// A volume of the pods: a Secret or a ConfigMap in the ensemble's namespace, or an empty directory.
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
    // Whoever may create ensembles may not read every Secret, and whoever keeps one agrees by its name.
    // No Secret that the operator makes ends so.
    validation = Rule::new(
        "!has(self.secret) || !has(self.secret.secretName) || self.secret.secretName.endsWith('-quorate-files')"
    ).message(
        "servers may only read Secrets whose name ends in -quorate-files: copy the files into such a Secret, \
         for example NAME-quorate-files"
    )
)]
pub struct FileVolume {
    /// Name of the volume, for `volumeMounts`.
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
    /// A Secret whose name ends in `-quorate-files`, e.g. `{secretName: orders-quorate-files}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretVolumeSource>,
    /// A ConfigMap, e.g. `{name: collector-ca}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<ConfigMapVolumeSource>,
    /// An empty directory for sidecars and init containers, e.g. `{sizeLimit: 100Mi}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDirVolumeSource>,
}

/// Where a volume is mounted.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileMount {
    /// Name of the volume.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The directory, e.g. `/etc/collector`.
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
