//! The state of a migration step, which moves one vote between two machines (`migration.rs`).

use crate::queue::Us;

/// The transfer of server id `id` and its vote between an old and a new machine. Neither votes under `id` until it completes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoteMove {
    pub(crate) id: u8,
    /// Whether the vote ends up on the old machine, as in a rollback or an aborted move.
    pub(crate) to_old_machine: bool,
    pub(crate) barrier: Option<Barrier>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Barrier {
    /// The incarnation (process start count) of the server that submits the barrier: a write that the other voters must commit
    /// before the vote moves.
    pub(crate) incarnation: u64,
    pub(crate) until: Us,
}
