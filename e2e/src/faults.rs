//! Bad input for running servers: garbage on their ports, and snapshots that they must refuse.

pub mod garbage;
pub mod snapshot_of;
