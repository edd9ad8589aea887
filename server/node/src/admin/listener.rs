//! Connections of the admin port and of the port for metrics: HTTP/1.1, and HTTPS with the keys for other
//! servers.
//!
//! Whoever reaches the port may connect. So places are few and shared evenly (`crate::net::door`), requests have to
//! come in time, and answers have to be taken. How long an answer takes to be made, and how long a stream
//! lasts, is up to the handlers.

mod timely;
mod watched;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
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

use crate::context::ServerContext;
use crate::net::door::{Door, Place};
use crate::net::tls::{Contexts, TlsAcceptor};
use crate::observability::metrics::{Counter, Limit};
use timely::Timely;
use watched::Watched;

/// `admin.idleTimeout` where there is no admin port, but one for metrics.
const PATIENCE: Duration = Duration::from_secs(30);

/// Longest head of a request, bytes.
const HEAD_LEN_MAX: usize = 64 * 1024;

/// The answer to plain HTTP where that is not taken.
const HTTPS_ONLY: &str = "this port speaks HTTPS only (admin.forceHttps)\n";

/// What the connections of a port share.
struct Port {
    door: Arc<Door>,
    /// `admin.idleTimeout`.
    patience: Duration,
    /// `None`: HTTPS is not spoken.
    https: Option<Arc<Contexts>>,
    /// What is served.
    app: Router,
    /// What is served to those who come by plain HTTP.
    plain: Router,
    /// How many do where HTTPS is spoken.
    insecure: Arc<Counter>,
}

/// Serves the admin port until the task is ended.
///
/// # Errors
/// None; what goes wrong with the listener is logged and tried again.
pub(super) async fn serve(
    context: &Arc<ServerContext>,
    listener: TcpListener,
    app: Router,
) -> std::io::Result<()> {
    let admin = context.settings.admin.as_ref();
    let mut port = Port::new("admin port", context, app);
    port.https = context.admin_tls.get().cloned();
    if admin.is_some_and(|admin| admin.https.forced) {
        port.plain = Router::new().fallback(async || (StatusCode::BAD_REQUEST, HTTPS_ONLY));
    }
    accept_all(port, listener).await
}

/// Serves the port of the metrics provider, which speaks plain HTTP, until the task is ended.
///
/// # Errors
/// As [`serve`].
pub(super) async fn serve_metrics(
    context: &Arc<ServerContext>,
    listener: TcpListener,
    app: Router,
) -> std::io::Result<()> {
    accept_all(Port::new("metrics port", context, app), listener).await
}

async fn accept_all(port: Port, listener: TcpListener) -> std::io::Result<()> {
    let port = Arc::new(port);
    loop {
        let (stream, address, place) = port.door.next(&listener).await;
        let (port, place) = (port.clone(), Arc::new(place));
        tokio::spawn(async move {
            let served = port.greet(stream, address, &place);
            match place.while_kept(served).await {
                Some(Ok(())) => {}
                Some(Err(why)) => debug!("{}: {address}: {why}", port.door.name),
                None => debug!(
                    "{}: {address}: closed to make room for another connection",
                    port.door.name
                ),
            }
        });
    }
}

impl Port {
    /// A port that speaks plain HTTP.
    fn new(name: &'static str, context: &ServerContext, app: Router) -> Self {
        let admin = context.settings.admin.as_ref();
        // Once for all requests.
        let app: Router = app.with_state(());
        Self {
            door: Door::new(
                name,
                Limit::AdminConnections,
                context.metrics.limits.clone(),
            ),
            patience: admin.map_or(PATIENCE, |admin| admin.idle_timeout),
            https: None,
            plain: app.clone(),
            app,
            insecure: context.metrics.insecure_admin.clone(),
        }
    }

    /// Finds out whether the other side speaks TLS, and serves it; returns why it ended early.
    async fn greet(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        place: &Arc<Place>,
    ) -> Result<(), String> {
        stream.set_nodelay(true).map_err(|e| e.to_string())?;
        let Some(contexts) = &self.https else {
            return self.converse(&self.plain, stream, address, place).await;
        };
        let mut first = [0];
        let peeked = timeout(self.patience, stream.peek(&mut first)).await;
        let len = peeked.map_err(|_| "the client sent nothing in time")?;
        if len.map_err(|e| e.to_string())? == 0 {
            return Ok(());
        }
        let [first] = first;
        if !TlsAcceptor::is_tls(first) {
            self.insecure.inc();
            return self.converse(&self.plain, stream, address, place).await;
        }
        match contexts.accept(stream).await {
            Ok(accepted) => {
                let stream = accepted.stream;
                self.converse(&self.app, stream, address, place).await
            }
            Err(refusal) => {
                let line = format_args!(
                    "{}: connection from {address} refused: {refusal}",
                    self.door.name
                );
                let ip = address.ip().to_canonical();
                self.door.refused.warn(Some(ip), line);
                Err("the TLS handshake failed".into())
            }
        }
    }

    /// Answers requests until there are none any more.
    async fn converse<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        app: &Router,
        stream: S,
        address: SocketAddr,
        place: &Arc<Place>,
    ) -> Result<(), String> {
        let service = service_fn(|request: Request<Incoming>| {
            let mut request = request.map(|body| Timely::new(body, self.patience));
            request.extensions_mut().insert(ConnectInfo(address));
            // A router is always ready.
            app.clone().call(request)
        });
        let stream = Watched::new(stream, place.clone(), self.patience);
        http1::Builder::new()
            .timer(TokioTimer::new())
            // It runs between two requests, too.
            .header_read_timeout(self.patience)
            .max_buf_size(HEAD_LEN_MAX)
            .serve_connection(TokioIo::new(stream), service)
            .await
            .map_err(|e| e.to_string())
    }
}
