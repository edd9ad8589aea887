//! The state that decides which machine a server reaches under a server id: stale names, connections and credentials.

use std::collections::{BTreeMap, BTreeSet};

use crate::dice::Dice;
use crate::parameters::{Operation, STRANGER};
use crate::queue::Us;

/// The way in which the servers of a run recognize each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Default settings: no TLS, and only members get data.
    MemberList,
    /// No TLS, and `quorate.admitUnlistedServers`.
    AdmitsUnlisted,
    /// Each ensemble has its own secret.
    Secret,
    /// Each machine has a certificate for its own host, from one CA.
    Certificates,
}

/// A DNS record that outlives the address in it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StaleName {
    pub until: Us,
    /// The machine that has the address now, if any.
    pub machine: Option<u8>,
}

/// The names, connections and credentials of the servers.
#[derive(Debug)]
pub(crate) struct Routing {
    pub trust: Trust,
    pub has_ensemble_ids: bool,
    /// The server id of the stranger: its own, or a member's.
    pub stranger_id: u8,
    /// Whether votes come from addresses at which their senders do not listen, so that only names can be dialed.
    pub is_behind_nat: bool,
    /// The stale record that a machine has for a server id.
    pub stale_names: BTreeMap<(u8, u8), StaleName>,
    /// The pairs of machines that have an election connection, in both orders.
    pub connected: BTreeSet<(u8, u8)>,
}

impl Routing {
    pub(crate) fn draw(operation: Operation, dice: &mut Dice) -> Self {
        let kinds = [Trust::MemberList, Trust::Secret, Trust::Certificates];
        let drawn = dice.pick(&kinds).unwrap_or(Trust::MemberList);
        let trust = if operation == Operation::Migration {
            // As the Kubernetes operator sets it.
            Trust::AdmitsUnlisted
        } else if operation == Operation::StaleLists && drawn == Trust::Certificates {
            // A certificate is not valid for the former host names in these lists.
            Trust::MemberList
        } else {
            drawn
        };
        let has_copied_id = trust != Trust::MemberList && dice.percent(50);
        let copied_id = dice.pick(&[1, 2, 3]).filter(|_| has_copied_id);
        Self {
            trust,
            has_ensemble_ids: dice.percent(60),
            stranger_id: copied_id.unwrap_or(STRANGER),
            is_behind_nat: dice.percent(30) && operation != Operation::Neighbours,
            stale_names: BTreeMap::new(),
            connected: BTreeSet::new(),
        }
    }

    pub(crate) fn connect(&mut self, a: u8, b: u8) {
        self.connected.extend([(a, b), (b, a)]);
    }

    pub(crate) fn disconnect(&mut self, a: u8, b: u8) {
        self.connected
            .retain(|pair| ![(a, b), (b, a)].contains(pair));
    }

    pub(crate) fn disconnect_all(&mut self, machine: u8) {
        self.connected.retain(|(a, b)| ![*a, *b].contains(&machine));
    }
}
