//! Whose a Secret is that `tls.secretName` names. Whoever creates an ensemble chooses that name and the image that
//! sees what is in the Secret, so that none of the operator's own may come there: with an authority's key anybody
//! is any server. Pure.

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use quorate_crd::ZkEnsemble;

use crate::ensemble::build::MANAGED_BY_SELECTOR;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::tls::CERTIFICATE;

/// Annotation of cert-manager: the request that a Secret was made for.
const REQUEST_ANNOTATION: &str = "cert-manager.io/certificate-name";

/// How the names of the operator's requests end.
const REQUEST_END: &str = "-tls-issued";

/// How the name of the Secret with the operator's key ends, and the field that has it.
const OPERATOR_KEY: (&str, &str) = ("-key", "key");

/// Returns why servers may not see a Secret, as the end of a sentence.
pub(super) fn kept_for(ensemble: &ValidatedEnsemble, secret: &Secret) -> Option<String> {
    if let Some(other) = other_ensemble(ensemble, &secret.metadata) {
        return Some(other);
    }
    let managed = MANAGED_BY_SELECTOR.split_once('=');
    if managed.is_some_and(|(key, value)| secret.labels().get(key).is_some_and(|v| v == value)) {
        return Some("belongs to the operator".to_owned());
    }
    let has = |field: &str| secret.data.iter().any(|data| data.contains_key(field));
    let is_key = ensemble.namespace == ensemble.operator_namespace
        && secret.name_any().ends_with(OPERATOR_KEY.0)
        && has(OPERATOR_KEY.1)
        && !has(CERTIFICATE);
    is_key.then(|| "is the key of the operator".to_owned())
}

/// The same of an object that belongs to another ensemble. What a person gave to this one is its own.
pub(super) fn other_ensemble(
    ensemble: &ValidatedEnsemble,
    metadata: &ObjectMeta,
) -> Option<String> {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    if owners.iter().any(|owner| owner.uid == ensemble.owner.uid) {
        return None;
    }
    let (group, kind) = (ZkEnsemble::group(&()), ZkEnsemble::kind(&()));
    let of_ensemble = |api: &str| api.split_once('/').is_some_and(|(found, _)| found == group);
    let mut owners = owners.iter();
    let other = owners.find(|owner| owner.kind == kind && of_ensemble(&owner.api_version))?;
    Some(format!("belongs to ensemble {}", other.name))
}

/// The request of an operator that cert-manager made the Secret for, as far as its name tells: whose it is, the
/// request says.
pub(super) fn request_of(secret: &Secret) -> Option<&str> {
    let request = secret.annotations().get(REQUEST_ANNOTATION)?;
    request.ends_with(REQUEST_END).then_some(request.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fixtures::valid_with_tls;

    #[track_caller]
    fn check(name: &str, metadata: Value, data: Value, expected: Option<&str>) {
        let mut secret = json!({"metadata": metadata, "data": data});
        secret["metadata"]["name"] = json!(name);
        let secret: Secret = serde_json::from_value(secret).unwrap();
        let mut ensemble = valid_with_tls(Some(name));
        ensemble.namespace = "quorate-system".to_owned();
        assert_eq!(kept_for(&ensemble, &secret).as_deref(), expected, "{name}");
    }

    #[test]
    fn secrets_of_the_operator_are_distinguished_from_those_of_people() {
        let owner = |kind: &str, uid: &str| {
            json!({"ownerReferences": [{
                "apiVersion": "quorate.dev/v1alpha1", "kind": kind, "name": "other", "uid": uid,
            }]})
        };
        let pair = json!({"tls.crt": "eA==", "tls.key": "eA==", "key": "eA=="});
        let check = |name: &str, metadata: Value, expected| {
            check(name, metadata, pair.clone(), expected);
        };
        check("web", json!({}), None);
        check("web-key", json!({}), None);
        check("given", owner("ZkEnsemble", "uid-of-demo"), None);
        check("given", owner("Shop", "x"), None);
        let other = Some("belongs to ensemble other");
        check("other-ca", owner("ZkEnsemble", "x"), other);
        // A backup that was restored has lost its owner.
        let managed = json!({"labels": {"app.kubernetes.io/managed-by": "quorate-operator"}});
        check("old-ca", managed, Some("belongs to the operator"));
    }

    #[test]
    fn key_of_the_operator_is_known_by_its_name_and_its_field() {
        let key = json!({"key": "eA=="});
        check(
            "quorate-key",
            json!({}),
            key.clone(),
            Some("is the key of the operator"),
        );
        check("quorate", json!({}), key, None);
    }

    #[test]
    fn requests_of_operators_are_known_by_their_names() {
        let of = |request: &str| {
            let metadata = json!({"annotations": {REQUEST_ANNOTATION: request}});
            let secret: Secret = serde_json::from_value(json!({"metadata": metadata})).unwrap();
            request_of(&secret).map(str::to_owned)
        };
        assert_eq!(of("web"), None);
        assert_eq!(of("other-tls-issued").as_deref(), Some("other-tls-issued"));
    }
}
