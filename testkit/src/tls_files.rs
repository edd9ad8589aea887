//! Builds TLS client configurations from the committed certificates in `testkit/tls`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::docs::root;

/// Directory of the certificates, relative to the repository root.
pub const DIRECTORY: &str = "testkit/tls";

/// Returns the path of the committed test certificate `testkit/tls/NAME.pem`.
#[must_use]
pub fn file(name: &str) -> PathBuf {
    root().join(DIRECTORY).join(format!("{name}.pem"))
}

/// Builds a TLS client configuration that trusts the test CA, and presents the certificate `name` unless `name` is empty.
///
/// # Errors
/// Fails if a PEM file cannot be read or parsed.
pub fn config(name: &str) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file("authority"))?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let config = if name.is_empty() {
        builder.with_no_client_auth()
    } else {
        let certificate = CertificateDer::from_pem_file(file(name))?;
        let key = PrivateKeyDer::from_pem_file(file(name))?;
        builder.with_client_auth_cert(vec![certificate], key)?
    };
    Ok(Arc::new(config))
}
