//! Injects slow links and one-way packet loss.
//!
//! `tc` shapes the egress traffic of a server's namespace. If the kernel has `netem`, packets get a variable delay.
//! Otherwise `tbf` limits the bandwidth and drops some packets. One-way loss uses a wrong MAC address for the
//! destination, so packets disappear without an error.

use std::path::Path;

use anyhow::{Context, Result};

use crate::lab::network::Network;
use crate::lab::random::Random;
use crate::shell;

/// An unused MAC address. Packets sent to it are silently lost.
const NOBODY: &str = "02:00:00:00:00:01";

/// Last address byte of the black-hole gateway, and the number of the routing table that routes to it.
const NOWHERE: u8 = 200;

/// Tracks the link faults that are currently injected into a network.
#[derive(Debug)]
pub struct Links {
    slow: Vec<u8>,
    cut: Vec<(u8, u8)>,
    /// The server id of each active rule that drops the packets of a port.
    filtered: Vec<u8>,
    has_netem: bool,
}

impl Links {
    /// Finds out what the kernel can do.
    ///
    /// # Errors
    /// When there is no `tc`.
    pub fn new(network: &Network) -> Result<Self> {
        let namespace = network.namespace(1);
        let has_netem = tc(
            &namespace,
            &["add", "dev", "eth0", "root", "netem", "delay", "1ms"],
        )
        .is_ok();
        if has_netem {
            tc(&namespace, &["delete", "dev", "eth0", "root"])?;
        }
        Ok(Self {
            slow: Vec::new(),
            cut: Vec::new(),
            filtered: Vec::new(),
            has_netem,
        })
    }

    /// Makes slow what a server sends, and says how.
    ///
    /// # Errors
    /// When the network is gone.
    pub fn slow(&mut self, network: &Network, server: u8, random: &mut Random) -> Result<String> {
        let mut words = vec!["replace", "dev", "eth0", "root"];
        let (first, second);
        if self.has_netem {
            first = format!("{}ms", 5 + random.below(200));
            second = format!("{}ms", 1 + random.below(100));
            words.extend(["netem", "delay", &first, &second]);
        } else {
            first = format!("{}kbit", 100 + random.below(900));
            second = format!("{}ms", 20 + random.below(400));
            words.extend(["tbf", "rate", &first, "burst", "2000", "latency", &second]);
        }
        tc(&network.namespace(server), &words)?;
        self.slow.push(server);
        Ok(words.split_off(4).join(" "))
    }

    /// Loses everything that one server sends to another.
    ///
    /// # Errors
    /// As [`Links::slow`].
    pub fn cut(&mut self, network: &Network, from: u8, to: u8) -> Result<()> {
        let address = network.address(to).to_string();
        let words = [
            "neigh",
            "replace",
            &address,
            "lladdr",
            NOBODY,
            "nud",
            "permanent",
            "dev",
            "eth0",
        ];
        inside(&network.namespace(from), "ip", &words)?;
        self.cut.push((from, to));
        Ok(())
    }

    /// Loses the TCP packets that one server sends to another, from or to one of these ports.
    ///
    /// # Errors
    /// As [`Links::slow`].
    pub fn cut_ports(&mut self, network: &Network, from: u8, to: u8, ports: &[u16]) -> Result<()> {
        let ip = |line: String| {
            inside(
                &network.namespace(from),
                "ip",
                &line.split(' ').collect::<Vec<_>>(),
            )
        };
        let (gateway, target) = (network.address(NOWHERE), network.address(to));
        ip(format!(
            "neigh replace {gateway} lladdr {NOBODY} nud permanent dev eth0"
        ))?;
        ip(format!(
            "route replace default via {gateway} table {NOWHERE}"
        ))?;
        for (port, side) in ports
            .iter()
            .flat_map(|port| [(port, "sport"), (port, "dport")])
        {
            ip(format!(
                "rule add to {target} ipproto tcp {side} {port} table {NOWHERE}"
            ))?;
            self.filtered.push(from);
        }
        Ok(())
    }

    /// Makes all links good again.
    ///
    /// # Errors
    /// As [`Links::slow`].
    pub fn heal(&mut self, network: &Network) -> Result<()> {
        self.slow.sort_unstable();
        self.slow.dedup();
        for server in self.slow.drain(..) {
            tc(
                &network.namespace(server),
                &["delete", "dev", "eth0", "root"],
            )?;
        }
        for server in self.filtered.drain(..) {
            let words = ["rule", "delete", "table", &NOWHERE.to_string()];
            inside(&network.namespace(server), "ip", &words)?;
        }
        self.cut.sort_unstable();
        self.cut.dedup();
        for (from, to) in self.cut.drain(..) {
            let address = network.address(to).to_string();
            let words = ["neigh", "delete", &address, "dev", "eth0"];
            inside(&network.namespace(from), "ip", &words)?;
        }
        Ok(())
    }
}

fn tc(namespace: &Path, words: &[&str]) -> Result<()> {
    let mut all = vec!["qdisc"];
    all.extend(words);
    inside(namespace, "tc", &all)
}

fn inside(namespace: &Path, program: &str, words: &[&str]) -> Result<()> {
    let program = shell::find(program).with_context(|| format!("no {program} (iproute2)"))?;
    let (net, program) = (
        format!("--net={}", namespace.display()),
        program.display().to_string(),
    );
    let mut all = vec![net.as_str(), program.as_str()];
    all.extend(words);
    shell::call("nsenter", &all)?;
    Ok(())
}
