//! Checks links, anchors and images with lychee. External links are not checked.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::tools;
use serde::Deserialize;

/// The relevant part of lychee's JSON report.
#[derive(Deserialize)]
struct Report {
    successful: usize,
    /// Broken links, keyed by the page that contains them.
    error_map: BTreeMap<String, Vec<BrokenLink>>,
}

#[derive(Deserialize)]
struct BrokenLink {
    url: String,
}

/// Checks the links in the HTML or Markdown files under `root` that match the glob `pages`. Returns the number of valid
/// links.
///
/// # Errors
/// Fails if any link is broken, and lists all broken links.
pub fn check(root: &Path, pages: &str) -> Result<usize> {
    let root = root.canonicalize()?;
    let output = Command::new(tools::of_run("lychee")?)
        .args(["--offline", "--include-fragments", "--no-progress"])
        // Skip mdBook's single-page print view, which repeats all links under different anchors.
        .args(["--exclude-path", r"print\.html$", "--format", "json"])
        .arg("--root-dir")
        .args([&root, Path::new(pages)])
        .current_dir(&root)
        .output()
        .context("cannot start lychee")?;
    let report: Report = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("lychee: {}", String::from_utf8_lossy(&output.stderr)))?;
    let mut dead = Vec::new();
    for (page, links) in &report.error_map {
        dead.extend(links.iter().map(|link| format!("{page}: {}", link.url)));
    }
    ensure!(
        output.status.success(),
        "links lead nowhere:\n{}",
        dead.join("\n")
    );
    Ok(report.successful)
}
