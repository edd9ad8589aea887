//! Continuous backups of a server's data in an object store, and point-in-time restores.
//!
//! # The problem
//! Copying a running server's files does not give a reliable backup. Its log can end with proposals that never commit,
//! Apache's snapshots are fuzzy, and old files are purged. Objects in the store can be lost or damaged, and two agents
//! can be pointed at one folder. A restore must still produce exactly the requested state, or refuse.
//!
//! # Layout (format 2)
//! ```text
//! version-2/snapshot.<zxid>   a full state, in Apache ZooKeeper's format
//! version-2/log.<zxid>        consecutive committed transactions of one epoch, starting at <zxid>
//! extra/<unique>_<name>       a snapshot or log whose name in version-2 is taken by an unusable object,
//!                             and the logs that follow such a log until the next snapshot
//! journal/<number>.json       one checksummed metadata record; every successful pass appends at least one
//! journal/<number>.index      a block of 256 records in one object, so that a reader needs few requests
//! manifest/<number>.json      a copy of a snapshot's record, which outlives the record in the journal
//! ```
//! Applying the journal's records in order yields the [`Catalog`], an in-memory index of the backup. With a key,
//! snapshots and logs are encrypted with age and their names end in `.age`. A server can start from a copy of
//! `version-2`, decrypted if necessary. The `legacy` module reads format 1, which has one mutable manifest per
//! snapshot.
//!
//! # Writing
//! An agent runs beside one server and calls [`Archive::pass`] periodically. A pass:
//! 1. Checks that the ensemble id and the keys match the backup, and periodically lists the store to find lost objects.
//! 2. Uploads the newly committed transactions, once `server_dir` has proven that they continue the backup.
//! 3. Uploads lost objects again from the server's files, and a new snapshot if the newest state needs one.
//! 4. Records a checkpoint. The last checkpoint is the recovery point.
//! 5. Uploads a snapshot if one is due.
//! 6. After a listing, deletes the expired objects, even if an upload has failed.
//!
//! The agent moves a purge hold along with the end of the backup, so that a Quorate server keeps the files after it.
//!
//! If the server's log cannot be proven to continue the backup, the `continuation` module decides who may continue it
//! with a new snapshot: the same ensemble resumes after a gap, a restored ensemble may fork a new history, and an
//! unrelated one is refused. An agent that can decrypt the backup also verifies the newest data by downloading and
//! replaying it, after each snapshot and once a day.
//!
//! # Restoring
//! [`restore()`] first resolves its target to a zxid: `timeline` maps a time to a transaction, and `deletion` finds the
//! start of a recursive delete. The restore then loads the newest snapshot at or before that zxid, or an older one if
//! that snapshot is unreadable, and replays the logs while checking their checksums and tree digests. Finally it closes
//! all sessions, raises the epoch, and writes a data directory. The source can also be a server's files (`import`), or
//! a snapshot of ClickHouse Keeper ([`keeper`]).
//!
//! # Invariants
//! - Objects are immutable: they are created and deleted, but never overwritten.
//! - Data is uploaded first, and becomes part of the backup once a record describes it. A restore uses a log without a
//!   record only if zxids or digests show that it continues the replayed state.
//! - Creating the next record is the mutual exclusion between agents: it is a conditional write, which only one of them can win.
//! - A log object holds only committed transactions, and its record names the preceding zxid. A state is restorable if
//!   an unbroken chain of these links reaches it from a snapshot. A gap, a fork and a lost object each break the chain.
//! - A checkpoint states that the backup had everything that the server had committed at a given time. The agent writes
//!   one only while it knows of no reason why that state could not be restored.
//! - The agent serializes each snapshot from a state that it has replayed from the server's files and checked against
//!   the log's digests, if any. So snapshots are never fuzzy, and do not depend on when the server writes its own.
//!
//! # What is left out
//! - This crate does not talk to the server. The caller reports what is committed, and schedules passes and retries.
//! - Backups are asynchronous: transactions committed since the last pass are not in the backup.
//! - Mutual exclusion is best effort on a store without conditional writes. Two agents can then write the same record, and the
//!   loser notices only at its next pass.
//! - Metadata is neither encrypted nor signed. It reveals zxids, times and host names, but no znode paths or data.
//! - There is no compression, and every snapshot is a full one.

mod archive;
mod catalog;
mod continuation;
mod deletion;
mod download;
mod error;
mod format;
mod history;
mod import;
mod journal;
pub mod keeper;
mod keys;
mod legacy;
mod purge_hold;
mod replay;
mod restore;
mod restore_point;
mod retention;
mod server_dir;
mod store;
pub mod subtree;
#[cfg(test)]
mod tests;
mod timeline;
mod upload;
mod verify;

pub use archive::{Archive, BackupOptions, BackupSource};
pub use catalog::{Catalog, Chain, Gap};
pub use download::{Progress, Reader};
pub use error::{BackupError, ContinuationRefusal, DeletionDoubt};
pub use format::{AgentLocation, Continuity, DataObject, History, Log, ReadBack, Snapshot};
pub use history::{Change, Operation, changes};
pub use import::keeper::is_keeper;
pub use keys::Keys;
pub use object_store::client::{DnsError, DnsFuture, DnsResolver};
pub use replay::Replay;
pub use restore::{Restored, StateSource, has_data, read_state, restore};
pub use restore_point::RestoreTarget;
pub use server_dir::Observation;
pub use store::Store;
pub use verify::{VerifyResult, verify};
