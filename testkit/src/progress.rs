//! Prints timestamped progress lines to standard error, so that a long run visibly makes progress. Standard output is
//! reserved for results.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Polling interval while waiting for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Interval at which a wait repeats an unchanged progress line.
const REPEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Reports the progress of a running job on the terminal.
#[derive(Debug, Clone)]
pub struct Progress {
    started: Instant,
}

/// The result of polling a condition once.
#[derive(Debug)]
pub enum PollResult<T> {
    /// The condition holds.
    Done(T),
    /// The condition does not hold yet. The text describes the current state.
    Waiting(String),
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            started: Instant::now(),
        }
    }
}

impl Progress {
    /// Prints a progress line with the elapsed time to standard error.
    pub fn say(&self, text: impl AsRef<str>) {
        eprintln!(
            "[{:6.1}s] {}",
            self.started.elapsed().as_secs_f32(),
            text.as_ref()
        );
    }

    /// Polls `look` until the condition holds. Prints the current state whenever it changes, and at intervals otherwise.
    ///
    /// # Errors
    /// Fails if `look` fails, or the condition does not hold within `limit`.
    pub fn wait<T>(
        &self,
        what: &str,
        limit: Duration,
        mut look: impl FnMut() -> Result<PollResult<T>>,
    ) -> Result<T> {
        let began = Instant::now();
        let mut said: Option<(String, Instant)> = None;
        loop {
            let detail = match look()? {
                PollResult::Done(value) => return Ok(value),
                PollResult::Waiting(detail) => detail,
            };
            if began.elapsed() > limit {
                bail!("{what}: not within {} s ({detail})", limit.as_secs());
            }
            let repeat = match &said {
                None => true,
                Some((last, at)) => *last != detail || at.elapsed() > REPEAT_INTERVAL,
            };
            if repeat {
                self.say(format!("{what}: {detail}"));
                said = Some((detail, Instant::now()));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}
