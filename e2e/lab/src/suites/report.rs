//! Compares the results of one suite on Apache ZooKeeper and on Quorate.

use super::result::{TestResult, TestResults, count};

/// Maximum length of a failure message in a table. Some messages contain whole lists.
const REASON_CHARS: usize = 200;

/// The results of one suite on both implementations.
#[derive(Debug)]
pub struct Comparison {
    /// The suite's name.
    pub suite: &'static str,
    /// The results on Apache ZooKeeper.
    pub apache: TestResults,
    /// The results on Quorate.
    pub quorate: TestResults,
}

impl Comparison {
    /// The tests that pass on Apache but not on Quorate.
    #[must_use]
    pub fn regressions(&self) -> Vec<&str> {
        let passed = self
            .apache
            .iter()
            .filter(|(_, result)| **result == TestResult::Passed);
        passed
            .map(|(name, _)| name.as_str())
            .filter(|name| self.quorate.get(*name) != Some(&TestResult::Passed))
            .collect()
    }

    /// The names of the tests that failed or were skipped on at least one of Apache and Quorate.
    fn remarkable(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self
            .apache
            .iter()
            .chain(&self.quorate)
            .filter(|(_, result)| **result != TestResult::Passed)
            .map(|(name, _)| name.as_str())
            .collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Formats this suite's row in the summary table of all suites.
    #[must_use]
    pub fn row(&self) -> String {
        let counts = |results: &TestResults| {
            format!(
                "{} passed, {} failed, {} skipped",
                count(results, "passed"),
                count(results, "failed"),
                count(results, "skipped")
            )
        };
        format!(
            "| {} | {} | {} |",
            self.suite,
            counts(&self.apache),
            counts(&self.quorate)
        )
    }

    /// Formats a table of the tests that do not pass on both implementations, or returns `None` if all pass.
    #[must_use]
    pub fn exceptions(&self) -> Option<String> {
        let names = self.remarkable();
        if names.is_empty() {
            return None;
        }
        let mut text = format!(
            "### {}\n\n| test | Apache | Quorate | why |\n|---|---|---|---|\n",
            self.suite
        );
        for name in names {
            let word =
                |results: &TestResults| results.get(name).map_or("did not run", TestResult::word);
            let why = [&self.quorate, &self.apache]
                .into_iter()
                .find_map(|results| match results.get(name) {
                    Some(TestResult::Failed(why) | TestResult::Skipped(why)) if !why.is_empty() => {
                        let short: String = why.chars().take(REASON_CHARS).collect();
                        Some(short.replace('|', "\\|"))
                    }
                    _ => None,
                })
                .unwrap_or_default();
            let (apache, quorate) = (word(&self.apache), word(&self.quorate));
            text.push_str(&format!("| `{name}` | {apache} | {quorate} | {why} |\n"));
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(pairs: &[(&str, TestResult)]) -> TestResults {
        pairs
            .iter()
            .map(|(n, v)| ((*n).into(), v.clone()))
            .collect()
    }

    #[test]
    fn test_that_passes_on_apache_but_fails_or_is_missing_on_quorate_is_regression() {
        let failed = TestResult::Failed("why".into());
        let comparison = Comparison {
            suite: "x",
            apache: results(&[
                ("both", TestResult::Passed),
                ("gone", TestResult::Passed),
                ("theirs", failed.clone()),
                ("worse", TestResult::Passed),
            ]),
            quorate: results(&[
                ("both", TestResult::Passed),
                ("theirs", TestResult::Passed),
                ("worse", failed),
            ]),
        };
        assert_eq!(comparison.regressions(), ["gone", "worse"]);
        assert_eq!(
            comparison.row(),
            "| x | 3 passed, 1 failed, 0 skipped | 2 passed, 1 failed, 0 skipped |"
        );
        let text = comparison.exceptions().unwrap();
        assert!(
            text.contains("| `theirs` | failed | passed | why |"),
            "{text}"
        );
    }
}
