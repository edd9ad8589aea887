//! Observes the disk use, snapshots and purges of a server in its data directory.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use quorate_testkit::peers::Server;

/// The names of the files in a data directory now, and of all files seen in it so far. The difference shows what was purged.
pub(super) struct FileHistory {
    directory: PathBuf,
    present: BTreeSet<String>,
    seen: BTreeSet<String>,
}

impl FileHistory {
    pub(super) fn new(server: &Server) -> Self {
        Self {
            directory: server.data_directory(),
            present: BTreeSet::new(),
            seen: BTreeSet::new(),
        }
    }

    /// Records which files the data directory has now, and returns the disk space that they occupy, in bytes.
    pub(super) fn scan(&mut self) -> io::Result<u64> {
        self.present.clear();
        let bytes = walk(&self.directory, &mut self.present)?;
        self.seen.extend(self.present.iter().cloned());
        Ok(bytes)
    }

    pub(super) fn has_purged(&self) -> bool {
        self.purged("snapshot.") > 0 && self.purged("log.") > 0
    }

    fn purged(&self, prefix: &str) -> usize {
        count(&self.seen, prefix) - count(&self.present, prefix)
    }
}

impl fmt::Display for FileHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [snapshots, logs] = ["snapshot.", "log."]
            .map(|prefix| format!("{} of {}", self.purged(prefix), count(&self.seen, prefix)));
        write!(f, "purged {snapshots} snapshots and {logs} logs")
    }
}

/// Counts the names that consist of `prefix` and a zxid.
fn count(names: &BTreeSet<String>, prefix: &str) -> usize {
    let suffixes = names.iter().filter_map(|name| name.strip_prefix(prefix));
    suffixes
        .filter(|zxid| u64::from_str_radix(zxid, 16).is_ok())
        .count()
}

fn walk(directory: &Path, names: &mut BTreeSet<String>) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        names.insert(entry.file_name().to_string_lossy().into_owned());
        bytes += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => walk(&entry.path(), names)?,
            Ok(metadata) => metadata.blocks() * 512,
            // The server has just purged or renamed the file.
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}
