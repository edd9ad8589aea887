//! The ensemble membership and its text form (`server.N=` lines and `version=`), as used in zoo.cfg,
//! `/zookeeper/config`, NEWLEADER and election notifications (`QuorumPeer.QuorumServer`, `QuorumMaj`).
//!
//! With groups, a quorum needs more than half of the weight in more than half of the groups (`QuorumHierarchical`).

mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;

use crate::error::DecodeError;
use crate::ids::Sid;

pub use server::{ADDRESSES_MAX, HostPort, PeerAddress, Role, ServerSpec};

/// Whether `host` is the unspecified address, `0.0.0.0` or `::`.
#[must_use]
pub fn is_wildcard(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// An ensemble config: the members, their optional groups and weights, and the config version.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// Zxid of the reconfiguration that created this config, or of the start of the first epoch; 0 for a static config.
    pub version: i64,
    /// All voters and observers, by server id.
    pub servers: BTreeMap<Sid, ServerSpec>,
    /// The groups of a hierarchical quorum, by group id. If empty, a quorum is a simple majority of the voters.
    pub groups: BTreeMap<i64, BTreeSet<Sid>>,
    /// Voting weights by server id, used only with groups. The default weight is 1.
    pub weights: BTreeMap<Sid, i64>,
}

impl Membership {
    /// Parses the text form of a config.
    ///
    /// # Errors
    /// Fails on the first invalid line, which the error quotes, or if the groups are inconsistent.
    pub fn parse(text: &str) -> Result<Self, DecodeError> {
        let mut out = Self::default();
        for line in text.lines().map(str::trim).filter(|l| !l.is_empty()) {
            let bad = |why: &str| DecodeError::Invalid(format!("{line:?}: {why}"));
            let (key, value) = line
                .split_once('=')
                .ok_or_else(|| bad("the = is missing"))?;
            if let Some(sid) = key.trim().strip_prefix("server.") {
                let sid = sid
                    .parse::<i64>()
                    .map_err(|_| bad("the server id is not a number"))?;
                if out
                    .servers
                    .insert(Sid(sid), ServerSpec::parse(value.trim())?)
                    .is_some()
                {
                    return Err(bad("the server id occurs twice"));
                }
            } else if out
                .parse_hierarchy_line(key.trim(), value)
                .map_err(|e| bad(&e.to_string()))?
            {
                continue;
            } else if key.trim() == "version" {
                out.version = i64::from_str_radix(value.trim(), 16)
                    .map_err(|_| bad("the version is not hexadecimal"))?;
                if out.version < 0 {
                    return Err(bad("the version is negative"));
                }
            } else {
                return Err(bad("it is neither server.N, group.N, weight.N nor version"));
            }
        }
        out.check_groups()?;
        Ok(out)
    }

    /// Parses a `group.N` or `weight.N` property into this config. Returns false for any other key.
    ///
    /// # Errors
    /// Fails if an id or a weight is not a number.
    pub fn parse_hierarchy_line(&mut self, key: &str, value: &str) -> Result<bool, DecodeError> {
        let number = |text: &str| {
            let number = text.trim().parse::<i64>();
            number.map_err(|_| DecodeError::Invalid(format!("{text:?} is not a number")))
        };
        if let Some(group) = key.strip_prefix("group.") {
            let members = value.split(':').map(|sid| number(sid).map(Sid));
            let members = members.collect::<Result<BTreeSet<Sid>, _>>()?;
            self.groups.insert(number(group)?, members);
            return Ok(true);
        }
        if let Some(sid) = key.strip_prefix("weight.") {
            self.weights.insert(Sid(number(sid)?), number(value)?);
            return Ok(true);
        }
        Ok(false)
    }

    /// Checks that every voter belongs to exactly one group, if groups are configured.
    ///
    /// # Errors
    /// Fails if a voter is in no group or in several, or if there are weights without groups.
    pub fn check_groups(&self) -> Result<(), DecodeError> {
        let bad = |why: String| Err(DecodeError::Invalid(why));
        if self.groups.is_empty() {
            return if self.weights.is_empty() {
                Ok(())
            } else {
                bad("there are weights, but no groups".into())
            };
        }
        for sid in self.voters() {
            match self.groups.values().filter(|g| g.contains(&sid)).count() {
                0 => return bad(format!("server {sid} is in no group")),
                1 => {}
                _ => return bad(format!("server {sid} is in more than one group")),
            }
        }
        Ok(())
    }

    /// Checks that the server ids are non-negative and differ in their low byte.
    ///
    /// Session ids embed that byte, so two servers that share it could give different clients the same session id.
    /// Apache does not check this.
    ///
    /// # Errors
    /// Fails with a message that names the server whose id must change.
    pub fn check_ids(&self) -> Result<(), DecodeError> {
        let bad = |sid: &Sid, why: String| {
            let remedy = "give it an id from 1 to 255, in its server line and its myid";
            Err(DecodeError::Invalid(format!(
                "server {sid}: {why}; {remedy}"
            )))
        };
        let mut bytes = BTreeMap::new();
        for sid in self.servers.keys() {
            if !sid.is_usable() {
                return bad(sid, "an id is not negative".into());
            }
            if let Some(other) = bytes.insert(sid.session_prefix(), sid) {
                let why = format!("its sessions would get the same ids as those of server {other}");
                return bad(sid, why);
            }
        }
        Ok(())
    }

    /// Returns the id of the first server that has several addresses (`multiAddress.enabled`), if any.
    #[must_use]
    pub fn first_multi_address_server(&self) -> Option<Sid> {
        let mut servers = self.servers.iter();
        let (sid, _) = servers.find(|(_, spec)| !spec.extra_addresses.is_empty())?;
        Some(*sid)
    }

    /// Returns a voter's weight in a hierarchical quorum; 1 by default.
    #[must_use]
    pub fn weight(&self, sid: Sid) -> i64 {
        self.weights.get(&sid).copied().unwrap_or(1)
    }

    /// Returns the `server.N`, `group.N` and `weight.N` lines of the text form.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let servers = self.servers.iter();
        let mut lines: Vec<String> = servers
            .map(|(sid, spec)| format!("server.{sid}={spec}"))
            .collect();
        for (group, members) in &self.groups {
            let members: Vec<String> = members.iter().map(ToString::to_string).collect();
            lines.push(format!("group.{group}={}", members.join(":")));
        }
        if !self.groups.is_empty() {
            let weighed = self.groups.values().flatten();
            lines.extend(weighed.map(|sid| format!("weight.{sid}={}", self.weight(*sid))));
        }
        lines
    }

    /// Formats the config as text. The last line is `version=`, without a trailing newline.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = self.lines().join("\n");
        if !text.is_empty() {
            text.push('\n');
        }
        write!(text, "version={:x}", self.version).expect("writing to a String");
        text
    }

    /// Whether both configs have the same members, addresses, roles, groups and weights, ignoring the version.
    #[must_use]
    pub fn same_members(&self, other: &Self) -> bool {
        self.servers == other.servers && self.same_roles(other)
    }

    /// Whether both configs have the same ids, roles, groups and weights, at any addresses.
    #[must_use]
    pub fn same_roles(&self, other: &Self) -> bool {
        self.servers.keys().eq(other.servers.keys())
            && self.voters().eq(other.voters())
            && self.groups == other.groups
            && self
                .groups
                .values()
                .flatten()
                .all(|sid| self.weight(*sid) == other.weight(*sid))
    }

    /// Whether the servers in `sids` form a quorum. Duplicates and non-voters are ignored.
    pub fn is_quorum(&self, sids: impl IntoIterator<Item = Sid>) -> bool {
        let votes = |sid: &Sid| {
            let spec = self.servers.get(sid);
            spec.is_some_and(|s| s.role == Role::Participant)
        };
        let present: BTreeSet<Sid> = sids.into_iter().filter(votes).collect();
        if self.groups.is_empty() {
            return present.len() > self.voters().count() / 2;
        }
        let weight = |members: &mut dyn Iterator<Item = &Sid>| -> i64 {
            members
                .filter(|sid| votes(sid))
                .map(|sid| self.weight(*sid))
                .sum()
        };
        let (mut groups, mut reached) = (0, 0);
        for group in self.groups.values() {
            let all = weight(&mut group.iter());
            if all > 0 {
                groups += 1;
                let here = weight(&mut group.iter().filter(|sid| present.contains(sid)));
                reached += usize::from(here > all / 2);
            }
        }
        groups > 0 && reached > groups / 2
    }

    /// Returns the ids of the voters in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = Sid> + '_ {
        self.servers
            .iter()
            .filter(|(_, s)| s.role == Role::Participant)
            .map(|(sid, _)| *sid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_survives_a_round_trip() {
        let text = "server.1=127.0.0.1:21021:21031:participant;127.0.0.1:21011\n\
                    server.2=zoo-2.zoo:2888:3888:observer\n\
                    server.3=[::1]:2888:3888:participant;[::]:2181\n\
                    version=100000028";
        let m = Membership::parse(text).unwrap();
        assert_eq!(m.to_text(), text);
        assert_eq!(m.voters().collect::<Vec<_>>(), [Sid(1), Sid(3)]);
        let short = ServerSpec::parse("zoo1:2888:3888;2181").unwrap();
        assert_eq!(short.to_string(), "zoo1:2888:3888:participant;0.0.0.0:2181");
    }

    #[test]
    fn groups_and_weights_determine_quorum_and_round_trip() {
        let line = |n: u8| format!("server.{n}=h{n}:1:2:participant\n");
        let servers: String = (1..=6).map(line).collect();
        let text = format!("{servers}group.1=1:2:3\ngroup.2=4:5:6\nweight.4=5\nversion=0");
        let m = Membership::parse(&text).unwrap();
        let quorum = |sids: &[i64]| m.is_quorum(sids.iter().map(|s| Sid(*s)));
        assert!(quorum(&[1, 2, 4]) && !quorum(&[1, 2, 3]) && !quorum(&[1, 2, 5, 6]));
        assert!(m.to_text().contains("weight.1=1\n") && m.to_text().contains("weight.4=5\n"));
        let again = Membership::parse(&m.to_text()).unwrap();
        assert!(again.same_members(&m) && again.to_text() == m.to_text());
    }

    #[test]
    fn ids_above_254_are_accepted_unless_their_low_bytes_collide() {
        let check = |ids: &[i64]| {
            let lines = ids.iter().map(|id| format!("server.{id}=a:1:2\n"));
            let members = Membership::parse(&lines.collect::<String>()).unwrap();
            members.check_ids().map_err(|e| e.to_string())
        };
        assert_eq!(
            check(&[0, 1, 2, 254, 255, 1001, 1002, i64::MAX - 2]),
            Ok(())
        );
        for (ids, named) in [
            (&[1, 257][..], "server 257"),
            (&[255, 511], "server 511"),
            (&[-1], "server -1"),
        ] {
            let said = check(ids).unwrap_err();
            assert!(said.starts_with(named) && said.contains("myid"), "{said}");
        }
    }

    #[test]
    fn malformed_membership_lines_are_rejected() {
        for line in [
            "server.1=host:2888",
            "server.1=host:2888:2888",
            "server.1=host:2888:3888:chief",
            "server.x=host:2888:3888",
            "server.1=a:1:2;3;4",
            "server.1=[\u{b}a]:1:2",
            "group.1=1:x",
            "weight.1=2",
            "server.1=a:1:2\ngroup.1=2",
            "version=xyz",
            "version=-69",
            "nonsense",
        ] {
            let error = Membership::parse(line).unwrap_err().to_string();
            assert!(error.len() > 10, "{line}: {error}");
        }
    }
}
