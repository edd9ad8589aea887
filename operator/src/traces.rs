//! OpenTelemetry tracing: a span for each reconcile, with a child span for each outgoing call.
//!
//! `client` wraps requests to the API server and `servers` wraps requests to the servers. Calls for the watch caches,
//! the Lease and Events are not traced.

mod client;
mod servers;

use std::fmt::Display;

use kube::Client;
use opentelemetry::trace::{FutureExt as _, SpanKind, Status, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, KeyValue};
use quorate_tracing_setup::traces::{Collector, Traces, TracesError};
use tokio::runtime::Handle;

use client::TracedClient;
pub use servers::TracedMembers;

/// Default OpenTelemetry service name of the operator.
const SERVICE: &str = "quorate-operator";

/// Creates and exports the operator's trace spans. Does nothing if no collector is configured.
#[derive(Clone, Debug, Default)]
pub struct ReconcileTraces(Option<Traces>);

impl ReconcileTraces {
    /// Starts exporting traces to `collector`, or disables tracing if it is `None`.
    ///
    /// # Errors
    /// Fails if the collector's CA certificates cannot be read or the OpenTelemetry environment variables are invalid.
    pub fn start(
        collector: Option<&Collector>,
        pod_name: &str,
        runtime: Handle,
    ) -> Result<Self, TracesError> {
        let Some(collector) = collector else {
            return Ok(Self::default());
        };
        let attributes = vec![
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", pod_name.to_owned()),
            KeyValue::new("k8s.pod.name", pod_name.to_owned()),
        ];
        let traces = Traces::start(collector, SERVICE, attributes, runtime)?;
        Ok(Self(Some(traces)))
    }

    /// Runs `reconcile` in a new root span, and marks the span as failed on an error.
    ///
    /// # Errors
    /// Returns the error of `reconcile` unchanged.
    pub async fn reconcile<T, E: Display>(
        &self,
        namespace: &str,
        ensemble: &str,
        reconcile: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let Some(traces) = &self.0 else {
            return reconcile.await;
        };
        let attributes = vec![
            KeyValue::new("k8s.namespace.name", namespace.to_owned()),
            KeyValue::new("quorate.ensemble", ensemble.to_owned()),
        ];
        let builder = traces
            .tracer()
            .span_builder("reconcile")
            .with_kind(SpanKind::Internal)
            .with_attributes(attributes);
        let span = traces.tracer().build_with_context(builder, &Context::new());
        let within = Context::new().with_span(span);
        let result = reconcile.with_context(within.clone()).await;
        end_span(&within, result.as_ref().err());
        result
    }

    /// Wraps `client` so that its requests become child spans of the current reconcile. Returns `None` outside a
    /// reconcile or if tracing is off.
    pub fn client(&self, client: &Client) -> Option<Client> {
        let reconcile = self.current_reconcile()?;
        let namespace = client.default_namespace().to_owned();
        let traced = TracedClient {
            inner: client.clone(),
            traces: self.clone(),
            reconcile,
        };
        Some(Client::new(traced, namespace))
    }

    /// Returns the trace context of the reconcile running on this task, if tracing is on.
    fn current_reconcile(&self) -> Option<Context> {
        self.0.as_ref()?;
        Some(Context::current()).filter(Context::has_active_span)
    }

    /// Starts the span of an outgoing call as a child of the `reconcile` span.
    fn start_call_span(
        &self,
        reconcile: &Context,
        name: String,
        attributes: Vec<KeyValue>,
    ) -> Option<Context> {
        let traces = self.0.as_ref()?;
        let builder = traces
            .tracer()
            .span_builder(name)
            .with_kind(SpanKind::Client)
            .with_attributes(attributes);
        let span = traces.tracer().build_with_context(builder, reconcile);
        Some(reconcile.with_span(span))
    }

    /// Flushes pending spans and stops the exporter.
    pub async fn shutdown(self) {
        if let Some(traces) = self.0 {
            traces.shutdown().await;
        }
    }
}

/// Ends the span in `context`, marking it as failed if there is an error.
fn end_span<E: Display + ?Sized>(context: &Context, error: Option<&E>) {
    let span = context.span();
    if let Some(error) = error {
        span.set_status(Status::error(error.to_string()));
    }
    span.end();
}

#[cfg(test)]
mod tests;
