//! Server-side TLS handshakes with clients, with a concurrency limit, a timeout, and a reason for each failure.

use std::sync::Arc;
use std::time::Duration;

use quorate_settings::Settings;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use zk_wire::Id;

use super::certificate::Certificate;
use super::context::ReloadableTls;
use super::name;
use super::refusal::{self, CLIENT};
use super::verifier::with_rejection_reason;

/// First byte of a TLS handshake record (RFC 8446, 5.1). Unambiguous on the client port: a `ConnectRequest` starts with
/// 0, and a four-letter word with a letter.
const HANDSHAKE: u8 = 0x16;

/// Timeout for a TLS handshake. The same as Netty's, which Apache ZooKeeper uses.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS configuration of the client ports, and their limit on concurrent handshakes.
#[derive(Debug)]
pub struct TlsAcceptor {
    /// The current TLS configuration, which is replaced when certificates are reloaded.
    pub contexts: Arc<ReloadableTls>,
    permits: Option<Semaphore>,
}

/// A client connection that has completed its TLS handshake.
#[derive(Debug)]
pub struct TlsConnection {
    /// The encrypted stream.
    pub stream: TlsStream<TcpStream>,
    /// The `x509` identity from the client's certificate. Empty if the client presented none.
    pub identities: Vec<Id>,
}

/// The reason why a TLS handshake with a client failed.
#[derive(Debug, Error)]
pub enum TlsHandshakeError {
    /// The number of concurrent handshakes has reached `netty.server.outstandingHandshake.limit`.
    #[error("too many TLS handshakes at once (netty.server.outstandingHandshake.limit)")]
    TooMany,
    /// The client did not complete the handshake in time.
    #[error("the handshake was not finished within {} s", HANDSHAKE_TIMEOUT.as_secs())]
    Timeout,
    /// The client's certificate was rejected, or a required certificate was not presented.
    #[error("{0}")]
    BadCertificate(String),
    /// The handshake failed for another reason, such as a protocol or I/O error.
    #[error("{0}")]
    Failed(String),
}

impl TlsAcceptor {
    /// Creates an acceptor with the limit on concurrent handshakes from `settings`.
    #[must_use]
    pub fn new(contexts: Arc<ReloadableTls>, settings: &Settings) -> Self {
        let permits = settings
            .limits
            .handshakes_max
            .map(|max| max.min(Semaphore::MAX_PERMITS));
        Self {
            contexts,
            permits: permits.map(Semaphore::new),
        }
    }

    /// Whether a connection whose first byte is `first` is starting a TLS handshake.
    #[must_use]
    pub fn is_tls(first: u8) -> bool {
        first == HANDSHAKE
    }

    /// Reserves one of the concurrent handshakes until the result is dropped. Without a limit, there is no permit.
    ///
    /// # Errors
    /// Fails if too many handshakes are in progress.
    pub fn permit(&self) -> Result<Option<SemaphorePermit<'_>>, TlsHandshakeError> {
        let permit = self.permits.as_ref().map(Semaphore::try_acquire);
        permit.transpose().map_err(|_| TlsHandshakeError::TooMany)
    }
}

impl ReloadableTls {
    /// Performs a server-side TLS handshake with the current configuration, and extracts the client's identity.
    ///
    /// # Errors
    /// Fails if the handshake fails or times out, or if the client's certificate is rejected.
    pub async fn accept(&self, stream: TcpStream) -> Result<TlsConnection, TlsHandshakeError> {
        let from = stream.peer_addr();
        let context = self.current();
        let handshake = with_rejection_reason(
            tokio_rustls::TlsAcceptor::from(context.config.clone()).accept(stream),
        );
        let outcome = timeout(HANDSHAKE_TIMEOUT, handshake)
            .await
            .map_err(|_| TlsHandshakeError::Timeout)?;
        let stream = outcome.map_err(|failure| {
            let why = refusal::reason(&failure, CLIENT, self.settings.client_auth_setting);
            match refusal::is_about_certificate(&failure.0) {
                true => TlsHandshakeError::BadCertificate(why),
                false => TlsHandshakeError::Failed(why),
            }
        })?;
        let identities = match stream.get_ref().1.peer_certificates() {
            Some(chain @ [own, ..]) => {
                let from = from
                    .map_err(|e| TlsHandshakeError::Failed(e.to_string()))?
                    .ip();
                let checked = context
                    .hosts(chain)
                    .check_source(from, self.settings.client_host_verification)
                    .await;
                checked.map_err(|why| {
                    TlsHandshakeError::BadCertificate(format!("the client's certificate {why}"))
                })?;
                identities(own)?
            }
            Some([]) | None => Vec::new(),
        };
        Ok(TlsConnection { stream, identities })
    }
}

/// Derives the client's `x509` identity from its certificate's subject, like Apache's
/// `X509AuthenticationProvider.handleAuthentication`.
fn identities(certificate: &[u8]) -> Result<Vec<Id>, TlsHandshakeError> {
    let subject = Certificate::parse(certificate).and_then(|c| name::rfc2253(c.subject));
    let subject = subject.ok_or_else(|| {
        TlsHandshakeError::Failed("cannot read the subject of the client certificate".into())
    })?;
    // The subject is compared with the configured superuser later, where the identities are used.
    Ok(vec![Id::new("x509", &subject)])
}
