//! Cluster DNS. CoreDNS runs on the host side of the bridge, outside the cluster, so it needs no image and no Service.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;

use crate::cluster::control_plane::daemon;
use crate::cluster::credentials::Credentials;
use crate::cluster::layout::{Layout, addresses};
use crate::cluster::processes::Daemon;
use crate::tools::Tools;

/// The DNS domain of Services and pods.
pub const CLUSTER_DOMAIN: &str = "cluster.local";

/// TTL of DNS records. Real clusters use 5 to 30 s; the tests replace pods often, so it is short.
const TTL_SECONDS: u32 = 5;

/// TTL of cached NXDOMAIN responses. It is short because a new pod looks up its peers before their records exist.
const DENIAL_TTL_SECONDS: u32 = 1;

/// Describes the name server and writes its configuration.
///
/// # Errors
/// When the configuration cannot be written.
pub(super) fn server(layout: &Layout, tools: &Tools, credentials: &Credentials) -> Result<Daemon> {
    let corefile = layout.state().join("Corefile");
    let kubeconfig = credentials.control_plane();
    let host = addresses().host;
    let ready = SocketAddr::new(host, 8181);
    fs::write(
        &corefile,
        format!(
            "{CLUSTER_DOMAIN} in-addr.arpa {{\n\
         \x20   bind {host}\n\
         \x20   errors\n\
         \x20   ready {ready}\n\
         \x20   cache {TTL_SECONDS} {{\n\
         \x20       denial 1024 {DENIAL_TTL_SECONDS}\n\
         \x20   }}\n\
         \x20   kubernetes {CLUSTER_DOMAIN} in-addr.arpa {{\n\
         \x20       kubeconfig {}\n\
         \x20       ttl {TTL_SECONDS}\n\
         \x20   }}\n\
         }}\n",
            kubeconfig.display(),
        ),
    )?;
    let arguments = vec!["-conf".to_owned(), corefile.display().to_string()];
    Ok(daemon(
        layout,
        "coredns",
        tools.kubernetes.coredns.clone(),
        arguments,
    ))
}

/// Writes the resolver file that kubelets derive the pods' from, and returns its path.
///
/// # Errors
/// When it cannot be written.
pub(super) fn resolver_file(layout: &Layout) -> Result<PathBuf> {
    let path = layout.state().join("resolv.conf");
    fs::write(&path, format!("nameserver {}\n", addresses().host))?;
    Ok(path)
}
