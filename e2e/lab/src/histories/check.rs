//! Builds and runs the linearizability checker, a small Go program around Porcupine. The binary is cached until its
//! sources change.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::go_compiler;
use serde::Deserialize;

use super::{examples, record};

const SOURCES: [(&str, &str); 3] = [
    ("go.mod", include_str!("../../../histories/go.mod")),
    ("go.sum", include_str!("../../../histories/go.sum")),
    ("main.go", include_str!("../../../histories/main.go")),
];

/// The checker's result for one history.
#[derive(Debug, Deserialize)]
pub(super) struct CheckResult {
    pub(super) operations: usize,
    /// Number of operations whose outcome is unknown.
    pub(super) open: usize,
    pub(super) keys: usize,
    outcome: String,
    #[serde(default)]
    bad: Vec<String>,
}

/// Path of the linearizability checker binary.
#[derive(Debug)]
pub(super) struct Checker(PathBuf);

impl Checker {
    /// Builds the checker unless it is cached, and self-tests it on valid and invalid example histories.
    ///
    /// # Errors
    /// Fails if Go is missing, or the checker misjudges an example.
    pub(super) fn ready(progress: &Progress, scratch: &Path) -> Result<Self> {
        let checker = Self(go_compiler::build(progress, "histories", &SOURCES)?);
        let good = examples::good().into_iter().map(|example| (example, true));
        let bad = examples::bad().into_iter().map(|example| (example, false));
        for ((name, operations), is_good) in good.chain(bad) {
            let path = scratch.join(format!("example-{name}.jsonl"));
            record::write(&path, &operations)?;
            let accepted = checker.check(&path).is_ok();
            ensure!(
                accepted == is_good,
                "the checker is no good: it takes {name} for {}",
                if accepted { "right" } else { "wrong" }
            );
            fs::remove_file(&path)?;
        }
        Ok(checker)
    }

    /// Checks that the history in a file is linearizable.
    ///
    /// # Errors
    /// Fails if it is not, or if the search times out. An HTML visualization is then written next to the file.
    pub(super) fn check(&self, history: &Path) -> Result<CheckResult> {
        let picture = history.with_extension("html");
        let output = Command::new(&self.0)
            .arg("-picture")
            .arg(&picture)
            .arg(history)
            .stdin(Stdio::null())
            .output()
            .context("cannot start the checker")?;
        let text = String::from_utf8_lossy(&output.stdout);
        let result: CheckResult = serde_json::from_str(text.trim()).with_context(|| {
            let errors = String::from_utf8_lossy(&output.stderr);
            format!("the checker said {text:?} and {errors:?}")
        })?;
        if !output.status.success() {
            bail!(
                "{}: {}: {:?}",
                history.display(),
                result.outcome,
                result.bad
            );
        }
        Ok(result)
    }
}
