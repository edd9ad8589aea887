//! Aggregates the rounds (repetitions) of each benchmark case into medians, and picks a representative round.

use crate::Run;
use crate::figure::{Figure, Figures, find, median};
use crate::kind::Kind;
use crate::options::Scenario;

/// The aggregated results of one case (a scenario with one combination of parameters) for each server implementation.
#[derive(Debug)]
pub struct Summary<'a> {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// Number of servers in the ensemble.
    pub servers: usize,
    /// Label of the measured case (parameter combination), such as `10 x 1` for 10 clients with 1 request in flight
    /// each.
    pub case: &'a str,
    /// Results per server implementation, in the order in which they ran.
    pub kinds: Vec<Rounds<'a>>,
}

/// The results of one server implementation, aggregated over all rounds of a case.
#[derive(Debug)]
pub struct Rounds<'a> {
    /// The server implementation.
    pub kind: Kind,
    /// The median of each metric over all rounds.
    pub medians: Figures,
    /// The representative round: the one whose first metric is closest to that metric's median.
    pub typical: &'a Run,
}

impl Rounds<'_> {
    /// The median of `figure`, or `None` if it was not measured.
    #[must_use]
    pub fn median(&self, figure: Figure) -> Option<f64> {
        find(&self.medians, figure)
    }
}

/// Groups runs by scenario, ensemble size and case, keeping the order in which they were measured.
#[must_use]
pub fn summarize(runs: &[Run]) -> Vec<Summary<'_>> {
    let mut summaries: Vec<Summary<'_>> = Vec::new();
    for run in runs {
        let case = run.outcome.case.as_str();
        let same = |summary: &Summary<'_>| {
            (summary.scenario, summary.servers, summary.case) == (run.scenario, run.servers, case)
        };
        let at = summaries.iter().position(same).unwrap_or_else(|| {
            summaries.push(Summary {
                scenario: run.scenario,
                servers: run.servers,
                case,
                kinds: Vec::new(),
            });
            summaries.len() - 1
        });
        let Some(summary) = summaries.get_mut(at) else {
            continue;
        };
        if summary.kinds.iter().all(|rounds| rounds.kind != run.kind) {
            let own = runs.iter().filter(|other| {
                let key = (other.scenario, other.servers, other.kind);
                key == (run.scenario, run.servers, run.kind) && other.outcome.case == case
            });
            summary.kinds.push(rounds(run, &own.collect::<Vec<_>>()));
        }
    }
    summaries
}

fn rounds<'a>(first: &'a Run, all: &[&'a Run]) -> Rounds<'a> {
    let values = |figure: Figure| -> Vec<f64> {
        let figures = all.iter().flat_map(|run| &run.outcome.figures);
        let own = figures.filter(|(of, _)| *of == figure);
        own.map(|(_, value)| *value).collect()
    };
    let figures = first.outcome.figures.iter();
    let medians: Figures = figures
        .map(|(figure, _)| (*figure, median(&values(*figure))))
        .collect();
    let middle = medians.first().map_or(0.0, |(_, value)| *value);
    let distance = |run: &&&Run| {
        let value = run.outcome.figures.first();
        value.map_or(0.0, |(_, value)| (value - middle).abs())
    };
    let nearest = all
        .iter()
        .min_by(|a, b| distance(a).total_cmp(&distance(b)));
    Rounds {
        kind: first.kind,
        medians,
        typical: nearest.copied().unwrap_or(first),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::conditions::Conditions;
    use crate::figure::{Chart, Line, Outcome};

    pub(crate) fn run(kind: Kind, round: usize, rate: f64) -> Run {
        let points = vec![(0.0, rate), (1.0, 2.0 * rate)];
        Run {
            scenario: Scenario::Set,
            servers: 3,
            conditions: Conditions::default(),
            kind,
            round,
            outcome: Outcome {
                case: "10 x 1".into(),
                figures: vec![(Figure::Rate, rate), (Figure::Snapshots, 0.0)],
                charts: vec![Chart {
                    name: "latency",
                    x: "seconds",
                    y: "ms",
                    logarithmic: true,
                    lines: vec![Line {
                        name: "max",
                        points,
                    }],
                }],
            },
        }
    }

    #[test]
    fn summary_has_the_median_and_the_typical_round_per_implementation() {
        let runs = [
            run(Kind::Apache, 1, 100.0),
            run(Kind::Quorate, 1, 900.0),
            run(Kind::Apache, 2, 300.0),
            run(Kind::Quorate, 2, 200.0),
            run(Kind::Apache, 3, 110.0),
            run(Kind::Quorate, 3, 500.0),
        ];
        let summaries = summarize(&runs);
        let [summary] = &summaries[..] else {
            panic!("{summaries:?}");
        };
        let seen = summary.kinds.iter().map(|rounds| {
            let rate = rounds.median(Figure::Rate).unwrap();
            (rounds.kind, rate.to_string(), rounds.typical.round)
        });
        let expected = [
            (Kind::Apache, "110".to_owned(), 3),
            (Kind::Quorate, "500".to_owned(), 3),
        ];
        assert_eq!(seen.collect::<Vec<_>>(), expected);
    }
}
