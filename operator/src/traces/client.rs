//! Creates a trace span for each API server request of a reconcile.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context as Task, Poll};

use hyper::{Request, Response};
use kube::Client;
use kube::client::Body;
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry::{Context, KeyValue};
use tower::{BoxError, Service};

use super::{ReconcileTraces, end_span};
use crate::calls::ApiCall;

/// Wraps the shared Kubernetes client for one reconcile, adding a span around each request.
///
/// kube's client runs requests on a separate task, which lacks the caller's trace context. Each reconcile therefore
/// gets its own wrapper that carries the context.
#[derive(Clone)]
pub(super) struct TracedClient {
    pub(super) inner: Client,
    pub(super) traces: ReconcileTraces,
    pub(super) reconcile: Context,
}

impl Service<Request<Body>> for TracedClient {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Task<'_>) -> Poll<Result<(), BoxError>> {
        // Always ready: the inner client buffers requests itself.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let span = ApiCall::from_request(&request).and_then(|target| {
            let attributes = span_attributes(&target);
            self.traces
                .start_call_span(&self.reconcile, target.call_name(), attributes)
        });
        let client = self.inner.clone();
        Box::pin(async move {
            let answer = client.send(request).await.map_err(BoxError::from);
            let Some(span) = span else { return answer };
            match &answer {
                Ok(answer) => {
                    let status = answer.status();
                    let code = i64::from(status.as_u16());
                    let code = KeyValue::new("http.response.status_code", code);
                    span.span().set_attribute(code);
                    // Only 5xx marks the span as failed: the caller may well expect a 404 or 409.
                    end_span(&span, status.is_server_error().then_some(status.as_str()));
                }
                Err(error) => end_span(&span, Some(error.as_ref())),
            }
            answer
        })
    }
}

fn span_attributes(target: &ApiCall) -> Vec<KeyValue> {
    let name = target.name.clone();
    name.map(|name| KeyValue::new("k8s.object.name", name))
        .into_iter()
        .collect()
}
