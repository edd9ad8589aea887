//! Validates `spec.tls`: the TLS modes and the source of the server certificate.

use kube::ResourceExt;
use quorate_crd::{ClientTlsMode, IssuerRef, PeerTlsMode, PeerTlsPhase, Tls, ZkEnsemble};

use super::InvalidSpec;
use super::peer_trust::{PeerTrust, Signer};

/// Maximum length of a Secret's name.
const SECRET_NAME_LEN_MAX: usize = 253;

/// The Secret field with the certificate chain, leaf first.
pub const CERTIFICATE: &str = "tls.crt";

/// The Secret field with the private key.
pub const KEY: &str = "tls.key";

/// The Secret field with the bundle of trusted CAs, which clients also need.
pub const CA_BUNDLE: &str = "ca.crt";

/// The validated `spec.tls`, with the current state of TLS between servers. `plan/peer_tls.rs` changes that state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSpec {
    /// The TLS mode for client connections.
    pub client: ClientTlsMode,
    /// The desired TLS mode for connections between servers; `None` for TLS with a CA that signs only servers.
    pub peer: Option<PeerTlsMode>,
    /// The phase that servers are currently configured for.
    pub peer_phase: PeerTlsPhase,
    /// The certificate and the CAs that servers are configured for, unless the phase is `Disabled`.
    pub peer_trust: PeerTrust,
    /// Whether the spec still yields the pods of an operator of 0.4.0, which new defaults alone must not restart.
    pub awaits_rollout: bool,
    /// The source of the ensemble's certificate.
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
    /// Reads `spec.tls`. Without a recorded phase, the ensemble is new and starts in its last one.
    pub fn read(object: &ZkEnsemble) -> Self {
        let tls = object.spec.tls.clone().unwrap_or_default();
        let bootstrap = object.spec.bootstrap.as_ref();
        let migrates = bootstrap.is_some_and(|bootstrap| bootstrap.from_ensemble.is_some());
        let first_phase = match tls.peer.mode {
            Some(mode) => mode.into(),
            None if migrates => PeerTlsPhase::Disabled,
            None => PeerTlsPhase::Require,
        };
        let signer = match tls.peer.mode {
            Some(PeerTlsMode::Require) => {
                Signer::Provided(tls.certificate_secret_name(&object.name_any()))
            }
            Some(PeerTlsMode::Disabled) | None => Signer::local(),
        };
        let recorded = object.status.as_ref().and_then(|status| status.peer_tls);
        Self {
            client: tls.client.mode,
            peer: tls.peer.mode,
            peer_phase: recorded.unwrap_or(first_phase),
            peer_trust: signer.into(),
            awaits_rollout: false,
            source: CertificateSource::from(&tls),
        }
    }

    /// Whether the spec needs the ensemble's certificate, for clients or between servers.
    pub fn is_on(&self) -> bool {
        self.client != ClientTlsMode::Disabled || self.is_for_peers()
    }

    /// Whether servers are meant to use the ensemble's certificate between them.
    pub fn is_for_peers(&self) -> bool {
        self.peer == Some(PeerTlsMode::Require)
    }

    /// Returns the cert-manager issuer, if the certificate comes from one.
    pub fn issuer(&self) -> Option<&IssuerRef> {
        match &self.source {
            CertificateSource::Issuer(issuer) => Some(issuer),
            CertificateSource::Operator | CertificateSource::Secret(_) => None,
        }
    }
}

impl From<&Tls> for CertificateSource {
    fn from(tls: &Tls) -> Self {
        match (&tls.secret_name, &tls.issuer_ref) {
            (Some(name), _) => Self::Secret(name.clone()),
            (None, Some(issuer)) => Self::Issuer(issuer.clone()),
            (None, None) => Self::Operator,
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
