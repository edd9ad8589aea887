//! What is measured: numbers with a name and a unit, and lines to draw.

use serde::Serialize;

macro_rules! figures {
    ($($(#[$doc:meta])* $name:ident = $key:literal, $title:literal, $digits:literal;)*) => {
        /// A number that a measurement yields.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Figure { $($(#[$doc])* $name,)* }

        impl Figure {
            /// Its name in JSON.
            #[must_use]
            pub fn key(self) -> &'static str {
                match self { $(Self::$name => $key,)* }
            }

            /// Its name above a column.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self { $(Self::$name => $title,)* }
            }

            /// Digits behind the point that say something.
            #[must_use]
            pub fn digits(self) -> usize {
                match self { $(Self::$name => $digits,)* }
            }
        }
    };
}

figures! {
    /// Time from the start of the processes until all serve, s.
    Started = "seconds_until_served", "start s", 2;
    /// Replies per second.
    Rate = "requests_per_second", "/s", 0;
    /// The slowest part of a growing tree.
    SlowestRate = "slowest_requests_per_second", "slowest /s", 0;
    /// Latency of half of the requests at most, ms.
    P50 = "p50_ms", "p50 ms", 2;
    /// Latency of 99 of 100 requests at most, ms.
    P99 = "p99_ms", "p99 ms", 2;
    /// Latency of 999 of 1,000 requests at most, ms.
    P999 = "p999_ms", "p99.9 ms", 2;
    /// The longest latency, ms.
    Max = "max_ms", "max ms", 1;
    /// The longest time without any reply, ms.
    Pause = "longest_pause_ms", "longest pause ms", 1;
    /// Time until the last of many clients was notified of a change, ms.
    LastReported = "last_told_ms", "all told ms", 2;
    /// Processor time of the servers per request, us.
    ServerTime = "server_us_per_request", "server us/request", 1;
    /// The time in which the cores of Quorate's servers were locked, as a part of their processor time, percent.
    Serial = "serial_percent", "serial %", 1;
    /// Processor time of the servers until they serve, s.
    StartTime = "server_cpu_seconds", "server cpu s", 2;
    /// Resident memory of the largest server at the end, MiB.
    Memory = "resident_mib", "MiB", 0;
    /// The most that one server ever had, MiB.
    PeakMemory = "peak_resident_mib", "peak MiB", 0;
    /// What each server's memory grew by for each node, bytes.
    NodeMemory = "bytes_per_node", "bytes/node", 0;
    /// What the memory of all servers grew by for each session, KiB.
    SessionMemory = "kib_per_session", "KiB/session", 1;
    /// Open files and sockets of all servers at the end.
    OpenFiles = "open_files", "open files", 0;
    /// Snapshots that were made meanwhile.
    Snapshots = "snapshots", "snapshots", 0;
    /// Processor time of the generator per request, us.
    GeneratorTime = "generator_us_per_request", "generator us/request", 1;
    /// By how much 99 of 100 requests at a fixed rate left too late at most, ms.
    Late = "sent_late_p99_ms", "sent late p99 ms", 2;
    /// The share of the processors that neither servers nor generator used, percent.
    Others = "others_percent", "others %", 0;
}

/// Numbers of one measurement, in the order of the table.
pub type Figures = Vec<(Figure, f64)>;

/// Lines over a common axis.
#[derive(Debug, Clone, Serialize)]
pub struct Chart {
    /// What it shows, as a part of a file's name.
    pub name: &'static str,
    /// The unit to the right.
    pub x: &'static str,
    /// The unit upwards.
    pub y: &'static str,
    /// Whether a step upwards is a factor.
    pub logarithmic: bool,
    /// The lines, the most important one last.
    pub lines: Vec<Line>,
}

/// One line.
#[derive(Debug, Clone, Serialize)]
pub struct Line {
    /// What it is.
    pub name: &'static str,
    /// Its points, from left to right.
    pub points: Vec<(f64, f64)>,
}

/// What one measurement yields.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// What was measured, within a scenario.
    pub case: String,
    /// The numbers.
    pub figures: Figures,
    /// The lines.
    pub charts: Vec<Chart>,
}

/// The middle of some values, or the mean of the two in the middle.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    let upper = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
    let lower = sorted.len().saturating_sub(1) / 2;
    f64::midpoint(sorted.get(lower).copied().unwrap_or_default(), upper)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_of_any_number_of_rounds() {
        for (values, expected) in [
            (&[][..], 0.0),
            (&[3.0], 3.0),
            (&[9.0, 1.0], 5.0),
            (&[9.0, 1.0, 2.0], 2.0),
            (&[8.0, 1.0, 4.0, 2.0], 3.0),
        ] {
            assert!(
                (median(values) - expected).abs() < f64::EPSILON,
                "{values:?}"
            );
        }
    }
}
