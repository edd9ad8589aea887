//! Formats the suite's medians as one Markdown table.

use super::rows::{GROUPS, Row};
use crate::Run;
use crate::figure::{Figure, median};
use crate::kind::Kind;
use crate::report::table::{aligned, text};

const HEADINGS: [&str; 9] = [
    "measurement",
    "unit",
    "Apache",
    "Quorate",
    "Quorate ahead by",
    "baseline",
    "baseline ahead by",
    "CPU µs per unit, Apache / Quorate / baseline",
    "notes",
];

/// The implementations, in the order of the columns.
const KINDS: [Kind; 3] = [Kind::Apache, Kind::Quorate, Kind::Baseline];

/// The share of a core from which the generator's only thread counts as the limit of a rate.
const GENERATOR_BUSY_MIN: f64 = 0.75;

/// Formats a line for each row that has results, in the order of the suite.
pub(super) fn markdown(results: &[(&Row, &Run)]) -> String {
    let mut lines = vec![HEADINGS.map(str::to_owned).to_vec()];
    let steps = GROUPS.iter().flat_map(|group| group.steps);
    for row in steps.flat_map(|step| step.rows) {
        let own = results.iter().filter(|(of, _)| of.label == row.label);
        let runs: Vec<&Run> = own.map(|(_, run)| *run).collect();
        if !runs.is_empty() {
            lines.push(line(row, &runs));
        }
    }
    aligned(&lines, &[0, 1, 8])
}

fn line(row: &Row, runs: &[&Run]) -> Vec<String> {
    let lead_cell = |ahead, behind| {
        lead(row.figure, ahead, behind).map_or_else(String::new, |lead| format!("{lead:.2}"))
    };
    let has_cpu = [
        Figure::Rate,
        Figure::P50,
        Figure::AllNotified,
        Figure::Recovered,
    ]
    .contains(&row.figure);
    let [apache, quorate, baseline] = KINDS.map(|kind| median_of(runs, kind, row.figure));
    let [apache_cell, quorate_cell, baseline_cell] = cells(runs, row.figure);
    vec![
        row.label.to_owned(),
        row.unit.to_owned(),
        apache_cell,
        quorate_cell,
        lead_cell(quorate, apache),
        baseline_cell,
        lead_cell(baseline, quorate),
        triple(runs, Figure::ServerTime)
            .filter(|_| has_cpu)
            .unwrap_or_default(),
        [details(row, runs), caveats(row, runs)].concat().join(", "),
    ]
}

fn cells(runs: &[&Run], figure: Figure) -> [String; 3] {
    KINDS.map(|kind| median_of(runs, kind, figure).map_or("-".into(), |value| text(figure, value)))
}

/// Formats the medians of `figure` as "Apache / Quorate / baseline". `None` if no run has measured it.
fn triple(runs: &[&Run], figure: Figure) -> Option<String> {
    let is_measured = runs.iter().any(|run| run.outcome.get(figure).is_some());
    is_measured.then(|| cells(runs, figure).join(" / "))
}

/// Returns the further figures that belong to the row's main one.
fn details(row: &Row, runs: &[&Run]) -> Vec<String> {
    let mut notes = Vec::new();
    if row.figure == Figure::P50 {
        notes.extend(triple(runs, Figure::Floor).map(|floor| format!("floor {floor} ms")));
    }
    if row.figure == Figure::Duration {
        let shown = [
            Figure::P99,
            Figure::Max,
            Figure::FlushMax,
            Figure::PeakMemory,
        ];
        notes.extend(shown.into_iter().filter_map(|figure| {
            let value = median_of(runs, Kind::Quorate, figure)?;
            Some(format!("{} {}", text(figure, value), figure.title()))
        }));
    }
    if row.figure == Figure::Started {
        notes.extend(triple(runs, Figure::StartupCpu).map(|cpu| format!("{cpu} s of CPU")));
    }
    notes.extend(triple(runs, Figure::SessionsLost).map(|lost| format!("{lost} sessions lost")));
    notes
}

/// Returns the notes on how far the row's figures can be trusted.
fn caveats(row: &Row, runs: &[&Run]) -> Vec<String> {
    let limited = KINDS
        .into_iter()
        .filter(|kind| row.figure == Figure::Rate && is_generator_limit(runs, *kind));
    let mut notes =
        Vec::from_iter(limited.map(|kind| format!("the generator limits {}", kind.name())));
    let of_round = |round| {
        let runs: Vec<&Run> = runs
            .iter()
            .copied()
            .filter(|run| run.round == round)
            .collect();
        let [apache, quorate, _] = KINDS.map(|kind| median_of(&runs, kind, row.figure));
        lead(row.figure, quorate, apache)
    };
    let rounds = runs.iter().map(|run| run.round).max().unwrap_or(0);
    let mut leads: Vec<f64> = (1..=rounds).filter_map(of_round).collect();
    leads.sort_unstable_by(f64::total_cmp);
    if let [lowest, .., highest] = leads.as_slice() {
        notes.push(format!("rounds from {lowest:.2} to {highest:.2}"));
    }
    notes.extend(
        median_of(runs, Kind::Apache, Figure::WarmUp).map(|time| format!("{time:.0} s of warm-up")),
    );
    let change = median_of(runs, Kind::Apache, Figure::DoubledWarmUp);
    notes
        .extend(change.map(|change| format!("doubling it changes the CPU time by {change:+.0} %")));
    let is_stalled = |run: &&&Run| run.outcome.get(Figure::Stalled) == Some(1.0);
    let stalled = runs.iter().filter(is_stalled).count();
    notes.extend((stalled > 0).then(|| format!("the disk stalled in {stalled} run(s)")));
    notes
}

/// Returns the factor by which `ahead` is better than `behind`.
fn lead(figure: Figure, ahead: Option<f64>, behind: Option<f64>) -> Option<f64> {
    let (ahead, behind) = ahead.zip(behind)?;
    Some(if figure == Figure::Rate {
        ahead / behind
    } else {
        behind / ahead
    })
}

fn is_generator_limit(runs: &[&Run], kind: Kind) -> bool {
    let (rate, cost) = (
        median_of(runs, kind, Figure::Rate),
        median_of(runs, kind, Figure::GeneratorTime),
    );
    rate.zip(cost)
        .is_some_and(|(rate, micros)| rate * micros / 1e6 >= GENERATOR_BUSY_MIN)
}

fn median_of(runs: &[&Run], kind: Kind, figure: Figure) -> Option<f64> {
    let own = runs.iter().filter(|run| run.kind == kind);
    let values: Vec<f64> = own.filter_map(|run| run.outcome.get(figure)).collect();
    (!values.is_empty()).then(|| median(&values))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::summary::tests::run;

    #[test]
    fn notes_name_a_saturated_generator_and_the_range_of_the_rounds() {
        let rates = [
            (Kind::Apache, 1, 50e3),
            (Kind::Quorate, 1, 150e3),
            (Kind::Apache, 2, 60e3),
            (Kind::Quorate, 2, 120e3),
        ];
        let runs = rates.map(|(kind, round, rate)| {
            let mut run = Run {
                round,
                ..run(kind, 1, rate)
            };
            run.outcome.figures.push((Figure::GeneratorTime, 6.0));
            run
        });
        let row = Row {
            label: "",
            case: "",
            figure: Figure::Rate,
            unit: "",
        };
        assert_eq!(
            line(&row, &runs.each_ref())[8],
            "the generator limits Quorate, rounds from 2.00 to 3.00"
        );
    }

    #[test]
    fn speedup_factor_is_above_one_for_a_higher_rate_and_below_one_for_a_higher_latency() {
        let mut runs = [
            run(Kind::Apache, 1, 100.0),
            run(Kind::Quorate, 1, 250.0),
            run(Kind::Baseline, 1, 300.0),
        ];
        runs[0].outcome.figures.push((Figure::P50, 1.0));
        runs[1].outcome.figures.push((Figure::P50, 2.0));
        let [apache, quorate, baseline] = &runs;
        for (figure, runs, expected) in [
            (
                Figure::Rate,
                vec![apache, quorate, baseline],
                ["100", "250", "2.50", "300", "1.20"],
            ),
            (
                Figure::P50,
                vec![apache, quorate],
                ["1.00", "2.00", "0.50", "-", ""],
            ),
            (Figure::Rate, vec![quorate], ["-", "250", "", "-", ""]),
        ] {
            let row = Row {
                label: "",
                case: "",
                figure,
                unit: "",
            };
            assert_eq!(line(&row, &runs)[2..7], expected);
        }
    }
}
