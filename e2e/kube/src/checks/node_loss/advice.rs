//! Tests that the commands in the `Degraded` condition heal an ensemble whose node is lost together with a volume.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result};
use quorate_testkit::cluster::node_outage::NodeOutage;
use quorate_testkit::peers::client::flags;
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use super::{ensure_own_cluster, victim};
use crate::checks::faults::check_writes_on_all_pods;
use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::zke::{condition, is_true, node_name, pod_name, text_at};

/// Fails the node of a voter with a zonal volume, and runs the commands in the `Degraded` message. The voter must return on
/// another node with all data while the failed node is still down.
pub(in crate::checks) fn replaces_a_zonal_volume(context: &CheckContext<'_>) -> Result<String> {
    ensure_own_cluster(context)?;
    let summary = context.in_namespace("advice", |context| {
        let zke = &context.zke;
        let mut manifest = manifest();
        set(
            &mut manifest,
            "/spec/voters/storage/storageClassName",
            json!("zonal"),
        )?;
        context.apply_ready(&manifest)?;
        let mut client = connect::client(context.service()?)?;
        let path = client.create("/kept", b"data", flags::PERSISTENT)?;
        client.close()?;
        let (node, pods) = (victim(context, false)?, zke.pods()?);
        let pod = pods.iter().find(|pod| node_name(pod) == node.name);
        let pod = pod_name(pod.context("no voter on the node")?);

        let began = Instant::now();
        let outage = NodeOutage::new(context.layout, &node)?;
        zke.run(&[
            "wait",
            "node",
            &node.name,
            "--for=condition=Ready=Unknown",
            "--timeout=2m",
        ])?;
        // Simulate the eviction that Kubernetes would start after five minutes. The dead node's kubelet never confirms the
        // deletion.
        zke.run(&["delete", "pod", &pod, "--grace-period=1", "--wait=false"])?;
        context.wait_condition("Ready", "False")?;
        let commands = follow_advice(context)?;
        let took = began.elapsed().as_secs_f32();
        check_writes_on_all_pods(context, &BTreeMap::from([(path, b"data".to_vec())]))?;
        outage.comes_back()?;
        Ok(format!(
            "ready {took:.0} s after the loss, by: {}",
            commands.join("; ")
        ))
    })?;
    // The failed node also ran a pod of the ensemble that all checks share, so wait until that ensemble has recovered.
    context.wait_healthy(3)?;
    Ok(summary)
}

/// Runs the deletions that `Degraded` advises until the ensemble is ready, and returns them.
fn follow_advice(context: &CheckContext<'_>) -> Result<Vec<String>> {
    let mut followed = Vec::new();
    context.progress.wait("the advice", READY_LIMIT * 2, || {
        let object = context.zke.get()?;
        if is_true(&object, "Ready") {
            return Ok(PollResult::Done(()));
        }
        let degraded = condition(&object, "Degraded").unwrap_or(&Value::Null);
        let message = text_at(degraded, "/message");
        for mut words in deletions(message) {
            // Run each advised command only once. The status may still advise it afterwards, and a repeat would delete the
            // recreated object.
            let command = format!("kubectl {}", words.join(" "));
            if !followed.contains(&command) {
                context.progress.say(&command);
                // kubectl's own wait can miss that a StatefulSet has recreated a pod, and then never ends.
                words.push("--wait=false");
                context.zke.kubectl.run(&words)?;
                followed.push(command);
            }
        }
        Ok(PollResult::Waiting(message.to_owned()))
    })?;
    Ok(followed)
}

/// Extracts the arguments of each `kubectl delete KIND NAME.. -n NAMESPACE [--OPTION..]` in a sentence.
fn deletions(message: &str) -> Vec<Vec<&str>> {
    let mut commands = Vec::new();
    for rest in message.split("kubectl delete ").skip(1) {
        let mut words = vec!["delete"];
        for token in rest.split_whitespace() {
            let has_namespace = words.iter().rev().skip(1).any(|word| *word == "-n");
            if has_namespace && !token.starts_with("--") {
                break;
            }
            let word = token.trim_end_matches(['.', ',', ';', ':', ')', '`']);
            words.push(word);
            if word != token {
                break;
            }
        }
        commands.push(words);
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_end_at_punctuation_or_at_the_first_word_after_the_options() {
        let message = "run kubectl delete pvc data-a log-a -n shop --wait=false and then \
                       kubectl delete pod a -n shop. --force is not needed";
        let found: Vec<String> = deletions(message)
            .iter()
            .map(|words| words.join(" "))
            .collect();
        let expected = [
            "delete pvc data-a log-a -n shop --wait=false",
            "delete pod a -n shop",
        ];
        assert_eq!(found, expected);
    }
}
