//! Reads the state of the voters' volumes from their PersistentVolumeClaims and StorageClasses.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimCondition};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};

use super::containers::shorten;
use crate::ensemble::build::{servers_selector, voter_labels};
use crate::ensemble::record::Record;
use crate::ensemble::validate::volumes::VolumeSpec;
use crate::ensemble::validate::{ValidatedEnsemble, is_object_name};
use crate::error::{ApiResultExt, ReconcileError};
use crate::quantity::Size;

/// Claim annotation with the id of the ensemble whose data is on the volume.
pub const ENSEMBLE_ID_ANNOTATION: &str = "quorate.dev/ensemble-id";

/// Claim annotation with the last recorded membership of the ensemble whose data is on the volume.
pub const MEMBERS_ANNOTATION: &str = "quorate.dev/members";

/// Claim annotation with the name of the site that the volume belongs to.
pub const SITE_ANNOTATION: &str = "quorate.dev/site";

/// Claim annotation with the operator's other decisions, as JSON.
pub const STATE_ANNOTATION: &str = "quorate.dev/state";

/// Claim annotation that marks the volume of a removed voter for deletion.
pub const RETIRED_ANNOTATION: &str = "quorate.dev/retired";

/// The highest value of `voters.replicas`.
const VOTERS_MAX: u8 = 7;

/// The claim annotations that identify the ensemble whose data is on a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeOrigin {
    /// The id of the ensemble that wrote the data.
    pub ensemble_id: Option<String>,
    /// The ensemble's last recorded membership, as JSON.
    pub members: Option<String>,
    /// The name of the site, if the ensemble was one.
    pub site: Option<String>,
    /// The operator's other decisions, as JSON.
    pub state: Option<String>,
}

impl VolumeOrigin {
    /// Parses `state`; `None` if it is missing or invalid.
    pub(in crate::ensemble) fn record(&self) -> Option<Record> {
        let record: Record = serde_json::from_str(self.state.as_ref()?).ok()?;
        // The home appears in a command that the user is advised to run.
        let (namespace, name) = record.home.split_once('/')?;
        (is_object_name(namespace) && is_object_name(name)).then_some(record)
    }
}

/// Whether an owner of a claim stems from the retention policy of a StatefulSet.
pub(in crate::ensemble) fn is_workload(owner: &OwnerReference) -> bool {
    matches!(owner.kind.as_str(), "StatefulSet" | "Pod")
}

/// The observed state of a voter's data or log volume.
#[derive(Clone, Debug)]
pub struct ServerVolume {
    /// Name of the PersistentVolumeClaim.
    pub claim: String,
    /// The claim's `resourceVersion`, the precondition for patching it.
    pub version: String,
    /// The size that the claim requests.
    pub requested: Size,
    /// The actual size of the volume; `None` until the claim is bound.
    pub capacity: Option<Size>,
    /// Name of the StorageClass; `None` if the claim has no class.
    pub class: Option<String>,
    /// Whether the StorageClass allows volume expansion. `None` if the class does not exist, or was not read because
    /// the volume is bound and need not grow.
    pub expandable: Option<bool>,
    /// Whether the spec names another StorageClass, which does not exist.
    pub is_desired_class_missing: bool,
    /// Whether the claim has no volume, and names neither a volume nor a data source.
    pub is_blank: bool,
    /// Creation time of the claim.
    pub created: Option<Timestamp>,
    /// The time since which only the file system resize has been outstanding (`FileSystemResizePending`).
    pub resize_pending_since: Option<Timestamp>,
    /// The storage driver's error message if the expansion fails.
    pub resize_error: Option<String>,
    /// The claim's UID, the precondition for deleting it.
    pub uid: String,
    /// The objects with which the claim is garbage-collected.
    pub owners: Vec<OwnerReference>,
    /// Whether the claim has `RETIRED_ANNOTATION`.
    pub is_retired: bool,
    /// The annotations that identify the ensemble whose data is on the volume.
    pub origin: VolumeOrigin,
    /// Whether the claim lacks one of the voters' labels, or a label or an annotation that the spec asks for.
    pub lacks_metadata: bool,
}

impl ServerVolume {
    /// Whether deleting a StatefulSet or a pod would delete the claim.
    pub fn is_owned_by_workload(&self) -> bool {
        self.owners.iter().any(is_workload)
    }
}

/// A voter's claim that is being deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TerminatingClaim {
    /// The name of the claim.
    pub name: String,
    /// The voter's id, if the claim's StorageClass is not the one in the spec.
    pub of_other_class: Option<u8>,
}

#[cfg(test)]
impl From<String> for TerminatingClaim {
    fn from(name: String) -> Self {
        let of_other_class = None;
        Self {
            name,
            of_other_class,
        }
    }
}

/// The volumes of all voters, and of the backup pod.
#[derive(Debug, Default)]
pub(super) struct VoterVolumes {
    /// Data volumes by server id, excluding claims that are being deleted.
    pub(super) volumes: BTreeMap<u8, ServerVolume>,
    /// Separate log volumes by server id, excluding claims that are being deleted.
    pub(super) logs: BTreeMap<u8, ServerVolume>,
    pub(super) terminating: Vec<TerminatingClaim>,
    /// Data volumes whose claims are being deleted, by server id.
    pub(super) terminating_volumes: BTreeMap<u8, ServerVolume>,
    /// The backup pod's volumes by their names in the pod, excluding claims that are being deleted.
    pub(super) of_backup: BTreeMap<&'static str, ServerVolume>,
}

/// Lists the claims, and reads the StorageClasses on which a change of a volume depends.
pub(super) async fn volumes(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<VoterVolumes, ReconcileError> {
    let claims = claims(client, ensemble).await?;
    let mut found = VoterVolumes::default();
    let by_spec = [&mut found.volumes, &mut found.logs];
    for (spec, volumes) in ensemble.volume_specs().zip(by_spec) {
        for id in ensemble.own_ids() {
            let name = spec.claim_of(&ensemble.pod_of(id));
            let Some(claim) = claims.iter().find(|claim| claim.name_any() == name) else {
                continue;
            };
            if claim.metadata.deletion_timestamp.is_some() {
                let class = claim
                    .spec
                    .as_ref()
                    .and_then(|s| s.storage_class_name.as_ref());
                let of_other_class = spec.excludes_class(class).then_some(id);
                found.terminating.push(TerminatingClaim {
                    name,
                    of_other_class,
                });
                let data = read(claim).filter(|_| spec.name == ensemble.storage.name);
                found
                    .terminating_volumes
                    .extend(data.map(|volume| (id, volume)));
            } else if let Some(mut volume) = read(claim) {
                volume.lacks_metadata =
                    lacks_metadata(claim, spec) || lacks(claim.labels(), &voter_labels(ensemble));
                volumes.insert(id, volume);
            }
        }
        let name = spec.claim_of(&ensemble.backup_pod());
        let is_of_backup = |claim: &&PersistentVolumeClaim| {
            claim.name_any() == name && claim.metadata.deletion_timestamp.is_none()
        };
        let mut of_backup = claims.iter().find(is_of_backup).and_then(read);
        add_classes(
            client,
            spec,
            volumes.values_mut().chain(&mut of_backup).collect(),
        )
        .await?;
        found
            .of_backup
            .extend(of_backup.map(|volume| (spec.name, volume)));
    }
    Ok(found)
}

/// Reads the StorageClasses of the volumes that are too small or unbound, and the class that is to replace another.
async fn add_classes(
    client: &Client,
    spec: &VolumeSpec,
    volumes: Vec<&mut ServerVolume>,
) -> Result<(), ReconcileError> {
    let mut names = BTreeSet::new();
    for volume in &volumes {
        let is_lacking = volume.requested < spec.size || volume.capacity.is_none();
        names.extend(volume.class.clone().filter(|_| is_lacking));
        names.extend((spec.class.clone()).filter(|_| spec.excludes_class(volume.class.as_ref())));
    }
    let classes = classes(client, names).await?;
    let find = |class: &Option<String>| classes.get(class.as_ref()?).copied();
    for volume in volumes {
        volume.expandable = find(&volume.class);
        volume.is_desired_class_missing =
            spec.excludes_class(volume.class.as_ref()) && find(&spec.class).is_none();
    }
    Ok(())
}

/// Lists the claims with the ensemble's label, and fetches the voters' other ones by name: a StatefulSet uses a claim
/// that a user has created whatever its labels are.
async fn claims(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Vec<PersistentVolumeClaim>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.namespace);
    let params = ListParams::default().labels(&servers_selector(ensemble));
    let mut claims = api
        .list(&params)
        .await
        .api_context("list the volumes")?
        .items;
    let mut names = Vec::new();
    // A new ensemble may have fewer voters than the one whose volumes it gets.
    let is_new = !ensemble.formation.complete && ensemble.operation.is_none();
    let mut ids = ensemble.first_ids(if is_new {
        VOTERS_MAX
    } else {
        ensemble.replicas
    });
    ids.extend(
        ensemble
            .recorded_membership
            .iter()
            .flat_map(|members| members.voters.range(ensemble.own_ids())),
    );
    for id in ids {
        names.extend(
            ensemble
                .volume_specs()
                .map(|spec| spec.claim_of(&ensemble.pod_of(id))),
        );
    }
    names.retain(|name| claims.iter().all(|claim| claim.name_any() != *name));
    let others = try_join_all(names.iter().map(|name| api.get_opt(name))).await;
    claims.extend(others.api_context("get a volume")?.into_iter().flatten());
    Ok(claims)
}

fn lacks(found: &BTreeMap<String, String>, wanted: &BTreeMap<String, String>) -> bool {
    wanted
        .iter()
        .any(|(key, value)| found.get(key) != Some(value))
}

fn lacks_metadata(claim: &PersistentVolumeClaim, spec: &VolumeSpec) -> bool {
    lacks(claim.labels(), &spec.labels) || lacks(claim.annotations(), &spec.annotations)
}

/// Maps each named StorageClass to whether it allows volume expansion. Classes that do not exist are omitted.
async fn classes(
    client: &Client,
    names: BTreeSet<String>,
) -> Result<BTreeMap<String, bool>, ReconcileError> {
    let api: Api<StorageClass> = Api::all(client.clone());
    let look = async |name: String| -> Result<_, ReconcileError> {
        let found = api.get_opt(&name).await.api_context("get a StorageClass")?;
        Ok(found.map(|class| (name, class.allow_volume_expansion == Some(true))))
    };
    let found = try_join_all(names.into_iter().map(look)).await?;
    Ok(found.into_iter().flatten().collect())
}

fn read(claim: &PersistentVolumeClaim) -> Option<ServerVolume> {
    let metadata = &claim.metadata;
    let spec = claim.spec.as_ref()?;
    let requests = spec.resources.as_ref()?.requests.as_ref()?;
    let status = claim.status.as_ref();
    let conditions = status
        .and_then(|status| status.conditions.as_deref())
        .unwrap_or_default();
    let holds = |kind: &str| {
        let condition = conditions.iter().find(|condition| condition.type_ == kind);
        condition.filter(|condition| condition.status == "True")
    };
    let pending = holds("FileSystemResizePending");
    let notes = metadata.annotations.as_ref();
    let note = |key: &str| notes.and_then(|notes| notes.get(key)).cloned();
    Some(ServerVolume {
        claim: metadata.name.clone()?,
        version: metadata.resource_version.clone()?,
        requested: Size::parse(requests.get("storage")?)?,
        capacity: status
            .and_then(|status| status.capacity.as_ref()?.get("storage"))
            .and_then(Size::parse),
        class: spec
            .storage_class_name
            .clone()
            .filter(|name| !name.is_empty()),
        expandable: None,
        is_desired_class_missing: false,
        is_blank: spec.volume_name.is_none()
            && spec.selector.is_none()
            && spec.data_source.is_none()
            && spec.data_source_ref.is_none(),
        created: metadata.creation_timestamp.as_ref().map(|time| time.0),
        lacks_metadata: false,
        resize_pending_since: pending.and_then(|c| Some(c.last_transition_time.as_ref()?.0)),
        resize_error: ["ControllerResizeError", "NodeResizeError"]
            .into_iter()
            .find_map(holds)
            .map(condition_message),
        uid: claim.uid().unwrap_or_default(),
        owners: claim.owner_references().to_vec(),
        is_retired: note(RETIRED_ANNOTATION).is_some(),
        origin: VolumeOrigin {
            ensemble_id: note(ENSEMBLE_ID_ANNOTATION),
            members: note(MEMBERS_ANNOTATION),
            site: note(SITE_ANNOTATION),
            state: note(STATE_ANNOTATION),
        },
    })
}

fn condition_message(condition: &PersistentVolumeClaimCondition) -> String {
    let said = condition.message.as_ref().or(condition.reason.as_ref());
    shorten(said.unwrap_or(&condition.type_))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn claim(change: impl FnOnce(&mut Value)) -> Option<ServerVolume> {
        let mut object = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "data-demo-voter-0", "resourceVersion": "7"},
            "spec": {
                "resources": {"requests": {"storage": "2Gi"}},
                "storageClassName": "fast",
            },
            "status": {"capacity": {"storage": "1Gi"}},
        });
        change(&mut object);
        read(&from_value(object).unwrap())
    }

    #[test]
    fn claim_size_class_and_owner_are_read_from_the_pvc() {
        let plain = claim(|_| {}).unwrap();
        assert_eq!(plain.requested.to_string(), "2Gi");
        assert_eq!(plain.capacity.as_ref().unwrap().to_string(), "1Gi");
        assert_eq!(
            (plain.class.as_deref(), plain.version.as_str()),
            (Some("fast"), "7")
        );
        assert!(
            plain.resize_pending_since.is_none()
                && plain.resize_error.is_none()
                && !plain.is_owned_by_workload()
        );
        let unbound = claim(|c| c["status"] = json!({})).unwrap();
        assert_eq!(unbound.capacity, None);
        let no_class = claim(|c| c["spec"]["storageClassName"] = json!("")).unwrap();
        assert_eq!(no_class.class, None);
        let owned = claim(|c| {
            c["metadata"]["ownerReferences"] =
                json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "s", "uid": "u"}]);
        });
        assert!(owned.unwrap().is_owned_by_workload());
    }

    #[test]
    fn pvc_conditions_map_to_resize_pending_and_resize_error() {
        let with = |kind: &str, status: &str| {
            let condition = json!([{
                "type": kind, "status": status, "message": "no space in the pool",
                "lastTransitionTime": "2026-11-30T12:00:00Z",
            }]);
            claim(|c| c["status"]["conditions"] = condition).unwrap()
        };
        assert!(
            with("FileSystemResizePending", "True")
                .resize_pending_since
                .is_some()
        );
        assert!(
            with("FileSystemResizePending", "False")
                .resize_pending_since
                .is_none()
        );
        let trouble = with("ControllerResizeError", "True").resize_error;
        assert_eq!(trouble.as_deref(), Some("no space in the pool"));
        assert!(with("NodeResizeError", "True").resize_error.is_some());
        assert!(with("Resizing", "True").resize_error.is_none());
    }
}
