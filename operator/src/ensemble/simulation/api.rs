//! The fake Kubernetes API server: a tower service that serves objects from a `Store`, and the simulated pods and
//! nodes.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::header::{ACCEPT, RETRY_AFTER};
use hyper::{Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use serde_json::{Value, json};
use tower::retry::RetryLayer;
use tower::{BoxError, Layer, Service};

use super::api_faults::RequestOutcome;
use super::store::ApiResponse;
use super::{NAMESPACE, World};
use crate::calls::ApiCall;
use crate::failpoints::{FailpointLayer, Failpoints};

/// Time for which a watch request stays open. It never yields an event, so the caller has to poll.
const WATCH: Duration = Duration::from_millis(10);

/// A tower service that connects one operator's Kubernetes client to the fake API server.
#[derive(Clone)]
struct FakeApiService {
    world: World,
    caller: String,
}

/// Builds a client for the fake API server. As in the real operator, the failpoint layer wraps the retry layer.
pub(super) fn client(world: &World, caller: &str, failpoints: &Failpoints) -> Client {
    let way = FakeApiService {
        world: world.clone(),
        caller: caller.to_owned(),
    };
    let retried = RetryLayer::new(RetryPolicy::server_retry()).layer(way);
    Client::new(FailpointLayer(failpoints.clone()).layer(retried), NAMESPACE)
}

impl Service<Request<Body>> for FakeApiService {
    type Response = Response<Full<Bytes>>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let way = self.clone();
        Box::pin(async move {
            let target = ApiCall::from_request(&request).ok_or("not of this API")?;
            let accept = request.headers().get(ACCEPT).cloned();
            let metadata_only =
                accept.is_some_and(|kinds| kinds.as_bytes().starts_with(b"application/json;as="));
            let writes = *request.method() != Method::GET;
            let query = request.uri().query().unwrap_or_default().to_owned();
            let body = request.into_body().collect().await?.to_bytes();
            let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
            if target.verb == "watch" {
                tokio::time::sleep(WATCH).await;
                return Ok(Response::new(Full::default()));
            }
            if let Some(answer) = way.judged(&target, &query, &body) {
                return Ok(answer);
            }
            way.answer(&target, writes, &query, body).map(|answer| {
                let answer = answer.map(|object| match metadata_only {
                    true => metadata_of(&object),
                    false => object,
                });
                response(answer)
            })
        })
    }
}

impl FakeApiService {
    /// Returns the response if admission control answers the request (a rejection or a dry run); `None` if the request
    /// should be executed.
    fn judged(&self, target: &ApiCall, query: &str, body: &Value) -> Option<Response<Full<Bytes>>> {
        let mut cluster = self.world.cluster();
        let cluster = &mut *cluster;
        let judged = cluster.laws.judge(&cluster.store, target, query, body)?;
        let (code, object) = match judged {
            Ok(object) => (200, object),
            Err(status) => (status["code"].as_u64().unwrap(), status),
        };
        if code != 200 {
            let call = target.call_name();
            cluster
                .witness
                .tell(format!("{}: {call}: {}", self.caller, object["message"]));
        }
        let mut response = Response::new(Full::from(object.to_string()));
        *response.status_mut() = StatusCode::from_u16(u16::try_from(code).unwrap()).unwrap();
        Some(response)
    }

    fn answer(
        &self,
        target: &ApiCall,
        writes: bool,
        query: &str,
        body: Value,
    ) -> Result<ApiResponse, BoxError> {
        let mut cluster = self.world.cluster();
        let fate = cluster.answers.as_mut().map(|answers| answers.fate(writes));
        let fate = fate.unwrap_or(RequestOutcome::Answered);
        if fate != RequestOutcome::Answered && writes {
            let call = target.call_name();
            cluster
                .witness
                .tell(format!("{}: {call}: {fate:?}", self.caller));
        }
        match fate {
            RequestOutcome::Refused(status) => return Ok(Err(status)),
            RequestOutcome::Cut => return Err("connection reset".into()),
            RequestOutcome::Answered
            | RequestOutcome::DoneAndRefused(_)
            | RequestOutcome::DoneAndCut => {}
        }
        let answer = cluster.asked(&self.caller, target, query, body);
        match fate {
            RequestOutcome::DoneAndRefused(status) => Ok(Err(status)),
            RequestOutcome::Cut | RequestOutcome::DoneAndCut => Err("connection reset".into()),
            RequestOutcome::Answered | RequestOutcome::Refused(_) => Ok(answer),
        }
    }
}

fn metadata_of(object: &Value) -> Value {
    json!({
        "apiVersion": "meta.k8s.io/v1",
        "kind": "PartialObjectMetadata",
        "metadata": object["metadata"],
    })
}

fn response(answer: ApiResponse) -> Response<Full<Bytes>> {
    let (status, object) = match answer {
        Ok(object) => (StatusCode::OK, object),
        Err(code) => {
            let status = StatusCode::from_u16(code).unwrap();
            let reason = match code {
                404 => "NotFound",
                409 => "Conflict",
                429 => "TooManyRequests",
                _ => "InternalError",
            };
            let object = json!({
                "apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Failure",
                "message": "made up", "reason": reason, "code": code, "details": {"name": "made-up"},
            });
            (status, object)
        }
    };
    let mut response = Response::new(Full::from(object.to_string()));
    *response.status_mut() = status;
    if status == StatusCode::TOO_MANY_REQUESTS {
        // Let the client retry at once, because its backoff would sleep in real time, not virtual time.
        response.headers_mut().insert(RETRY_AFTER, 0.into());
    }
    response
}
