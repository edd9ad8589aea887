//! Helpers that run Helm to render the charts without a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use quorate_testkit::tools::clients;

/// The path of a Helm chart in this repository.
pub(crate) fn chart(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts");
    root.join(name)
}

/// Returns a Helm command that cannot reach any cluster. Installs Helm if it is missing.
pub(crate) fn helm() -> Result<Command> {
    let mut command = Command::new(clients::helm(&Progress::default())?);
    command.env("KUBECONFIG", "/dev/null");
    Ok(command)
}

/// Renders the operator's chart with these Helm options, and returns each manifest.
pub(crate) fn manifests(options: &[&str]) -> Result<Vec<String>> {
    let mut command = helm()?;
    command.args(["template", "quorate-operator"]);
    command.arg(chart("quorate-operator"));
    command
        .args(["--namespace", "quorate-system"])
        .args(options);
    let text = shell::run(&mut command)?;
    Ok(text.split("\n---\n").map(str::to_owned).collect())
}
