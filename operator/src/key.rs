//! The operator's key: read from its Secret, or made. It is read again before each look at an ensemble, so
//! that another key is taken while the operator works.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use kube::api::{Api, PostParams};

use crate::members::{Credential, KEY_LEN, RootKey};

/// Key of the Secret's data.
const FIELD: &str = "key";

/// Key of the Secret's data with the key before it.
const PREVIOUS: &str = "previous";

/// Why there is no key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The API server did not answer, or refused.
    #[error("Secret {name}: {source}")]
    Api {
        /// Name of the Secret.
        name: String,
        /// The answer.
        #[source]
        source: Box<kube::Error>,
    },
    /// The Secret holds something else.
    #[error(
        "Secret {name} has no {KEY_LEN} bytes in its field {field:?}; correct it, or delete the Secret: the \
         operator then creates a new key, and the servers accept it without a restart"
    )]
    Unusable {
        /// Name of the Secret.
        name: String,
        /// The field.
        field: &'static str,
    },
    /// No random bytes.
    #[error("the system provides no random bytes: {0}")]
    Random(#[source] std::io::Error),
}

/// The key as it is by now; clones share it.
#[derive(Clone, Debug)]
pub struct OperatorKey {
    /// Where it is; `None`: it stays as it is.
    place: Option<Place>,
    known: Arc<Mutex<RootKey>>,
}

/// Where the Secret is.
#[derive(Clone, Debug)]
struct Place {
    namespace: String,
    name: String,
}

impl From<RootKey> for OperatorKey {
    fn from(key: RootKey) -> Self {
        Self {
            place: None,
            known: Arc::new(Mutex::new(key)),
        }
    }
}

impl OperatorKey {
    /// The credential for one ensemble.
    pub fn credential(&self, ensemble_uid: &str) -> Credential {
        self.known().credential(ensemble_uid)
    }

    /// Reads it again. Where that fails, the one that is known counts on.
    pub async fn renew(&self, client: &Client) {
        let Some(place) = &self.place else {
            return;
        };
        let known = self.known().clone();
        match read(client, place, Some(&known)).await {
            Ok(key) if key == known => {}
            Ok(key) => {
                tracing::info!(secret = %place.name, "using a new key");
                *self.known() = key;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read the key again; using the previous one")
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, RootKey> {
        // A key is whole after any panic.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the key, and makes it first where there is none. Of several operators that make one at the
/// same time, all take the one that was first.
///
/// # Errors
///
/// See [`KeyError`].
pub async fn ensure(client: &Client, namespace: &str, name: &str) -> Result<OperatorKey, KeyError> {
    let place = Place {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    };
    let key = read(client, &place, None).await?;
    Ok(OperatorKey {
        place: Some(place),
        ..key.into()
    })
}

/// The key in the Secret. Where there is none, one is made, after the one that is `known`.
async fn read(
    client: &Client,
    Place { namespace, name }: &Place,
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
            .create(&PostParams::default(), &fresh(name, known)?)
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
        true => Ok(key.after(&of(PREVIOUS)?)),
        false => Ok(key),
    }
}

/// A Secret with a new key, and the one before it.
fn fresh(name: &str, previous: Option<&RootKey>) -> Result<Secret, KeyError> {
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
