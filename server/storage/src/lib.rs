//! The persistent state of a server: transaction log, snapshots, epochs and identity. Makes no protocol decisions.
//!
//! # Directory
//! ```text
//! <data>/quorate.identity                   the ensemble and server that own the directory
//! <data>/version-2/snapshot.<hex zxid>      full snapshots of the tree
//! <data>/version-2/acceptedEpoch, currentEpoch
//! <data>/version-2/quorate.mark             how far the history is durable and committed, see `mark`
//! <data>/version-2/quorate.timeline         the identity of the history
//! <data>/version-2/quorate.hold.*           delays purges for a backup agent, see `hold`
//! <log>/version-2/log.<hex zxid>            transactions
//! <data>/version-2/quorate*                 markers and temporary files, see `install`
//! <log>/version-2/quorate.log-dir           marks a separate log directory, see `log_dir`
//! <data>/restored                           a restored backup that is not in use yet, see `restored`
//! ```
//! The file formats are those of Apache ZooKeeper 3.9, which can run on the same directory.
//!
//! # Durability
//! - [`Storage::append`] only buffers. After [`Storage::flush`], all appended transactions are durable, including the
//!   directory entry of their log file.
//! - Epoch writes and snapshot installations are atomic, and durable when the call returns.
//! - Fsyncs that need no order run concurrently. `storage/epoch_change.rs` lists the rounds of joining a leader.
//! - A truncation is durable when the call returns. A crash during it leaves a prefix of the old history, without gaps.
//! - A failed write or fsync poisons the [`Storage`]: the contents of the disk are unknown, even if a second fsync
//!   succeeds.
//!
//! # Recovery
//! [`Storage::recover`] loads the newest valid snapshot and replays the log after it into a [`RecoverySink`]. Only
//! after everything has been read successfully does it truncate a torn write at the end of the log. Damage that could
//! lose a transaction is an error, and leaves the directory unchanged. `recovery.rs` describes the algorithm.
//!
//! Compressed snapshots can be read, but are never written.

mod config;
mod disk_reader;
mod durable;
mod epochs;
mod error;
mod evidence;
mod files;
mod fs;
pub mod hold;
mod identity;
pub mod inspect;
mod install;
mod job;
mod log_dir;
mod loss_request;
mod mark;
#[cfg(any(test, feature = "mem-fs"))]
pub mod mem_fs;
mod outvoted;
mod reclaim;
mod recovery;
mod repair;
mod reserve;
pub mod restored;
mod retention;
mod set_aside;
mod snapshot;
pub mod space;
mod storage;
mod timeline;
mod truncate;
mod txnlog;

pub use config::{DIFF_FACTOR, StorageConfig};
pub use disk_reader::DiskReader;
pub use durable::create_dirs;
pub use error::StorageError;
pub use fs::{Fs, FsFile, StdFs, StdReader};
pub use job::{SnapshotJob, SnapshotOutcome};
pub use loss_request::LossRequest;
pub use mark::{CommitPoint, MarkFile};
pub use reclaim::open_snapshot;
pub use recovery::Recovered;
pub use retention::purge_directories;
pub use snapshot::writer::{UNSYNCED_MAX, file as snapshot_file};
pub use storage::{LogDiff, METADATA_FILES, Storage, TxnIter};
pub use truncate::TruncOutcome;
pub use txnlog::format::{BODY_LEN_MAX as TXN_LEN_MAX, record_len};
pub use txnlog::recover::TornTail;
pub use zk_wire::recovery::RecoverySink;

#[cfg(test)]
mod tests;
