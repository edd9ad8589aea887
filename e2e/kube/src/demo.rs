//! The demo: starts a cluster, the operator and an ensemble, writes and reads a znode, and prints commands to try next.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::{self, Layout, kind};
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;

use super::ownership::{self, CRD, Inventory, TENANT_CRD};
use super::zke::Zke;
use super::{
    Kubectl, OPERATOR_NAMESPACE, PreparedCluster, binary, install, prepare, repository_file,
};

const NAMESPACE: &str = "quorate-demo";
/// The ensemble name in examples/ensemble.yaml.
const ENSEMBLE: &str = "demo";
/// Timeout for the ensemble to become ready once the images are on the nodes.
const LIMIT: Duration = Duration::from_secs(180);

/// Starts the demo on the cluster of `KUBECONFIG`, or with kind where Docker runs, or else on a cluster of the harness.
///
/// # Errors
/// If a step fails. The error names the step.
pub fn up(progress: &Progress, layout: Layout) -> Result<()> {
    let (chosen, own_kind) = (kubeconfig(&layout), kind::kubeconfig(&layout));
    let has_no_cluster = chosen == layout.kubeconfig() && !chosen.exists();
    if chosen == own_kind || has_no_cluster && kind::is_available() {
        kind::ensure(progress, &layout)?;
    }
    let guard = |layout: &Layout| ownership::check_free_for_demo(layout, NAMESPACE);
    let PreparedCluster { kubectl, .. } = prepare(progress, layout, guard)?;
    kubectl.ensure_namespace(NAMESPACE)?;
    progress.say("applying examples/ensemble.yaml");
    let example = repository_file("examples/ensemble.yaml");
    let example = example
        .to_str()
        .context("the checkout's path is not UTF-8")?;
    kubectl.run(&["apply", "--namespace", NAMESPACE, "--filename", example])?;
    let zke = Zke {
        kubectl: &kubectl,
        namespace: NAMESPACE,
        name: ENSEMBLE,
    };
    zke.wait_ready(progress, LIMIT)?;
    let created = show(&kubectl, "zk demo -- create -s /hello- world")?;
    let path = created.split_whitespace().last().unwrap_or_default();
    show(&kubectl, &format!("zk demo -- sync {path}"))?;
    show(&kubectl, &format!("zk demo -- get {path}"))?;
    show(&kubectl, "status demo")?;
    println!(
        "\nThe ensemble is ready. Next:\n\n  \
         eval \"$(./run env)\"    # puts kubectl and its plugin on the PATH, and selects this cluster\n  \
         kubectl quorate -n {NAMESPACE} transfer demo\n  \
         kubectl quorate -n {NAMESPACE} restart demo --watch\n  \
         ./run demo-down        # removes what the demo created\n\n\
         docs/start/get-started.md continues from here."
    );
    Ok(())
}

/// Runs a command of the plugin, and prints it with its output.
fn show(kubectl: &Kubectl, words: &str) -> Result<String> {
    println!("\n$ kubectl quorate -n {NAMESPACE} {words}");
    let mut plugin = Command::new(binary("QUORATE_PLUGIN_BIN")?);
    plugin.env("KUBECONFIG", kubectl.kubeconfig());
    let output = shell::run(plugin.args(["-n", NAMESPACE]).args(words.split(' ')))?;
    print!("{output}");
    Ok(output)
}

/// Removes the demo from the cluster that `KUBECONFIG` names. If the demo is not installed there, deletes the demo's own
/// cluster instead.
///
/// # Errors
/// If a part of the demo cannot be removed. The error names that part.
pub fn down(progress: &Progress, layout: &Layout) -> Result<()> {
    if let Some(kubectl) = ownership::users_cluster(layout)? {
        let inventory = Inventory::read(&kubectl).context(
            "cannot look for the demo on the cluster that KUBECONFIG names; \
             unset KUBECONFIG to delete the demo's own cluster",
        )?;
        if inventory.owns_namespace(NAMESPACE) || inventory.owns_namespace(OPERATOR_NAMESPACE) {
            return uninstall(progress, &kubectl, &inventory);
        }
        progress.say("the cluster that KUBECONFIG names has no demo, and is not changed");
    }
    if kind::kubeconfig(layout).exists() {
        kind::delete(progress, layout)
    } else if cluster::has_leftovers(layout)? {
        cluster::down(progress, layout)
    } else {
        progress.say("the demo has no cluster of its own to delete");
        Ok(())
    }
}

/// Deletes the demo's objects from the user's cluster.
fn uninstall(progress: &Progress, kubectl: &Kubectl, inventory: &Inventory) -> Result<()> {
    progress.say("removing the demo from the cluster");
    if inventory.owns_namespace(NAMESPACE) {
        kubectl.run(&["delete", "namespace", NAMESPACE])?;
    }
    if !inventory.owns_namespace(OPERATOR_NAMESPACE) {
        return Ok(());
    }
    // Deleting the CRD would delete all ensembles, including the user's.
    let ensembles = inventory.foreign_ensembles(kubectl)?;
    ensure!(
        ensembles.is_empty(),
        "the operator and its CRD stay, because ensembles that the demo did not create need them: {}; \
         to remove the operator, delete these ensembles and run this again",
        ensembles.join(", ")
    );
    if inventory.owns_crd() {
        // Delete the tenant CRD before the operator, which must still run to remove the finalizers of the tenants.
        kubectl.run(&["delete", "crd", TENANT_CRD, "--ignore-not-found"])?;
    }
    install::remove(kubectl)?;
    if inventory.owns_crd() {
        kubectl.run(&["delete", "crd", CRD])?;
    }
    // Delete the namespace last: it proves that the demo owns the operator, so an interrupted removal can be repeated.
    kubectl.run(&["delete", "namespace", OPERATOR_NAMESPACE])?;
    Ok(())
}

/// Returns the path of the kubeconfig in use: that of the user's or kind's cluster, or else that of the harness's cluster.
pub(super) fn kubeconfig(layout: &Layout) -> std::path::PathBuf {
    cluster::foreign_kubeconfig(layout).unwrap_or_else(|| layout.kubeconfig())
}
