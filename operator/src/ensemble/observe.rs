//! What is there: the StatefulSets, the pods, their zones, and what the servers say themselves.
//!
//! All of it is read anew in each reconcile, past any cache, because the planner takes pods away
//! by it. A server that stays silent is part of the observation.

mod changes;
mod containers;
mod departures;
mod fence;
mod old;
mod old_services;
mod pods;
mod prune;
mod sets;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, ListParams};
use kube::{Client, Resource, ResourceExt};
use quorate_admin::BackupPage;
use quorate_crd::ZkEnsemble;
use serde::de::DeserializeOwned;

pub use self::containers::Fault;
pub use self::departures::Departure;
#[cfg(test)]
pub(super) use self::fence::REFUSAL as FENCE_REFUSAL;
pub use self::old::{OldEnsemble, OldPod, OldSet};
#[cfg(test)]
pub(super) use self::old_services::old_services;
pub use self::old_services::{OLD_SELECTOR_ANNOTATION, OldService, Selector};
pub use self::pods::ServerPod;
use self::pods::pods_of;
use self::prune::to_prune;
pub use self::prune::{Prunable, PrunableKind};
pub use self::sets::{ServerSet, SetIdentity};
pub use self::volumes::{ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, Origin, ServerVolume};
use super::build::ensemble_selector;
use super::certificates;
use super::certificates::Certificates;
use super::endpoints::Exposure;
use super::error::{Called, ReconcileError};
use super::membership::VOTER_ID_MAX;
use super::validate::ValidatedEnsemble;
use super::validate::backup::BACKUP_ID;
use super::validate::observers::ObserverGroup;
use super::validate::tls::CertificateSource;
use super::validate::volumes::VolumeSpec;
use crate::members::{MemberReport, Members};

/// Label of nodes, and with newer Kubernetes of pods, that names their zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// What was found of one ensemble.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The StatefulSet of the voters; `None` before it was made.
    pub voter_set: Option<ServerSet>,
    /// Pods of voters by server id.
    pub voters: BTreeMap<u8, ServerPod>,
    /// Volumes of voters by server id.
    pub volumes: BTreeMap<u8, ServerVolume>,
    /// Their separate log volumes.
    pub log_volumes: BTreeMap<u8, ServerVolume>,
    /// Claims of voters that are being deleted.
    pub leaving_claims: Vec<String>,
    /// The observers by zone: of all that are wanted, and of others that have pods still.
    pub observers: BTreeMap<String, ObserverPods>,
    /// The server whose files are backed up, and the agent beside it.
    pub backup: BackupPod,
    /// The ensemble that this one is or was migrated from.
    pub old: OldEnsemble,
    /// Certificates, where there is TLS.
    pub certificates: Option<Certificates>,
    /// How the Services are reached that are there, by name.
    pub services: BTreeMap<String, Exposure>,
    /// Objects of the ensemble that are not wanted any more.
    pub to_prune: Vec<Prunable>,
    /// Versions of the objects that were read, by "Kind name": nothing is written over anything else.
    pub versions: BTreeMap<String, String>,
    /// Objects that carry our names but belong to someone else, as "Kind name".
    pub foreign: Vec<String>,
    /// Those of an earlier ensemble of this name, which Kubernetes is about to delete.
    pub of_earlier: Vec<String>,
}

/// The observers of one zone.
#[derive(Clone, Debug, Default)]
pub struct ObserverPods {
    /// Their StatefulSet; `None` before it was made.
    pub set: Option<ServerSet>,
    /// Pods by server id.
    pub pods: BTreeMap<u8, ServerPod>,
}

/// The server whose files are backed up, and the agent beside it.
#[derive(Clone, Debug, Default)]
pub struct BackupPod {
    /// Its StatefulSet; `None` before it was made.
    pub set: Option<ServerSet>,
    /// Its pod.
    pub pod: Option<ServerPod>,
    /// How the agent ended last, with its last words.
    pub end: Option<String>,
    /// What the agent says; `None` when it did not answer.
    pub report: Option<BackupPage>,
}

/// Reads the object itself; `None` when there is nothing to do for it any more.
///
/// # Errors
///
/// When the API server does not answer.
pub async fn object(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<ZkEnsemble>, ReconcileError> {
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), namespace);
    let object = api.get_opt(name).await.called("get the ZkEnsemble")?;
    Ok(object.filter(|object| object.metadata.deletion_timestamp.is_none()))
}

/// Reads everything about the ensemble but the object itself.
///
/// # Errors
///
/// When the API server does not answer. Silent servers are no error.
pub async fn cluster<M: Members>(
    client: &Client,
    members: &M,
    ensemble: &ValidatedEnsemble,
) -> Result<Observed, ReconcileError> {
    let (sets, pods, others, services, budgets, policies, volumes, (of_tls, certificates)) = futures::try_join!(
        server_sets(client, ensemble),
        list::<Pod>(client, ensemble, "list the pods"),
        other_objects(client, ensemble),
        list::<Service>(client, ensemble, "list the Services"),
        list::<PodDisruptionBudget>(client, ensemble, "list the PodDisruptionBudgets"),
        list::<NetworkPolicy>(client, ensemble, "list the NetworkPolicies"),
        volumes::volumes(client, ensemble),
        certificates(client, ensemble),
    )?;
    let mut found = Found::default();
    for (what, metadata) in others.into_iter().chain(of_tls) {
        found.note(what, metadata, ensemble);
    }
    let set_of = |name: &str| sets.iter().find(|set| set.name_any() == name);
    let ours = |found: &mut Found, name: &str| {
        let set = set_of(name);
        let what = format!("StatefulSet {name}");
        let metadata = set.map(|set| set.metadata.clone());
        let ours = found.note(what, metadata, ensemble);
        set.filter(|_| ours).cloned().map(ServerSet::from)
    };
    let name = ensemble.voter_set_name();
    let voter_set = ours(&mut found, &name);
    let mut voters = pods_of(&pods, (&name, set_of(&name)), 1);
    voters.retain(|id, _| *id <= VOTER_ID_MAX);
    let mut observers = BTreeMap::new();
    for (zone, id_base) in zones(ensemble) {
        let name = ensemble.observer_set_name(&zone);
        let set = ours(&mut found, &name);
        let pods = pods_of(&pods, (&name, set_of(&name)), id_base);
        observers.insert(zone, ObserverPods { set, pods });
    }
    let pod = ensemble.backup_pod();
    let is_backup = |found: &&Pod| found.metadata.name.as_ref() == Some(&pod);
    let name = ensemble.backup_set_name();
    let backup = BackupPod {
        set: ours(&mut found, &name),
        pod: pods_of(&pods, (&name, set_of(&name)), BACKUP_ID).remove(&BACKUP_ID),
        end: pods
            .iter()
            .find(is_backup)
            .and_then(containers::end_of_agent),
        report: None,
    };
    let mut to_prune = to_prune(ensemble, &sets, &services, &budgets, &policies);
    let old = old_ensemble(client, members, ensemble, &mut found, &mut to_prune).await?;
    let mut observed = Observed {
        voter_set,
        voters,
        volumes: volumes.volumes,
        log_volumes: volumes.logs,
        leaving_claims: volumes.leaving,
        observers,
        backup,
        old,
        certificates,
        services: services.iter().filter_map(Exposure::of).collect(),
        to_prune,
        versions: found.versions,
        foreign: found.foreign,
        of_earlier: found.of_earlier,
    };
    hear(client, members, &mut observed).await?;
    Ok(observed)
}

/// Reads the ensemble that this one is or was migrated from, and notes the EndpointSlices for its Services.
async fn old_ensemble<M: Members>(
    client: &Client,
    members: &M,
    ensemble: &ValidatedEnsemble,
    found: &mut Found,
    to_prune: &mut Vec<Prunable>,
) -> Result<OldEnsemble, ReconcileError> {
    let Some(spec) = &ensemble.migration else {
        return Ok(OldEnsemble::default());
    };
    // Kubernetes copies the labels of the ensemble's own Services to their slices.
    let mut slices = list::<EndpointSlice>(client, ensemble, "list the EndpointSlices").await?;
    slices.retain(|slice| is_ours(&slice.metadata, ensemble));
    let old = Box::pin(old::observe(client, members, (ensemble, spec), &slices)).await?;
    let services = old.services.iter();
    let wanted = services.map(|service| ensemble.slice_name(&service.name));
    let wanted: Vec<String> = wanted.collect();
    for slice in slices {
        let (what, metadata) = (
            format!("EndpointSlice {}", slice.name_any()),
            slice.metadata,
        );
        to_prune.extend(Prunable::unless_wanted(
            PrunableKind::EndpointSlice,
            &metadata,
            &wanted,
        ));
        found.note(what, Some(metadata), ensemble);
    }
    Ok(old)
}

/// Adds what nodes, servers and the agent of the backup say.
async fn hear<M: Members>(
    client: &Client,
    members: &M,
    observed: &mut Observed,
) -> Result<(), ReconcileError> {
    let (zones, reports, backup) = futures::join!(
        zones_of_nodes(client, observed),
        ask_all(members, observed),
        ask_backup(members, observed)
    );
    let zones = zones?;
    observed.backup.report = backup;
    for (id, server) in observed.all_mut() {
        if server.zone.is_none() {
            let node = server.node.as_ref();
            server.zone = node.and_then(|node| zones.get(node).cloned());
        }
        server.report = reports.get(&id).cloned();
    }
    Ok(())
}

impl Observed {
    /// All pods, voters first.
    pub fn servers(&self) -> impl Iterator<Item = (u8, &ServerPod)> {
        let observers = self.observers.values().flat_map(|group| &group.pods);
        self.voters
            .iter()
            .chain(observers)
            .map(|(id, pod)| (*id, pod))
    }

    /// The data volumes and then the log volumes, each with its server id and its part of the spec.
    pub fn all_volumes<'a>(
        &'a self,
        ensemble: &'a ValidatedEnsemble,
    ) -> impl Iterator<Item = (u8, &'a ServerVolume, &'a VolumeSpec)> {
        let by_spec = ensemble
            .volume_specs()
            .zip([&self.volumes, &self.log_volumes]);
        by_spec.flat_map(|(spec, volumes)| volumes.iter().map(move |(id, v)| (*id, v, spec)))
    }

    /// Whether nothing of the voters is there.
    pub fn is_new(&self) -> bool {
        self.voter_set.is_none() && self.voters.is_empty()
    }

    /// All pods, including that of the backup.
    pub fn all(&self) -> impl Iterator<Item = (u8, &ServerPod)> {
        let backup = self.backup.pod.iter().map(|pod| (BACKUP_ID, pod));
        self.servers().chain(backup)
    }

    fn all_mut(&mut self) -> impl Iterator<Item = (u8, &mut ServerPod)> {
        let backup = self.backup.pod.iter_mut().map(|pod| (BACKUP_ID, pod));
        let observers = self
            .observers
            .values_mut()
            .flat_map(|group| &mut group.pods);
        self.voters
            .iter_mut()
            .chain(observers)
            .map(|(id, pod)| (*id, pod))
            .chain(backup)
    }
}

/// What is in the Secrets with certificates, and the metadata of what is to be the ensemble's own of them, by
/// "Kind name".
async fn certificates(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<(Vec<(String, Option<ObjectMeta>)>, Option<Certificates>), ReconcileError> {
    if !ensemble.tls.is_on() {
        return Ok((Vec::new(), None));
    }
    Ok(match &ensemble.tls.source {
        CertificateSource::Own => {
            let secrets = certificates::look(client, ensemble).await?;
            let metadata = secrets.metadata(ensemble).into();
            (metadata, Some(secrets.certificates()))
        }
        CertificateSource::Secret(_) => {
            let given = certificates::look_at_given(client, ensemble).await?;
            (Vec::new(), Some(given))
        }
        CertificateSource::Issuer(_) => {
            let (request, issued) = certificates::look_at_issued(client, ensemble).await?;
            (vec![request], Some(issued))
        }
    })
}

/// The zones that are to have observers, and those that had some, with the first id of each.
fn zones(ensemble: &ValidatedEnsemble) -> BTreeMap<String, u8> {
    let recorded = ensemble.observers.recorded.iter();
    let recorded = recorded.map(|zone| (zone.name.clone(), zone.id_base));
    let wanted = ensemble.observers.groups.iter();
    let wanted = wanted.map(|group: &ObserverGroup| (group.zone.clone(), group.id_base));
    recorded.chain(wanted).collect()
}

/// The StatefulSets of the ensemble, and whatever has the name of one that is wanted.
async fn server_sets(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Vec<StatefulSet>, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &ensemble.namespace);
    let mut sets = list::<StatefulSet>(client, ensemble, "list the StatefulSets").await?;
    let groups = ensemble.observers.groups.iter();
    let groups = groups.map(|group| ensemble.observer_set_name(&group.zone));
    let names: Vec<String> = groups
        .chain([ensemble.voter_set_name()])
        .chain(ensemble.backup.iter().map(|_| ensemble.backup_set_name()))
        .filter(|name| {
            sets.iter()
                .all(|set| set.metadata.name.as_ref() != Some(name))
        })
        .collect();
    let missing = names.iter().map(|name| api.get_opt(name));
    let others = try_join_all(missing).await.called("get a StatefulSet")?;
    sets.extend(others.into_iter().flatten());
    Ok(sets)
}

/// Everything of one kind that was made for the ensemble.
async fn list<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    call: &'static str,
) -> Result<Vec<K>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &ensemble.namespace);
    let params = ListParams::default().labels(&ensemble_selector(ensemble));
    Ok(api.list(&params).await.called(call)?.items)
}

fn is_ours(metadata: &ObjectMeta, ensemble: &ValidatedEnsemble) -> bool {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().any(|owner| owner.uid == ensemble.owner.uid)
}

/// Whether an object belongs to an ensemble of the same name that was deleted.
fn is_of_earlier(metadata: &ObjectMeta, ensemble: &ValidatedEnsemble) -> bool {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    let ours = &ensemble.owner;
    owners.iter().any(|owner| {
        (&owner.kind, &owner.name) == (&ours.kind, &ours.name) && owner.uid != ours.uid
    })
}

/// What was found of the objects that carry our names.
#[derive(Default)]
struct Found {
    versions: BTreeMap<String, String>,
    foreign: Vec<String>,
    of_earlier: Vec<String>,
}

impl Found {
    /// Notes an object; true when it is there and belongs to the ensemble. Others are in the way:
    /// server-side apply would take over what somebody else made.
    fn note(
        &mut self,
        what: String,
        metadata: Option<ObjectMeta>,
        ensemble: &ValidatedEnsemble,
    ) -> bool {
        let Some(metadata) = metadata else {
            return false;
        };
        if is_of_earlier(&metadata, ensemble) {
            self.of_earlier.push(what);
            return false;
        }
        if !is_ours(&metadata, ensemble) {
            self.foreign.push(what);
            return false;
        }
        let version = metadata.resource_version;
        self.versions.extend(version.map(|version| (what, version)));
        true
    }
}

/// Everything but the StatefulSets, by "Kind name".
async fn other_objects(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Vec<(String, Option<ObjectMeta>)>, ReconcileError> {
    let services = ensemble.service_names();
    let budgets = [ensemble.voter_set_name(), ensemble.observer_budget_name()];
    let config = ensemble.config_name();
    let policy = ensemble.network_policy_name();
    let (services, budgets, config, policy) = futures::try_join!(
        all::<Service>(client, ensemble, &services),
        all::<PodDisruptionBudget>(client, ensemble, &budgets),
        all::<ConfigMap>(client, ensemble, std::slice::from_ref(&config)),
        all::<NetworkPolicy>(client, ensemble, std::slice::from_ref(&policy)),
    )?;
    Ok([config, budgets, services, policy].concat())
}

/// Looks for each of these objects, by "Kind name".
async fn all<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    names: &[String],
) -> Result<Vec<(String, Option<ObjectMeta>)>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let look = async |name: &String| {
        let found = metadata::<K>(client, ensemble, name).await?;
        Ok((format!("{} {name}", K::kind(&())), found))
    };
    try_join_all(names.iter().map(look)).await
}

async fn metadata<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    name: &str,
) -> Result<Option<ObjectMeta>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &ensemble.namespace);
    let found = api
        .get_metadata_opt(name)
        .await
        .called("look for an object of the ensemble")?;
    Ok(found.map(|object| object.metadata))
}

/// Zones of the nodes that servers are bound to and whose pods do not carry the zone themselves.
async fn zones_of_nodes(
    client: &Client,
    observed: &Observed,
) -> Result<BTreeMap<String, String>, ReconcileError> {
    let nodes: BTreeSet<&String> = observed
        .all()
        .filter(|(_, server)| server.zone.is_none())
        .filter_map(|(_, server)| server.node.as_ref())
        .collect();
    let api: Api<Node> = Api::all(client.clone());
    let zone_of = async |node: &String| -> Result<_, ReconcileError> {
        let found = api.get_metadata_opt(node).await.called("get a node")?;
        let labels = found.and_then(|node| node.metadata.labels);
        Ok(labels
            .and_then(|mut labels| labels.remove(ZONE_LABEL))
            .map(|zone| (node.clone(), zone)))
    };
    let zones = try_join_all(nodes.into_iter().map(zone_of)).await?;
    Ok(zones.into_iter().flatten().collect())
}

/// Asks all servers that have an address, at the same time.
async fn ask_all<M: Members>(members: &M, observed: &Observed) -> BTreeMap<u8, MemberReport> {
    let asked = observed.all().filter(|(_, server)| !server.terminating);
    let answers = join_all(asked.filter_map(|(id, server)| {
        let ip = server.ip?;
        Some(async move {
            match members.ask(ip).await {
                Ok(report) if report.own_id() == id => Some((id, report)),
                Ok(report) => {
                    tracing::warn!(pod = %server.pod, id = report.server_id, "the server has the id of another pod");
                    None
                }
                Err(silence) => {
                    tracing::debug!(pod = %server.pod, %silence, "the server does not answer");
                    None
                }
            }
        })
    }))
    .await;
    answers.into_iter().flatten().collect()
}

/// Asks the agent how the backup is, where there is one.
async fn ask_backup<M: Members>(members: &M, observed: &Observed) -> Option<BackupPage> {
    let pod = observed
        .backup
        .pod
        .as_ref()
        .filter(|pod| !pod.terminating)?;
    match members.ask_backup(pod.ip?).await {
        Ok(report) => Some(report),
        Err(silence) => {
            tracing::debug!(pod = %pod.pod, %silence, "the agent of the backup does not answer");
            None
        }
    }
}
