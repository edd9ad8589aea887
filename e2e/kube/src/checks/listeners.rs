//! Tests `spec.listeners`: the additional client Services are created, route to the servers, appear in the status, and
//! are deleted again.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Client, wait_for};
use serde_json::{Value, json};

use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::zke::{pod_name, uids};

/// Timeout for a listener to be created or removed.
const LIMIT: Duration = Duration::from_secs(60);

/// Session timeout of the test clients.
const SESSION: Duration = Duration::from_secs(10);

/// A fake load balancer address from the documentation range TEST-NET-1.
const LOAD_BALANCER_IP: &str = "192.0.2.7";

/// Adds and removes a NodePort listener and a LoadBalancer listener. The check itself acts as the load balancer controller.
pub(super) fn listeners_come_and_go(context: &CheckContext<'_>) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = uids(&context.zke.pods()?);
    let mut wanted = manifest();
    let listeners = json!([
        { "name": "node", "type": "NodePort", "servers": "All" },
        {
            "name": "edge", "type": "LoadBalancer", "sourceRanges": ["10.0.0.0/8"],
            "annotations": { "example.com/scheme": "internal" },
        },
    ]);
    set(&mut wanted, "/spec/listeners", listeners)?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    let (node, edge) = (service(context, "node"), service(context, "edge"));
    let port = wait_for("the port of the nodes", LIMIT, || {
        let endpoint = endpoint(context, &node)?;
        let port = endpoint.get("plainNodePort").and_then(Value::as_u64);
        port.with_context(|| endpoint.to_string())
    })?;
    read_by_every_node(context, u16::try_from(port)?)?;
    assign_ingress_address(context, &edge)?;
    let connect = wait_for("the address of the load balancer", LIMIT, || {
        let endpoint = endpoint(context, &edge)?;
        let connect = endpoint.get("plain").and_then(Value::as_str);
        connect
            .map(str::to_owned)
            .with_context(|| endpoint.to_string())
    })?;
    ensure!(connect == format!("{LOAD_BALANCER_IP}:2181"), "{connect}");
    context
        .zke
        .kubectl
        .apply(context.zke.namespace, &manifest())?;
    context.wait_objects("services", |services| {
        let names: Vec<String> = services.iter().map(pod_name).collect();
        !names.contains(&node) && !names.contains(&edge)
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    ensure!(uids(&context.zke.pods()?) == before, "pods were restarted");
    Ok(format!(
        "a client read through port {port} of each node, the status reported {connect}, no pod was restarted"
    ))
}

fn service(context: &CheckContext<'_>, listener: &str) -> String {
    format!("{}-listener-{listener}", context.zke.name)
}

/// Returns the entry for `service` in `status.endpoints`, or null if there is none yet.
fn endpoint(context: &CheckContext<'_>, service: &str) -> Result<Value> {
    let object = context.zke.get()?;
    let all = object
        .pointer("/status/endpoints")
        .and_then(Value::as_array);
    let found = all.into_iter().flatten();
    let mut found = found.filter(|one| one.get("service").and_then(Value::as_str) == Some(service));
    Ok(found.next().cloned().unwrap_or_default())
}

/// Connects and reads through the NodePort `port` on each node that runs a server.
fn read_by_every_node(context: &CheckContext<'_>, port: u16) -> Result<()> {
    for pod in context.zke.pods()? {
        let node = pod.pointer("/status/hostIP").and_then(Value::as_str);
        let node: IpAddr = node.context("a pod without a node")?.parse()?;
        let mut client = wait_for("a port of a node", LIMIT, || {
            Ok(Client::connect(SocketAddr::new(node, port), SESSION)?)
        })?;
        client.sync()?;
        client.get("/", false)?;
        client.close()?;
    }
    Ok(())
}

/// Writes an ingress address into the status of `service`, as a load balancer controller would.
fn assign_ingress_address(context: &CheckContext<'_>, service: &str) -> Result<()> {
    let status =
        json!({ "status": { "loadBalancer": { "ingress": [{ "ip": LOAD_BALANCER_IP }] } } });
    let status = status.to_string();
    let namespace = context.zke.namespace;
    let words = ["patch", "service", service, "--namespace", namespace];
    let patch = [
        "--subresource",
        "status",
        "--type",
        "merge",
        "--patch",
        &status,
    ];
    context
        .zke
        .kubectl
        .run(&[words.as_slice(), &patch].concat())?;
    Ok(())
}
