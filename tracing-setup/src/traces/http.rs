//! The HTTP client that sends OTLP export requests to the trace collector.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use opentelemetry_http::{HttpClient, HttpError};
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use thiserror::Error;
use tokio::runtime::Handle;
use tracing::{info, warn};

/// Timeout for one request to the collector.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a response body from the collector, in bytes.
const RESPONSE_LEN_MAX: usize = 64 * 1024;

/// The HTTP client for the trace collector could not be set up.
#[derive(Debug, Error)]
pub enum ConnectorError {
    /// The CA file could not be read or contains no valid certificate.
    #[error("{file}: {why}; it must contain certificates in PEM")]
    CaFile {
        /// Path of the CA file.
        file: String,
        /// The reason why the CA file could not be loaded.
        why: String,
    },
    /// The TLS client configuration could not be built.
    #[error("{0}")]
    Tls(#[from] rustls::Error),
}

type HyperClient = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// An HTTP client that can be called from any thread and runs its requests on the process's Tokio runtime. Logs once
/// when the collector starts failing and once when it recovers.
pub(super) struct Sender {
    client: HyperClient,
    runtime: Handle,
    failing: AtomicBool,
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").finish_non_exhaustive()
    }
}

impl Sender {
    /// Creates a client that trusts the CA certificates in `ca_file`.
    ///
    /// # Errors
    /// Fails if the CA file cannot be read.
    pub(super) fn new(ca_file: Option<&Path>, runtime: Handle) -> Result<Self, ConnectorError> {
        let roots = ca_file.map_or_else(|| Ok(RootCertStore::empty()), read_ca_file)?;
        let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .build();
        Ok(Self {
            client: Client::builder(TokioExecutor::new()).build(connector),
            runtime,
            failing: AtomicBool::new(false),
        })
    }

    fn log_status_change(&self, failure: Option<String>) {
        let failed = self.failing.swap(failure.is_some(), Ordering::Relaxed);
        match failure {
            Some(why) if !failed => warn!("cannot send traces to the collector: {why}"),
            None if failed => info!("the collector accepts traces again"),
            _ => {}
        }
    }
}

fn read_ca_file(file: &Path) -> Result<RootCertStore, ConnectorError> {
    let bad = |why: String| ConnectorError::CaFile {
        file: file.display().to_string(),
        why,
    };
    let mut roots = RootCertStore::empty();
    let found = CertificateDer::pem_file_iter(file).map_err(|e| bad(e.to_string()))?;
    for certificate in found {
        let certificate = certificate.map_err(|e| bad(e.to_string()))?;
        roots.add(certificate).map_err(|e| bad(e.to_string()))?;
    }
    if roots.is_empty() {
        return Err(bad("it contains no certificate".to_owned()));
    }
    Ok(roots)
}

async fn send(client: HyperClient, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
    let response = client.request(request.map(Full::new)).await?;
    let (head, body) = response.into_parts();
    let body = Limited::new(body, RESPONSE_LEN_MAX).collect().await?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

/// Formats an error with its whole source chain, because the outermost error alone has little detail.
fn error_chain(error: &HttpError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text = format!("{text}: {inner}");
        source = inner.source();
    }
    text
}

#[async_trait]
impl HttpClient for Sender {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        // The batch exporter calls this from a thread without a Tokio runtime, so spawn the request on `self.runtime`.
        let client = self.client.clone();
        let sent = self.runtime.spawn(async move {
            tokio::time::timeout(REQUEST_TIMEOUT, send(client, request)).await
        });
        let answer: Result<Response<Bytes>, HttpError> = match sent.await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()).into()),
            Err(e) => Err(e.into()),
        };
        self.log_status_change(match &answer {
            Ok(answer) if answer.status().is_success() => None,
            Ok(answer) => Some(format!("it answered {}", answer.status())),
            Err(e) => Some(error_chain(e)),
        });
        answer
    }
}
