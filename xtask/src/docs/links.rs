//! Whether links, their anchors and images lead somewhere, by lychee. Links to other sites are not followed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use quorate_e2e::tools::conda;

/// What lychee prints.
#[derive(Deserialize)]
struct Report {
    successful: usize,
    /// By the page that has them.
    error_map: BTreeMap<String, Vec<Dead>>,
}

#[derive(Deserialize)]
struct Dead {
    url: String,
}

/// Follows the links of the `pages` in `root`, a glob of HTML or Markdown files, and says how many.
///
/// # Errors
/// With each that leads nowhere.
pub fn check(root: &Path, pages: &str) -> Result<usize> {
    let root = root.canonicalize()?;
    let output = Command::new(conda::LYCHEE.program()?)
        .args(["--offline", "--include-fragments", "--no-progress"])
        // mdBook's page with the whole book has the same links under other anchors.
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
