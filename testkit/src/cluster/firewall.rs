//! Temporary iptables rules for the traffic between a node or machine and the pods of other nodes. The API server, the
//! name server and clients on the host are not affected.

use anyhow::{Context, Result};

use crate::cluster::layout::{Node, addresses};
use crate::cluster::network;
use crate::shell;

/// A rule in the `mangle` table, which kube-proxy leaves alone. Dropping it deletes the rule.
#[derive(Debug)]
pub struct FirewallRule {
    node: Node,
    /// The chain, the matches and the target, separated by spaces.
    rule: String,
}

impl FirewallRule {
    /// Drops all packets between the pods of `node` and those of other nodes.
    ///
    /// # Errors
    /// Fails if iptables fails.
    pub fn partition(node: &Node) -> Result<[Self; 2]> {
        Ok([
            Self::incoming(node, "-j DROP")?,
            Self::outgoing(node, "-j DROP")?,
        ])
    }

    /// Drops the packets that the pods of other nodes send to a TCP port on `node` or its pods.
    ///
    /// # Errors
    /// Fails if iptables fails.
    pub fn block_port(node: &Node, port: u16) -> Result<Self> {
        Self::incoming(node, &format!("-p tcp --dport {port} -j DROP"))
    }

    /// Drops the packets that other pods send to a TCP port of the pod with the address `ip` on `node`.
    ///
    /// # Errors
    /// Fails if iptables fails.
    pub fn block_pod_port(node: &Node, ip: &str, port: u16) -> Result<Self> {
        Self::insert(
            node,
            format!("FORWARD -d {ip} -p tcp --dport {port} -j DROP"),
        )
    }

    fn incoming(node: &Node, action: &str) -> Result<Self> {
        let pods = addresses().pods;
        Self::insert(node, format!("PREROUTING -i eth0 -s {pods} {action}"))
    }

    /// Inserts a rule at the top of the chain that applies the iptables `action` to the packets that `node` sends to the pods of
    /// other nodes.
    pub(super) fn outgoing(node: &Node, action: &str) -> Result<Self> {
        let pods = addresses().pods;
        Self::insert(node, format!("POSTROUTING -o eth0 -d {pods} {action}"))
    }

    fn insert(node: &Node, rule: String) -> Result<Self> {
        iptables(node, "-I", &rule)?;
        let node = node.clone();
        Ok(Self { node, rule })
    }
}

impl Drop for FirewallRule {
    fn drop(&mut self) {
        if let Err(error) = iptables(&self.node, "-D", &self.rule) {
            eprintln!("a rule stays on {}: {error:#}", self.node.name);
        }
    }
}

fn iptables(node: &Node, operation: &str, rule: &str) -> Result<()> {
    let program = shell::find(addresses().iptables).context("no iptables")?;
    let mut command = network::command_inside(node, program);
    command.args(["-w", "-t", "mangle", operation]);
    shell::run(command.args(rule.split(' '))).map(drop)
}
