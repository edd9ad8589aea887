//! Backups: where they go, and from which one an ensemble begins.
//!
//! One server that observes and an agent beside it, on the same volume, so that no voter is restarted, slowed or
//! given credentials for it.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{BACKUP_SUFFIX, Backup, BackupVolume, FromBackup};

use super::{InvalidSpec, ValidatedEnsemble};
use crate::ensemble::membership::VOTER_ID_MAX;

/// Id of the server whose files are backed up: the last one of the first block of observers, which no zone uses,
/// because it has one observer less than ids.
pub const BACKUP_ID: u8 = 2 * VOTER_ID_MAX + 1;

/// What the URLs of backups begin with.
const SCHEMES: [&str; 3] = ["s3://", "gs://", "az://"];

/// Where a backup is, and what is needed to read and write it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// Where it is.
    pub place: Place,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// Secret with environment variables.
    pub credentials: Option<String>,
    /// Service account with an identity of the cloud.
    pub service_account: Option<String>,
    /// Secret with the key that it is encrypted with.
    pub key: Option<String>,
}

/// Where a backup is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// In an object store.
    Url(String),
    /// On a volume.
    Volume {
        /// Its claim.
        claim: String,
        /// The directory on it; empty for all of it.
        path: String,
    },
}

/// A backup as it is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSpec {
    /// Where it goes.
    pub store: Store,
    /// How long one can go back.
    pub keep_for: String,
    /// How often a snapshot is uploaded.
    pub snapshot_every: String,
}

/// What an ensemble begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Where it is.
    pub store: Store,
    /// Up to where it is restored; `None` for all of it.
    pub until: Option<Until>,
    /// The `dataLogDir` of the server whose `dataDir` is restored.
    pub log: Option<Place>,
}

/// A point in the history of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Until {
    /// A time.
    At(Timestamp),
    /// A transaction, as a person wrote it.
    Zxid(String),
}

impl Place {
    /// Where it is, for people.
    pub fn text(&self) -> String {
        match self {
            Self::Url(url) => url.clone(),
            Self::Volume { claim, path } if path.is_empty() => format!("volume {claim}"),
            Self::Volume { claim, path } => format!("volume {claim}, directory {path}"),
        }
    }
}

impl BackupSpec {
    /// Reads the spec.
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
            store: Store {
                place: place(&spec.url, &spec.volume)?,
                region: region(&spec.region)?,
                credentials: consenting(&spec.credentials_secret_name)?,
                service_account: consenting(&spec.service_account_name)?,
                key: consenting(&spec.encryption_key_secret_name)?,
            },
            keep_for: spec.keep_for.clone(),
            snapshot_every: spec.snapshot_every.clone(),
        })
    }
}

impl Origin {
    /// Reads the spec.
    pub(super) fn read(spec: &FromBackup) -> Result<Self, InvalidSpec> {
        let until = match (&spec.at, &spec.zxid) {
            (Some(at), _) => {
                let time = at.parse().map(Until::At);
                Some(time.map_err(|_| InvalidSpec::Backup("fromBackup.at", at.clone()))?)
            }
            (None, Some(zxid)) if is_zxid(zxid) => Some(Until::Zxid(zxid.clone())),
            (None, Some(zxid)) => {
                return Err(InvalidSpec::Backup("fromBackup.zxid", zxid.clone()));
            }
            (None, None) => None,
        };
        Ok(Self {
            store: Store {
                place: place(&spec.url, &spec.volume)?,
                region: region(&spec.region)?,
                credentials: consenting(&spec.credentials_secret_name)?,
                service_account: consenting(&spec.service_account_name)?,
                key: consenting(&spec.encryption_key_secret_name)?,
            },
            until,
            log: spec
                .log_volume
                .is_some()
                .then(|| place(&None, &spec.log_volume))
                .transpose()?,
        })
    }
}

impl ValidatedEnsemble {
    /// Name of the StatefulSet of the server whose files are backed up.
    pub fn backup_set_name(&self) -> String {
        format!("{}-backup", self.name)
    }

    /// Name of its pod.
    pub fn backup_pod(&self) -> String {
        format!("{}-0", self.backup_set_name())
    }

    /// What the first voter restores; `None` as soon as the ensemble has begun, so that no pod of it needs the
    /// backup it began with.
    pub fn restores(&self) -> Option<&Origin> {
        self.origin.as_ref().filter(|_| !self.formation.complete)
    }
}

fn place(url: &Option<String>, volume: &Option<BackupVolume>) -> Result<Place, InvalidSpec> {
    match (url, volume) {
        (Some(url), None) if is_url(url) => Ok(Place::Url(url.clone())),
        (None, Some(volume)) if is_path(&volume.path) => Ok(Place::Volume {
            claim: volume.claim_name.clone(),
            path: volume.path.clone(),
        }),
        (Some(url), _) => Err(InvalidSpec::Backup("url", url.clone())),
        (None, Some(volume)) => Err(InvalidSpec::Backup("volume.path", volume.path.clone())),
        (None, None) => Err(InvalidSpec::Backup("url", String::new())),
    }
}

/// Kubernetes would expand `$(NAME)` in it, from the Secret.
fn region(region: &Option<String>) -> Result<Option<String>, InvalidSpec> {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
    match region {
        Some(text) if !text.bytes().all(is_plain) => {
            Err(InvalidSpec::Backup("region", text.clone()))
        }
        region => Ok(region.clone()),
    }
}

/// A name whose owner agrees that pods of ensembles use what it names.
fn consenting(name: &Option<String>) -> Result<Option<String>, InvalidSpec> {
    match name {
        Some(name) if !name.ends_with(BACKUP_SUFFIX) => Err(InvalidSpec::BackupName(name.clone())),
        name => Ok(name.clone()),
    }
}

/// Kubernetes would put a variable in the place of `$(NAME)` in an argument.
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

fn is_duration(text: &str) -> bool {
    let number = text.strip_suffix(['d', 'h', 'm']);
    number.is_some_and(|number| number.parse::<u16>().is_ok_and(|number| number > 0))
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
        const { assert!(BACKUP_ID > VOTER_ID_MAX) };
        let block = VOTER_ID_MAX + 1;
        let mut blocks = (1..=7).map(|n| n * block..n * block + OBSERVERS_PER_ZONE_MAX);
        assert!(!blocks.any(|ids| ids.contains(&BACKUP_ID)));
    }

    #[test]
    fn what_the_api_server_would_refuse_is_refused_again() {
        let read = |change: fn(&mut FromBackup)| {
            let mut spec = from_backup();
            change(&mut spec);
            Origin::read(&spec).map_err(|error| error.to_string())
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
