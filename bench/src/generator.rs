//! The load generator: a single-threaded event loop that drives many sessions, each with pipelined requests.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::connection::{Connection, SESSION_TIMEOUT, ServerMessage};
use super::poller::{Poller, Ready};
use super::record::LatencyRecorder;
use super::request::Request;
use super::stop;

/// Number of concurrent session handshakes, kept below the servers' accept backlog.
const OPENED_AT_ONCE: usize = 32;

/// A session that has sent nothing for this long is pinged.
const IDLE_MAX: Duration = Duration::from_secs(SESSION_TIMEOUT.as_secs() / 3);

/// Maximum number of fixed-rate requests to send before polling for replies.
const SENT_AT_ONCE: u64 = 256;

/// Interval between checks for idle sessions that need a ping.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout for the outstanding replies at the end of a run.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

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
}

/// The load generator. Owns the sessions and the clock on which all timestamps are based.
#[derive(Debug)]
pub struct Generator {
    clock: Instant,
    poller: Poller,
    connections: Vec<Connection>,
    ready: Vec<Ready>,
    next_ping: u64,
}

/// A message that a session received, with its arrival time.
#[derive(Debug, Clone, Copy)]
pub struct Received {
    /// Index of the session.
    pub session: usize,
    /// The reply or watch notification.
    pub message: ServerMessage,
    /// Arrival time, in ns on the generator's clock.
    pub at: u64,
}

impl Generator {
    /// Creates a generator with `sessions` sessions, distributed round-robin over `addresses`.
    ///
    /// # Errors
    /// Fails if a server is unreachable or refuses a session.
    pub fn connect(addresses: &[SocketAddr], sessions: usize) -> Result<Self> {
        let mut generator = Self {
            clock: Instant::now(),
            poller: Poller::new()?,
            connections: Vec::new(),
            ready: Vec::new(),
            next_ping: 0,
        };
        generator.add(addresses, sessions)?;
        Ok(generator)
    }

    /// Opens `sessions` additional sessions, distributed round-robin over `addresses`.
    ///
    /// # Errors
    /// Fails if a server is unreachable or refuses a session.
    pub fn add(&mut self, addresses: &[SocketAddr], sessions: usize) -> Result<()> {
        let targets: Vec<SocketAddr> = addresses.iter().cycle().take(sessions).copied().collect();
        for places in targets.chunks(OPENED_AT_ONCE) {
            for mut connection in Connection::open(places)? {
                connection.written_at = self.now();
                let key = self.connections.len();
                self.poller.add(connection.stream(), key)?;
                self.connections.push(connection);
            }
            self.ping_idle_sessions()?;
        }
        Ok(())
    }

    /// The generator's clock: nanoseconds since it was created.
    #[must_use]
    pub fn now(&self) -> u64 {
        nanos(self.clock.elapsed())
    }

    /// Number of open sessions.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.connections.len()
    }

    /// Number of requests in flight on all sessions.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.connections.iter().map(Connection::in_flight).sum()
    }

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
        self.write_all()?;
        let mut reported = Vec::new();
        while self.poll(end, &mut reported)? < end {
            for Received {
                session,
                message: heard,
                at,
            } in reported.drain(..)
            {
                let ServerMessage::Reply { due } = heard else {
                    continue;
                };
                record.reply(due, at)?;
                if left > 0 {
                    left -= 1;
                    self.enqueue(session, &source.next(session), at)?;
                }
            }
            self.write_ready()?;
            if left == 0 && self.in_flight() == 0 {
                return Ok(());
            }
        }
        record_all(&reported, record)?;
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
        let mut reported = Vec::new();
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
            let bursts = first / burst..n.div_ceil(burst.get());
            for nth in bursts.take(self.sessions()) {
                self.write(usize::try_from(nth % sessions)?)?;
            }
            if due >= end || n >= until.requests {
                return self.finish(record);
            }
            self.poll(due, &mut reported)?;
            record_all(&reported, record)?;
        }
    }

    /// Waits for the replies to all requests in flight.
    ///
    /// # Errors
    /// Fails if a request fails, or if the replies do not arrive within two minutes.
    pub fn finish(&mut self, record: &mut LatencyRecorder) -> Result<()> {
        let limit = self.now().saturating_add(nanos(REPLY_TIMEOUT));
        let mut reported = Vec::new();
        while self.in_flight() > 0 {
            if self.poll(limit, &mut reported)? >= limit {
                let seconds = REPLY_TIMEOUT.as_secs();
                bail!(
                    "{} replies did not come within {seconds} s",
                    self.in_flight()
                );
            }
            record_all(&reported, record)?;
        }
        Ok(())
    }

    /// Appends a request to a session's write buffer. Its latency is measured from `due`.
    ///
    /// # Errors
    /// Fails if the session index is out of range.
    pub fn enqueue(&mut self, session: usize, request: &Request<'_>, due: u64) -> Result<()> {
        self.connection(session)?.enqueue(request, due);
        Ok(())
    }

    /// Flushes a session's write buffer. Bytes that the socket does not accept are written by later calls to `poll`.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn write(&mut self, session: usize) -> Result<()> {
        let now = self.now();
        let connection = self.connection(session)?;
        if connection.has_unsent() {
            connection.write()?;
            connection.written_at = now;
            let waits = connection.has_unsent();
            self.set_write_interest(session, waits)?;
        }
        Ok(())
    }

    /// Flushes the write buffers of all sessions.
    ///
    /// # Errors
    /// Fails if a connection is lost.
    pub fn write_all(&mut self) -> Result<()> {
        (0..self.sessions()).try_for_each(|session| self.write(session))
    }

    /// Flushes the write buffers of the sessions whose sockets were ready in the last `poll`.
    fn write_ready(&mut self) -> Result<()> {
        for at in 0..self.ready.len() {
            if let Some(Ready { key, .. }) = self.ready.get(at).copied() {
                self.write(key)?;
            }
        }
        Ok(())
    }

    /// Runs one iteration of the event loop, waiting at most until the deadline `until`. Replaces the contents of
    /// `reported` with the received messages, and returns the current time.
    ///
    /// # Errors
    /// Fails if a connection is lost, a request fails or a stop signal was received.
    pub fn poll(&mut self, until: u64, reported: &mut Vec<Received>) -> Result<u64> {
        stop::check()?;
        reported.clear();
        let now = self.now();
        if now >= self.next_ping {
            self.ping_idle_sessions()?;
        }
        let until = until.min(self.next_ping);
        let limit = Duration::from_nanos(until.saturating_sub(now));
        self.poller.wait(limit, &mut self.ready)?;
        for at in 0..self.ready.len() {
            let Some(Ready { key, read, write }) = self.ready.get(at).copied() else {
                break;
            };
            if write {
                self.write(key)?;
            }
            if read {
                let clock = self.clock;
                let connection = self.connection(key)?;
                connection.read()?;
                let at = nanos(clock.elapsed());
                while let Some(heard) = connection.next_message()? {
                    let session = key;
                    reported.push(Received {
                        session,
                        message: heard,
                        at,
                    });
                }
            }
        }
        Ok(self.now())
    }

    /// Pings idle sessions so that they do not expire.
    fn ping_idle_sessions(&mut self) -> Result<()> {
        let now = self.now();
        self.next_ping = now.saturating_add(nanos(PING_INTERVAL));
        for session in 0..self.sessions() {
            let silent = now.saturating_sub(self.connection(session)?.written_at);
            if silent > nanos(IDLE_MAX) {
                self.enqueue(session, &Request::Ping, now)?;
                self.write(session)?;
            }
        }
        Ok(())
    }

    fn set_write_interest(&mut self, session: usize, watch: bool) -> Result<()> {
        let connection = self
            .connections
            .get_mut(session)
            .context("no such session")?;
        if connection.awaits_writable != watch {
            connection.awaits_writable = watch;
            self.poller
                .set_write_interest(connection.stream(), session, watch)?;
        }
        Ok(())
    }

    fn connection(&mut self, session: usize) -> Result<&mut Connection> {
        self.connections.get_mut(session).context("no such session")
    }
}

/// Scheduled send time of request `n` at `rate` requests per second, in ns after the first request.
fn due_after(n: u64, rate: u64) -> u64 {
    let nanos = u128::from(n) * 1_000_000_000 / u128::from(rate.max(1));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

fn record_all(reported: &[Received], record: &mut LatencyRecorder) -> Result<()> {
    for reported in reported {
        if let ServerMessage::Reply { due } = reported.message {
            record.reply(due, reported.at)?;
        }
    }
    Ok(())
}

/// Converts a duration to nanoseconds, saturating at `u64::MAX`.
#[must_use]
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use zk_wire::SessionId;
    use zk_wire::client::ConnectResponse;

    use super::*;
    use crate::traffic::{Traffic, Workload};
    use quorate_e2e::peers::client::framed;

    /// A mock server for one client. Sleeps for `pause` on the first request, and replies in batches of `together`.
    /// Returns the number of requests received.
    fn serve(listener: &TcpListener, together: usize, pause: Duration) -> usize {
        let (mut stream, _) = listener.accept().unwrap();
        read_frame(&mut stream).unwrap();
        let session = ConnectResponse {
            timeout_ms: 60_000,
            session: SessionId(1),
            password: [0; 16],
            read_only: Some(false),
        };
        stream.write_all(&framed(&session.encode())).unwrap();
        let mut count = 0;
        let mut replies = Vec::new();
        while let Some(frame) = read_frame(&mut stream) {
            if count == 0 {
                thread::sleep(pause);
            }
            count += 1;
            let mut reply = frame[..4].to_vec();
            reply.extend_from_slice(&[0; 12]);
            replies.extend(framed(&reply));
            if count % together == 0 {
                stream.write_all(&replies).unwrap();
                replies.clear();
            }
        }
        count
    }

    fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
        let mut length = [0; 4];
        stream.read_exact(&mut length).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).unwrap();
        Some(frame)
    }

    fn run(
        together: usize,
        pause: Duration,
        schedule: Schedule,
        until: RunLimits,
    ) -> (LatencyRecorder, usize) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::scope(|scope| {
            let server = scope.spawn(|| serve(&listener, together, pause));
            let mut record = LatencyRecorder::new(Duration::from_millis(50)).unwrap();
            let mut generator = Generator::connect(&[address], 1).unwrap();
            let mut traffic = Traffic::new(Workload::Set, 10, 100);
            let ran = generator.run(&mut traffic, schedule, until, &mut record);
            ran.unwrap();
            drop(generator);
            (record, server.join().unwrap())
        })
    }

    #[test]
    fn a_closed_loop_keeps_so_many_in_flight_and_ends_with_its_number() {
        let until = RunLimits {
            time: Duration::MAX,
            requests: 1_000,
        };
        // The server replies in batches of 8, so this hangs unless the generator keeps 8 requests in flight.
        let (record, served) = run(8, Duration::ZERO, Schedule::Closed(8), until);
        assert_eq!((record.replies(), served), (1_000, 1_000));
    }

    #[test]
    fn a_burst_is_due_at_once() {
        let size = NonZeroU64::new(8).unwrap();
        let schedule = Schedule::Bursts { rate: 100, size };
        // At 100 requests per second, two bursts of 8 fall into 100 ms, at 0 and 80 ms. Evenly spaced requests would
        // total only 10.
        let until = RunLimits::time(Duration::from_millis(100));
        let (record, served) = run(1, Duration::ZERO, schedule, until);
        assert_eq!((record.replies(), served), (16, 16));
    }

    #[test]
    fn a_pause_counts_for_each_request_that_was_due_in_it() {
        let until = RunLimits::time(Duration::from_millis(500));
        let pause = Duration::from_millis(300);
        let (record, served) = run(1, pause, Schedule::Open(1_000), until);
        assert_eq!((record.replies(), served), (500, 500));
        // The server stalled for the first 300 ms, so the requests scheduled in the first 200 ms (40 % of all) waited
        // more than 100 ms.
        assert!(record.quantile(0.61) > 99.0, "{}", record.quantile(0.61));
        assert!(record.max() > 290.0 && record.longest_pause() > 290.0);
    }
}
