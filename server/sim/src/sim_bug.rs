//! Deliberate bugs in the procedures that the simulator models itself: snapshot reads, migrations and restores.
//!
//! Bugs in the server's code are not switches. They are the rules in `server/sim/bugs/`.

use clap::ValueEnum;

/// A deliberate bug in one of the simulator's models, which an invariant must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum SimBug {
    /// Reads a snapshot from the live database instead of a point-in-time copy.
    FrozenTreeChanges,
    /// Lets the first change after a snapshot was taken leak into the snapshot.
    PageCopiedTooLate,
    /// Lets the new server of a migration vote as soon as the old server is stopped, without first committing a barrier write.
    VoteMovesWithoutBarrier,
    /// Restarts the old server of a migration as soon as the new server has withdrawn its vote, without first committing a
    /// barrier write.
    VoteReturnsWithoutBarrier,
    /// Restores a backup with its sessions.
    RestoreKeepsSessions,
    /// Restores a backup into the epoch right after the backup's last one, although the lost ensemble may have used that epoch.
    RestoreTakesNextEpoch,
}
