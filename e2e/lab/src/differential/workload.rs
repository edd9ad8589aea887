//! The clients of one test run, as a state machine without IO. It produces the commands for the drivers (the processes that run
//! the client libraries), and computes waits, disconnects and other measures from their events. Times are Unix milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context, Result, bail};

use super::schedule::{Behavior, ClientSpec};
use super::verdict::Measure;
use crate::lab::drivers::Library;

/// The parent znodes of, respectively, the znodes that writers create, the lock znodes, and the znodes that clients overwrite.
pub(super) const WRITES: &str = "/writes";
pub(super) const LOCKS: &str = "/locks";
pub(super) const VALUES: &str = "/values";

/// Only the part of a gap between two acknowledged writes that exceeds this threshold counts as time without writes.
const GAP_MS: u64 = 200;

/// Delay between the starts of two clients, which spreads their pings and requests.
const STAGGER_MS: u64 = 33;

/// Maximum number of requests in flight for a client that pipelines.
const WINDOW: usize = 80;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Create,
    Lock,
    Read,
    List,
    Set(u64),
    Multi(u64),
}

#[derive(Debug, Default)]
struct Session {
    is_open: bool,
    connected_since: Option<u64>,
    disconnected_since: Option<u64>,
    /// Whether the client has a session: false from an expiry until the next connection. This avoids counting an expiry twice,
    /// because the Java client repeats the event while it cannot connect.
    is_established: bool,
    next_request_at: u64,
    /// The operation and the send time of each request in flight.
    pending: BTreeMap<u64, (Operation, u64)>,
    /// The send time of the first request that failed since the last success.
    failing_since: Option<u64>,
    /// The send time of the last request that succeeded.
    last_success: u64,
    /// The lock that the client holds, identified by the number of the request that created it.
    lock: Option<u64>,
    /// The lock znodes that this client saw when it last listed them. Only used by [`Behavior::Rival`], which
    /// detects released locks.
    listed: BTreeSet<u64>,
}

impl Session {
    /// The start of the client's current wait for a connection or a successful reply.
    fn waiting_since(&self) -> Option<u64> {
        let oldest = self.pending.values().next().map(|(_, sent)| *sent);
        [oldest, self.failing_since, self.disconnected_since]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the next operation, the interval between operations, and the maximum number of operations in flight.
    fn next_operation(&self, behavior: Behavior) -> Option<(Operation, u64, usize)> {
        Some(match behavior {
            Behavior::IdleHolder | Behavior::BusyHolder if self.lock.is_none() => {
                (Operation::Lock, 300, 1)
            }
            Behavior::Idle | Behavior::IdleHolder => return None,
            Behavior::BusyHolder => (Operation::Read, 500, WINDOW),
            Behavior::Writer => (Operation::Create, 300, 1),
            Behavior::Probe => (Operation::Create, 500, 1),
            Behavior::Rival => (Operation::List, 100, 1),
            Behavior::Large { bytes } => (Operation::Set(bytes), 1000, 1),
            Behavior::Multi { operations } => (Operation::Multi(operations), 1000, 1),
            Behavior::Bulk { interval, .. } => (Operation::Set(50_000), interval, WINDOW),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Workload {
    clients: Vec<(ClientSpec, Session)>,
    /// The servers' client addresses, with the initial leader first.
    addresses: Vec<String>,
    last_request: u64,
    /// The start of the measurement. `None` during the warm-up.
    began: Option<u64>,
    values: BTreeMap<Measure, u64>,
    write_times: Vec<u64>,
    /// Each period in which a client was connected and so assumed that it held its lock: client, lock and period.
    held: Vec<(usize, u64, Range<u64>)>,
    /// For each lock, the time at which another client first saw that it was released.
    released: BTreeMap<u64, u64>,
    /// The names of the acknowledged nodes below [`WRITES`].
    pub(super) created: Vec<u64>,
    /// The number of acknowledged changes of each client's node below [`VALUES`].
    pub(super) versions: BTreeMap<usize, u64>,
    /// Notable events with their times.
    pub(super) timeline: Vec<(u64, String)>,
}

impl Workload {
    pub(super) fn new(specs: &[ClientSpec], addresses: Vec<String>, now: u64) -> Self {
        let sessions = (0..).map(|n| Session {
            next_request_at: now + n * STAGGER_MS,
            ..Session::default()
        });
        Self {
            clients: specs.iter().copied().zip(sessions).collect(),
            addresses,
            ..Self::default()
        }
    }

    /// Ends the warm-up and starts measuring. Backdates the timers of the bulk writers, so that each sends its initial burst now.
    pub(super) fn begin(&mut self, now: u64) {
        self.began = Some(now);
        self.values.clear();
        for (spec, session) in &mut self.clients {
            if let Behavior::Bulk { burst, interval } = spec.behavior {
                session.next_request_at = now - burst * interval;
            }
        }
    }

    /// Returns the commands that are due.
    pub(super) fn commands(&mut self, now: u64) -> Vec<(Library, String)> {
        let mut commands = Vec::new();
        for (id, (spec, session)) in self.clients.iter_mut().enumerate() {
            if now < session.next_request_at {
                continue;
            }
            if !session.is_open {
                session.is_open = true;
                let mut hosts = self.addresses.clone();
                hosts.rotate_left(spec.position);
                if spec.behavior.is_instrument() {
                    hosts.truncate(1);
                }
                commands.push((
                    spec.library,
                    format!("{id} 0 open {} {}\n", hosts.join(","), spec.timeout),
                ));
            }
            let Some((operation, interval, window)) = session.next_operation(spec.behavior) else {
                session.next_request_at = now;
                continue;
            };
            session.next_request_at += interval;
            if session.connected_since.is_none() || session.pending.len() >= window {
                continue;
            }
            self.last_request += 1;
            let request = self.last_request;
            session.pending.insert(request, (operation, now));
            let words = match operation {
                Operation::Create => format!("create {WRITES}/{request} 0"),
                Operation::Lock => format!("lock {LOCKS}/{request} 0"),
                Operation::Read => format!("read {LOCKS} 0"),
                Operation::List => format!("list {LOCKS} 0"),
                Operation::Set(bytes) => format!("set {VALUES}/{id} {bytes}"),
                Operation::Multi(count) => format!("multi {VALUES}/{id} {count}"),
            };
            commands.push((spec.library, format!("{id} {request} {words}\n")));
        }
        commands
    }

    /// Handles one line of a driver's output.
    pub(super) fn handle(&mut self, line: &str) -> Result<()> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [at, id, event, numbers @ ..] = words.as_slice() else {
            bail!("a driver printed {line:?}");
        };
        let (at, id) = (at.parse()?, id.parse()?);
        let numbers: Vec<u64> = numbers
            .iter()
            .map(|word| word.parse())
            .collect::<Result<_, _>>()?;
        self.record_wait(id, at);
        match (*event, numbers.as_slice()) {
            ("ok", [request, children @ ..]) => self.on_reply(id, at, *request, Some(children)),
            ("failed", [request]) => self.on_reply(id, at, *request, None),
            ("connected" | "disconnected" | "expired", []) => self.on_state(id, at, event),
            _ => bail!("a driver printed {line:?}"),
        }
    }

    fn on_state(&mut self, id: usize, at: u64, state: &str) -> Result<()> {
        let (spec, session) = self.clients.get_mut(id).context("no such client")?;
        let mut count = |measure| {
            *self.values.entry(measure).or_default() += u64::from(!spec.behavior.is_instrument())
        };
        if state == "connected" {
            session.connected_since.get_or_insert(at);
            (session.disconnected_since, session.is_established) = (None, true);
        } else if let Some(since) = session.connected_since.take() {
            session.disconnected_since = Some(at);
            self.held
                .extend(session.lock.map(|lock| (id, lock, since..at)));
            count(Measure::Disconnects);
            if !spec.behavior.holds_lock() {
                count(Measure::LocklessDisconnects);
            }
        } else if state == "disconnected" {
            return Ok(());
        }
        if state == "expired" && session.is_established {
            (session.lock, session.is_established) = (None, false);
            // Forget which locks the client last saw. A new session may read an older tree, in which a newer
            // lock would seem released.
            session.listed.clear();
            count(Measure::ExpiredSessions);
        }
        self.timeline
            .push((at, format!("client {id} {state}: {spec:?}")));
        Ok(())
    }

    /// Handles the completion of a request. `reply` has the listed children, or is `None` if the request failed.
    fn on_reply(&mut self, id: usize, at: u64, request: u64, reply: Option<&[u64]>) -> Result<()> {
        let (_, session) = self.clients.get_mut(id).context("no such client")?;
        // kazoo can complete a request twice when it loses the connection.
        let Some((operation, sent)) = session.pending.remove(&request) else {
            return Ok(());
        };
        let Some(children) = reply else {
            session.failing_since.get_or_insert(sent);
            return Ok(());
        };
        (session.failing_since, session.last_success) = (None, sent);
        match operation {
            Operation::Read => return Ok(()),
            Operation::List => {
                let listed = children.iter().copied().collect();
                for lock in session.listed.difference(&listed) {
                    self.released.entry(*lock).or_insert(at);
                }
                session.listed = listed;
                return Ok(());
            }
            Operation::Lock => session.lock = session.is_established.then_some(request),
            Operation::Create => self.created.push(request),
            Operation::Set(_) => *self.versions.entry(id).or_default() += 1,
            Operation::Multi(count) => *self.versions.entry(id).or_default() += count,
        }
        self.write_times.push(at);
        Ok(())
    }

    fn record_wait(&mut self, id: usize, now: u64) {
        if let Some((spec, session)) = self.clients.get(id)
            && let Some((since, began)) = session.waiting_since().zip(self.began)
            && !spec.behavior.is_instrument()
        {
            let wait = now.saturating_sub(since.max(began));
            if !spec.behavior.holds_lock() {
                let longest = self.values.entry(Measure::LocklessWait).or_default();
                *longest = wait.max(*longest);
            }
            let longest = self.values.entry(Measure::LongestWait).or_default();
            if wait > *longest {
                *longest = wait;
                self.timeline
                    .push((now, format!("client {id} has waited {wait} ms: {spec:?}")));
            }
        }
    }

    /// True if every client is connected, none has been waiting since before `time`, and every server has completed a
    /// write that was sent later.
    pub(super) fn has_recovered_since(&self, time: u64) -> bool {
        self.clients.iter().all(|(spec, session)| {
            session.connected_since.is_some()
                && session.waiting_since().is_none_or(|since| since >= time)
                && (spec.behavior != Behavior::Probe || session.last_success >= time)
        })
    }

    /// Ends the measurement, and returns the measures. A client that is still waiting or holding a lock is
    /// counted as doing so until `now`.
    pub(super) fn finish(&mut self, now: u64) -> BTreeMap<Measure, u64> {
        (0..self.clients.len()).for_each(|id| self.record_wait(id, now));
        for (id, (_, session)) in self.clients.iter().enumerate() {
            let held = session.lock.zip(session.connected_since);
            self.held
                .extend(held.map(|(lock, since)| (id, lock, since..now)));
        }
        for (id, lock, period) in &self.held {
            if let Some(&released) = self.released.get(lock).filter(|at| **at < period.end) {
                let overlap = period.end.saturating_sub(released.max(period.start));
                *self.values.entry(Measure::LockOverlap).or_default() += overlap;
                self.timeline.push((
                    released,
                    format!("client {id} has a lock overlap of {overlap} ms"),
                ));
            }
        }
        self.write_times.push(now);
        self.write_times.sort_unstable();
        let mut last = self.began.unwrap_or(now);
        for &at in &self.write_times {
            if at > last + GAP_MS {
                *self.values.entry(Measure::WithoutWrites).or_default() += at - last - GAP_MS;
                self.timeline
                    .push((last, format!("no write for {} ms", at - last)));
            }
            last = last.max(at);
        }
        std::mem::take(&mut self.values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds the comma-separated driver events of `script` to a workload. An entry that is only a time
    /// sends the requests that are due.
    fn play(behaviors: &[Behavior], script: &str, end: u64) -> BTreeMap<Measure, u64> {
        let spec = |&behavior| ClientSpec {
            library: Library::Go,
            behavior,
            position: 0,
            timeout: 4000,
        };
        let specs: Vec<_> = behaviors.iter().map(spec).collect();
        let mut workload = Workload::new(&specs, vec!["server".into()], 0);
        workload.begin(0);
        for step in script.split(", ") {
            match step.parse() {
                Ok(now) => drop(workload.commands(now)),
                Err(_) => workload.handle(step).unwrap(),
            }
        }
        workload.finish(end)
    }

    #[test]
    fn longest_wait_includes_failed_requests_and_expired_sessions() {
        let script = "0 0 connected, 100, 500 0 failed 1, 500 0 disconnected, 600 0 disconnected, 700 0 expired, \
                      800 0 expired, 900 0 connected, 1000, 1100 0 ok 2";
        let expected = [
            (Measure::Disconnects, 1),
            (Measure::LocklessDisconnects, 1),
            (Measure::LocklessWait, 1000),
            (Measure::ExpiredSessions, 1),
            (Measure::LongestWait, 1000),
            (Measure::WithoutWrites, 900),
        ];
        assert_eq!(play(&[Behavior::Writer], script, 1200), expected.into());
    }

    #[test]
    fn lock_overlap_is_measured_from_rival_acquisition_to_holder_disconnect() {
        let overlap = |ending: &str| {
            let script = format!(
                "0 0 connected, 0 1 connected, 50, 60 0 ok 1, 70 1 ok 2 1, 200, 300 1 ok 3{ending}"
            );
            play(&[Behavior::IdleHolder, Behavior::Rival], &script, 1000)
                .remove(&Measure::LockOverlap)
        };
        assert_eq!(overlap(", 299 0 disconnected"), None);
        assert_eq!(overlap(", 450 0 disconnected"), Some(150));
        assert_eq!(overlap(""), Some(700));
    }
}
