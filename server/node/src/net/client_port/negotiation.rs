//! Detects whether a new client connection uses plaintext or TLS, and performs the TLS handshake.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use quorate_observability::metrics::{Limit, Metrics};
use quorate_observability::repeated::RateLimitedLog;
use quorate_tls::{TlsAcceptor, TlsConnection, TlsHandshakeError};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use zk_wire::Id;

use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::state::ClientPort;

static REFUSED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("TLS clients refused"));

/// The transports that a client listener accepts.
#[derive(Debug, Clone)]
pub enum ListenerMode {
    /// Plaintext only (`clientPort`).
    Plain,
    /// TLS only (`secureClientPort`).
    Tls(Arc<TlsAcceptor>),
    /// Plaintext and TLS on the same port (`client.portUnification`).
    Both(Arc<TlsAcceptor>),
}

/// A client connection whose transport is established, ready for its first frame.
pub(super) enum ClientStream {
    /// A plaintext connection.
    Plain(TcpStream),
    /// A TLS connection that has completed its handshake.
    Tls(Box<TlsConnection>),
}

impl ClientStream {
    /// Returns the identities authenticated by the TLS handshake. Empty for plaintext.
    pub(super) fn identities(&self) -> Vec<Id> {
        match self {
            Self::Plain(_) => Vec::new(),
            Self::Tls(accepted) => accepted.identities.clone(),
        }
    }
}

/// Detects plaintext or TLS from the client's first byte, and performs the handshake for TLS. Fails if the listener
/// does not allow the transport, the handshake fails, or nothing arrives by `deadline`.
pub(super) async fn negotiate(
    port: &ClientPort,
    mode: &ListenerMode,
    stream: TcpStream,
    address: SocketAddr,
    deadline: Instant,
) -> Result<ClientStream, CloseReason> {
    let (tls, plain_too) = match mode {
        ListenerMode::Plain => return Ok(ClientStream::Plain(stream)),
        ListenerMode::Tls(tls) => (tls, false),
        ListenerMode::Both(tls) => (tls, true),
    };
    let metrics = &port.context.metrics;
    let mut first = [0];
    let peeked = timeout_at(deadline, stream.peek(&mut first)).await;
    match peeked.map_err(|_| {
        metrics.sessionless_expired.inc();
        metrics.limits.count(Limit::SessionlessTime);
        CloseReason::by_server("it sent nothing in time (nio.sessionlessCnxnTimeout)")
    })? {
        Ok(0) => return Err(CloseReason::normal("closed by the client")),
        Ok(_) => {}
        Err(e) => return Err(CloseReason::normal(e.to_string())),
    }
    let [first] = first;
    if !TlsAcceptor::is_tls(first) {
        if plain_too {
            return Ok(ClientStream::Plain(stream));
        }
        metrics.tls_plain_refused.inc();
        let why = "the client does not use TLS, which this port requires";
        let line = format_args!("TLS client {address} refused: {why}");
        REFUSED.warn(Some(address.ip()), line);
        return Err(CloseReason::normal("plain connection to the TLS port"));
    }
    match handshake(tls, stream, metrics).await {
        Ok(accepted) => {
            let subject = accepted.identities.first();
            if let Some(subject) = subject.and_then(|id| id.id.as_deref()) {
                port.context
                    .telemetry
                    .audit
                    .record_certificate(address.ip(), Some(subject));
            }
            Ok(ClientStream::Tls(Box::new(accepted)))
        }
        Err(refusal) => {
            if matches!(refusal, TlsHandshakeError::BadCertificate(_)) {
                port.context
                    .telemetry
                    .audit
                    .record_certificate(address.ip(), None);
            }
            let line = format_args!("TLS client {address} refused: {refusal}");
            REFUSED.warn(Some(address.ip()), line);
            Err(CloseReason::normal("the TLS handshake failed"))
        }
    }
}

/// Performs the TLS handshake within the concurrency limit, and updates the metrics.
async fn handshake(
    tls: &TlsAcceptor,
    stream: TcpStream,
    metrics: &Metrics,
) -> Result<TlsConnection, TlsHandshakeError> {
    let _permit = tls.permit().inspect_err(|_| {
        metrics.tls_handshake_exceeded.inc();
        metrics.limits.count(Limit::Handshakes);
    })?;
    metrics.tls_handshakes_begun.inc();
    let outcome = tls.contexts.accept(stream).await;
    metrics.tls_handshakes_ended.inc();
    if let Err(refusal) = &outcome {
        if matches!(refusal, TlsHandshakeError::BadCertificate(_)) {
            metrics.tls_auth_failed.inc();
        }
        metrics.unsuccessful_handshake.inc();
    }
    outcome
}
