//! Tears down a cluster and verifies that nothing is left behind.
//!
//! The teardown does not rely on the state file to find what to remove. Every process, mount and resource with one of the
//! cluster's names is removed, regardless of who created it or how the last run ended.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::layout::Layout;
use crate::cluster::processes::{self, Identity};
use crate::cluster::state::State;
use crate::cluster::{cgroups, containerd, kernel, mounts, network};
use crate::progress::Progress;

/// Maximum number of scans for processes that were spawned while others were being killed.
const ROUNDS_MAX: usize = 5;

/// Directory of containerd's shim sockets. This path and the CNI result cache are hard-coded upstream.
const SHIM_SOCKETS: &str = "/run/containerd/s";
const CNI_RESULTS: &str = "/var/lib/cni/results";

/// Directory in which kubelets create symlinks to container logs. The path is hard-coded upstream.
const CONTAINER_LOGS: &str = "/var/log/containers";

/// Directory of iproute2's named network namespaces. iproute2 bind-mounts it onto itself.
const NAMESPACES: &str = "/run/netns";

/// Hard-coded host directories that iproute2, containerd, CNI and the kubelet create.
const FIXED_DIRECTORIES: [&str; 5] = [
    NAMESPACES,
    "/run/containerd",
    "/var/lib/cni",
    "/var/lib/kubelet",
    CONTAINER_LOGS,
];

/// Paths in [`FIXED_DIRECTORIES`] that only the machine's own containerd and kubelet create.
const HOST_RUNTIME: [&str; 2] = ["/run/containerd/containerd.sock", "/var/lib/kubelet/pods"];

/// True if the machine has a containerd or kubelet of its own, possibly installed after the cluster started. Its
/// directories and sockets must stay.
fn host_has_runtime() -> bool {
    HOST_RUNTIME.iter().any(|path| Path::new(path).exists())
}

/// Returns the hard-coded host directories that do not exist yet. The cluster will create them, so `down` may remove them.
pub(super) fn absent_directories() -> Vec<PathBuf> {
    FIXED_DIRECTORIES
        .iter()
        .map(PathBuf::from)
        .filter(|path| !path.exists())
        .collect()
}

/// Stops the cluster and removes all its resources, including the satellite clusters on its bridge.
///
/// # Errors
/// Fails if a resource cannot be removed. Calling the function again resumes the teardown.
pub(super) fn down(progress: &Progress, layout: &Layout) -> Result<()> {
    if layout.satellite().is_none() {
        for satellite in layout.satellites().iter().filter(|s| s.state().exists()) {
            down(progress, satellite)?;
        }
    }
    // A corrupt state file must not prevent the teardown.
    let state = State::load(layout).unwrap_or_else(|error| {
        progress.say(format!("{error:#}; going by what is found"));
        State::default()
    });
    progress.say("stopping the cluster's processes");
    // All data is discarded, so no process needs a graceful shutdown. Kill the kubelets before the containers, which they
    // would otherwise restart.
    let recorded = |prefix: &str| -> Vec<Identity> {
        let chosen = state
            .processes
            .iter()
            .filter(|process| process.name.starts_with(prefix));
        chosen.map(|process| process.identity).collect()
    };
    processes::kill(&recorded("kubelet"))?;
    for node in layout.nodes() {
        let inside = cgroups::processes(&node.cgroup());
        processes::kill(
            &inside
                .into_iter()
                .filter_map(Identity::of)
                .collect::<Vec<_>>(),
        )?;
    }
    processes::kill(&recorded(""))?;
    for _ in 0..ROUNDS_MAX {
        let found: Vec<_> = processes::discover(layout).into_iter().collect();
        if found.is_empty() {
            break;
        }
        processes::kill(&found)?;
    }
    progress.say("removing mounts, cgroups and the network");
    mounts::unmount_below(&[layout.state(), layout.run()])?;
    for node in layout.nodes() {
        cgroups::remove(&node.cgroup())?;
    }
    network::remove(layout)?;
    remove_traces(layout)?;
    // All clusters on the machine share the sysctls and the hard-coded directories, such as /run/containerd.
    if !another_cluster_runs(layout) {
        kernel::restore(&state.settings)?;
        for directory in &state.new_directories {
            remove_fixed(directory)?;
        }
    }
    // Remove the state directory last, so that the state file is available for a retry if an earlier step fails.
    for directory in [layout.run(), layout.state()] {
        remove_directory(directory)?;
    }
    if let Some(parent) = layout.run().parent() {
        // The parent directory stays if it still contains another cluster's files.
        fs::remove_dir(parent).or_else(|error| {
            let expected = [ErrorKind::NotFound, ErrorKind::DirectoryNotEmpty];
            if expected.contains(&error.kind()) {
                Ok(())
            } else {
                Err(error)
            }
        })?;
    }
    Ok(())
}

fn another_cluster_runs(layout: &Layout) -> bool {
    let clusters = layout.run().parent().and_then(|all| fs::read_dir(all).ok());
    let mut clusters = clusters.into_iter().flatten().flatten();
    clusters.any(|cluster| cluster.path() != layout.run())
}

/// Lists the cluster's remaining processes, mounts, cgroups, network resources and directories.
///
/// # Errors
/// Fails if the machine's mounts cannot be listed.
pub(super) fn leftovers(layout: &Layout) -> Result<Vec<String>> {
    let mut found: Vec<String> = processes::discover(layout)
        .into_iter()
        .map(processes::describe)
        .collect();
    let directories = [layout.state(), layout.run()];
    found.extend(
        mounts::below(&directories)?
            .iter()
            .map(|m| format!("mount {}", m.display())),
    );
    for node in layout.nodes() {
        let groups = cgroups::existing(&node.cgroup());
        found.extend(
            groups
                .iter()
                .map(|group| format!("cgroup {}", group.display())),
        );
    }
    found.extend(network::leftovers(layout));
    let present = directories.iter().filter(|directory| directory.exists());
    found.extend(present.map(|directory| format!("directory {}", directory.display())));
    Ok(found)
}

/// Removes the shim sockets, CNI results and log symlinks that the cluster leaves in hard-coded host directories.
fn remove_traces(layout: &Layout) -> Result<()> {
    // Other clusters keep their shim sockets in the same directory, so remove only dead sockets. Connecting is the only test
    // for that, because the kernel lists a socket only in its own network namespace.
    if !host_has_runtime() {
        remove_files(SHIM_SOCKETS, |path| {
            UnixStream::connect(path)
                .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        })?;
    }
    let network = format!("{}-", containerd::cni_network(layout));
    remove_files(CNI_RESULTS, |path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(&network))
    })?;
    remove_files(CONTAINER_LOGS, |path| {
        fs::read_link(path).is_ok_and(|target| target.starts_with(layout.state()))
    })
}

fn remove_files(directory: &str, chosen: impl Fn(&Path) -> bool) -> Result<()> {
    let Ok(entries) = fs::read_dir(directory) else {
        return Ok(());
    };
    for entry in entries {
        let path = entry?.path();
        // The concurrent teardown of another cluster may have removed the file already.
        if chosen(&path)
            && let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error).with_context(|| format!("cannot remove {}", path.display()));
        }
    }
    Ok(())
}

fn remove_fixed(directory: &Path) -> Result<()> {
    if !FIXED_DIRECTORIES
        .iter()
        .any(|fixed| directory == Path::new(fixed))
    {
        return Ok(());
    }
    if directory == Path::new(NAMESPACES) {
        // Keep /run/netns if another program has created a network namespace in it.
        if fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some()) {
            return Ok(());
        }
        mounts::unmount_below(&[directory])?;
    } else if host_has_runtime() {
        return Ok(());
    }
    remove_directory(directory)
}

fn remove_directory(directory: &Path) -> Result<()> {
    if !directory.exists() {
        return Ok(());
    }
    fs::remove_dir_all(directory).with_context(|| format!("cannot remove {}", directory.display()))
}
