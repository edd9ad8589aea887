//! What can be wrong with a spec, in words for people.

use quorate_crd::{BACKUP_SUFFIX, FILES_SUFFIX};

use super::pods::Permission;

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
    #[error("the size of a volume is {0:?}; write a number with a unit, such as 10Gi")]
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
    /// A field of a template that the administrator has not allowed.
    #[error(
        "a template needs the permission {0}; remove that field, or add {0} to pods.allow of the operator's chart"
    )]
    NotAllowed(Permission),
    /// A service account that the administrator has not allowed.
    #[error(
        "a template cannot use the service account {0:?}; remove it, or add it to pods.allowedServiceAccounts of the \
         operator's chart"
    )]
    ServiceAccount(String),
    /// A variable from a Secret that is not meant for servers.
    #[error(
        "variables may only come from Secrets whose name ends in {suffix}, and not from {0:?}; copy the value into \
         such a Secret",
        suffix = FILES_SUFFIX
    )]
    VariableSecret(String),
    /// A Secret with passwords that is not meant for servers.
    #[error(
        "auth may only use Secrets whose name ends in {suffix}, and not {0:?}; copy the passwords into such a Secret",
        suffix = FILES_SUFFIX
    )]
    AuthSecret(String),
    /// A volume of a template with the name of one of the operator's.
    #[error("the operator uses the volume name {0}; choose another name in the template")]
    VolumeName(&'static str),
    /// A variable that would override the operator.
    #[error("template.env cannot set {0}; write the server's settings into spec.config")]
    OwnVariable(String),
    /// Two containers of one name.
    #[error("a pod has another container {0:?}; choose another name in the template")]
    ContainerName(String),
    /// A mount of a volume that the template does not have.
    #[error(
        "a container mounts {0:?}, which is missing in the volumes of its template; add the volume"
    )]
    ContainerMount(String),
    /// A label or annotation that claims cannot have.
    #[error(
        "the claims of voters cannot have the key {0:?}, which is invalid, or belongs to Kubernetes or the operator; remove it"
    )]
    ClaimKey(String),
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
