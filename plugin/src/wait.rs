//! Polling helper for commands that wait for the operator: prints progress messages and enforces a timeout.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::failure::Failure;

/// Delay between two polls of the ensemble's status.
const INTERVAL: Duration = Duration::from_secs(1);

/// State of a polling loop: its timeout and the last progress message printed.
#[derive(Debug)]
pub(crate) struct Wait<'a> {
    ensemble: &'a str,
    limit: Duration,
    began: Instant,
    printed: String,
}

impl<'a> Wait<'a> {
    pub(crate) fn new(ensemble: &'a str, limit: Duration) -> Self {
        Self {
            ensemble,
            limit,
            began: Instant::now(),
            printed: String::new(),
        }
    }

    /// Prints `state` if it has changed, then sleeps until the next poll. Fails if the timeout has expired.
    pub(crate) async fn pending(&mut self, state: String) -> Result<(), Failure> {
        if state != self.printed {
            anstream::println!("{state}");
            self.printed.clone_from(&state);
        }
        if self.began.elapsed() >= self.limit {
            return Err(Failure::TimedOut {
                seconds: self.limit.as_secs(),
                state,
                name: self.ensemble.to_owned(),
            });
        }
        sleep(INTERVAL).await;
        Ok(())
    }
}
