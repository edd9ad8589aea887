//! What a trust store makes of certificates: authorities, and some that are trusted for themselves.
//!
//! Java trusts whatever certificate is in the store, its own holder included. That is how small ensembles are set up:
//! `openssl req -x509` or `keytool -genkeypair` per server, and each certificate in the store of the others. OpenSSL
//! marks such a one as an authority's, which rustls takes from nobody as his own.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, RootCertStore};

use super::files::StoreError;

/// The certificates of a trust store.
#[derive(Debug, Clone)]
pub(super) struct Trusted {
    /// For whom they may sign.
    pub(super) roots: Arc<RootCertStore>,
    certificates: Arc<[CertificateDer<'static>]>,
}

impl Trusted {
    /// Those of the file at `path`; all of them must be of use.
    pub(super) fn new(
        path: &Path,
        certificates: Vec<CertificateDer<'static>>,
    ) -> Result<Self, StoreError> {
        let mut roots = RootCertStore::empty();
        let (_, unusable) = roots.add_parsable_certificates(certificates.iter().cloned());
        if unusable > 0 {
            let why = format!("{unusable} of its certificates cannot be used");
            return Err(StoreError::content(path, why));
        }
        Ok(Self {
            roots: Arc::new(roots),
            certificates: certificates.into(),
        })
    }

    /// Whether `shown` is refused only for being an authority's, and is in the store itself. When it ends was looked at
    /// before that; who has this key could sign himself any other certificate.
    pub(super) fn vouches_for(&self, shown: &CertificateDer<'_>, refusal: &Error) -> bool {
        let Error::InvalidCertificate(CertificateError::Other(other)) = refusal else {
            return false;
        };
        let why = other.0.downcast_ref::<webpki::Error>();
        matches!(why, Some(webpki::Error::CaUsedAsEndEntity)) && self.certificates.contains(shown)
    }
}
