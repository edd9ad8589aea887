//! Decides whether each series of samples is flat, by comparing its first window after warm-up with its last. Does no IO.

use std::collections::BTreeMap;

/// Length of the early and the late window of samples that are compared to detect growth. A window spans two cycles of restarts
/// and at least three snapshots. A warm-up of the same length comes first, in which the servers' buffer of recent writes and
/// their retained snapshots reach full size.
const WINDOW_MINUTES: usize = 24;

/// The warm-up time and minimum window length for file descriptors and latency. They are shorter than for memory and disk use,
/// which vary with the snapshot cycle.
const SHORT_WARM_UP_MINUTES: usize = 2;
const SHORT_WINDOW_MINUTES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Measure {
    Memory,
    Descriptors,
    Disk,
    MedianLatency,
    TailLatency,
}

impl Measure {
    fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory (KiB)",
            Self::Descriptors => "descriptors",
            Self::Disk => "disk (KiB)",
            Self::MedianLatency => "p50 (ms)",
            Self::TailLatency => "p99 (ms)",
        }
    }

    /// The highest value at the end of the run that does not count as growth, given the value `early` just after the warm-up.
    fn limit(self, early: u64) -> u64 {
        match self {
            // Allow 10 % plus 4 MiB more memory, because the allocator retains some free pages.
            Self::Memory => early + early / 10 + 4096,
            // Allow eight more file descriptors, because their number varies with the server's role and its share of the clients.
            Self::Descriptors => early + 8,
            // Allow 50 % more disk use, because a log holds a random number of transactions, between half and all of `snapCount`.
            Self::Disk => early + early / 2,
            // Allow a wide latency margin, because the clients measure whole milliseconds and share the CPUs with the servers.
            Self::MedianLatency => early + early / 2 + 2,
            Self::TailLatency => 2 * early + 20,
        }
    }

    /// Summarizes a window of samples: the maximum for disk use, which is a sawtooth, and otherwise the median, which
    /// ignores the spikes of restarts and snapshots.
    fn level(self, window: &[u64]) -> Option<u64> {
        let mut sorted = window.to_vec();
        sorted.sort_unstable();
        if self == Self::Disk {
            return sorted.pop();
        }
        sorted.get(sorted.len().checked_sub(1)? / 2).copied()
    }

    /// Summarizes the first window of samples after the warm-up, and the last window, as one value each.
    /// Returns `None` if the series is too short.
    fn levels(self, series: &[u64]) -> Option<(u64, u64)> {
        let (warm_up, window_min) = match self {
            Self::Memory | Self::Disk => (WINDOW_MINUTES, WINDOW_MINUTES),
            Self::Descriptors | Self::MedianLatency | Self::TailLatency => {
                (SHORT_WARM_UP_MINUTES, SHORT_WINDOW_MINUTES)
            }
        };
        let warm = series
            .get(warm_up..)
            .filter(|warm| warm.len() >= 2 * window_min)?;
        let mut windows = warm.windows(WINDOW_MINUTES.min(warm.len() / 2));
        self.level(windows.next()?)
            .zip(self.level(windows.next_back()?))
    }
}

/// One sample per minute, keyed by the measure and by the name of what was measured, such as `server 1`.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<Measure, BTreeMap<String, Vec<u64>>>);

#[derive(Default)]
pub(super) struct Verdict {
    /// The lines of a Markdown table with a row for each series.
    pub(super) table: Vec<String>,
    /// The names of the series of samples that grew by more than the allowed margin.
    pub(super) grown: Vec<String>,
    /// The series that are too short to judge.
    pub(super) unknown: Vec<String>,
}

impl Samples {
    pub(super) fn push(&mut self, measure: Measure, subject: &str, value: u64) {
        let subjects = self.0.entry(measure).or_default();
        subjects.entry(subject.to_owned()).or_default().push(value);
    }

    /// Formats the newest values as one line, in the order of the verdict's table.
    pub(super) fn latest(&self) -> String {
        let parts = self.0.iter().map(|(measure, subjects)| {
            let values: Vec<_> = subjects
                .values()
                .filter_map(|series| series.last())
                .collect();
            format!("{} {values:?}", measure.name())
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    pub(super) fn verdict(&self) -> Verdict {
        let mut verdict = Verdict::default();
        let header = [
            "| measure | early | last | limit | verdict |",
            "|---|---:|---:|---:|---|",
        ];
        verdict.table.extend(header.map(str::to_owned));
        for (measure, subjects) in &self.0 {
            for (subject, series) in subjects {
                let name = format!("{} of {subject}", measure.name());
                let Some((early, last)) = measure.levels(series) else {
                    verdict.table.push(format!("| {name} | | | | too short |"));
                    verdict.unknown.push(name);
                    continue;
                };
                let limit = measure.limit(early);
                let word = if last > limit { "grows" } else { "flat" };
                verdict
                    .table
                    .push(format!("| {name} | {early} | {last} | {limit} | {word} |"));
                verdict.grown.extend((last > limit).then_some(name));
            }
        }
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::Measure::{Descriptors, Disk, MedianLatency, Memory, TailLatency};
    use super::*;

    #[track_caller]
    fn check(measure: Measure, minutes: u64, value: fn(u64) -> u64, expected: &str) {
        let mut samples = Samples::default();
        (0..minutes).for_each(|minute| samples.push(measure, "server 1", value(minute)));
        let verdict = samples.verdict();
        assert!(verdict.table[2].contains(expected), "{}", verdict.table[2]);
        assert_eq!(verdict.grown.len(), usize::from(expected == "grows"));
        assert_eq!(verdict.unknown.len(), usize::from(expected == "too short"));
    }

    #[test]
    fn bounded_buffer_sawtooth_and_spikes_are_flat() {
        check(Memory, 120, |t| 10_000 + 1000 * t.min(20), "flat");
        check(Disk, 120, |t| 1000 + 5000 * (t % 7), "flat");
        check(TailLatency, 120, |t| if t > 115 { 900 } else { 9 }, "flat");
    }

    #[test]
    fn leaks_stopped_purges_and_slowdowns_grow() {
        check(Memory, 120, |t| 20_000 + 100 * t, "grows");
        check(Descriptors, 120, |t| 30 + t / 6, "grows");
        check(
            Disk,
            120,
            |t| 14 + if t < 90 { t % 7 } else { t - 90 },
            "grows",
        );
        check(MedianLatency, 120, |t| 3 + t / 15, "grows");
        check(TailLatency, 120, |t| 10 + t, "grows");
    }

    #[test]
    fn verdict_needs_warm_up_and_two_disjoint_windows() {
        check(Descriptors, 9, |_| 30, "too short");
        check(Descriptors, 10, |_| 30, "flat");
        check(Memory, 10, |t| 9000 * t, "too short");
        check(Disk, 71, |_| 1000, "too short");
        check(Disk, 72, |_| 1000, "flat");
    }
}
