//! What can be wrong with a spec, in words for people.

use quorate_crd::BACKUP_SUFFIX;

/// Why a spec cannot be carried out; shown in the Degraded condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSpec {
    /// Too long or not a DNS label.
    #[error(
        "metadata.name {0:?} must start with a letter and have 1 to 30 characters of a-z, 0-9 and '-'"
    )]
    Name(String),
    /// Not an allowed number of voters.
    #[error("voters.replicas is {0}; set 1, 3, 5 or 7")]
    Replicas(i32),
    /// Not a time that voters may be unavailable for.
    #[error("voters.replaceUnavailableAfter is {0:?}; set a time from 1m to 720h, such as 15m")]
    ReplaceAfter(String),
    /// Not a window for restarts.
    #[error(
        "updates.windows cannot have a window at {0:?} for {1:?}; write for example start 02:30 and a \
         duration from 10m to 24h, such as 2h"
    )]
    UpdateWindow(String, String),
    /// Not a size.
    #[error("voters.storage.size is {0:?}; write a number with a unit, such as 10Gi")]
    StorageSize(String),
    /// Not a number of observers that these zones can have.
    #[error(
        "observers.replicas is {0}; set at least the sum of minReplicas of all zones, and at most 31 for each \
         zone"
    )]
    ObserverReplicas(i32),
    /// A zone that cannot have observers.
    #[error(
        "observers.zones cannot have {0:?}: each zone may occur once, with minReplicas from 0 to 31, and \
         there are server ids for 7 zones; remove it, or remove another zone and wait until its pods are \
         deleted"
    )]
    ObserverZone(String),
    /// A name of a Secret that cannot be, or that the operator uses itself.
    #[error(
        "tls.secretName {0:?} must be the name of a Secret that the operator does not use itself; give it \
         another name, or remove tls.secretName"
    )]
    SecretName(String),
    /// A listener that cannot be.
    #[error("listener {0:?} is not valid: {1}")]
    Listener(String, &'static str),
    /// A field about backups that cannot be.
    #[error("{0} of a backup is {1:?}, which is not valid; see the rules of backup in docs/api.md")]
    Backup(&'static str, String),
    /// A Secret or a service account that nobody gave for backups.
    #[error(
        "backups may only use Secrets and service accounts whose name ends in {suffix}, and not {0:?}; create one with \
         such a name",
        suffix = BACKUP_SUFFIX
    )]
    BackupName(String),
    /// A field about the old ensemble that cannot be.
    #[error("bootstrap.fromEnsemble.{0} is not valid; see its rules in docs/api.md")]
    FromEnsemble(&'static str),
    /// A record of the status that only a person can have changed.
    #[error(
        "status.{0} was changed by something other than the operator; restore it from a backup of this \
             object"
    )]
    Record(&'static str),
    /// Not a key of a settings file.
    #[error("config key {0:?} must have at most 128 letters, digits, '.', '_' and '-'; rename it")]
    ConfigKey(String),
    /// A key that belongs to the operator.
    #[error("config key {0:?} is set by the operator; remove it")]
    ConfigKeyOwned(String),
    /// Not the key of a label.
    #[error(
        "networkPolicy selects the label {0:?}, which is not a valid label: a key has at most 63 letters, \
         digits, '.', '_' and '-', optionally after a domain and '/'; correct it"
    )]
    LabelKey(String),
    /// A value with a line break.
    #[error("the value of config key {0:?} has a line break; write it on one line")]
    ConfigValue(String),
}
