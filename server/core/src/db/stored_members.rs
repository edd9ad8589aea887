//! Combines the members in a server's files with those that a reconfiguration has left in its data.
//!
//! A list without a version was written by a person or a template. It may be outdated, or describe a moved or copied
//! ensemble, and addresses cannot tell these cases apart. So the two sources answer different questions:
//!
//! - The data says who votes. A leader needs a quorum of those ids too, until a person forces a config.
//! - The list says where to dial. An address from the data is used only if the list confirms one and contradicts none,
//!   so a copy never reaches its original.

use zk_wire::membership::{Membership, ServerSpec};
use zk_wire::timeline::Timeline;
use zk_wire::{Sid, Zxid};

use super::{Database, config_from_tree};

/// Returns the config of `db`, if it succeeds the members that are `listed` in the server's files.
pub(crate) fn config_after(
    listed: &Membership,
    db: &Database,
    timeline: &Timeline,
) -> Option<Membership> {
    let stored = config_from_tree(db).filter(|stored| stored.version > listed.version)?;
    if listed.version != 0 {
        return Some(stored);
    }
    let version = Zxid::from_wire(stored.version);
    let is_reconfiguration = version.counter() > 0 && !timeline.was_forced_after(version);
    is_reconfiguration.then(|| combine(listed, stored))?
}

/// Gives the members of `stored` the addresses of `listed`. Returns `None` if `listed` can apply alone.
fn combine(listed: &Membership, mut stored: Membership) -> Option<Membership> {
    let has_same_address = |(sid, own): (&Sid, &ServerSpec)| {
        let other = stored.servers.get(sid)?;
        let is_dialable = !own.has_wildcard_host() && !other.has_wildcard_host();
        is_dialable.then(|| own.quorum_addresses() == other.quorum_addresses())
    };
    if listed.servers.iter().filter_map(has_same_address).min() == Some(true) {
        return Some(with_known_hosts(stored, listed));
    }
    if stored.same_quorums(listed) {
        return None;
    }
    for (sid, line) in &mut stored.servers {
        let own = listed.servers.get(sid).cloned();
        *line = ServerSpec {
            role: line.role,
            ..own.unwrap_or_else(|| without_address(*sid, line))
        };
    }
    Some(stored)
}

/// Returns the line of a member that cannot be dialed: the domain `invalid` never resolves (RFC 6761).
fn without_address(sid: Sid, line: &ServerSpec) -> ServerSpec {
    ServerSpec {
        host: format!("server-{sid}.invalid"),
        extra_addresses: Vec::new(),
        client: None,
        ..*line
    }
}

/// Replaces each wildcard host of `config`, which only its owner could use, by the host that `known` has for that server.
pub(crate) fn with_known_hosts(mut config: Membership, known: &Membership) -> Membership {
    for (sid, line) in &mut config.servers {
        if let Some(known) = known.servers.get(sid).filter(|_| line.has_wildcard_host()) {
            line.host.clone_from(&known.host);
        }
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses one letter per host, for the ids from 1. A star is the wildcard, and a question mark an unknown address.
    fn members(hosts: &str) -> Membership {
        let line = |(sid, host)| match host {
            '*' => format!("server.{sid}=0.0.0.0:1:2\n"),
            '?' => format!("server.{sid}=server-{sid}.invalid:1:2\n"),
            '.' => String::new(),
            _ => format!("server.{sid}={host}:1:2\n"),
        };
        Membership::parse(&(1..).zip(hosts.chars()).map(line).collect::<String>()).unwrap()
    }

    #[test]
    fn data_names_the_voters_and_the_list_their_addresses() {
        for (case, listed, stored, expected) in [
            ("outdated template", "abc", "abcde", Some("abcde")),
            ("it lists itself as wildcard", "*bc", "abcde", Some("abcde")),
            ("the data has a wildcard", "abc", "a*cde", Some("abcde")),
            ("a server has moved", "abc", "abxde", Some("abc??")),
            ("a server was removed", "abc", ".bc", Some(".bc")),
            ("smaller copy", "xyz", "abcde", Some("xyz??")),
            ("copy on one server", "*", "*bc", Some("*??")),
            ("copy with other ids", "...xyz", "abc", Some("???")),
            ("moved or copied as a whole", "xyz", "abc", None),
            ("a machine was replaced", "abx", "abc", None),
        ] {
            let combined = combine(&members(listed), members(stored));
            assert_eq!(combined, expected.map(members), "{case}");
        }
    }
}
