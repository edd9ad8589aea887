//! Simulates client connections. A client whose connection is closed reconnects to a random server, unless it is pinned.

use std::collections::BTreeMap;

use quorate_admin::balance::{LoadPage, ShedReply, ShedRequest};

use super::zab::Zab;

#[derive(Clone, Debug, Default)]
pub(crate) struct Clients {
    /// The number of client connections of each server, by server id. A server may close any of them for rebalancing.
    pub(crate) connections: BTreeMap<u8, u64>,
    /// Whether each client knows only one server's address, and so always reconnects to the same server.
    pub(crate) are_pinned: bool,
    pub(crate) closed: u64,
}

impl Zab {
    pub(super) fn load(&self, id: u8) -> LoadPage {
        let connections = self.clients.connections.get(&id).copied().unwrap_or(0);
        LoadPage {
            connections,
            movable: connections,
        }
    }

    pub(super) fn shed(&mut self, id: u8, request: ShedRequest) -> ShedReply {
        let closed = request.count.min(self.load(id).movable);
        let servers: Vec<u8> = self.clients.connections.keys().copied().collect();
        for _ in 0..closed {
            let next = self.dice.of(&servers).filter(|_| !self.clients.are_pinned);
            *self.clients.connections.entry(id).or_default() -= 1;
            *self
                .clients
                .connections
                .entry(next.unwrap_or(id))
                .or_default() += 1;
        }
        self.clients.closed += closed;
        ShedReply { closed }
    }
}
