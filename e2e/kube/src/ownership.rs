//! Keeps the demo and the checks away from objects that the harness did not create.
//!
//! On a cluster that `KUBECONFIG` names, a namespace belongs to the harness if it has the label [`MANAGED_BY`]. The
//! operator and its CRD belong to the harness if their Helm release is in such a namespace.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate_testkit::cluster::{self, Layout, kind};
use serde::Deserialize;

use super::kubectl::MANAGED_BY;
use super::{Kubectl, OPERATOR_NAMESPACE};

/// The label on `kube-system` by which a user lets the checks change or delete anything on a cluster.
const DISPOSABLE: &str = "quorate.dev/disposable";

pub(super) const CRD: &str = "zkensembles.quorate.dev";

/// Name of the CRD of tenants, which the chart installs together with that of ensembles.
pub(super) const TENANT_CRD: &str = "zktenants.quorate.dev";

/// The namespaces of a new kind cluster.
const BUILT_IN: [&str; 5] = [
    "default",
    "kube-node-lease",
    "kube-public",
    "kube-system",
    "local-path-storage",
];

#[derive(Debug, Deserialize)]
struct List {
    items: Vec<Object>,
}

#[derive(Debug, Deserialize)]
struct Object {
    metadata: Metadata,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    namespace: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

impl Metadata {
    fn has_label(&self, (key, value): (&str, &str)) -> bool {
        self.labels.get(key).is_some_and(|found| found == value)
    }
}

/// A snapshot of a cluster's namespaces, and of the CRD if it is installed.
#[derive(Debug)]
pub(super) struct Inventory {
    namespaces: Vec<Metadata>,
    crd: Option<Metadata>,
}

impl Inventory {
    pub(super) fn read(kubectl: &Kubectl) -> Result<Self> {
        let by_name = format!("--field-selector=metadata.name={CRD}");
        Ok(Self {
            namespaces: list(kubectl, &["namespaces"])?,
            crd: list(kubectl, &["crds", &by_name])?.pop(),
        })
    }

    /// True if the namespace exists and the harness created it.
    pub(super) fn owns_namespace(&self, name: &str) -> bool {
        let mut namespaces = self.namespaces.iter();
        namespaces.any(|namespace| namespace.name == name && namespace.has_label(MANAGED_BY))
    }

    /// True if the CRD exists and the harness installed it.
    pub(super) fn owns_crd(&self) -> bool {
        let release_namespace = self
            .crd
            .as_ref()
            .and_then(|crd| crd.annotations.get("meta.helm.sh/release-namespace"));
        release_namespace.is_some_and(|name| name == OPERATOR_NAMESPACE)
            && self.owns_namespace(OPERATOR_NAMESPACE)
    }

    /// Lists the ensembles outside of the harness's namespaces, as `NAMESPACE/NAME`.
    pub(super) fn foreign_ensembles(&self, kubectl: &Kubectl) -> Result<Vec<String>> {
        if self.crd.is_none() {
            return Ok(Vec::new());
        }
        let ensembles = list(kubectl, &[CRD, "--all-namespaces"])?.into_iter();
        let foreign = ensembles.filter(|ensemble| !self.owns_namespace(&ensemble.namespace));
        Ok(foreign
            .map(|ensemble| format!("{}/{}", ensemble.namespace, ensemble.name))
            .collect())
    }

    /// Names the objects that the harness would use but did not create: the ensemble CRD, and the namespaces for which `is_used` is
    /// true.
    fn conflicts(&self, is_used: impl Fn(&str) -> bool) -> Vec<String> {
        let names = self.namespaces.iter().map(|namespace| &namespace.name);
        let foreign = names.filter(|name| is_used(name) && !self.owns_namespace(name));
        let crd = (self.crd.is_some() && !self.owns_crd()).then(|| format!("CRD {CRD}"));
        foreign
            .map(|name| format!("namespace {name}"))
            .chain(crd)
            .collect()
    }
}

fn list(kubectl: &Kubectl, what: &[&str]) -> Result<Vec<Metadata>> {
    let list: List = serde_json::from_value(kubectl.get("default", what)?)?;
    Ok(list.items.into_iter().map(|item| item.metadata).collect())
}

/// Returns a kubectl for the cluster of `KUBECONFIG`, unless the harness created that cluster.
pub(super) fn users_cluster(layout: &Layout) -> Result<Option<Kubectl>> {
    cluster::foreign_kubeconfig(layout)
        .filter(|path| *path != kind::kubeconfig(layout))
        .map(Kubectl::new)
        .transpose()
}

/// Fails if the demo would replace the user's operator, or take over its `namespace` from the user.
pub(super) fn check_free_for_demo(layout: &Layout, namespace: &str) -> Result<()> {
    let Some(kubectl) = users_cluster(layout)? else {
        return Ok(());
    };
    let used = [namespace, OPERATOR_NAMESPACE];
    let conflicts = Inventory::read(&kubectl)?.conflicts(|name| used.contains(&name));
    ensure!(
        conflicts.is_empty(),
        "the cluster that KUBECONFIG names has objects that the demo did not create and would change: {}; \
         unset KUBECONFIG, and the demo starts a cluster of its own",
        conflicts.join(", ")
    );
    Ok(())
}

/// Fails if the user's cluster is in use. The checks uninstall the operator, and delete namespaces and CRDs by name.
pub(super) fn check_disposable(layout: &Layout) -> Result<()> {
    let Some(kubectl) = users_cluster(layout)? else {
        return Ok(());
    };
    let inventory = Inventory::read(&kubectl)?;
    let consents = |namespace: &Metadata| {
        namespace.name == "kube-system" && namespace.has_label((DISPOSABLE, "true"))
    };
    if inventory.namespaces.iter().any(consents) {
        return Ok(());
    }
    let mut conflicts = inventory.conflicts(|name| !BUILT_IN.contains(&name));
    let ensembles = inventory.foreign_ensembles(&kubectl)?.into_iter();
    conflicts.extend(ensembles.map(|name| format!("ensemble {name}")));
    ensure!(
        conflicts.is_empty(),
        "the cluster that KUBECONFIG names has objects that the checks did not create and could destroy: {}; \
         unset KUBECONFIG, or accept that with `kubectl label namespace kube-system {DISPOSABLE}=true`",
        conflicts.join(", ")
    );
    Ok(())
}
