//! Names the certificate that a server presents to other servers, and the CAs that it trusts.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};

/// The id of the CA of an ensemble without `spec.site`.
const LOCAL_CA: &str = "local";

/// The start of the id of the CAs in a provided Secret.
const PROVIDED: &str = "provided";

/// Number of leading SHA-256 bytes in the id of a CA.
const ID_BYTES: usize = 8;

/// The origin of the certificate that a server presents to other servers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signer {
    /// The operator issues the certificate from the `PeerCa` with this id.
    Derived(String),
    /// The certificate of `spec.tls`, in the Secret with this name.
    Provided(String),
}

impl Signer {
    /// Returns the signer of an ensemble without `spec.site`.
    pub fn local() -> Self {
        Self::Derived(LOCAL_CA.to_owned())
    }

    /// Returns the signer that all sites with this password derive.
    pub fn of_site(password: &[u8]) -> Self {
        Self::Derived(digest(password))
    }

    /// Returns the id of the CA, which consists of letters, digits and `-`.
    pub fn ca(&self) -> String {
        match self {
            Self::Derived(id) => id.clone(),
            Self::Provided(secret) => format!("{PROVIDED}-{}", digest(secret.as_bytes())),
        }
    }

    /// Returns the id under which other sites know the CA.
    pub fn shared_ca(&self) -> String {
        shared_id(&self.ca()).to_owned()
    }
}

fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::new_with_prefix("id of a peer CA ").chain_update(bytes);
    hex::encode(hash.finalize().split_at(ID_BYTES).0)
}

/// Whether the CA `id` is in a provided Secret.
pub fn is_provided(id: &str) -> bool {
    id.starts_with(PROVIDED)
}

/// Returns the id under which other sites know the CA `id`. Sites name their provided Secrets differently, and the user
/// ensures that those trust each other.
pub fn shared_id(id: &str) -> &str {
    if is_provided(id) { PROVIDED } else { id }
}

/// The certificate and the trusted CAs of a server. A pod keeps them for its lifetime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTrust {
    /// The origin of the server's certificate.
    pub signer: Signer,
    /// The ids of the trusted CAs, including the signer's.
    pub trusted: BTreeSet<String>,
}

impl From<Signer> for PeerTrust {
    fn from(signer: Signer) -> Self {
        Self {
            trusted: [signer.ca()].into(),
            signer,
        }
    }
}
