//! The verifier that rustls calls on both sides of a handshake.
//!
//! The error of a failed handshake does not say whose certificate was refused, so the reason takes a side channel.

use std::cell::RefCell;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::leaf::Leaf;
use super::trusted::{Rejection, Trusted, Usage};

tokio::task_local! {
    static REJECTED: RefCell<Option<String>>;
}

/// Runs a handshake. If it fails, also returns why this side has refused a certificate, if it has.
pub(super) async fn explained<T, E>(
    handshake: impl Future<Output = Result<T, E>>,
) -> Result<T, (E, Option<String>)> {
    let scoped = async {
        handshake
            .await
            .map_err(|error| (error, REJECTED.with(RefCell::take)))
    };
    REJECTED.scope(RefCell::default(), scoped).await
}

/// Validates chains. Host names are checked after the handshake, before any data is exchanged.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trusted: Arc<Trusted>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// Whether a client must show a certificate.
    pub(super) is_mandatory: bool,
}

impl Verifier {
    fn verify(
        &self,
        chain: (&CertificateDer<'_>, &[CertificateDer<'_>]),
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let verified = self.trusted.verify(chain, usage, self.algorithms.all, now);
        verified.map_err(|Rejection { error, why }| {
            // Outside of `explained`, nobody asks for the reason.
            drop(REJECTED.try_with(|slot| slot.replace(Some(why))));
            error.into()
        })
    }
}

/// rustls reads the key only from a certificate of version 3.
fn rewritten(certificate: &CertificateDer<'_>) -> Result<CertificateDer<'static>, Error> {
    Ok(Leaf::new(certificate)
        .ok_or(CertificateError::BadEncoding)?
        .der)
}

/// The methods that both traits of rustls have.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(
                message,
                &rewritten(certificate)?,
                signature,
                &self.algorithms,
            )
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(
                message,
                &rewritten(certificate)?,
                signature,
                &self.algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// A client that knew the trusted CAs would send no certificate instead of a wrong one, and the log could not say
    /// what is wrong with it.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify((end_entity, intermediates), Usage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify((end_entity, intermediates), Usage::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}
