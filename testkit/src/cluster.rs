//! Runs a Kubernetes cluster of three nodes in three zones on one Linux machine. It has a real API server, scheduler,
//! kubelets and containers, and needs neither Docker nor virtual machines.
//!
//! Each node is a network namespace with its own containerd, kubelet, kube-proxy and cgroup. The control plane runs on
//! the host side of the bridge that connects them. Limitations: the nodes share the kernel, disk and process table;
//! kubelets do not authenticate callers; and addresses are fixed, so a network namespace can hold only one cluster.
//! Checks that need more add satellites to it: clusters of one node each on the same bridge, whose pods reach each other.
//!
//! If `KUBECONFIG` is set, the harness uses that cluster instead of starting one.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::progress::Progress;
use crate::tools::kubernetes::Release;
use crate::tools::{self, Tools};

mod cgroups;
mod containerd;
/// etcd, API server, controllers and scheduler.
pub mod control_plane;
mod credentials;
pub mod delay;
/// Cluster DNS.
pub mod dns;
mod down;
/// Fault injection for the API server.
pub mod faulty_api;
pub mod firewall;
mod images;
mod kernel;
pub mod kind;
mod kubelet;
/// Names, addresses and paths.
pub mod layout;
mod mounts;
/// The node network and its fault injection.
pub mod network;
/// Simulated node outages.
pub mod node_outage;
mod objects;
/// Management of detached processes.
pub mod processes;
/// The state file of a running cluster.
pub mod state;
/// Bandwidth throttling for pods.
pub mod throttle;
mod up;

pub use images::load_image;
pub use layout::{Layout, Node};

/// The name of the volume provisioner in storage classes.
pub const PROVISIONER: &str = "quorate.dev/directory";

/// Returns the kubeconfig of a working cluster: the external cluster that `KUBECONFIG` names, or else the local test cluster.
/// Starts the local cluster unless it is running and healthy.
///
/// # Errors
/// Fails if the external cluster does not answer, a tool cannot be installed, or a component does not start.
pub fn ensure(progress: &Progress, layout: &Layout) -> Result<PathBuf> {
    if let Some(kubeconfig) = foreign_kubeconfig(layout) {
        tools::clients::install(progress)?;
        control_plane::is_ready(&tools::kubectl()?, &kubeconfig).with_context(|| {
            match kubeconfig == kind::kubeconfig(layout) {
                true => "the demo's kind cluster does not answer; `./run demo-down` removes it"
                    .to_owned(),
                false => format!("KUBECONFIG is {}", kubeconfig.display()),
            }
        })?;
        progress.say(format!("using the cluster of {}", kubeconfig.display()));
        return Ok(kubeconfig);
    }
    require_root()?;
    layout.check_fits()?;
    let tools = Tools::ensure(progress)?;
    let _lock = lock(layout)?;
    if up::is_healthy(layout, &tools) {
        Release::chosen()?.check_runs(state::State::load(layout)?.kubernetes.as_deref())?;
        progress.say(format!("cluster {} is running", layout.name()));
        return Ok(layout.kubeconfig());
    }
    if has_leftovers(layout)? {
        progress.say(format!(
            "cluster {} is there but not healthy; starting anew",
            layout.name()
        ));
        down::down(progress, layout)?;
    }
    up::up(progress, layout, &tools)?;
    progress.say(format!("cluster {} is up", layout.name()));
    Ok(layout.kubeconfig())
}

/// Tears down the local test cluster completely. An external cluster that `KUBECONFIG` names is not touched.
///
/// # Errors
/// Fails if a process, mount or file of the cluster remains. The error lists the leftovers.
pub fn down(progress: &Progress, layout: &Layout) -> Result<()> {
    require_root()?;
    {
        let _lock = lock(layout)?;
        down::down(progress, layout)?;
    }
    check_clean(layout)?;
    progress.say(format!("cluster {} is down", layout.name()));
    Ok(())
}

/// True if any process, mount or file of the harness's own cluster exists.
///
/// # Errors
/// Fails if the machine's mounts cannot be listed.
pub fn has_leftovers(layout: &Layout) -> Result<bool> {
    Ok(!down::leftovers(layout)?.is_empty())
}

/// Checks that no process, mount or file of the local test cluster is left on the machine.
///
/// # Errors
/// Fails with a list of the leftovers.
pub fn check_clean(layout: &Layout) -> Result<()> {
    let found = down::leftovers(layout)?;
    if found.is_empty() {
        return Ok(());
    }
    bail!(
        "left of cluster {}:\n  {}",
        layout.name(),
        found.join("\n  ")
    );
}

/// Imports an image archive into the container runtime of every node of the local test cluster.
///
/// # Errors
/// Fails if the cluster is not running, or an import fails.
pub fn import_image(layout: &Layout, archive: &Path) -> Result<()> {
    if !layout.state().exists() {
        bail!("no cluster {} is running; bring it up first", layout.name());
    }
    containerd::import(layout, &Tools::locate()?.debian.ctr, archive)
}

/// Kills a container on a node of the local test cluster with SIGKILL.
///
/// # Errors
/// Fails if the node has no such container.
pub fn kill_container(node: &Node, id: &str) -> Result<()> {
    containerd::kill(node, &Tools::locate()?.debian.ctr, id)
}

/// Returns the kubeconfig of an external cluster: the file that `KUBECONFIG` names, or else that of the demo's kind cluster.
/// Returns `None` if the local test cluster is to be used.
pub fn foreign_kubeconfig(layout: &Layout) -> Option<PathBuf> {
    if layout.satellite().is_some() {
        return None;
    }
    let (local, kind) = (layout.kubeconfig(), kind::kubeconfig(layout));
    let named = env::var_os("KUBECONFIG").filter(|value| !value.is_empty());
    match named.map(PathBuf::from) {
        Some(path) if path == local && path.is_file() => None,
        Some(path) if path != local && path != kind => Some(path),
        // Treat `KUBECONFIG` as unset if it names the local or the kind cluster's file, which `demo down` may have deleted.
        _ => kind.is_file().then_some(kind),
    }
}

fn require_root() -> Result<()> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    bail!(
        "a cluster of our own needs root; or set KUBECONFIG to an existing one, or install kind and Docker for the demo"
    )
}

/// Takes a file lock, so that two processes cannot start or tear down the same cluster at once.
fn lock(layout: &Layout) -> Result<File> {
    let path = layout.lock();
    fs::create_dir_all(path.parent().unwrap_or(Path::new("/")))?;
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    file.lock()
        .with_context(|| format!("cannot lock {}", path.display()))?;
    Ok(file)
}
