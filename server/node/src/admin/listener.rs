//! Accepts and serves HTTP/1.1 connections on the admin port and the metrics port. The admin port can also speak HTTPS,
//! with the quorum TLS keys.
//!
//! Anyone who can reach a port may connect. The number of connections is therefore limited and shared fairly between
//! source addresses, and timeouts apply to reading a request and to stalled writes. The handlers themselves limit how
//! long they run and how long a stream lasts.

mod body_deadline;
mod write_timeout;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tower::Service;
use tracing::debug;

use super::socket_owner::Connection;
use crate::context::ServerContext;
use crate::net::connection_limiter::{ConnectionLimiter, ConnectionSlot};
use body_deadline::DeadlineBody;
use quorate_observability::metrics::{Counter, Limit};
use quorate_tls::{ReloadableTls, TlsAcceptor};
use write_timeout::WriteTimeoutStream;

/// Idle timeout of the metrics port if the admin port is disabled and `admin.idleTimeout` does not apply.
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of the request line and headers, in bytes.
const HEAD_LEN_MAX: usize = 64 * 1024;

/// Response body for plain HTTP requests when `admin.forceHttps` is set.
const HTTPS_ONLY: &str = "this port speaks HTTPS only (admin.forceHttps)\n";

/// State shared by all connections of one HTTP port.
struct HttpPort {
    limiter: Arc<ConnectionLimiter>,
    /// Timeout for reading a request and for stalled writes (`admin.idleTimeout`).
    idle_timeout: Duration,
    /// The TLS configuration, or `None` if the port speaks only plain HTTP.
    https: Option<Arc<ReloadableTls>>,
    /// The router for HTTPS connections.
    app: Router,
    /// The router for plain HTTP connections. With `admin.forceHttps` it rejects every request.
    plain: Router,
    /// Counts plain HTTP connections to a port that also offers HTTPS.
    insecure: Arc<Counter>,
}

/// Serves the admin port until the task is cancelled.
/// Accept errors are logged and retried.
pub(super) async fn serve(
    context: &ServerContext,
    listener: TcpListener,
    app: Router,
    https: Option<Arc<ReloadableTls>>,
) {
    let admin = context.settings.admin.as_ref();
    let mut port = HttpPort::new("admin port", context, app);
    port.https = https;
    if admin.is_some_and(|admin| admin.https.forced) {
        port.plain = Router::new().fallback(async || (StatusCode::BAD_REQUEST, HTTPS_ONLY));
    }
    accept_all(port, listener).await;
}

/// Serves the metrics provider's port over plain HTTP until the task is cancelled.
/// Accept errors are logged and retried.
pub(super) async fn serve_metrics(context: &ServerContext, listener: TcpListener, app: Router) {
    accept_all(HttpPort::new("metrics port", context, app), listener).await;
}

async fn accept_all(port: HttpPort, listener: TcpListener) {
    let port = Arc::new(port);
    loop {
        let (stream, address, slot) = port.limiter.accept_with_slot(&listener).await;
        let (port, slot) = (port.clone(), Arc::new(slot));
        tokio::spawn(async move {
            let served = port.serve_connection(stream, address, &slot);
            match slot.until_evicted(served).await {
                Some(Ok(())) => {}
                Some(Err(why)) => debug!("{}: {address}: {why}", port.limiter.name),
                None => debug!(
                    "{}: {address}: closed to make room for another connection",
                    port.limiter.name
                ),
            }
        });
    }
}

impl HttpPort {
    /// Creates a port that speaks only plain HTTP.
    fn new(name: &'static str, context: &ServerContext, app: Router) -> Self {
        let admin = context.settings.admin.as_ref();
        // Finalize the router once here, so that axum does not repeat that work for each request.
        let app: Router = app.with_state(());
        Self {
            limiter: ConnectionLimiter::new(
                name,
                Limit::AdminConnections,
                context.metrics.limits.clone(),
            ),
            idle_timeout: admin.map_or(DEFAULT_IDLE_TIMEOUT, |admin| admin.idle_timeout),
            https: None,
            plain: app.clone(),
            app,
            insecure: context.metrics.insecure_admin.clone(),
        }
    }

    /// Detects from the first byte whether the client speaks TLS, and serves the connection. An error is the reason why
    /// the connection ended early.
    async fn serve_connection(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        permit: &Arc<ConnectionSlot>,
    ) -> Result<(), String> {
        stream.set_nodelay(true).map_err(|e| e.to_string())?;
        let local = stream.local_addr().map_err(|e| e.to_string())?;
        let ends = Arc::new(Connection::new(address, local));
        let Some(contexts) = &self.https else {
            return self.serve_http(&self.plain, stream, ends, permit).await;
        };
        let mut first = [0];
        let peeked = timeout(self.idle_timeout, stream.peek(&mut first)).await;
        let len = peeked.map_err(|_| "the client sent nothing in time")?;
        if len.map_err(|e| e.to_string())? == 0 {
            return Ok(());
        }
        let [first] = first;
        if !TlsAcceptor::is_tls(first) {
            self.insecure.inc();
            return self.serve_http(&self.plain, stream, ends, permit).await;
        }
        match contexts.accept(stream).await {
            Ok(accepted) => {
                let stream = accepted.stream;
                self.serve_http(&self.app, stream, ends, permit).await
            }
            Err(refusal) => {
                let line = format_args!(
                    "{}: connection from {address} refused: {refusal}",
                    self.limiter.name
                );
                let ip = address.ip().to_canonical();
                self.limiter.refused.warn(Some(ip), line);
                Err("the TLS handshake failed".into())
            }
        }
    }

    /// Serves HTTP/1.1 requests on the stream until the connection closes.
    async fn serve_http<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        app: &Router,
        stream: S,
        ends: Arc<Connection>,
        permit: &Arc<ConnectionSlot>,
    ) -> Result<(), String> {
        let service = service_fn(|request: Request<Incoming>| {
            let mut request = request.map(|body| DeadlineBody::new(body, self.idle_timeout));
            request.extensions_mut().insert(ends.clone());
            // An axum router is always ready, so `poll_ready` can be skipped.
            app.clone().call(request)
        });
        let stream = WriteTimeoutStream::new(stream, permit.clone(), self.idle_timeout);
        http1::Builder::new()
            .timer(TokioTimer::new())
            // This timeout also runs between requests, so it closes idle keep-alive connections.
            .header_read_timeout(self.idle_timeout)
            .max_buf_size(HEAD_LEN_MAX)
            .serve_connection(TokioIo::new(stream), service)
            .await
            .map_err(|e| e.to_string())
    }
}
