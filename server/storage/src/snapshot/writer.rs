//! Writes and syncs a snapshot file. The caller renames it to its final name.

use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use simd_adler32::Adler32;
use zk_wire::Zxid;
use zk_wire::txn::DIGEST_VERSION;

use super::format::{DIGEST_LEN, HEADER, seal};
use crate::error::{IoContext, StorageError};
use crate::fs::{Fs, FsFile as _};

/// Maximum bytes written between fsyncs of a snapshot. Flushing more dirty pages at once would stall the transaction
/// log.
pub const UNSYNCED_MAX: usize = 1 << 20;

/// The serialized body of a snapshot, as a sequence of chunks.
pub(crate) type BodyChunks = Box<dyn Iterator<Item = Bytes> + Send>;

/// The values for the sections that follow the body of a snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TrailerSections {
    /// The tree digest, and the zxid at which it was computed.
    pub(crate) digest: (Zxid, u64),
    /// The zxid of the last transaction in the snapshot.
    pub(crate) last_zxid: Zxid,
}

/// Writes a complete snapshot file to an arbitrary writer, such as a download, and returns its length in bytes.
///
/// # Errors
/// Fails if writing to `to` fails.
pub fn file(
    to: &mut impl Write,
    body: impl IntoIterator<Item = Bytes>,
    zxid: Zxid,
    digest: u64,
) -> io::Result<u64> {
    let sections = TrailerSections {
        digest: (zxid, digest),
        last_zxid: zxid,
    };
    let mut len = 0;
    emit(body, sections, |bytes| {
        len += bytes.len() as u64;
        to.write_all(bytes)
    })?;
    Ok(len)
}

/// Writes a snapshot to `path` and fsyncs the file, but not its directory.
pub(crate) fn write<F: Fs>(
    fs: &F,
    path: &Path,
    body: impl IntoIterator<Item = Bytes>,
    sections: TrailerSections,
) -> Result<(), StorageError> {
    let mut file = fs.create(path).on("create", path)?;
    let (mut offset, mut synced) = (0, 0);
    emit(body, sections, |bytes| {
        file.write_all_at(bytes, offset).on("write", path)?;
        offset += bytes.len() as u64;
        // #[gamma::skip(relational.ge_to_gt, reason = "the mutant only delays an intermediate fsync")]
        if offset - synced >= UNSYNCED_MAX as u64 {
            file.sync().on("sync", path)?;
            synced = offset;
        }
        Ok(())
    })?;
    file.sync().on("sync", path)
}

/// Serializes a snapshot file (header, body, trailer and checksums) and passes the bytes to `put` in order.
fn emit<E>(
    body: impl IntoIterator<Item = Bytes>,
    sections: TrailerSections,
    mut put: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut adler = Adler32::new();
    let mut put = |bytes: &[u8]| {
        adler.write(bytes);
        put(bytes)?;
        Ok(adler.finish())
    };
    let mut sum = put(&HEADER)?;
    for piece in body {
        sum = put(&piece)?;
    }
    put(&seal(sum))?;
    let (zxid, digest) = sections.digest;
    let mut section = Vec::with_capacity(DIGEST_LEN);
    section.extend_from_slice(&zxid.to_wire().to_be_bytes());
    section.extend_from_slice(&DIGEST_VERSION.to_be_bytes());
    section.extend_from_slice(&digest.to_be_bytes());
    sum = put(&section)?;
    put(&seal(sum))?;
    sum = put(&sections.last_zxid.to_wire().to_be_bytes())?;
    put(&seal(sum))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::format::TRAILER_LEN_MAX;
    use super::*;

    #[test]
    fn written_trailer_has_the_maximum_length_that_the_reader_reserves() {
        let len = file(&mut io::sink(), [], Zxid::ZERO, 0).unwrap();
        assert_eq!(len, (HEADER.len() + TRAILER_LEN_MAX) as u64);
    }
}
