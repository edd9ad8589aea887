//! Resolves the connect string that an ensemble publishes, and inspects the endpoints behind its addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::dns::CLUSTER_DOMAIN;
use quorate_testkit::progress::PollResult;
use serde_json::Value;

use super::plugin::plugin;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT};
use crate::connect;
use crate::zke::{Zke, node_name, pod_name, role, text_at};

/// Number of Services in the connect string among which the operator divides the nodes that run servers. An additional, fourth
/// Service routes to the servers of all of these Services except the first.
pub(super) const ADDRESSES: usize = 3;

/// A ready endpoint of one of the connect string's Services.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) service: String,
    pub(super) pod: String,
    pub(super) node: String,
    /// The zone whose clients kube-proxy routes to this endpoint. Empty without a hint.
    pub(super) hinted_zone: String,
}

/// Reads the connect string from the ensemble's ConfigMap.
fn connect_string(zke: &Zke<'_>) -> Result<String> {
    let name = format!("{}-connect", zke.name);
    let map = zke.kubectl.get(zke.namespace, &["configmap", &name])?;
    let found = map.pointer("/data/connect-string").and_then(Value::as_str);
    let found = found.with_context(|| format!("ConfigMap {name} has no connect string"))?;
    Ok(found.to_owned())
}

/// Checks that the status and the plugin show the same connect string as the ConfigMap.
pub(super) fn ensure_consistent(context: &CheckContext<'_>) -> Result<()> {
    let (wanted, object) = (connect_string(&context.zke)?, context.zke.get()?);
    let in_status = text_at(&object, "/status/connectString");
    ensure!(
        in_status == wanted,
        "the status has {in_status:?}, and the ConfigMap {wanted:?}"
    );
    let printed = plugin(context, &["status", context.zke.name])?;
    ensure!(
        printed.contains(&wanted),
        "the plugin does not show {wanted}: {printed}"
    );
    Ok(())
}

/// Resolves `host`, the DNS name of a Service beside the ensemble, through the API: the checks lack the cluster's DNS.
pub(super) fn resolve(zke: &Zke<'_>, host: &str, port: u16) -> Result<SocketAddr> {
    let domain = format!(".{}.svc.{CLUSTER_DOMAIN}", zke.namespace);
    let service = host.strip_suffix(&domain);
    let service = service.with_context(|| format!("{host} does not end in {domain}"))?;
    connect::service(zke.kubectl, zke.namespace, service, port)
}

/// Splits a connect string into hosts and ports, and drops its chroot.
pub(super) fn parse(connect_string: &str) -> Result<Vec<(&str, u16)>> {
    let servers = connect_string.split('/').next().unwrap_or_default();
    let mut parsed = Vec::new();
    for server in servers.split(',') {
        let parts = server.rsplit_once(':');
        let (host, port) = parts.with_context(|| format!("{server:?} has no port"))?;
        parsed.push((host, port.parse::<u16>()?));
    }
    Ok(parsed)
}

/// Returns the resolved addresses of the connect string, in its order.
pub(super) fn addresses(zke: &Zke<'_>) -> Result<Vec<SocketAddr>> {
    let connect_string = connect_string(zke)?;
    let (servers, object) = (parse(&connect_string)?, zke.get()?);
    let voters = object
        .pointer("/spec/voters/replicas")
        .and_then(Value::as_u64);
    let is_large = voters > Some(3) || object.pointer("/spec/observers").is_some();
    let count = if is_large { 2 } else { ADDRESSES };
    ensure!(
        servers.len() == count,
        "{connect_string} does not have {count} addresses"
    );
    let resolved = servers.iter().map(|(host, port)| resolve(zke, host, *port));
    resolved.collect()
}

/// Checks that `address` accepts a new session and completes a request through the leader.
pub(super) fn ensure_serves(address: SocketAddr) -> Result<()> {
    let mut client = connect::client(address).with_context(|| format!("at {address}"))?;
    client.sync()?;
    Ok(client.close()?)
}

/// Lists the ready endpoints of the connect string's Services.
pub(super) fn endpoints(zke: &Zke<'_>) -> Result<Vec<Endpoint>> {
    endpoints_of(zke, &format!("{}-connect-", zke.name))
}

/// Lists the ready endpoints of the ensemble's Services whose names start with `prefix`.
pub(super) fn endpoints_of(zke: &Zke<'_>, prefix: &str) -> Result<Vec<Endpoint>> {
    let mut found = Vec::new();
    for slice in zke.objects("endpointslices")? {
        let service = text_at(&slice, "/metadata/labels/kubernetes.io~1service-name");
        if !service.starts_with(prefix) {
            continue;
        }
        let all = slice.get("endpoints").and_then(Value::as_array);
        let ready = all
            .into_iter()
            .flatten()
            .filter(|endpoint| endpoint.pointer("/conditions/ready") == Some(&Value::Bool(true)));
        found.extend(ready.map(|endpoint| Endpoint {
            service: service.to_owned(),
            pod: text_at(endpoint, "/targetRef/name").to_owned(),
            node: text_at(endpoint, "/nodeName").to_owned(),
            hinted_zone: text_at(endpoint, "/hints/forZones/0/name").to_owned(),
        }));
    }
    Ok(found)
}

/// Waits until exactly `count` ready endpoints of the connect string satisfy `is_counted`.
pub(super) fn wait_endpoints(
    context: &CheckContext<'_>,
    what: &str,
    count: usize,
    is_counted: impl Fn(&Endpoint) -> bool,
) -> Result<()> {
    context.progress.wait(what, READY_LIMIT, || {
        let mut found = endpoints(&context.zke)?;
        found.retain(&is_counted);
        Ok(match found.len() == count {
            true => PollResult::Done(()),
            false => PollResult::Waiting(format!("{} instead of {count}", found.len())),
        })
    })
}

/// Waits until the operator has put each node's servers behind a Service of the connect string, and checks that those Services
/// accept clients.
pub(super) fn wait_serving(context: &CheckContext<'_>) -> Result<()> {
    let zke = &context.zke;
    let used = context
        .progress
        .wait("the connect string", READY_LIMIT, || {
            Ok(assigned_services(&zke.pods()?, &endpoints(zke)?))
        })?;
    connect_string(zke)?;
    for service in used {
        let address = connect::service(zke.kubectl, zke.namespace, &service, CLIENT_PORT)?;
        ensure_serves(address)?;
    }
    Ok(())
}

/// Returns the connect string's Services that have endpoints, once each node's servers are behind one of the first three, and as
/// many of those as possible are used. If all servers run on one node, they must be behind all Services instead.
fn assigned_services(pods: &[Value], endpoints: &[Endpoint]) -> PollResult<BTreeSet<String>> {
    let servers = pods.iter().filter(|pod| role(pod) != Some("backup"));
    let mut by_node = BTreeMap::<&str, BTreeSet<String>>::new();
    let (mut counts, mut combined) = (Vec::new(), BTreeSet::new());
    for pod in servers {
        let name = pod_name(pod);
        let own = endpoints.iter().filter(|endpoint| endpoint.pod == name);
        let own = own.map(|endpoint| endpoint.service.clone());
        let (fourth, own): (Vec<_>, Vec<_>) = own.partition(|service| service.ends_with("-3"));
        if fourth.is_empty() != own.iter().all(|service| service.ends_with("-0")) {
            return PollResult::Waiting(format!("{name} is behind {own:?} and {fourth:?}"));
        }
        combined.extend(fourth);
        counts.push(own.len());
        by_node.entry(node_name(pod)).or_default().extend(own);
    }
    let (per_node, in_total) = match by_node.len() {
        0 | 1 => (ADDRESSES, ADDRESSES),
        nodes => (1, nodes.min(ADDRESSES)),
    };
    counts.extend(by_node.values().map(BTreeSet::len));
    let used: BTreeSet<String> = by_node.values().flatten().cloned().collect();
    match used.len() == in_total && counts.iter().all(|count| *count == per_node) {
        true => PollResult::Done(&used | &combined),
        false => PollResult::Waiting(format!("{by_node:?}")),
    }
}
