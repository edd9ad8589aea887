//! Builds the HTML book from the pages in `docs/` with mdBook, in the order of `SUMMARY.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{Event, Parser, Tag};
use quorate_testkit::shell;
use quorate_testkit::tools;

use super::{links, pages};

/// File name of mdBook's table of contents.
const SUMMARY: &str = "SUMMARY.md";

/// Builds the book from the pages in `source` into `out`, which must be absent, empty or a previous build.
///
/// # Errors
/// Fails if mdBook fails, a page is missing from `SUMMARY.md`, or a link or image is broken.
pub fn build(source: &Path, out: &Path) -> Result<BookStats> {
    // mdBook deletes the contents of `out`, so refuse a directory that holds anything but a book.
    let is_book =
        fs::read_to_string(out.join(".nojekyll")).is_ok_and(|text| text.contains("mdBook"));
    let is_free = is_book || !out.exists() || out.read_dir()?.next().is_none();
    ensure!(
        is_free,
        "{} is neither empty nor a book; name another directory",
        out.display()
    );
    let listed = listed(source)?;
    let mut pages = pages(source)?;
    pages.remove(Path::new(SUMMARY));
    let missing: Vec<_> = pages.difference(&listed).collect();
    ensure!(
        missing.is_empty(),
        "{missing:?}: in {} and not in its {SUMMARY}; add each where a reader looks for it",
        source.display()
    );
    let mut mdbook = Command::new(tools::of_run("mdbook")?);
    mdbook.arg("build").arg(source).arg("--dest-dir");
    shell::run(mdbook.arg(std::path::absolute(out)?)).context("cannot build the book")?;
    let links = links::check(out, "**/*.html")?;
    Ok(BookStats {
        pages: pages.len(),
        links,
    })
}

/// Statistics of a book build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BookStats {
    /// Number of pages in the book.
    pub pages: usize,
    /// Number of links and images that were checked.
    pub links: usize,
}

/// Returns the pages that `SUMMARY.md` links to.
fn listed(source: &Path) -> Result<BTreeSet<PathBuf>> {
    let summary = fs::read_to_string(source.join(SUMMARY)).context(SUMMARY)?;
    let links = Parser::new(&summary).filter_map(|event| {
        let Event::Start(Tag::Link { dest_url, .. }) = event else {
            return None;
        };
        Some(PathBuf::from(dest_url.as_ref()))
    });
    Ok(links.collect())
}
