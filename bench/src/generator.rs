//! The load generator: one thread, any number of sessions, each with any number of requests under way.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::connection::{Connection, Heard, SESSION_TIMEOUT};
use super::poller::{Poller, Ready};
use super::record::Record;
use super::request::Request;
use super::stop;

/// Sessions that are opened at a time; servers have a queue for some more.
const OPENED_AT_ONCE: usize = 32;

/// A session that was silent for so long gets a ping.
const SILENCE_MAX: Duration = Duration::from_secs(SESSION_TIMEOUT.as_secs() / 3);

/// Most requests at a fixed rate between two looks at the replies.
const SENT_AT_ONCE: u64 = 256;

/// How often silent sessions are looked for.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// How long the last replies may take.
const REPLY_LIMIT: Duration = Duration::from_secs(120);

/// Decides what is sent.
pub trait Source {
    /// The next request of a session.
    fn next(&mut self, session: usize) -> Request<'_>;
}

/// When requests are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedule {
    /// Each session has so many under way: a reply is followed by the next request.
    Closed(usize),
    /// So many per second, whether the servers answer or not. Latencies count from when a request was to be
    /// sent, so that a pause counts for each that fell into it.
    Open(u64),
    /// The same rate, but each session sends `size` requests at once.
    Bursts {
        /// Requests per second.
        rate: u64,
        /// Requests in a burst.
        size: NonZeroU64,
    },
}

/// When to stop.
#[derive(Debug, Clone, Copy)]
pub struct Until {
    /// After this time.
    pub time: Duration,
    /// After so many requests.
    pub requests: u64,
}

impl Until {
    /// After this time, however many requests that are.
    #[must_use]
    pub fn time(time: Duration) -> Self {
        let requests = u64::MAX;
        Self { time, requests }
    }
}

/// The sessions and the clock that all times are of.
#[derive(Debug)]
pub struct Generator {
    clock: Instant,
    poller: Poller,
    connections: Vec<Connection>,
    ready: Vec<Ready>,
    next_ping: u64,
}

/// What a session heard.
#[derive(Debug, Clone, Copy)]
pub struct Received {
    /// Index of the session.
    pub session: usize,
    /// What the client received.
    pub heard: Heard,
    /// When, ns on the generator's clock.
    pub at: u64,
}

impl Generator {
    /// Opens `sessions` sessions in turn at the addresses.
    ///
    /// # Errors
    /// When a server does not take one.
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

    /// Opens so many more.
    ///
    /// # Errors
    /// When a server does not take one.
    pub fn add(&mut self, addresses: &[SocketAddr], sessions: usize) -> Result<()> {
        let places: Vec<SocketAddr> = addresses.iter().cycle().take(sessions).copied().collect();
        for places in places.chunks(OPENED_AT_ONCE) {
            for mut connection in Connection::open(places)? {
                connection.written_at = self.now();
                let key = self.connections.len();
                self.poller.add(connection.stream(), key)?;
                self.connections.push(connection);
            }
            self.keep_sessions()?;
        }
        Ok(())
    }

    /// Its time, ns.
    #[must_use]
    pub fn now(&self) -> u64 {
        nanos(self.clock.elapsed())
    }

    /// How many sessions there are.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.connections.len()
    }

    /// How many requests were not answered yet.
    #[must_use]
    pub fn under_way(&self) -> usize {
        self.connections.iter().map(Connection::under_way).sum()
    }

    /// Sends what `source` says until it is time to stop, waits for the last replies, and writes down what
    /// came when.
    ///
    /// # Errors
    /// When a request fails, or a reply does not come within two minutes.
    pub fn run(
        &mut self,
        source: &mut impl Source,
        schedule: Schedule,
        until: Until,
        record: &mut Record,
    ) -> Result<()> {
        let began = self.now();
        record.begin(began);
        match schedule {
            Schedule::Closed(under_way) => self.run_closed(source, under_way, began, until, record),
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
        under_way: usize,
        began: u64,
        until: Until,
        record: &mut Record,
    ) -> Result<()> {
        let end = began.saturating_add(nanos(until.time));
        let mut left = until.requests;
        for _ in 0..under_way {
            for session in 0..self.sessions() {
                if left > 0 {
                    left -= 1;
                    self.put(session, &source.next(session), began)?;
                }
            }
        }
        self.write_all()?;
        let mut reported = Vec::new();
        while self.turn(end, &mut reported)? < end {
            for Received { session, heard, at } in reported.drain(..) {
                let Heard::Reply { due } = heard else {
                    continue;
                };
                record.reply(due, at)?;
                if left > 0 {
                    left -= 1;
                    self.put(session, &source.next(session), at)?;
                }
            }
            self.write_ready()?;
            if left == 0 && self.under_way() == 0 {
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
        until: Until,
        record: &mut Record,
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
                self.put(session, &source.next(session), due)?;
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
            self.turn(due, &mut reported)?;
            record_all(&reported, record)?;
        }
    }

    /// Waits for the replies that are due.
    ///
    /// # Errors
    /// When one does not come.
    pub fn finish(&mut self, record: &mut Record) -> Result<()> {
        let limit = self.now().saturating_add(nanos(REPLY_LIMIT));
        let mut reported = Vec::new();
        while self.under_way() > 0 {
            if self.turn(limit, &mut reported)? >= limit {
                let seconds = REPLY_LIMIT.as_secs();
                bail!(
                    "{} replies did not come within {seconds} s",
                    self.under_way()
                );
            }
            record_all(&reported, record)?;
        }
        Ok(())
    }

    /// Puts a request into the buffer of a session.
    ///
    /// # Errors
    /// When there is no such session.
    pub fn put(&mut self, session: usize, request: &Request<'_>, due: u64) -> Result<()> {
        self.connection(session)?.put(request, due);
        Ok(())
    }

    /// Writes the buffer of a session; what its socket does not take is written in later turns.
    ///
    /// # Errors
    /// When the connection is lost.
    pub fn write(&mut self, session: usize) -> Result<()> {
        let now = self.now();
        let connection = self.connection(session)?;
        if connection.has_unsent() {
            connection.write()?;
            connection.written_at = now;
            let waits = connection.has_unsent();
            self.watch_room(session, waits)?;
        }
        Ok(())
    }

    /// Writes the buffers of all sessions.
    ///
    /// # Errors
    /// As [`Generator::write`].
    pub fn write_all(&mut self) -> Result<()> {
        (0..self.sessions()).try_for_each(|session| self.write(session))
    }

    /// Writes the buffers of the sessions that the last turn was about.
    fn write_ready(&mut self) -> Result<()> {
        for at in 0..self.ready.len() {
            if let Some(Ready { key, .. }) = self.ready.get(at).copied() {
                self.write(key)?;
            }
        }
        Ok(())
    }

    /// Waits until something comes, but not longer than `until`; puts into `reported` what came, and returns the
    /// time.
    ///
    /// # Errors
    /// When a connection is lost, a request was refused, or somebody wants it to stop.
    pub fn turn(&mut self, until: u64, reported: &mut Vec<Received>) -> Result<u64> {
        stop::check()?;
        reported.clear();
        let now = self.now();
        if now >= self.next_ping {
            self.keep_sessions()?;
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
                while let Some(heard) = connection.take_heard()? {
                    let session = key;
                    reported.push(Received { session, heard, at });
                }
            }
        }
        Ok(self.now())
    }

    /// Pings for the sessions that had nothing to say.
    fn keep_sessions(&mut self) -> Result<()> {
        let now = self.now();
        self.next_ping = now.saturating_add(nanos(PING_INTERVAL));
        for session in 0..self.sessions() {
            let silent = now.saturating_sub(self.connection(session)?.written_at);
            if silent > nanos(SILENCE_MAX) {
                self.put(session, &Request::Ping, now)?;
                self.write(session)?;
            }
        }
        Ok(())
    }

    fn watch_room(&mut self, session: usize, watch: bool) -> Result<()> {
        let connection = self
            .connections
            .get_mut(session)
            .context("no such session")?;
        if connection.waits_for_room != watch {
            connection.waits_for_room = watch;
            self.poller
                .watch_room(connection.stream(), session, watch)?;
        }
        Ok(())
    }

    fn connection(&mut self, session: usize) -> Result<&mut Connection> {
        self.connections.get_mut(session).context("no such session")
    }
}

/// When request `n` is due at this rate, ns after the first.
fn due_after(n: u64, rate: u64) -> u64 {
    let nanos = u128::from(n) * 1_000_000_000 / u128::from(rate.max(1));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

fn record_all(reported: &[Received], record: &mut Record) -> Result<()> {
    for reported in reported {
        if let Heard::Reply { due } = reported.heard {
            record.reply(due, reported.at)?;
        }
    }
    Ok(())
}

/// A duration in ns, as this clock counts.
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
    use crate::traffic::{Job, Traffic};
    use quorate_e2e::peers::client::framed;

    /// Serves one client: gives it a session, and answers its requests, `together` at a time, with a pause
    /// before the first. Returns how many there were.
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

    fn run(together: usize, pause: Duration, schedule: Schedule, until: Until) -> (Record, usize) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::scope(|scope| {
            let server = scope.spawn(|| serve(&listener, together, pause));
            let mut record = Record::new(Duration::from_millis(50)).unwrap();
            let mut generator = Generator::connect(&[address], 1).unwrap();
            let mut traffic = Traffic::new(Job::Set, 10, 100);
            let ran = generator.run(&mut traffic, schedule, until, &mut record);
            ran.unwrap();
            drop(generator);
            (record, server.join().unwrap())
        })
    }

    #[test]
    fn a_closed_loop_keeps_so_many_under_way_and_ends_with_its_number() {
        let until = Until {
            time: Duration::MAX,
            requests: 1_000,
        };
        // The server would wait for ever for a request that is not sent before a reply comes.
        let (record, served) = run(8, Duration::ZERO, Schedule::Closed(8), until);
        assert_eq!((record.replies(), served), (1_000, 1_000));
    }

    #[test]
    fn a_burst_is_due_at_once() {
        let size = NonZeroU64::new(8).unwrap();
        let schedule = Schedule::Bursts { rate: 100, size };
        // Bursts are due at 0 and 80 ms. Of evenly spaced requests, only 10 would be.
        let until = Until::time(Duration::from_millis(100));
        let (record, served) = run(1, Duration::ZERO, schedule, until);
        assert_eq!((record.replies(), served), (16, 16));
    }

    #[test]
    fn a_pause_counts_for_each_request_that_was_due_in_it() {
        let until = Until::time(Duration::from_millis(500));
        let pause = Duration::from_millis(300);
        let (record, served) = run(1, pause, Schedule::Open(1_000), until);
        assert_eq!((record.replies(), served), (500, 500));
        // Those of the first 200 ms waited for more than 100.
        assert!(record.quantile(0.61) > 99.0, "{}", record.quantile(0.61));
        assert!(record.max() > 290.0 && record.longest_pause() > 290.0);
    }
}
