//! Writes the `zoo.cfg` and `myid` files of local servers, and formats their `server.N` lines.
//!
//! [`Server::configure`](super::Server::configure) lifts some limits for loads and benchmarks. The `write` functions here
//! keep the defaults, for tests that edit the file or check a setting. [`Server::from_config`](super::Server::from_config)
//! runs their files.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

use anyhow::Result;

use super::ports;

/// The default `tickTime` of test servers.
pub(super) const TICK: Duration = Duration::from_millis(500);

/// The role in a `server.N` line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The line names no role, which makes the server a voter.
    Implicit,
    /// The line says `participant`.
    Participant,
    /// The line says `observer`.
    Observer,
}

/// The loopback ports of a server.
#[derive(Debug, Clone, Copy)]
pub struct Ports {
    /// The client port.
    pub client: u16,
    /// The quorum port, to which learners connect while the server leads.
    pub quorum: u16,
    /// The leader election port.
    pub election: u16,
    /// The admin HTTP port. Apache servers use it only if a test enables it.
    pub admin: u16,
}

impl Ports {
    /// Allocates four ports that no other test will get.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn free() -> Result<Self> {
        Ok(Self {
            client: ports::free()?,
            quorum: ports::free()?,
            election: ports::free()?,
            admin: ports::free()?,
        })
    }

    /// The `server.N` line of the voter `id` with these ports on 127.0.0.1.
    #[must_use]
    pub fn member_line(self, id: u8) -> MemberLine {
        MemberLine::new(id, self.quorum, self.election)
    }
}

/// A `server.N` line. It is displayed without a line break.
#[derive(Debug, Clone, Copy)]
pub struct MemberLine {
    /// The server id.
    pub id: u8,
    /// The address of the quorum and election ports.
    pub host: Ipv4Addr,
    /// A second address with the same two ports (`multiAddress.enabled`).
    pub second_host: Option<Ipv4Addr>,
    /// The quorum port.
    pub quorum: u16,
    /// The leader election port.
    pub election: u16,
    /// Whether the server votes.
    pub role: Role,
    /// The client address, if the line includes it.
    pub client: Option<SocketAddr>,
}

impl MemberLine {
    /// Returns the line of a voter on 127.0.0.1, without a client address.
    #[must_use]
    pub fn new(id: u8, quorum: u16, election: u16) -> Self {
        Self {
            id,
            host: Ipv4Addr::LOCALHOST,
            second_host: None,
            quorum,
            election,
            role: Role::Implicit,
            client: None,
        }
    }

    /// Replaces the line's role.
    #[must_use]
    pub fn with_role(self, role: Role) -> Self {
        Self { role, ..self }
    }

    /// Adds a client port on 127.0.0.1 to the line.
    #[must_use]
    pub fn with_client_port(self, port: u16) -> Self {
        let client = Some((Ipv4Addr::LOCALHOST, port).into());
        Self { client, ..self }
    }
}

impl fmt::Display for MemberLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (quorum, election) = (self.quorum, self.election);
        write!(f, "server.{}={}:{quorum}:{election}", self.id, self.host)?;
        if let Some(host) = self.second_host {
            write!(f, "|{host}:{quorum}:{election}")?;
        }
        f.write_str(match self.role {
            Role::Implicit => "",
            Role::Participant => ":participant",
            Role::Observer => ":observer",
        })?;
        self.client.map_or(Ok(()), |client| write!(f, ";{client}"))
    }
}

/// Returns the lines with which the `zoo.cfg` of every test server begins.
pub(super) fn base_lines(data: &Path, client: SocketAddr, admin: u16, tick: Duration) -> String {
    format!(
        "dataDir={}\nclientPort={}\nclientPortAddress={host}\ntickTime={}\ninitLimit=20\nsyncLimit=10\n\
         4lw.commands.whitelist=*\nadmin.serverPort={admin}\nadmin.serverAddress={host}\n",
        data.display(),
        client.port(),
        tick.as_millis(),
        host = client.ip(),
    )
}

/// Writes a `zoo.cfg` that ends with `extra` into `directory`, creates `data` next to it, and returns the file's path.
///
/// # Errors
/// Fails if the directory cannot be written.
pub fn write(directory: &Path, client: u16, admin: u16, extra: &str) -> Result<PathBuf> {
    let (data, path) = (directory.join("data"), directory.join("zoo.cfg"));
    fs::create_dir_all(&data)?;
    let base = base_lines(&data, (Ipv4Addr::LOCALHOST, client).into(), admin, TICK);
    fs::write(&path, format!("{base}preAllocSize=64\n{extra}"))?;
    Ok(path)
}

/// Like [`write()`], and also writes `myid`. `extra` must include the `server.N` lines.
///
/// # Errors
/// Fails if the directory cannot be written.
pub fn write_member(directory: &Path, id: u8, ports: Ports, extra: &str) -> Result<PathBuf> {
    let path = write(directory, ports.client, ports.admin, extra)?;
    fs::write(directory.join("data/myid"), format!("{id}\n"))?;
    Ok(path)
}

/// Configures one member for each role in the subdirectories `s1`, `s2` and so on. Returns the paths of their `zoo.cfg`.
///
/// # Errors
/// Fails if the directory cannot be written or no port is free.
pub fn write_ensemble(directory: &Path, roles: &[Role], extra: &str) -> Result<Vec<PathBuf>> {
    let (mut lines, mut members) = (extra.to_owned(), Vec::new());
    for (id, role) in (1..).zip(roles) {
        let ports = Ports::free()?;
        lines += &format!("{}\n", ports.member_line(id).with_role(*role));
        members.push((id, ports));
    }
    let write = |(id, ports)| write_member(&directory.join(format!("s{id}")), id, ports, &lines);
    members.into_iter().map(write).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_line_has_its_optional_parts_in_zookeepers_order() {
        let voter = MemberLine::new(3, 2888, 3888);
        assert_eq!(voter.to_string(), "server.3=127.0.0.1:2888:3888");
        let full = MemberLine {
            second_host: Some(Ipv4Addr::new(127, 0, 0, 2)),
            ..voter.with_role(Role::Observer).with_client_port(2181)
        };
        assert_eq!(
            full.to_string(),
            "server.3=127.0.0.1:2888:3888|127.0.0.2:2888:3888:observer;127.0.0.1:2181"
        );
    }
}
