//! Tests that a missing or wrong StorageClass can be corrected in the spec alone.

use anyhow::{Result, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::context::with_cleanup;
use super::examples::readme_manifest;
use super::lock_holder::with_lock;
use super::validation::set;
use super::volumes::{DEFAULT_CLASS, default_class};
use super::{CheckContext, READY_LIMIT, manifest};
use crate::zke::{Zke, pod_name, text_at, uids};

/// Simulates a cluster without a default StorageClass, such as a new EKS cluster. `Degraded` must name the field that fixes it.
pub(super) fn missing_default_is_corrected(context: &CheckContext<'_>) -> Result<String> {
    let class = pod_name(&default_class(context.zke.kubectl)?);
    let mark_default = |is_default: bool| {
        let annotation = format!("{DEFAULT_CLASS}={is_default}");
        let words = [
            "annotate",
            "storageclass",
            &class,
            &annotation,
            "--overwrite",
        ];
        context.zke.kubectl.run(&words)
    };
    mark_default(false)?;
    let outcome = context.in_namespace("no-default", |context| {
        let zke = &context.zke;
        zke.kubectl
            .apply(zke.namespace, &readme_manifest(zke.name)?)?;
        let message = context.wait_condition("Degraded", "VolumeNotBound")?;
        ensure!(
            message.contains("voters.storage.storageClassName"),
            "the remedy is not named: {message}"
        );
        set_class(zke, &class)?;
        wait_bound(context, &class)?;
        context.wait_healthy(3)?;
        Ok(message)
    });
    with_cleanup(outcome, mark_default(true))
}

/// Changes the StorageClass while a client writes. The operator may replace the volumes only after `volumes.whenClassChanged` is
/// set to `Delete`, and no session or write may be lost.
pub(super) fn volumes_move_to_another_class(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        return Ok("SKIPPED: only the harness's own cluster has two known classes".to_owned());
    }
    context.in_namespace("class", |context| {
        let zke = &context.zke;
        let mut manifest = manifest();
        set(
            &mut manifest,
            "/spec/voters/storage/storageClassName",
            json!("standard"),
        )?;
        context.apply_ready(&manifest)?;
        let figures = with_lock(zke, |holder| {
            let before = uids(&zke.objects("pods,pvc")?);
            set_class(zke, "zonal")?;
            context.wait_condition("Degraded", "VolumesOfOtherClass")?;
            zke.wait_ready(context.progress, READY_LIMIT)?;
            context.wait_condition("Degraded", "False")?;
            holder.wait_for_write()?;
            ensure!(
                uids(&zke.objects("pods,pvc")?) == before,
                "a pod or a claim was replaced without permission"
            );
            zke.patch(&json!({ "volumes": { "whenClassChanged": "Delete" } }))?;
            wait_bound(context, "zonal")?;
            context.wait_healthy(3)
        })?;
        Ok(format!("{figures}, digest {}", equal_digests(context)?))
    })
}

fn set_class(zke: &Zke<'_>, class: &str) -> Result<()> {
    zke.patch(&json!({ "voters": { "storage": { "storageClassName": class } } }))
}

/// Waits until each of the three voters has a bound claim of `class`.
pub(super) fn wait_bound(context: &CheckContext<'_>, class: &str) -> Result<()> {
    let is_bound = |claim: &Value| {
        text_at(claim, "/spec/storageClassName") == class
            && text_at(claim, "/status/phase") == "Bound"
    };
    context.wait_objects("pvc", |claims| {
        claims.len() == 3 && claims.iter().all(is_bound)
    })
}
