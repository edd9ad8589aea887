//! An in-process mock of the Kubernetes API server for tests, backed by a closure from request to response.

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// A mock response: a JSON object, or an HTTP error code.
pub(crate) type MockResponse = Result<Value, u16>;

/// Builds a Kubernetes list response that contains `items`.
pub(crate) fn list(items: Vec<Value>) -> MockResponse {
    Ok(json!({ "metadata": {}, "items": items }))
}

/// Returns a `Cluster` in namespace `shop` whose requests are handled by `answer(method, path)`.
pub(crate) fn cluster(
    answer: impl Fn(&str, &str) -> MockResponse + Send + Sync + 'static,
) -> Cluster {
    let service = tower::service_fn(move |request: Request<Body>| {
        let answer = answer(request.method().as_str(), request.uri().path());
        async move {
            let (code, body) = match answer {
                Ok(object) => (200, object),
                Err(code) => (code, error_status(code)),
            };
            let body = Full::new(Bytes::from(body.to_string()));
            Response::builder().status(code).body(body)
        }
    });
    Cluster {
        client: Client::new(service, "shop"),
        namespace: "shop".to_owned(),
    }
}

fn error_status(code: u16) -> Value {
    let reason = if code == 404 { "NotFound" } else { "Forbidden" };
    json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure",
        "message": "no", "reason": reason, "code": code,
    })
}
