//! Access to the files that the parser needs.

use std::fs;
use std::path::{Path, PathBuf};

use zk_wire::text_file::decode_text;

use super::error::ConfigError;

/// Reads a configuration file and decodes it to text.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_text(path: &Path) -> Result<String, ConfigError> {
    let raw = fs::read(path).map_err(ConfigError::io(path, "read"))?;
    Ok(decode_text(&raw))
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

    pub(super) fn check_readable(&self, path: &Path) -> std::io::Result<()> {
        match self {
            Self::Local => fs::read(path).map(drop),
            Self::Remote { .. } => Ok(()),
        }
    }
}
