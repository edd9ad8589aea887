//! Combines the members in a server's files with those that a reconfiguration has left in its data.
//!
//! A list without a version was written by a person or a template. It may be outdated, or describe a moved or copied
//! ensemble, and addresses cannot tell these cases apart. So the two sources answer different questions:
//!
//! - The data says who votes. A leader needs a quorum of those ids too, until a person forces a config.
//! - The list says where to dial. An address from the data is used only if the list confirms one and contradicts none,
//!   so a copy never reaches its original.
//!
//! A member for which that leaves no address gets a placeholder, until a later list or another member's vote supplies one.
//! A placeholder never replaces an address, and is neither written to the server's files nor proposed by a reconfiguration.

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
    is_reconfiguration.then(|| combine(listed, stored))
}

/// The domain of placeholders, which never resolves (RFC 6761).
const PLACEHOLDER_DOMAIN: &str = ".invalid";

fn is_placeholder(sid: Sid, line: &ServerSpec) -> bool {
    let name = line.host.strip_suffix(PLACEHOLDER_DOMAIN);
    name.is_some_and(|name| name == format!("server-{sid}"))
}

/// Whether other servers can dial the member `sid` at the address in `line`.
pub(crate) fn is_dialable(sid: Sid, line: &ServerSpec) -> bool {
    !line.has_wildcard_host() && !is_placeholder(sid, line)
}

/// Returns a member of `config` whose address is unknown, if any.
pub(crate) fn member_without_address(config: &Membership) -> Option<Sid> {
    let mut servers = config.servers.iter();
    servers.find_map(|(sid, line)| is_placeholder(*sid, line).then_some(*sid))
}

/// Gives the members of `stored` the addresses of `listed`.
fn combine(listed: &Membership, mut stored: Membership) -> Membership {
    let has_same_address = |(sid, own): (&Sid, &ServerSpec)| {
        let other = stored.servers.get(sid)?;
        (is_dialable(*sid, own) && is_dialable(*sid, other))
            .then(|| own.quorum_addresses() == other.quorum_addresses())
    };
    if listed.servers.iter().filter_map(has_same_address).min() != Some(true) {
        for (sid, line) in &mut stored.servers {
            line.host = format!("server-{sid}{PLACEHOLDER_DOMAIN}");
            (line.extra_addresses, line.client) = (Vec::new(), None);
        }
    }
    with_known_addresses(stored, listed)
}

/// Replaces the placeholders and the wildcard hosts of `config` by what `known` has for those members.
#[must_use]
pub fn with_known_addresses(mut config: Membership, known: &Membership) -> Membership {
    for (sid, line) in &mut config.servers {
        match known.servers.get(sid) {
            Some(known) if is_placeholder(*sid, line) => {
                *line = ServerSpec {
                    role: line.role,
                    ..known.clone()
                };
            }
            Some(known) if line.has_wildcard_host() && is_dialable(*sid, known) => {
                line.host.clone_from(&known.host);
            }
            Some(_) | None => {}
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
            ("outdated template", "abc", "abcde", "abcde"),
            ("it lists itself as wildcard", "*bc", "abcde", "abcde"),
            ("the data has a wildcard", "abc", "a*cde", "abcde"),
            ("a server has moved", "abc", "abxde", "abc??"),
            ("a server was removed", "abc", ".bc", ".bc"),
            ("smaller copy", "xyz", "abcde", "xyz??"),
            ("copy on one server", "*", "*bc", "*??"),
            ("copy with other ids", "...xyz", "abc", "???"),
            ("moved or copied as a whole", "xyz", "abc", "xyz"),
            ("a machine was replaced", "abx", "abc", "abx"),
            ("the list has been updated", "xyzvw", "xyz??", "xyzvw"),
        ] {
            let combined = combine(&members(listed), members(stored));
            assert_eq!(combined, members(expected), "{case}");
        }
    }
}
