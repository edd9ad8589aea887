//! Requests the server certificate from cert-manager through a `Certificate` object, when `tls.issuerRef` is set. The
//! cert-manager CRDs may not be installed.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, ApiResource};
use kube::core::Status;
use kube::{Client, CustomResource, Resource};
use quorate_crd::IssuerRef;
use serde::{Deserialize, Serialize};

use super::names;
use crate::ensemble::build;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};

/// Maximum number of characters of a cert-manager message that are copied into the ensemble's status.
const MESSAGE_LEN_MAX: usize = 512;

/// The fields of a cert-manager `Certificate` spec that the operator sets.
#[derive(CustomResource, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "cert-manager.io",
    version = "v1",
    kind = "Certificate",
    root = "Request",
    namespaced,
    status = "RequestStatus",
    schema = "disabled"
)]
#[serde(rename_all = "camelCase")]
pub(super) struct RequestSpec {
    /// The Secret in which cert-manager stores the issued certificate.
    secret_name: String,
    #[serde(default)]
    common_name: String,
    #[serde(default)]
    dns_names: Vec<String>,
    issuer_ref: IssuerRef,
    #[serde(default)]
    usages: Vec<String>,
    #[serde(default)]
    private_key: PrivateKey,
}

/// Returns the API resource of cert-manager's `Certificate`.
pub(in crate::ensemble) fn request_resource() -> ApiResource {
    ApiResource::erase::<Request>(&())
}

/// The `privateKey` options of a cert-manager `Certificate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PrivateKey {
    algorithm: String,
    size: i32,
    rotation_policy: String,
}

/// The status of a cert-manager `Certificate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestStatus {
    #[serde(default)]
    conditions: Vec<RequestCondition>,
}

/// A status condition of a cert-manager `Certificate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct RequestCondition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    message: String,
}

/// The observed state of the ensemble's cert-manager `Certificate` object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertManagerState {
    /// The `Certificate` CRD does not exist, so cert-manager is not installed.
    NotInstalled,
    /// The `Certificate` object does not exist yet.
    Absent,
    /// The `Certificate` object exists, but its spec differs from the desired one.
    Outdated,
    /// The `Certificate` object has the desired spec. Holds cert-manager's message if it is not ready.
    UpToDate(Option<String>),
}

/// Builds the desired cert-manager `Certificate`; `None` if the ensemble uses no issuer.
pub(super) fn desired(ensemble: &ValidatedEnsemble) -> Option<Request> {
    let issuer = ensemble.tls.issuer()?;
    let name = ensemble.tls_secret_name();
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Some(Request {
        metadata: build::metadata(ensemble, name.clone()),
        spec: RequestSpec {
            secret_name: name,
            // A Vault role by default requires a common name and an RSA key.
            common_name: ensemble.client_name(),
            dns_names: names::required(ensemble).into_iter().collect(),
            issuer_ref: issuer.clone(),
            // Servers also connect to each other as TLS clients, so they need `client auth`.
            usages: words(&[
                "digital signature",
                "key encipherment",
                "server auth",
                "client auth",
            ]),
            private_key: PrivateKey {
                algorithm: "RSA".to_owned(),
                size: 2048,
                rotation_policy: "Always".to_owned(),
            },
        },
        status: None,
    })
}

/// Fetches the ensemble's cert-manager `Certificate`, and returns its state and, if it exists, its metadata.
///
/// # Errors
///
/// Fails if the API request fails with anything but 404.
pub(super) async fn fetch(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<(CertManagerState, Option<ObjectMeta>), ReconcileError> {
    let api: Api<Request> = Api::namespaced(client.clone(), &ensemble.namespace);
    match api.get(&ensemble.tls_secret_name()).await {
        Ok(found) => Ok((compare(ensemble, &found), Some(found.metadata))),
        Err(kube::Error::Api(status)) if status.code == 404 => {
            Ok((classify_not_found(&status), None))
        }
        Err(error) => Err(error).api_context("get a Certificate of cert-manager"),
    }
}

/// Fetches the metadata of a cert-manager `Certificate`; `None` if it does not exist.
///
/// # Errors
///
/// Fails if the API request fails with anything but 404.
pub(super) async fn metadata(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<ObjectMeta>, ReconcileError> {
    let api: Api<Request> = Api::namespaced(client.clone(), namespace);
    match api.get_metadata(name).await {
        Ok(found) => Ok(Some(found.metadata)),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(error).api_context("get a Certificate of cert-manager"),
    }
}

/// Distinguishes a missing object from a missing CRD: only the 404 for an object has a name in its details.
fn classify_not_found(status: &Status) -> CertManagerState {
    let details = status.details.as_ref();
    if details.is_some_and(|details| !details.name.is_empty()) {
        CertManagerState::Absent
    } else {
        CertManagerState::NotInstalled
    }
}

/// Compares an existing `Certificate` with the desired spec, and extracts cert-manager's message if it is not ready.
fn compare(ensemble: &ValidatedEnsemble, found: &Request) -> CertManagerState {
    let wanted = desired(ensemble);
    let mut spec = found.spec.clone();
    spec.dns_names.sort();
    if wanted.is_none_or(|wanted| wanted.spec != spec) {
        return CertManagerState::Outdated;
    }
    let conditions = found.status.iter().flat_map(|status| &status.conditions);
    let mut waits = conditions.filter(|one| one.kind == "Ready" && one.status != "True");
    CertManagerState::UpToDate(
        waits
            .next()
            .map(|one| one.message.chars().take(MESSAGE_LEN_MAX).collect()),
    )
}

/// Builds the desired `Certificate` with the observed `resourceVersion`, for optimistic concurrency.
pub(super) fn desired_at_version(
    ensemble: &ValidatedEnsemble,
    resource_version: Option<&String>,
) -> Option<Request> {
    let mut request = desired(ensemble)?;
    request.meta_mut().resource_version = resource_version.cloned();
    Some(request)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ensemble::validate::tls::CertificateSource;
    use crate::fixtures::{issuer, valid_with_tls};

    fn signed() -> ValidatedEnsemble {
        let mut ensemble = valid_with_tls(None);
        ensemble.tls.source = CertificateSource::Issuer(issuer());
        ensemble
    }

    #[test]
    fn certificate_resource_has_the_expected_issuer_names_and_owner() {
        let request = json!(desired(&signed()));
        assert_eq!(request["apiVersion"], "cert-manager.io/v1");
        assert_eq!(request["kind"], "Certificate");
        assert_eq!(request["metadata"]["name"], "demo-tls-issued");
        assert_eq!(
            request["metadata"]["ownerReferences"][0]["uid"],
            "uid-of-demo"
        );
        let spec = &request["spec"];
        assert_eq!(spec["secretName"], "demo-tls-issued");
        assert_eq!(
            spec["issuerRef"],
            json!({"name": "corp", "kind": "ClusterIssuer", "group": "cert-manager.io"})
        );
        let names = spec["dnsNames"].as_array().unwrap();
        for name in [
            "*.demo-peers.default.svc.cluster.local",
            "demo-client.default.svc",
        ] {
            assert!(names.contains(&json!(name)), "{name}");
        }
        assert!(names.contains(&spec["commonName"]));
        assert_eq!(spec["privateKey"]["algorithm"], "RSA");
        assert_eq!(spec["usages"][3], "client auth");
        assert!(desired(&valid_with_tls(None)).is_none());
    }

    #[test]
    fn certificate_is_outdated_if_its_dns_names_differ_and_its_not_ready_message_is_returned() {
        let ensemble = signed();
        let mut found = desired(&ensemble).unwrap();
        found.spec.dns_names.reverse();
        assert_eq!(compare(&ensemble, &found), CertManagerState::UpToDate(None));
        let says = |status: &str| RequestStatus {
            conditions: vec![RequestCondition {
                kind: "Ready".to_owned(),
                status: status.to_owned(),
                message: "issuer corp is not there".to_owned(),
            }],
        };
        found.status = Some(says("True"));
        assert_eq!(compare(&ensemble, &found), CertManagerState::UpToDate(None));
        found.status = Some(says("False"));
        let waits = CertManagerState::UpToDate(Some("issuer corp is not there".to_owned()));
        assert_eq!(compare(&ensemble, &found), waits);
        found.spec.dns_names.pop();
        assert_eq!(compare(&ensemble, &found), CertManagerState::Outdated);
    }

    #[test]
    fn http_404_is_classified_as_cert_manager_not_installed_or_as_certificate_absent() {
        let object: Status = serde_json::from_value(json!({
            "status": "Failure", "reason": "NotFound", "code": 404, "message": "x not found",
            "details": {"name": "demo-tls-issued", "group": "cert-manager.io", "kind": "certificates"},
        }))
        .unwrap();
        assert_eq!(classify_not_found(&object), CertManagerState::Absent);
        let page: Status = serde_json::from_value(json!({
            "status": "Failure", "code": 404, "message": "404 page not found",
            "reason": "Failed to parse error data",
        }))
        .unwrap();
        assert_eq!(classify_not_found(&page), CertManagerState::NotInstalled);
    }
}
