//! Validates `spec.tls`: the TLS modes and the source of the server certificate.

use quorate_crd::{ClientTlsMode, IssuerRef, PeerTlsMode, PeerTlsPhase, Tls};

use super::InvalidSpec;

/// Maximum length of a Secret's name.
const SECRET_NAME_LEN_MAX: usize = 253;

/// The Secret field with the certificate chain, leaf first.
pub const CERTIFICATE: &str = "tls.crt";

/// The Secret field with the private key.
pub const KEY: &str = "tls.key";

/// The Secret field with the bundle of trusted CAs, which clients also need.
pub const CA_BUNDLE: &str = "ca.crt";

/// The validated `spec.tls`, with the current phase of a peer TLS transition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSpec {
    /// The TLS mode for client connections.
    pub client: ClientTlsMode,
    /// The desired TLS mode for connections between servers.
    pub peer: PeerTlsMode,
    /// The phase that servers are currently configured for, during the stepwise transition to the desired peer TLS
    /// mode.
    pub peer_phase: PeerTlsPhase,
    /// The source of the server certificate.
    pub source: CertificateSource,
}

/// The source of the server certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CertificateSource {
    /// The operator issues the certificate from a CA that it creates for the ensemble.
    #[default]
    Operator,
    /// The user provides the certificate in the Secret of this name.
    Secret(String),
    /// cert-manager obtains the certificate from this issuer and renews it.
    Issuer(IssuerRef),
}

impl TlsSpec {
    /// Whether the ensemble needs a certificate: TLS is either in use or desired.
    pub fn is_on(&self) -> bool {
        self.is_configured() || self.peer != PeerTlsMode::Disabled
    }

    /// Whether the servers' current settings enable TLS for clients or peers.
    pub fn is_configured(&self) -> bool {
        self.client != ClientTlsMode::Disabled || self.peer_phase != PeerTlsPhase::Disabled
    }

    /// Returns the cert-manager issuer, if the certificate comes from one.
    pub fn issuer(&self) -> Option<&IssuerRef> {
        match &self.source {
            CertificateSource::Issuer(issuer) => Some(issuer),
            CertificateSource::Operator | CertificateSource::Secret(_) => None,
        }
    }
}

impl From<&Tls> for TlsSpec {
    fn from(tls: &Tls) -> Self {
        let source = match (&tls.secret_name, &tls.issuer_ref) {
            (Some(name), _) => CertificateSource::Secret(name.clone()),
            (None, Some(issuer)) => CertificateSource::Issuer(issuer.clone()),
            (None, None) => CertificateSource::Operator,
        };
        Self {
            client: tls.client.mode,
            peer: tls.peer.mode,
            peer_phase: tls.peer.mode.into(),
            source,
        }
    }
}

pub(super) fn check_secret_name(name: &str, tls: &TlsSpec) -> Result<(), InvalidSpec> {
    let CertificateSource::Secret(secret) = &tls.source else {
        return Ok(());
    };
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'.');
    let own = ["tls", "ca", "tls-issued"]
        .iter()
        .any(|tail| *secret == format!("{name}-{tail}"));
    if own || secret.is_empty() || secret.len() > SECRET_NAME_LEN_MAX || !secret.bytes().all(plain)
    {
        return Err(InvalidSpec::SecretName(secret.clone()));
    }
    Ok(())
}
