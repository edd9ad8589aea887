//! The coverage that one run records for the search (`search.rs`).

use std::collections::BTreeMap;
use std::mem::Discriminant;

use zk_core::ClientFrame;
use zk_wire::quorum::Packet;

/// The type of a message that a server received, as used for coverage.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum Arrival {
    Client { is_write: bool },
    Leader(Discriminant<Packet>),
    Learner(Discriminant<Packet>),
}

impl Arrival {
    pub(crate) fn from_client(frame: &ClientFrame) -> Self {
        let is_write =
            matches!(frame, ClientFrame::Request { request, .. } if request.op().is_write());
        Self::Client { is_write }
    }
}

/// The situations (coverage points) that one run has reached.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// Maps the hash of each situation to the step at which the run first reached it.
    pub(crate) reached: BTreeMap<u64, u64>,
    /// The type of the last message that each server received.
    pub(crate) last: BTreeMap<u8, Arrival>,
}
