//! Reads the TLS settings of Apache's client from its system properties. Mirrors `ZKClientConfig` and `ClientX509Util`.

use std::path::PathBuf;

use super::tls::{StoreFile, TlsProtocols, revocations, store};
use super::{ConfigError, Reader};

/// The TLS settings of a client.
#[derive(Debug, Clone)]
pub struct ClientTlsSettings {
    /// `ssl.keyStore.*`: the client's certificate chain and private key, if it has any.
    pub key_store: Option<StoreFile>,
    /// `ssl.trustStore.*`: the CAs that may sign the servers' certificates.
    pub trust_store: StoreFile,
    /// The file with the certificate revocation lists, if they are checked.
    pub revocations: Option<PathBuf>,
    /// `ssl.hostnameVerification`: whether a server's certificate must name its host.
    pub verifies_host: bool,
    /// The enabled TLS versions and cipher suites.
    pub protocols: TlsProtocols,
}

/// Returns the settings, or `None` unless `zookeeper.client.secure` is true.
///
/// # Errors
/// Fails if a value is invalid or no trust store is set.
pub fn read(r: &Reader) -> Result<Option<ClientTlsSettings>, ConfigError> {
    const SWITCH: &str = "client.secure";
    r.flags.check_client_keys(|key| key == SWITCH)?;
    if !r
        .raw(SWITCH)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Ok(None);
    }
    r.flags
        .check_client_keys(|key| key.starts_with("ssl.") && !key.starts_with("ssl.quorum."))?;
    let Some(trust_store) = store(r, "ssl.trustStore")? else {
        let why = "no CA is trusted, and Java's own list is not read; set zookeeper.ssl.trustStore.location";
        return Err(r.invalid(SWITCH, why));
    };
    Ok(Some(ClientTlsSettings {
        key_store: store(r, "ssl.keyStore")?,
        revocations: revocations(r, "ssl", Some(&trust_store))?,
        trust_store,
        verifies_host: r.boolean("ssl.hostnameVerification")?,
        protocols: TlsProtocols::read(r, "ssl")?,
    }))
}
