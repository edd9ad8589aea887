//! Locates the builds of the released commits, which `e2e/released/commits.txt` lists.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

/// The released commits, oldest first.
const COMMITS: &str = include_str!("../../e2e/released/commits.txt");

/// A released commit that has been built.
#[derive(Debug, Clone)]
pub struct Release {
    /// The abbreviated commit hash.
    pub commit: &'static str,
    /// The directory with the commit's sources, and with the binaries `quorate` and `quorate-operator`.
    pub directory: PathBuf,
}

/// Returns all releases, oldest first.
///
/// # Errors
/// Fails if a release has not been built.
pub fn all() -> Result<Vec<Release>> {
    let remedy = "use `./run interop` or `./run e2e-long`";
    COMMITS
        .lines()
        .map(|commit| locate(commit, remedy))
        .collect()
}

/// Returns the release with the commit `first` and all later ones, for tests of a feature that `first` introduced.
///
/// # Errors
/// Fails if `first` is not a release, or a release has not been built.
pub fn since(first: &str) -> Result<Vec<Release>> {
    let mut releases = all()?;
    let index = releases.iter().position(|release| release.commit == first);
    let index = index.with_context(|| format!("{first} is not a released commit"))?;
    Ok(releases.split_off(index))
}

/// Returns the newest release.
///
/// # Errors
/// Fails if the release has not been built.
pub fn latest() -> Result<Release> {
    let commit = COMMITS
        .lines()
        .next_back()
        .context("no commit is released")?;
    locate(commit, "use `./run e2e` or `./run e2e-long`")
}

fn locate(commit: &'static str, remedy: &str) -> Result<Release> {
    let root = env::var_os("QUORATE_RELEASED").map(PathBuf::from);
    let root = root.with_context(|| format!("QUORATE_RELEASED is not set; {remedy}"))?;
    let directory = root.join(commit);
    let is_built = directory.join("complete").exists();
    ensure!(is_built, "{commit} has not been built; {remedy}");
    Ok(Release { commit, directory })
}
