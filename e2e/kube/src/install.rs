//! Installs the operator with Helm, as the README describes.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::progress::{PollResult, Progress};
use quorate_testkit::shell;
use quorate_testkit::tools::clients;
use serde_json::Value;

use super::images::Images;
use super::{Kubectl, OPERATOR_NAMESPACE, repository_file};

/// Path of the operator's chart, relative to the repository root.
pub(super) const CHART: &str = "charts/quorate-operator";

/// Timeout for the operator to become available.
const LIMIT: Duration = Duration::from_secs(120);

/// Helm flags that wait until the release's resources are ready.
const WAIT: [&str; 3] = ["--wait", "--timeout", "3m"];

/// A Helm value that lowers the operator's CPU request to the weight of servers without a request. The nodes share one saturated
/// machine, where the chart's default would give a busy operator ten times the CPU time of all servers on its node.
const MINIMUM_CPU_REQUEST: &str = "resources.requests.cpu=1m";

/// Installs or upgrades the operator, waits until it is available, and runs `helm test`.
pub(super) fn operator(progress: &Progress, kubectl: &Kubectl, images: &Images) -> Result<()> {
    progress.say("installing the operator with Helm");
    kubectl.ensure_namespace(OPERATOR_NAMESPACE)?;
    let chart = repository_file(CHART);
    helm(kubectl, |command| {
        command
            .args(["upgrade", "--install", "quorate"])
            .arg(&chart)
            .args(["--namespace", OPERATOR_NAMESPACE])
            .args(["--set-string", MINIMUM_CPU_REQUEST])
            .args(["--set-string", &set("image", &images.operator)])
            .args(["--set-string", &set("serverImage", &images.server)]);
    })?;
    progress.wait("the operator", LIMIT, || {
        let list = kubectl.get(OPERATOR_NAMESPACE, &["deployments"])?;
        let status = list.pointer("/items/0/status");
        let number = |name: &str| {
            status
                .and_then(|s| s.get(name))
                .and_then(Value::as_u64)
                .unwrap_or(0)
        };
        let ready = number("availableReplicas") > 0
            && number("updatedReplicas") == number("replicas")
            && number("observedGeneration")
                == list
                    .pointer("/items/0/metadata/generation")
                    .and_then(Value::as_u64)
                    .unwrap_or(0);
        Ok(if ready {
            PollResult::Done(())
        } else {
            PollResult::Waiting("not available yet".to_owned())
        })
    })?;
    test(kubectl)
}

/// Formats an image reference as the Helm assignments `VALUE.repository=..,VALUE.tag=..`.
fn set(value: &str, reference: &str) -> String {
    let (repository, tag) = reference.rsplit_once(':').unwrap_or((reference, ""));
    format!("{value}.repository={repository},{value}.tag={tag}")
}

/// The values of the installed release, which name the images that are on the cluster.
pub(super) fn values(kubectl: &Kubectl) -> Result<Value> {
    let text = helm(kubectl, |command| {
        command.args([
            "get",
            "values",
            "quorate",
            "--namespace",
            OPERATOR_NAMESPACE,
        ]);
        command.args(["--output", "json"]);
    })?;
    serde_json::from_str(&text).context("helm printed no JSON")
}

/// Installs or upgrades the operator from `chart` with the values in `file` plus the overrides in `others`, and waits until it is
/// ready. The previous release's values are discarded.
pub(super) fn again(kubectl: &Kubectl, chart: &Path, file: &Path, others: &Value) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["upgrade", "--install", "quorate"]).arg(chart);
        command.args(["--namespace", OPERATOR_NAMESPACE, "--reset-values"]);
        command.args(["--take-ownership", "--values"]).arg(file);
        for (name, value) in others.as_object().into_iter().flatten() {
            command.args(["--set-json", &format!("{name}={value}")]);
        }
        command.args(WAIT);
    })?;
    Ok(())
}

/// Installs a further release, with one operator on `node` that watches only its own namespace. The release has the name
/// of the namespace.
pub(super) fn scoped(kubectl: &Kubectl, namespace: &str, node: &str) -> Result<()> {
    let images = tempfile::NamedTempFile::new()?;
    std::fs::write(&images, values(kubectl)?.to_string())?;
    let selector = format!(r#"nodeSelector={{"kubernetes.io/hostname":"{node}"}}"#);
    let chart = repository_file(CHART);
    helm(kubectl, |command| {
        command.args(["install", namespace]).arg(chart);
        command.args(["--namespace", namespace, "--values"]);
        command.arg(images.path()).args(["--set-json", &selector]);
        command.args(["--set", &format!("watchNamespaces={{{namespace}}}")]);
        command.args(["--set", "replicas=1,crds.install=false"]);
        command.args([
            "--set",
            "rbac.aggregate=false,migrationPolicy.enabled=false",
        ]);
    })?;
    Ok(())
}

/// Removes the release that [`scoped`] has installed, if there is one.
pub(super) fn remove_scoped(kubectl: &Kubectl, namespace: &str) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["uninstall", namespace, "--ignore-not-found"]);
        command.args(["--namespace", namespace]);
    })?;
    Ok(())
}

/// Upgrades the operator to `chart` with the flag of the manual, and waits until it is ready.
pub(super) fn upgrade(kubectl: &Kubectl, chart: &Path) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["upgrade", "quorate"]).arg(chart);
        command.args([
            "--namespace",
            OPERATOR_NAMESPACE,
            "--reset-then-reuse-values",
        ]);
        command.args(WAIT);
    })?;
    Ok(())
}

/// Upgrades to the current chart with the manual's command, and sets both images.
pub(super) fn upgrade_images(kubectl: &Kubectl, operator: &str, server: &str) -> Result<()> {
    helm(kubectl, |command| {
        command
            .args(["upgrade", "quorate"])
            .arg(repository_file(CHART));
        command.args([
            "--namespace",
            OPERATOR_NAMESPACE,
            "--reset-then-reuse-values",
        ]);
        command.args(["--set-string", &set("image", operator)]);
        command.args(["--set-string", &set("serverImage", server)]);
    })?;
    Ok(())
}

/// The revision of the installed release.
pub(super) fn revision(kubectl: &Kubectl) -> Result<u64> {
    let text = helm(kubectl, |command| {
        command.args([
            "status",
            "quorate",
            "--namespace",
            OPERATOR_NAMESPACE,
            "--output=json",
        ]);
    })?;
    let status: Value = serde_json::from_str(&text).context("helm printed no JSON")?;
    status
        .get("version")
        .and_then(Value::as_u64)
        .context("no revision")
}

/// Rolls the release back with the manual's command.
pub(super) fn roll_back(kubectl: &Kubectl, revision: u64) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["rollback", "quorate", &revision.to_string()]);
        command.args(["--namespace", OPERATOR_NAMESPACE]);
    })?;
    Ok(())
}

/// Waits until the operator's previous pods have stopped.
pub(super) fn wait_for_old_operators(progress: &Progress, kubectl: &Kubectl) -> Result<()> {
    let rollout = ["rollout", "status", "deployment", "--timeout=3m"];
    kubectl.run(&[&rollout[..], &["--namespace", OPERATOR_NAMESPACE]].concat())?;
    progress.wait("the previous operators", LIMIT, || {
        let pods = kubectl.get(OPERATOR_NAMESPACE, &["pods"])?.to_string();
        Ok(match pods.contains("deletionTimestamp") {
            true => PollResult::Waiting("still stopping".to_owned()),
            false => PollResult::Done(()),
        })
    })
}

/// Runs `helm test` on the operator's release.
pub(super) fn test(kubectl: &Kubectl) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["test", "quorate", "--namespace", OPERATOR_NAMESPACE]);
    })?;
    Ok(())
}

/// Uninstalls the operator. The objects that it created remain, because the ensembles own them.
pub(super) fn remove(kubectl: &Kubectl) -> Result<()> {
    helm(kubectl, |command| {
        command.args(["uninstall", "quorate", "--ignore-not-found", "--wait"]);
        command.args(["--namespace", OPERATOR_NAMESPACE]);
    })?;
    Ok(())
}

/// Runs Helm with these arguments, and returns what it printed.
pub(super) fn helm(kubectl: &Kubectl, arguments: impl FnOnce(&mut Command)) -> Result<String> {
    let program = clients::helm(&Progress::default())?;
    let mut command = Command::new(program);
    arguments(&mut command);
    command
        .arg("--kubeconfig")
        .arg::<&Path>(kubectl.kubeconfig());
    shell::run(&mut command)
}
