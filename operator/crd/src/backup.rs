//! Backups: where they go, and how they are.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// What the names of Secrets and service accounts end in that pods may use for backups. Whoever may create ensembles
/// may not read every Secret, and whoever keeps one agrees by its name.
pub const BACKUP_SUFFIX: &str = "-quorate-backup";

/// Continuous backup of the ensemble. A pod of its own follows the leader without a vote, serves no clients, and
/// uploads every write within a minute.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.url) != has(self.volume)").message(
        "a backup needs either url or volume: write for example url: s3://backups/orders, or volume: \
         {claimName: backups}"
    )
)]
pub struct Backup {
    /// Where the backup is stored: `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`. Each ensemble
    /// needs a path of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "url_schema")]
    pub url: Option<String>,

    /// A volume instead of a URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<BackupVolume>,

    /// The region of an S3 bucket, e.g. `eu-west-1`. Set it for a bucket outside of the cluster's region if the pods use a
    /// service account: EKS overrides `AWS_REGION` of the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z0-9-]+$"))]
    pub region: Option<String>,

    /// A Secret whose keys become environment variables, e.g. `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Its
    /// name must end in `-quorate-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub credentials_secret_name: Option<String>,

    /// A service account with an identity of the cloud, instead of credentials. Its name must end in
    /// `-quorate-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub service_account_name: Option<String>,

    /// A Secret with the key that encrypts the backup, as `age-keygen` writes it, in its field `key.txt`. During a
    /// rotation it has several. Its name must end in `-quorate-backup`. Without it the backup is not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub encryption_key_secret_name: Option<String>,

    /// How long you can go back, in days or hours. Older files are deleted.
    #[serde(default = "two_weeks")]
    #[schemars(length(min = 2, max = 5), regex(pattern = "^[1-9][0-9]{0,3}[dh]$"))]
    pub keep_for: String,

    /// How often a snapshot is uploaded if there were writes, in days, hours or minutes. All writes in between are uploaded continuously.
    #[serde(default = "a_day")]
    #[schemars(length(min = 2, max = 5), regex(pattern = "^[1-9][0-9]{0,3}[dhm]$"))]
    pub snapshot_every: String,
}

/// A directory on a volume.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupVolume {
    /// PersistentVolumeClaim in the ensemble's namespace.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,

    /// Directory on the volume, e.g. `backups/orders`. Defaults to the whole volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[x_kube(
        validation = Rule::new(
            "self.matches('^([A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*)?$')"
        ).message(
            "volume.path must be a directory on the volume without a leading slash: write for example \
             backups/orders"
        )
    )]
    #[schemars(length(max = 256))]
    pub path: String,
}

/// The backup of an ensemble, as last seen by the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// Where it is stored.
    pub url: String,
    /// All writes up to this time are in the backup. Updated every ten minutes while all is well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<Time>,
    /// When the last snapshot was uploaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_at: Option<Time>,
    /// When the backup was last read back and replayed without a difference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_at: Option<Time>,
    /// What went wrong last; absent while all is well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

fn two_weeks() -> String {
    "14d".to_owned()
}

fn a_day() -> String {
    "24h".to_owned()
}

/// Without `$`, which Kubernetes expands in arguments, and without credentials, which would be seen.
pub(super) fn url_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "nullable": true,
        "maxLength": 1024,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^(s3|gs|az)://[a-z0-9]([a-z0-9._-]*[a-z0-9])?(/[A-Za-z0-9!_.*()=-]+)*/?$')",
            "message": "url must be s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH: write for \
                        example s3://backups/orders, and put credentials into a Secret",
        }],
    })
}

pub(super) fn name_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "nullable": true,
        "maxLength": 253,
        "x-kubernetes-validations": [{
            "rule": format!("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?{BACKUP_SUFFIX}$')"),
            "message": format!(
                "backups may only use Secrets and service accounts whose name ends in {BACKUP_SUFFIX}: create \
                 one, for example NAME{BACKUP_SUFFIX}"
            ),
        }],
    })
}

#[cfg(test)]
mod tests;
