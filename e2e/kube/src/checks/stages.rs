//! Waits for one stage of a check: for a condition to become true, or to stay true.

use std::time::{Duration, Instant};

use anyhow::Result;
use quorate_testkit::progress::{PollResult, Progress};

/// Timeout for one stage of a check, such as replacing three voters with those of another site. Before each membership change, the
/// operator waits until the servers have been stable for ten seconds.
pub(super) const STAGE_LIMIT: Duration = Duration::from_secs(180);

/// Time for which a check verifies that the operator does not take a forbidden step. It exceeds the ten seconds that the operator
/// waits before any step.
const OBSERVATION: Duration = Duration::from_secs(15);

/// Retries `attempt` until it succeeds, and prints each new error as progress.
pub(super) fn eventually<T>(
    progress: &Progress,
    what: &str,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    progress.wait(what, STAGE_LIMIT, || {
        Ok(match attempt() {
            Ok(value) => PollResult::Done(value),
            Err(error) => PollResult::Waiting(format!("{error:#}")),
        })
    })
}

/// Checks `invariant` repeatedly for the time of [`OBSERVATION`].
pub(super) fn consistently(
    progress: &Progress,
    what: &str,
    mut invariant: impl FnMut() -> Result<()>,
) -> Result<()> {
    let began = Instant::now();
    progress.wait(what, STAGE_LIMIT, || {
        invariant().map_err(|error| error.context(format!("expected that {what}")))?;
        Ok(match began.elapsed() >= OBSERVATION {
            true => PollResult::Done(()),
            false => PollResult::Waiting("true so far".to_owned()),
        })
    })
}
