//! A kind cluster for the demo, on machines where Docker runs. It needs no root.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Layout;
use crate::progress::Progress;
use crate::shell;

/// Path of the kind cluster's kubeconfig. The demo creates the file empty before the cluster, as proof that it owns the
/// cluster. kind fills the file once the cluster is complete.
pub fn kubeconfig(layout: &Layout) -> PathBuf {
    layout.state().with_extension("kind")
}

/// Whether kind is installed and Docker answers.
pub fn is_available() -> bool {
    shell::find("kind").is_some() && shell::call("docker", &["info"]).is_ok()
}

/// Creates the demo's kind cluster with one worker in each zone, unless it exists. Replaces a half-created cluster.
///
/// # Errors
/// Fails if kind fails, or has a cluster of this name that the demo did not create.
pub fn ensure(progress: &Progress, layout: &Layout) -> Result<()> {
    let name = layout.name();
    let exists = shell::call("kind", &["get", "clusters"])?
        .lines()
        .any(|line| line == name);
    if let Ok(file) = fs::metadata(kubeconfig(layout)) {
        if exists && file.len() > 0 {
            return Ok(());
        }
        progress.say("the demo's kind cluster is incomplete or gone");
        delete(progress, layout)?;
    } else {
        ensure!(
            !exists,
            "kind has a cluster {name} that the demo does not own; to use it, set KUBECONFIG, \
             or remove it with `kind delete cluster --name {name}`"
        );
    }
    create(progress, layout)
}

fn create(progress: &Progress, layout: &Layout) -> Result<()> {
    progress.say("creating a kind cluster");
    let workers = layout.nodes().into_iter().map(|node| {
        json!({ "role": "worker", "labels": { "topology.kubernetes.io/zone": node.zone() } })
    });
    let mut nodes = vec![json!({ "role": "control-plane" })];
    nodes.extend(workers);
    let cluster =
        json!({ "kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "nodes": nodes });
    let config = tempfile::NamedTempFile::new()?;
    fs::write(&config, cluster.to_string())?;
    fs::create_dir_all(layout.state().parent().context("no cache directory")?)?;
    fs::write(kubeconfig(layout), "")?;
    let mut command = kind("create", layout);
    command
        .args(["--wait", "5m", "--config"])
        .arg(config.path());
    // Inherit the terminal, so that the user sees kind's progress.
    let status = command.status().context("cannot start kind")?;
    ensure!(
        status.success(),
        "kind could not create the cluster: {status}"
    );
    Ok(())
}

/// Deletes the kind cluster and its kubeconfig.
///
/// # Errors
/// Fails if kind fails.
pub fn delete(progress: &Progress, layout: &Layout) -> Result<()> {
    progress.say("deleting the kind cluster");
    shell::run(&mut kind("delete", layout))?;
    Ok(fs::remove_file(kubeconfig(layout))?)
}

fn kind(verb: &str, layout: &Layout) -> Command {
    let mut command = Command::new("kind");
    command.args([verb, "cluster", "--name", layout.name(), "--kubeconfig"]);
    command.arg(kubeconfig(layout));
    command
}
