//! The ensemble's voter set and its config version, with conversions to and from the status. Does no I/O.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::members::{ConfigVersion, ReportedConfig};

/// Highest server id of a voter; observer ids start above it.
pub const VOTER_ID_MAX: u8 = 31;

/// The plaintext client port. It stays in `zoo.cfg` if only TLS is served; a separate setting then closes it.
pub const CLIENT_PORT: u16 = 2181;

/// One version of the ensemble's dynamic config: its voters and server lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The zxid of the reconfiguration that created this config; 0 for the initial config.
    pub version: ConfigVersion,
    /// Server ids of the voters.
    pub voters: BTreeSet<u8>,
    /// The config's `server.N=...` lines as the ensemble reports them; empty for the initial config.
    pub lines: Vec<String>,
}

impl Membership {
    /// Returns the number of voters that form a majority.
    pub fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns a copy with the given voters, the same version and no server lines.
    pub fn with_voters(&self, voters: BTreeSet<u8>) -> Self {
        Self {
            version: self.version,
            voters,
            lines: Vec::new(),
        }
    }

    /// Iterates over the server lines that are well-formed.
    pub fn server_lines(&self) -> impl Iterator<Item = ServerLine<'_>> {
        self.lines.iter().filter_map(|line| ServerLine::parse(line))
    }

    /// Returns the line of the member `id`, if it has one.
    pub fn line_of(&self, id: u8) -> Option<ServerLine<'_>> {
        self.server_lines().find(|line| line.id == id)
    }

    /// Returns all lines after a reconfiguration that adds or replaces the `joining` ones, and removes the `leaving` ids.
    pub fn lines_after(&self, joining: &[String], leaving: &[u8]) -> Vec<String> {
        let id_of = |line: &String| ServerLine::parse(line).map(|line| line.id);
        let gone: BTreeSet<u8> = (joining.iter().filter_map(id_of))
            .chain(leaving.iter().copied())
            .collect();
        let kept = self.lines.iter();
        let kept = kept.filter(|line| id_of(line).is_none_or(|id| !gone.contains(&id)));
        kept.chain(joining).cloned().collect()
    }

    /// Parses `status.membership`. Returns `None` if it has no voters, an id out of range or an invalid version. The
    /// voters of an ensemble with sites may have any id.
    pub fn from_record(record: &quorate_crd::Membership, is_site: bool) -> Option<Self> {
        let voters: BTreeSet<u8> = record.voters.iter().copied().collect();
        let usable = is_site || voters.iter().all(|id| (1..=VOTER_ID_MAX).contains(id));
        (usable && !voters.is_empty()).then_some(Self {
            version: ConfigVersion::parse(&record.version)?,
            voters,
            lines: record.lines.clone(),
        })
    }

    /// Converts to the form stored in `status.membership`.
    pub fn to_record(&self) -> quorate_crd::Membership {
        quorate_crd::Membership {
            version: self.version.to_string(),
            voters: self.voters.iter().copied().collect(),
            lines: self.lines.clone(),
        }
    }
}

impl From<&ReportedConfig> for Membership {
    fn from(config: &ReportedConfig) -> Self {
        Self {
            version: config.version,
            voters: config.voters.clone(),
            lines: config.members.clone(),
        }
    }
}

/// Returns `line` with or without the client address of the operator's servers.
pub fn with_client_address(line: &str, is_listed: bool) -> String {
    let peers = line.split_once(';').map_or(line, |(peers, _)| peers);
    match is_listed {
        true => format!("{peers};0.0.0.0:{CLIENT_PORT}"),
        false => peers.to_owned(),
    }
}

/// The parts of a line `server.ID=HOST:PORT:PORT[:ROLE][;CLIENT]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerLine<'a> {
    /// Id of the member.
    pub id: u8,
    /// The peer addresses without the role. Several are separated by `|`.
    addresses: &'a str,
    /// The client address; `None` if the line has none.
    client: Option<&'a str>,
}

impl<'a> ServerLine<'a> {
    /// Splits a line into its parts. Returns `None` if it is not the line of a server whose id fits in a `u8`.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (id, value) = line.strip_prefix("server.")?.split_once('=')?;
        let (peers, client) = match value.split_once(';') {
            Some((peers, client)) => (peers, Some(client)),
            None => (value, None),
        };
        let roles = [":participant", ":observer"];
        let addresses = roles.iter().find_map(|role| peers.strip_suffix(role));
        Some(Self {
            id: id.parse().ok()?,
            addresses: addresses.unwrap_or(peers),
            client,
        })
    }

    /// Returns the host of the first peer address.
    pub fn host(&self) -> &'a str {
        let first = self.addresses.split('|').next().unwrap_or_default();
        first.rsplitn(3, ':').last().unwrap_or_default()
    }

    /// Whether the host is `0.0.0.0` or `[::]`, at which no other server can reach the member.
    pub fn has_wildcard_host(&self) -> bool {
        let address = self.host().trim_matches(['[', ']']).parse::<IpAddr>();
        address.is_ok_and(|address| address.is_unspecified())
    }

    /// Whether the line has a client address, which an incremental reconfiguration requires of a joining line.
    pub fn has_client_port(&self) -> bool {
        self.client.is_some()
    }

    /// Returns the same line for a participant or for an observer.
    pub fn with_vote(&self, votes: bool) -> String {
        let role = if votes { "participant" } else { "observer" };
        let client = self.client.map(|client| format!(";{client}"));
        let (id, addresses, client) = (self.id, self.addresses, client.unwrap_or_default());
        format!("server.{id}={addresses}:{role}{client}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_line_keeps_its_addresses_when_its_role_changes() {
        for (line, host, observer) in [
            (
                "server.1=a:1:2:participant;0.0.0.0:3",
                "a",
                "server.1=a:1:2:observer;0.0.0.0:3",
            ),
            ("server.0=a:1:2", "a", "server.0=a:1:2:observer"),
            (
                "server.9=[::1]:1:2:observer;[::]:3",
                "[::1]",
                "server.9=[::1]:1:2:observer;[::]:3",
            ),
            (
                "server.2=a:1:2|b:1:2:participant;3",
                "a",
                "server.2=a:1:2|b:1:2:observer;3",
            ),
        ] {
            let parsed = ServerLine::parse(line).unwrap();
            assert_eq!(
                (parsed.host(), parsed.with_vote(false).as_str()),
                (host, observer)
            );
        }
        assert_eq!(ServerLine::parse("server.256=a:1:2"), None);
        assert_eq!(ServerLine::parse("version=100000000"), None);
    }

    #[test]
    fn server_line_has_a_wildcard_host_only_if_its_peer_address_is_all_zeros() {
        for (line, is_wildcard) in [
            ("server.1=0.0.0.0:1:2", true),
            ("server.1=[0:0:0:0:0:0:0:0]:1:2:participant;3", true),
            ("server.1=10.0.0.0:1:2;0.0.0.0:3", false),
            ("server.1=a:1:2;[::]:3", false),
        ] {
            let parsed = ServerLine::parse(line).unwrap();
            assert_eq!(parsed.has_wildcard_host(), is_wildcard, "{line}");
        }
    }
}
