//! Decides which machine a server reaches under a server id, and what TLS tells it about that machine.
//!
//! As in the real server, the address from which a peer's votes come is tried before its name, which may be stale.

use zk_core::trust::{Credential, PeerConnection, ensemble_id};
use zk_wire::EnsembleId;

use super::Context;
use crate::endpoint::Host;
use crate::parameters::{ENSEMBLE_LEN, Operation, STRANGER};
use crate::routing::Trust;

impl Context {
    fn has_neighbours(&self) -> bool {
        self.params.operation == Operation::Neighbours
    }

    /// Whether `machine` belongs to the second ensemble.
    pub(crate) fn is_neighbour(&self, machine: u8) -> bool {
        self.has_neighbours() && (ENSEMBLE_LEN + 1..STRANGER).contains(&machine)
    }

    pub(crate) fn is_stranger(&self, machine: u8) -> bool {
        self.has_neighbours() && machine == STRANGER
    }

    /// Returns the server id (`myid`) that `machine` runs with.
    pub(crate) fn server_id(&self, machine: u8) -> u8 {
        match self.clone.filter(|clone| clone.machine == machine) {
            Some(clone) => clone.id,
            None if self.is_stranger(machine) => self.routing.stranger_id,
            None if self.is_neighbour(machine) => machine - ENSEMBLE_LEN,
            None => machine,
        }
    }

    /// Returns the name of the server `id` in the ensemble of `machine`.
    pub(crate) fn host_name(&self, machine: u8, id: u8) -> String {
        match self.is_neighbour(machine) {
            true => format!("n{id}"),
            false => format!("s{id}"),
        }
    }

    pub(crate) fn ensemble_id(&self, machine: u8) -> Option<EnsembleId> {
        let is_apache = self.params.like_apache.contains(&machine);
        let is_site = self.params.operation == Operation::Sites;
        (self.routing.has_ensemble_ids && !is_apache && !is_site)
            .then(|| ensemble_id(&self.host_name(machine, 0)))
    }

    /// Returns what the machine `at` knows about its connection with `other`; `None` if the TLS handshake fails.
    pub(crate) fn connection(&self, at: u8, other: u8) -> Option<PeerConnection> {
        let secret = |machine| (self.is_neighbour(machine), self.is_stranger(machine));
        let credential = match self.routing.trust {
            Trust::MemberList | Trust::AdmitsUnlisted => Credential::None,
            Trust::Secret => (secret(at) == secret(other)).then_some(Credential::Server)?,
            Trust::Certificates if self.is_stranger(other) => {
                Credential::Certificate(vec!["application".into()])
            }
            Trust::Certificates => {
                Credential::Certificate(vec![self.host_name(other, self.server_id(other))])
            }
        };
        Some(PeerConnection {
            number: other.into(),
            address: None,
            ensemble: self.ensemble_id(other),
            credential,
        })
    }

    /// Returns the machine to which the name of the server `id` leads from the machine `from`.
    fn resolve(&self, from: u8, id: u8) -> Option<u8> {
        match self.routing.stale_names.get(&(from, id)) {
            Some(stale) if self.q.now() < stale.until => stale.machine,
            _ if self.is_neighbour(from) => Some(id + ENSEMBLE_LEN),
            _ => Some(id),
        }
    }

    fn connected_as(&self, from: u8, id: u8) -> impl Iterator<Item = u8> {
        let pairs = self.routing.connected.range((from, 0)..=(from, u8::MAX));
        let others = pairs.map(|(_, other)| *other);
        others.filter(move |other| self.server_id(*other) == id)
    }

    /// Returns the machines that get a vote of `from` for the server `id`. Stale names affect votes only in runs with
    /// neighbours.
    pub(crate) fn vote_recipients(&self, from: u8, id: u8) -> Vec<u8> {
        if !self.has_neighbours() {
            return vec![id];
        }
        let connected: Vec<u8> = self.connected_as(from, id).collect();
        match connected.is_empty() {
            true => self.resolve(from, id).into_iter().collect(),
            false => connected,
        }
    }

    /// Returns the machines that `from` can dial as the server `id`, in the order of its attempts.
    pub(crate) fn dial_targets(&self, from: u8, id: u8) -> Vec<u8> {
        let greets = |machine: &u8| !self.params.like_apache.contains(machine);
        let sources = self.connected_as(from, id);
        let sources =
            sources.filter(|other| greets(other) && greets(&from) && !self.routing.is_behind_nat);
        let is_reachable = |to: &u8| {
            self.net.reachable(Host::Server(from), Host::Server(*to))
                && self.connection(from, *to).is_some()
        };
        let all = sources.chain(self.resolve(from, id));
        all.filter(is_reachable).collect()
    }
}
