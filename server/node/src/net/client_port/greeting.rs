//! Detects whether a new client connection uses plaintext or TLS, and performs the TLS handshake.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use zk_wire::Id;

use crate::net::client_port::ending::Ending;
use crate::net::client_port::listener::ClientPort;
use crate::net::tls::{Accepted, Refusal, TlsAcceptor};
use crate::observability::metrics::Limit;
use crate::observability::repeated::Repeated;

static REFUSED: LazyLock<Repeated> = LazyLock::new(|| Repeated::new("TLS clients refused"));

/// The transports that a client listener accepts.
#[derive(Debug, Clone)]
pub enum Speaks {
    /// Plaintext only (`clientPort`).
    Plain,
    /// TLS only (`secureClientPort`).
    Tls(Arc<TlsAcceptor>),
    /// Plaintext and TLS on the same port (`client.portUnification`).
    Both(Arc<TlsAcceptor>),
}

/// A client connection whose transport is established, ready for its first frame.
pub(super) enum Greeted {
    /// A plaintext connection.
    Plain(TcpStream),
    /// A TLS connection that has completed its handshake.
    Tls(Box<Accepted>),
}

impl Greeted {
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
pub(super) async fn greet(
    port: &ClientPort,
    speaks: &Speaks,
    stream: TcpStream,
    address: SocketAddr,
    deadline: Instant,
) -> Result<Greeted, Ending> {
    let (tls, plain_too) = match speaks {
        Speaks::Plain => return Ok(Greeted::Plain(stream)),
        Speaks::Tls(tls) => (tls, false),
        Speaks::Both(tls) => (tls, true),
    };
    let metrics = &port.context.metrics;
    let mut first = [0];
    let peeked = timeout_at(deadline, stream.peek(&mut first)).await;
    match peeked.map_err(|_| {
        metrics.sessionless_expired.inc();
        metrics.limits.count(Limit::SessionlessTime);
        Ending::closed("it sent nothing in time (nio.sessionlessCnxnTimeout)")
    })? {
        Ok(0) => return Err(Ending::usual("closed by the client")),
        Ok(_) => {}
        Err(e) => return Err(Ending::usual(e.to_string())),
    }
    let [first] = first;
    if !TlsAcceptor::is_tls(first) {
        if plain_too {
            return Ok(Greeted::Plain(stream));
        }
        metrics.tls_plain_refused.inc();
        let why = "the client does not use TLS, which this port requires";
        let line = format_args!("TLS client {address} refused: {why}");
        REFUSED.warn(Some(address.ip()), line);
        return Err(Ending::usual("plain connection to the TLS port"));
    }
    match tls.accept(stream, metrics).await {
        Ok(accepted) => {
            let subject = accepted.identities.first();
            if let Some(subject) = subject.and_then(|id| id.id.as_deref()) {
                port.context
                    .telemetry
                    .audit
                    .certificate(address.ip(), Some(subject));
            }
            Ok(Greeted::Tls(Box::new(accepted)))
        }
        Err(refusal) => {
            if matches!(refusal, Refusal::Unknown(_)) {
                port.context.telemetry.audit.certificate(address.ip(), None);
            }
            let line = format_args!("TLS client {address} refused: {refusal}");
            REFUSED.warn(Some(address.ip()), line);
            Err(Ending::usual("the TLS handshake failed"))
        }
    }
}
