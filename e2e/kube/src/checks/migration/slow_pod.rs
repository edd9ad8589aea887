//! Kills the old leader while a vote is being migrated, and keeps its pod unschedulable until the new voter becomes
//! unready. There are no writes, so the server with the highest id wins the next election, and the old server must
//! resolve that server's name.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use crate::checks::plugin::plugin;
use crate::checks::{CheckContext, READY_LIMIT};
use crate::old_ensemble::Origin;
use crate::zke::{condition, is_true};

fn wait_until(
    context: &CheckContext<'_>,
    what: &str,
    holds: impl Fn(&Value) -> Result<bool>,
) -> Result<Value> {
    context.progress.wait(what, READY_LIMIT, || {
        let object = context.zke.get()?;
        Ok(match holds(&object)? {
            true => PollResult::Done(object),
            false => PollResult::Waiting(
                condition(&object, "Progressing")
                    .map(Value::to_string)
                    .unwrap_or_default(),
            ),
        })
    })
}

pub(super) fn switch(context: &CheckContext<'_>, origin: Origin) -> Result<String> {
    let (kubectl, namespace, name) = (context.zke.kubectl, context.zke.namespace, context.zke.name);
    let run = |words: &[&str]| kubectl.run(&[words, &["--namespace", namespace]].concat());
    run(&[
        "annotate",
        "statefulset",
        origin.set(),
        &format!("quorate.dev/migrate-to={name}"),
    ])?;
    let stage = json!({"spec": {"migration": {"stage": "Switch"}}}).to_string();
    run(&["patch", "zke", name, "--type=merge", "--patch", &stage])?;
    let object = wait_until(context, "the second vote to move", |object| {
        Ok(object.pointer("/status/migration/moved/1").is_some())
    })?;
    let leader = object
        .pointer("/status/leader/pod")
        .and_then(Value::as_str)
        .context("no leader")?;
    let moved = object.pointer("/status/migration/moved").cloned();
    let nodes = |verb: &str| kubectl.run(&[verb, "--selector=kubernetes.io/hostname"]);
    nodes("cordon")?;
    let outage =
        run(&["delete", "pod", leader, "--grace-period=1", "--wait=false"]).and_then(|_| {
            wait_until(context, "an outage with unready voters", |object| {
                let degraded = condition(object, "Degraded").and_then(|c| c.get("reason"));
                let is_ready = |pod: &Value| is_true(pod, "Ready");
                Ok(degraded == Some(&json!("QuorumLost"))
                    && !context.zke.pods()?.iter().any(is_ready))
            })
        });
    nodes("uncordon")?;
    let degraded = condition(&outage?, "Degraded")
        .map(Value::to_string)
        .unwrap_or_default();
    ensure!(
        degraded.contains(leader),
        "Degraded does not name {leader}: {degraded}"
    );
    let began = Instant::now();
    wait_until(context, "a leader", |object| {
        Ok(is_true(object, "QuorumAvailable"))
    })?;
    let took = began.elapsed();
    plugin(context, &["migrate", name, "--yes", "--timeout-s", "300"])?;
    Ok(format!(
        "{leader} died with the votes {} moved; a leader {:.0} s after its pod could be scheduled",
        moved.unwrap_or_default(),
        took.as_secs_f32()
    ))
}
