//! Access to the files that the parser needs.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use zk_wire::text_file::decode_text;

use super::error::ConfigError;

/// Maximum size of a configuration file, in bytes.
const TEXT_LEN_MAX: u64 = 16 << 20;

/// Reads at most the first `len_max` bytes of a file.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_at_most(path: &Path, len_max: u64) -> io::Result<Vec<u8>> {
    let mut raw = Vec::new();
    File::open(path)?.take(len_max).read_to_end(&mut raw)?;
    Ok(raw)
}

/// Reads a configuration file and decodes it to text.
///
/// # Errors
/// Fails if the file cannot be read or is too large.
pub fn read_text(path: &Path) -> Result<String, ConfigError> {
    let raw = read_at_most(path, TEXT_LEN_MAX + 1).map_err(ConfigError::io(path, "read"))?;
    if raw.len() as u64 > TEXT_LEN_MAX {
        let why = format!("it has more than {TEXT_LEN_MAX} bytes; check the path");
        return Err(ConfigError::io(path, "read")(io::Error::other(why)));
    }
    Ok(decode_text(&raw))
}

/// Maximum number of files that one pattern selects.
const MATCHES_MAX: usize = 64;

/// Returns the files that `path` selects if its name has a `*`, in order. Otherwise returns `path`.
pub(super) fn matching_files(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(((start, _), (_, end))) = name.split_once('*').zip(name.rsplit_once('*')) else {
        return vec![path.to_owned()];
    };
    let entries = path
        .parent()
        .and_then(|directory| fs::read_dir(directory).ok());
    let matches = entries.into_iter().flatten().flatten().filter(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.strip_prefix(start)
            .is_some_and(|rest| rest.ends_with(end))
    });
    let mut paths: Vec<PathBuf> = matches
        .map(|entry| entry.path())
        .take(MATCHES_MAX)
        .collect();
    paths.sort();
    paths
}

/// The file system to which the paths in a configuration refer.
pub(super) enum Files {
    /// The file system of this process.
    Local,
    /// The file system of another machine. Every path except `directories` is assumed to be a readable file.
    Remote { directories: Vec<PathBuf> },
}

impl Files {
    pub(super) fn is_directory(&self, path: &Path) -> bool {
        match self {
            Self::Local => path.is_dir(),
            Self::Remote { directories } => directories.iter().any(|known| known == path),
        }
    }

    pub(super) fn check_readable(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::Local => fs::read(path).map(drop),
            Self::Remote { .. } => Ok(()),
        }
    }
}
