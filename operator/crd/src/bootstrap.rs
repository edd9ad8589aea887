//! How an ensemble gets its first data.

use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::backup::{BackupVolume, name_schema, url_schema};
use super::migration::FromEnsemble;

/// How an ensemble gets its first data.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.fromBackup) != has(self.fromEnsemble)").message(
        "bootstrap needs either fromBackup or fromEnsemble: write one of them, or remove bootstrap"
    )
)]
pub struct Bootstrap {
    /// A backup that is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_backup: Option<FromBackup>,

    /// A running ensemble that is migrated with its sessions. `migration` says how far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_ensemble: Option<FromEnsemble>,
}

impl From<FromBackup> for Bootstrap {
    fn from(from_backup: FromBackup) -> Self {
        Self {
            from_backup: Some(from_backup),
            from_ensemble: None,
        }
    }
}

/// The backup that an ensemble begins with. The first voter restores it, and the others copy its data.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.url) != has(self.volume)").message(
        "fromBackup needs either url or volume: write for example url: s3://backups/orders, or volume: \
         {claimName: backups}"
    ),
    validation = Rule::new("!has(self.at) || !has(self.zxid)").message(
        "fromBackup can have at or zxid, not both: remove one of them"
    ),
    validation = Rule::new("!has(self.logVolume) || has(self.volume)").message(
        "fromBackup.logVolume needs volume, with the dataDir of the same server: add volume, or remove logVolume"
    )
)]
pub struct FromBackup {
    /// Where the backup is stored: `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "url_schema")]
    pub url: Option<String>,

    /// A volume instead of a URL, with a backup or with the data directory of a ZooKeeper server that is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<BackupVolume>,

    /// The `dataLogDir` of that server, if it has one. It may be on the same volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_volume: Option<BackupVolume>,

    /// The region of an S3 bucket, as in `backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z0-9-]+$"))]
    pub region: Option<String>,

    /// A Secret whose keys become environment variables, as in `backup`. Its name must end in `-quorate-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub credentials_secret_name: Option<String>,

    /// A service account with an identity of the cloud, instead of credentials. Its name must end in
    /// `-quorate-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub service_account_name: Option<String>,

    /// A Secret with the key of an encrypted backup, as in `backup`. Its name must end in `-quorate-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name_schema")]
    pub encryption_key_secret_name: Option<String>,

    /// Restores the data as it was at this time, e.g. `2026-03-01T12:00:00Z`. Defaults to the end of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "time_schema")]
    pub at: Option<String>,

    /// Restores the data up to this transaction, e.g. `0x500000012`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 18), regex(pattern = "^0x[0-9a-f]{1,16}$"))]
    pub zxid: Option<String>,
}

fn time_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "nullable": true, "format": "date-time" })
}
