//! Extracts and runs the shell commands in the `docs/` pages. The checks that need no cluster are in `xtask`.

pub mod blocks;
pub mod runner;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The documentation directory, relative to the repository root.
pub const DOCS: &str = "docs";

/// The root of this checkout.
pub fn root() -> PathBuf {
    let crate_root = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_root.parent().unwrap_or(crate_root).to_owned()
}

/// The paths of all pages below `directory`, relative to it.
///
/// # Errors
/// Fails if a directory cannot be read.
pub fn pages(directory: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut found = BTreeSet::new();
    let mut left = vec![directory.to_owned()];
    while let Some(next) = left.pop() {
        let entries =
            fs::read_dir(&next).with_context(|| format!("cannot read {}", next.display()))?;
        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                left.push(entry.path());
            } else if entry.path().extension().is_some_and(|e| e == "md") {
                found.insert(entry.path().strip_prefix(directory)?.to_owned());
            }
        }
    }
    Ok(found)
}
