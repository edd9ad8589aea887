//! Reads the Kubernetes objects of the ZooKeeper installation to migrate, and queries one of its servers with the
//! four-letter word `conf`.

use std::fmt::Debug;
use std::time::Duration;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use kube::api::{Api, ListParams};
use kube::{Resource, ResourceExt as _};
use quorate_crd::MIGRATE_TO_ANNOTATION;
use quorate_preflight::{Installation, Location, config_map_names, services_of};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::STATEFUL_SETS;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::forward;

const CONF_TIMEOUT: Duration = Duration::from_secs(10);
const CONF_LEN_MAX: u64 = 16 << 10;
const CLIENT_PORT: u16 = 2181;

/// The facts about the old installation from which the migration plan is built.
#[derive(Default)]
pub(super) struct Inspection {
    pub(super) installation: Installation,
    /// Names of the Services that select the old pods, or that did so before the migration redirected them.
    pub(super) services: Vec<String>,
    /// The data PVC of the first pod. It may have been expanded beyond the size in its claim template.
    pub(super) claim: Option<PersistentVolumeClaim>,
    /// The error message, if the four-letter word `conf` failed.
    pub(super) conf_failure: Option<String>,
}

pub(super) fn client_port(installation: &Installation) -> u16 {
    let settings = installation.settings();
    settings
        .get("clientPort")
        .and_then(|port| port.parse().ok())
        .unwrap_or(CLIENT_PORT)
}

async fn get<K>(cluster: &Cluster, resource: &'static str, name: &str) -> Result<Option<K>, Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(cluster.client.clone(), &cluster.namespace);
    let found = api.get_opt(name).await;
    found.map_err(|error| cluster.api_request("get", resource).failed(&error))
}

async fn list<K>(cluster: &Cluster, resource: &'static str) -> Result<Vec<K>, Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(cluster.client.clone(), &cluster.namespace);
    let found = api.list(&ListParams::default()).await;
    Ok(found
        .map_err(|error| cluster.api_request("list", resource).failed(&error))?
        .items)
}

async fn conf(cluster: &Cluster, pod: &str, port: u16) -> Result<String, String> {
    let exchange = async {
        let connection = forward::connect(&cluster.client, &cluster.namespace, pod, port).await;
        let mut connection = connection.map_err(|failure| failure.to_string())?;
        let (stream, mut answer) = (&mut connection.stream, Vec::new());
        stream
            .write_all(b"conf\n")
            .await
            .map_err(|error| error.to_string())?;
        stream
            .take(CONF_LEN_MAX)
            .read_to_end(&mut answer)
            .await
            .map_err(|error| error.to_string())?;
        let answer = String::from_utf8_lossy(&answer).into_owned();
        match answer.contains("tickTime=") {
            true => Ok(answer),
            false => Err(format!("{pod} does not allow it, or is not serving")),
        }
    };
    timeout(CONF_TIMEOUT, exchange)
        .await
        .unwrap_or_else(|_| Err(format!("{pod} did not answer in time")))
}

pub(super) async fn inspect(cluster: &Cluster, name: &str) -> Result<Inspection, Failure> {
    let set: StatefulSet = get(cluster, STATEFUL_SETS, name).await?.ok_or_else(|| {
        let namespace = &cluster.namespace;
        Failure::Migration(format!(
            "there is no StatefulSet {name:?} in namespace {namespace:?}; see kubectl get statefulsets -n {namespace}"
        ))
    })?;
    let mut config_maps: Vec<ConfigMap> = Vec::new();
    for name in config_map_names(&set) {
        config_maps.extend(get(cluster, "configmaps", &name).await?);
    }
    let pod: Option<Pod> = get(cluster, "pods", &format!("{name}-0")).await?;
    let all: Vec<Service> = list(cluster, "services").await?;
    let services = services_of(&set, pod.as_slice(), &all);
    // A Service that was already redirected to the new pods has the same migrate-to annotation as the StatefulSet.
    let ensemble = set.annotations().get(MIGRATE_TO_ANNOTATION);
    let is_taken_over = |service: &Service| {
        let taken_by = service.annotations().get(MIGRATE_TO_ANNOTATION);
        taken_by.is_some() && taken_by == ensemble
    };
    let names = all
        .iter()
        .filter(|service| services.contains(service) || is_taken_over(service));
    let names = names.map(Service::name_any).collect();
    let mut installation = Installation {
        set,
        config_maps,
        services,
        policies: list(cluster, "networkpolicies.networking.k8s.io").await?,
        conf: None,
    };
    let answer = conf(cluster, &format!("{name}-0"), client_port(&installation)).await;
    let conf_failure = answer.as_ref().err().cloned();
    installation.conf = answer.ok();
    let claim = match installation.data(&installation.settings()) {
        Location::Claim { template, .. } => {
            get(
                cluster,
                "persistentvolumeclaims",
                &format!("{template}-{name}-0"),
            )
            .await?
        }
        Location::Ephemeral | Location::Unknown => None,
    };
    Ok(Inspection {
        installation,
        services: names,
        claim,
        conf_failure,
    })
}
