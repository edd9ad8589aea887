//! Reads and writes the TLS Secrets and the cert-manager `Certificate` through the Kubernetes API.
//!
//! Secrets are fetched by name and never listed or watched, so the operator reads no other Secret in the namespace.
//! Callers see only certificate metadata, and the contents are never logged.

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::{ByteString, NamespaceResourceScope};
use kube::api::{Api, Patch, PatchParams, PostParams};
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decide::CertificateAction;
use super::issue::PemPair;
use super::read::{Certificates, SecretState, TRUSTED_SINCE_ANNOTATION, issuer_name, text};
use super::{cert_manager, decide, issue, names, secret_guard};
use crate::ensemble::build;
use crate::ensemble::build::FIELD_MANAGER;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};
use crate::error::{ApiResultExt, IssueError, ReconcileError, SecretError};

/// The Kubernetes Secret type for a certificate and its key.
const TYPE: &str = "kubernetes.io/tls";

/// The CA Secret and the server Secret that the operator manages. Has no `Debug`, because both hold private keys.
#[derive(Default)]
pub(in crate::ensemble) struct Secrets {
    pub(super) authority: Option<Secret>,
    pub(super) leaf: Option<Secret>,
    /// The reason why the Secret of `site.caSecretName` must not be used. If set, `authority` is `None`.
    authority_refused: Option<SecretError>,
}

impl Secrets {
    /// Returns the metadata of the Secrets that the ensemble should own, each keyed by "Secret NAME".
    pub(in crate::ensemble) fn metadata(
        &self,
        ensemble: &ValidatedEnsemble,
    ) -> Box<[(String, Option<ObjectMeta>)]> {
        let authority = (ensemble.authority_secret_name(), &self.authority);
        let authority = ensemble.shared_ca().is_none().then_some(authority);
        let leaf = (ensemble.tls_secret_name(), &self.leaf);
        let entry = |(name, secret): (String, &Option<Secret>)| {
            let metadata = secret.as_ref().map(|secret| secret.metadata.clone());
            (format!("Secret {name}"), metadata)
        };
        authority.into_iter().chain([leaf]).map(entry).collect()
    }

    /// Discards what the ensemble must not use. A shared CA must be a copy that the user owns. Without one, contents from
    /// another namespace are discarded, so that a clone gets its own CA at once and does not trust the original's.
    pub(super) fn screened(mut self, ensemble: &ValidatedEnsemble) -> Self {
        if ensemble.shared_ca().is_some() {
            self.authority_refused = self.authority.as_ref().and_then(|secret| {
                match secret_guard::refusal_reason(ensemble, secret) {
                    Some(_) => Some(SecretError::Reserved),
                    None => (issuer_name(secret).is_none()).then_some(SecretError::NotOperatorCa),
                }
            });
            self.authority.take_if(|_| self.authority_refused.is_some());
            return self;
        }
        for secret in self.authority.iter_mut().chain(&mut self.leaf) {
            if issuer_name(secret).is_some_and(|name| name.namespace != ensemble.namespace) {
                secret.data = None;
            }
        }
        self
    }

    /// Parses the CA and server certificates in the Secrets.
    pub(in crate::ensemble) fn certificates(&self) -> Certificates {
        let mut seen = Certificates::from_managed(self.authority.as_ref(), self.leaf.as_ref());
        if let Some(why) = self.authority_refused {
            seen.authority = SecretState::Unusable(why);
        }
        seen
    }
}

/// Fetches the CA Secret and the server Secret that the operator manages.
///
/// # Errors
///
/// Fails if an API request fails. A missing Secret is not an error.
pub(in crate::ensemble) async fn fetch_managed(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Secrets, ReconcileError> {
    let (authority, leaf) = (ensemble.authority_secret_name(), ensemble.tls_secret_name());
    let (authority, leaf) = futures::try_join!(
        get(client, ensemble, &authority),
        get(client, ensemble, &leaf)
    )?;
    let secrets = Secrets {
        authority,
        leaf,
        authority_refused: None,
    };
    Ok(secrets.screened(ensemble))
}

/// Fetches and parses the user's Secret in `tls.secretName`. It is marked as refused if it belongs to the operator or
/// to another ensemble.
///
/// # Errors
///
/// Fails if an API request fails. A missing Secret is not an error.
pub(in crate::ensemble) async fn fetch_provided(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Certificates, ReconcileError> {
    let secret = get(client, ensemble, &ensemble.tls_secret_name()).await?;
    let Some(found) = &secret else {
        return Ok(Certificates::from_external(None));
    };
    let mut refused = secret_guard::refusal_reason(ensemble, found);
    if refused.is_none()
        && let Some(request) = secret_guard::request_of(found)
    {
        let request = cert_manager::metadata(client, &ensemble.namespace, request).await?;
        refused =
            request.and_then(|request| secret_guard::owned_by_other_ensemble(ensemble, &request));
    }
    Ok(match refused {
        Some(why) => Certificates::refused(why),
        None => Certificates::from_external(Some(found)),
    })
}

/// Fetches the cert-manager `Certificate` and its Secret. Returns the object's key and metadata, and the parsed state.
///
/// # Errors
///
/// Fails if an API request fails. A missing object is not an error.
pub(in crate::ensemble) async fn fetch_issued(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<((String, Option<ObjectMeta>), Certificates), ReconcileError> {
    let name = ensemble.tls_secret_name();
    let (secret, (request, metadata)) = futures::try_join!(
        get(client, ensemble, &name),
        cert_manager::fetch(client, ensemble)
    )?;
    let certificates = Certificates {
        request: Some(request),
        ..Certificates::from_external(secret.as_ref())
    };
    Ok(((request_key(&name), metadata), certificates))
}

/// Returns the key of a cert-manager `Certificate` in the map of observed resource versions.
fn request_key(name: &str) -> String {
    format!("Certificate {name}")
}

pub(super) async fn get(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    name: &str,
) -> Result<Option<Secret>, ReconcileError> {
    let api: Api<Secret> = Api::namespaced(client.clone(), &ensemble.namespace);
    api.get_opt(name).await.api_context("get a Secret")
}

/// Carries out a certificate action, conditional on the observed resource `versions`. Returns `false` without writing
/// if a Secret has changed since it was observed.
///
/// # Errors
///
/// Fails if a certificate cannot be generated or an API request fails.
pub(in crate::ensemble) async fn write(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    versions: &BTreeMap<String, String>,
    due: CertificateAction,
    now: Timestamp,
) -> Result<bool, ReconcileError> {
    if due == CertificateAction::Request {
        let version = versions.get(&request_key(&ensemble.tls_secret_name()));
        if let Some(request) = cert_manager::desired_at_version(ensemble, version) {
            let call = "write a Certificate of cert-manager";
            put(client, &ensemble.namespace, &request, call).await?;
        }
        return Ok(true);
    }
    // Fetch the Secrets again: the observed state is printed in tests and logs, so it must not hold private keys.
    let secrets = fetch_managed(client, ensemble).await?;
    let same = secrets.metadata(ensemble).into_iter().all(|(what, found)| {
        found.and_then(|found| found.resource_version) == versions.get(&what).cloned()
    });
    // The version of a shared CA is not observed, and a replaced one must be trusted before it signs.
    if !same || decide::next_operator_action(ensemble, &secrets.certificates(), now) != Some(due) {
        return Ok(false);
    }
    let secret = build_secret(ensemble, &secrets, due, now)?;
    let call = "write a Secret with certificates";
    put(client, &ensemble.namespace, &secret, call).await?;
    Ok(true)
}

/// Creates `object` if it has no `resourceVersion`; otherwise applies it conditionally on that version.
pub(super) async fn put<K>(
    client: &Client,
    namespace: &str,
    object: &K,
    call: &'static str,
) -> Result<(), ReconcileError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    // Create rather than apply: an apply would take over an object of this name that someone created in the meantime.
    let written = if object.resource_version().is_none() {
        let params = PostParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PostParams::default()
        };
        api.create(&params, object).await
    } else {
        let params = PatchParams::apply(FIELD_MANAGER).force();
        api.patch(&object.name_any(), &params, &Patch::Apply(object))
            .await
    };
    written.api_context(call).map(drop)
}

/// Builds the Secret that the action writes: the CA Secret for a new CA, otherwise the server Secret.
pub(super) fn build_secret(
    ensemble: &ValidatedEnsemble,
    found: &Secrets,
    due: CertificateAction,
    now: Timestamp,
) -> Result<Secret, IssueError> {
    let CertificateAction::IssueCa(_) = due else {
        return build_leaf_secret(ensemble, found, due, now);
    };
    let pair = issue::authority(ensemble, now)?;
    Ok(secret(
        ensemble,
        ensemble.authority_secret_name(),
        found.authority.as_ref(),
        fields(pair),
    ))
}

fn build_leaf_secret(
    ensemble: &ValidatedEnsemble,
    found: &Secrets,
    due: CertificateAction,
    now: Timestamp,
) -> Result<Secret, IssueError> {
    let authority = found.authority.as_ref().ok_or(IssueError::AuthorityGone)?;
    let of_authority = |name| text(authority, name).map_err(IssueError::Authority);
    let (certificate, authority_key) = (of_authority(CERTIFICATE)?, of_authority(KEY)?);
    let seen = found.certificates();
    let SecretState::Usable(present) = &seen.authority else {
        return Err(IssueError::AuthorityGone);
    };
    let before = found.leaf.as_ref();
    let of_leaf = |name| before.and_then(|leaf| text(leaf, name).ok());
    let known = matches!(&seen.leaf, SecretState::Usable(leaf) if leaf.signed_by_current_ca);
    // Drop the previous CAs from the bundle once the existing server certificate is signed by the current CA.
    let former = of_leaf(CA_BUNDLE).filter(|_| !known).unwrap_or_default();
    let pair = match (due, of_leaf(CERTIFICATE), of_leaf(KEY)) {
        (CertificateAction::TrustCa, Some(certificate), Some(key)) => PemPair {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
        },
        _ => {
            let names = names::required(ensemble);
            let ends = present.certificate.not_after;
            let name = issuer_name(authority).unwrap_or_else(|| issue::own_ca_name(ensemble));
            issue::leaf(ensemble, names, (&name, authority_key), ends, now)?
        }
    };
    let mut data = fields(pair);
    let trusted = issue::ca_bundle(certificate, former, now);
    data.insert(CA_BUNDLE.to_owned(), ByteString(trusted.into_bytes()));
    let name = ensemble.tls_secret_name();
    let mut leaf = secret(ensemble, name, before, data);
    let since = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let annotations = leaf.metadata.annotations.get_or_insert_default();
    annotations.insert(TRUSTED_SINCE_ANNOTATION.to_owned(), since.to_string());
    Ok(leaf)
}

fn fields(pair: PemPair) -> BTreeMap<String, ByteString> {
    BTreeMap::from([
        (
            CERTIFICATE.to_owned(),
            ByteString(pair.certificate.into_bytes()),
        ),
        (KEY.to_owned(), ByteString(pair.key.into_bytes())),
    ])
}

/// Builds a TLS Secret owned by the ensemble, with the `resourceVersion` of `before` for optimistic concurrency.
fn secret(
    ensemble: &ValidatedEnsemble,
    name: String,
    before: Option<&Secret>,
    data: BTreeMap<String, ByteString>,
) -> Secret {
    let mut metadata = build::metadata(ensemble, name);
    metadata.resource_version = before.and_then(ResourceExt::resource_version);
    Secret {
        metadata,
        type_: Some(TYPE.to_owned()),
        data: Some(data),
        ..Secret::default()
    }
}
