//! The reasons why a Keeper snapshot cannot be imported, each with its remedy.

use std::io;

/// The oldest supported format version. Earlier ones do not record the zxid.
pub(super) const VERSION_MIN: u8 = 5;

/// The newest supported format version, which adds container nodes.
pub(super) const VERSION_MAX: u8 = 9;

/// An error while importing a snapshot of ClickHouse Keeper.
#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    /// The snapshot is not a zstd frame. Keeper's only other choice is ClickHouse's block compression.
    #[error(
        "this Keeper snapshot is not compressed with zstd, so it has ClickHouse's block compression or is damaged; set \
         compress_snapshots_with_zstd_format to true in Keeper's coordination_settings, restart Keeper, and take a new \
         snapshot with csnp"
    )]
    NotZstd,
    /// The snapshot consists of separately compressed chunks.
    #[error(
        "this Keeper snapshot has the chunked format, which quorate cannot read; set write_snapshot_version to 7 in \
         Keeper's coordination_settings, restart Keeper, and take a new snapshot with csnp"
    )]
    Chunked,
    /// The format version is older than the supported ones.
    #[error(
        "this Keeper snapshot has the format version {0}, and quorate reads {VERSION_MIN} to {VERSION_MAX}; upgrade \
         Keeper, and take a new snapshot with csnp"
    )]
    TooOld(u8),
    /// The format version is newer than the supported ones.
    #[error(
        "this Keeper snapshot has the format version {0}, and quorate reads {VERSION_MIN} to {VERSION_MAX}; use a \
         later quorate, or set write_snapshot_version to {VERSION_MAX} in Keeper's coordination_settings, restart \
         Keeper, and take a new snapshot with csnp"
    )]
    TooNew(u8),
    /// The snapshot is truncated, corrupt, or beyond the limits of the reader.
    #[error(
        "this Keeper snapshot is damaged: {0}; copy it again, or take a new snapshot with csnp"
    )]
    Damaged(String),
    /// The snapshot is intact, but ZooKeeper cannot represent some of its nodes.
    #[error(
        "{count} znodes of this Keeper snapshot cannot be imported; delete or change them in Keeper, and take a new \
         snapshot with csnp:\n{}",
        examples.join("\n")
    )]
    Unsupported {
        /// The number of such nodes.
        count: u64,
        /// The escaped path and the reason, for the first few of them.
        examples: Vec<String>,
    },
    /// The directory has files of Keeper, but no complete snapshot.
    #[error(
        "there are files of ClickHouse Keeper, but no complete snapshot; take one with csnp, and wait until its tmp_ \
         file is gone"
    )]
    NoSnapshot,
    /// Keeper's log has a write that the newest snapshot lacks.
    #[error(
        "Keeper's log has a write at index {index}, which this snapshot lacks; stop all clients, and take a new \
         snapshot with csnp. To import the snapshot without the later writes, give the path of this file instead of \
         its directory"
    )]
    LaterWrite {
        /// The log index of the first such write.
        index: u64,
    },
    /// Keeper's log is missing or unreadable, for this reason.
    #[error(
        "Keeper's log may have writes that this snapshot lacks, and cannot be checked: {0}. If Keeper took the snapshot \
         after its last write, give the path of this file instead of its directory"
    )]
    LogUnchecked(String),
    /// Reading the compressed bytes failed.
    #[error(transparent)]
    Read(io::Error),
}
