//! Reads the current state of an ensemble: its Kubernetes objects, the zones of its pods, and each server's status
//! report.
//!
//! Every reconcile reads from the API server and not from a cache, because the planner deletes pods based on the
//! result. An unreachable server is not an error: its pod just has no report.

mod admission_policy;
mod changes;
pub(super) mod commits;
mod containers;
mod exports;
mod exposure;
mod objects;
mod old;
mod old_services;
mod outages;
mod owners;
mod peers;
mod pods;
mod prune;
mod references;
mod sets;
pub(super) mod site;
mod volumes;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::Api;
use kube::{Client, ResourceExt};
use quorate_admin::BackupPage;
use quorate_crd::ZkEnsemble;

pub(super) use self::changes::server_image;
pub use self::containers::Fault;
pub use self::exposure::{ClientPort, Exposure};
use self::objects::{list, other_objects, server_sets};
pub use self::old::{OldEnsemble, OldPod, OldSet};
#[cfg(test)]
pub(super) use self::old_services::old_services;
pub use self::old_services::{OLD_SELECTOR_ANNOTATION, OldService, ServiceSelector};
pub use self::outages::OutageCause;
use self::owners::{ObjectOwners, is_owned};
pub(super) use self::peers::PeerSetup;
pub use self::pods::ServerPod;
use self::pods::pods_of;
pub(super) use self::pods::{SERVES_OTHER_ENSEMBLE, read_pod};
pub use self::prune::{Prunable, PrunableKind};
use self::prune::{needed_voter_ids, replaced_backup_set, to_prune};
pub use self::references::ReferenceFault;
pub use self::sets::{ServerSet, SetIdentity};
pub use self::site::{SiteSurvey, SurveyedMember, SurveyedState};
pub(super) use self::volumes::is_workload;
pub use self::volumes::{
    ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, RETIRED_ANNOTATION, SITE_ANNOTATION,
    STATE_ANNOTATION, ServerVolume, VolumeOrigin,
};
pub use self::zones::zones_of;
use super::build::{FileSettings, Reference, StoredTemplate};
use super::certificates;
use super::certificates::{Certificates, PeerKeys};
use super::record::Record;
use super::validate::ValidatedEnsemble;
use super::validate::observers::ObserverGroup;
use super::validate::peer_trust::Signer;
use super::validate::tls::CertificateSource;
use super::validate::volumes::VolumeSpec;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::{MemberCallError, MemberReport, Members};
pub(super) use pods::Addresses;

/// Well-known zone label of nodes. Newer Kubernetes versions also copy it to pods.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The observed state of one ensemble, which is the input of the planner.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The StatefulSet of the voters; `None` if it does not exist.
    pub voter_set: Option<ServerSet>,
    /// Voter pods by server id.
    pub voters: BTreeMap<u8, ServerPod>,
    /// Data volumes of the voters, by server id.
    pub volumes: BTreeMap<u8, ServerVolume>,
    /// Separate transaction log volumes of the voters, by server id.
    pub log_volumes: BTreeMap<u8, ServerVolume>,
    /// The voters' PersistentVolumeClaims that are being deleted.
    pub terminating_claims: Vec<volumes::TerminatingClaim>,
    /// Data volumes whose claims are being deleted, by server id. They last as long as their pods.
    pub terminating_volumes: BTreeMap<u8, ServerVolume>,
    /// The settings of each `zoo.cfg` in the ConfigMap, by key.
    pub config_files: BTreeMap<String, FileSettings>,
    /// The files of this operator process's last plan, from which a deleted or edited ConfigMap is repaired.
    pub remembered_files: BTreeMap<String, FileSettings>,
    /// The leader's last commits at this operator process's earlier observations, newest first.
    pub earlier_commits: Vec<commits::EarlierCommit>,
    /// The last pod template on which a voter ran stably, from the ConfigMap.
    pub proven: Option<StoredTemplate>,
    /// The Secrets and ConfigMaps with which a pod of a desired, current or proven template cannot start.
    pub faulty_references: BTreeMap<Reference, ReferenceFault>,
    /// The `resourceVersion` of each of the ensemble's StatefulSets that has replicas, by name.
    pub running_sets: BTreeMap<String, String>,
    /// Describes a ResourceQuota that is already exceeded, so that a deleted voter pod would not be recreated.
    pub exceeded_quota: Option<String>,
    /// Objects of the ensemble that lack an owner, keyed by "Kind name".
    pub orphans: BTreeMap<String, ObjectMeta>,
    /// Observers by zone, for the zones in the spec and the former zones that the status still lists.
    pub observers: BTreeMap<String, ObserverPods>,
    /// The backup server and its upload agent.
    pub backup: BackupPod,
    /// The source ensemble of a current or finished migration.
    pub old: OldEnsemble,
    /// The members outside this site, and the sites' registry. Empty without `spec.site`.
    pub site: SiteSurvey,
    /// The state of the ensemble's certificate; `None` if the spec needs none.
    pub certificates: Option<Certificates>,
    /// The operator's keys for TLS between servers.
    pub peer_keys: PeerKeys,
    /// The addresses and ports at which the existing Services are exposed, by Service name.
    pub services: BTreeMap<String, Exposure>,
    /// The version of each server that is too old for this operator, by its pod.
    pub outdated_servers: BTreeMap<String, String>,
    /// Objects of the ensemble that the spec no longer needs.
    pub to_prune: Vec<Prunable>,
    /// The `resourceVersion` of each owned object, keyed by "Kind name". Writes are conditional on these versions.
    pub versions: BTreeMap<String, String>,
    /// Objects that have a name the ensemble needs but are not owned by it, as "Kind name".
    pub foreign: Vec<String>,
    /// Objects of a deleted ensemble of the same name that await garbage collection, as "Kind name".
    pub owned_by_predecessor: Vec<String>,
}

/// The StatefulSet and the pods of the observers in one zone.
#[derive(Clone, Debug, Default)]
pub struct ObserverPods {
    /// The observers' StatefulSet; `None` if it does not exist.
    pub set: Option<ServerSet>,
    /// Observer pods by server id.
    pub pods: BTreeMap<u8, ServerPod>,
}

/// The backup pod: a non-voting server, and a sidecar agent that uploads the server's files.
#[derive(Clone, Debug, Default)]
pub struct BackupPod {
    /// Id of the backup server.
    pub id: u8,
    /// The StatefulSet of the backup server; `None` if it does not exist.
    pub set: Option<ServerSet>,
    /// The pod of the backup server, if it exists.
    pub pod: Option<ServerPod>,
    /// The pod's volumes, by their names in the pod.
    pub volumes: BTreeMap<&'static str, ServerVolume>,
    /// Exit code and termination message of the backup agent's last exit, if that exit was a failure.
    pub agent_exit: Option<String>,
    /// The backup agent's status report; `None` if the agent did not answer.
    pub report: Option<BackupPage>,
}

/// Fetches the `ZkEnsemble`. Returns `None` if it does not exist or is being deleted.
///
/// # Errors
///
/// Fails if the request to the API server fails.
pub async fn object(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<ZkEnsemble>, ReconcileError> {
    let api: Api<ZkEnsemble> = Api::namespaced(client.clone(), namespace);
    let object = api.get_opt(name).await.api_context("get the ZkEnsemble")?;
    Ok(object.filter(|object| object.metadata.deletion_timestamp.is_none()))
}

/// Reads the Kubernetes objects of the ensemble and queries its servers for their status.
///
/// # Errors
///
/// Fails if a request to the API server fails. An unreachable server is not an error.
pub async fn cluster<M: Members>(
    client: &Client,
    members: &M,
    ensemble: &ValidatedEnsemble,
) -> Result<Observed, ReconcileError> {
    let (sets, pods, others, volumes, (of_tls, certificates)) = futures::try_join!(
        server_sets(client, ensemble),
        list::<Pod>(client, ensemble, "list the pods"),
        other_objects(client, ensemble),
        volumes::volumes(client, ensemble),
        certificates(client, ensemble),
    )?;
    let (services, budgets, policies) = (others.services, others.budgets, others.policies);
    let mut found = ObjectOwners::default();
    for (what, metadata) in others.named.into_iter().chain(of_tls) {
        found.classify(what, metadata, ensemble);
    }
    let mut servers = server_groups(ensemble, &sets, &pods, &mut found);
    servers.backup.volumes = volumes.of_backup;
    let needed = needed_voter_ids(ensemble, servers.voter_set.as_ref(), &servers.voters);
    let mut to_prune = to_prune(ensemble, &needed, &sets, &services, &budgets, &policies);
    let (of_voters, of_backup) = (servers.voter_set.as_ref(), servers.backup.set.as_ref());
    to_prune.extend(replaced_backup_set(
        ensemble,
        of_voters,
        of_backup,
        &servers.backup.volumes,
    ));
    to_prune.extend(exports::observe(client, ensemble, &needed, &mut found).await?);
    let old = old_ensemble(client, members, ensemble, &mut found, &mut to_prune).await?;
    let mut observed = Observed {
        volumes: volumes.volumes,
        log_volumes: volumes.logs,
        terminating_claims: volumes.terminating,
        terminating_volumes: volumes.terminating_volumes,
        exceeded_quota: objects::exceeded_quota(client, ensemble, &pods).await?,
        running_sets: sets::running(ensemble, &sets),
        old,
        certificates,
        services: (services.iter())
            .filter(|service| {
                !found
                    .foreign
                    .contains(&format!("Service {}", service.name_any()))
            })
            .filter_map(Exposure::from_service)
            .collect(),
        to_prune,
        ..servers
    };
    Box::pin(add_files(client, ensemble, others.config, &mut observed)).await?;
    let keys = format!("Secret {}", ensemble.peer_keys_name());
    found.classify(keys, observed.peer_keys.metadata(), ensemble);
    let mut observed = Observed {
        versions: found.versions,
        foreign: found.foreign,
        owned_by_predecessor: found.owned_by_predecessor,
        orphans: found.orphans,
        ..observed
    };
    add_zones_and_reports(client, members, &mut observed).await?;
    Ok(observed)
}

/// Sorts the StatefulSets and pods into voters, observers and the backup server. The other fields stay empty.
fn server_groups(
    ensemble: &ValidatedEnsemble,
    sets: &[StatefulSet],
    pods: &[Pod],
    found: &mut ObjectOwners,
) -> Observed {
    let set_of = |name: &str| sets.iter().find(|set| set.name_any() == name);
    let ours = |found: &mut ObjectOwners, name: &str| {
        let set = set_of(name);
        let what = format!("StatefulSet {name}");
        let metadata = set.map(|set| set.metadata.clone());
        let ours = found.classify(what, metadata, ensemble);
        set.filter(|_| ours).cloned().map(ServerSet::from)
    };
    let name = ensemble.voter_set_name();
    let voter_set = ours(found, &name);
    let mut voters = pods_of(pods, (&name, set_of(&name)), 1);
    voters.retain(|id, _| ensemble.own_ids().contains(id));
    let mut observers = BTreeMap::new();
    for (zone, id_base) in zones(ensemble) {
        let name = ensemble.observer_set_name(&zone);
        let set = ours(found, &name);
        let pods = pods_of(pods, (&name, set_of(&name)), id_base);
        observers.insert(zone, ObserverPods { set, pods });
    }
    let pod = ensemble.backup_pod();
    let is_backup = |found: &&Pod| found.metadata.name.as_ref() == Some(&pod);
    let (name, id) = (ensemble.backup_set_name(), ensemble.backup_id());
    let backup = BackupPod {
        id,
        set: ours(found, &name),
        pod: pods_of(pods, (&name, set_of(&name)), id).remove(&id),
        volumes: BTreeMap::new(),
        agent_exit: pods.iter().find(is_backup).and_then(containers::agent_exit),
        report: None,
    };
    Observed {
        voter_set,
        voters,
        observers,
        backup,
        ..Observed::default()
    }
}

/// Adds the contents of the ensemble's ConfigMap to `observed`, and checks the other objects that pods mount.
async fn add_files(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    config: Option<ConfigMap>,
    observed: &mut Observed,
) -> Result<(), ReconcileError> {
    let config = config.unwrap_or_default();
    observed.proven = StoredTemplate::proven(ensemble, &config);
    observed.config_files = FileSettings::of_config_map(&config);
    let in_use = (observed
        .serving_sets()
        .filter_map(|set| set.template.as_ref()))
    .chain(observed.proven.iter().map(|proven| &proven.template))
    .collect();
    observed.faulty_references = references::faults(client, ensemble, in_use).await?;
    let mut signers = observed.peer_signers();
    let is_for_peers = ensemble.tls.is_for_peers();
    signers.extend(is_for_peers.then(|| Signer::Provided(ensemble.tls_secret_name())));
    observed.peer_keys = PeerKeys::fetch(client, ensemble, &signers).await?;
    Ok(())
}

/// Observes the source ensemble of a migration. Adds the EndpointSlices that the operator created for the old Services
/// to `found`, and the obsolete slices to `to_prune`.
async fn old_ensemble<M: Members>(
    client: &Client,
    members: &M,
    ensemble: &ValidatedEnsemble,
    found: &mut ObjectOwners,
    to_prune: &mut Vec<Prunable>,
) -> Result<OldEnsemble, ReconcileError> {
    let Some(spec) = &ensemble.migration else {
        return Ok(OldEnsemble::default());
    };
    // The label selector also matches slices that Kubernetes manages, because they inherit the labels of the ensemble's
    // Services. Keep only the slices that the ensemble owns.
    let mut slices = list::<EndpointSlice>(client, ensemble, "list the EndpointSlices").await?;
    let suffix = ensemble.slice_name("");
    slices
        .retain(|slice| is_owned(&slice.metadata, ensemble) && slice.name_any().ends_with(&suffix));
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
        found.classify(what, Some(metadata), ensemble);
    }
    Ok(old)
}

/// Adds the zones of the nodes and the status reports of the servers and the backup agent to `observed`.
async fn add_zones_and_reports<M: Members>(
    client: &Client,
    members: &M,
    observed: &mut Observed,
) -> Result<(), ReconcileError> {
    let (zones, (reports, outdated), backup) = futures::join!(
        zones_of_nodes(client, observed),
        fetch_reports(members, observed),
        fetch_backup_report(members, observed)
    );
    let zones = zones?;
    observed.backup.report = backup;
    observed.outdated_servers = outdated;
    for (id, server) in observed.all_pods_mut() {
        if server.zone.is_none() {
            let node = server.node.as_ref();
            server.zone = node.and_then(|node| zones.get(node).cloned());
        }
        server.report = reports.get(&id).cloned();
    }
    Ok(())
}

impl Observed {
    /// Iterates over the voter pods and then the observer pods. Excludes the backup pod.
    pub fn servers(&self) -> impl Iterator<Item = (u8, &ServerPod)> {
        let observers = self.observers.values().flat_map(|group| &group.pods);
        self.voters
            .iter()
            .chain(observers)
            .map(|(id, pod)| (*id, pod))
    }

    /// Iterates over the data volumes and then the log volumes, each with its server id and its `VolumeSpec`.
    pub fn all_volumes<'a>(
        &'a self,
        ensemble: &'a ValidatedEnsemble,
    ) -> impl Iterator<Item = (u8, &'a ServerVolume, &'a VolumeSpec)> {
        let by_spec = ensemble
            .volume_specs()
            .zip([&self.volumes, &self.log_volumes]);
        by_spec.flat_map(|(spec, volumes)| volumes.iter().map(move |(id, v)| (*id, v, spec)))
    }

    /// Iterates over the data volumes, including those that are being deleted.
    pub(super) fn data_volumes(&self) -> impl Iterator<Item = (&u8, &ServerVolume)> {
        self.volumes.iter().chain(&self.terminating_volumes)
    }

    /// Returns the latest of the records on the claims.
    pub(super) fn newest_record(&self) -> Option<Record> {
        let records = self.data_volumes().filter_map(|(_, v)| v.origin.record());
        records.max_by_key(|record| record.serial)
    }

    /// Returns the UIDs of the voters' data claims.
    pub(super) fn claim_uids(&self) -> BTreeSet<String> {
        self.data_volumes()
            .map(|(_, volume)| volume.uid.clone())
            .collect()
    }

    /// Iterates over the StatefulSets of the voters and the observers.
    pub(super) fn serving_sets(&self) -> impl Iterator<Item = &ServerSet> {
        let observers = self.observers.values().filter_map(|zone| zone.set.as_ref());
        self.voter_set.iter().chain(observers)
    }

    /// Iterates over the StatefulSets, including that of the backup server.
    pub(super) fn sets(&self) -> impl Iterator<Item = &ServerSet> {
        self.serving_sets().chain(&self.backup.set)
    }

    /// Whether neither the voters' StatefulSet nor any voter pod exists.
    pub fn is_new(&self) -> bool {
        self.voter_set.is_none() && self.voters.is_empty()
    }

    /// Iterates over the voter, observer and backup pods.
    pub fn all_pods(&self) -> impl Iterator<Item = (u8, &ServerPod)> {
        let backup = self.backup.pod.iter().map(|pod| (self.backup.id, pod));
        self.servers().chain(backup)
    }

    pub(super) fn all_pods_mut(&mut self) -> impl Iterator<Item = (u8, &mut ServerPod)> {
        let backup = self.backup.pod.iter_mut().map(|pod| (self.backup.id, pod));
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

/// Reads the certificate Secrets. Also returns the metadata of the certificate objects that the ensemble should own,
/// keyed by "Kind name".
async fn certificates(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<(Vec<(String, Option<ObjectMeta>)>, Option<Certificates>), ReconcileError> {
    if !ensemble.tls.is_on() {
        return Ok((Vec::new(), None));
    }
    Ok(match &ensemble.tls.source {
        CertificateSource::Operator => {
            let secrets = certificates::fetch_managed(client, ensemble).await?;
            let metadata = secrets.metadata(ensemble).into();
            (metadata, Some(secrets.certificates()))
        }
        CertificateSource::Secret(_) => {
            let given = certificates::fetch_provided(client, ensemble).await?;
            (Vec::new(), Some(given))
        }
        CertificateSource::Issuer(_) => {
            let (request, issued) = certificates::fetch_issued(client, ensemble).await?;
            (vec![request], Some(issued))
        }
    })
}

/// Maps each current or former observer zone to its first server id.
fn zones(ensemble: &ValidatedEnsemble) -> BTreeMap<String, u8> {
    let recorded = ensemble.observers.recorded.iter();
    let recorded = recorded.map(|zone| (zone.name.clone(), zone.id_base));
    let wanted = ensemble.observers.groups.iter();
    let wanted = wanted.map(|group: &ObserverGroup| (group.zone.clone(), group.id_base));
    recorded.chain(wanted).collect()
}

/// Maps node names to zones, for the nodes of those server pods that have no zone label themselves.
async fn zones_of_nodes(
    client: &Client,
    observed: &Observed,
) -> Result<BTreeMap<String, String>, ReconcileError> {
    let nodes: BTreeSet<&String> = observed
        .all_pods()
        .filter(|(_, server)| server.zone.is_none())
        .filter_map(|(_, server)| server.node.as_ref())
        .collect();
    let api: Api<Node> = Api::all(client.clone());
    let zone_of = async |node: &String| -> Result<_, ReconcileError> {
        let found = api.get_metadata_opt(node).await.api_context("get a node")?;
        let labels = found.and_then(|node| node.metadata.labels);
        Ok(labels
            .and_then(|mut labels| labels.remove(ZONE_LABEL))
            .map(|zone| (node.clone(), zone)))
    };
    let zones = try_join_all(nodes.into_iter().map(zone_of)).await?;
    Ok(zones.into_iter().flatten().collect())
}

/// Concurrently asks every server whose pod has an IP address and is not terminating for its status. Returns the reports
/// by id, and the versions of outdated servers by pod.
async fn fetch_reports<M: Members>(
    members: &M,
    observed: &Observed,
) -> (BTreeMap<u8, MemberReport>, BTreeMap<String, String>) {
    let asked = observed
        .all_pods()
        .filter(|(_, server)| !server.terminating);
    let answers = join_all(asked.filter_map(|(id, server)| {
        let ip = server.ip?;
        Some(async move { (id, &server.pod, members.fetch_status(ip).await) })
    }));
    let (mut reports, mut outdated) = (BTreeMap::new(), BTreeMap::new());
    for (id, pod, answer) in answers.await {
        match answer {
            Ok(report) if report.own_id() == id => {
                reports.insert(id, report);
            }
            Ok(report) => {
                tracing::warn!(%pod, id = report.server_id, "the server has the id of another pod");
            }
            Err(MemberCallError::Outdated(version)) => {
                outdated.insert(pod.clone(), version);
            }
            Err(silence) => tracing::debug!(%pod, %silence, "the server does not answer"),
        }
    }
    (reports, outdated)
}

/// Fetches the backup agent's status report; `None` if the agent is absent or unreachable.
async fn fetch_backup_report<M: Members>(members: &M, observed: &Observed) -> Option<BackupPage> {
    let pod = observed
        .backup
        .pod
        .as_ref()
        .filter(|pod| !pod.terminating)?;
    match members.fetch_backup_status(pod.ip?).await {
        Ok(report) => Some(report),
        Err(silence) => {
            tracing::debug!(pod = %pod.pod, %silence, "the agent of the backup does not answer");
            None
        }
    }
}
