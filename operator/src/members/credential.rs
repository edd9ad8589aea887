//! The credentials with which the operator authenticates to the servers.
//!
//! The operator keeps one random root key in a Secret in its own namespace. Each ensemble's password is an HMAC of the
//! ensemble's uid under that key. Servers receive only the password's digest, so authentication needs no Secret in any
//! other namespace.
//!
//! During a key rotation, each server accepts only the old password until it loads the new digest, and only the new
//! password afterwards. The operator keeps the previous key and tries the other password when one is rejected. A
//! rotation therefore needs no progress tracking, and also works for servers that load digests only at startup.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use hyper::header::HeaderValue;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha384, Sha512};

/// User name with which the operator authenticates to the servers.
const USER: &str = "quorate-operator";

/// Prefixes of the HMAC's input, which keep the operator's passwords apart from those of tenants.
const OPERATOR_PURPOSE: &[u8] = b"quorate-operator password v1\0";
const TENANT_PURPOSE: &[u8] = b"tenant password v1\0";

/// Length of the root key, in bytes.
pub const KEY_LEN: usize = 32;

/// The key from which all ensemble passwords are derived, plus the previous key after a rotation.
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
    /// Creates a root key from random bytes; `None` unless there are exactly [`KEY_LEN`] of them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            key: bytes.try_into().ok()?,
            previous: None,
        })
    }

    /// Returns this key with `previous` kept as the fallback during a rotation.
    pub fn with_previous(self, previous: &Self) -> Self {
        Self {
            previous: Some(previous.key),
            ..self
        }
    }

    /// Returns the raw bytes of the current key, for storing in its Secret.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.key
    }

    /// Derives the operator's credential for the ensemble with this uid.
    pub fn credential(&self, ensemble_uid: &str) -> Credential {
        let previous = self.previous.as_ref();
        Credential {
            password: password(&self.key, OPERATOR_PURPOSE, ensemble_uid),
            previous: previous.map(|key| password(key, OPERATOR_PURPOSE, ensemble_uid)),
        }
    }

    /// Derives the password of this generation for the tenant with this uid.
    pub(crate) fn tenant_password(&self, tenant_uid: &str, generation: i32) -> String {
        password(
            &self.key,
            TENANT_PURPOSE,
            &format!("{tenant_uid} {generation}"),
        )
    }
}

/// Derives the password of `subject` from the root key with HMAC-SHA256.
fn password(key: &[u8; KEY_LEN], purpose: &[u8], subject: &str) -> String {
    // HMAC accepts keys of any length, so this cannot fail.
    let mac = Hmac::<Sha256>::new_from_slice(key).map(|mac| {
        mac.chain_update(purpose)
            .chain_update(subject.as_bytes())
            .finalize()
            .into_bytes()
    });
    mac.map_or_else(|_| String::new(), |mac| URL_SAFE_NO_PAD.encode(mac))
}

/// The passwords with which the operator authenticates to the servers of one ensemble.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    password: String,
    /// The password from the previous root key, for servers that have not loaded the new digest yet.
    previous: Option<String>,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credential")
    }
}

impl Credential {
    /// Returns the value of `quorate.operatorDigest`, against which servers verify the password. `algorithm` is the
    /// ensemble's `DigestAuthenticationProvider.digestAlg`; the default is SHA-1.
    pub fn digest(&self, algorithm: Option<&str>) -> String {
        digest_identity(USER, &self.password, algorithm)
    }

    /// Returns the `Authorization` headers to try in order: the current password and, after a key rotation, the
    /// previous password and then the current one again. The third attempt is for a server that switches to the new
    /// password just after the first attempt, and therefore rejects the first two.
    pub(super) fn headers(&self) -> Vec<HeaderValue> {
        let again = self.previous.as_ref().map(|_| &self.password);
        let passwords = [Some(&self.password), self.previous.as_ref(), again];
        passwords.into_iter().flatten().map(header).collect()
    }
}

/// Returns the identity that a `digest` login gets from a server whose `digestAlg` is `algorithm`.
pub(crate) fn digest_identity(user: &str, password: &str, algorithm: Option<&str>) -> String {
    let login = format!("{user}:{password}");
    // Accept the same spellings as the server, which ignores case.
    let algorithm = algorithm.map(|name| name.trim().to_ascii_uppercase());
    let hash = match algorithm.as_deref() {
        Some("SHA-256") => Sha256::digest(login).to_vec(),
        Some("SHA-384") => Sha384::digest(login).to_vec(),
        Some("SHA-512") => Sha512::digest(login).to_vec(),
        // SHA-1 is the default. An unknown algorithm needs no error here: the server refuses to start and names it.
        Some(_) | None => Sha1::digest(login).to_vec(),
    };
    format!("{user}:{}", STANDARD.encode(hash))
}

fn header(password: &String) -> HeaderValue {
    let header = HeaderValue::from_str(&format!("digest {USER}:{password}"));
    let mut header = header.unwrap_or_else(|_| HeaderValue::from_static("digest"));
    header.set_sensitive(true);
    header
}

#[cfg(test)]
impl Credential {
    /// Returns each password with its digest, newest first.
    pub(crate) fn passwords_and_digests(&self) -> Vec<[String; 2]> {
        let passwords = std::iter::once(&self.password).chain(&self.previous);
        let known =
            passwords.map(|password| [password.clone(), digest_identity(USER, password, None)]);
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
    fn digest_is_the_hash_of_the_authorization_header_credential() {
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
    fn auth_headers_after_a_key_rotation_are_ordered_new_previous_then_new_password() {
        let [old, new] = [1, 2].map(|n| RootKey::from_bytes(&[n; KEY_LEN]).unwrap());
        let credential = new.clone().with_previous(&old).credential("a");
        assert_eq!(credential.digest(None), new.credential("a").digest(None));
        let [old, new] = [old, new].map(|key| key.credential("a").headers());
        assert_eq!(credential.headers(), [&*new, &*old, &*new].concat());
    }

    #[test]
    fn digest_algorithm_name_ignores_case_and_trailing_space() {
        let credential = RootKey::from_bytes(&[1; KEY_LEN]).unwrap().credential("a");
        let digest = |algorithm| credential.digest(Some(algorithm));
        for (spelling, canonical) in [
            ("sha-256", "SHA-256"),
            ("Sha-384", "SHA-384"),
            ("sha-512 ", "SHA-512"),
        ] {
            assert_eq!(digest(spelling), digest(canonical));
            assert_ne!(digest(spelling), digest("SHA1"));
        }
        assert_eq!(digest("SHA256"), digest("unknown"));
    }
}
