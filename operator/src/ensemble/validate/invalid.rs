//! The validation errors of a `ZkEnsemble` spec, with messages for users.

use quorate_crd::{BACKUP_SUFFIX, FILES_SUFFIX};

use super::permission::Permission;

/// The reason why a spec is invalid; shown in the Degraded condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSpec {
    /// The ensemble's name is too long or not a DNS label.
    #[error(
        "metadata.name {0:?} must start with a letter and have 1 to 30 characters of a-z, 0-9 and '-'"
    )]
    Name(String),
    /// The number of voters is not 1, 3, 5 or 7, or not from 1 to 7 in a site.
    #[error("voters.replicas is {0}; set 1, 3, 5 or 7")]
    Replicas(i32),
    /// `voters.replaceUnavailableAfter` is not a duration in the allowed range.
    #[error("voters.replaceUnavailableAfter is {0:?}; set a time from 1m to 720h, such as 15m")]
    ReplaceAfter(String),
    /// An update window has an invalid start or duration.
    #[error(
        "updates.windows cannot have a window at {0:?} for {1:?}; write for example start 02:30 and a \
         duration from 10m to 24h, such as 2h"
    )]
    UpdateWindow(String, String),
    /// A volume size is not a valid quantity.
    #[error("the size of a volume is {0:?}; write a number with a unit, such as 10Gi")]
    StorageSize(String),
    /// The number of observers is above the capacity of the zones.
    #[error("observers.replicas is {0}; set at most 31 for each zone")]
    ObserverReplicas(i32),
    /// An observer zone is listed twice, has an invalid `minReplicas`, or cannot get a block of server ids.
    #[error(
        "observers.zones cannot have {0:?}: each zone may occur once, with minReplicas from 0 to 31, and \
         there are server ids for 7 zones; remove it, or remove another zone and wait until its pods are \
         deleted"
    )]
    ObserverZone(String),
    /// `tls.secretName` is not a valid name, or is reserved for one of the operator's own Secrets.
    #[error(
        "tls.secretName {0:?} must be the name of a Secret that the operator does not use itself; give it \
         another name, or remove tls.secretName"
    )]
    SecretName(String),
    /// A listener is invalid: its name and the reason.
    #[error("listener {0:?} is not valid: {1}")]
    Listener(String, &'static str),
    /// A backup or restore field is invalid: its name and value.
    #[error(
        "{0} of a backup is {1:?}, which is not valid; see the rules of backup in docs/reference/api.md"
    )]
    Backup(&'static str, String),
    /// A Secret or service account for backups lacks the name suffix that opts it in.
    #[error(
        "backups may only use Secrets and service accounts whose name ends in {suffix}, and not {0:?}; create one with \
         such a name",
        suffix = BACKUP_SUFFIX
    )]
    BackupName(String),
    /// A pod template uses a field that the administrator has not allowed.
    #[error(
        "a template needs the permission {0}; remove that field, or add {0} to pods.allow of the operator's chart"
    )]
    NotAllowed(Permission),
    /// A pod template uses a service account that the administrator has not allowed.
    #[error(
        "a template cannot use the service account {0:?}; remove it, or add it to pods.allowedServiceAccounts of the \
         operator's chart"
    )]
    ServiceAccount(String),
    /// An environment variable refers to a Secret that lacks the name suffix that opts it in.
    #[error(
        "variables may only come from Secrets whose name ends in {suffix}, and not from {0:?}; copy the value into \
         such a Secret",
        suffix = FILES_SUFFIX
    )]
    VariableSecret(String),
    /// `spec.auth` refers to a Secret that lacks the name suffix that opts it in.
    #[error(
        "auth may only use Secrets whose name ends in {suffix}, and not {0:?}; copy the passwords into such a Secret",
        suffix = FILES_SUFFIX
    )]
    AuthSecret(String),
    /// A template volume refers to a Secret that lacks the name suffix that opts it in.
    #[error(
        "servers may only read Secrets whose name ends in {suffix}, and not {0:?}; copy the files into such a Secret",
        suffix = FILES_SUFFIX
    )]
    VolumeSecret(String),
    /// A template mounts a volume at or below a directory that the operator reserves.
    #[error(
        "template.volumeMounts cannot use the path {0:?}, because the operator uses /data, /conf, /tls and \
         /quorate-auth; choose another path"
    )]
    MountPath(String),
    /// A template volume has a name that the operator reserves.
    #[error("the operator uses the volume name {0}; choose another name in the template")]
    VolumeName(&'static str),
    /// `template.env` sets a variable that would override the operator's configuration.
    #[error("template.env cannot set {0}; write the server's settings into spec.config")]
    OwnVariable(String),
    /// Two containers of a pod have the same name.
    #[error("a pod has another container {0:?}; choose another name in the template")]
    ContainerName(String),
    /// An extra container mounts a volume that its template does not declare.
    #[error(
        "a container mounts {0:?}, which is missing in the volumes of its template; add the volume"
    )]
    ContainerMount(String),
    /// A label or annotation key for the volume claims is invalid or reserved.
    #[error(
        "the claims of voters cannot have the key {0:?}, which is invalid, or belongs to Kubernetes or the operator; remove it"
    )]
    ClaimKey(String),
    /// The named field of `bootstrap.fromEnsemble` is invalid.
    #[error("bootstrap.fromEnsemble.{0} is not valid; see its rules in docs/reference/api.md")]
    FromEnsemble(&'static str),
    /// A field of `spec.site` is invalid: its name, its value and the remedy.
    #[error("site.{0} cannot be {1:?}; {2}")]
    Site(&'static str, String, &'static str),
    /// `spec.site` conflicts with another field: the conflict and the remedy.
    #[error("site cannot be combined with {0}")]
    SiteConflict(&'static str),
    /// The named status field has a value that the operator never writes.
    #[error(
        "status.{0} was changed by something other than the operator; restore it from a backup of this \
             object"
    )]
    CorruptStatus(&'static str),
    /// A key in `spec.config` is empty, too long or has invalid characters.
    #[error("config key {0:?} must have at most 128 letters, digits, '.', '_' and '-'; rename it")]
    ConfigKey(String),
    /// `spec.config` has a key that only the operator may set.
    #[error("config key {0:?} is set by the operator; remove it")]
    ConfigKeyOwned(String),
    /// A selector in `spec.networkPolicy` has an invalid label key.
    #[error(
        "networkPolicy selects the label {0:?}, which is not a valid label: a key has at most 63 letters, \
         digits, '.', '_' and '-', optionally after a domain and '/'; correct it"
    )]
    LabelKey(String),
    /// The value of this key in `spec.config` contains a line break.
    #[error("the value of config key {0:?} has a line break; write it on one line")]
    ConfigValue(String),
}
