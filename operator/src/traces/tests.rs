//! Tests the spans that a reconcile exports to a trace collector.

use std::net::IpAddr;
use std::time::Duration;

use hyper::{Request, Response, StatusCode};
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use kube::client::Body;
use quorate_tracing_setup::testing::{Span, TestCollector};
use tower::{BoxError, service_fn};

use super::*;
use crate::members::{HttpMembers, Members as _};

/// Returns a client for a mock API server that has one pod, and fails requests for any other pod.
fn client() -> Client {
    let server = service_fn(|request: Request<Body>| async move {
        let mut response = Response::new(Body::from(
            br#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"here"}}"#.to_vec(),
        ));
        if !request.uri().path().ends_with("/here") {
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        }
        Ok::<_, BoxError>(response)
    });
    Client::new(server, "shop")
}

async fn reported(fails: bool) -> Vec<Span> {
    let taker = TestCollector::start().await.unwrap();
    let at = format!("http://{}", taker.address()).parse().unwrap();
    let collector = Collector::new(at, None).unwrap();
    let traces = ReconcileTraces::start(Some(&collector), "operator-0", Handle::current()).unwrap();
    let client = client();
    // API calls outside a reconcile are not traced.
    assert!(traces.client(&client).is_none());
    let members = TracedMembers::new(HttpMembers, traces.clone());
    let reconcile = async {
        let client = traces.client(&client).unwrap();
        let pods: Api<Pod> = Api::default_namespaced(client);
        let pod = pods.get(if fails { "gone" } else { "here" }).await;
        // No server listens at this address, so the call fails.
        let silent: IpAddr = "127.0.0.255".parse().unwrap();
        assert!(members.fetch_status(silent).await.is_err());
        pod.map(drop)
    };
    let outcome = traces.reconcile("shop", "orders", reconcile).await;
    assert_eq!(outcome.is_err(), fails);
    traces.shutdown().await;
    taker
        .wait_until(Duration::from_secs(10), |spans| spans.len() >= 3)
        .await
        .unwrap()
}

fn named<'a>(spans: &'a [Span], name: &str) -> &'a Span {
    let found: Vec<&Span> = spans.iter().filter(|span| span.name == name).collect();
    assert_eq!(found.len(), 1, "{name}: {spans:?}");
    found[0]
}

#[tokio::test]
async fn reconcile_span_has_a_child_span_for_each_call() {
    let spans = reported(false).await;
    let whole = named(&spans, "reconcile");
    assert_eq!(whole.attributes["k8s.namespace.name"], "shop");
    assert_eq!(whole.attributes["quorate.ensemble"], "orders");
    assert_eq!(whole.resource["service.name"], "quorate-operator");
    assert_eq!((whole.kind, whole.status), (1, 0));
    let call = named(&spans, "get-pods");
    assert_eq!((&call.parent, &call.trace), (&whole.id, &whole.trace));
    assert_eq!(call.attributes["http.response.status_code"], "200");
    assert_eq!(call.attributes["k8s.object.name"], "here");
    assert_eq!((call.kind, call.status), (3, 0));
    let asked = named(&spans, "ask-server");
    assert_eq!((&asked.parent, asked.status), (&whole.id, 2));
    assert_eq!(asked.attributes["server.address"], "127.0.0.255");
    assert_eq!(spans.len(), 3);
}

#[tokio::test]
async fn failed_call_sets_error_status_on_its_span_and_the_reconcile_span() {
    let spans = reported(true).await;
    assert_eq!(named(&spans, "reconcile").status, 2);
    let call = named(&spans, "get-pods");
    assert_eq!(call.status, 2);
    assert_eq!(call.attributes["http.response.status_code"], "500");
}
