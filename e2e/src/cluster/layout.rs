//! The names, addresses and paths of a test cluster, shared by all `cluster` modules.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::cache;

/// Number of nodes. Each node is in its own zone.
pub const NODE_COUNT: u8 = 3;

/// Environment variable that selects an IPv6-only cluster when set to any value.
const IPV6: &str = "QUORATE_E2E_IPV6";

/// The API server's port on [`Addresses::host`].
const API_PORT: u16 = 6443;

/// The addresses of a cluster in one IP family.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// The host's address on the bridge, on which the API server and DNS server listen.
    pub host: IpAddr,
    /// The prefix length of the bridge's network.
    pub bridge_prefix: u8,
    /// The pod CIDR.
    pub pods: &'static str,
    /// The Service CIDR.
    pub services: &'static str,
    /// The destination of a default route.
    pub any: &'static str,
    /// The firewall command: `iptables` or `ip6tables`.
    pub iptables: &'static str,
}

/// The addresses of the family that the environment selects.
pub fn addresses() -> Addresses {
    match std::env::var_os(IPV6) {
        None => Addresses {
            host: [172, 30, 0, 1].into(),
            bridge_prefix: 24,
            pods: "10.244.0.0/16",
            services: "10.96.0.0/16",
            any: "0.0.0.0/0",
            iptables: "iptables",
        },
        Some(_) => Addresses {
            host: [0xfd51_u16, 0x30, 0, 0, 0, 0, 0, 1].into(),
            bridge_prefix: 64,
            pods: "fd51:244::/48",
            services: "fd51:96::/112",
            any: "::/0",
            iptables: "ip6tables",
        },
    }
}

impl Addresses {
    /// The address of the API server.
    pub fn api_server(&self) -> SocketAddr {
        SocketAddr::new(self.host, API_PORT)
    }
}

/// Maximum length of the kubelet's root path: the Unix socket path limit minus the longest suffix that a kubelet
/// appends.
const KUBELET_ROOT_MAX_BYTES: usize = 107 - "/pod-resources/1234567890.sock".len();

/// Maximum length of a cluster name, so that derived interface names fit the kernel's limit of 15 bytes.
const NAME_MAX_BYTES: usize = 10;

/// The places of one cluster.
#[derive(Debug, Clone)]
pub struct Layout {
    name: String,
    state: PathBuf,
    run: PathBuf,
    cache: PathBuf,
}

/// The places of one node.
#[derive(Debug, Clone)]
pub struct Node {
    /// The number, from 1.
    pub number: u8,
    /// The name in Kubernetes.
    pub name: String,
    cluster: String,
    root: PathBuf,
    run: PathBuf,
}

impl Layout {
    /// Lays out a cluster of this name below the cache directory.
    ///
    /// # Errors
    /// When the name is not 1 to 10 of `a-z 0-9 -`, or the cache directory's path is too long.
    pub fn new(name: &str) -> Result<Self> {
        let good = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if name.is_empty() || name.len() > NAME_MAX_BYTES || !name.bytes().all(good) {
            bail!("cluster name {name:?} must be 1 to {NAME_MAX_BYTES} of a-z, 0-9 and -");
        }
        let cache = cache::directory()?;
        let layout = Self {
            name: name.to_owned(),
            state: cache.join("clusters").join(name),
            run: Path::new("/run/quorate-e2e").join(name),
            cache,
        };
        for node in layout.nodes() {
            let root = node.kubelet_root();
            if root.as_os_str().len() > KUBELET_ROOT_MAX_BYTES {
                bail!(
                    "{} is too long for Unix sockets in it; set QUORATE_CACHE to a shorter path",
                    root.display()
                );
            }
        }
        Ok(layout)
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What outlives the processes: data, logs, credentials, `state.json`.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Sockets and the runtimes' volatile state, on a file system of memory.
    pub fn run(&self) -> &Path {
        &self.run
    }

    /// Where the programs are that a cluster consists of.
    pub fn programs(&self) -> [PathBuf; 4] {
        let [bin, conda, debian] = ["bin", "conda", "debian"].map(|name| self.cache.join(name));
        [bin, conda, debian, self.state.join("bin")]
    }

    /// The log of one process.
    pub fn log(&self, process: &str) -> PathBuf {
        self.state.join("logs").join(format!("{process}.log"))
    }

    /// What users' kubectl reads.
    pub fn kubeconfig(&self) -> PathBuf {
        self.state.join("kubeconfig")
    }

    /// Where persistent volumes are.
    pub fn volumes(&self) -> PathBuf {
        self.state.join("volumes")
    }

    /// The lock that `up` and `down` hold. It lies beside the state, which `down` removes.
    pub fn lock(&self) -> PathBuf {
        self.state.with_extension("lock")
    }

    /// The bridge that joins the nodes.
    pub fn bridge(&self) -> String {
        format!("qr-{}", self.name)
    }

    /// All nodes.
    pub fn nodes(&self) -> Vec<Node> {
        (1..=NODE_COUNT)
            .map(|number| {
                let name = format!("node{number}");
                Node {
                    number,
                    cluster: self.name.clone(),
                    root: self.state.join("nodes").join(&name),
                    run: self.run.join(&name),
                    name,
                }
            })
            .collect()
    }

    /// One node by its number.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn node(&self, number: u8) -> Result<Node> {
        match self.nodes().into_iter().find(|node| node.number == number) {
            Some(node) => Ok(node),
            None => bail!("no node {number}; there are nodes 1 to {NODE_COUNT}"),
        }
    }
}

impl Node {
    /// The node's address on the bridge: the host's, with its number as a further digit.
    pub fn address(&self) -> String {
        format!("{}{}", addresses().host, self.number)
    }

    /// The node's part of the pod network.
    pub fn pod_network(&self) -> String {
        match addresses().host {
            IpAddr::V4(_) => format!("10.244.{}.0/24", self.number),
            IpAddr::V6(_) => format!("fd51:244:0:{}::/64", self.number),
        }
    }

    /// The node's zone.
    pub fn zone(&self) -> String {
        format!("zone-{}", self.number)
    }

    /// The name of its network namespace.
    pub fn namespace(&self) -> String {
        format!("{}-{}", self.cluster, self.name)
    }

    /// The file that holds its network namespace.
    pub fn namespace_path(&self) -> PathBuf {
        Path::new("/var/run/netns").join(self.namespace())
    }

    /// The host's end of the cable into its namespace.
    pub fn cable(&self) -> String {
        format!("qr-{}-{}", self.cluster, self.number)
    }

    /// Its cgroup, relative to each hierarchy's root.
    pub fn cgroup(&self) -> String {
        format!("qr-{}-{}", self.cluster, self.name)
    }

    /// Its files that outlive its processes.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Its volatile files.
    pub fn run(&self) -> &Path {
        &self.run
    }

    /// The kubelet's directory.
    pub fn kubelet_root(&self) -> PathBuf {
        self.root.join("kubelet")
    }

    /// Where containerd answers.
    pub fn containerd_socket(&self) -> PathBuf {
        self.run.join("containerd.sock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_not_fit_are_refused() {
        for name in ["", "elevenbytes", "Upper", "a/b", "a b"] {
            assert!(Layout::new(name).is_err(), "{name:?}");
        }
        let layout = Layout::new("tenbytes-1").unwrap();
        let longest = layout
            .nodes()
            .iter()
            .map(|node| node.cable().len())
            .max()
            .unwrap();
        assert!(longest <= 15 && layout.bridge().len() <= 15);
    }
}
