//! An in-process OTLP/HTTP collector for tests, which records the spans that it receives.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// A span that the test collector received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The span name.
    pub name: String,
    /// The id of the trace that the span belongs to.
    pub trace: Vec<u8>,
    /// The span id.
    pub id: Vec<u8>,
    /// The parent span's id; empty for a root span.
    pub parent: Vec<u8>,
    /// The OTLP span kind: 2 is `SPAN_KIND_SERVER`, 3 is `SPAN_KIND_CLIENT`.
    pub kind: i32,
    /// The OTLP status code: 0 is unset, 2 is `STATUS_CODE_ERROR`.
    pub status: i32,
    /// The span's start and end time, since the Unix epoch.
    pub time: (Duration, Duration),
    /// The span's attributes, with values converted to strings.
    pub attributes: BTreeMap<String, String>,
    /// The resource attributes of the process that sent the span.
    pub resource: BTreeMap<String, String>,
}

/// An OTLP/HTTP trace collector that keeps the received spans in memory for assertions.
#[derive(Debug, Clone)]
pub struct TestCollector {
    address: SocketAddr,
    state: Arc<CollectorState>,
}

#[derive(Debug, Default)]
struct CollectorState {
    spans: Mutex<Vec<Span>>,
    headers: Mutex<Vec<http::HeaderMap>>,
    refuses: Mutex<bool>,
    spans_added: Notify,
}

impl TestCollector {
    /// Starts a collector on a free loopback port.
    ///
    /// # Errors
    /// Fails if no port can be bound.
    pub async fn start() -> io::Result<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST.into()).await
    }

    /// Starts a collector on a free port of the local IP address `address`.
    ///
    /// # Errors
    /// Fails if the address is not local or has no free port.
    pub async fn start_on(address: IpAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((address, 0)).await?;
        Self::listening(listener, |stream| async { Ok(stream) })
    }

    /// Starts a collector on a free loopback port, and passes each connection through `wrap`, for example to add TLS.
    ///
    /// # Errors
    /// Fails if no port can be bound.
    pub async fn wrapped<S, F>(wrap: impl Fn(TcpStream) -> F + Send + 'static) -> io::Result<Self>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = io::Result<S>> + Send,
    {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        Self::listening(listener, wrap)
    }

    fn listening<S, F>(
        listener: TcpListener,
        wrap: impl Fn(TcpStream) -> F + Send + 'static,
    ) -> io::Result<Self>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        F: Future<Output = io::Result<S>> + Send,
    {
        let collector = Self {
            address: listener.local_addr()?,
            state: Arc::default(),
        };
        let got = collector.state.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Drop a connection whose handshake fails. The test notices by timing out while it waits for spans.
                let Ok(stream) = wrap(stream).await else {
                    continue;
                };
                let got = got.clone();
                let service = service_fn(move |request| handle_export(got.clone(), request));
                let connection =
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(connection);
            }
        });
        Ok(collector)
    }

    /// Returns the address that the collector listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets whether the collector rejects all export requests with 403 Forbidden.
    pub fn refuse(&self, refuses: bool) {
        *self
            .state
            .refuses
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = refuses;
    }

    /// Returns all spans received so far.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let spans = self.state.spans.lock();
        spans.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the HTTP headers of all export requests accepted so far.
    #[must_use]
    pub fn headers(&self) -> Vec<http::HeaderMap> {
        let headers = self.state.headers.lock();
        headers.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until the received spans satisfy `wanted`, and returns them.
    ///
    /// # Errors
    /// Fails with the spans received so far if `time` elapses first.
    pub async fn wait_until(
        &self,
        time: Duration,
        wanted: impl Fn(&[Span]) -> bool,
    ) -> Result<Vec<Span>, Vec<Span>> {
        let come = async {
            loop {
                let more = self.state.spans_added.notified();
                let spans = self.spans();
                if wanted(&spans) {
                    return spans;
                }
                more.await;
            }
        };
        let come = tokio::time::timeout(time, come).await;
        come.map_err(|_| self.spans())
    }
}

async fn handle_export(
    got: Arc<CollectorState>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let answer = |status: StatusCode, body: Vec<u8>| {
        let mut response = Response::new(Full::new(Bytes::from(body)));
        *response.status_mut() = status;
        response
    };
    let (head, body) = request.into_parts();
    if head.uri.path() != "/v1/traces" {
        return Ok(answer(StatusCode::NOT_FOUND, Vec::new()));
    }
    let body = body.collect().await?.to_bytes();
    if *got.refuses.lock().unwrap_or_else(PoisonError::into_inner) {
        return Ok(answer(StatusCode::FORBIDDEN, Vec::new()));
    }
    let Ok(reported) = ExportTraceServiceRequest::decode(body) else {
        return Ok(answer(StatusCode::BAD_REQUEST, Vec::new()));
    };
    got.headers
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .push(head.headers);
    got.spans
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .extend(spans(reported));
    got.spans_added.notify_waiters();
    let response = ExportTraceServiceResponse::default();
    Ok(answer(StatusCode::OK, response.encode_to_vec()))
}

fn spans(reported: ExportTraceServiceRequest) -> Vec<Span> {
    let mut spans = Vec::new();
    for of_program in reported.resource_spans {
        let resource = of_program
            .resource
            .map(|r| r.attributes)
            .unwrap_or_default();
        let resource = attribute_map(resource);
        for span in of_program
            .scope_spans
            .into_iter()
            .flat_map(|scope| scope.spans)
        {
            spans.push(Span {
                name: span.name,
                trace: span.trace_id,
                id: span.span_id,
                parent: span.parent_span_id,
                kind: span.kind,
                status: span.status.map_or(0, |status| status.code),
                time: (
                    Duration::from_nanos(span.start_time_unix_nano),
                    Duration::from_nanos(span.end_time_unix_nano),
                ),
                attributes: attribute_map(span.attributes),
                resource: resource.clone(),
            });
        }
    }
    spans
}

fn attribute_map(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let text = |attribute: KeyValue| {
        let value = match attribute.value.and_then(|value| value.value)? {
            Value::StringValue(text) => text,
            Value::IntValue(number) => number.to_string(),
            // Quorate emits only string and integer attributes.
            Value::BoolValue(_)
            | Value::DoubleValue(_)
            | Value::ArrayValue(_)
            | Value::KvlistValue(_)
            | Value::BytesValue(_)
            | Value::StringValueStrindex(_) => return None,
        };
        Some((attribute.key, value))
    };
    attributes.into_iter().filter_map(text).collect()
}
