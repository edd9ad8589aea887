//! Result types for single tests and whole suites.

use std::collections::BTreeMap;

/// The outcome of one test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TestResult {
    /// The test passed.
    Passed,
    /// The test failed. The text is the first line of its failure message.
    Failed(String),
    /// The test was skipped because a prerequisite is missing.
    Skipped(String),
}

impl TestResult {
    /// The name of this outcome in baseline files and result tables.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "failed",
            Self::Skipped(_) => "skipped",
        }
    }
}

/// The results of a suite, keyed by test name.
pub type TestResults = BTreeMap<String, TestResult>;

/// The names of the tests that failed.
#[must_use]
pub fn failed(results: &TestResults) -> Vec<String> {
    let failed = results
        .iter()
        .filter(|(_, result)| matches!(result, TestResult::Failed(_)));
    failed.map(|(name, _)| name.clone()).collect()
}

/// Counts the tests whose outcome is `word`: `passed`, `failed` or `skipped`.
#[must_use]
pub fn count(results: &TestResults, word: &str) -> usize {
    results.values().filter(|v| v.word() == word).count()
}
