//! Limits the inbound bandwidth of a pod with a `tc` token bucket filter.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::cluster::layout::Node;
use crate::cluster::network;
use crate::shell;

/// The bridge that CNI creates for the pods of a node.
const PODS_BRIDGE: &str = "cni0";

/// Burst size of the token bucket in bytes: a few packets.
const BURST: &str = "5000";

/// Maximum time that a packet is queued before it is dropped.
const QUEUE: &str = "400ms";

/// Limits the inbound bandwidth of a pod until dropped.
#[derive(Debug)]
pub struct PodThrottle {
    node: Node,
    interface: String,
}

impl PodThrottle {
    /// Limits the traffic to a pod on `node` to `rate`, which is in the syntax of `tc`, such as `150kbit`.
    ///
    /// # Errors
    /// Fails if the pod is not on the node, or the kernel lacks the `tbf` qdisc.
    pub fn new(node: &Node, pod_address: &str, rate: &str) -> Result<Self> {
        let slow = Self {
            node: node.clone(),
            interface: interface(node, pod_address)?,
        };
        let dev = slow.interface.as_str();
        let words = ["tc", "qdisc", "replace", "dev", dev, "root", "tbf"];
        let limits = ["rate", rate, "burst", BURST, "latency", QUEUE];
        network::inside(node, &[&words[..], &limits[..]].concat())?;
        Ok(slow)
    }
}

impl Drop for PodThrottle {
    fn drop(&mut self) {
        let dev = self.interface.as_str();
        let words = ["tc", "qdisc", "delete", "dev", dev, "root"];
        if let Err(error) = network::inside(&self.node, &words) {
            eprintln!("{dev} of {} stays slow: {error:#}", self.node.name);
        }
    }
}

/// Returns the node's end of a pod's veth pair, by looking up the pod's MAC address. The kubelet's probes keep that address in
/// the node's neighbour table.
fn interface(node: &Node, pod_address: &str) -> Result<String> {
    let word =
        |entry: &Value, name: &str| entry.get(name).and_then(Value::as_str).map(str::to_owned);
    let neighbours = list(node, &["ip", "-json", "neigh", "show", pod_address])?;
    let hardware = neighbours
        .iter()
        .find_map(|entry| word(entry, "lladdr"))
        .with_context(|| format!("{} knows no {pod_address}", node.name))?;
    let ports = list(node, &["bridge", "-json", "fdb", "show", "br", PODS_BRIDGE])?;
    ports
        .iter()
        .find(|entry| word(entry, "mac").as_ref() == Some(&hardware))
        .and_then(|entry| word(entry, "ifname"))
        .with_context(|| format!("{pod_address} is behind no port of {PODS_BRIDGE}"))
}

fn list(node: &Node, words: &[&str]) -> Result<Vec<Value>> {
    let (program, arguments) = words.split_first().context("an empty command")?;
    let text = shell::run(network::command_inside(node, program).args(arguments))?;
    serde_json::from_str(&text).with_context(|| format!("{words:?} printed {text}"))
}
