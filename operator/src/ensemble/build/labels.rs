//! Labels, selectors and the metadata that all objects of an ensemble share.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use quorate_crd::{ENSEMBLE_LABEL, ROLE_LABEL, ZONE_LABEL};

use crate::ensemble::validate::{ADDRESS_COUNT, ValidatedEnsemble};

/// Label with which the StatefulSet controller marks each pod with its name.
pub(super) const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";

/// The pod labels by which the Services of the connect string select their servers. See `routing.rs`.
pub const ADDRESS_LABELS: [&str; ADDRESS_COUNT + 1] = [
    "quorate.dev/connect-0",
    "quorate.dev/connect-1",
    "quorate.dev/connect-2",
    "quorate.dev/connect-3",
];

/// Label selector for the objects that the operator created, which limits its watches to them.
pub const MANAGED_BY_SELECTOR: &str = "app.kubernetes.io/managed-by=quorate-operator";

/// Labels of every object of the ensemble.
pub(super) fn common(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    BTreeMap::from(
        [
            ("app.kubernetes.io/name", "quorate"),
            ("app.kubernetes.io/instance", ensemble.name.as_str()),
            ("app.kubernetes.io/managed-by", "quorate-operator"),
            (ENSEMBLE_LABEL, ensemble.name.as_str()),
        ]
        .map(owned),
    )
}

/// The role of a server pod, as written in its `quorate.dev/role` label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Voter,
    /// Replicates the data and serves clients, but does not vote.
    Observer,
    /// An observer that serves no clients and whose files are backed up.
    Backup,
}

impl Role {
    fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Observer => "observer",
            Self::Backup => "backup",
        }
    }
}

/// Returns the labels that the operator sets on a server pod. `zone` is given only for observers.
pub(super) fn pod(
    ensemble: &ValidatedEnsemble,
    role: Role,
    zone: Option<&str>,
) -> BTreeMap<String, String> {
    let mut labels = common(ensemble);
    labels.extend(selector_labels(ensemble, role, zone));
    labels.insert(
        "app.kubernetes.io/component".to_owned(),
        role.as_str().to_owned(),
    );
    labels
}

/// Returns all labels of a voter's pod, including those from the user's template.
pub fn voter_pod_labels(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    merge(&ensemble.template.labels, pod(ensemble, Role::Voter, None))
}

/// Merges the user's labels with the operator's. The operator's win on conflict.
pub(super) fn merge(
    additions: &BTreeMap<String, String>,
    operator_labels: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut labels = additions.clone();
    labels.extend(operator_labels);
    labels
}

/// Returns the selector labels for the servers of one ensemble, role and zone. Selectors are immutable, so this is the
/// minimal set that identifies those pods in the namespace.
pub(super) fn selector_labels(
    ensemble: &ValidatedEnsemble,
    role: Role,
    zone: Option<&str>,
) -> BTreeMap<String, String> {
    let pairs = [
        (ENSEMBLE_LABEL, ensemble.name.as_str()),
        (ROLE_LABEL, role.as_str()),
    ];
    let zone = zone.map(|zone| (ZONE_LABEL, zone));
    BTreeMap::from_iter(pairs.into_iter().chain(zone).map(owned))
}

/// Returns the selector labels that match every server pod of the ensemble.
pub(super) fn all_servers(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    BTreeMap::from([(ENSEMBLE_LABEL, ensemble.name.as_str())].map(owned))
}

/// Returns the label selector for all objects that the operator created for the ensemble `name`.
pub fn ensemble_selector(name: &str) -> String {
    format!("{MANAGED_BY_SELECTOR},{ENSEMBLE_LABEL}={name}")
}

/// Returns the label selector for the voters' pods that the operator created for the ensemble `name`.
pub fn managed_voter_selector(name: &str) -> String {
    let role = Role::Voter.as_str();
    format!("{},{ROLE_LABEL}={role}", ensemble_selector(name))
}

/// Returns the labels that select the pods of voters.
pub fn voter_labels(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    selector_labels(ensemble, Role::Voter, None)
}

/// Returns the label selector for the pods and PersistentVolumeClaims of all servers.
pub fn servers_selector(ensemble: &ValidatedEnsemble) -> String {
    query(&all_servers(ensemble))
}

/// Returns the label selector for the observers' pods in all zones.
pub fn observer_selector(ensemble: &ValidatedEnsemble) -> String {
    query(&selector_labels(ensemble, Role::Observer, None))
}

fn query(labels: &BTreeMap<String, String>) -> String {
    let pairs = labels.iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(",")
}

/// Returns the metadata for an object of the ensemble. Its owner reference has it garbage-collected with the ensemble.
pub(in crate::ensemble) fn metadata(ensemble: &ValidatedEnsemble, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(ensemble.namespace.clone()),
        labels: Some(common(ensemble)),
        owner_references: Some(vec![ensemble.owner.clone()]),
        ..ObjectMeta::default()
    }
}

fn owned((key, value): (&str, &str)) -> (String, String) {
    (key.to_owned(), value.to_owned())
}
