//! The book: every page of `docs/`, in the order of `SUMMARY.md`, as HTML.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{Event, Parser, Tag};
use quorate_e2e::shell;
use quorate_e2e::tools::conda;

use super::{links, pages};

/// The table of contents.
const SUMMARY: &str = "SUMMARY.md";

/// Builds the book of the pages in `source` into `out`, where nothing but an older one may be.
///
/// # Errors
/// When it cannot be built, a page is not in `SUMMARY.md`, or a link or an image leads nowhere.
pub fn build(source: &Path, out: &Path) -> Result<Built> {
    // mdBook empties it.
    let is_free =
        out.join("index.html").is_file() || !out.exists() || out.read_dir()?.next().is_none();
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
    let mut mdbook = Command::new(conda::MDBOOK.program()?);
    mdbook.arg("build").arg(source).arg("--dest-dir");
    shell::run(mdbook.arg(std::path::absolute(out)?)).context("cannot build the book")?;
    let links = links::check(out, "**/*.html")?;
    Ok(Built {
        pages: pages.len(),
        links,
    })
}

/// What was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Built {
    /// How many pages it has.
    pub pages: usize,
    /// How many links and images were followed.
    pub links: usize,
}

/// The pages that the table of contents links to.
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
