//! The cluster network: one network namespace per node, each connected to a bridge on the host by a veth pair.
//!
//! ```text
//!   host  172.30.0.1 on the bridge: API server, etcd, DNS
//!     |-- veth -- node1  172.30.0.11   pods 10.244.1.0/24
//!     |-- veth -- node2  172.30.0.12   pods 10.244.2.0/24
//!     `-- veth -- node3  172.30.0.13   pods 10.244.3.0/24
//! ```
//!
//! Machines outside the cluster are further namespaces on the bridge, from 172.30.0.14 on. The first satellite (an extra one-node
//! cluster) adds the host address 172.30.0.2 to the bridge, and the node 172.30.0.21 with the pods 10.244.11.0/24.
//!
//! With `QUORATE_E2E_IPV6`, all addresses are IPv6 instead. Static routes connect the pod networks, and all traffic
//! stays within these private addresses. Partitions are real: the node's veth link goes down, or its namespace drops
//! packets.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, anyhow, bail};

use crate::cluster::layout::{Layout, Node, addresses};
use crate::{linux, shell};

/// Creates the cluster's bridge, network namespaces and routes.
///
/// # Errors
/// Fails if a step fails, for example because another cluster's bridge has the same address.
pub fn create(layout: &Layout) -> Result<()> {
    let bridge = layout.bridge();
    let host = layout.addresses().host.to_string();
    let holders = shell::call("ip", &["-brief", "address", "show", "to", &host])?;
    if let Some(holder) = holders.split_whitespace().next() {
        bail!("{holder} has the address {host} already; take that cluster down first");
    }
    if layout.satellite().is_none() {
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&["link", "set", &bridge, "up"])?;
        firewall(layout, "-I")?;
    }
    add_address(&host, &bridge, ip)?;
    for node in layout.nodes() {
        attach(layout, &node)?;
        ip(&["route", "add", &node.pod_network(), "via", &node.address()])?;
    }
    if layout.satellite().is_some() {
        return Ok(());
    }
    // The host reaches Services through the first node, whose kube-proxy masquerades for it.
    let first = layout.node(1)?;
    ip(&[
        "route",
        "add",
        addresses().services,
        "via",
        &first.address(),
    ])
}

/// Creates the namespace of a node or machine on the bridge, with routes to the pods of the other nodes.
///
/// # Errors
/// Fails if the namespace exists already, or the bridge does not exist.
pub fn attach(layout: &Layout, node: &Node) -> Result<()> {
    let (namespace, veth) = (node.namespace(), node.veth());
    ip(&["netns", "add", &namespace])?;
    ip(&[
        "link", "add", &veth, "type", "veth", "peer", "name", "eth0", "netns", &namespace,
    ])?;
    ip(&["link", "set", &veth, "master", &layout.bridge(), "up"])?;
    inside(node, &["ip", "link", "set", "lo", "up"])?;
    add_address(&node.address(), "eth0", |words| {
        inside(node, &[&["ip"], words].concat())
    })?;
    inside(node, &["ip", "link", "set", "eth0", "up"])?;
    let (host, any) = (layout.addresses().host, addresses().any);
    inside(node, &["ip", "route", "add", any, "via", &host.to_string()])?;
    for other in layout.routed_nodes() {
        let (pods, gateway) = (other.pod_network(), other.address());
        if gateway != node.address() {
            inside(node, &["ip", "route", "add", &pods, "via", &gateway])?;
        }
    }
    let forwarding = match host.is_ipv6() {
        true => "net.ipv6.conf.all.forwarding=1",
        false => "net.ipv4.ip_forward=1",
    };
    inside(node, &["sysctl", "-qw", forwarding])
}

/// Adds `address` to `device`. Disables IPv6 duplicate address detection, during which no socket could bind the address.
fn add_address(address: &str, device: &str, ip: impl Fn(&[&str]) -> Result<()>) -> Result<()> {
    let address = format!("{address}/{}", addresses().bridge_prefix);
    let mut words = vec!["address", "add", &address, "dev", device];
    words.extend(addresses().host.is_ipv6().then_some("nodad"));
    ip(&words)
}

/// Removes the namespaces, routes and bridge that [`create`] made, if they exist. Processes in the namespaces must be gone.
///
/// # Errors
/// Fails if an existing resource cannot be removed.
pub fn remove(layout: &Layout) -> Result<()> {
    layout.nodes_and_machines().iter().try_for_each(detach)?;
    if layout.satellite().is_some() {
        for node in layout.nodes() {
            ip(&["route", "flush", "exact", &node.pod_network()])?;
        }
        let host = layout.addresses().host.to_string();
        return match has_link(&layout.bridge()) {
            true => ip(&["address", "flush", "dev", &layout.bridge(), "to", &host]),
            false => Ok(()),
        };
    }
    if has_link(&layout.bridge()) {
        ip(&["link", "delete", &layout.bridge()])?;
    }
    while has_firewall_rule(layout) {
        firewall(layout, "-D")?;
    }
    Ok(())
}

/// Removes the namespace of a node or machine, if it exists. Its processes must be gone.
///
/// # Errors
/// Fails if the namespace or its veth pair cannot be removed.
pub fn detach(node: &Node) -> Result<()> {
    if node.namespace_path().exists() {
        ip(&["netns", "delete", &node.namespace()])?;
    }
    // The kernel removes the veth pair of a deleted namespace asynchronously.
    match ip(&["link", "delete", &node.veth()]) {
        Err(error) if has_link(&node.veth()) => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Lists the cluster's network namespaces, interfaces and iptables rule that still exist.
pub fn leftovers(layout: &Layout) -> Vec<String> {
    let nodes = layout.nodes_and_machines();
    let owns_bridge = layout.satellite().is_none();
    let namespaces = nodes
        .iter()
        .filter(|node| node.namespace_path().exists())
        .map(|node| format!("network namespace {}", node.namespace()));
    let links = nodes
        .iter()
        .map(Node::veth)
        .chain(owns_bridge.then(|| layout.bridge()))
        .filter(|link| has_link(link))
        .map(|link| format!("network interface {link}"));
    let rule = (owns_bridge && has_firewall_rule(layout))
        .then(|| format!("iptables rule for {}", layout.bridge()));
    namespaces.chain(links).chain(rule).collect()
}

/// Takes a node's veth link down, which cuts it off from all other nodes and from the API server.
///
/// # Errors
/// Fails if the node's veth link does not exist.
pub fn isolate(node: &Node) -> Result<()> {
    ip(&["link", "set", &node.veth(), "down"])
}

/// Brings a node's veth link up again, after [`isolate`].
///
/// # Errors
/// Fails if the node's veth link does not exist.
pub fn rejoin(node: &Node) -> Result<()> {
    ip(&["link", "set", &node.veth(), "up"])
}

/// Returns a command that will run inside of a node's network namespace.
pub fn command_inside(node: &Node, program: impl AsRef<Path>) -> Command {
    let mut command = Command::new("nsenter");
    command
        .arg(format!("--net={}", node.namespace_path().display()))
        .arg(program.as_ref());
    command
}

/// Runs a command inside of a node's network namespace.
///
/// # Errors
/// Fails if the command fails.
pub(super) fn inside(node: &Node, words: &[&str]) -> Result<()> {
    let (program, arguments) = words.split_first().context("an empty command")?;
    shell::run(command_inside(node, program).args(arguments))?;
    Ok(())
}

/// Environment variable with the path of the host's network namespace. It is set for processes that run in a node's namespace.
pub const HOST_NAMESPACE: &str = "QUORATE_E2E_HOST_NET";

/// Returns the path of the host's network namespace, if this process runs in a node's namespace.
pub(super) fn host_namespace() -> Option<PathBuf> {
    std::env::var_os(HOST_NAMESPACE).map(PathBuf::from)
}

/// Runs `work` on a thread in the host's network namespace, from which every node is reachable even during a partition between
/// nodes. The threads and processes that `work` starts inherit the namespace.
///
/// # Errors
/// Fails if `work` fails or panics, or the namespace cannot be entered.
pub fn on_host<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let enter_and_work = || {
        if let Some(host) = host_namespace() {
            linux::enter_network_namespace(&File::open(host)?)?;
        }
        work()
    };
    thread::scope(|scope| scope.spawn(enter_and_work).join())
        .map_err(|_| anyhow!("a thread in the host's network panicked"))?
}

fn ip(arguments: &[&str]) -> Result<()> {
    match host_namespace() {
        None => shell::call("ip", arguments)?,
        Some(host) => {
            let mut command = Command::new("nsenter");
            let net = format!("--net={}", host.display());
            shell::run(command.arg(net).arg("ip").args(arguments))?
        }
    };
    Ok(())
}

/// Whether the host has the network interface `name`. Asks `ip`, because `/sys` shows the namespace in which it was mounted.
fn has_link(name: &str) -> bool {
    ip(&["link", "show", "dev", name]).is_ok()
}

/// Inserts, deletes or checks the iptables rule that accepts traffic between nodes. With `bridge-nf-call-iptables`, bridged
/// frames pass the host's FORWARD chain, whose policy Docker sets to DROP.
fn firewall(layout: &Layout, action: &str) -> Result<()> {
    let bridge = layout.bridge();
    let rule = ["FORWARD", "-i", &bridge, "-o", &bridge, "-j", "ACCEPT"];
    let iptables = shell::find(addresses().iptables).context("no iptables")?;
    shell::run(Command::new(iptables).args(["-w", action]).args(rule))?;
    Ok(())
}

fn has_firewall_rule(layout: &Layout) -> bool {
    shell::find("iptables").is_some() && firewall(layout, "-C").is_ok()
}
