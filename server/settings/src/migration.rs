//! Live migration settings, with which this server takes over the vote of a server in an existing ensemble
//! (`quorate.migration.from.N`, `quorate.migration.to.N`).
//!
//! The membership is that of the old ensemble, whose servers need no changes. New server N first follows as a non-voter
//! under a temporary id. Once old server N is stopped, the new server votes as N from its own address, so the others
//! see a member that has moved. A reconfiguration to the new addresses ends the migration.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use quorate_zoo_cfg::parser::{ConfigError, Reader};
use zk_core::Configs;
use zk_wire::Sid;
use zk_wire::membership::{Membership, PeerAddress, Role, ServerSpec};

use super::files::{remove, replace};
use super::identity::{PodIdentity, my_id};
use super::members_file::FILE_KEY;
use super::mode::Mode;

const FROM: &str = "quorate.migration.from.";
const TO: &str = "quorate.migration.to.";

/// Added to the server id to form the temporary id of a new server that does not vote yet. The server with the higher
/// id initiates the election connection, so the old servers never need to dial the non-voter.
const NON_VOTER_OFFSET: i64 = 100;

/// The marker file in the data directory that makes a migrating server a voter. A server that loses its disk therefore
/// also loses its vote.
const VOTE_FILE: &str = "quorate.vote";

/// A live migration that was in progress when this server started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Migration {
    /// The id of the old server that this server replaces.
    pub id: Sid,
    /// Whether this process runs as a voter. Fixed at startup.
    pub votes: bool,
    /// This server's own line, from `quorate.migration.to.N`.
    pub own: ServerSpec,
    /// The addresses of all new servers (`quorate.migration.to.N`).
    new_servers: BTreeMap<Sid, ServerSpec>,
    /// The configured addresses of the old servers (`quorate.migration.from.N`).
    old_servers: BTreeMap<Sid, ServerSpec>,
    vote_file: PathBuf,
}

/// Parses the `<prefix>N` keys as server lines. Each line must describe a voter with a client port.
fn voter_lines(r: &Reader, prefix: &str) -> Result<BTreeMap<Sid, ServerSpec>, ConfigError> {
    let mut servers = BTreeMap::new();
    for (id, property) in r.with_prefix(prefix) {
        let key = format!("{prefix}{id}");
        let id = id.parse().ok();
        let id = id.filter(|id| (0..NON_VOTER_OFFSET).contains(id));
        let id = id.ok_or_else(|| {
            let why = format!("write the id of an old voter, below {NON_VOTER_OFFSET}");
            r.invalid(&key, why)
        })?;
        let line =
            ServerSpec::parse(&property.value).map_err(|e| r.invalid(&key, e.to_string()))?;
        if line.role != Role::Participant || line.client.is_none() {
            let why = "write the line of a voter with its client port, such as host:2888:3888;2181";
            return Err(r.invalid(&key, why));
        }
        servers.insert(Sid(id), line);
    }
    Ok(servers)
}

/// Returns the membership of the old ensemble, or `None` if no migration is configured.
///
/// The old servers are not listed as `server.N`, so that a release without migration support finds no members and
/// cannot vote under the same id as a running old server.
pub(super) fn old_members(r: &Reader) -> Result<Option<Membership>, ConfigError> {
    let (servers, new) = (voter_lines(r, FROM)?, voter_lines(r, TO)?);
    let why = if !servers.keys().eq(new.keys()) {
        format!("each {FROM}N needs a {TO}N with the same id; add the missing lines")
    } else if servers.is_empty() {
        return Ok(None);
    } else if !r.with_prefix("server.").is_empty() {
        format!("{FROM}N has the members; remove the server lines")
    } else if r.text(FILE_KEY).is_none() {
        format!("a migration needs {FILE_KEY}; add for example {FILE_KEY}=/data/members")
    } else {
        return Ok(Some(Membership {
            servers,
            ..Membership::default()
        }));
    };
    Err(r.contradiction(why))
}

impl Migration {
    /// Reads the migration settings. Returns `None` if no migration is configured or `members` already has the new
    /// addresses.
    pub(super) fn read(
        r: &Reader,
        members: &Membership,
        data_dir: &Path,
        pod: Option<&PodIdentity>,
    ) -> Result<Option<Self>, ConfigError> {
        let servers = voter_lines(r, TO)?;
        if servers.is_empty() || has_moved(&servers, members) {
            return Ok(None);
        }
        let id = my_id(data_dir, pod)?;
        let Some(own) = servers.get(&id).cloned() else {
            let why = format!("{TO}{id} is missing; add it with the address of this server");
            return Err(r.contradiction(why));
        };
        let other_id = Sid(id.0 + NON_VOTER_OFFSET);
        if members.servers.contains_key(&other_id) {
            let why = format!(
                "this server needs the id {other_id} until it votes, and a member has it; remove that member first"
            );
            return Err(r.invalid(&format!("{TO}{id}"), why));
        }
        let vote_file = data_dir.join(VOTE_FILE);
        let votes = vote_file.try_exists();
        let votes = votes.map_err(ConfigError::io(&vote_file, "read"))?;
        Ok(Some(Self {
            id,
            votes,
            own,
            new_servers: servers,
            old_servers: voter_lines(r, FROM)?,
            vote_file,
        }))
    }

    /// Returns the id by which other servers know this process: the old server's id when voting, otherwise a temporary
    /// id.
    #[must_use]
    pub fn sid(&self) -> Sid {
        match self.votes {
            true => self.id,
            false => Sid(self.id.0 + NON_VOTER_OFFSET),
        }
    }

    /// Returns the ensemble mode for this server, plus its own server line while it is a non-voter outside the
    /// membership.
    pub(super) fn mode(&self, membership: Membership) -> (Mode, Option<ServerSpec>) {
        let sid = self.sid();
        let joining = (!self.votes).then(|| self.own.clone());
        (Mode::Ensemble { sid, membership }, joining)
    }

    /// Describes how the old ensemble's actual config differs from `quorate.migration.from.N`, if it does. Servers that
    /// disagree on the quorum could elect two leaders, and swapped ids would cause the wrong old server to be stopped.
    #[must_use]
    pub fn mismatch(&self, actual: &Membership) -> Option<String> {
        if !actual.groups.is_empty() {
            return Some("the old ensemble has groups of voters; remove them first".to_owned());
        }
        let ids = |ids: &mut dyn Iterator<Item = Sid>| {
            let ids: Vec<String> = ids.map(|sid| sid.to_string()).collect();
            ids.join(", ")
        };
        let (voters, configured) = (
            ids(&mut actual.voters()),
            ids(&mut self.old_servers.keys().copied()),
        );
        if voters != configured {
            return Some(format!(
                "the old ensemble has the voters {voters}, not {configured}"
            ));
        }
        actual.servers.iter().find_map(|(sid, line)| {
            let mut alike = self
                .old_servers
                .iter()
                .filter(|(_, old)| is_same_server(old, line));
            let (configured, _) = alike.next().filter(|(configured, _)| *configured != sid)?;
            let host = &line.host;
            Some(format!(
                "{host} has the id {sid} in the old ensemble, not {configured}"
            ))
        })
    }

    /// Whether the migration is complete, meaning that `members` has the new addresses.
    #[must_use]
    pub fn is_complete(&self, members: &Membership) -> bool {
        has_moved(&self.new_servers, members)
    }

    /// Rewrites `configs` so that every other migrating member has both its new and its old address. Of the old and the
    /// new server with one id, only the current voter listens, so either address may be the live one.
    #[must_use]
    pub fn with_both_addresses(&self, mut configs: Configs) -> Configs {
        if self.is_complete(&configs.committed) {
            return configs;
        }
        let all = std::iter::once(&mut configs.committed).chain(&mut configs.proposed);
        for (sid, line) in all.flat_map(|config| &mut config.servers) {
            let Some(new) = self.new_servers.get(sid) else {
                continue;
            };
            let old = std::mem::replace(line, new.clone());
            if *sid != self.sid() && old.quorum_addresses() != new.quorum_addresses() {
                line.extra_addresses.push(PeerAddress {
                    host: old.host,
                    quorum_port: old.quorum_port,
                    election_port: old.election_port,
                });
                line.extra_addresses.extend(old.extra_addresses);
            }
        }
        configs
    }

    /// Durably grants or revokes this server's vote. The change takes effect at the next start.
    ///
    /// # Errors
    /// Fails if the vote marker file cannot be written or removed.
    pub fn set_vote(&self, votes: bool) -> io::Result<()> {
        let text = format!("server={}\n", self.id);
        match votes {
            true => replace(&self.vote_file, &text),
            false => remove(&self.vote_file),
        }
    }
}

/// Whether two server lines have the same quorum port and host. One host name may be more fully qualified than the
/// other.
fn is_same_server(a: &ServerSpec, b: &ServerSpec) -> bool {
    let [x, y] = [a, b].map(|line| format!("{}.", line.host.trim_end_matches('.')));
    a.quorum_port == b.quorum_port && (x.starts_with(&y) || y.starts_with(&x))
}

/// Whether `members` has any of the new addresses. One match is enough: a single reconfiguration moves all servers, and
/// later reconfigurations may remove some of them.
fn has_moved(new: &BTreeMap<Sid, ServerSpec>, members: &Membership) -> bool {
    new.iter().any(|(sid, new)| {
        let member = members.servers.get(sid);
        member.is_some_and(|member| member.quorum_addresses() == new.quorum_addresses())
    })
}

#[cfg(test)]
mod tests;
