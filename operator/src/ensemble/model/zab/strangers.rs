//! Servers that do not belong to the ensemble: a neighbouring ensemble with the same server ids, and a server with a copied id.
//!
//! The neighbour always has a leader, and its config is newer than ours. While names still resolve to addresses that it has
//! taken over, an empty server reaches it first. The current release refuses its `quorate.ensembleId`, but the previous one
//! joins it. Such a server then serves the neighbour's data until its disk is erased.
//!
//! The server with a copied id takes the place of a voter that is away, and keeps it for as long as the leader leads. Its data
//! is not the ensemble's to rely on, so it counts towards no quorum here.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use quorate_admin::status::{BlockerPage, ConfigPage, LearnerPage, LineagePage, StatusPage};
use quorate_admin::{History, Role, Zxid};

use super::Zab;

/// The domain of the neighbour's hosts.
pub(crate) const NEIGHBOUR: &str = "neighbour.example";

/// The address of the server with a copied id.
pub(crate) const COPY_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 9, 9, 9);

/// The id of the neighbour's leader. Our server with that id wins the neighbour's election.
const NEIGHBOUR_LEADER: u8 = 3;
const NEIGHBOUR_EPOCH: u32 = 900;

/// The state of the strangers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strangers {
    /// Whether our names resolve to addresses of the neighbour.
    pub(crate) has_stale_names: bool,
    /// The servers that run the previous release.
    pub(crate) previous_release: BTreeSet<u8>,
    /// The id that a running stranger has copied.
    pub(crate) copied_id: Option<u8>,
    /// The leader that has admitted that stranger, and its epoch.
    admitted_by: Option<(u8, u32)>,
    /// Whether a stranger has ever got in. Until then, any report of one is a false alarm.
    pub(crate) has_got_in: bool,
}

pub(super) fn lineage_page(id: u32) -> LineagePage {
    LineagePage {
        id: format!("{id:016x}"),
        is_final: true,
    }
}

impl Zab {
    /// Whether the server `id` runs, and serves the neighbour's data.
    pub(crate) fn serves_neighbour(&self, id: u8) -> bool {
        self.runs(id) && self.servers[&id].disk.has_neighbours_data
    }

    /// Returns the leader that lists the server with a copied id, and that id.
    pub(crate) fn admitted_copy(&self) -> Option<(u8, u8)> {
        let (leader, epoch) = self.strangers.admitted_by?;
        let leads =
            self.leader_of(leader) == Some(leader) && self.servers[&leader].disk.epoch == epoch;
        Some((leader, self.strangers.copied_id.filter(|_| leads)?))
    }

    /// Lets the server with a copied id connect, if that id is free.
    pub(super) fn admit_copy(&mut self) {
        let free = (self.strangers.copied_id).filter(|id| self.leader_of(*id).is_none());
        if let (Some(id), Some(leader), None) =
            (free, self.leaders().pop_first(), self.admitted_copy())
        {
            self.journal
                .record(format!("a stranger follows {leader} as {id}"));
            self.strangers.admitted_by = Some((leader, self.servers[&leader].disk.epoch));
            self.strangers.has_got_in = true;
        }
    }

    /// Lets the server `id` meet the strangers. Returns whether they keep it from its own ensemble.
    pub(super) fn is_diverted(&mut self, id: u8) -> bool {
        let disk = &self.servers[&id].disk;
        let is_empty = disk.epoch == 0 && !disk.is_whole && !disk.has_neighbours_data;
        if is_empty
            && self.strangers.has_stale_names
            && self.strangers.previous_release.contains(&id)
        {
            self.journal
                .record(format!("server {id} joins the neighbour"));
            (
                self.server(id).disk.has_neighbours_data,
                self.strangers.has_got_in,
            ) = (true, true);
        }
        self.serves_neighbour(id) || self.admitted_copy().is_some_and(|(_, copied)| copied == id)
    }

    /// Returns the instance hash of the process `instance`, as the server `reporter` shows it.
    pub(super) fn instance_hash(&self, reporter: u8, instance: u32) -> Option<String> {
        let is_shown = !self.strangers.previous_release.contains(&reporter);
        is_shown.then(|| format!("hash-{instance}"))
    }

    /// Adds the effects of the strangers to the status of a server.
    pub(super) fn with_strangers(&self, mut page: StatusPage<u8>) -> StatusPage<u8> {
        let id = page.server_id;
        match self.admitted_copy() {
            Some((leader, copied)) if leader == id => page.learners.push(LearnerPage {
                server_id: copied,
                instance_hash: self.instance_hash(id, 0),
                address: page.instance_hash.as_ref().map(|_| COPY_ADDRESS.into()),
                voter: page.config.voters.contains(&copied),
                synced: true,
                ..LearnerPage::default()
            }),
            // The voter learns of the stranger only if it gets past the election port.
            Some((leader, copied)) if copied == id && leader < id => {
                page.blocker = Some(BlockerPage {
                    reason: BlockerPage::DUPLICATE_ID.to_owned(),
                    ..BlockerPage::default()
                });
            }
            Some(_) | None => {}
        }
        match self.serves_neighbour(id) {
            true => as_neighbour(page),
            false => page,
        }
    }
}

/// Returns the status of a server that has joined the neighbour.
fn as_neighbour(page: StatusPage<u8>) -> StatusPage<u8> {
    let (voters, leads) = (vec![1, 2, 3], page.server_id == NEIGHBOUR_LEADER);
    let zxid = Zxid::from_u64(u64::from(NEIGHBOUR_EPOCH) << 32 | 1);
    let line = |id| format!("server.{id}=zk{id}.{NEIGHBOUR}:2888:3888:participant;0.0.0.0:2181");
    let learner = |server_id| LearnerPage {
        server_id,
        voter: true,
        synced: true,
        ..LearnerPage::default()
    };
    StatusPage {
        role: if leads { Role::Leader } else { Role::Follower },
        serving: true,
        history: History::Whole,
        blocker: None,
        lineage: Some(lineage_page(0)),
        leader: Some(NEIGHBOUR_LEADER),
        epoch: NEIGHBOUR_EPOCH,
        zxid_logged: zxid,
        zxid_committed: zxid,
        learners: (1..NEIGHBOUR_LEADER)
            .filter(|_| leads)
            .map(learner)
            .collect(),
        config: ConfigPage {
            version: format!("{:x}", zxid.as_u64()),
            members: voters.iter().map(line).collect(),
            voters,
            ..ConfigPage::default()
        },
        ..page
    }
}
