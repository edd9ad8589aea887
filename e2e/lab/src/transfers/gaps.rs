//! Measures the gaps between successful writes around each leader change.

use std::time::{Duration, Instant};

use quorate_testkit::progress::Progress;

use super::session::Ledger;
use super::{LeaderChange, LeaderChangeKind};

/// A write gap that began more than this long before a leader change is not attributed to that change.
const AFTER: Duration = Duration::from_secs(10);

/// Prints statistics of the write gaps for each kind of leader change. Each writer contributes its longest gap around
/// each change. The clients of the stopped server are excluded.
pub(crate) fn print(progress: &Progress, who: &str, ledgers: &[Ledger], changes: &[LeaderChange]) {
    for what in LeaderChangeKind::ALL {
        let mut gaps: Vec<f64> = changes
            .iter()
            .filter(|change| change.what == what)
            .flat_map(|change| ledgers.iter().filter_map(|l| gap(&l.writes, change)))
            .collect();
        gaps.sort_by(f64::total_cmp);
        let quantile = |q: usize| gaps.get((gaps.len() * q / 100).min(gaps.len().max(1) - 1));
        if let (Some(median), Some(p99), Some(max)) = (quantile(50), quantile(99), gaps.last()) {
            progress.say(format!(
                "{who}, {}: gap between successful writes median {median:.0} ms, p99 {p99:.0} ms, \
                 longest {max:.0} ms ({} gaps of writers on servers that stayed)",
                what.name(),
                gaps.len()
            ));
        }
    }
}

/// Returns a writer's longest gap between writes around `change`, in milliseconds. Returns `None` if the
/// writer's server was stopped.
fn gap(writes: &[(Instant, u8)], change: &LeaderChange) -> Option<f64> {
    let at = change.at;
    let next = writes.iter().position(|(when, _)| *when > at)?;
    // Look at several writes, because the write in flight during the change and the following write may both be delayed.
    let pairs = writes.get(next.checked_sub(1)?..)?.windows(2);
    let (before, server) = *writes.get(next - 1)?;
    if Some(server) == change.gone || before + AFTER < at {
        return None;
    }
    pairs
        .take_while(|pair| {
            pair.first()
                .is_some_and(|(when, _)| *when < at + Duration::from_millis(600))
        })
        .filter_map(|pair| match pair {
            [(a, _), (b, _)] => Some(b.duration_since(*a).as_secs_f64() * 1e3),
            _ => None,
        })
        .max_by(f64::total_cmp)
}
