//! Simulates a node outage: disconnects the node's network, kills its containers, and suspends its kubelet and
//! container runtime until the node is restored.

use anyhow::Result;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::layout::{Layout, Node};
use crate::cluster::state::State;
use crate::cluster::{cgroups, network, processes};

/// A node outage in progress. Dropping it restores the node.
#[derive(Debug)]
pub struct NodeOutage {
    node: Node,
    stopped: Vec<processes::Identity>,
}

impl NodeOutage {
    /// Starts an outage of `node`. Its network goes down first, so that peers see no connection close, as in a power failure.
    ///
    /// # Errors
    /// Fails if the node's veth link does not exist, or one of its processes cannot be stopped.
    pub fn new(layout: &Layout, node: &Node) -> Result<Self> {
        let daemons = State::load(layout)?.processes;
        let of_node = format!("-{}", node.name);
        network::isolate(node)?;
        let mut lost = Self {
            node: node.clone(),
            stopped: Vec::new(),
        };
        for daemon in daemons
            .iter()
            .filter(|daemon| daemon.name.ends_with(&of_node))
        {
            signal(daemon.identity, Signal::STOP)?;
            lost.stopped.push(daemon.identity);
        }
        let containers = cgroups::processes(&node.cgroup());
        let containers = containers.into_iter().filter_map(processes::Identity::of);
        processes::kill(&containers.collect::<Vec<_>>())?;
        Ok(lost)
    }

    /// Ends the outage: resumes the node's daemons and reconnects its network.
    ///
    /// # Errors
    /// Fails if the node's veth link no longer exists.
    pub fn comes_back(mut self) -> Result<()> {
        self.undo()
    }

    fn undo(&mut self) -> Result<()> {
        for daemon in std::mem::take(&mut self.stopped) {
            signal(daemon, Signal::CONT)?;
        }
        network::rejoin(&self.node)
    }
}

impl Drop for NodeOutage {
    fn drop(&mut self) {
        // `undo` is idempotent, so it is harmless if the outage has ended already.
        if let Err(error) = self.undo() {
            eprintln!("node {} stays lost: {error:#}", self.node.name);
        }
    }
}

fn signal(process: processes::Identity, signal: Signal) -> Result<()> {
    match Pid::from_raw(process.pid).filter(|_| process.is_alive()) {
        Some(pid) => Ok(kill_process(pid, signal)?),
        None => Ok(()),
    }
}
