//! The control plane processes, which run on the host side of the bridge: etcd, API server, controller manager,
//! scheduler and volume provisioner.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster::credentials::Credentials;
use crate::cluster::layout::Layout;
use crate::cluster::network;
use crate::cluster::processes::{self, Daemon};
use crate::cluster::state::State;
use crate::progress::{PollResult, Progress};
use crate::shell;
use crate::tools::Tools;

/// etcd's client and peer ports on loopback. They are ten times the defaults, which may be in use.
const ETCD_PORTS: (u16, u16) = (23790, 23800);

/// Binary and process name of the API server.
pub(super) const API_SERVER: &str = "kube-apiserver";

/// Timeout for a restarted API server to respond.
const RESTART_LIMIT: Duration = Duration::from_secs(60);

/// Size limit of etcd's tmpfs. A test cluster stores only a few megabytes.
const ETCD_MEMORY: &str = "512m";

/// Grace period after which an unresponsive node is marked NotReady. The upstream default of 50 s would slow down every
/// outage test. Kubelets renew their lease five times within this period.
pub(super) const NODE_GRACE_SECONDS: u32 = 20;

/// Returns etcd's data directory.
pub(super) fn etcd_directory(layout: &Layout) -> PathBuf {
    layout.state().join("etcd")
}

/// Mounts a tmpfs for etcd, and returns the daemon to start. The cluster need not survive a reboot, and etcd's fsyncs would
/// disturb the tests that measure disk latency.
///
/// # Errors
/// Fails if the tmpfs cannot be mounted.
pub(super) fn etcd(layout: &Layout, tools: &Tools) -> Result<Daemon> {
    let directory = etcd_directory(layout);
    fs::create_dir_all(&directory)?;
    shell::run(
        Command::new("mount")
            .args(["-t", "tmpfs", "-o"])
            .arg(format!("size={ETCD_MEMORY},mode=0700"))
            .arg("quorate-etcd")
            .arg(&directory),
    )?;
    let client = etcd_client(layout);
    let peer = etcd_url(layout, ETCD_PORTS.1);
    Ok(daemon(
        layout,
        "etcd",
        tools.debian.etcd.clone(),
        vec![
            flag("name", "e2e"),
            flag("data-dir", directory.join("data").display()),
            flag("listen-client-urls", &client),
            flag("advertise-client-urls", &client),
            flag("listen-peer-urls", &peer),
            flag("initial-advertise-peer-urls", &peer),
            flag("initial-cluster", format!("e2e={peer}")),
        ],
    ))
}

/// Returns the API server daemon. It authenticates users by bearer token only, and authorizes them by RBAC.
pub(super) fn api_server(layout: &Layout, tools: &Tools, credentials: &Credentials) -> Daemon {
    daemon(
        layout,
        API_SERVER,
        tools.kubernetes.component(API_SERVER),
        vec![
            flag("etcd-servers", etcd_client(layout)),
            flag("bind-address", layout.addresses().host),
            flag("advertise-address", layout.addresses().host),
            flag("secure-port", layout.addresses().api_server().port()),
            flag("cert-dir", credentials.certificates().display()),
            flag("token-auth-file", credentials.tokens().display()),
            flag("authorization-mode", "Node,RBAC"),
            // OpenShift enables `OwnerReferencesPermissionEnforcement`: changing an object's owners needs the right to delete
            // it.
            flag(
                "enable-admission-plugins",
                "NodeRestriction,OwnerReferencesPermissionEnforcement",
            ),
            // A mutating admission policy imitates OpenShift, which assigns user ids to pods.
            flag("feature-gates", "MutatingAdmissionPolicy=true"),
            flag(
                "runtime-config",
                "admissionregistration.k8s.io/v1beta1=true",
            ),
            flag("allow-privileged", true),
            flag("service-cluster-ip-range", layout.addresses().services),
            flag(
                "service-account-issuer",
                "https://kubernetes.default.svc.cluster.local",
            ),
            flag(
                "service-account-key-file",
                credentials.signing_key_public().display(),
            ),
            flag(
                "service-account-signing-key-file",
                credentials.signing_key().display(),
            ),
            flag("kubelet-preferred-address-types", "InternalIP"),
            flag("profiling", false),
        ],
    )
}

/// Kills the API server of a running cluster and starts it again after a pause; its data is in etcd.
///
/// # Errors
/// Fails if the cluster has no API server, or the new process does not start or answer.
pub fn restart_api_server(progress: &Progress, layout: &Layout, pause: Duration) -> Result<()> {
    let tools = Tools::locate()?;
    let mut state = State::load(layout)?;
    let server = state.processes.iter_mut().find(|p| p.name == API_SERVER);
    let server = server.context("the cluster has no API server of ours")?;
    processes::kill(&[server.identity])?;
    thread::sleep(pause);
    let mut daemon = api_server(layout, &tools, &Credentials::at(layout));
    daemon.namespace = network::host_namespace();
    server.identity = daemon.start()?;
    state.save(layout)?;
    progress.wait("the API server", RESTART_LIMIT, || {
        Ok(match is_ready(&tools.kubectl, &layout.kubeconfig()) {
            Ok(()) => PollResult::Done(()),
            Err(error) => PollResult::Waiting(error.to_string()),
        })
    })
}

/// Returns the kube-controller-manager daemon.
pub(super) fn controllers(layout: &Layout, tools: &Tools, credentials: &Credentials) -> Daemon {
    let name = "kube-controller-manager";
    daemon(
        layout,
        name,
        tools.kubernetes.component(name),
        vec![
            flag("kubeconfig", credentials.control_plane().display()),
            flag(
                "service-account-private-key-file",
                credentials.signing_key().display(),
            ),
            flag("root-ca-file", credentials.authority().display()),
            flag(
                "node-monitor-grace-period",
                format!("{NODE_GRACE_SECONDS}s"),
            ),
            flag("node-monitor-period", "2s"),
            // The default of 15 s would be idle time in each step of the autoscaler's check.
            flag("horizontal-pod-autoscaler-sync-period", "2s"),
            flag("leader-elect", false),
            flag("secure-port", 0),
            flag("profiling", false),
        ],
    )
}

/// Returns the kube-scheduler daemon.
pub(super) fn scheduler(layout: &Layout, tools: &Tools, credentials: &Credentials) -> Daemon {
    daemon(
        layout,
        "kube-scheduler",
        tools.kubernetes.component("kube-scheduler"),
        vec![
            flag("kubeconfig", credentials.control_plane().display()),
            flag("leader-elect", false),
            flag("secure-port", 0),
            flag("profiling", false),
            // The scheduler can miss that a pod's claim was bound, and by default retries the pod only after five minutes.
            flag("pod-max-in-unschedulable-pods-duration", "5s"),
        ],
    )
}

/// Returns the volume provisioner daemon. It runs from a copy of the current executable, because the next build may replace the
/// original.
pub(super) fn volumes(layout: &Layout, credentials: &Credentials) -> Result<Daemon> {
    let name = "volume-provisioner";
    let directory = layout.state().join("bin");
    fs::create_dir_all(&directory)?;
    let program = directory.join(name);
    fs::copy(std::env::current_exe()?, &program)?;
    let arguments = vec![
        "cluster".to_owned(),
        "provision-volumes".to_owned(),
        flag("kubeconfig", credentials.control_plane().display()),
        flag("directory", layout.volumes().display()),
    ];
    Ok(daemon(layout, name, program, arguments))
}

/// Returns a daemon that runs `program` in the host's network namespace.
pub(super) fn daemon(
    layout: &Layout,
    name: &str,
    program: PathBuf,
    arguments: Vec<String>,
) -> Daemon {
    Daemon {
        program,
        arguments,
        namespace: None,
        path: None,
        log: layout.log(name),
    }
}

/// Formats a command-line flag as `--name=value`.
pub(super) fn flag(name: &str, value: impl std::fmt::Display) -> String {
    format!("--{name}={value}")
}

/// Succeeds if the API server's `/readyz` does. The error includes kubectl's output.
pub(super) fn is_ready(kubectl: &Path, kubeconfig: &Path) -> Result<()> {
    shell::run(
        Command::new(kubectl)
            .arg("--kubeconfig")
            .arg(kubeconfig)
            .args(["--request-timeout=5s", "get", "--raw", "/readyz"]),
    )?;
    Ok(())
}

fn etcd_client(layout: &Layout) -> String {
    etcd_url(layout, ETCD_PORTS.0)
}

/// Returns an etcd URL on loopback. A satellite (a further cluster on this machine) adds its number to `port`.
fn etcd_url(layout: &Layout, port: u16) -> String {
    let offset = layout.satellite().map_or(0, u16::from);
    format!("http://127.0.0.1:{}", port + offset)
}
