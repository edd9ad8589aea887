//! Read-only inspection of logs, snapshots and data directories, including damaged ones.
//!
//! Files are validated by the same code that recovery uses. Only [`RawLog`] continues where recovery would stop, so
//! that a tool can show the records after a damaged one.
//!
//! Nothing is repaired in place: a repair tool writes a new file.

mod log;
mod replay;
mod survey;

use std::io::{self, Read};
use std::path::Path;

use zk_wire::Zxid;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::SnapshotItem;

use crate::error::StorageError;
use crate::fs::StdFs;
use crate::snapshot::compressed::Compression;
use crate::snapshot::reader;

pub use crate::txnlog::format::follows;
pub use crate::txnlog::recover::LogPosition;
pub use log::{LogEnd, RawLog, RawRecord, decode_log, encode_record, file_header, validate_log};
pub use replay::{
    LoggedTxn, Replayed, SnapshotFile, has_data, newest_log, oldest_log, replay, snapshots,
    stored_timeline, transactions, version_dir, zxid_in_name,
};
pub use survey::{LogFile, Survey, dry_run, survey};

/// The optional sections that follow the tree in a snapshot file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotEnd {
    /// The zxid of the last transaction in the tree, and the tree digest at that zxid.
    pub digest: Option<(Zxid, u64)>,
    /// The last processed zxid at the time when the snapshot was finished.
    pub last_zxid: Option<Zxid>,
}

/// Reads a snapshot file and passes each item, with its offset, to `item`. The checksums come last, so the items are
/// valid only if the call succeeds.
///
/// # Errors
/// Fails if the file is unreadable or corrupt, or if `item` returns an error.
pub fn read_snapshot(
    path: &Path,
    item: &mut dyn FnMut(u64, SnapshotItem) -> Result<(), String>,
) -> Result<SnapshotEnd, StorageError> {
    Ok(reader::read_with_offsets(&StdFs, path, compression_of(path), item)?.into())
}

/// Passes the items of a snapshot in a stream of `len` bytes to `sink`. The file name in `path` determines the compression.
/// `open` is called twice for a compressed snapshot.
///
/// # Errors
/// Fails if the stream is unreadable or corrupt, or if `sink` returns an error.
pub fn read_snapshot_stream<R: Read>(
    path: &Path,
    len: u64,
    open: impl Fn() -> io::Result<R>,
    sink: &mut dyn RecoverySink,
) -> Result<SnapshotEnd, StorageError> {
    Ok(reader::read_stream(path, compression_of(path), len, open, sink)?.into())
}

fn compression_of(path: &Path) -> Option<Compression> {
    let name = path.file_name()?.to_str()?;
    crate::snapshot::format::parse_name(name)?.compression
}

impl From<reader::Trailer> for SnapshotEnd {
    fn from(trailer: reader::Trailer) -> Self {
        Self {
            digest: trailer.digest,
            last_zxid: trailer.last_zxid,
        }
    }
}
