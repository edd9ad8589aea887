//! Derives the room for growth from the capacities of the connected voters (`capacity.rs`), and refuses writes without room.

use std::collections::BTreeMap;

use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::{SessionId, Sid, Xid};

use super::Leading;
use super::link::Link;
use crate::capacity::{Capacity, Resource, Room};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::session::Owner;

/// Refuses a write without a transaction. Returns false if the server that sent the write needs one.
pub(super) fn refuse_unlogged(
    links: &BTreeMap<LinkId, Link>,
    owner: Owner,
    (session, xid): (SessionId, Xid),
    local: &mut Local,
    out: &mut Outputs,
) -> bool {
    match owner {
        Owner::Leader => (local.clients).refuse_for_capacity(&local.db, (session, xid), out),
        Owner::Learner(link)
            if links
                .get(&link)
                .is_some_and(|link| link.capabilities.unlogged_refusals) =>
        {
            let packet = Packet::Sessions(SessionPacket::NoRoom { session, xid });
            out.push(Output::ToLink { link, packet });
        }
        Owner::Learner(_) => return false,
    }
    true
}

impl Leading {
    fn rooms(&self, local: &Local) -> impl Iterator<Item = (Sid, Room)> {
        let followers = self
            .links
            .values()
            .filter(|link| link.is_serving() && !link.observer);
        let capacities = followers.filter_map(|link| {
            // The report of a follower with a lease link is on its way. Other servers never send one.
            let assumed = if link.capabilities.quorate {
                local.capacity
            } else {
                Capacity::UNLIMITED
            };
            Some((link.sid?, link.capacity.unwrap_or(assumed)))
        });
        capacities
            .chain([(self.me, local.capacity)])
            .map(|(sid, capacity)| (sid, Room::new(capacity, &local.db)))
    }

    /// Returns the largest room that all members of some quorum have. If every server has ample room, returns the least.
    pub(super) fn room(&self, local: &Local) -> Room {
        let rooms = || self.rooms(local).map(|(_, room)| room);
        let least = rooms().min().expect("the leader has a capacity");
        let ledger = self.stage.broadcast().map(|b| &b.outstanding.ledger);
        if ledger.is_some_and(|ledger| ledger.is_ample(least, local.cfg.limits.txn_bytes)) {
            return least;
        }
        let has_quorum = |needed: &Room| {
            let enough = self.rooms(local).filter(|(_, room)| room >= needed);
            local.ensemble.is_quorum(enough.map(|(sid, _)| sid))
        };
        rooms().filter(has_quorum).max().unwrap_or(least)
    }

    /// Returns the resource for whose lack this leader refuses growth.
    pub(crate) fn exhausted(&self, local: &Local) -> Option<Resource> {
        self.stage
            .broadcast()?
            .outstanding
            .ledger
            .exhausted(self.room(local))
    }
}
