//! Layout of a snapshot file (Apache's `FileSnap` and `SerializeUtils`).
//!
//! ```text
//! int magic "ZKSN", int version 2, long dbid -1
//! body                                       as in zk_wire::snapshot
//! SEAL
//! long zxid, int digestVersion, long digest, SEAL        optional
//! long lastProcessedZxid, SEAL                           optional
//! ```
//! A seal is the Adler-32 checksum of all preceding bytes, stored as a long, followed by the ustring "/". Quorate
//! infers from the remaining length which optional sections are present; Apache relies on its configuration.

use std::path::{Path, PathBuf};

use zk_wire::Zxid;

use super::compressed::Compression;

/// The header of a snapshot file: magic number, version and dbid. Readers check only the magic number.
pub(crate) const HEADER: [u8; 16] = [
    b'Z', b'K', b'S', b'N', 0, 0, 0, 2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
];
/// Length of the magic number at the start of [`HEADER`].
pub(crate) const MAGIC_LEN: usize = 4;
/// The last bytes of every complete snapshot: the length-prefixed string "/".
pub(crate) const END: [u8; 5] = [0, 0, 0, 1, b'/'];
/// Length of a seal: an 8-byte checksum followed by [`END`].
pub(crate) const SEAL_LEN: usize = 13;
/// Length of the digest section (zxid, digest version and digest), excluding its trailing checksum.
pub(crate) const DIGEST_LEN: usize = 20;
/// Length of the `lastProcessedZxid` section, excluding its trailing checksum.
pub(crate) const LAST_ZXID_LEN: usize = 8;
/// Number of bytes after the snapshot body when all optional sections are present.
pub(crate) const TRAILER_LEN_MAX: usize =
    SEAL_LEN + DIGEST_LEN + SEAL_LEN + LAST_ZXID_LEN + SEAL_LEN;

/// Encodes the seal that ends a snapshot section: the Adler-32 checksum `adler`, followed by [`END`].
pub(crate) fn seal(adler: u32) -> [u8; SEAL_LEN] {
    let mut out = [0; SEAL_LEN];
    let (sum, end) = out.split_at_mut(8);
    sum.copy_from_slice(&u64::from(adler).to_be_bytes());
    end.copy_from_slice(&END);
    out
}

/// The path of the snapshot of the state at `zxid`.
pub(crate) fn path(dir: &Path, zxid: Zxid) -> PathBuf {
    dir.join(format!("snapshot.{:x}", zxid.as_u64()))
}

/// The parsed file name of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotName {
    pub(crate) zxid: Zxid,
    pub(crate) compression: Option<Compression>,
    pub(crate) file: String,
}

/// Parses `snapshot.<hex zxid>` with an optional `.gz` or `.snappy` extension. Returns `None` for any other name.
pub(crate) fn parse_name(name: &str) -> Option<SnapshotName> {
    let rest = name.strip_prefix("snapshot.")?;
    let (hex, compression) = match rest.split_once('.') {
        None => (rest, None),
        Some((hex, "gz")) => (hex, Some(Compression::Gzip)),
        Some((hex, "snappy")) => (hex, Some(Compression::Snappy)),
        Some(_) => return None,
    };
    let zxid = u64::from_str_radix(hex, 16).ok()?;
    (format!("{zxid:x}") == hex).then(|| SnapshotName {
        zxid: Zxid::from_u64(zxid),
        compression,
        file: name.to_owned(),
    })
}
