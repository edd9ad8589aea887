//! The HTTP side of the fake API server: a tower service that injects faults and passes requests to the cluster.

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
use serde_json::Value;
use tower::retry::RetryLayer;
use tower::{BoxError, Layer, Service};

use super::api_faults::RequestOutcome;
use super::requests::{Reply, failure};
use super::{NAMESPACE, World, tap};
use crate::calls::ApiCall;
use crate::failpoints::{FailpointLayer, Failpoints};

/// Time for which a watch request stays open. It never yields an event, so the caller has to poll.
const WATCH: Duration = Duration::from_millis(10);

/// A tower service that connects one operator's Kubernetes client to the fake API server.
#[derive(Clone)]
struct FakeApiService {
    /// The world of each namespace. The first one has all other objects.
    worlds: Vec<World>,
    caller: String,
}

/// Builds a client for the fake API server. As in the real operator, the failpoint layer wraps the retry layer.
pub(crate) fn client(world: &World, caller: &str, failpoints: &Failpoints) -> Client {
    fleet_client(std::slice::from_ref(world), caller, failpoints)
}

/// Builds a client for an API server that has the namespaces of all `worlds`.
pub(crate) fn fleet_client(worlds: &[World], caller: &str, failpoints: &Failpoints) -> Client {
    let way = FakeApiService {
        worlds: worlds.to_vec(),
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
            tap::before_call(&target.call_name()).await;
            let reply = way.answer(&target, writes, &query, body)?;
            Ok(response(reply, metadata_only))
        })
    }
}

impl FakeApiService {
    fn answer(
        &self,
        target: &ApiCall,
        writes: bool,
        query: &str,
        body: Value,
    ) -> Result<Reply, BoxError> {
        if target.verb == "list" && target.namespace.is_none() && self.worlds.len() > 1 {
            let lists =
                (self.worlds.iter()).map(|world| world.cluster().store.list(&target.resource));
            return Ok(Reply::List(lists.flatten().collect()));
        }
        let mut worlds = self.worlds.iter();
        let world =
            worlds.find(|world| Some(&world.cluster().namespace) == target.namespace.as_ref());
        world.unwrap_or(&self.worlds[0]).with(|cluster, zab| {
            let fate = cluster
                .api_faults
                .as_mut()
                .map(|faults| faults.fate(writes));
            let fate = fate.unwrap_or(RequestOutcome::Answered);
            if fate != RequestOutcome::Answered && writes {
                zab.journal
                    .record(format!("{}: {}: {fate:?}", self.caller, target.call_name()));
            }
            let execute = || cluster.serve(zab, &self.caller, target, query, body);
            match fate {
                RequestOutcome::Answered => Ok(execute()),
                RequestOutcome::Refused(code) => Ok(Reply::Status(failure(code))),
                RequestOutcome::DoneAndRefused(code) => {
                    execute();
                    Ok(Reply::Status(failure(code)))
                }
                RequestOutcome::Cut => Err("connection reset".into()),
                RequestOutcome::DoneAndCut => {
                    execute();
                    Err("connection reset".into())
                }
            }
        })
    }
}

fn response(reply: Reply, metadata_only: bool) -> Response<Full<Bytes>> {
    let (code, body) = match reply {
        Reply::Object(object) => (200, object.json(metadata_only).to_owned()),
        Reply::List(objects) => {
            let items: Vec<&str> = objects
                .iter()
                .map(|object| object.json(metadata_only))
                .collect();
            let items = items.join(",");
            (
                200,
                format!(r#"{{"metadata":{{"resourceVersion":"1"}},"items":[{items}]}}"#),
            )
        }
        Reply::Status(status) => (status["code"].as_u64().unwrap(), status.to_string()),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = StatusCode::from_u16(u16::try_from(code).unwrap()).unwrap();
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        // Let the client retry at once, because its backoff would sleep in real time, not virtual time.
        response.headers_mut().insert(RETRY_AFTER, 0.into());
    }
    response
}
