//! Reads and writes the committed results of each suite against Apache ZooKeeper. They are the baseline for runs that
//! test only Quorate.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use quorate_testkit::docs::root;

use super::result::{TestResult, TestResults};

/// The path of the file with a suite's baseline results on Apache.
#[must_use]
pub fn path(suite: &str) -> PathBuf {
    root()
        .join("e2e/suites/apache")
        .join(format!("{suite}.txt"))
}

/// Reads a suite's baseline, which has one line for each test: `passed NAME`, `failed NAME` or `skipped NAME`.
///
/// # Errors
/// Fails if the file is missing, or a line is malformed.
pub fn read(suite: &str) -> Result<TestResults> {
    let path = path(suite);
    let text = fs::read_to_string(&path)
        .with_context(|| format!("no record of Apache's servers at {}", path.display()))?;
    text.lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty())
        .map(|line| {
            let (word, name) = line.split_once(' ').context("a line of one word")?;
            let result = match word {
                "passed" => TestResult::Passed,
                "failed" => TestResult::Failed(String::new()),
                "skipped" => TestResult::Skipped(String::new()),
                other => anyhow::bail!("{other} is no result"),
            };
            Ok((name.to_owned(), result))
        })
        .collect()
}

/// Writes `results` as a suite's baseline.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(suite: &str, results: &TestResults) -> Result<()> {
    let mut text = format!(
        "# How each test ends against Apache ZooKeeper {}.\n",
        quorate_testkit::peers::apache::VERSION
    );
    for (name, result) in results {
        text.push_str(result.word());
        text.push(' ');
        text.push_str(name);
        text.push('\n');
    }
    fs::write(path(suite), text)?;
    Ok(())
}
