//! Cluster DNS. CoreDNS runs on the host side of the bridge, outside the cluster, so it needs no image and no Service.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster::control_plane::daemon;
use crate::cluster::credentials::Credentials;
use crate::cluster::layout::Layout;
use crate::cluster::processes::{self, Daemon};
use crate::cluster::state::State;
use crate::peers::wait_for;
use crate::tools::Tools;
use crate::{plain_http, shell};

/// Process name of the name server.
pub(super) const COREDNS: &str = "coredns";

/// Port of the name server's readiness endpoint.
const READY_PORT: u16 = 8181;

/// Timeout for a restarted name server to become ready.
const RESTART_LIMIT: Duration = Duration::from_secs(60);

/// The DNS domain of Services and pods.
pub const CLUSTER_DOMAIN: &str = "cluster.local";

/// TTL of DNS records. kube-dns and AKS cache for this long, so a replaced pod's name keeps its old address for a while.
pub const TTL_SECONDS: u64 = 30;

/// TTL of cached NXDOMAIN responses. It is short because a new pod looks up its peers before their records exist.
const DENIAL_TTL_SECONDS: u32 = 1;

/// Writes the Corefile, and returns the DNS daemon to start. It also resolves the Services and pods of the clusters in
/// `neighbours`, each under its `Layout::shared_domain`.
///
/// # Errors
/// Fails if the configuration cannot be written.
pub(super) fn server(layout: &Layout, tools: &Tools, neighbours: &[Layout]) -> Result<Daemon> {
    let host = layout.addresses().host;
    let block = |zones: &str, source: &Layout, more: &str| {
        format!(
            "{zones} {{\n\
         \x20   bind {host}\n\
         \x20   errors\n\
         \x20   {more}\n\
         \x20   cache {TTL_SECONDS} {{\n\
         \x20       denial 1024 {DENIAL_TTL_SECONDS}\n\
         \x20   }}\n\
         \x20   kubernetes {zones} {{\n\
         \x20       kubeconfig {}\n\
         \x20       ttl {TTL_SECONDS}\n\
         \x20   }}\n\
         }}\n",
            Credentials::at(source).control_plane().display(),
        )
    };
    let ready = format!("ready {}", SocketAddr::new(host, READY_PORT));
    let mut text = block(&format!("{CLUSTER_DOMAIN} in-addr.arpa"), layout, &ready);
    let shared = |other: &Layout| Some(block(&other.shared_domain()?, other, ""));
    text.extend(neighbours.iter().filter_map(shared));
    let corefile = layout.state().join("Corefile");
    fs::write(&corefile, text)?;
    let arguments = vec!["-conf".to_owned(), corefile.display().to_string()];
    Ok(daemon(
        layout,
        COREDNS,
        tools.kubernetes.coredns.clone(),
        arguments,
    ))
}

/// Lets the running clusters in `satellites` resolve each other's Services and pods, by restarting their DNS servers. The
/// caller must be in the network namespace of the bridge.
///
/// # Errors
/// Fails if a DNS server does not become ready. The error includes the end of its log.
pub fn share_names(satellites: &[Layout]) -> Result<()> {
    let tools = Tools::locate()?;
    for layout in satellites {
        let mut state = State::load(layout)?;
        let running = state.processes.iter_mut().find(|p| p.name == COREDNS);
        let running = running.context("the cluster has no name server")?;
        processes::kill(&[running.identity])?;
        running.identity = server(layout, &tools, satellites)?.start()?;
        state.save(layout)?;
        let address = SocketAddr::new(layout.addresses().host, READY_PORT);
        wait_for("the name server", RESTART_LIMIT, || {
            let answer = plain_http::send(address, "GET /ready", RESTART_LIMIT);
            answer.and_then(plain_http::Response::ok)
        })
        .with_context(|| shell::log_tail(&layout.log(COREDNS)))?;
    }
    Ok(())
}

/// Writes the `resolv.conf` from which kubelets derive the DNS configuration of pods, and returns its path.
///
/// # Errors
/// Fails if the file cannot be written.
pub(super) fn resolver_file(layout: &Layout) -> Result<PathBuf> {
    let path = layout.state().join("resolv.conf");
    fs::write(&path, format!("nameserver {}\n", layout.addresses().host))?;
    Ok(path)
}
