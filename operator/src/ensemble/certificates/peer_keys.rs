//! Maintains the Secret `NAME-peer-keys`, with the certificates and CAs that pods use for TLS between servers.
//!
//! | key | content | mounted |
//! |---|---|---|
//! | `ID.secret` | the bytes from which the CA is derived: the ensemble's own, or a site's password | no |
//! | `ID.ca.crt` | the CA's certificate, or a copy of a provided `ca.crt` | no |
//! | `ID.tls.crt`, `ID.tls.key` | the servers' certificate from that CA | yes |
//! | `ID.names` | the hosts in that certificate | no |
//! | `ID_ID.bundle` | the certificates of the CAs that a pod trusts | yes |
//! | `home` | `NAMESPACE/NAME` of the ensemble, so that a clone discards the original's keys | no |
//!
//! A key exists while a pod or a template needs it. A deleted Secret returns with the same keys, and running servers
//! reload them. Nothing expires.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures::future::try_join_all;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use kube::api::{Api, Patch, PatchParams};
use quorate_x509::PeerCa;
use quorate_zoo_cfg::parser::passwords::parse_site_secret;
use serde_json::json;

use super::read::field;
use super::secrets::{get, put};
use crate::ensemble::build::{self, FIELD_MANAGER, bundle_key, file_key};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::peer_trust::{PeerTrust, Signer, is_provided};
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};
use crate::error::{ApiResultExt, IssueError, ReconcileError};

const HOME: &str = "home";
const SECRET: &str = "secret";
const NAMES: &str = "names";

type Data = BTreeMap<String, ByteString>;

/// The Secret `NAME-peer-keys`, and the contents of other Secrets that go into it.
#[derive(Clone, Default)]
pub struct PeerKeys {
    stored: Option<Secret>,
    /// The password that the sites share; `None` outside a site, or if it is unusable.
    pub(in crate::ensemble) site_password: Option<Vec<u8>>,
    /// The `ca.crt` of provided Secrets, by the id of the CA.
    provided: Data,
}

/// Omits the contents, which are keys and passwords.
impl fmt::Debug for PeerKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerKeys").finish_non_exhaustive()
    }
}

impl PeerKeys {
    /// Fetches the Secret, the site's password, and the CAs of the provided Secrets among `signers`.
    ///
    /// # Errors
    ///
    /// Fails if an API request fails. A missing Secret is not an error.
    pub(in crate::ensemble) async fn fetch(
        client: &Client,
        ensemble: &ValidatedEnsemble,
        signers: &BTreeSet<Signer>,
    ) -> Result<Self, ReconcileError> {
        let read = async |name: &str, key: &'static str| -> Result<_, ReconcileError> {
            let secret = get(client, ensemble, name).await?;
            Ok(secret.and_then(|secret| Some(field(&secret, key).ok()?.to_vec())))
        };
        let ca_of = async |signer: &Signer| -> Result<_, ReconcileError> {
            let Signer::Provided(name) = signer else {
                return Ok(None);
            };
            let pem = read(name, CA_BUNDLE).await?;
            Ok(pem.map(|pem| (signer.ca(), ByteString(pem))))
        };
        let provided = try_join_all(signers.iter().map(ca_of)).await?;
        let password = match &ensemble.site {
            Some(site) => read(&site.secret_name, "password").await?,
            None => None,
        };
        Ok(Self {
            stored: get(client, ensemble, &ensemble.peer_keys_name()).await?,
            site_password: password.and_then(|raw| Some(parse_site_secret(&raw).ok()?.to_vec())),
            provided: provided.into_iter().flatten().collect(),
        })
    }

    pub(in crate::ensemble) fn metadata(&self) -> Option<ObjectMeta> {
        Some(self.stored.as_ref()?.metadata.clone())
    }

    /// Returns the signer that the site's password yields.
    pub(in crate::ensemble) fn site_signer(&self) -> Option<Signer> {
        self.site_password.as_deref().map(Signer::of_site)
    }

    /// Returns the data with which pods can start with each of `trusts`, unless the Secret has it or no pod needs it.
    ///
    /// # Errors
    ///
    /// Fails if a key cannot be generated.
    pub(in crate::ensemble) fn due(
        &self,
        ensemble: &ValidatedEnsemble,
        trusts: &[PeerTrust],
    ) -> Result<Option<Data>, IssueError> {
        let ids: BTreeSet<&String> = trusts.iter().flat_map(|trust| &trust.trusted).collect();
        let is_needed = ensemble.peers_use_key_secret() || ids.iter().any(|id| !is_provided(id));
        if self.stored.is_none() && !is_needed {
            return Ok(None);
        }
        let (home, none) = (ByteString(ensemble.home().into_bytes()), Data::new());
        let found = self.stored.as_ref().and_then(|secret| secret.data.as_ref());
        let own = found.filter(|data| data.get(HOME) == Some(&home));
        let own = own.unwrap_or(&none);
        let mut data = Data::from([(HOME.to_owned(), home)]);
        for id in ids {
            if is_provided(id) {
                let key = file_key(id, CA_BUNDLE);
                let pem = self.provided.get(id).or(own.get(&key));
                data.extend(pem.map(|pem| (key, pem.clone())));
            } else {
                data.extend(self.derived_files(ensemble, id, own)?);
            }
        }
        for trust in trusts {
            let keys = trust.trusted.iter().map(|id| file_key(id, CA_BUNDLE));
            let pems = keys.filter_map(|key| Some(data.get(&key)?.0.as_slice()));
            let bundle = Vec::from_iter(pems).join(&b'\n');
            data.insert(bundle_key(trust), ByteString(bundle));
        }
        Ok((found != Some(&data)).then_some(data))
    }

    /// Returns the keys of the derived CA `id`. They are the `stored` ones, if those are complete and current.
    fn derived_files(
        &self,
        ensemble: &ValidatedEnsemble,
        id: &str,
        stored: &Data,
    ) -> Result<Data, IssueError> {
        let file = |name| stored.get(&file_key(id, name)).map(|bytes| bytes.0.clone());
        let is_current = self.site_signer().is_some_and(|signer| signer.ca() == id);
        // If the Secret was lost in an overlap, the current password stands in for the previous one.
        let known = (file(SECRET).filter(|_| !is_current)).or_else(|| self.site_password.clone());
        let secret = known.unwrap_or_else(|| local_secret(ensemble));
        let hosts = Vec::from_iter(hosts(ensemble));
        let inputs = [(SECRET, secret.clone()), (NAMES, hosts.join("\n").into())];
        let is_unchanged = (inputs.iter()).all(|(name, bytes)| file(name).as_ref() == Some(bytes));
        let issued = match [CA_BUNDLE, CERTIFICATE, KEY].map(file) {
            [Some(ca), Some(certificate), Some(key)] if is_unchanged => [ca, certificate, key],
            _ => {
                let ca = PeerCa::derive(&secret)?;
                let leaf = ca.issue(hosts)?;
                [ca.certificate(), leaf.certificate, leaf.key].map(String::into_bytes)
            }
        };
        let files = [CA_BUNDLE, CERTIFICATE, KEY].into_iter().zip(issued);
        let entry = |(name, bytes)| (file_key(id, name), ByteString(bytes));
        Ok(files.chain(inputs).map(entry).collect())
    }

    /// Creates the Secret with `data`, or replaces the data of its observed version.
    ///
    /// # Errors
    ///
    /// Fails if the API request fails.
    pub(in crate::ensemble) async fn write(
        &self,
        client: &Client,
        ensemble: &ValidatedEnsemble,
        data: Data,
    ) -> Result<(), ReconcileError> {
        let (name, call) = (ensemble.peer_keys_name(), "write the servers' keys");
        let Some(stored) = &self.stored else {
            let secret = Secret {
                metadata: build::metadata(ensemble, name),
                data: Some(data),
                ..Secret::default()
            };
            return put(client, &ensemble.namespace, &secret, call).await;
        };
        // A server-side apply would not remove the keys that the Secret was created with.
        let keys = stored.data.iter().flat_map(Data::keys).chain(data.keys());
        let changes: BTreeMap<_, _> = keys.map(|key| (key, data.get(key))).collect();
        let metadata = json!({"resourceVersion": stored.metadata.resource_version});
        let patch = Patch::Merge(json!({"metadata": metadata, "data": changes}));
        let params = PatchParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let api: Api<Secret> = Api::namespaced(client.clone(), &ensemble.namespace);
        let written = api.patch(&name, &params, &patch).await;
        written.api_context(call).map(drop)
    }
}

/// Derives the secret of an ensemble without `spec.site` from the operator's random key, so that a deleted Secret returns
/// with the same CA. The stored copy outlasts a rotation of that key.
fn local_secret(ensemble: &ValidatedEnsemble) -> Vec<u8> {
    let input = format!("peer CA {} {}", ensemble.home(), ensemble.ensemble_id);
    let derived = ensemble.key.credential(&input);
    derived.digest(Some("SHA-256")).into_bytes()
}

/// Returns the hosts at which servers dial the ensemble's pods.
fn hosts(ensemble: &ValidatedEnsemble) -> BTreeSet<String> {
    let mut hosts = ensemble.advertised_names.clone();
    hosts.insert(ensemble.cluster_host_of("*"));
    // The advertised names leave out IP addresses.
    let pods = ensemble.pod_names(ensemble.own_ids());
    let advertised = pods.iter().map(|pod| ensemble.host_of(pod));
    hosts.extend(advertised.filter(|host| host.parse::<std::net::IpAddr>().is_ok()));
    hosts
}
