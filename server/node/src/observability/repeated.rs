//! Rate limiting for log messages that clients or peers can trigger at will.
//!
//! The first messages of a burst are logged in full, and so is the first of each distinct message, so that the cause of
//! a client's problem can still be found in the log. The rest are counted, and a summary is logged periodically until
//! the burst ends.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};

/// Interval between summaries. A burst ends after an interval in which no message was suppressed.
const PERIOD: Duration = Duration::from_secs(10);

/// Number of messages at the start of a burst that are logged in full.
const WHOLE_MAX: usize = 10;

/// Maximum number of distinct message patterns per burst whose first occurrence is always logged.
const KINDS_MAX: usize = 32;

/// Maximum number of source addresses that a summary lists.
const NAMED_MAX: usize = 2;

/// A rate-limited logger for one category of messages. Clones share their state.
#[derive(Debug, Clone)]
pub struct Repeated(Arc<Kind>);

#[derive(Debug)]
struct Kind {
    what: String,
    /// The state of the current burst of messages, or `None` if there is no burst.
    tally: Mutex<Option<Tally>>,
}

/// The log level of a rate-limited message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Weight {
    #[default]
    Info,
    Warning,
}

impl Weight {
    fn write(self, line: impl Display) {
        match self {
            Self::Info => info!("{line}"),
            Self::Warning => warn!("{line}"),
        }
    }
}

/// The state of a burst of messages, with the counts for its next summary.
#[derive(Debug, Default)]
struct Tally {
    /// The highest severity of any message in the burst. Summaries are logged at this level.
    weight: Weight,
    whole: usize,
    /// The message patterns seen so far. A pattern omits words that contain digits, so that messages that differ only
    /// in addresses, ports or session ids match.
    kinds: BTreeSet<String>,
    summed: u64,
    from: Vec<IpAddr>,
    from_others: bool,
}

impl Repeated {
    /// Creates a rate-limited logger. `what` describes its messages in the summary lines.
    #[must_use]
    pub fn new(what: impl Into<String>) -> Self {
        Self(Arc::new(Kind {
            what: what.into(),
            tally: Mutex::default(),
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Tally>> {
        self.0.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a warning caused by the address `from`, or counts it if it is suppressed. Must be called within a Tokio
    /// runtime, because it may spawn the task that logs the summaries.
    pub fn warn(&self, from: Option<IpAddr>, line: impl Display) {
        self.note(Weight::Warning, from, &line.to_string());
    }

    /// Like [`Self::warn`], but logs at the info level.
    pub fn info(&self, from: Option<IpAddr>, line: impl Display) {
        self.note(Weight::Info, from, &line.to_string());
    }

    fn note(&self, weight: Weight, from: Option<IpAddr>, line: &str) {
        let (was_quiet, is_whole) = {
            let mut tally = self.lock();
            let was_quiet = tally.is_none();
            let tally = tally.get_or_insert_default();
            tally.weight = tally.weight.max(weight);
            (was_quiet, tally.count(from, line))
        };
        if was_quiet {
            tokio::spawn(self.clone().sum_up());
        }
        if is_whole {
            weight.write(line);
        }
    }

    async fn sum_up(self) {
        loop {
            sleep(PERIOD).await;
            match self.end_period() {
                Some((weight, sum)) => weight.write(format_args!("{}: {sum}", self.0.what)),
                None => return,
            }
        }
    }

    /// Returns the summary of the interval that just ended. If no message was suppressed, ends the burst and returns
    /// `None`.
    fn end_period(&self) -> Option<(Weight, String)> {
        let mut tally = self.lock();
        let sum = tally
            .as_mut()
            .and_then(|tally| Some((tally.weight, tally.sum()?)));
        if sum.is_none() {
            *tally = None;
        }
        sum
    }
}

impl Tally {
    /// Counts a message. Returns true if it should be logged in full, and false if it is suppressed.
    fn count(&mut self, from: Option<IpAddr>, line: &str) -> bool {
        let words = line.split(' ');
        let words = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        let kind = words.collect::<Vec<_>>().join(" ");
        let is_new = self.kinds.len() < KINDS_MAX && self.kinds.insert(kind);
        if is_new || self.whole < WHOLE_MAX {
            self.whole += 1;
            return true;
        }
        self.summed += 1;
        if let Some(ip) = from.filter(|ip| !self.from.contains(ip)) {
            if self.from.len() < NAMED_MAX {
                self.from.push(ip);
            } else {
                self.from_others = true;
            }
        }
        false
    }

    fn sum(&mut self) -> Option<String> {
        if self.summed == 0 {
            return None;
        }
        let going_on = Self {
            weight: self.weight,
            whole: WHOLE_MAX,
            kinds: std::mem::take(&mut self.kinds),
            ..Self::default()
        };
        let last = std::mem::replace(self, going_on);
        let names: Vec<String> = last.from.iter().map(ToString::to_string).collect();
        let from = match (names.is_empty(), last.from_others) {
            (true, _) => String::new(),
            (false, true) => format!(", from {} and others", names.join(", ")),
            (false, false) => format!(", from {}", names.join(" and ")),
        };
        let (n, seconds) = (last.summed, PERIOD.as_secs());
        Some(format!("{n} more in the last {seconds} s{from}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_are_written_and_the_rest_summed_up_until_it_is_quiet() {
        let ip = |last: u8| Some(IpAddr::from([10, 0, 0, last]));
        let mut tally = Tally::default();
        let refused = |port: u32| format!("10.0.0.1:{port} refused");
        let whole = (0..300).filter(|port| tally.count(ip(1), &refused(*port)));
        assert_eq!(whole.count(), WHOLE_MAX);
        let sum = tally.sum();
        assert_eq!(
            sum.as_deref(),
            Some("290 more in the last 10 s, from 10.0.0.1")
        );
        for last in [1, 2, 1, 3, 4] {
            assert!(!tally.count(ip(last), &refused(1)), "it goes on");
        }
        let sum = tally.sum();
        assert_eq!(
            sum.as_deref(),
            Some("5 more in the last 10 s, from 10.0.0.1, 10.0.0.2 and others")
        );
        assert!(!tally.count(None, &refused(2)));
        assert_eq!(tally.sum().as_deref(), Some("1 more in the last 10 s"));
        assert_eq!(tally.sum(), None);
    }

    #[test]
    fn the_first_that_says_something_else_is_written() {
        let mut tally = Tally::default();
        let mut lines = (0..300).map(|port| format!("10.0.0.1:{port} refused"));
        assert!(!lines.all(|line| tally.count(None, &line)));
        assert!(tally.count(None, "10.0.0.2:7 has no certificate"));
        assert!(!tally.count(None, "10.0.0.2:8 has no certificate"));
        assert!(tally.sum().is_some());
        assert!(!tally.count(None, "10.0.0.2:9 has no certificate"));
        let letters = ('a'..='z').chain('A'..='Z').map(String::from);
        let whole = letters.filter(|kind| tally.count(None, kind)).count();
        assert_eq!(
            whole,
            KINDS_MAX - 2,
            "strangers write some of it, and may go on for ever"
        );
    }

    #[test]
    fn sessions_and_addresses_make_no_kinds() {
        let mut tally = Tally::default();
        let whole = (0..100_u64)
            .map(|n| {
                format!(
                    "session {:#x} of [fe80::{n:x}]:{n} expired",
                    n * 0x0abc_def1
                )
            })
            .filter(|line| tally.count(None, line));
        assert_eq!(whole.count(), WHOLE_MAX);
    }

    #[tokio::test]
    async fn after_a_quiet_period_lines_are_written_again() {
        let lines = Repeated::new("tests");
        for _ in 0..WHOLE_MAX + 2 {
            lines.warn(None, "a line");
        }
        let sum = "2 more in the last 10 s".to_owned();
        assert_eq!(lines.end_period(), Some((Weight::Warning, sum)));
        assert_eq!(lines.end_period(), None);
        assert!(lines.lock().is_none());
    }
}
