//! A dynamic volume provisioner that creates a host directory for each claim of its storage classes.
//!
//! The built-in host-path provisioner is unsuitable: kubelets do not apply `fsGroup` to hostPath volumes, so only root
//! could write to them. A local volume honours `fsGroup`, as cloud disks do. All nodes share the host's file system, so
//! a volume follows its pod to any node unless its class has `pin: zone`.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Config, ResourceExt};
use quorate_testkit::cluster::PROVISIONER;
use serde_json::json;

const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Maximum interval between two reconcile passes. It is also the retry delay after an error.
const RESYNC: Duration = Duration::from_secs(2);

/// Provisions volumes below `directory` until the process is killed.
///
/// # Errors
/// When the kubeconfig is unusable.
pub(crate) fn run(kubeconfig: &Path, directory: &Path) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let file = Kubeconfig::read_from(kubeconfig)?;
        let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
        let client = Client::try_from(config)?;
        let claims = Api::<PersistentVolumeClaim>::all(client.clone());
        let volumes = Api::<PersistentVolume>::all(client.clone());
        // Watch events only trigger a full reconcile pass. Watch errors can be ignored, because that
        // pass reports API errors itself.
        let changes = stream::select(
            watcher(claims, watcher::Config::default())
                .default_backoff()
                .map(drop),
            watcher(volumes, watcher::Config::default())
                .default_backoff()
                .map(drop),
        );
        let mut changes = changes.ready_chunks(1000).boxed();
        let provisioner = Provisioner { client, directory };
        loop {
            if let Err(error) = provisioner.reconcile().await {
                eprintln!("{error:#}");
            }
            tokio::select! {
                _ = changes.next() => {}
                () = tokio::time::sleep(RESYNC) => {}
            }
        }
    })
}

struct Provisioner<'a> {
    client: Client,
    directory: &'a Path,
}

impl Provisioner<'_> {
    fn volumes(&self) -> Api<PersistentVolume> {
        Api::all(self.client.clone())
    }

    async fn reconcile(&self) -> Result<()> {
        let all = ListParams::default();
        let classes = Api::<StorageClass>::all(self.client.clone())
            .list(&all)
            .await?;
        let claims = Api::<PersistentVolumeClaim>::all(self.client.clone())
            .list(&all)
            .await?;
        let volumes = self.volumes().list(&all).await?;
        for claim in claims
            .iter()
            .filter(|claim| claim.metadata.deletion_timestamp.is_none())
        {
            let spec = claim.spec.as_ref().context("a claim without spec")?;
            let is_ours = |class: &&StorageClass| {
                class.provisioner == PROVISIONER && class.metadata.name == spec.storage_class_name
            };
            let Some(class) = classes.iter().find(is_ours) else {
                continue;
            };
            let name = format!("pvc-{}", claim.uid().unwrap_or_default());
            let served = match &spec.volume_name {
                Some(volume) => self.grow(claim, volume).await,
                None if volumes.iter().any(|volume| volume.name_any() == name) => Ok(()),
                None => self.create(claim, class, &name).await,
            };
            if let Err(error) = served {
                eprintln!("claim {}: {error:#}", claim.name_any());
            }
        }
        for volume in &volumes {
            self.reclaim(volume).await?;
        }
        Ok(())
    }

    async fn create(
        &self,
        claim: &PersistentVolumeClaim,
        class: &StorageClass,
        name: &str,
    ) -> Result<()> {
        let node = claim.annotations().get(SELECTED_NODE);
        if node.is_none() && class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer") {
            return Ok(());
        }
        let pin = class
            .parameters
            .as_ref()
            .and_then(|parameters| parameters.get("pin"));
        let nodes = match node.filter(|_| pin.is_some_and(|pin| pin == "zone")) {
            Some(node) => {
                let node = Api::<Node>::all(self.client.clone()).get(node).await?;
                json!({ "key": ZONE, "operator": "In", "values": [node.labels().get(ZONE)] })
            }
            None => json!({ "key": "kubernetes.io/hostname", "operator": "Exists" }),
        };
        let path = self.directory.join(name);
        fs::create_dir_all(&path)?;
        let volume = serde_json::from_value(json!({
            "metadata": { "name": name, "annotations": { PROVISIONED_BY: PROVISIONER } },
            "spec": {
                "capacity": { "storage": requested(claim) },
                "local": { "path": path },
                "accessModes": claim.spec.as_ref().map(|spec| &spec.access_modes),
                "claimRef": {
                    "apiVersion": "v1",
                    "kind": "PersistentVolumeClaim",
                    "namespace": claim.namespace(),
                    "name": claim.name_any(),
                    "uid": claim.uid(),
                },
                "storageClassName": class.name_any(),
                "persistentVolumeReclaimPolicy": class.reclaim_policy,
                "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [nodes] }] } },
            },
        }))?;
        self.volumes()
            .create(&PostParams::default(), &volume)
            .await?;
        Ok(())
    }

    /// Resizes a claim and its volume immediately, because a directory has no size limit. The API server rejects shrinking.
    async fn grow(&self, claim: &PersistentVolumeClaim, volume: &str) -> Result<()> {
        let capacity = claim
            .status
            .as_ref()
            .and_then(|status| status.capacity.as_ref()?.get("storage"));
        let size = requested(claim);
        if capacity.is_none_or(|capacity| Some(capacity.0.as_str()) == size) {
            return Ok(());
        }
        let (params, capacity) = (PatchParams::default(), json!({ "storage": size }));
        let spec = Patch::Merge(json!({ "spec": { "capacity": capacity } }));
        self.volumes().patch(volume, &params, &spec).await?;
        let namespace = claim.namespace().unwrap_or_default();
        let claims = Api::<PersistentVolumeClaim>::namespaced(self.client.clone(), &namespace);
        let status =
            Patch::Merge(json!({ "status": { "capacity": capacity, "conditions": null } }));
        claims
            .patch_status(&claim.name_any(), &params, &status)
            .await?;
        Ok(())
    }

    /// Deletes a released volume of this provisioner, with its data.
    async fn reclaim(&self, volume: &PersistentVolume) -> Result<()> {
        let phase = volume
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref());
        let spec = volume.spec.as_ref().context("a volume without spec")?;
        let is_due = volume
            .annotations()
            .get(PROVISIONED_BY)
            .is_some_and(|by| by == PROVISIONER)
            && phase == Some("Released")
            && spec.persistent_volume_reclaim_policy.as_deref() == Some("Delete")
            && volume.metadata.deletion_timestamp.is_none();
        let Some(local) = spec.local.as_ref().filter(|_| is_due) else {
            return Ok(());
        };
        let path = self.directory.join(volume.name_any());
        ensure!(
            path == Path::new(&local.path),
            "{} is not the directory of its volume",
            local.path
        );
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }
        self.volumes()
            .delete(&volume.name_any(), &DeleteParams::default())
            .await?;
        Ok(())
    }
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&str> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(&requests.get("storage")?.0)
}
