//! Tests that the servers and the operator export traces to a collector outside the pods.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::Client;
use quorate_tracing_setup::testing::{Span, TestCollector};
use serde_json::json;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::spec_changes::under_load;
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT, manifest};
use crate::install::{CHART, again, values};
use crate::zke::pod_name;
use crate::{connect, repository_file};

/// Timeout for spans from all components to arrive. Spans are exported every few seconds.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(60);

/// Configures a trace collector for the servers and the operator, and waits for spans from each of them.
pub(super) fn traces_come(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let runtime = Runtime::new()?;
    // The collector listens on node 1, in whose network namespace the checks run.
    let here = context.layout.node(1)?.address();
    let collector = TestCollector::start_on(here.parse()?);
    let collector = runtime.block_on(collector)?;
    let endpoint = format!("http://{}", collector.address());
    let place = TempDir::new()?;
    let file = place.path().join("values.json");
    std::fs::write(&file, values(kubectl)?.to_string())?;
    let chart = repository_file(CHART);

    let mut traced = manifest();
    let config = json!({ "quorate.traces.endpoint": endpoint, "quorate.traces.ratio": "1" });
    set(&mut traced, "/spec/config", config)?;
    kubectl.apply(context.zke.namespace, &traced)?;
    let endpoint = json!({ "traces": { "endpoint": endpoint } });
    again(kubectl, &chart, &file, &endpoint)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let mut spans = Vec::new();
    let figures = under_load(context, "/traces", || {
        let wanted = wanted(context)?;
        request_from_each_server(context)?;
        let come = collector.wait_until(ARRIVAL_LIMIT, |spans| wanted.is_subset(&reported(spans)));
        let come = runtime.block_on(come).map_err(|spans| reported(&spans));
        spans = come.map_err(|reported| anyhow!("{reported:?} came, not {wanted:?}"))?;
        Ok(())
    })?;

    again(kubectl, &chart, &file, &json!({}))?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let children = spans.iter().filter(|span| !span.parent.is_empty()).count();
    ensure!(children > 0, "no span is a part of another");
    Ok(format!(
        "{} spans, {children} of them parts of others, from {:?}; {figures}",
        spans.len(),
        reported(&spans)
    ))
}

/// Sends a request to every server. A server traces only its own clients' requests, and the writers may all be connected
/// elsewhere.
fn request_from_each_server(context: &CheckContext<'_>) -> Result<()> {
    for pod in context.zke.pods()? {
        let mut client = Client::connect(connect::pod(&pod, CLIENT_PORT)?, ARRIVAL_LIMIT)?;
        client.children("/")?;
        client.close()?;
    }
    Ok(())
}

/// Returns the expected sources of spans: `POD in ZONE` for each server, and `reconcile` for the operator.
fn wanted(context: &CheckContext<'_>) -> Result<BTreeSet<String>> {
    let object = context.zke.get()?;
    let members = object.pointer("/status/members").and_then(|m| m.as_array());
    let zone_of = |pod: &str| {
        let member = members?.iter().find(|member| member["pod"] == *pod)?;
        Some(member.get("zone")?.as_str()?.to_owned())
    };
    let mut wanted = BTreeSet::from(["reconcile".to_owned()]);
    for pod in context.zke.pods()? {
        let name = pod_name(&pod);
        let zone = zone_of(&name).with_context(|| format!("{name} has no zone in the status"))?;
        wanted.insert(format!("{name} in {zone}"));
    }
    Ok(wanted)
}

/// Returns the sources of `spans`: `POD in ZONE` for a server, and otherwise the span's name.
fn reported(spans: &[Span]) -> BTreeSet<String> {
    let who = |span: &Span| {
        let of = |key: &str| span.resource.get(key);
        match (of("k8s.pod.name"), of("cloud.availability_zone")) {
            (Some(pod), Some(zone)) => format!("{pod} in {zone}"),
            _ => span.name.clone(),
        }
    };
    spans.iter().map(who).collect()
}
