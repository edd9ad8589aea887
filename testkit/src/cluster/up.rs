//! Starts the components of a cluster in dependency order.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::cache;
use crate::cluster::credentials::Credentials;
use crate::cluster::layout::Layout;
use crate::cluster::processes::{Daemon, Identity};
use crate::cluster::state::{StartedProcess, State};
use crate::cluster::{
    cgroups, containerd, control_plane, dns, down, kernel, kubelet, network, objects,
};
use crate::progress::{PollResult, Progress};
use crate::shell;
use crate::tools::Tools;
use crate::tools::kubernetes::Release;

/// Timeout of each startup step: ten times what an idle two-core machine needs.
const WAIT_LIMIT: Duration = Duration::from_secs(180);

/// A socket path that is hard-coded in the kubelet. Each kubelet deletes and then binds the socket, and exits if another
/// kubelet binds it in between.
const DEVICE_PLUGIN_SOCKET: &str = "/var/lib/kubelet/device-plugins/kubelet.sock";

/// Starts all components of the cluster, and waits until all nodes are Ready.
///
/// # Errors
/// Fails if a component does not start. The error includes the end of its log.
pub(super) fn up(progress: &Progress, layout: &Layout, tools: &Tools) -> Result<()> {
    fs::create_dir_all(layout.state().join("logs"))?;
    fs::create_dir_all(layout.volumes())?;
    fs::create_dir_all(layout.run())?;
    let mut starting = ClusterStartup {
        layout,
        progress,
        state: State::default(),
    };
    starting.state.kubernetes = Some(Release::chosen()?.name.to_owned());
    starting.state.settings = kernel::note()?;
    starting.state.new_directories = down::absent_directories();
    starting.state.save(layout)?;

    progress.say("making the nodes' network and cgroups");
    network::create(layout)?;
    for node in layout.nodes() {
        cgroups::create(&node.cgroup())?;
    }
    let credentials = Credentials::create(layout)?;

    progress.say("starting the control plane and the container runtimes");
    starting.start("etcd", control_plane::etcd(layout, tools)?)?;
    starting.start(
        control_plane::API_SERVER,
        control_plane::api_server(layout, tools, &credentials),
    )?;
    for node in layout.nodes() {
        let daemon = containerd::daemon(layout, tools, &node)?;
        starting.start(&format!("containerd-{}", node.name), daemon)?;
    }
    starting.load_pause(tools)?;
    starting.wait("API server", |layout| {
        control_plane::is_ready(&tools.kubectl, &layout.kubeconfig()).context("no answer yet")
    })?;
    for (name, daemon) in [
        (
            "kube-controller-manager",
            control_plane::controllers(layout, tools, &credentials),
        ),
        (
            "kube-scheduler",
            control_plane::scheduler(layout, tools, &credentials),
        ),
        (
            "volume-provisioner",
            control_plane::volumes(layout, &credentials)?,
        ),
        (dns::COREDNS, dns::server(layout, tools, &[])?),
    ] {
        starting.start(name, daemon)?;
    }
    progress.say("starting the kubelets");
    for node in layout.nodes() {
        let daemon = kubelet::kubelet(layout, tools, &credentials, &node)?;
        starting.start_kubelet(&format!("kubelet-{}", node.name), daemon)?;
        let daemon = kubelet::proxy(layout, tools, &credentials, &node);
        starting.start(&format!("kube-proxy-{}", node.name), daemon)?;
    }
    objects::create(layout, &tools.kubectl)?;
    starting.wait("nodes", |layout| {
        let ready = ready_nodes(&tools.kubectl, &layout.kubeconfig())?;
        let all = layout.nodes().len();
        if ready < all {
            bail!("{ready} of {all} Ready")
        } else {
            Ok(())
        }
    })?;
    starting.wait("service accounts", |layout| {
        let account = ["--namespace=default", "get", "serviceaccount", "default"];
        kubectl(&tools.kubectl, &layout.kubeconfig(), &account).map(drop)
    })
}

/// Whether all of the cluster's processes are alive and all its nodes are Ready.
pub(super) fn is_healthy(layout: &Layout, tools: &Tools) -> bool {
    let alive = State::load(layout).is_ok_and(|state| {
        !state.processes.is_empty() && state.processes.iter().all(|p| p.identity.is_alive())
    });
    alive
        && ready_nodes(&tools.kubectl, &layout.kubeconfig())
            .is_ok_and(|ready| ready == layout.nodes().len())
}

/// State of a cluster startup in progress.
struct ClusterStartup<'a> {
    layout: &'a Layout,
    progress: &'a Progress,
    state: State,
}

impl ClusterStartup<'_> {
    /// Starts a daemon and records it in the state file at once, so that `down` finds it even if the startup fails.
    fn start(&mut self, name: &str, daemon: Daemon) -> Result<Identity> {
        let identity = daemon.start()?;
        self.state.processes.push(StartedProcess {
            name: name.to_owned(),
            identity,
        });
        self.state.save(self.layout)?;
        Ok(identity)
    }

    /// Starts a kubelet, and waits until it has bound [`DEVICE_PLUGIN_SOCKET`]. A lock keeps other clusters from starting a
    /// kubelet meanwhile.
    fn start_kubelet(&mut self, name: &str, daemon: Daemon) -> Result<()> {
        let _lock = cache::lock("kubelet-start")?;
        let kubelet = self.start(name, daemon)?;
        // This file lists only the sockets of the node's network namespace.
        let sockets = format!("/proc/{}/net/unix", kubelet.pid);
        self.wait(name, |_| {
            let is_bound = fs::read_to_string(&sockets)?.contains(DEVICE_PLUGIN_SOCKET);
            ensure!(is_bound, "starting");
            Ok(())
        })
    }

    /// Polls `check` until it succeeds. Fails early if one of the cluster's processes exits.
    fn wait(&self, what: &str, check: impl Fn(&Layout) -> Result<()>) -> Result<()> {
        self.progress.wait(what, WAIT_LIMIT, || {
            if let Some(ended) = self.state.processes.iter().find(|p| !p.identity.is_alive()) {
                let log = self.layout.log(&ended.name);
                bail!("{} ended:\n{}", ended.name, shell::log_tail(&log));
            }
            Ok(match check(self.layout) {
                Ok(()) => PollResult::Done(()),
                Err(error) => PollResult::Waiting(last_line(&error.to_string())),
            })
        })
    }

    /// Imports the pause image into every node's containerd. A kubelet cannot start any pod without it.
    fn load_pause(&self, tools: &Tools) -> Result<()> {
        self.wait("container runtimes", |layout| {
            containerd::import(layout, &tools.debian.ctr, &tools.kubernetes.pause)
        })
    }
}

fn ready_nodes(program: &Path, kubeconfig: &Path) -> Result<usize> {
    let text = kubectl(program, kubeconfig, &["get", "nodes", "--output=json"])?;
    let list: Value = serde_json::from_str(&text)?;
    let nodes = list
        .get("items")
        .and_then(Value::as_array)
        .context("no items")?;
    let is_ready = |node: &&Value| {
        let conditions = node.pointer("/status/conditions").and_then(Value::as_array);
        conditions.into_iter().flatten().any(|condition| {
            let field = |name| condition.get(name).and_then(Value::as_str);
            field("type") == Some("Ready") && field("status") == Some("True")
        })
    };
    Ok(nodes.iter().filter(is_ready).count())
}

fn kubectl(program: &Path, kubeconfig: &Path, arguments: &[&str]) -> Result<String> {
    shell::run(
        Command::new(program)
            .arg("--kubeconfig")
            .arg(kubeconfig)
            .arg("--request-timeout=5s")
            .args(arguments),
    )
}

fn last_line(text: &str) -> String {
    text.lines()
        .last()
        .unwrap_or_default()
        .chars()
        .take(160)
        .collect()
}
