//! Lists a server's logs, snapshots and dynamic configuration files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// The last bytes of a complete snapshot: the string `/` with its length.
const END_MARKER: [u8; 5] = *b"\0\0\0\x01/";

/// Lists the files that are named `prefix` and a hexadecimal number, sorted by that number.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn numbered(directory: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if let Some(number) = number_in_name(&path, prefix) {
            found.push((number, path));
        }
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// The hexadecimal number that follows `prefix` in the name of a file.
pub fn number_in_name(file: &Path, prefix: &str) -> Option<u64> {
    let hex = file.file_name()?.to_str()?.strip_prefix(prefix)?;
    u64::from_str_radix(hex, 16).ok()
}

/// Lists the snapshots of a data directory that lack the end marker. Apache writes a snapshot under its final name, and
/// does not finish it on SIGTERM.
pub(super) fn unfinished_snapshots(data_directory: &Path) -> Result<Vec<PathBuf>> {
    let (directory, mut found) = (data_directory.join("version-2"), Vec::new());
    if !directory.try_exists()? {
        return Ok(found);
    }
    for snapshot in numbered(&directory, "snapshot.")? {
        if !has_end_marker(&snapshot)? {
            found.push(snapshot);
        }
    }
    Ok(found)
}

fn has_end_marker(snapshot: &Path) -> Result<bool> {
    let file = File::open(snapshot)?;
    let Some(offset) = file.metadata()?.len().checked_sub(END_MARKER.len() as u64) else {
        return Ok(false);
    };
    let mut end = [0; END_MARKER.len()];
    file.read_exact_at(&mut end, offset)?;
    Ok(end == END_MARKER)
}
