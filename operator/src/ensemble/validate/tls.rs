//! The TLS that is wanted, and where its certificate comes from.

use quorate_crd::{ClientTlsMode, IssuerRef, PeerTlsMode, PeerTlsPhase, Tls};

use super::InvalidSpec;

/// Longest name of a Secret.
const SECRET_NAME_LEN_MAX: usize = 253;

/// Field of a Secret with the certificate, its own one first.
pub const CERTIFICATE: &str = "tls.crt";

/// Field of a Secret with the private key.
pub const KEY: &str = "tls.key";

/// Field of a Secret with the authorities that are trusted: what clients need, too.
pub const AUTHORITIES: &str = "ca.crt";

/// What TLS is wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSpec {
    /// With clients.
    pub client: ClientTlsMode,
    /// Between servers.
    pub peer: PeerTlsMode,
    /// The phase that the servers are configured for, on the way to that mode.
    pub peer_phase: PeerTlsPhase,
    /// Where the certificate of the servers comes from.
    pub source: CertificateSource,
}

/// Where a certificate comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CertificateSource {
    /// The operator makes it, by an authority of the ensemble's own.
    #[default]
    Own,
    /// It is in the Secret of this name, which somebody else keeps.
    Secret(String),
    /// This issuer signs it, and cert-manager keeps it.
    Issuer(IssuerRef),
}

impl TlsSpec {
    /// Whether the ensemble needs a certificate.
    pub fn is_on(&self) -> bool {
        self.is_configured() || self.peer != PeerTlsMode::Disabled
    }

    /// Whether the servers use it already.
    pub fn is_configured(&self) -> bool {
        self.client != ClientTlsMode::Disabled || self.peer_phase != PeerTlsPhase::Disabled
    }

    /// The issuer that is to sign, where there is one.
    pub fn issuer(&self) -> Option<&IssuerRef> {
        match &self.source {
            CertificateSource::Issuer(issuer) => Some(issuer),
            CertificateSource::Own | CertificateSource::Secret(_) => None,
        }
    }
}

impl From<&Tls> for TlsSpec {
    fn from(tls: &Tls) -> Self {
        let source = match (&tls.secret_name, &tls.issuer_ref) {
            (Some(name), _) => CertificateSource::Secret(name.clone()),
            (None, Some(issuer)) => CertificateSource::Issuer(issuer.clone()),
            (None, None) => CertificateSource::Own,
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
