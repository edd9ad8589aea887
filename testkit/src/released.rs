//! Locates the build of the previous release, whose commit is in `e2e/released/commits.txt`.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

/// Returns the directory with the sources of the previous release, and with its `quorate` and `quorate-operator`.
///
/// # Errors
/// Fails if the release has not been built.
pub fn directory() -> Result<PathBuf> {
    let remedy = "use `./run interop` or `./run e2e`";
    let directory = env::var_os("QUORATE_RELEASED").map(PathBuf::from);
    let directory = directory.with_context(|| format!("QUORATE_RELEASED is not set; {remedy}"))?;
    let is_built = directory.join("complete").exists();
    ensure!(
        is_built,
        "{} has not been built; {remedy}",
        directory.display()
    );
    Ok(directory)
}
