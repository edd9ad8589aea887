//! A partitionable network: each server has a network namespace, connected by a veth pair to one of two bridges.
//!
//! ```text
//!   clients  10.213.N.254 on both bridges
//!     |-- bridge a -- veth -- server 1  10.213.N.1
//!     |            `- veth -- server 2  10.213.N.2
//!     `-- bridge b -- veth -- server 3  10.213.N.3     cut off from 1 and 2, not from its clients
//! ```
//!
//! A partition moves a server's veth to the other bridge. Clients can always reach every server, because an isolated
//! server that still answers its clients is the case worth testing.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process;

use anyhow::{Context, Result};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use crate::shell;

/// Last byte of the clients' address.
pub const CLIENTS: u8 = 254;

/// The `ip route` option for CUBIC, Linux's default TCP congestion control. It gives a delay or a packet loss the same effect
/// on every machine.
const CONGESTION_CONTROL: &[&str] = &["congctl", "cubic"];

/// Index of the start time among the fields of `/proc/PID/stat` that follow the command name.
const STARTED_AT: usize = 19;

/// The network of one ensemble, which is removed on drop. Creating a network also removes the networks of killed test runs.
#[derive(Debug)]
pub struct Network {
    /// The network number: the third byte of its addresses, and part of its interface and namespace names.
    number: u8,
    servers: u8,
}

/// A side of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The side on which all servers start.
    A,
    /// The side to which partitioned servers are moved.
    B,
}

impl Network {
    /// Creates network namespaces for the servers 1 to `servers`, with no partition between them.
    ///
    /// # Errors
    /// Fails if the user is not root.
    pub fn create(servers: u8) -> Result<Self> {
        let _lock = crate::cache::lock("networks")?;
        remove_abandoned()?;
        let owner = owner(process::id()).context("no such process as this one")?;
        let first = u8::try_from(process::id() % 200).unwrap_or_default();
        let number = (0..50)
            .map(|n| first.wrapping_add(n))
            .find(|number| !has_link(&bridge(*number, Side::A)))
            .context("no free number for a network")?;
        let network = Self { number, servers };
        for side in [Side::A, Side::B] {
            let name = bridge(number, side);
            ip(&["link", "add", &name, "type", "bridge"])?;
            ip(&["link", "set", &name, "alias", &owner])?;
            let clients = format!("{}/32", network.address(CLIENTS));
            ip(&["address", "add", &clients, "dev", &name])?;
            ip(&["link", "set", &name, "up"])?;
        }
        for server in 1..=servers {
            let (namespace, veth) = (network.name(server), network.veth(server));
            ip(&["netns", "add", &namespace])?;
            ip(&[
                "link", "add", &veth, "type", "veth", "peer", "name", "eth0", "netns", &namespace,
            ])?;
            ip(&["link", "set", &veth, "up"])?;
            let address = format!("{}/24", network.address(server));
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
            ip(&["-n", &namespace, "address", "add", &address, "dev", "eth0"])?;
            ip(&["-n", &namespace, "link", "set", "eth0", "up"])?;
            let subnet = format!("{}/24", network.address(0));
            let route = ["-n", &namespace, "route", "replace", &subnet, "dev", "eth0"];
            ip(&[&route, CONGESTION_CONTROL].concat())?;
            network.place(server, Side::A)?;
        }
        Ok(network)
    }

    /// Moves a server to one side of the partition.
    ///
    /// # Errors
    /// Fails if the network no longer exists.
    pub fn place(&self, server: u8, side: Side) -> Result<()> {
        let bridge = bridge(self.number, side);
        ip(&["link", "set", &self.veth(server), "master", &bridge])?;
        let to = format!("{}/32", self.address(server));
        let from = self.address(CLIENTS).to_string();
        let route = ["route", "replace", &to, "dev", &bridge, "src", &from];
        ip(&[&route, CONGESTION_CONTROL].concat())
    }

    /// Lets all servers reach each other again.
    ///
    /// # Errors
    /// As [`Network::place`].
    pub fn heal(&self) -> Result<()> {
        (1..=self.servers).try_for_each(|server| self.place(server, Side::A))
    }

    /// The address of a server.
    #[must_use]
    pub fn address(&self, server: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.number, server)
    }

    /// Path of a server's network namespace file.
    #[must_use]
    pub fn namespace(&self, server: u8) -> PathBuf {
        namespace(self.number, server)
    }

    /// Kills all processes in a server's network namespace.
    fn end_processes(&self, server: u8) -> Result<()> {
        let program = shell::find("ip").context("no ip (iproute2)")?;
        let ids = shell::call(program, &["netns", "pids", &self.name(server)])?;
        for id in ids.split_whitespace() {
            let id = Pid::from_raw(id.parse()?).context("a process id of 0")?;
            match kill_process(id, Signal::KILL) {
                Ok(()) | Err(Errno::SRCH) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn name(&self, server: u8) -> String {
        format!("qmix{}-{server}", self.number)
    }

    fn veth(&self, server: u8) -> String {
        format!("qmix{}c{server}", self.number)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let mut left = Vec::new();
        for server in 1..=self.servers {
            if self.namespace(server).exists() {
                left.push(ip(&["netns", "delete", &self.name(server)]));
            }
            if has_link(&self.veth(server)) {
                // Ignore the error: the kernel may be removing the veth pair together with its namespace.
                drop(ip(&["link", "delete", &self.veth(server)]));
            }
        }
        // Remove bridge A last: while it exists, no other test can take this network's number.
        for side in [Side::B, Side::A] {
            let name = bridge(self.number, side);
            if has_link(&name) {
                left.push(ip(&["link", "delete", &name]));
            }
        }
        for error in left.into_iter().filter_map(Result::err) {
            eprintln!("a part of the network stays: {error:#}");
        }
    }
}

/// Cleans up after killed test runs: removes each network whose owning process is gone, and kills the servers in it.
fn remove_abandoned() -> Result<()> {
    for number in 0..=u8::MAX {
        let link = Path::new("/sys/class/net").join(bridge(number, Side::A));
        let Ok(alias) = fs::read_to_string(link.join("ifalias")) else {
            continue;
        };
        let alias = alias.trim();
        let id = alias.split(' ').next().unwrap_or_default().parse();
        // The bridge's interface alias names the process that owns it. A bridge without one is still being created.
        let Ok(id) = id else { continue };
        if owner(id).is_some_and(|owner| owner == alias) {
            continue;
        }
        let servers = (1..=u8::MAX)
            .take_while(|n| namespace(number, *n).exists())
            .last();
        let left = Network {
            number,
            servers: servers.unwrap_or_default(),
        };
        for server in 1..=left.servers {
            left.end_processes(server)?;
        }
        eprintln!("removing the network {number} of process {id}, which is gone");
    }
    Ok(())
}

/// Returns the owner tag for process `id`: its pid and, because pids are reused, its start time. `None` if the process is
/// dead.
fn owner(id: u32) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The command name, in parentheses, may contain any character, so split at the last `)`.
    let (_, rest) = stat.rsplit_once(") ")?;
    let started = rest.split(' ').nth(STARTED_AT)?;
    // A zombie is still listed in /proc, but counts as dead.
    if rest.starts_with(['Z', 'X']) {
        return None;
    }
    Some(format!("{id} {started}"))
}

fn namespace(number: u8, server: u8) -> PathBuf {
    Path::new("/var/run/netns").join(format!("qmix{number}-{server}"))
}

fn bridge(number: u8, side: Side) -> String {
    let side = match side {
        Side::A => 'a',
        Side::B => 'b',
    };
    format!("qmix{number}{side}")
}

fn has_link(name: &str) -> bool {
    fs::symlink_metadata(Path::new("/sys/class/net").join(name)).is_ok()
}

fn ip(arguments: &[&str]) -> Result<()> {
    let program = shell::find("ip").context("no ip (iproute2)")?;
    shell::call(program, arguments)?;
    Ok(())
}
