//! Lines of the log that others can cause as often as they like.
//!
//! The first ones are written as they are, and so is the first of each that says something else, so that whoever
//! looks for what is wrong with a client finds it. The others are counted, and a sum is written from time to time
//! until none comes any more.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};

/// Between two sums; after as long without a line, the next ones are written as they are.
const PERIOD: Duration = Duration::from_secs(10);

/// Lines that are written as they are.
const WHOLE_MAX: usize = 10;

/// Lines that say something else and are written after those.
const KINDS_MAX: usize = 32;

/// Addresses that a sum names.
const NAMED_MAX: usize = 2;

/// Lines of one kind; clones are the same one.
#[derive(Debug, Clone)]
pub struct Repeated(Arc<Kind>);

#[derive(Debug)]
struct Kind {
    what: String,
    /// `None`: it is quiet.
    tally: Mutex<Option<Tally>>,
}

/// How much a line matters.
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

/// What came since it was quiet, and since the last sum.
#[derive(Debug, Default)]
struct Tally {
    /// That of the weightiest line.
    weight: Weight,
    whole: usize,
    /// What was said, without words that have numbers in them: two lines of one kind differ in addresses, ports and
    /// sessions.
    kinds: BTreeSet<String>,
    summed: u64,
    from: Vec<IpAddr>,
    from_others: bool,
}

impl Repeated {
    /// Lines that sums call `what`.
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

    /// Writes a warning that `from` has caused, or counts it. Only tasks of a runtime may call this: one
    /// more of them writes the sums.
    pub fn warn(&self, from: Option<IpAddr>, line: impl Display) {
        self.note(Weight::Warning, from, &line.to_string());
    }

    /// The same for what is no reason to worry.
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

    /// The sum of a period; `None`: there is nothing to be summed up, and it is quiet from here on.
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
    /// Counts a line; whether it is written as it is.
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
