//! Looks at files and directories for people: read only, whatever state they are in.
//!
//! What is found is judged by the very code that recovery uses; only [`RawLog`] goes on where that
//! would stop, so that a tool can show what stands behind a damaged record.
//!
//! What is left out: any repair in place. A tool writes what it mends to a new file.

mod log;
mod replay;
mod survey;

use std::io::{self, Read};
use std::path::Path;

use zk_wire::Zxid;
use zk_wire::snapshot::SnapshotItem;

use crate::error::StorageError;
use crate::fs::StdFs;
use crate::snapshot::compressed::Compression;
use crate::snapshot::reader;

pub use crate::txnlog::format::follows;
pub use log::{LogEnd, RawLog, RawRecord, decode_log, encode_record, file_header, judge_log};
pub use replay::{Replayed, has_data, replay, snapshots, transactions, version_dir, zxid_in_name};
pub use survey::{LogFile, SnapshotFile, Survey, survey};

/// What stands behind the tree of a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotEnd {
    /// zxid and digest of the last transaction that is in the tree.
    pub digest: Option<(Zxid, u64)>,
    /// The last transaction at the end of the dump.
    pub last_zxid: Option<Zxid>,
}

/// Reads a snapshot and gives its items in order, each with its offset. They may only be trusted
/// after success.
///
/// # Errors
/// A file that cannot be read or is damaged, or what `item` says is wrong.
pub fn read_snapshot(
    path: &Path,
    item: &mut dyn FnMut(u64, SnapshotItem) -> Result<(), String>,
) -> Result<SnapshotEnd, StorageError> {
    Ok(reader::read_at(&StdFs, path, compression_of(path), item)?.into())
}

/// The same from a stream of `len` bytes with the name `path`. A compressed one is opened twice.
///
/// # Errors
/// As [`read_snapshot`].
pub fn read_snapshot_stream<R: Read>(
    path: &Path,
    len: u64,
    open: impl Fn() -> io::Result<R>,
    item: &mut dyn FnMut(SnapshotItem) -> Result<(), String>,
) -> Result<SnapshotEnd, StorageError> {
    let item = &mut |_, next| item(next);
    Ok(reader::read_stream(path, compression_of(path), len, open, item)?.into())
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
