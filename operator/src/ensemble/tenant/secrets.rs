//! The parts that a tenant's two Secrets have in common. Does no IO.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use quorate_admin::tenant::Refusal;
use quorate_crd::ZkTenant;
use serde_json::{Value, json};

/// Label with the name of the tenant that a Secret belongs to.
const TENANT_LABEL: &str = "quorate.dev/tenant";

/// Annotation with the `passwordGeneration` of the password in a Secret.
pub(super) const GENERATION_ANNOTATION: &str = "quorate.dev/password-generation";

pub(super) type Entries = BTreeMap<&'static str, String>;

/// Builds a Secret of `tenant` without an owner.
pub(super) fn build(tenant: &ZkTenant, (name, kind): (String, &str), entries: Entries) -> Secret {
    let labels = [
        (
            "app.kubernetes.io/managed-by",
            "quorate-operator".to_owned(),
        ),
        (TENANT_LABEL, tenant.name_any()),
    ];
    let login = tenant.spec.login.as_ref();
    let generation = login.map_or(0, |login| login.password_generation);
    let data = entries
        .into_iter()
        .map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
    Secret {
        metadata: ObjectMeta {
            name: Some(name),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value)).into()),
            annotations: Some([(GENERATION_ANNOTATION.to_owned(), generation.to_string())].into()),
            ..ObjectMeta::default()
        },
        type_: Some(kind.to_owned()),
        data: Some(data.collect()),
        ..Secret::default()
    }
}

/// Refuses an existing Secret of somebody else. One from a backup of the cluster has lost its owner, but has kept its labels.
pub(super) fn check_ours(
    tenant: &ZkTenant,
    found: Option<&Secret>,
    kind: &str,
) -> Result<(), Refusal> {
    let Some(secret) = found else { return Ok(()) };
    let is_labelled = secret.labels().get(TENANT_LABEL) == tenant.metadata.name.as_ref();
    let mut owners = secret.owner_references().iter();
    if secret.type_.as_deref() == Some(kind)
        && (is_labelled || owners.any(|owner| Some(&owner.uid) == tenant.metadata.uid.as_ref()))
    {
        return Ok(());
    }
    let name = secret.name_any();
    let why = format!(
        "the Secret {name} exists and does not belong to this tenant; delete it, or use another name"
    );
    Err(Refusal::new("SecretNameTaken", why))
}

pub(super) fn text<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    std::str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok()
}

/// Returns the merge patch that turns `found` into `wanted`, or `None` if it has that state. Labels, annotations and
/// owners that others have added stay.
pub(super) fn patch(found: &Secret, wanted: &Secret) -> Option<Value> {
    let covers = |all: &BTreeMap<String, String>, part: &BTreeMap<String, String>| {
        part.iter().all(|(key, value)| all.get(key) == Some(value))
    };
    let others = found
        .owner_references()
        .iter()
        .filter(|owner| owner.kind != ZkTenant::kind(&()));
    let owners: Vec<_> = others.chain(wanted.owner_references()).collect();
    let is_current = found.data == wanted.data
        && covers(found.labels(), wanted.labels())
        && covers(found.annotations(), wanted.annotations())
        && wanted
            .owner_references()
            .iter()
            .all(|owner| found.owner_references().contains(owner));
    let removed = found
        .data
        .iter()
        .flat_map(BTreeMap::keys)
        .map(|key| (key, None));
    let written = wanted
        .data
        .iter()
        .flatten()
        .map(|(key, value)| (key, Some(value)));
    let data: BTreeMap<_, _> = removed.chain(written).collect();
    (!is_current).then(|| {
        json!({"data": data, "metadata": {
            "resourceVersion": found.resource_version(),
            "labels": wanted.labels(), "annotations": wanted.annotations(), "ownerReferences": owners,
        }})
    })
}
