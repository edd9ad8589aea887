//! Checks the Secrets and ConfigMaps that pods need. Only the verdicts leave this module, never the contents.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec, Secret};
use kube::{Api, Client};

use crate::ensemble::build::{self, Reference, ReferenceKind};
use crate::ensemble::validate::{ValidatedEnsemble, is_object_name};
use crate::error::{ApiResultExt, ReconcileError};

/// The reason why a pod cannot start with a referenced object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReferenceFault {
    /// The object does not exist.
    Missing,
    /// The object lacks this key.
    KeyMissing(String),
    /// The server would refuse the passwords, with this message.
    Refused(String),
}

/// Returns the faulty references of the desired templates and of those `in_use`.
pub(super) async fn faults(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    in_use: Vec<&PodTemplateSpec>,
) -> Result<BTreeMap<Reference, ReferenceFault>, ReconcileError> {
    let desired = build::serving_templates(ensemble);
    // The desired certificate has its own check, and may not be issued yet.
    let certificate = ensemble.tls.is_on().then(|| ensemble.tls_secret_name());
    let is_secret = |r: &Reference, name: &str| r.kind == ReferenceKind::Secret && r.name == name;
    // The operator writes the servers' keys before it applies a template, and repairs them unless it is suspended.
    let keys = ensemble.peer_keys_name();
    let desired = desired.iter().flat_map(build::references);
    let in_use = in_use.into_iter().flat_map(build::references);
    let references: BTreeSet<Reference> = (desired.filter(|r| !is_secret(r, &keys)))
        .chain(in_use.filter(|r| ensemble.suspend || !is_secret(r, &keys)))
        .filter(|r| certificate.as_ref().is_none_or(|name| !is_secret(r, name)))
        .collect();
    let check = async |reference: Reference| -> Result<_, ReconcileError> {
        let data = fetch(client, &ensemble.namespace, &reference).await?;
        Ok(fault(&reference, data.as_ref()).map(|fault| (reference, fault)))
    };
    let faults = try_join_all(references.into_iter().map(check)).await?;
    Ok(faults.into_iter().flatten().collect())
}

async fn fetch(
    client: &Client,
    namespace: &str,
    reference: &Reference,
) -> Result<Option<BTreeMap<String, Vec<u8>>>, ReconcileError> {
    // The name becomes part of a URL.
    if !is_object_name(&reference.name) {
        return Ok(None);
    }
    let (text, binary) = match reference.kind {
        ReferenceKind::Secret => {
            let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
            match api
                .get_opt(&reference.name)
                .await
                .api_context("get a Secret")?
            {
                Some(secret) => (None, secret.data),
                None => return Ok(None),
            }
        }
        ReferenceKind::ConfigMap => {
            let api: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
            match api
                .get_opt(&reference.name)
                .await
                .api_context("get a ConfigMap")?
            {
                Some(map) => (map.data, map.binary_data),
                None => return Ok(None),
            }
        }
    };
    let text = text.into_iter().flatten().map(|(k, v)| (k, v.into_bytes()));
    let binary = binary.into_iter().flatten().map(|(k, v)| (k, v.0));
    Ok(Some(text.chain(binary).collect()))
}

fn fault(
    reference: &Reference,
    data: Option<&BTreeMap<String, Vec<u8>>>,
) -> Option<ReferenceFault> {
    let Some(data) = data else {
        return Some(ReferenceFault::Missing);
    };
    if let Some(key) = reference.keys.iter().find(|key| !data.contains_key(*key)) {
        return Some(ReferenceFault::KeyMissing(key.clone()));
    }
    let refusal = build::check_passwords(reference.volume.as_ref()?, data).err()?;
    Some(ReferenceFault::Refused(refusal.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::valid;

    #[test]
    fn missing_password_secret_missing_key_or_empty_password_is_reported_as_a_fault() {
        let mut ensemble = valid(3);
        ensemble.auth.super_user_secret_name = Some("admin".to_owned());
        ensemble.auth.users_secret_name = Some("users".to_owned());
        let references = build::references(&build::serving_templates(&ensemble)[0]);
        let (admin, users) = (references.first().unwrap(), references.last().unwrap());
        let with = |reference, key: &str, value: &str| {
            fault(reference, Some(&[(key.to_owned(), value.into())].into()))
        };
        assert_eq!(fault(users, None), Some(ReferenceFault::Missing));
        let lacks_key = ReferenceFault::KeyMissing("password".to_owned());
        assert_eq!(with(admin, "pass", "one"), Some(lacks_key));
        for (reference, key) in [(users, "solr"), (admin, "password")] {
            assert_eq!(with(reference, key, "one"), None);
            assert!(matches!(
                with(reference, key, ""),
                Some(ReferenceFault::Refused(_))
            ));
        }
    }
}
