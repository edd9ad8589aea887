//! Tests `kubectl quorate` on a running ensemble: status while a pod is down, leadership transfer to a chosen server
//! without losing sessions, events, and writing and reading a znode through a port forward.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::dns;
use quorate_testkit::peers::{Client, Process, ports, wait_for};
use quorate_testkit::plain_http;
use quorate_testkit::shell;
use serde_json::Value;

use super::faults::{delete_by_force, wait_replaced};
use super::{CheckContext, READY_LIMIT};
use crate::binary;
use crate::zke::{pod_name, uids};

/// Session timeout, also used as the reply timeout.
const SESSION: Duration = Duration::from_secs(20);

/// Timeout for the plugin to show a force-deleted pod as unavailable.
const AWAY_LIMIT: Duration = Duration::from_secs(20);

/// Timeout for the cluster's DNS cache to drop the old address of a restarted pod.
const DNS_LIMIT: Duration = Duration::from_secs(dns::TTL_SECONDS + 15);

/// Runs the plugin on the ensemble's namespace.
pub(super) fn plugin(context: &CheckContext<'_>, words: &[&str]) -> Result<String> {
    let mut command = Command::new(binary("QUORATE_PLUGIN_BIN")?);
    command
        .arg("--kubeconfig")
        .arg(context.zke.kubectl.kubeconfig())
        .args(["--namespace", context.zke.namespace])
        .args(words);
    shell::run(&mut command)
}

/// Transfers the leadership to the voter `to`, and returns the plugin's output. The leader refuses a restarted voter whose name
/// still resolves to its old address, so that refusal alone is retried.
pub(super) fn transfer_to(context: &CheckContext<'_>, to: &str) -> Result<String> {
    wait_for(
        "a quorum to reach the successor",
        DNS_LIMIT,
        || match plugin(context, &["transfer", context.zke.name, "--to", to]) {
            Err(error) if format!("{error:#}").contains("resolve to an old address") => Err(error),
            outcome => Ok(outcome),
        },
    )?
}

/// Runs the kubectl plugin with `words`, and checks that it fails with a message that contains `says`.
pub(super) fn refused(context: &CheckContext<'_>, words: &[&str], says: &str) -> Result<()> {
    match plugin(context, words) {
        Ok(printed) => bail!("{words:?} was done: {printed}"),
        Err(error) => {
            let text = format!("{error:#}");
            ensure!(
                text.contains(says),
                "{words:?} does not say {says:?}: {text}"
            );
            Ok(())
        }
    }
}

/// Runs the plugin's `status`, `transfer`, `events` and `zk` commands, and checks their output and error messages.
pub(super) fn plugin_does_what_it_says(context: &CheckContext<'_>) -> Result<String> {
    let name = context.zke.name;
    let leader = context.zke.leader_pod()?;
    let away = check_status_shows_outage(context, &leader)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    check_transfer(context, &away)?;
    events_are_in_order(context, &away)?;
    let created = plugin(
        context,
        &["zk", name, "--", "create", "/by-plugin", "hello"],
    )?;
    ensure!(created.contains("Created /by-plugin"), "{created}");
    let read = plugin(context, &["zk", name, "--", "get", "/by-plugin"])?;
    ensure!(read.trim() == "hello", "{read}");
    refused(
        context,
        &["zk", name, "--", "get", "/no-such"],
        "Node does not exist",
    )?;
    refused(
        context,
        &["status", "nobody"],
        &format!("existing ones: {name}"),
    )?;
    refused(
        context,
        &["transfer", name, "--to", "9"],
        "is not a voter of",
    )?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    Ok(format!(
        "{leader} led and {away} was away, {away} leads then, and {} sessions stayed; a node was created \
         and read",
        context.zke.pods()?.len()
    ))
}

/// Force-deletes a follower's pod, and polls until `status` shows its role as `away`. Returns the pod's name.
fn check_status_shows_outage(context: &CheckContext<'_>, leader: &str) -> Result<String> {
    let found = context.zke.pods()?;
    let pods: Vec<String> = found.iter().map(pod_name).collect();
    let away = pods.iter().find(|pod| *pod != leader);
    let away = away.context("a follower")?.clone();
    delete_by_force(
        context.zke.kubectl,
        context.zke.namespace,
        std::slice::from_ref(&away),
    )?;
    wait_for("the plugin to show who is away", AWAY_LIMIT, || {
        let document = plugin(context, &["status", context.zke.name, "--output", "json"])?;
        let shown: Value = serde_json::from_str(&document)?;
        let member = |pod: &str| {
            let members = shown.pointer("/ensembles/0/members")?.as_array()?;
            members
                .iter()
                .find(|member| member.get("pod") == Some(&Value::from(pod)))
        };
        let role = |pod: &str| member(pod)?.get("role")?.as_str();
        let seen = (role(leader), role(&away));
        ensure!(
            seen == (Some("leader"), Some("away")),
            "{leader} is {:?} and {away} {:?}",
            seen.0,
            seen.1
        );
        Ok(())
    })?;
    let drawn = plugin(context, &["status", context.zke.name])?;
    ensure!(
        drawn.contains(&format!("{leader} leads, epoch ")),
        "{drawn}"
    );
    for pod in &pods {
        ensure!(drawn.contains(&format!("─ {pod} ")), "no {pod} in {drawn}");
    }
    // Wait for the new pod itself. The plugin notices the outage before the operator does, so `Ready` may still be stale.
    wait_replaced(context, std::slice::from_ref(&away), &uids(&found))?;
    Ok(away)
}

/// Checks that mutating admin routes return 401 through a port-forward, which connects from the pod's loopback address as a
/// service mesh sidecar would.
fn check_loopback_needs_login(context: &CheckContext<'_>, pod: &str) -> Result<()> {
    let port = ports::free()?;
    let mut command = context.zke.kubectl.command(&[
        "port-forward",
        "--namespace",
        context.zke.namespace,
        pod,
        &format!("{port}:8080"),
    ]);
    let log = tempfile::NamedTempFile::new()?;
    let mut proxy = Process::start(&mut command, log.path())?;
    let routes = [
        "log/level",
        "leader/transfer",
        "bootstrap",
        "migration",
        "reconfig",
        "restore",
    ]
    .map(|route| format!("POST /v1/{route}"));
    for route in routes
        .iter()
        .map(String::as_str)
        .chain(["POST /commands/restore", "GET /commands/stat_reset"])
    {
        let answer = wait_for("the proxy", SESSION, || {
            plain_http::send(([127, 0, 0, 1], port).into(), route, SESSION)
        })?;
        ensure!(answer.status == 401, "{route}: {answer}");
    }
    proxy.kill()
}

/// Transfers the leadership to the pod `to`, and checks that a session on each server survives.
fn check_transfer(context: &CheckContext<'_>, to: &str) -> Result<()> {
    let open = |(_, client, _): (String, _, _)| Client::connect(client, SESSION);
    let mut held = context
        .pods()?
        .into_iter()
        .map(open)
        .collect::<Result<Vec<_>, _>>()?;
    check_loopback_needs_login(context, to)?;
    let said = transfer_to(context, to)?;
    ensure!(
        said.contains(&format!("leadership transferred to {to}")),
        "{said}"
    );
    for client in &mut held {
        client
            .sync()
            .context("a session was lost during the leadership transfer")?;
    }
    for client in held {
        client.close()?;
    }
    let drawn = plugin(context, &["status", context.zke.name])?;
    ensure!(drawn.contains(&format!("{to} leads, epoch ")), "{drawn}");
    Ok(())
}

/// Checks that the plugin's `events` output is in chronological order, and includes the restart of `pod`.
fn events_are_in_order(context: &CheckContext<'_>, pod: &str) -> Result<()> {
    let events = plugin(context, &["events", context.zke.name])?;
    let times: Vec<&str> = events
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    ensure!(times.is_sorted(), "not in order:\n{events}");
    let started = events
        .lines()
        .any(|line| line.contains(pod) && line.contains("Started"));
    ensure!(
        started,
        "{pod} was started, and no event says so:\n{events}"
    );
    Ok(())
}
