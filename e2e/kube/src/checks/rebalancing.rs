//! Tests `spec.rebalance` and `kubectl quorate rebalance` with Java and kazoo clients, of which a tenth hold locks.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::client_program::{Program, now_ms};
use quorate_testkit::peers::{admin, programs};
use quorate_testkit::progress::PollResult;
use serde_json::json;

use super::observers::{scale, zones};
use super::plugin::plugin;
use super::{ADMIN_PORT, CLIENT_PORT, CheckContext, manifest};
use crate::connect;
use crate::zke::role;

/// Number of clients of each of the two libraries.
const CLIENTS: u16 = 150;

/// Timeout for the client connections to be spread evenly over the servers.
const EVEN_LIMIT: Duration = Duration::from_secs(120);

pub(super) fn clients_are_spread(context: &CheckContext<'_>) -> Result<String> {
    let zone = zones(context)?.into_keys().next().context("no zone")?;
    context.in_namespace("rebalance", |context| {
        let mut wanted = manifest();
        let spec = json!({
            "voters": {"replicas": 3, "storage": {"size": "1Gi"}},
            "observers": {"replicas": 2, "zones": [{"name": zone}]},
            "rebalance": {},
            // All clients share one IP address, so disable the per-address connection limit.
            "config": {"maxClientCnxns": "0"},
        });
        super::validation::set(&mut wanted, "/spec", spec)?;
        context.apply_ready(&wanted)?;
        context.wait_healthy(5)?;
        let voters = after_rolling_restart(context).context("after a rolling restart")?;
        let observers = after_scaling(context, &zone).context("after scaling")?;
        Ok(format!("{voters}\n      {observers}"))
    })
}

fn after_rolling_restart(context: &CheckContext<'_>) -> Result<String> {
    let crowd = start_crowd(context, "client")?;
    context.replacing("pods", || plugin(context, &["restart", context.zke.name]))?;
    context.wait_healthy(5)?;
    let restarted_ms = now_ms();
    let figures = wait_for_operator(context, "voter", "client")?;
    finish(crowd, restarted_ms..u64::MAX)?;
    Ok(format!("rolling restart: {figures}"))
}

fn after_scaling(context: &CheckContext<'_>, zone: &str) -> Result<String> {
    let service = format!("observer-{zone}");
    let crowd = start_crowd(context, &service)?;
    scale(context, 3)?;
    context.wait_healthy(6)?;
    let automatic = wait_for_operator(context, "observer", &service)?;

    context.zke.patch(&json!({"rebalance": null}))?;
    scale(context, 4)?;
    context.wait_healthy(7)?;
    let before = connections(context, "observer")?;
    let preview = plugin(context, &["rebalance", context.zke.name, "--dry-run"])?;
    ensure!(
        preview.contains("ABOUT TO CLOSE") && !is_even(&connections(context, "observer")?),
        "{preview}"
    );
    let printed = plugin(context, &["rebalance", context.zke.name, "--yes"])?;
    let after = connections(context, "observer")?;
    ensure!(is_even(&after), "{after:?}: {printed}");

    // Removing an observer also disconnects its lock holders, so from here on only session expiry counts as a failure.
    let removed_ms = now_ms();
    scale(context, 3)?;
    context.wait_objects("pods", |pods| pods.len() == 6)?;
    wait_even(context, "observer")?;
    finish(crowd, 0..removed_ms)?;
    Ok(format!(
        "third observer: {automatic}\n      fourth observer, by the plugin: {before:?} to {after:?}"
    ))
}

fn start_crowd(context: &CheckContext<'_>, service: &str) -> Result<Vec<Program>> {
    let (zke, service) = (&context.zke, format!("{}-{service}", context.zke.name));
    let address = connect::service(zke.kubectl, zke.namespace, &service, CLIENT_PORT)?;
    connect::client(address)?.close()?;
    Program::start(programs::crowds()?, &address.to_string(), CLIENTS.into())
}

/// Checks that no session has expired, and that no lock holder was disconnected in the period `protected_ms`.
fn finish(crowd: Vec<Program>, protected_ms: std::ops::Range<u64>) -> Result<()> {
    crowd.into_iter().try_for_each(|program| {
        let report = program.finish(|report| {
            let lost = report
                .losses()
                .filter(|(at_ms, _)| protected_ms.contains(at_ms))
                .count();
            ensure!(lost == 0, "{lost} lock holders were disconnected");
            ensure!(report.operations > 0, "no write succeeded");
            Ok(())
        });
        report.map(drop)
    })
}

/// Waits until the connections are balanced and the operator has emitted its `Rebalanced` Event. Returns a summary of the counts.
fn wait_for_operator(context: &CheckContext<'_>, wanted: &str, service: &str) -> Result<String> {
    let (before, began) = (connections(context, wanted)?, Instant::now());
    ensure!(
        !is_even(&before),
        "the connections are even already: {before:?}"
    );
    wait_even(context, wanted)?;
    let took = began.elapsed().as_secs();
    let ended = format!(
        "behind {}-{service}; the connections are even",
        context.zke.name
    );
    context
        .progress
        .wait("the operator's Event", EVEN_LIMIT, || {
            let events =
                context
                    .zke
                    .run(&["get", "events", "--field-selector=reason=Rebalanced"])?;
            Ok(if events.contains(&ended) {
                PollResult::Done(())
            } else {
                PollResult::Waiting(events)
            })
        })?;
    let after = wait_even(context, wanted)?;
    Ok(format!(
        "{before:?} within 20 % after {took} s, {after:?} at the end"
    ))
}

fn wait_even(context: &CheckContext<'_>, wanted: &str) -> Result<Vec<u64>> {
    context.progress.wait("even connections", EVEN_LIMIT, || {
        let counts = connections(context, wanted)?;
        let is_done = counts.iter().sum::<u64>() >= u64::from(2 * CLIENTS) && is_even(&counts);
        Ok(if is_done {
            PollResult::Done(counts)
        } else {
            PollResult::Waiting(format!("{counts:?}"))
        })
    })
}

/// Returns the number of connections of each server with the role `wanted`.
fn connections(context: &CheckContext<'_>, wanted: &str) -> Result<Vec<u64>> {
    let pods = context.zke.pods()?;
    let of_role = pods.iter().filter(|pod| role(pod) == Some(wanted));
    of_role
        .map(|pod| Ok(admin::status(connect::pod(pod, ADMIN_PORT)?)?.connections))
        .collect()
}

/// Whether each count is within 20 % of the mean.
fn is_even(counts: &[u64]) -> bool {
    let (total, servers) = (counts.iter().sum::<u64>(), counts.len() as u64);
    counts
        .iter()
        .all(|count| (count * servers).abs_diff(total) * 5 <= total)
}
