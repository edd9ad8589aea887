//! Exports traces to a collector with OTLP over HTTP. Nothing in this module runs unless a collector is configured.
//!
//! `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` set the service name and further resource attributes, and
//! `OTEL_EXPORTER_OTLP_HEADERS` adds headers to the export requests
//! (<https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>).

mod endpoint;
mod http;
mod ratio;

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{
    ExporterBuildError, SpanExporter, WithExportConfig as _, WithHttpConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{Sampler as SdkSampler, SdkTracer, SdkTracerProvider};
use thiserror::Error;
use tokio::runtime::Handle;
use tracing::{info, warn};

pub use self::endpoint::{Collector, CollectorConfigError, Endpoint, ParseEndpointError};
pub use self::http::ConnectorError;
use self::http::Sender;
pub use self::ratio::{ParseRatioError, Ratio, Sampler};

/// The environment variable that overrides the service name in traces.
const SERVICE_NAME: &str = "OTEL_SERVICE_NAME";

/// Maximum time to wait at shutdown for the remaining spans to be exported.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why the trace exporter could not be started.
#[derive(Debug, Error)]
pub enum TracesError {
    /// The HTTP client for the collector could not be set up.
    #[error("{0}")]
    Connector(#[from] ConnectorError),
    /// The OTLP exporter's configuration is invalid.
    #[error("{0}")]
    Exporter(#[from] ExporterBuildError),
}

/// The process's OpenTelemetry tracer and its batching exporter.
#[derive(Debug, Clone)]
pub struct Traces {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Traces {
    /// Starts exporting spans to `collector`, with the HTTP requests running on `runtime`. `service` is the service
    /// name unless the environment overrides it, and `attributes` are resource attributes.
    ///
    /// # Errors
    /// Fails if the CA certificates cannot be read or the exporter's configuration in the environment is invalid.
    pub fn start(
        collector: &Collector,
        service: &'static str,
        attributes: Vec<KeyValue>,
        runtime: Handle,
    ) -> Result<Self, TracesError> {
        let authority = collector.ca_file().map(std::path::PathBuf::as_path);
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(Sender::new(authority, runtime)?)
            .with_endpoint(collector.endpoint().uri())
            .build()?;
        let name = std::env::var(SERVICE_NAME)
            .ok()
            .filter(|name| !name.is_empty());
        let resource = Resource::builder_empty()
            .with_attributes(attributes)
            .with_service_name(service)
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
            .build();
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            // Callers make the sampling decision before they start a span, so export every span.
            .with_sampler(SdkSampler::AlwaysOn)
            .with_resource(resource)
            .build();
        info!("sending traces to {}", collector.endpoint());
        let tracer = provider.tracer(service);
        Ok(Self { provider, tracer })
    }

    /// Returns the tracer with which to start spans.
    #[must_use]
    pub fn tracer(&self) -> &SdkTracer {
        &self.tracer
    }

    /// Flushes the remaining spans and stops the exporter. Waits at most two seconds for the collector.
    pub async fn shutdown(self) {
        let ended = tokio::task::spawn_blocking(move || {
            self.provider.shutdown_with_timeout(SHUTDOWN_TIMEOUT)
        });
        match ended.await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => warn!("the last traces were lost: {e}"),
            Err(e) => warn!("the last traces were lost: {e}"),
        }
    }
}

#[cfg(test)]
mod tests;
