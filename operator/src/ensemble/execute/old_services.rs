//! Routes the Services of a running ensemble to the new servers during a live migration.
//!
//! The new servers first follow the old ensemble without a vote. Then each old server is stopped, and the new server
//! with the same id votes in its place. The old ensemble is never reconfigured, so it need not support reconfiguration.
//! `plan/migration.rs` decides the steps.

mod endpoint_slices;
mod selectors;

use k8s_openapi::api::core::v1::Service;
use kube::{Api, Client};
use quorate_crd::MigrationStatus;

pub(super) use self::endpoint_slices::endpoint_slices;
use self::selectors::selector_patches;
use super::merge_patch::merge_patch;
use crate::ensemble::observe::Observed;
use crate::ensemble::rejection::Rejection;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::ReconcileError;

/// Patches the selectors of the old client Services. Returns the rejected patches.
pub(super) async fn patch_selectors(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    record: Option<&MigrationStatus>,
) -> Result<Vec<Rejection>, ReconcileError> {
    let api: Api<Service> = Api::namespaced(client.clone(), &ensemble.namespace);
    let mut rejections = Vec::new();
    for (name, patch) in selector_patches(ensemble, observed, record) {
        let call = "change the selector of an old Service";
        rejections.extend(merge_patch(&api, name, patch, call).await?);
    }
    Ok(rejections)
}
