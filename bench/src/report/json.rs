//! The JSON report, which contains the raw results of every round.

use std::collections::BTreeMap;
use std::env;

use anyhow::Result;
use quorate_testkit::peers::apache;
use serde::Serialize;

use crate::Run;
use crate::figure::Chart;
use crate::options::Scenario;

#[derive(Serialize)]
struct Document<'a> {
    apache: &'static str,
    /// The benchmark's command-line arguments.
    arguments: Vec<String>,
    runs: Vec<Entry<'a>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    scenario: Scenario,
    servers: usize,
    conditions: String,
    case: &'a str,
    kind: &'static str,
    round: usize,
    figures: BTreeMap<&'static str, f64>,
    charts: &'a [Chart],
}

/// Serializes `runs` as a JSON document.
///
/// # Errors
/// Fails if serialization fails.
pub fn text(runs: &[Run]) -> Result<String> {
    let runs = runs.iter().map(|run| Entry {
        scenario: run.scenario,
        servers: run.servers,
        conditions: run.conditions.describe(),
        case: &run.outcome.case,
        kind: run.kind.name(),
        round: run.round,
        figures: run
            .outcome
            .figures
            .iter()
            .map(|(figure, value)| (figure.key(), *value))
            .collect(),
        charts: &run.outcome.charts,
    });
    let document = Document {
        apache: apache::VERSION,
        arguments: env::args().skip(1).collect(),
        runs: runs.collect(),
    };
    Ok(serde_json::to_string_pretty(&document)?)
}

#[cfg(test)]
mod tests {
    use super::super::summary::tests::run;
    use super::*;
    use crate::kind::Kind;

    #[test]
    fn json_report_has_the_figures_and_chart_lines_of_each_round() {
        let text = text(&[run(Kind::Quorate, 2, 250.0)]).unwrap();
        let document: serde_json::Value = serde_json::from_str(&text).unwrap();
        let run = &document["runs"][0];
        assert_eq!(
            (&run["scenario"], &run["round"]),
            (&"set".into(), &2.into())
        );
        assert_eq!(run["figures"]["requests_per_second"], 250.0);
        assert_eq!(run["charts"][0]["lines"][0]["points"][1][1], 500.0);
    }
}
