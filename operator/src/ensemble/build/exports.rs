//! Builds the `ServiceExport` objects of the Multi-Cluster Services API, whose CRD may not be installed.

use std::collections::BTreeSet;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_crd::ExportGroup;
use serde_json::json;

use super::labels;
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the kind `ServiceExport` in the API group that the site uses.
pub(in crate::ensemble) fn export_resource(ensemble: &ValidatedEnsemble) -> ApiResource {
    let (group, version) = match ensemble.site.as_ref().map(|site| site.export_group) {
        None | Some(ExportGroup::Standard) => ("multicluster.x-k8s.io", "v1alpha1"),
        Some(ExportGroup::Gke) => ("net.gke.io", "v1"),
    };
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, "ServiceExport"))
}

/// Builds the exports that `site.serviceExport` asks for, given the ids in the voters' StatefulSet. They have no `spec`,
/// which older versions of the CRD reject.
pub(super) fn exports(ensemble: &ValidatedEnsemble, voter_ids: BTreeSet<u8>) -> Vec<DynamicObject> {
    let export = |name: String| {
        let mut export = DynamicObject::new(&name, &export_resource(ensemble)).data(json!({}));
        export.metadata = labels::metadata(ensemble, name);
        export
    };
    let names = ensemble.exported_service_names(voter_ids);
    names.into_iter().map(export).collect()
}
