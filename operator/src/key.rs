//! Loads or creates the Secret with the operator's root key. The key is reloaded on every reconcile, so it can be
//! rotated without restarting the operator.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use kube::api::{Api, PostParams};

use crate::members::{Credential, KEY_LEN, RootKey};

/// Name of the Secret entry that holds the current root key.
const FIELD: &str = "key";

/// Name of the Secret entry that holds the previous root key after a rotation.
const PREVIOUS: &str = "previous";

/// A failure to load or create the root key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The API server was unreachable or rejected the request.
    #[error("Secret {name}: {source}")]
    Api {
        /// Name of the root key's Secret.
        name: String,
        /// The error returned by the Kubernetes client.
        #[source]
        source: Box<kube::Error>,
    },
    /// The Secret's entry is missing or has the wrong length.
    #[error(
        "Secret {name} has no {KEY_LEN} bytes in its field {field:?}; correct it, or delete the Secret: the \
         operator then creates a new key, and the servers accept it without a restart"
    )]
    Unusable {
        /// Name of the root key's Secret.
        name: String,
        /// Name of the invalid Secret entry.
        field: &'static str,
    },
    /// The system's random number generator failed.
    #[error("the system provides no random bytes: {0}")]
    Random(#[source] std::io::Error),
}

/// A reloadable handle to the current root key, shared by all clones.
#[derive(Clone, Debug)]
pub struct OperatorKey {
    /// The Secret to reload the key from; `None` for a fixed key.
    secret: Option<KeySecretRef>,
    cached: Arc<Mutex<RootKey>>,
}

/// Namespace and name of the root key's Secret.
#[derive(Clone, Debug)]
struct KeySecretRef {
    namespace: String,
    name: String,
}

impl From<RootKey> for OperatorKey {
    fn from(key: RootKey) -> Self {
        Self {
            secret: None,
            cached: Arc::new(Mutex::new(key)),
        }
    }
}

impl OperatorKey {
    /// Derives the operator's credential for the ensemble with this uid.
    pub fn credential(&self, ensemble_uid: &str) -> Credential {
        self.cached().credential(ensemble_uid)
    }

    /// Derives the password of this generation for the tenant with this uid.
    pub fn tenant_password(&self, tenant_uid: &str, generation: i32) -> String {
        self.cached().tenant_password(tenant_uid, generation)
    }

    /// Reloads the root key from its Secret. On failure, logs a warning and keeps the cached key.
    pub async fn reload(&self, client: &Client) {
        let Some(place) = &self.secret else {
            return;
        };
        let known = self.cached().clone();
        match read_or_create(client, place, Some(&known)).await {
            Ok(key) if key == known => {}
            Ok(key) => {
                tracing::info!(secret = %place.name, "using a new key");
                *self.cached() = key;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read the key again; using the previous one")
            }
        }
    }

    fn cached(&self) -> MutexGuard<'_, RootKey> {
        // Ignore poisoning: the key is only ever replaced as a whole.
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Loads the root key, creating its Secret if there is none. If several operators race to create it, all use the
/// winner's key.
///
/// # Errors
///
/// Fails if the Secret cannot be read or created, or holds an invalid key.
pub async fn ensure(client: &Client, namespace: &str, name: &str) -> Result<OperatorKey, KeyError> {
    let secret = KeySecretRef {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    };
    let key = read_or_create(client, &secret, None).await?;
    Ok(OperatorKey {
        secret: Some(secret),
        ..key.into()
    })
}

/// Reads the root key from its Secret. A missing Secret is created with a new key, and with `known` as the previous
/// key.
async fn read_or_create(
    client: &Client,
    KeySecretRef { namespace, name }: &KeySecretRef,
    known: Option<&RootKey>,
) -> Result<RootKey, KeyError> {
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let failed = |source| KeyError::Api {
        name: name.clone(),
        source: Box::new(source),
    };
    let found = match api.get_opt(name).await.map_err(failed)? {
        Some(secret) => secret,
        None => match api
            .create(&PostParams::default(), &new_secret(name, known)?)
            .await
        {
            Ok(secret) => secret,
            Err(kube::Error::Api(status)) if status.code == 409 => {
                api.get(name).await.map_err(failed)?
            }
            Err(error) => return Err(failed(error)),
        },
    };
    let data = found.data.unwrap_or_default();
    let of = |field: &'static str| {
        let bytes = data.get(field);
        let key = bytes.and_then(|bytes| RootKey::from_bytes(&bytes.0));
        key.ok_or_else(|| KeyError::Unusable {
            name: name.clone(),
            field,
        })
    };
    let key = of(FIELD)?;
    match data.contains_key(PREVIOUS) {
        true => Ok(key.with_previous(&of(PREVIOUS)?)),
        false => Ok(key),
    }
}

/// Builds a Secret with a new random root key and, if given, the previous key.
fn new_secret(name: &str, previous: Option<&RootKey>) -> Result<Secret, KeyError> {
    let mut bytes = [0; KEY_LEN];
    getrandom::fill(&mut bytes).map_err(|error| KeyError::Random(error.into()))?;
    let previous = previous.map(|key| (PREVIOUS, key.bytes().to_vec()));
    let data = [(FIELD, bytes.to_vec())].into_iter().chain(previous);
    let data = data.map(|(field, bytes)| (field.to_owned(), ByteString(bytes)));
    Ok(Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            ..ObjectMeta::default()
        },
        data: Some(data.collect::<BTreeMap<_, _>>()),
        ..Secret::default()
    })
}
