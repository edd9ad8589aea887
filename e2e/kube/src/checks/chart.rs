//! Tests the ensemble Helm chart: install, `helm test` and uninstall. A release with another name must then be able to
//! reuse the data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::wait_for;
use serde_json::Value;

use super::{CheckContext, READY_LIMIT};
use crate::install::helm;
use crate::zke::{Zke, pod_name};
use crate::{connect, repository_file};

/// A dedicated namespace for this check.
const NAMESPACE: &str = "quorate-e2e-chart";

/// Name of the release, and of the ensemble.
const RELEASE: &str = "by-chart";

/// Timeout for the objects of the uninstalled release to disappear.
const GONE_LIMIT: Duration = Duration::from_secs(60);

/// Installs, tests and uninstalls the ensemble chart with one voter, and reinstalls it under another release name.
pub(super) fn ensemble_by_helm(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    kubectl.ensure_namespace(NAMESPACE)?;
    let chart = repository_file("charts/quorate-ensemble");
    let install = |release: &str, more: &[&str]| {
        helm(kubectl, |command| {
            command
                .args(["install", release])
                .args(more)
                .arg(&chart)
                .args([
                    "--namespace",
                    NAMESPACE,
                    "--set",
                    "spec.voters.replicas=1,spec.voters.storage.size=1Gi",
                ]);
        })
    };
    let notes = install(RELEASE, &[])?;
    ensure!(notes.contains(&format!("helm test {RELEASE}")), "{notes}");
    let zke = Zke {
        kubectl,
        namespace: NAMESPACE,
        name: RELEASE,
    };
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let pod = kubectl.get(NAMESPACE, &["pod", &zke.leader_pod()?])?;
    let class = pod.pointer("/status/qosClass").and_then(Value::as_str);
    ensure!(class == Some("Burstable"), "the QoS class is {class:?}");
    let tested = helm(kubectl, |command| {
        command.args(["test", RELEASE, "--namespace", NAMESPACE, "--timeout", "3m"]);
    })?;
    ensure!(tested.contains("Succeeded"), "{tested}");
    let mut client = connect::client(zke.client_address()?)?;
    client.create("/kept", b"data", flags::PERSISTENT)?;
    client.close()?;
    helm(kubectl, |command| {
        command.args(["uninstall", RELEASE, "--namespace", NAMESPACE]);
    })?;
    wait_for("the ensemble to go", GONE_LIMIT, || {
        let left = zke.pods()?;
        let left: Vec<String> = left.iter().map(pod_name).collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    let volumes = kubectl.get(NAMESPACE, &["persistentvolumeclaims"])?;
    let volumes = volumes.pointer("/items").and_then(Value::as_array);
    let volumes = volumes.context("a list of volumes")?.len();
    ensure!(volumes == 1, "{volumes} volumes are there");
    install("renamed", &["--set", &format!("name={RELEASE}")])?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let (kept, _) = connect::client(zke.client_address()?)?.get("/kept", false)?;
    ensure!(kept.as_deref() == Some(b"data"), "/kept has {kept:?}");
    kubectl.run(&["delete", "namespace", NAMESPACE])?;
    Ok("written and read by helm test; a release of another name has the data".to_owned())
}
