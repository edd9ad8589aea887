//! Adds a fixed delay between the pods of different nodes.

use std::time::Duration;

use anyhow::Result;

use crate::cluster::firewall::FirewallRule;
use crate::cluster::layout::Node;
use crate::delay::DelayQueue;

/// Delays the packets that a node sends to the pods of other nodes. Dropping the value ends the delay.
#[derive(Debug)]
pub struct EgressDelay {
    _rule: FirewallRule,
    _queue: DelayQueue,
}

impl EgressDelay {
    /// Starts delaying packets. If the netfilter queue fails, packets pass undelayed, so the caller should measure the
    /// latency.
    ///
    /// # Errors
    /// Fails if the node does not exist, or the kernel lacks the iptables target `NFQUEUE`.
    pub fn start(node: &Node, delay: Duration) -> Result<Self> {
        Ok(Self {
            _rule: FirewallRule::outgoing(node, &DelayQueue::target())?,
            _queue: DelayQueue::start(node.namespace_path().as_ref(), delay)?,
        })
    }
}
