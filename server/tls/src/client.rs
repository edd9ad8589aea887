//! Builds the rustls configuration of the command line client from Java's key and trust stores.

use std::sync::Arc;

use quorate_settings::ClientTlsSettings;
use rustls::ClientConfig;

use super::context::{certified_key, provider, versions};
use super::files::{KeyFiles, StoreError, TrustFiles};
use super::stores::Identity;
use super::trust_store::TrustStore;
use super::verifier::Verifier;

/// Reads the stores in `settings`.
///
/// # Errors
/// Fails if a file cannot be read or its contents are invalid.
pub fn client_config(settings: &ClientTlsSettings) -> Result<ClientConfig, StoreError> {
    let provider = provider(&settings.protocols.cipher_suites);
    let trust = TrustFiles::read(Some(&settings.trust_store), settings.revocations.clone())?;
    let (path, certificates) = trust.trusted()?.expect("a trust store was read");
    let verifier = Verifier {
        trusted: Arc::new(TrustStore::new(path, certificates, trust.revocations()?)?),
        algorithms: provider.signature_verification_algorithms,
        is_mandatory: true,
        checks_server_name: settings.verifies_host,
    };
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(&settings.protocols.versions))
        .map_err(|e| StoreError::content(path, e.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(key_store) = &settings.key_store else {
        return Ok(builder.with_no_client_auth());
    };
    let files = KeyFiles::read(key_store)?;
    let bad = |why: String| StoreError::content(files.chain_path(), why);
    let Identity { chain, key } = files.identity()?;
    let (_, own) = certified_key(&chain, key, &provider).map_err(bad)?;
    Ok(builder.with_client_cert_resolver(own))
}
