//! Fault injection for the fake API server: 409, 429, 500 and 503 responses, connections that drop before or after the
//! request is executed, and temporary outages.

use crate::seeded_rng::SeededRng;

/// The outcome that the fault injector chooses for an API request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    /// The request is executed and answered normally.
    Answered,
    /// The request is not executed and fails with this HTTP status.
    Refused(u16),
    /// The request is executed, but the response has this HTTP error status.
    DoneAndRefused(u16),
    /// The connection drops before the request is executed.
    Cut,
    /// The connection drops after the request is executed.
    DoneAndCut,
}

/// Chooses at random which API requests fail, and how.
#[derive(Clone, Debug)]
pub(crate) struct ApiFaults {
    dice: SeededRng,
    /// Percentage of requests that fail.
    percent: u64,
    /// Number of further requests that fail before the current outage ends.
    away: u64,
}

impl ApiFaults {
    pub(crate) fn new(seed: u64, percent: u64) -> Self {
        let dice = SeededRng::new(seed);
        Self {
            dice,
            percent,
            away: 0,
        }
    }

    pub(crate) fn fate(&mut self, writes: bool) -> RequestOutcome {
        if self.away > 0 {
            self.away -= 1;
            return RequestOutcome::Cut;
        }
        if !self.dice.percent(self.percent) {
            return RequestOutcome::Answered;
        }
        match self.dice.below(12) {
            0..3 => RequestOutcome::Refused(429),
            3..5 => RequestOutcome::Refused(500),
            5 => RequestOutcome::DoneAndRefused(500),
            6..8 if writes => RequestOutcome::Refused(409),
            6..8 => RequestOutcome::Refused(503),
            8 => RequestOutcome::Cut,
            9..11 => RequestOutcome::DoneAndCut,
            _ => {
                self.away = self.dice.below(30);
                RequestOutcome::Cut
            }
        }
    }
}
