//! Reports benchmark results as Markdown tables, JSON and SVG charts.

pub mod json;
pub mod plots;
pub mod summary;
pub mod table;

use std::fs;

use anyhow::{Context, Result};

use super::{Options, Run};

/// Prints the result tables, and writes the JSON file and the charts if the options request them.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn show(options: &Options, runs: &[Run]) -> Result<()> {
    let summaries = summary::summarize(runs);
    print!("{}", table::markdown(runs, &summaries));
    write_json(options, runs)?;
    if let Some(directory) = &options.plots {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot write to {}", directory.display()))?;
        for summary in &summaries {
            plots::draw(summary, directory)?;
        }
    }
    Ok(())
}

/// Writes the JSON file, if the options request it.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_json(options: &Options, runs: &[Run]) -> Result<()> {
    let Some(file) = &options.json else {
        return Ok(());
    };
    fs::write(file, json::text(runs)?).with_context(|| format!("cannot write {}", file.display()))
}
