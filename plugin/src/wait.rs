//! Waits for the operator, and prints each new state.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::failure::Failure;

/// Between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// A wait with a time limit.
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

    /// Prints the state if it is new, and sleeps until the next check. Fails when the time is up.
    pub(crate) async fn pending(&mut self, state: String) -> Result<(), Failure> {
        if state != self.printed {
            anstream::println!("{state}");
            self.printed.clone_from(&state);
        }
        if self.began.elapsed() >= self.limit {
            return Err(Failure::Late {
                seconds: self.limit.as_secs(),
                state,
                name: self.ensemble.to_owned(),
            });
        }
        sleep(INTERVAL).await;
        Ok(())
    }
}
