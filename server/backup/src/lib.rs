//! Continuous backups of a server's data in an object store, and point-in-time restores.
//!
//! # Layout
//! ```text
//! version-2/snapshot.<zxid>   a state, in the format of Apache ZooKeeper
//! version-2/log.<zxid>        committed transactions of one epoch, from the one in the name
//! extra/<unique>_<name>       the same, where the name in version-2 is taken by an object that cannot be used
//! journal/<number>.json       one record for each pass of the agent
//! journal/<number>.index      256 records in one object, so that a reader needs few requests
//! manifest/<number>.json      a copy of a snapshot's record, which outlives the journal
//! ```
//! Every object is written once. Data is uploaded first, and counts once a record describes it. Creating the next record
//! is also the fence between agents: only one can create it.
//!
//! # Invariants
//! - A log object holds only committed transactions, and its record names the transaction before it. A state is
//!   restorable if these links lead to it from a snapshot. A gap, a fork and a lost object all break a link.
//! - A checkpoint says that the backup had everything that the server had committed at some time. The agent writes one
//!   only while it knows of no reason why that state cannot be restored.
//! - The agent serializes each snapshot from a state that it has replayed from the server's files, and compared with the
//!   digests in the log. So snapshots are never fuzzy, and do not depend on when the server writes its own.
//!
//! `server_dir` proves that a server's log continues the backup, `succession` decides who may continue it after a gap,
//! and `timeline` maps a time to a transaction. `legacy` reads format 1, which has one mutable manifest for each snapshot.
//!
//! This crate does not talk to the server: the caller says what is committed.

mod archive;
mod catalog;
mod download;
mod error;
mod format;
mod history;
mod import;
mod journal;
mod keys;
mod legacy;
mod replay;
mod restore;
mod retention;
mod server_dir;
mod store;
mod succession;
#[cfg(test)]
mod tests;
mod timeline;
mod upload;
mod verify;

pub use archive::{Archive, Observation, Options, Server};
pub use catalog::{Catalog, Chain};
pub use download::{Progress, Reader};
pub use error::BackupError;
pub use format::{History, Log, Piece, Place, Proof, Snapshot, Start};
pub use history::{Change, Operation, changes};
pub use keys::Keys;
pub use object_store::client::{DnsError, DnsFuture, DnsResolver};
pub use replay::Replay;
pub use restore::{Origin, Restored, Target, has_data, read_state, restore};
pub use store::Store;
pub use succession::Refusal;
pub use verify::{Verdict, verify};
