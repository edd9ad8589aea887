//! The cache directory outside the checkout, which holds built tools and cluster state. `QUORATE_CACHE` overrides its
//! location.

use std::env;
use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::{Context, Result, bail};

/// Returns the cache directory: `$QUORATE_CACHE`, or `~/.cache/quorate`. It may not exist yet.
///
/// # Errors
/// Fails if neither `QUORATE_CACHE` nor `HOME` is set, or the path is not absolute.
pub fn directory() -> Result<PathBuf> {
    let path = match env::var_os("QUORATE_CACHE").filter(|value| !value.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => {
            let home = env::var_os("HOME").context("neither QUORATE_CACHE nor HOME is set")?;
            PathBuf::from(home).join(".cache/quorate")
        }
    };
    if path.is_relative() {
        bail!(
            "QUORATE_CACHE is {}, but must be an absolute path",
            path.display()
        );
    }
    Ok(path)
}

/// Waits for the lock of a cache entry, and holds it until the file is dropped. Each test is its own process, and
/// several may need the same download.
///
/// # Errors
/// Fails if the lock file cannot be created.
pub fn lock(name: &str) -> Result<File> {
    let locks = directory()?.join("locks");
    fs::create_dir_all(&locks).with_context(|| format!("cannot create {}", locks.display()))?;
    let file = File::create(locks.join(name))?;
    file.lock()?;
    Ok(file)
}

/// Returns a cache key: the first six bytes of a content digest, in hexadecimal.
#[must_use]
pub fn key(digest: &[u8]) -> String {
    hex::encode(digest.get(..6).unwrap_or(digest))
}
