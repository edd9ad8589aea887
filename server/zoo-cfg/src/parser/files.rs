//! Access to the files that the parser needs.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use zk_wire::properties;
use zk_wire::text_file::{check_text, decode_text};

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

/// Reads a configuration file and decodes it to text. The caller checks the values that it parses from that text.
pub(super) fn read_text(path: &Path) -> Result<String, ConfigError> {
    let raw = read_at_most(path, TEXT_LEN_MAX + 1).map_err(ConfigError::io(path, "read"))?;
    if raw.len() as u64 > TEXT_LEN_MAX {
        let why = format!("it has more than {TEXT_LEN_MAX} bytes; check the path");
        return Err(ConfigError::io(path, "read")(io::Error::other(why)));
    }
    Ok(decode_text(&raw))
}

/// Like [`read_text`], but returns `None` if `path` is known not to be a regular file.
pub(super) fn read_text_if_present(path: &Path) -> Result<Option<String>, ConfigError> {
    let is_missing = path.try_exists().is_ok_and(|_| !path.is_file());
    (!is_missing).then(|| read_text(path)).transpose()
}

/// Reads the text of a properties file, such as `zoo.cfg`.
///
/// # Errors
/// Fails if the file cannot be read, is too large, or has invalid bytes outside of its comments.
pub fn read_properties(path: &Path) -> Result<String, ConfigError> {
    let text = read_text(path)?;
    for property in properties::parse(&text) {
        let checked = check_text(&property.key).and(check_text(&property.value));
        checked.map_err(|error| ConfigError::line(path, property.line, error))?;
    }
    Ok(text)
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
