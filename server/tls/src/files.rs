//! Reads key stores, trust stores and revocation lists. Files are read and compared as raw bytes, and decoded only when
//! needed.
//!
//! Mirrors `FileKeyStoreLoader` and its subclasses in Apache ZooKeeper 3.9: a key store is one PEM, JKS or PKCS#12 file
//! with the private key and its certificate chain, leaf first. A directory is treated as a mounted Kubernetes Secret of
//! type `kubernetes.io/tls`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use quorate_settings::{StoreFile, StoreKind, StorePassword, TlsSettings};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use thiserror::Error;
use webpki::{CertRevocationList, OwnedCertRevocationList};
use zk_core::Secret;
use zk_wire::text_file::{check_text, decode_text};

use super::store_format::{self, StoreFormat};
use super::stores::{Identity, KeyStoreFault};
use super::{jks, pem, pkcs12, secret};

/// Maximum size of a key or trust store in bytes, so that a wrongly configured file cannot exhaust memory.
const FILE_LEN_MAX: u64 = 4 << 20;

/// Maximum size of the CRL file in bytes, enough for several hundred thousand revoked certificates.
const REVOCATIONS_LEN_MAX: u64 = 32 << 20;

/// Maximum size of a password file in bytes. Small, because key derivation hashes the password many times.
const PASSWORD_LEN_MAX: u64 = 4096;

/// A failure to load a key store, trust store or revocation list.
#[derive(Debug, Error)]
pub enum StoreError {
    /// A key store, trust store, password or CRL file cannot be read.
    #[error("{}: {source}", path.display())]
    Io {
        /// Path of the file that could not be read.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A file's contents are invalid or unsupported.
    #[error("{}: {reason}", path.display())]
    Content {
        /// Path of the invalid file.
        path: PathBuf,
        /// Description of the problem, often with a remedy.
        reason: String,
    },
}

impl StoreError {
    pub(super) fn content(path: &Path, why: impl Into<String>) -> Self {
        Self::Content {
            path: path.to_owned(),
            reason: why.into(),
        }
    }
}

/// A file's path and raw bytes.
#[derive(Clone, PartialEq, Eq)]
struct FileContent {
    path: PathBuf,
    raw: Vec<u8>,
}

/// A key or trust store file, with its configured type and password.
#[derive(Clone, PartialEq, Eq)]
struct Store {
    content: FileContent,
    setting_prefix: &'static str,
    kind: Option<StoreKind>,
    password: Option<Secret>,
}

/// A snapshot of the contents of all files of one TLS configuration.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct StoreContents {
    pub(super) own: KeyFiles,
    pub(super) trust: TrustFiles,
}

/// The files with a private key and its certificate chain.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct KeyFiles {
    key: Store,
    /// The certificate chain, if it is in a separate file from the key (`tls.crt` of a Secret).
    chain: Option<FileContent>,
}

/// The files against which remote certificates are verified.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct TrustFiles {
    trust: Option<Store>,
    revocations: Option<FileContent>,
}

impl StoreContents {
    /// Reads all TLS files that `settings` names.
    pub(super) fn read(settings: &TlsSettings) -> Result<Self, StoreError> {
        Ok(Self {
            own: KeyFiles::read(&settings.key_store)?,
            trust: TrustFiles::read(settings.trust_store.as_ref(), settings.revocations.clone())?,
        })
    }
}

impl KeyFiles {
    pub(super) fn read(own: &StoreFile) -> Result<Self, StoreError> {
        Ok(Self {
            key: Store::read(own, "tls.key")?,
            chain: match own.path.is_dir() {
                true => Some(read_file(own.path.join("tls.crt"), FILE_LEN_MAX)?),
                false => None,
            },
        })
    }

    /// Returns the path of the file that contains the server's certificate.
    pub(super) fn chain_path(&self) -> &Path {
        &self.chain.as_ref().unwrap_or(&self.key.content).path
    }

    /// Decodes the server's certificate chain and decrypts its private key.
    pub(super) fn identity(&self) -> Result<Identity, StoreError> {
        let store = &self.key;
        if store.kind == Some(StoreKind::Secrets) {
            return secret::identity(&store.content.raw).map_err(|why| store.error(why));
        }
        match store.detect_format()? {
            StoreFormat::Pem => {
                let file = self.chain.as_ref().unwrap_or(&store.content);
                let chain = certificates(file)?;
                let key = pem::key(
                    &decode_text(&store.content.raw),
                    store.password(),
                    store.setting_prefix,
                );
                let key = key.map_err(|why| store.error(why))?;
                Ok(Identity { chain, key })
            }
            StoreFormat::Jks => store.decode_with(jks::identity),
            StoreFormat::Pkcs12 => store.decode_with(pkcs12::identity),
        }
    }
}

impl TrustFiles {
    pub(super) fn read(
        trust: Option<&StoreFile>,
        revocations: Option<PathBuf>,
    ) -> Result<Self, StoreError> {
        Ok(Self {
            trust: trust.map(|at| Store::read(at, "ca.crt")).transpose()?,
            revocations: revocations
                .map(|path| read_file(path, REVOCATIONS_LEN_MAX))
                .transpose()?,
        })
    }

    /// Parses the certificate revocation lists: several in PEM, or one in DER. Empty only if revocation is not checked.
    pub(super) fn revocations(&self) -> Result<Vec<CertRevocationList<'static>>, StoreError> {
        let Some(FileContent { path, raw }) = &self.revocations else {
            return Ok(Vec::new());
        };
        let bad = |why: String| StoreError::content(path, why);
        let text = decode_text(raw);
        let lists = match pem::is_pem(&text) {
            true => CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).collect(),
            false => Ok(vec![CertificateRevocationListDer::from(raw.clone())]),
        };
        let lists: Vec<_> = lists.map_err(|e| bad(format!("it is not a PEM file: {e}")))?;
        if lists.is_empty() {
            return Err(bad("it has no revocation list (X509 CRL), and lists are not downloaded; name their file in ssl.crl.location or \
                 ssl.quorum.crl.location".to_owned()));
        }
        let parse = |der: &CertificateRevocationListDer<'_>| {
            OwnedCertRevocationList::from_der(der).map(Into::into).map_err(|e| {
                bad(format!(
                    "cannot read a revocation list ({e}); it must be complete and of version 2, which OpenSSL writes if \
                     crlnumber is set"
                ))
            })
        };
        lists.iter().map(parse).collect()
    }

    /// Returns the trust store's path and its trusted certificates, or `None` if no trust store is configured.
    pub(super) fn trusted(
        &self,
    ) -> Result<Option<(&Path, Vec<CertificateDer<'static>>)>, StoreError> {
        let Some(store) = &self.trust else {
            return Ok(None);
        };
        let trusted = match store.kind {
            Some(StoreKind::Secrets) => {
                secret::trusted(&store.content.raw).map_err(|why| store.error(why))
            }
            Some(StoreKind::Pem | StoreKind::Java) | None => match store.detect_format()? {
                StoreFormat::Pem => certificates(&store.content),
                StoreFormat::Jks => store.decode_with(jks::trusted),
                StoreFormat::Pkcs12 => store.decode_with(pkcs12::trusted),
            },
        };
        Ok(Some((store.content.path.as_path(), trusted?)))
    }
}

impl Store {
    /// Reads a store and its password. If the configured path is a directory, reads the file `in_directory` inside it.
    fn read(file: &StoreFile, in_directory: &str) -> Result<Self, StoreError> {
        let path = match file.path.is_dir() {
            true => file.path.join(in_directory),
            false => file.path.clone(),
        };
        let password = match &file.password {
            Some(StorePassword::Given(password)) => Some(Secret(password.clone())),
            Some(StorePassword::File(path)) => {
                let file = read_file(path.clone(), PASSWORD_LEN_MAX)?;
                let text = decode_text(&file.raw);
                check_text(&text)
                    .map_err(|error| StoreError::content(path, format!("line 1: {error}")))?;
                Some(Secret(text.trim_end_matches('\n').to_owned()))
            }
            None => None,
        };
        Ok(Self {
            content: read_file(path, FILE_LEN_MAX)?,
            setting_prefix: file.setting_prefix,
            kind: file.kind,
            password: password.filter(|password| !password.0.is_empty()),
        })
    }

    fn error(&self, why: impl Into<String>) -> StoreError {
        StoreError::content(&self.content.path, why)
    }

    fn password(&self) -> Option<&str> {
        self.password.as_ref().map(|password| password.0.as_str())
    }

    /// Detects the store's format from its contents. Fails if that contradicts the configured type.
    fn detect_format(&self) -> Result<StoreFormat, StoreError> {
        let family = self.setting_prefix;
        let form = store_format::detect(&self.content.raw, &self.content.path)
            .map_err(|e| self.error(e))?;
        let (is, name) = match (self.kind, form) {
            (Some(StoreKind::Pem), StoreFormat::Jks) => ("a store of type JKS", "JKS"),
            (Some(StoreKind::Pem), StoreFormat::Pkcs12) => ("a store of type PKCS#12", "PKCS12"),
            (Some(StoreKind::Java), StoreFormat::Pem)
                if pem::is_pem(&decode_text(&self.content.raw)) =>
            {
                ("a PEM file", "PEM")
            }
            (Some(StoreKind::Java), StoreFormat::Pem) => {
                return Err(self.error("it is not a key store: neither JKS nor PKCS#12"));
            }
            _ => return Ok(form),
        };
        let why = format!(
            "it is {is}, but the configuration says another type; write {family}.type={name}"
        );
        Err(self.error(why))
    }

    /// Calls `open` with the store's bytes and password, and converts a failure into an error that names the file.
    fn decode_with<T>(
        &self,
        open: impl Fn(&[u8], &str) -> Result<T, KeyStoreFault>,
    ) -> Result<T, StoreError> {
        let password = self.password();
        open(&self.content.raw, password.unwrap_or_default()).map_err(|fault| {
            self.error(fault.describe(&self.content.path, self.setting_prefix, password.is_some()))
        })
    }
}

fn read_file(path: PathBuf, len_max: u64) -> Result<FileContent, StoreError> {
    let mut raw = Vec::new();
    let read = File::open(&path).and_then(|file| file.take(len_max + 1).read_to_end(&mut raw));
    match read {
        Ok(len) if len as u64 > len_max => {
            let why = format!("it is longer than {len_max} bytes, so it must be the wrong file");
            Err(StoreError::Content { path, reason: why })
        }
        Ok(_) => Ok(FileContent { path, raw }),
        Err(source) => Err(StoreError::Io { path, source }),
    }
}

fn certificates(file: &FileContent) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    pem::certificates(&decode_text(&file.raw)).map_err(|why| StoreError::content(&file.path, why))
}

#[cfg(test)]
mod tests;
