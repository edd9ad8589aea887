//! Parses and formats one `server.N=` line (`QuorumPeer.QuorumServer`).
//!
//! The parser is as lenient as Apache's: it ignores trailing separators, surrounding whitespace and the case of the
//! role. It rejects what Apache rejects, such as a missing port, with an error that suggests a fix.

use crate::error::DecodeError;

/// The role of an ensemble member: voter or observer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A member that votes in elections and acknowledges proposals.
    Participant,
    /// A member that replicates the data but does not vote.
    Observer,
}

/// A host name or IP address with a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// Host name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl std::fmt::Display for HostPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Maximum number of addresses per server, in a `server.N=` line or announced on an election connection. Apache has no
/// such limit.
pub const ADDRESSES_MAX: usize = 16;

/// A host with the quorum and election ports on which other servers reach a member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    /// Host name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    /// Port on which the server, as leader, accepts followers and observers.
    pub quorum_port: u16,
    /// Port for leader election messages.
    pub election_port: u16,
}

/// The addresses and role of one member, as given by its `server.N=` line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerSpec {
    /// Host of the quorum and election ports.
    pub host: String,
    /// Port on which the server, as leader, accepts followers and observers.
    pub quorum_port: u16,
    /// Port for leader election messages.
    pub election_port: u16,
    /// Additional addresses of a multi-address server, sorted as Apache writes them.
    pub extra_addresses: Vec<PeerAddress>,
    /// Whether the server is a voter or an observer.
    pub role: Role,
    /// Address of the client port, if the `server.N=` line specifies one.
    pub client: Option<HostPort>,
}

impl ServerSpec {
    /// Parses the value of a `server.N=` line.
    ///
    /// # Errors
    /// Fails if the value is malformed; the message describes the problem.
    pub fn parse(text: &str) -> Result<Self, DecodeError> {
        let bad = |why: String| DecodeError::Invalid(format!("{text:?}: {why}"));
        let (address, client) = match split_trimmed(text, ';').as_slice() {
            [address] => (*address, None),
            [address, client] => (*address, Some(*client)),
            [] => return Err(bad("the value is empty; write host:2888:3888".into())),
            _ => return Err(bad("it has more than one ';'".into())),
        };
        let (mut addresses, mut roles) = (Vec::new(), Vec::new());
        for part in split_trimmed(address, '|') {
            let (peer_address, role) = parse_peer_address(part).map_err(bad)?;
            addresses.push(peer_address);
            roles.extend(role);
        }
        if addresses.len() > ADDRESSES_MAX {
            return Err(bad(format!("it has more than {ADDRESSES_MAX} addresses")));
        }
        roles.dedup();
        let role = match roles.as_slice() {
            [] => Role::Participant,
            [role] => *role,
            _ => return Err(bad("its addresses have different roles".into())),
        };
        addresses.sort_unstable();
        addresses.dedup();
        let mut addresses = addresses.into_iter();
        let first = addresses.next();
        let first =
            first.ok_or_else(|| bad("the address is missing; write host:2888:3888".into()))?;
        Ok(Self {
            host: first.host,
            quorum_port: first.quorum_port,
            election_port: first.election_port,
            extra_addresses: addresses.collect(),
            role,
            client: client.map(parse_client_address).transpose().map_err(bad)?,
        })
    }

    fn addresses_by(&self, port: impl Fn(&PeerAddress) -> u16) -> Vec<HostPort> {
        let first = PeerAddress {
            host: self.host.clone(),
            quorum_port: self.quorum_port,
            election_port: self.election_port,
        };
        let addresses = std::iter::once(&first).chain(&self.extra_addresses);
        addresses
            .map(|address| HostPort {
                host: address.host.clone(),
                port: port(address),
            })
            .collect()
    }

    /// Whether the host is `0.0.0.0` or `::`, with which a server lists itself to listen on all addresses. No other server
    /// can dial that.
    #[must_use]
    pub fn has_wildcard_host(&self) -> bool {
        super::is_wildcard(&self.host)
    }

    /// Returns all addresses of the server's quorum port.
    #[must_use]
    pub fn quorum_addresses(&self) -> Vec<HostPort> {
        self.addresses_by(|address| address.quorum_port)
    }

    /// Returns all addresses of the server's election port.
    #[must_use]
    pub fn election_addresses(&self) -> Vec<HostPort> {
        self.addresses_by(|address| address.election_port)
    }

    /// Returns each of the server's peer hosts combined with `port`, for example the observer master port.
    #[must_use]
    pub fn addresses_with_port(&self, port: u16) -> Vec<HostPort> {
        self.addresses_by(|_| port)
    }
}

/// Splits like Java's `String.split`, which drops trailing empty parts, and trims each part.
fn split_trimmed(text: &str, separator: char) -> Vec<&str> {
    let mut parts: Vec<&str> = text.split(separator).map(str::trim).collect();
    while parts.last().is_some_and(|part| part.is_empty()) {
        parts.pop();
    }
    parts
}

/// Splits `host:port:..` at colons, keeping a bracketed IPv6 host in one piece and removing its brackets.
fn split_host(text: &str) -> Result<Vec<&str>, String> {
    let Some(rest) = text.strip_prefix('[') else {
        return Ok(split_trimmed(text, ':'));
    };
    let (host, rest) = rest.split_once(']').ok_or("the closing ] is missing")?;
    let mut all = vec![host];
    match rest.strip_prefix(':') {
        Some(rest) => all.extend(split_trimmed(rest, ':')),
        None if rest.is_empty() => {}
        None => return Err("the colon after ] is missing".into()),
    }
    Ok(all)
}

fn parse_port(text: &str) -> Result<u16, String> {
    let port = text.parse::<u16>();
    port.map_err(|_| format!("{text:?} is not a port; write a number up to 65535"))
}

/// Validates a host. A bracketed host could otherwise contain separators or whitespace, and would parse differently
/// after being written back.
fn validate_host(text: &str) -> Result<&str, String> {
    let unnameable = |c: char| c.is_whitespace() || c.is_control() || r"\,=|[]".contains(c);
    if text.is_empty() {
        return Err("the host before the port is missing".into());
    }
    if text.contains(unnameable) {
        return Err(format!("{text:?} is neither a host name nor an address"));
    }
    Ok(text)
}

/// Parses `host:quorumPort:electionPort[:role]`.
fn parse_peer_address(text: &str) -> Result<(PeerAddress, Option<Role>), String> {
    let (name, quorum, election, role) = match split_host(text)?.as_slice() {
        [name, quorum, election] => (*name, *quorum, *election, None),
        [name, quorum, election, role] => (*name, *quorum, *election, Some(*role)),
        [] => return Err("the address is missing; write host:2888:3888".into()),
        [_] => return Err(format!("the ports are missing; write {text}:2888:3888")),
        [_, _] => return Err(format!("the election port is missing; write {text}:3888")),
        _ => {
            return Err(
                "expected host:quorumPort:electionPort[:role][;[host:]clientPort], an IPv6 \
                 address in brackets"
                    .into(),
            );
        }
    };
    let role = match role.map(str::to_ascii_lowercase).as_deref() {
        None => None,
        Some("participant") => Some(Role::Participant),
        Some("observer") => Some(Role::Observer),
        Some(_) => return Err("the role is neither participant nor observer".into()),
    };
    let (quorum, election) = (parse_port(quorum)?, parse_port(election)?);
    if quorum == election {
        return Err("quorum port and election port are the same".into());
    }
    let place = PeerAddress {
        host: validate_host(name)?.to_owned(),
        quorum_port: quorum,
        election_port: election,
    };
    Ok((place, role))
}

/// Parses `[host:]clientPort`. The host defaults to `0.0.0.0`.
fn parse_client_address(text: &str) -> Result<HostPort, String> {
    let (name, number) = match split_host(text)?.as_slice() {
        [number] => ("0.0.0.0", *number),
        [name, number] => (*name, *number),
        _ => return Err("the client part is not [host:]port".into()),
    };
    Ok(HostPort {
        host: validate_host(name)?.to_owned(),
        port: parse_port(number)?,
    })
}

impl std::fmt::Display for ServerSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let addresses = self
            .quorum_addresses()
            .into_iter()
            .zip(self.election_addresses());
        let addresses = addresses.map(|(quorum, election)| format!("{quorum}:{}", election.port));
        let addresses: Vec<String> = addresses.collect();
        let role = match self.role {
            Role::Participant => "participant",
            Role::Observer => "observer",
        };
        write!(f, "{}:{role}", addresses.join("|"))?;
        match &self.client {
            Some(client) => write!(f, ";{client}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case is a line that Apache 3.9 accepts, and the normalized form that Apache writes for it.
    #[test]
    fn lenient_server_lines_parse_and_normalize_as_in_apache() {
        for (line, written) in [
            ("zk:2888:3888", "zk:2888:3888:participant"),
            ("zk:2888:3888:", "zk:2888:3888:participant"),
            ("zk:2888:3888;", "zk:2888:3888:participant"),
            ("zk:2888:3888;;", "zk:2888:3888:participant"),
            (
                "zk:2888:3888;2181;",
                "zk:2888:3888:participant;0.0.0.0:2181",
            ),
            (
                "zk:2888:3888:;2181:",
                "zk:2888:3888:participant;0.0.0.0:2181",
            ),
            ("zk:2888:3888: Observer ", "zk:2888:3888:observer"),
            (
                " zk : 2888 : 3888 : PARTICIPANT ; 2181 ",
                "zk:2888:3888:participant;0.0.0.0:2181",
            ),
            ("[::1]:2888:3888:", "[::1]:2888:3888:participant"),
            // Multiple addresses are written sorted by host, with the role only once at the end.
            (
                "b:1:2|a:3:4:observer|[::1]:5:6|a:3:4|;7",
                "[::1]:5:6|a:3:4|b:1:2:observer;0.0.0.0:7",
            ),
            (
                "[fe80::1%eth0]:1:2;[::]:3",
                "[fe80::1%eth0]:1:2:participant;[::]:3",
            ),
        ] {
            let read = ServerSpec::parse(line).map(|spec| spec.to_string());
            assert_eq!(read.as_deref(), Ok(written), "{line:?}");
        }
    }

    #[test]
    fn a_server_has_a_bounded_number_of_addresses() {
        let line = |n: usize| {
            let all: Vec<String> = (0..n).map(|n| format!("h{n}:1:2")).collect();
            ServerSpec::parse(&all.join("|")).map(|spec| spec.quorum_addresses().len())
        };
        assert_eq!(line(ADDRESSES_MAX), Ok(ADDRESSES_MAX));
        assert!(line(ADDRESSES_MAX + 1).is_err());
    }

    #[test]
    fn malformed_server_lines_are_rejected_with_remedy() {
        for (line, part) in [
            ("", "host:2888:3888"),
            ("zk", "write zk:2888:3888"),
            ("zk:2888", "write zk:2888:3888"),
            ("[::1]:2888", "write [::1]:2888:3888"),
            ("::1:2888:3888", "in brackets"),
            ("[::1:2888:3888", "closing ]"),
            ("[::1]2888:3888", "after ]"),
            ("zk:2888:3888:chief", "participant"),
            ("zk:2888:65536", "65535"),
            ("zk:2888:2888", "the same"),
            (":2888:3888", "host before the port"),
            ("zk:2888:3888;:2181", "host before the port"),
            ("zk:2888:3888;a:b:2181", "[host:]port"),
            ("a:1:2:observer|b:1:2:participant", "different roles"),
            ("a:1:2|b", "write b:2888:3888"),
            ("|", "address is missing"),
            ("zk:2888:3888;2181;2281", "more than one ';'"),
            ("z k:2888:3888", "neither a host name"),
            ("[[zk]:2888:3888", "neither a host name"),
        ] {
            let said = ServerSpec::parse(line).unwrap_err().to_string();
            assert!(said.contains(part), "{line:?}: {said}");
        }
    }
}
