//! What the operator shows to the servers, so that they do what it says.
//!
//! The operator keeps one random key, in a Secret of its own namespace. The password for an ensemble
//! follows from the key and the identity of the ensemble, and the servers are given its digest only:
//! no Secret of any other namespace is read or written.
//!
//! When the key is another one, each server knows the old password until it has taken the new digest, and
//! from then on the new one only. The key before stays beside the new one, and whoever refuses one password
//! is shown the other: so there is no step of a rotation to remember, and a server that takes digests at a
//! start only is no special case.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use hyper::header::HeaderValue;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha384, Sha512};

/// The user that the servers know the operator as.
const USER: &str = "quorate-operator";

/// Length of the key, bytes.
pub const KEY_LEN: usize = 32;

/// The key that all passwords follow from, and the one before it.
#[derive(Clone, PartialEq, Eq)]
pub struct RootKey {
    key: [u8; KEY_LEN],
    previous: Option<[u8; KEY_LEN]>,
}

impl std::fmt::Debug for RootKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RootKey")
    }
}

impl RootKey {
    /// Takes random bytes for the key; `None` when there are not exactly [`KEY_LEN`] of them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            key: bytes.try_into().ok()?,
            previous: None,
        })
    }

    /// The same, after this one.
    pub fn after(self, previous: &Self) -> Self {
        Self {
            previous: Some(previous.key),
            ..self
        }
    }

    /// The key itself, for its Secret.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.key
    }

    /// The credential for one ensemble.
    pub fn credential(&self, ensemble_uid: &str) -> Credential {
        let previous = self.previous.as_ref();
        Credential {
            password: password(&self.key, ensemble_uid),
            previous: previous.map(|key| password(key, ensemble_uid)),
        }
    }
}

/// The password for one ensemble.
fn password(key: &[u8; KEY_LEN], ensemble_uid: &str) -> String {
    // A key of any length will do, so that nothing can fail here.
    let mac = Hmac::<Sha256>::new_from_slice(key).map(|mac| {
        mac.chain_update(b"quorate-operator password v1\0")
            .chain_update(ensemble_uid.as_bytes())
            .finalize()
            .into_bytes()
    });
    mac.map_or_else(|_| String::new(), |mac| URL_SAFE_NO_PAD.encode(mac))
}

/// What the operator shows to the servers of one ensemble.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    password: String,
    /// What the servers know that have not taken the digest of the other one yet.
    previous: Option<String>,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credential")
    }
}

impl Credential {
    /// The value of `quorate.operatorDigest`, by which the servers know the password, with the
    /// algorithm of `DigestAuthenticationProvider.digestAlg`, SHA-1 unless the ensemble chose another.
    pub fn digest(&self, algorithm: Option<&str>) -> String {
        digest(&self.password, algorithm)
    }

    /// The headers that prove it, to be tried one after the other while they are refused. A server that takes
    /// the new digest in between refuses the first two.
    pub(super) fn headers(&self) -> Vec<HeaderValue> {
        let again = self.previous.as_ref().map(|_| &self.password);
        let passwords = [Some(&self.password), self.previous.as_ref(), again];
        passwords.into_iter().flatten().map(header).collect()
    }
}

fn digest(password: &str, algorithm: Option<&str>) -> String {
    let shown = format!("{USER}:{password}");
    let hash = match algorithm {
        Some("SHA256" | "SHA-256") => Sha256::digest(shown).to_vec(),
        Some("SHA384" | "SHA-384") => Sha384::digest(shown).to_vec(),
        Some("SHA512" | "SHA-512") => Sha512::digest(shown).to_vec(),
        // The server names whatever it does not know in its refusal to start.
        Some(_) | None => Sha1::digest(shown).to_vec(),
    };
    format!("{USER}:{}", STANDARD.encode(hash))
}

fn header(password: &String) -> HeaderValue {
    let header = HeaderValue::from_str(&format!("digest {USER}:{password}"));
    let mut header = header.unwrap_or_else(|_| HeaderValue::from_static("digest"));
    header.set_sensitive(true);
    header
}

#[cfg(test)]
impl Credential {
    /// Each password with its digest, the newest first.
    pub(crate) fn known(&self) -> Vec<[String; 2]> {
        let passwords = std::iter::once(&self.password).chain(&self.previous);
        let known = passwords.map(|password| [password.clone(), digest(password, None)]);
        known.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ensemble_has_a_password_of_its_own() {
        let key = RootKey::from_bytes(&[1; KEY_LEN]).unwrap();
        let other = RootKey::from_bytes(&[2; KEY_LEN]).unwrap();
        let a = key.credential("a");
        assert_eq!(a, key.credential("a"));
        assert_ne!(a, key.credential("b"));
        assert_ne!(a, other.credential("a"));
        assert!(RootKey::from_bytes(&[1; 31]).is_none());
    }

    #[test]
    fn digest_is_what_the_server_computes_from_the_header() {
        let credential = RootKey::from_bytes(&[1; KEY_LEN]).unwrap().credential("a");
        let headers = credential.headers();
        let [header] = headers.as_slice() else {
            panic!("{headers:?}");
        };
        let shown = header.to_str().unwrap().strip_prefix("digest ").unwrap();
        let digest = |hash: &[u8]| format!("quorate-operator:{}", STANDARD.encode(hash));
        assert_eq!(credential.digest(None), digest(&Sha1::digest(shown)));
        assert_eq!(
            credential.digest(Some("SHA-512")),
            digest(&Sha512::digest(shown))
        );
        assert!(!format!("{credential:?} {header:?}").contains(&credential.password));
    }

    #[test]
    fn the_password_before_is_tried_when_the_new_one_is_refused() {
        let [old, new] = [1, 2].map(|n| RootKey::from_bytes(&[n; KEY_LEN]).unwrap());
        let credential = new.clone().after(&old).credential("a");
        assert_eq!(credential.digest(None), new.credential("a").digest(None));
        let [old, new] = [old, new].map(|key| key.credential("a").headers());
        assert_eq!(credential.headers(), [&*new, &*old, &*new].concat());
    }
}
