//! Builds the `server.N` line of a server that is not in the membership: a joining member or an unlisted observer
//! (`--pod-host`, `--observer`).
//!
//! An Apache server joins with a membership that includes itself, which differs from what all other servers have under
//! the same version. Quorate leaves the membership unchanged and keeps the extra line local to this server, which
//! cannot vote until a reconfiguration adds it.

use std::net::Ipv6Addr;

use quorate_zoo_cfg::parser::{ConfigError, Reader};
use zk_wire::membership::{HostPort, Membership, Role, ServerSpec};

/// The default quorum and election ports, used if the members do not all have the same ports.
const PEER_PORTS: (u16, u16) = (2888, 3888);

/// The default client port, used if the members do not all have the same client port.
pub const CLIENT_PORT: u16 = 2181;

/// Maximum length of a host name in bytes (RFC 1035).
const HOST_LEN_MAX: usize = 253;

/// Returns the value shared by all items, or `None` if the items differ or there are none.
fn common<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

/// Builds the server line for an unlisted server at `host`, using the same ports as `members` if they all agree.
pub(super) fn own_line(
    r: &Reader,
    host: &str,
    role: Role,
    members: &Membership,
) -> Result<ServerSpec, ConfigError> {
    check_host(host)?;
    let lines = || members.servers.values();
    let peers = common(lines().map(|line| (line.quorum_port, line.election_port)));
    let (quorum_port, election_port) = peers.unwrap_or(PEER_PORTS);
    let client = if r.port("clientPort")?.is_some() {
        None
    } else {
        let ports = lines().map(|line| line.client.as_ref().map(|client| client.port));
        common(ports).unwrap_or(Some(CLIENT_PORT))
    };
    Ok(ServerSpec {
        host: host.to_owned(),
        quorum_port,
        election_port,
        extra_addresses: Vec::new(),
        role,
        client: client.map(|port| HostPort {
            host: "0.0.0.0".into(),
            port,
        }),
    })
}

/// Checks that `host` is a valid host name or IP address, because it is sent to the other servers.
///
/// # Errors
/// Fails if it is neither.
pub fn check_host(host: &str) -> Result<(), ConfigError> {
    let of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_name = !host.is_empty() && host.len() <= HOST_LEN_MAX && host.chars().all(of_name);
    if is_name || host.parse::<Ipv6Addr>().is_ok() {
        return Ok(());
    }
    Err(ConfigError::PodHost {
        host: host.chars().take(HOST_LEN_MAX).collect(),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::JvmFlags;

    fn line(config: &str, host: &str, members: &str) -> Result<String, ConfigError> {
        let r = Reader::new(Path::new("zoo.cfg"), config, &JvmFlags::default());
        let members = Membership::parse(members).unwrap();
        own_line(&r, host, Role::Participant, &members).map(|line| line.to_string())
    }

    #[test]
    fn joining_server_uses_member_ports_if_uniform_and_defaults_otherwise() {
        let line = |config, members| line(config, "h", members).unwrap();
        let same = "server.1=a:1:2;3\nserver.2=b:1:2;b:3";
        assert_eq!(line("", same), "h:1:2:participant;0.0.0.0:3");
        assert_eq!(line("clientPort=7", same), "h:1:2:participant");
        let other = "server.1=a:1:2;3\nserver.2=b:1:4;b:5";
        assert_eq!(line("", other), "h:2888:3888:participant;0.0.0.0:2181");
        assert_eq!(line("", "server.1=a:1:2"), "h:1:2:participant");
    }

    #[test]
    fn pod_host_must_be_host_name_or_ip_address() {
        let members = "server.1=a:1:2;3";
        for good in ["zoo-3.zoo.ns.svc.cluster.local", "10.0.0.1", "fd00::1"] {
            assert!(line("", good, members).is_ok(), "{good}");
        }
        let long = "a".repeat(254);
        for bad in ["", "a b", "a:1", "a;b", "a,b", "a\n", "ä", long.as_str()] {
            let said = line("", bad, members).unwrap_err().to_string();
            assert!(said.contains("--pod-host"), "{said}");
        }
    }
}
