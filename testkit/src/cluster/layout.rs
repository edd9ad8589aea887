//! The names, addresses and paths of a test cluster, shared by all `cluster` modules.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::cache;

/// Number of nodes. Each node is in its own zone.
pub const NODE_COUNT: u8 = 3;

/// Number of machines outside the cluster that can be attached to its bridge.
const MACHINE_COUNT: u8 = 3;

/// Number of satellites: clusters of one node that share the bridge of a main cluster.
const SATELLITE_COUNT: u8 = 3;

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

/// Returns the addresses of a main (not a satellite) cluster: IPv6 if `QUORATE_E2E_IPV6` is set, otherwise IPv4.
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

/// The names, addresses and paths of one test cluster.
#[derive(Debug, Clone)]
pub struct Layout {
    name: String,
    state: PathBuf,
    run: PathBuf,
    cache: PathBuf,
    /// Name of the main cluster, which created the network bridge that this cluster uses. For a main cluster, its own name.
    main: String,
    /// For a satellite (a one-node cluster on a main cluster's bridge), its number from 1; `None` for a main cluster.
    satellite: Option<u8>,
}

/// The names, addresses and paths of one node.
#[derive(Debug, Clone)]
pub struct Node {
    /// The node's number, from 1.
    pub number: u8,
    /// The name of the Node object.
    pub name: String,
    cluster: String,
    satellite: Option<u8>,
    root: PathBuf,
    run: PathBuf,
}

impl Layout {
    /// Creates the layout of the cluster `name`, with its files in the cache directory.
    ///
    /// # Errors
    /// Fails unless the name has 1 to 10 characters from `a-z 0-9 -`, or if the cache directory's path is too long.
    pub fn new(name: &str) -> Result<Self> {
        let good = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if name.is_empty() || name.len() > NAME_MAX_BYTES || !name.bytes().all(good) {
            bail!("cluster name {name:?} must be 1 to {NAME_MAX_BYTES} of a-z, 0-9 and -");
        }
        let layout = Self::at(cache::directory()?, name, None);
        layout.check_fits()?;
        Ok(layout)
    }

    fn at(cache: PathBuf, main: &str, satellite: Option<u8>) -> Self {
        // A satellite's name cannot collide with that of a main cluster, which never contains an underscore.
        let name = satellite.map_or_else(|| main.to_owned(), |number| format!("{main}_{number}"));
        Self {
            state: cache.join("clusters").join(&name),
            run: Path::new("/run/quorate-e2e").join(&name),
            name,
            cache,
            main: main.to_owned(),
            satellite,
        }
    }

    /// Checks that the interface names and socket paths are short enough for the kernel.
    pub(super) fn check_fits(&self) -> Result<()> {
        if self.name.len() > NAME_MAX_BYTES {
            bail!(
                "the cluster name {} has more than {NAME_MAX_BYTES} bytes; choose a shorter --name",
                self.name
            );
        }
        for node in self.nodes() {
            let root = node.kubelet_root();
            if root.as_os_str().len() > KUBELET_ROOT_MAX_BYTES {
                bail!(
                    "{} is too long for Unix sockets in it; set QUORATE_CACHE to a shorter path",
                    root.display()
                );
            }
        }
        Ok(())
    }

    /// Returns the layouts of all satellites, running or not. A satellite is a one-node cluster on this cluster's bridge.
    pub fn satellites(&self) -> Vec<Self> {
        let satellite = |number| Self::at(self.cache.clone(), &self.main, Some(number));
        (1..=SATELLITE_COUNT).map(satellite).collect()
    }

    /// For a satellite (a one-node cluster on a main cluster's bridge), its number from 1; `None` for a main cluster.
    pub fn satellite(&self) -> Option<u8> {
        self.satellite
    }

    /// For a satellite (a one-node cluster on a main cluster's bridge), the DNS domain under which the other satellites resolve
    /// its Services and pods; `None` for a main cluster.
    pub fn shared_domain(&self) -> Option<String> {
        self.satellite.map(|number| format!("cluster{number}.test"))
    }

    /// The cluster's addresses.
    pub fn addresses(&self) -> Addresses {
        Addresses {
            host: host_address(self.satellite),
            ..addresses()
        }
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The directory for persistent files: data, logs, credentials and `state.json`.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// The directory for sockets and the container runtimes' volatile state, below `/run`.
    pub fn run(&self) -> &Path {
        &self.run
    }

    /// The directories that contain the executables of the cluster's components.
    pub fn programs(&self) -> [PathBuf; 4] {
        let [bin, conda, debian] = ["bin", "conda", "debian"].map(|name| self.cache.join(name));
        [bin, conda, debian, self.state.join("bin")]
    }

    /// Path of the log file of `process`.
    pub fn log(&self, process: &str) -> PathBuf {
        self.state.join("logs").join(format!("{process}.log"))
    }

    /// Path of the administrator's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.state.join("kubeconfig")
    }

    /// The directory that contains the persistent volumes.
    pub fn volumes(&self) -> PathBuf {
        self.state.join("volumes")
    }

    /// Path of the lock file that `up` and `down` hold. It is outside the state directory, which `down` removes.
    pub fn lock(&self) -> PathBuf {
        self.state.with_extension("lock")
    }

    /// The name of the Linux bridge that connects the nodes.
    pub fn bridge(&self) -> String {
        format!("qr-{}", self.main)
    }

    /// Returns all Kubernetes nodes of the cluster.
    pub fn nodes(&self) -> Vec<Node> {
        let count = self.satellite.map_or(NODE_COUNT, |_| 1);
        let node = |number| self.named(number, format!("node{number}"));
        (1..=count).map(node).collect()
    }

    /// Returns the simulated machines on the bridge that are not Kubernetes nodes. They exist only while a test needs them.
    pub fn machines(&self) -> Vec<Node> {
        let machine = |number| self.named(NODE_COUNT + number, format!("machine{number}"));
        (1..=MACHINE_COUNT).map(machine).collect()
    }

    /// Returns all hosts on the bridge: the Kubernetes nodes, and the simulated machines outside Kubernetes.
    pub(super) fn nodes_and_machines(&self) -> Vec<Node> {
        [self.nodes(), self.machines()].concat()
    }

    /// Returns the nodes with routes to each other's pods: this cluster's nodes, or for a satellite (an extra one-node cluster)
    /// the nodes of all satellites.
    pub(super) fn routed_nodes(&self) -> Vec<Node> {
        match self.satellite {
            None => self.nodes(),
            Some(_) => self.satellites().iter().flat_map(Self::nodes).collect(),
        }
    }

    fn named(&self, number: u8, name: String) -> Node {
        Node {
            number,
            cluster: self.name.clone(),
            satellite: self.satellite,
            root: self.state.join("nodes").join(&name),
            run: self.run.join(&name),
            name,
        }
    }

    /// Returns the node with this number.
    ///
    /// # Errors
    /// Fails if the cluster has no such node.
    pub fn node(&self, number: u8) -> Result<Node> {
        match self.nodes().into_iter().find(|node| node.number == number) {
            Some(node) => Ok(node),
            None => bail!("no node {number}; there are nodes 1 to {NODE_COUNT}"),
        }
    }
}

/// Returns the host's address on the bridge. A satellite (an extra one-node cluster) adds its number to the main cluster's
/// address.
fn host_address(satellite: Option<u8>) -> IpAddr {
    let offset = satellite.unwrap_or(0);
    match addresses().host {
        IpAddr::V4(main) => Ipv4Addr::from_bits(main.to_bits() + u32::from(offset)).into(),
        IpAddr::V6(main) => Ipv6Addr::from_bits(main.to_bits() + u128::from(offset)).into(),
    }
}

impl Node {
    /// The node's address on the bridge: the host's address with the node's number appended, such as `172.30.0.12`.
    pub fn address(&self) -> String {
        format!("{}{}", host_address(self.satellite), self.number)
    }

    /// The node's pod CIDR.
    pub fn pod_network(&self) -> String {
        let subnet = 10 * self.satellite.unwrap_or(0) + self.number;
        match addresses().host {
            IpAddr::V4(_) => format!("10.244.{subnet}.0/24"),
            IpAddr::V6(_) => format!("fd51:244:0:{subnet}::/64"),
        }
    }

    /// The node's zone.
    pub fn zone(&self) -> String {
        format!("zone-{}", self.number)
    }

    /// The name of the node's network namespace.
    pub fn namespace(&self) -> String {
        format!("{}-{}", self.cluster, self.name)
    }

    /// Path of the node's network namespace file.
    pub fn namespace_path(&self) -> PathBuf {
        Path::new("/var/run/netns").join(self.namespace())
    }

    /// The name of the host's end of the node's veth pair.
    pub fn veth(&self) -> String {
        format!("qr-{}-{}", self.cluster, self.number)
    }

    /// The node's cgroup, relative to the root of each hierarchy.
    pub fn cgroup(&self) -> String {
        format!("qr-{}-{}", self.cluster, self.name)
    }

    /// The directory for the node's persistent files.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The directory for the node's sockets and other volatile files.
    pub fn run(&self) -> &Path {
        &self.run
    }

    /// The kubelet's root directory.
    pub fn kubelet_root(&self) -> PathBuf {
        self.root.join("kubelet")
    }

    /// Path of containerd's socket.
    pub fn containerd_socket(&self) -> PathBuf {
        self.run.join("containerd.sock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_or_long_cluster_name_is_rejected_and_interface_names_fit_15_bytes() {
        for name in ["", "elevenbytes", "Upper", "a/b", "a b"] {
            assert!(Layout::new(name).is_err(), "{name:?}");
        }
        let layout = Layout::new("tenbytes-1").unwrap();
        let longest = layout
            .nodes()
            .iter()
            .map(|node| node.veth().len())
            .max()
            .unwrap();
        assert!(longest <= 15 && layout.bridge().len() <= 15);
        assert!(layout.satellites()[0].check_fits().is_err());
    }

    #[test]
    fn main_and_secondary_test_clusters_share_network_bridge_and_have_distinct_addresses() {
        let main = Layout::new("main").unwrap();
        let mut taken = Vec::new();
        for layout in [vec![main.clone()], main.satellites()].concat() {
            assert_eq!(layout.bridge(), main.bridge());
            taken.push(layout.addresses().host.to_string());
            for node in layout.nodes_and_machines() {
                taken.extend([node.address(), node.pod_network(), node.veth()]);
            }
        }
        let distinct: std::collections::BTreeSet<_> = taken.iter().collect();
        assert_eq!(distinct.len(), taken.len(), "{taken:?}");
    }
}
