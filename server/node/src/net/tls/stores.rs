//! What the stores of Java have in common: what is taken from them, and what can be wrong with them.
//!
//! Source: `X509Util.createKeyManager` and `createTrustManager` of Apache ZooKeeper 3.9: one password opens the store
//! and the key in it, and an authority is only what was put in as a trusted certificate.

use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::name::for_log;

/// What a server shows.
#[derive(Debug)]
pub(super) struct Identity {
    /// Its certificates, own first.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// The key of the first.
    pub(super) key: PrivateKeyDer<'static>,
}

/// What is wrong with a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fault {
    /// The password does not open it.
    Password,
    /// The key, of this name if it is known, has a password of its own.
    KeyPassword(Option<String>),
    /// It has certificates only.
    NoKey,
    /// Any of these keys could be meant.
    SeveralKeys(Vec<String>),
    /// The key of this name has no certificate.
    NoCertificate(String),
    /// Nobody is trusted.
    NoTrusted,
    /// It cannot be read; why.
    Unreadable(String),
}

impl Fault {
    /// The fault in words, with what to do about the store at `path`, whose settings begin with `family`.
    pub(super) fn reported(&self, path: &Path, family: &str, has_password: bool) -> String {
        let path = path.display();
        match self {
            Self::Password if has_password => format!(
                "the password in {family}.password or {family}.passwordPath is wrong, or the file is damaged; \
                 try the password with keytool -list -keystore {path}"
            ),
            Self::Password => format!(
                "it has a password; set {family}.password, or {family}.passwordPath with a file that has it"
            ),
            Self::KeyPassword(alias) => format!(
                "the private key {}has another password than the store, and both must be the same; convert \
                 it: keytool -importkeystore -srckeystore {path} -destkeystore new.p12 -deststoretype PKCS12",
                alias
                    .as_ref()
                    .map_or_else(String::new, |alias| for_log(alias) + " ")
            ),
            Self::NoKey => format!(
                "it has only certificates and no private key; set {family}.location to the store with the \
                 server's own key"
            ),
            Self::SeveralKeys(aliases) => {
                let names: Vec<String> = aliases.iter().map(|alias| for_log(alias)).collect();
                format!(
                    "it has several private keys ({}); keep only the server's: keytool -delete -keystore \
                     {path} -alias NAME",
                    names.join(", ")
                )
            }
            Self::NoCertificate(alias) => format!(
                "the private key {} has no certificate; add it: keytool -importcert -keystore {path} -alias \
                 NAME -file server.pem",
                for_log(alias)
            ),
            Self::NoTrusted => format!(
                "it has no trusted certificate; add the CA: keytool -importcert -keystore {path} -alias ca \
                 -file ca.pem"
            ),
            Self::Unreadable(why) => why.clone(),
        }
    }
}

/// The only one of some keys, each with its name.
pub(super) fn only_key<T>(mut keys: Vec<(String, T)>) -> Result<(String, T), Fault> {
    match (keys.pop(), keys.is_empty()) {
        (None, _) => Err(Fault::NoKey),
        (Some(key), true) => Ok(key),
        (Some((last, _)), false) => {
            let names = keys.into_iter().map(|(name, _)| name).chain([last]);
            Err(Fault::SeveralKeys(names.collect()))
        }
    }
}
