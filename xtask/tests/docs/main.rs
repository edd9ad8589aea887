//! Tests of the user documentation: the book and its links, its commands, its cited tests, and the
//! terminology of user-facing text.

mod book;
mod commands;
mod differences;
mod full_tier;
#[cfg(test)]
mod remedies;
mod terms;

use std::path::PathBuf;

/// Returns the path of a binary that `./run docs` has built, from the environment variable `variable`.
fn built(variable: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.unwrap_or_else(|| panic!("{variable} is not set; use ./run docs"))
}
