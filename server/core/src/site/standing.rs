//! A server's statement about itself, and the comparison of two statements.
//!
//! The lineage and the forks of the timelines decide. The id in the registry and the leap in the epoch stand in for them
//! where a server has none: it is loading its data, or has had only leaders without a timeline.

use std::cmp::Ordering;

use zk_wire::membership::Membership;
use zk_wire::timeline::{Fork, ForkKind, LineageClaim};
use zk_wire::{Epoch, Sid, Zxid};

use crate::status::{Blocker, Status};

/// The part of the registry of sites that the decisions need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistryView {
    /// The id of the registry; `None` if the server has never seen one.
    pub id: Option<String>,
    /// The sites that were removed.
    pub removals: Vec<Removal>,
}

/// The removal of a site from the registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// Distinguishes two removals of the same servers.
    pub version: i32,
    /// The site's servers that could vote.
    pub servers: Vec<Sid>,
}

/// The identity of a server's history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The server's copy of the registry.
    pub registry: RegistryView,
    /// The confirmed lineage of its timeline.
    pub lineage: Option<LineageClaim>,
    /// The forks of its timeline, oldest first.
    pub forks: Vec<Fork>,
    /// `currentEpoch`.
    pub epoch: Epoch,
}

/// The statement of a server about itself, which it sends to the servers of all sites.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The server's id.
    pub sid: Sid,
    /// The identity of its history.
    pub identity: Identity,
    /// The committed config. Empty if the server has not joined yet.
    pub config: Membership,
    /// Whether it serves clients under a leader with a quorum.
    pub serves: bool,
    /// Whether it has given way to another side.
    pub has_yielded: bool,
}

/// The relation of another server's history to the own one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// Both have the same final lineage, so their forks are comparable.
    SameLineage,
    /// The timelines cannot be compared, but nothing speaks against one ensemble.
    Presumed,
    /// The other server lacks the registry. It may be of a restored ensemble, in a high epoch.
    Unproven,
    /// The other server belongs to another ensemble.
    Foreign,
}

impl Identity {
    fn final_lineage(&self) -> Option<u64> {
        self.lineage
            .filter(|claim| claim.is_final)
            .map(|claim| claim.id)
    }

    pub(super) fn relation(&self, other: &Self) -> Relation {
        let registries = self.registry.id.as_ref().zip(other.registry.id.as_ref());
        if registries.is_some_and(|(own, other)| own != other) {
            return Relation::Foreign;
        }
        let is_new_restore =
            |fork: &Fork| fork.kind == ForkKind::Restore && !self.forks.contains(fork);
        match (self.final_lineage(), other.final_lineage()) {
            (Some(own), Some(other)) if own == other => Relation::SameLineage,
            // A restore starts a lineage, which becomes final only with the first write.
            (Some(_), _) if other.forks.iter().any(is_new_restore) => Relation::Foreign,
            // With a common registry, two lineages may be of one ensemble: a site that was promoted under an earlier
            // release chooses its own at the upgrade, and must still fence the old primary.
            (Some(_), Some(_)) if registries.is_none() => Relation::Foreign,
            _ if self.registry.id.is_some() && other.registry.id.is_none() => Relation::Unproven,
            _ => Relation::Presumed,
        }
    }

    /// Whether `other` is certainly of another ensemble.
    #[must_use]
    pub fn is_foreign(&self, other: &Self) -> bool {
        self.relation(other) == Relation::Foreign
    }

    /// Whether a config of the server `other` may count as one of this ensemble.
    #[must_use]
    pub fn trusts(&self, other: &Self) -> bool {
        matches!(
            self.relation(other),
            Relation::SameLineage | Relation::Presumed
        )
    }
}

impl Standing {
    /// Returns the standing of a server with this status and registry.
    #[must_use]
    pub fn new(status: &Status, registry: RegistryView) -> Self {
        let config = status.configs.as_ref().map(|configs| &configs.committed);
        Self {
            sid: status.sid,
            identity: Identity {
                registry,
                lineage: status.lineage,
                forks: status.forks.clone(),
                epoch: status.epoch,
            },
            config: config.cloned().unwrap_or_default(),
            serves: status.serving,
            has_yielded: status.blocker == Some(Blocker::Yielded),
        }
    }

    pub(super) fn votes(&self) -> bool {
        self.config.voters().any(|sid| sid == self.sid)
    }

    /// Whether the server has taken part in the epoch of its config. Otherwise, its timeline may lack the fork that the
    /// config belongs to.
    pub(super) fn has_joined_config(&self) -> bool {
        self.config_epoch() <= self.identity.epoch
    }

    fn config_epoch(&self) -> Epoch {
        Zxid::from_wire(self.config.version).epoch()
    }

    /// Whether this server is the only voter of a forced config, and has not led yet. It records the fork when it does.
    #[must_use]
    pub fn has_pending_fork(&self) -> bool {
        Zxid::from_wire(self.config.version).counter() == 0
            && !self.has_joined_config()
            && self.config.voters().eq([self.sid])
    }

    /// Whether this server has had a new leader since a fork of the voter `other`, so that either side may be the one
    /// that clients have used last. A pending fork is a person's latest decision, and is not contested.
    pub(super) fn has_continued_beside(&self, other: &Self) -> bool {
        let mut forks = other.identity.forks.iter();
        let unknown = forks.rfind(|fork| !self.identity.forks.contains(fork));
        other.votes()
            && !other.has_pending_fork()
            && unknown.is_some_and(|fork| fork.at.epoch() < self.identity.epoch)
    }

    /// Returns the rank of this server's newest forced recovery that `other` does not know.
    pub(super) fn fork_unknown_to(&self, other: &Self, relation: Relation) -> Option<(Epoch, u64)> {
        let (epoch, theirs) = (self.config_epoch(), &other.identity);
        if relation != Relation::SameLineage {
            let is_leap = epoch.abandons(other.config_epoch().max(theirs.epoch));
            return is_leap.then_some((epoch, 0));
        }
        let is_pending = self.has_pending_fork();
        let recorded = (self.identity.forks.iter())
            .rfind(|fork| fork.kind == ForkKind::ForcedRecovery && !theirs.forks.contains(fork));
        (is_pending.then_some((epoch, 0))).or(recorded.map(|fork| (fork.epoch, fork.id)))
    }

    /// Orders two servers by their forks. `Less` means that `other` has the later one.
    pub(super) fn compare_forks(&self, other: &Self, relation: Relation) -> Ordering {
        let own = self.fork_unknown_to(other, relation);
        own.cmp(&other.fork_unknown_to(self, relation))
    }

    /// Whether this server has no vote, and a config that neither leads to the leader of `other` nor gives way to its
    /// config. It has adopted the config of another fork, whose history it may lack.
    pub(super) fn is_stranded_beside(&self, other: &Self) -> bool {
        let is_shared = |sid| other.config.voters().any(|voter| voter == sid);
        !self.votes()
            && self.config.version >= other.config.version
            && !self.config.voters().any(is_shared)
    }

    /// Whether the side of `other` has removed all voters of this server's config, and not also the other way round.
    pub(super) fn is_removed_by(&self, other: &Self) -> bool {
        self.has_only_voters_removed_by(other) && !other.has_only_voters_removed_by(self)
    }

    /// A removal that this server knows precedes its data, so its site has joined again since.
    fn has_only_voters_removed_by(&self, other: &Self) -> bool {
        let known = &self.identity.registry.removals;
        let removals = other.identity.registry.removals.iter();
        let unknown = removals.filter(|removal| !known.contains(removal));
        let mut voters = self.config.voters();
        voters.all(|sid| unknown.clone().any(|r| r.servers.contains(&sid)))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::Relation::{Foreign, Presumed, SameLineage, Unproven};
    use super::*;

    /// Builds a standing from words: `id=N`, `voters=A,B`, `config=HEX`, `epoch=N`, `registry=ID`, `removed=A,B`,
    /// `final=HEX`, `open=HEX`, `forced=EPOCH`, `restore=EPOCH`, `serves` and `yielded`. Later words win.
    pub(in crate::site) fn standing(text: &str) -> Standing {
        let mut s = Standing {
            sid: Sid(1),
            identity: Identity::default(),
            config: Membership::default(),
            serves: false,
            has_yielded: false,
        };
        for word in text.split_whitespace() {
            let (key, value) = word.split_once('=').unwrap_or((word, ""));
            let sids = || value.split(',').map(|id| Sid(id.parse().unwrap()));
            let fork = |kind| Fork {
                id: s.sid.0.cast_unsigned() / 8,
                kind,
                at: Zxid::new(Epoch(5), 1),
                epoch: Epoch(value.parse().unwrap()),
            };
            match key {
                "id" => s.sid = Sid(value.parse().unwrap()),
                "voters" => {
                    let lines: String = sids()
                        .map(|id| format!("server.{id}=h{id}:1:2\n"))
                        .collect();
                    s.config.servers = Membership::parse(&lines).unwrap().servers;
                }
                "config" => s.config.version = i64::from_str_radix(value, 16).unwrap(),
                "epoch" => s.identity.epoch = Epoch(value.parse().unwrap()),
                "registry" => s.identity.registry.id = Some(value.into()),
                "removed" => s.identity.registry.removals.push(Removal {
                    version: 1,
                    servers: sids().collect(),
                }),
                "final" | "open" => {
                    let (id, is_final) = (u64::from_str_radix(value, 16).unwrap(), key == "final");
                    s.identity.lineage = Some(LineageClaim { id, is_final });
                }
                "forced" => s.identity.forks.push(fork(ForkKind::ForcedRecovery)),
                "restore" => s.identity.forks.push(fork(ForkKind::Restore)),
                "serves" => s.serves = true,
                "yielded" => s.has_yielded = true,
                _ => panic!("{word}"),
            }
        }
        s
    }

    #[test]
    fn two_servers_are_matched_by_confirmed_ensemble_id_with_the_cluster_registry_id_as_fallback() {
        for (own, other, expected) in [
            ("final=a registry=r", "final=a", SameLineage),
            ("final=a registry=r", "final=b", Foreign),
            ("final=a registry=r", "epoch=65541", Unproven),
            ("final=a", "open=b", Presumed),
            ("open=a", "final=b", Presumed),
            ("final=a", "open=b restore=9", Foreign),
            ("final=a restore=9", "open=a restore=9", Presumed),
            ("", "final=b restore=9", Presumed),
            ("final=a registry=r", "final=b registry=r", Presumed),
            ("final=a registry=r", "registry=r restore=9", Foreign),
            ("final=a registry=r", "registry=s", Foreign),
        ] {
            let relation = standing(own).identity.relation(&standing(other).identity);
            assert_eq!(relation, expected, "{own} / {other}");
        }
    }
}
