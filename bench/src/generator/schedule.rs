//! Sends a stream of independent requests, in a closed loop or at a fixed rate.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Generator, nanos, record_replies};
use crate::connection::{Inbox, ServerMessage};
use crate::record::LatencyRecorder;
use crate::request::Request;

/// Maximum number of fixed-rate requests to send before polling for replies.
const SENT_AT_ONCE: u64 = 256;

/// Supplies the requests that the generator sends.
pub trait Source {
    /// Returns the next request for the session with this index.
    fn next(&mut self, session: usize) -> Request<'_>;
}

/// The load model, which decides when requests are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedule {
    /// Closed loop: each session keeps this many requests in flight, and sends a new one for each reply.
    Closed(usize),
    /// Open loop: this many requests per second, regardless of replies. Latency is measured from the scheduled send
    /// time, which avoids coordinated omission.
    Open(u64),
    /// Open loop in which each session sends `size` requests at once.
    Bursts {
        /// Requests per second.
        rate: u64,
        /// Requests in a burst.
        size: NonZeroU64,
    },
}

/// The limits of a run, which ends when either is reached.
#[derive(Debug, Clone, Copy)]
pub struct RunLimits {
    /// Maximum duration of the run.
    pub time: Duration,
    /// Maximum number of requests to send.
    pub requests: u64,
}

impl RunLimits {
    /// Limits a run by duration only.
    #[must_use]
    pub fn time(time: Duration) -> Self {
        let requests = u64::MAX;
        Self { time, requests }
    }

    /// Limits a run by the number of requests only.
    #[must_use]
    pub fn requests(requests: u64) -> Self {
        let time = Duration::MAX;
        Self { time, requests }
    }
}

impl Generator {
    /// Sends requests from `source` until a limit in `until` is reached, then waits for the outstanding replies.
    /// Latencies are added to `record`.
    ///
    /// # Errors
    /// Fails if a request fails, or if the outstanding replies do not arrive within two minutes.
    pub fn run(
        &mut self,
        source: &mut impl Source,
        schedule: Schedule,
        until: RunLimits,
        record: &mut LatencyRecorder,
    ) -> Result<()> {
        let began = self.now();
        record.begin(began);
        match schedule {
            Schedule::Closed(in_flight) => self.run_closed(source, in_flight, began, until, record),
            Schedule::Open(rate) => {
                self.run_open(source, rate, NonZeroU64::MIN, began, until, record)
            }
            Schedule::Bursts { rate, size } => {
                self.run_open(source, rate, size, began, until, record)
            }
        }
    }

    fn run_closed(
        &mut self,
        source: &mut impl Source,
        in_flight: usize,
        began: u64,
        until: RunLimits,
        record: &mut LatencyRecorder,
    ) -> Result<()> {
        let end = began.saturating_add(nanos(until.time));
        let mut left = until.requests;
        for _ in 0..in_flight {
            for session in 0..self.sessions() {
                if left > 0 {
                    left -= 1;
                    self.enqueue(session, &source.next(session), began)?;
                }
            }
        }
        self.flush()?;
        let mut inbox = Inbox::default();
        while self.poll(end, &mut inbox)? < end {
            for received in inbox.iter() {
                let ServerMessage::Reply(sent) = received.message else {
                    continue;
                };
                let (session, at) = (received.session, received.at);
                record.reply(sent.due, at)?;
                if left > 0 {
                    left -= 1;
                    self.enqueue(session, &source.next(session), at)?;
                }
            }
            self.flush()?;
            if left == 0 && self.in_flight() == 0 {
                return Ok(());
            }
        }
        record_replies(&inbox, record)?;
        self.finish(record)
    }

    fn run_open(
        &mut self,
        source: &mut impl Source,
        rate: u64,
        burst: NonZeroU64,
        began: u64,
        until: RunLimits,
        record: &mut LatencyRecorder,
    ) -> Result<()> {
        let end = began.saturating_add(nanos(until.time));
        let sessions = NonZeroU64::new(u64::try_from(self.sessions())?).context("no sessions")?;
        let mut inbox = Inbox::default();
        let mut n = 0;
        loop {
            let now = self.now();
            let first = n;
            let due = loop {
                let due = began.saturating_add(due_after(n - n % burst, rate));
                if due > now || due >= end || n >= until.requests || n - first >= SENT_AT_ONCE {
                    break due;
                }
                let session = usize::try_from(n / burst % sessions)?;
                self.enqueue(session, &source.next(session), due)?;
                record.sent(due, now);
                n += 1;
            };
            self.flush()?;
            if due >= end || n >= until.requests {
                return self.finish(record);
            }
            self.poll(due, &mut inbox)?;
            record_replies(&inbox, record)?;
        }
    }
}

/// Scheduled send time of request `n` at `rate` requests per second, in ns after the first request.
fn due_after(n: u64, rate: u64) -> u64 {
    let nanos = u128::from(n) * 1_000_000_000 / u128::from(rate.max(1));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}
