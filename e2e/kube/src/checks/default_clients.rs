//! Tests that clients with default settings keep their locks, and stay in their zone.

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::programs;
use serde_json::{Value, json};

use super::context::with_cleanup;
use super::node_loss::ensure_own_cluster;
use super::observers::{ZONE_LABEL, with_observers, zones};
use super::placement::restore_zone_labels;
use super::plugin::plugin;
use super::sessions::{kill_node, lose_node};
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, manifest, published, reset_ensemble, tls};
use crate::connect;
use crate::idle_holders::IdleHolders;
use crate::zke::{node_name, pod_name, text_at};

/// Number of connections whose zone is counted.
const CONNECTIONS: usize = 100;

/// Checks that Curator keeps its locks with TLS and through a listener. Curator can resolve only the names in its connect string
/// here, so the check fails if it switches to the addresses in `/zookeeper/config`.
pub(super) fn curator_with_tls_and_a_listener(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let summary = context.in_namespace("curator", |context| {
        let (zke, mut wanted) = (&context.zke, manifest());
        let listeners = json!([{ "name": "edge", "type": "ClusterIP" }]);
        set(&mut wanted, "/spec/listeners", listeners)?;
        set(&mut wanted, "/spec/tls", json!({ "client": { "mode": "Allow" } }))?;
        context.apply_ready(&wanted)?;
        let restart = || {
            context.replacing("pods", || plugin(context, &["restart", zke.name]))?;
            context.wait_healthy(3)
        };

        let files = tempfile::tempdir()?;
        let (hosts, ca) = (files.path().join("hosts"), files.path().join("ca.pem"));
        let string = text_at(&zke.get()?, "/status/tlsConnectString").to_owned();
        let mut lines = vec!["127.0.0.1 localhost".to_owned()];
        for (host, port) in published::parse(&string)? {
            lines.push(format!("{} {host}", published::resolve(zke, host, port)?.ip()));
        }
        std::fs::write(&hosts, lines.join("\n"))?;
        std::fs::write(&ca, tls::authorities(zke)?)?;
        let options = format!(
            "-Djdk.net.hosts.file={} -Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location={} \
             -Dzookeeper.ssl.trustStore.type=PEM -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            hosts.display(),
            ca.display()
        );
        let mut curator = programs::curator_holding()?;
        curator.env("JDK_JAVA_OPTIONS", options);
        let holders = IdleHolders::start_programs(vec![("Curator", curator)], &string, context.service()?)?;
        let ((), with_tls) = holders.during(|_| {
            restart()?;
            kill_node(context)?;
            context.wait_healthy(3)
        })?;

        // Next, test an additional client Service from `spec.listeners`. Its single address need not survive a node failure, so it
        // gets only a rolling restart. First wait until the previous clients' locks are released.
        context.progress.wait("the end of the locks", super::READY_LIMIT, || {
            IdleHolders::poll_released(context.service()?)
        })?;
        let listener = format!("{}-listener-edge", zke.name);
        let address = connect::service(zke.kubectl, zke.namespace, &listener, CLIENT_PORT)?;
        let curator = vec![("Curator", programs::curator_holding()?)];
        let holders = IdleHolders::start_programs(curator, &address.to_string(), context.service()?)?;
        let ((), listening) = holders.during(|_| restart())?;
        Ok(format!("{with_tls} clients with TLS and {listening} of a listener kept their locks"))
    })?;
    // The failed node also ran a pod of the ensemble that all checks share, so wait until that ensemble has recovered.
    context.wait_healthy(3)?;
    Ok(summary)
}

/// For each other node in turn, labels that node and the clients' node as one zone, and then fails the other node. Connections must
/// stay in that zone, and no lock may be lost.
pub(super) fn zone_of_two_nodes_keeps_its_clients(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let (zones, nodes) = (zones(context)?, context.layout.nodes());
    let (own, others) = nodes.split_first().context("no node")?;
    // Like Oracle Cloud's zone names, this name is not a valid DNS label.
    let zone = "UK-LONDON-1-AD-1";
    let mut summaries = Vec::new();
    for partner in others {
        let label = format!("{ZONE_LABEL}={zone}");
        let in_zone = [own.name.as_str(), partner.name.as_str()];
        let outcome = context.in_namespace("locality", |context| {
            (context.zke).run(&[
                "label",
                "node",
                &own.name,
                &partner.name,
                &label,
                "--overwrite",
            ])?;
            let mut wanted = with_observers(&[(zone.to_owned(), String::new())].into(), 2)?;
            // All clients share one IP address, so disable the per-address connection limit.
            set(
                &mut wanted,
                "/spec/config",
                json!({ "maxClientCnxns": "0" }),
            )?;
            context.apply_ready(&wanted)?;
            context.wait_healthy(5)?;
            published::wait_serving(context)?;
            let local = count_local_connections(context, &in_zone)?;
            ensure!(
                local == CONNECTIONS,
                "only {local} connections stay in the zone"
            );
            let addresses = published::addresses(&context.zke)?;
            let holders = IdleHolders::start(context.progress, &addresses, context.service()?)?;
            let ((), count) = holders.during(|_| {
                lose_node(context, partner)?;
                context.wait_healthy(5)
            })?;
            let node = &partner.name;
            Ok(format!(
                "{local} of {CONNECTIONS} connections local, {count} locks kept without {node}"
            ))
        });
        summaries.push(with_cleanup(
            outcome,
            restore_zone_labels(&context.zke, &zones),
        )?);
    }
    reset_ensemble(context)?;
    Ok(summaries.join("; "))
}

/// Connects to the published addresses in turn, and returns how many of the sessions were created by servers on `nodes`.
fn count_local_connections(context: &CheckContext<'_>, nodes: &[&str]) -> Result<usize> {
    let (object, pods) = (context.zke.get()?, context.zke.pods()?);
    let members = object.pointer("/status/members").and_then(Value::as_array);
    let remote = pods.iter().filter(|pod| !nodes.contains(&node_name(pod)));
    // Observers are pinned to the zone, so the pods outside it are voters, whose server ids are in `status.members`.
    let remote_ids: Vec<Option<i64>> = (remote.map(pod_name))
        .map(|pod| {
            let member = members?
                .iter()
                .find(|member| text_at(member, "/pod") == pod)?;
            member.get("serverId")?.as_i64()
        })
        .collect();
    ensure!(
        !remote_ids.is_empty() && !remote_ids.contains(&None),
        "the servers outside the zone are {remote_ids:?}"
    );
    let addresses = published::addresses(&context.zke)?;
    let mut local = 0;
    for address in addresses.iter().cycle().take(CONNECTIONS) {
        let client = connect::client(*address)?;
        // A session id begins with the id of the server that created it.
        local += usize::from(!remote_ids.contains(&Some(client.session_id().0 >> 56)));
        client.close()?;
    }
    Ok(local)
}
