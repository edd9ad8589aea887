//! Formats the medians as Markdown tables, one per scenario, aligned to be readable as plain text.

use std::thread;

use quorate_testkit::peers::apache;

use super::summary::Summary;
use crate::Run;
use crate::figure::{Figure, Outcome, median};
use crate::kind::Kind;
use crate::measure::STALL_MS;
use crate::usage;

/// Metrics omitted from the tables, because they describe the quality of the measurement and not the server.
const NOT_SHOWN: [Figure; 4] = [
    Figure::SendDelay,
    Figure::BackgroundCpu,
    Figure::Discarded,
    Figure::Stalled,
];

/// Metrics included in a progress line.
const BRIEF: [Figure; 19] = [
    Figure::ReadOnly,
    Figure::SessionsLost,
    Figure::Duration,
    Figure::Started,
    Figure::Recovered,
    Figure::Rate,
    Figure::P50,
    Figure::P99,
    Figure::Pause,
    Figure::AllNotified,
    Figure::DeviceBytes,
    Figure::ServerTime,
    Figure::LeaderTime,
    Figure::WarmUp,
    Figure::DoubledWarmUp,
    Figure::Floor,
    Figure::Memory,
    Figure::NodeMemory,
    Figure::SessionMemory,
];

/// Formats one measurement as a progress line.
#[must_use]
pub fn brief(outcome: &Outcome) -> String {
    let figures = outcome.figures.iter();
    let shown = figures.filter(|(figure, _)| BRIEF.contains(figure));
    let figures: Vec<String> = shown
        .map(|(figure, value)| format!("{} {}", text(*figure, *value), figure.title()))
        .collect();
    let stalls = stall_note([outcome].into_iter());
    let stop = if stalls.is_empty() { "" } else { "." };
    format!("{}: {}{stop}{stalls}", outcome.case, figures.join(", "))
}

/// Formats the sentences that precede the tables: the setup, and what disturbed the measurements.
#[must_use]
pub fn preamble(runs: &[Run]) -> String {
    let cores = thread::available_parallelism().map_or(0, usize::from);
    let outcomes = || runs.iter().map(|run| &run.outcome);
    let shares = outcomes().filter_map(|outcome| outcome.get(Figure::BackgroundCpu));
    let background = shares.reduce(f64::max).map_or_else(String::new, |most| {
        format!(" Up to {most:.0} % of these were busy with something else.")
    });
    let model = usage::cpu_model().map_or_else(String::new, |model| format!(" of {model}"));
    let is_real_disk =
        |run: &&Run| run.conditions.flush.is_none() && run.conditions.volume.is_none();
    let flushes = runs
        .iter()
        .filter(is_real_disk)
        .filter_map(|run| run.outcome.get(Figure::FlushP50));
    let flush = match Vec::from_iter(flushes).as_slice() {
        [] => String::new(),
        flushes => format!(
            " A flush of its disk took {:.2} ms under load.",
            median(flushes)
        ),
    };
    format!(
        "Apache is {}. Medians of all rounds; servers and clients share one machine with {cores} \
         cores{model}.{background}{flush}{}\n",
        apache::VERSION,
        stall_note(outcomes())
    )
}

/// Formats a sentence on the latency measurements in which the flush probe stalled. Empty if there are none.
fn stall_note<'a>(outcomes: impl Iterator<Item = &'a Outcome> + Clone) -> String {
    let sum = |figure| -> f64 { outcomes.clone().filter_map(|one| one.get(figure)).sum() };
    let (discarded, stalled) = (sum(Figure::Discarded), sum(Figure::Stalled));
    if discarded == 0.0 {
        return String::new();
    }
    format!(
        " The disk stalled for over {STALL_MS} ms: {discarded} attempt(s) were discarded and repeated, and \
         {stalled} result(s) still include a stall."
    )
}

/// Formats the report: a description of the setup, then one table per scenario.
#[must_use]
pub fn markdown(runs: &[Run], summaries: &[Summary<'_>]) -> String {
    let mut text = preamble(runs);
    let conditions = runs.first().map(|run| run.conditions.describe());
    if let Some(conditions) = conditions.filter(|text| !text.is_empty()) {
        text.push_str(&format!("Conditions: {conditions}.\n"));
    }
    let mut rest = summaries;
    while let Some(first) = rest.first() {
        let own = rest
            .iter()
            .take_while(|summary| summary.scenario == first.scenario);
        let (own, others) = rest.split_at(own.count());
        rest = others;
        text.push_str(&format!(
            "\n### {}\n\n{}",
            first.scenario.name(),
            table(own)
        ));
    }
    text
}

fn table(summaries: &[Summary<'_>]) -> String {
    let rounds = || summaries.iter().flat_map(|summary| &summary.kinds);
    let mut figures: Vec<Figure> = Vec::new();
    for (figure, value) in rounds().flat_map(|rounds| &rounds.medians) {
        if *value != 0.0 && !NOT_SHOWN.contains(figure) && !figures.contains(figure) {
            figures.push(*figure);
        }
    }
    let mut rows = vec![vec!["servers".to_owned(), "case".into(), "kind".into()]];
    if let Some(head) = rows.first_mut() {
        head.extend(figures.iter().map(|figure| figure.title().to_owned()));
    }
    for summary in summaries {
        let mut add = |kind: &str, value: &dyn Fn(Figure) -> Option<String>| {
            let mut row = vec![
                summary.servers.to_string(),
                summary.case.into(),
                kind.into(),
            ];
            row.extend(
                figures
                    .iter()
                    .map(|figure| value(*figure).unwrap_or_default()),
            );
            rows.push(row);
        };
        for rounds in &summary.kinds {
            add(rounds.kind.name(), &|figure| {
                rounds.median(figure).map(|value| text(figure, value))
            });
        }
        let of = |kind| summary.kinds.iter().find(|rounds| rounds.kind == kind);
        for other in [Kind::Apache, Kind::Baseline] {
            if let (Some(ours), Some(theirs)) = (of(Kind::Quorate), of(other)) {
                add(&format!("Quorate : {}", other.name()), &|figure| {
                    let theirs = theirs.median(figure).filter(|value| *value != 0.0)?;
                    Some(format!("{:.2}", ours.median(figure)? / theirs))
                });
            }
        }
    }
    aligned(&rows, &[1, 2])
}

/// Formats a value with the precision of its metric.
#[must_use]
pub fn text(figure: Figure, value: f64) -> String {
    let is_low_rate = figure == Figure::Rate && value < 100.0;
    format!("{value:.*}", if is_low_rate { 2 } else { figure.digits() })
}

/// Formats rows as a Markdown table with padded columns: `text_columns` left-aligned, the others right-aligned.
#[must_use]
pub fn aligned(rows: &[Vec<String>], text_columns: &[usize]) -> String {
    let columns = rows.first().map_or(0, Vec::len);
    let cell =
        |row: &Vec<String>, column: usize| row.get(column).map_or(0, |cell| cell.chars().count());
    let widths: Vec<usize> = (0..columns)
        .map(|column| rows.iter().map(|row| cell(row, column)).max().unwrap_or(0))
        .collect();
    let is_name = |column| text_columns.contains(&column);
    let mut out = String::new();
    for (number, row) in rows.iter().enumerate() {
        for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
            let cell = if is_name(column) {
                format!("| {cell:<width$} ")
            } else {
                format!("| {cell:>width$} ")
            };
            out.push_str(&cell);
        }
        out.push_str("|\n");
        if number == 0 {
            for (column, width) in widths.iter().enumerate() {
                let end = if is_name(column) { '-' } else { ':' };
                out.push_str(&format!("|{}{end}", "-".repeat(width + 1)));
            }
            out.push_str("|\n");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::summary::{self, tests::run};
    use super::*;

    #[test]
    fn table_has_a_row_per_implementation_and_a_ratio_row() {
        let runs = [run(Kind::Apache, 1, 100.0), run(Kind::Quorate, 1, 250.0)];
        let text = markdown(&runs, &summary::summarize(&runs));
        let (_, table) = text.split_once("### set\n\n").unwrap();
        let expected = "\
            | servers | case   | kind             |   /s |\n\
            |--------:|--------|------------------|-----:|\n\
            |       3 | 10 x 1 | Apache           |  100 |\n\
            |       3 | 10 x 1 | Quorate          |  250 |\n\
            |       3 | 10 x 1 | Quorate : Apache | 2.50 |\n";
        assert_eq!(table, expected);
    }
}
