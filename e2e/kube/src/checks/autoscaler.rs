//! Tests `examples/autoscaler.yaml`: the cluster's HorizontalPodAutoscaler scales the observers with their CPU usage.

mod pod_metrics;

use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use super::context::is_terminating;
use super::observers::zones;
use super::validation::set;
use super::{CheckContext, READY_LIMIT};
use crate::repository_file;
use crate::zke::{condition, role, text_at};

/// Each observer's CPU request in this check. The example's target of 70% is then 35 millicores.
const CPU_REQUEST: &str = "50m";

/// Pairs of the observers' total CPU usage in millicores and the number of observers that the autoscaler should then request.
const STEPS: [(usize, usize); 2] = [(270, 8), (120, 6)];

pub(super) fn observers_follow_cpu_usage(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        return Ok("SKIPPED: the simulated metrics API could replace a real one".to_owned());
    }
    pod_metrics::with_api(context.zke.kubectl, || {
        context
            .named("orders")
            .in_namespace("autoscaler", |context| {
                let zke = &context.zke;
                for object in example(context)? {
                    zke.kubectl.apply(zke.namespace, &object)?;
                }
                let mut observers = wait_scaled(context, 6)?;
                let mut durations = Vec::new();
                for (millicores, replicas) in STEPS {
                    let began = Instant::now();
                    pod_metrics::publish(zke, &observers, millicores)?;
                    observers = wait_scaled(context, replicas)?;
                    let took = began.elapsed().as_secs_f32();
                    durations.push(format!(
                        "{replicas} observers for {millicores}m in {took:.0} s"
                    ));
                }
                let object = zke.get()?;
                let voters = object.pointer("/spec/voters/replicas");
                ensure!(
                    voters == Some(&json!(3)),
                    "the voters changed to {voters:?}"
                );
                Ok(durations.join(", "))
            })
    })
}

/// Returns the example's objects with this cluster's zones, small requests, and no delay before scaling down.
fn example(context: &CheckContext<'_>) -> Result<[Value; 2]> {
    let text = std::fs::read_to_string(repository_file("examples/autoscaler.yaml"))?;
    let objects: Vec<Value> = serde_saphyr::from_multiple(&text)?;
    let objects = <[Value; 2]>::try_from(objects);
    let [mut ensemble, mut autoscaler] =
        objects.map_err(|found| anyhow!("the example has {} objects", found.len()))?;
    for (index, zone) in zones(context)?.into_keys().enumerate() {
        let field = format!("/spec/observers/zones/{index}/name");
        set(&mut ensemble, &field, json!(zone))?;
    }
    let requests = json!({ "cpu": CPU_REQUEST, "memory": "64Mi" });
    set(
        &mut ensemble,
        "/spec/observers/resources/requests",
        requests,
    )?;
    let behavior = json!({ "scaleDown": { "stabilizationWindowSeconds": 0 } });
    set(&mut autoscaler, "/spec/behavior", behavior)?;
    Ok([ensemble, autoscaler])
}

/// Waits until the autoscaler has asked for `replicas` observers and all of them serve. Returns their pods.
fn wait_scaled(context: &CheckContext<'_>, replicas: usize) -> Result<Vec<Value>> {
    let zke = &context.zke;
    let what = format!("the autoscaler to ask for {replicas} observers");
    context.progress.wait(&what, READY_LIMIT, || {
        let object = zke.get()?;
        let wanted = object.pointer("/spec/observers/replicas");
        let wanted = wanted.context("spec.observers.replicas has no default")?;
        if *wanted == json!(replicas) {
            return Ok(PollResult::Done(()));
        }
        let autoscaler = zke.kubectl.get(zke.namespace, &["hpa", zke.name])?;
        let active = condition(&autoscaler, "ScalingActive").unwrap_or(&Value::Null);
        let message = text_at(active, "/message");
        Ok(PollResult::Waiting(format!("{wanted}: {message}")))
    })?;
    context.wait_healthy(3 + replicas)?;
    let mut pods = zke.pods()?;
    pods.retain(|pod| role(pod) == Some("observer") && !is_terminating(pod));
    Ok(pods)
}
