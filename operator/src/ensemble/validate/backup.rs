//! Validates `spec.backup` and `spec.bootstrap.fromBackup`.
//!
//! Backups are taken by a dedicated observer with an agent sidecar on the same volume, so that voters are not
//! restarted, slowed down or given credentials for them.

use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::{Span, SpanRelativeTo};
use quorate_crd::{BACKUP_SUFFIX, Backup, BackupVolume, FromBackup, SITE_ID_COUNT};

use super::{InvalidSpec, ValidatedEnsemble};
use crate::ensemble::membership::VOTER_ID_MAX;

/// Default id of the backup observer: the last id in the first of the id blocks that observer zones get. No zone uses
/// this id, because a block has one more id than a zone can have observers.
const DEFAULT_BACKUP_ID: u8 = 2 * VOTER_ID_MAX + 1;

/// The supported URL schemes of object stores.
const SCHEMES: [&str; 3] = ["s3://", "gs://", "az://"];

/// The location of a backup and the credentials to access it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStore {
    /// The object store URL or the volume that holds the backup.
    pub location: BackupLocation,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// Name of the Secret whose entries become environment variables with the store's credentials.
    pub credentials: Option<String>,
    /// Name of the service account whose cloud identity grants access to the store.
    pub service_account: Option<String>,
    /// Name of the Secret with the backup's encryption key.
    pub key: Option<String>,
}

/// The location of a backup: an object store or a persistent volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupLocation {
    /// An `s3://`, `gs://` or `az://` URL.
    Url(String),
    /// A directory on a persistent volume.
    Volume {
        /// Name of the PersistentVolumeClaim.
        claim: String,
        /// Directory relative to the volume's root; empty for the root itself.
        path: String,
    },
}

/// The validated `spec.backup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSpec {
    /// The store that backups are written to.
    pub store: BackupStore,
    /// Retention period of backups, such as `14d`.
    pub keep_for: String,
    /// Whether nothing may expire, because the volumes are copies. The observation decides this.
    pub is_pruning_held: bool,
    /// Interval between snapshot uploads, such as `24h`.
    pub snapshot_every: String,
}

/// The backup from which a new ensemble is restored: the validated `spec.bootstrap.fromBackup`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSource {
    /// The store that holds the backup to restore.
    pub store: BackupStore,
    /// The point in time or zxid to restore to; `None` for the latest state.
    pub until: Option<RestorePoint>,
    /// Location of the separate `dataLogDir`, when restoring from a ZooKeeper server's `dataDir`.
    pub log: Option<BackupLocation>,
}

/// The target of a point-in-time restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// Restore the state as of this time.
    At(Timestamp),
    /// Restore up to this zxid, in the hexadecimal form that the user wrote.
    Zxid(String),
}

impl BackupLocation {
    /// Describes the backup location in a message for users.
    pub fn text(&self) -> String {
        match self {
            Self::Url(url) => url.clone(),
            Self::Volume { claim, path } if path.is_empty() => format!("volume {claim}"),
            Self::Volume { claim, path } => format!("volume {claim}, directory {path}"),
        }
    }
}

impl BackupSpec {
    /// Validates `spec.backup`.
    pub(super) fn read(spec: &Backup) -> Result<Self, InvalidSpec> {
        for (field, text) in [
            ("backup.keepFor", &spec.keep_for),
            ("backup.snapshotEvery", &spec.snapshot_every),
        ] {
            if !is_duration(text) {
                return Err(InvalidSpec::Backup(field, text.clone()));
            }
        }
        Ok(Self {
            store: BackupStore {
                location: parse_location(&spec.url, &spec.volume)?,
                region: region(&spec.region)?,
                credentials: check_backup_suffix(&spec.credentials_secret_name)?,
                service_account: check_backup_suffix(&spec.service_account_name)?,
                key: check_backup_suffix(&spec.encryption_key_secret_name)?,
            },
            keep_for: spec.keep_for.clone(),
            is_pruning_held: false,
            snapshot_every: spec.snapshot_every.clone(),
        })
    }
}

impl RestoreSource {
    /// Validates `spec.bootstrap.fromBackup`.
    pub(super) fn read(spec: &FromBackup) -> Result<Self, InvalidSpec> {
        let until = match (&spec.at, &spec.zxid) {
            (Some(at), _) => {
                let time = at.parse().map(RestorePoint::At);
                Some(time.map_err(|_| InvalidSpec::Backup("fromBackup.at", at.clone()))?)
            }
            (None, Some(zxid)) if is_zxid(zxid) => Some(RestorePoint::Zxid(zxid.clone())),
            (None, Some(zxid)) => {
                return Err(InvalidSpec::Backup("fromBackup.zxid", zxid.clone()));
            }
            (None, None) => None,
        };
        Ok(Self {
            store: BackupStore {
                location: parse_location(&spec.url, &spec.volume)?,
                region: region(&spec.region)?,
                credentials: check_backup_suffix(&spec.credentials_secret_name)?,
                service_account: check_backup_suffix(&spec.service_account_name)?,
                key: check_backup_suffix(&spec.encryption_key_secret_name)?,
            },
            until,
            log: spec
                .log_volume
                .is_some()
                .then(|| parse_location(&None, &spec.log_volume))
                .transpose()?,
        })
    }
}

impl ValidatedEnsemble {
    /// Returns the server id of the backup observer: the last id of the site's range. A site that starts at id 1 keeps
    /// the default, because it may have had a backup observer before it became a site.
    pub fn backup_id(&self) -> u8 {
        match self.first_id() {
            1 => DEFAULT_BACKUP_ID,
            first => first + (SITE_ID_COUNT - 1),
        }
    }

    /// Name of the backup observer's StatefulSet.
    pub fn backup_set_name(&self) -> String {
        format!("{}-backup", self.name)
    }

    /// Name of the backup observer's only pod.
    pub fn backup_pod(&self) -> String {
        format!("{}-0", self.backup_set_name())
    }

    /// Returns the backup that the first voter must restore. `None` once bootstrap has completed, so that pods no
    /// longer depend on that backup.
    pub fn pending_restore(&self) -> Option<&RestoreSource> {
        self.restore_source
            .as_ref()
            .filter(|_| !self.formation.complete)
    }
}

fn parse_location(
    url: &Option<String>,
    volume: &Option<BackupVolume>,
) -> Result<BackupLocation, InvalidSpec> {
    match (url, volume) {
        (Some(url), None) if is_url(url) => Ok(BackupLocation::Url(url.clone())),
        (None, Some(volume)) if is_path(&volume.path) => Ok(BackupLocation::Volume {
            claim: volume.claim_name.clone(),
            path: volume.path.clone(),
        }),
        (Some(url), _) => Err(InvalidSpec::Backup("url", url.clone())),
        (None, Some(volume)) => Err(InvalidSpec::Backup("volume.path", volume.path.clone())),
        (None, None) => Err(InvalidSpec::Backup("url", String::new())),
    }
}

/// Validates an S3 region. Only plain characters are allowed, because Kubernetes would expand `$(NAME)` from the
/// credentials Secret.
fn region(region: &Option<String>) -> Result<Option<String>, InvalidSpec> {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
    match region {
        Some(text) if !text.bytes().all(is_plain) => {
            Err(InvalidSpec::Backup("region", text.clone()))
        }
        region => Ok(region.clone()),
    }
}

/// Checks that the name of a Secret or service account ends in `BACKUP_SUFFIX`, by which its owner opts in to its use
/// by ensembles.
fn check_backup_suffix(name: &Option<String>) -> Result<Option<String>, InvalidSpec> {
    match name {
        Some(name) if !name.ends_with(BACKUP_SUFFIX) => Err(InvalidSpec::BackupName(name.clone())),
        name => Ok(name.clone()),
    }
}

/// Whether `url` is a supported object store URL. `$` is rejected, because Kubernetes expands `$(NAME)` in arguments.
fn is_url(url: &str) -> bool {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"!_.*()=-/:".contains(&b);
    SCHEMES.iter().any(|scheme| url.starts_with(scheme)) && url.bytes().all(plain)
}

fn is_path(path: &str) -> bool {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    let is_name =
        |part: &str| !part.is_empty() && !part.starts_with('.') && part.bytes().all(plain);
    path.is_empty() || path.split('/').all(is_name)
}

/// Whether `text` is a duration of at least a minute, as the backup agent parses it.
fn is_duration(text: &str) -> bool {
    let duration = text
        .parse::<Span>()
        .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    duration.is_ok_and(|duration| duration.as_mins() > 0)
}

fn is_zxid(text: &str) -> bool {
    let digits = text.strip_prefix("0x");
    digits.is_some_and(|digits| u64::from_str_radix(digits, 16).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::from_backup;
    use quorate_crd::OBSERVERS_PER_ZONE_MAX;

    #[test]
    fn no_voter_and_no_observer_can_have_the_id_of_the_backup() {
        const { assert!(DEFAULT_BACKUP_ID > VOTER_ID_MAX) };
        let block = VOTER_ID_MAX + 1;
        let mut blocks = (1..=7).map(|n| n * block..n * block + OBSERVERS_PER_ZONE_MAX);
        assert!(!blocks.any(|ids| ids.contains(&DEFAULT_BACKUP_ID)));
    }

    #[test]
    fn invalid_restore_source_is_rejected_without_relying_on_crd_validation() {
        let read = |change: fn(&mut FromBackup)| {
            let mut spec = from_backup();
            change(&mut spec);
            RestoreSource::read(&spec).map_err(|error| error.to_string())
        };
        assert!(read(|_| {}).is_ok());
        for (change, named) in [
            (
                (|spec| spec.url = Some("s3://a/$(HOME)".to_owned())) as fn(&mut FromBackup),
                "$(HOME)",
            ),
            (|spec| spec.url = None, "url"),
            (|spec| spec.at = Some("noon".to_owned()), "noon"),
            (|spec| spec.zxid = Some("12".to_owned()), "zxid"),
            (
                |spec| spec.credentials_secret_name = Some("operator-key".to_owned()),
                "-quorate-backup",
            ),
            (
                |spec| {
                    let path = "../other".to_owned();
                    let claim_name = "backups".to_owned();
                    (spec.url, spec.volume) = (None, Some(BackupVolume { claim_name, path }));
                },
                "../other",
            ),
        ] {
            let refused = read(change).unwrap_err();
            assert!(refused.contains(named), "{refused}");
        }
    }
}
