//! Tests volume expansion under a write load. It is refused if the storage class forbids it. Otherwise the volumes grow
//! one at a time, without a server restart.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::Kubectl;
use crate::load::Load;
use crate::zke::{Zke, condition, pod_name};

/// A dedicated namespace, because expanded volumes cannot shrink again.
const NAMESPACE: &str = "quorate-e2e-volumes";

/// A copy of the default storage class that initially forbids volume expansion.
const CLASS: &str = "quorate-e2e-fixed";

/// The annotation that marks the default storage class.
pub(super) const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

const WRITERS: usize = 2;

/// Number of acknowledged writes to wait for before and after the expansion.
const WARM_UP_WRITES: usize = 100;

/// Timeout for the operator to report that the volumes cannot be expanded.
const REFUSED_LIMIT: Duration = Duration::from_secs(60);

/// Timeout for expanding three volumes sequentially and updating the StatefulSet.
const GROWN_LIMIT: Duration = Duration::from_secs(300);

/// Maximum allowed time without an acknowledged write. Volume expansion should not affect writes.
const GAP_LIMIT: Duration = Duration::from_secs(2);

/// Expands the volumes from 1Gi to 2Gi under load, and checks that a request to shrink them is reported and not applied.
pub(super) fn volumes_grow(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    // A failed run may have left volumes that are already expanded.
    kubectl.run(&["delete", "namespace", NAMESPACE, "--ignore-not-found"])?;
    kubectl.ensure_namespace(NAMESPACE)?;
    make_class(kubectl, CLASS)?;
    let context = CheckContext {
        zke: Zke {
            namespace: NAMESPACE,
            ..context.zke.clone()
        },
        ..*context
    };
    apply(&context, "1Gi")?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = context.zke.instances()?;
    let (old_set, _) = voter_set(&context)?;
    let load = Load::start(context.service()?, "/grows", WRITERS)?;
    load.wait_more(WARM_UP_WRITES, GAP_LIMIT * 5)?;
    let began = Instant::now();
    apply(&context, "2Gi")?;
    refused(&context)?;
    let may = json!({ "allowVolumeExpansion": true }).to_string();
    kubectl.run(&["patch", "storageclass", CLASS, "--patch", &may])?;
    let allowed = Instant::now();
    let at_once = grown(&context)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let took = allowed.elapsed();
    load.wait_more(WARM_UP_WRITES, GAP_LIMIT * 5)?;
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    check_writes_on_all_pods(&context, &acknowledged)?;
    let digest = equal_digests(&context)?;
    let after = context.zke.instances()?;
    ensure!(
        before == after,
        "servers were restarted: {before:?}, {after:?}"
    );
    let (new_set, size) = voter_set(&context)?;
    ensure!(
        size == "2Gi" && new_set != old_set,
        "the StatefulSet is the old one, with {size}"
    );
    adopted(&context, &new_set)?;
    ensure!(at_once <= 1, "{at_once} volumes grew at the same time");
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    apply(&context, "1Gi")?;
    context.wait_condition("Degraded", "VolumesLarger")?;
    let sizes = claims(&context)?;
    ensure!(
        sizes.values().all(|(asked, _)| asked == "2Gi"),
        "a claim has shrunk: {sizes:?}"
    );
    kubectl.run(&["delete", "namespace", NAMESPACE])?;
    kubectl.run(&["delete", "storageclass", CLASS])?;
    Ok(format!(
        "refused by class {CLASS}, then three volumes grew in {:.0} s, no server restarted, {} \
         acknowledged writes, all there, longest gap {:.2} s, digest {digest}",
        took.as_secs_f32(),
        acknowledged.len(),
        gap.as_secs_f32()
    ))
}

/// Returns the cluster's default StorageClass.
pub(super) fn default_class(kubectl: &Kubectl) -> Result<Value> {
    let list = kubectl.get("default", &["storageclasses"])?;
    let classes = list.pointer("/items").and_then(Value::as_array);
    let is_default = |class: &&Value| {
        let annotations = class.pointer("/metadata/annotations");
        annotations.and_then(|all| all.get(DEFAULT_CLASS)) == Some(&json!("true"))
    };
    let default = classes.into_iter().flatten().find(is_default);
    default
        .cloned()
        .context("the cluster has no default StorageClass")
}

/// Creates a copy of the cluster's default class that forbids expansion.
pub(super) fn make_class(kubectl: &Kubectl, name: &str) -> Result<()> {
    let default = default_class(kubectl)?;
    let mut class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": name },
        "allowVolumeExpansion": false,
    });
    for field in [
        "provisioner",
        "parameters",
        "reclaimPolicy",
        "volumeBindingMode",
    ] {
        if let Some(value) = default.get(field) {
            set(&mut class, &format!("/{field}"), value.clone())?;
        }
    }
    kubectl.apply("default", &class)?;
    Ok(())
}

/// Applies the test manifest with volumes of `size`.
fn apply(context: &CheckContext<'_>, size: &str) -> Result<()> {
    let mut wanted = manifest();
    set(&mut wanted, "/spec/voters/storage/size", json!(size))?;
    let class = "/spec/voters/storage/storageClassName";
    set(&mut wanted, class, json!(CLASS))?;
    context.zke.kubectl.apply(NAMESPACE, &wanted)?;
    Ok(())
}

/// Waits until `Degraded` reports `VolumesCannotGrow`, and checks that the operator has not resized any claim.
fn refused(context: &CheckContext<'_>) -> Result<()> {
    let message = wait_for("a refusal", REFUSED_LIMIT, || {
        let object = context.zke.get()?;
        let degraded = condition(&object, "Degraded").cloned().unwrap_or_default();
        let text = |field: &str| {
            degraded
                .get(field)
                .and_then(Value::as_str)
                .unwrap_or_default()
        };
        ensure!(text("reason") == "VolumesCannotGrow", "{degraded}");
        Ok(text("message").to_owned())
    })?;
    ensure!(
        message.contains(CLASS) && message.contains("allowVolumeExpansion"),
        "the refusal does not name class and remedy: {message}"
    );
    for (name, (requested, _)) in claims(context)? {
        ensure!(requested == "1Gi", "{name} was asked to have {requested}");
    }
    Ok(())
}

/// Waits until all three volumes have 2Gi. Returns the largest number of volumes that were seen resizing at once.
fn grown(context: &CheckContext<'_>) -> Result<usize> {
    let mut most = 0;
    wait_for("three larger volumes", GROWN_LIMIT, || {
        let claims = claims(context)?;
        let on_the_way = claims.values().filter(|(asked, has)| asked != has).count();
        most = most.max(on_the_way);
        let done = claims.values().filter(|(_, has)| has == "2Gi").count();
        ensure!(done == 3, "{claims:?}");
        Ok(())
    })?;
    Ok(most)
}

/// Maps the name of each claim to its requested and its actual size.
fn claims(context: &CheckContext<'_>) -> Result<BTreeMap<String, (String, String)>> {
    let list = context
        .zke
        .kubectl
        .get(NAMESPACE, &["persistentvolumeclaims"])?;
    let items = list.pointer("/items").and_then(Value::as_array);
    let text = |claim: &Value, pointer: &str| {
        let found = claim.pointer(pointer).and_then(Value::as_str);
        found.unwrap_or_default().to_owned()
    };
    let read = |claim: &Value| {
        let requested = text(claim, "/spec/resources/requests/storage");
        let capacity = text(claim, "/status/capacity/storage");
        (pod_name(claim), (requested, capacity))
    };
    Ok(items.into_iter().flatten().map(read).collect())
}

/// Returns the UID of the voters' StatefulSet, and the size in its volume claim template.
fn voter_set(context: &CheckContext<'_>) -> Result<(String, String)> {
    let name = format!("{}-voter", context.zke.name);
    let found = context
        .zke
        .kubectl
        .get(NAMESPACE, &["statefulset", &name])?;
    let text = |pointer: &str| {
        let found = found.pointer(pointer).and_then(Value::as_str);
        found
            .map(str::to_owned)
            .with_context(|| format!("{name} has no {pointer}"))
    };
    let size = text("/spec/volumeClaimTemplates/0/spec/resources/requests/storage")?;
    Ok((text("/metadata/uid")?, size))
}

/// Checks that every pod is owned by the StatefulSet with the UID `set`.
fn adopted(context: &CheckContext<'_>, set: &str) -> Result<()> {
    for pod in context.zke.pods()? {
        let owner = pod.pointer("/metadata/ownerReferences/0/uid");
        ensure!(
            owner == Some(&json!(set)),
            "{} belongs to {owner:?}",
            pod_name(&pod)
        );
    }
    Ok(())
}
