//! The pages for people: `docs/` as a book, and the commands in it.
//!
//! A reader finds each page, each link leads somewhere, each command works, and the texts use the project's terms.

pub mod blocks;
pub mod book;
pub mod commands;
pub mod links;
pub mod place;
pub mod sources;
pub mod tables;
pub mod terms;

use std::path::{Path, PathBuf};

/// The directory of the pages, in this checkout.
pub const DOCS: &str = "docs";

/// The root of this checkout.
pub fn root() -> PathBuf {
    let crate_root = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_root.parent().unwrap_or(crate_root).to_owned()
}
