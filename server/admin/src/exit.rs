//! The machine-readable reason why a server in a pod refuses to start.
//!
//! Such a server has no admin port. It prints the reason as a line of JSON before its error message, and the operator
//! finds that line in the container's termination message.

use serde::{Deserialize, Serialize};

/// A cause of a failed start for which the operator has specific advice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "exitReason", rename_all_fields = "camelCase")]
pub enum ExitReason {
    /// The data directory belongs to another ensemble.
    ForeignEnsemble {
        /// The id that the directory records.
        ensemble_id: String,
    },
}

impl ExitReason {
    /// Formats the reason as one line, without a line break.
    #[must_use]
    pub fn to_line(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// Returns the last known reason in a server's output.
    #[must_use]
    pub fn find(output: &str) -> Option<Self> {
        let mut lines = output.lines().rev();
        lines.find_map(|line| serde_json::from_str(line).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_has_a_fixed_format_and_is_found_among_other_lines() {
        let ensemble_id = "0f-1e".to_owned();
        let reason = ExitReason::ForeignEnsemble { ensemble_id };
        let line = r#"{"ensembleId":"0f-1e","exitReason":"ForeignEnsemble"}"#;
        let parse = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        assert_eq!(parse(&reason.to_line()), parse(line));
        let output = format!("{{\"level\":\"INFO\"}}\n{line}\nan error message\n");
        assert_eq!(ExitReason::find(&output), Some(reason));
        assert_eq!(ExitReason::find(r#"{"exitReason":"Unknown"}"#), None);
    }
}
