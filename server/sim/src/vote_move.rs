//! The state of a migration step, which moves one vote between two machines (`migration.rs`).

use crate::queue::Us;

/// A vote move in progress. No machine votes under `id` until the move completes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoteMove {
    pub(crate) id: u8,
    /// Whether the vote ends up on the old machine, as in a rollback or an aborted move.
    pub(crate) to_old_machine: bool,
    pub(crate) barrier: Option<Barrier>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Barrier {
    /// The incarnation of the server process through which the barrier write is submitted.
    pub(crate) incarnation: u64,
    pub(crate) until: Us,
}
