//! Injects slow links, packet loss and firewall rules.
//!
//! `tc` shapes the egress traffic of a server's namespace. If the kernel has `netem`, packets get a variable delay.
//! Otherwise `tbf` limits the bandwidth and drops some packets. One-way loss uses a wrong MAC address for the
//! destination, so packets disappear without an error.

use std::path::Path;

use anyhow::{Context, Result};
use quorate_testkit::delay::DelayQueue;
use quorate_testkit::network::Network;
use quorate_testkit::random::Random;
use quorate_testkit::shell;

/// An unused MAC address. Packets sent to it are silently lost.
const NOBODY: &str = "02:00:00:00:00:01";

/// Tracks the link faults that are currently injected into a network.
#[derive(Debug, Default)]
pub struct Links {
    slow: Vec<u8>,
    cut: Vec<(u8, u8)>,
    /// The active iptables rules, each with the server whose inbound packets it matches.
    filtered: Vec<(u8, String)>,
    has_netem: bool,
}

impl Links {
    /// Creates a tracker without faults, and detects whether the kernel has `netem`.
    ///
    /// # Errors
    /// Fails if the `netem` queue that was added for the detection cannot be removed.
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

    /// Slows a server's outgoing traffic by a random amount, and returns the `tc` parameters that were used.
    ///
    /// # Errors
    /// Fails if the command fails in the server's network namespace.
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

    /// Silently drops all packets from the server `from` to the server `to`.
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

    /// Applies an iptables `action` to the TCP packets that the server `to` receives from the servers `from`.
    ///
    /// # Errors
    /// When there is no iptables, or the kernel lacks a match or target.
    pub fn filter(&mut self, network: &Network, from: &[u8], to: u8, action: &str) -> Result<()> {
        let sources: Vec<String> = from
            .iter()
            .map(|id| network.address(*id).to_string())
            .collect();
        let rule = format!("INPUT -p tcp -s {} {action}", sources.join(","));
        // Append delay rules, and insert all others at the front. A delay rule also accepts the packet, so a
        // drop rule after it would never apply.
        let operation = if action == DelayQueue::target() {
            "-A"
        } else {
            "-I"
        };
        run_line(network, to, "iptables", &format!("-w {operation} {rule}"))?;
        self.filtered.push((to, rule));
        Ok(())
    }

    /// Drops the TCP packets from the servers `from` to the server `to` whose source or destination port is in `ports`.
    ///
    /// # Errors
    /// As [`Links::filter`].
    pub fn cut_ports(
        &mut self,
        network: &Network,
        from: &[u8],
        to: u8,
        ports: impl Iterator<Item = u16>,
    ) -> Result<()> {
        let ports: Vec<String> = ports.map(|port| port.to_string()).collect();
        let action = format!("-m multiport --ports {} -j DROP", ports.join(","));
        self.filter(network, from, to, &action)
    }

    /// Limits the bandwidth from one server to each of the servers `to`, with a queue of 100 ms.
    ///
    /// # Errors
    /// When the kernel lacks `htb` or `u32`.
    pub fn limit(&mut self, network: &Network, from: u8, to: &[u8], mbit: u64) -> Result<()> {
        let tc = |line: &str| run_line(network, from, "tc", line);
        tc("qdisc add dev eth0 root handle 1: htb")?;
        self.slow.push(from);
        // The queue must have room for two packets of 64 KiB, which segmentation offload produces.
        let queue = (mbit * 12_500).max(140_000);
        for id in to {
            let address = network.address(*id);
            tc(&format!(
                "class add dev eth0 parent 1: classid 1:{id} htb rate {mbit}mbit burst 32k cburst 32k"
            ))?;
            tc(&format!(
                "qdisc add dev eth0 parent 1:{id} bfifo limit {queue}"
            ))?;
            tc(&format!(
                "filter add dev eth0 parent 1: protocol ip u32 match ip dst {address} flowid 1:{id}"
            ))?;
        }
        Ok(())
    }

    /// Removes all injected link faults.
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
        for (server, rule) in self.filtered.drain(..) {
            run_line(network, server, "iptables", &format!("-w -D {rule}"))?;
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

fn run_line(network: &Network, server: u8, program: &str, line: &str) -> Result<()> {
    let words: Vec<&str> = line.split(' ').collect();
    inside(&network.namespace(server), program, &words)
}

fn inside(namespace: &Path, program: &str, words: &[&str]) -> Result<()> {
    let program = shell::find(program).with_context(|| format!("{program} is not installed"))?;
    let (net, program) = (
        format!("--net={}", namespace.display()),
        program.display().to_string(),
    );
    let mut all = vec![net.as_str(), program.as_str()];
    all.extend(words);
    shell::call("nsenter", &all)?;
    Ok(())
}
