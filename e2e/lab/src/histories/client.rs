//! A client of the linearizability test. It reads after a sync, creates, sets and deletes znodes, and records each
//! result.
//!
//! A write without a response has an unknown outcome: it may take effect at any later time, or never. A read without a
//! response is not recorded.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use quorate_testkit::peers::client::{NO_NODE, flags::PERSISTENT};
use quorate_testkit::peers::{Client, Failure};
use quorate_testkit::random::Random;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ConnectResponse, Request};
use zk_wire::{Acl, Stat};

use super::record::Operation;

/// Number of znodes in use at a time.
const KEYS: usize = 6;

/// Interval after which the clients switch to a new set of znodes, so that no znode's history accumulates
/// many writes of unknown outcome.
const GENERATION: Duration = Duration::from_secs(5);

/// Maximum pause between two operations, in milliseconds.
const PAUSE_MAX: usize = 12;

/// Retry delay after a client failed to connect to any server.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;

/// Transient errors of a server that is shutting down or leaving the quorum: ConnectionLoss, SessionExpired and
/// SessionMoved.
const TRANSIENT: [i32; 3] = [-4, -112, -118];

/// State shared by all clients of one round.
#[derive(Debug)]
pub(super) struct Shared {
    /// Client addresses of the servers, ordered by server id.
    pub(super) addresses: Vec<SocketAddr>,
    /// The round number, which is part of the znode names.
    pub(super) round: usize,
    /// Session timeout, also used as the reply timeout.
    pub(super) limit: Duration,
    /// The origin of all recorded timestamps.
    pub(super) began: Instant,
    /// Tells the clients to stop.
    pub(super) stop: AtomicBool,
    /// Number of responses received.
    pub(super) answers: AtomicU64,
    next_client: AtomicUsize,
}

impl Shared {
    pub(super) fn new(addresses: Vec<SocketAddr>, round: usize, limit: Duration) -> Self {
        Self {
            addresses,
            round,
            limit,
            began: Instant::now(),
            stop: AtomicBool::new(false),
            answers: AtomicU64::new(0),
            next_client: AtomicUsize::new(0),
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns the paths of all znodes that the clients may have used so far.
    pub(super) fn keys(&self) -> Vec<String> {
        let last = self.generation();
        (0..=last)
            .flat_map(|generation| (0..KEYS).map(move |n| (generation, n)))
            .map(|(generation, n)| self.key(generation, n))
            .collect()
    }

    fn generation(&self) -> u64 {
        self.began.elapsed().as_secs() / GENERATION.as_secs()
    }

    fn key(&self, generation: u64, n: usize) -> String {
        format!("/h-{}-{generation}-{n}", self.round)
    }
}

/// A test client, and the operations that it has recorded.
pub(super) struct Recorder {
    shared: Arc<Shared>,
    random: Random,
    /// The client's id in the history.
    number: usize,
    /// Index of the server that the client uses.
    at: usize,
    written: usize,
    /// The last version that the client saw on any znode, used as the expected version of conditional writes.
    version: i32,
    operations: Vec<Operation>,
}

impl Recorder {
    pub(super) fn new(shared: Arc<Shared>, at: usize, seed: u64) -> Self {
        let number = shared.next_client.fetch_add(1, Ordering::Relaxed);
        Self {
            shared,
            random: Random::new(seed),
            number,
            at,
            written: 0,
            version: 0,
            operations: Vec::new(),
        }
    }

    /// Runs random operations until the stop flag is set, and returns the recorded operations.
    ///
    /// # Errors
    /// Fails if a server returns an unexpected error or a malformed reply.
    pub(super) fn run(mut self) -> Result<Vec<Operation>> {
        let mut session: Option<(ConnectResponse, i32)> = None;
        while !self.shared.stopped() {
            let client = self.connect(session.as_ref());
            session = None;
            let Ok(mut client) = client else {
                self.turn();
                thread::sleep(RETRY_INTERVAL);
                continue;
            };
            if self.work(&mut client)? {
                // Ignore an error: the session then expires by its timeout instead.
                drop(client.close());
                break;
            }
            // Half of the time, try to resume the session on the next connection. The server may reject it.
            if self.random.below(2) == 0 {
                session = Some((client.session().clone(), client.next_xid()));
            }
            self.number = self.shared.next_client.fetch_add(1, Ordering::Relaxed);
            self.turn();
        }
        Ok(self.operations)
    }

    /// Reads each of `keys` once, at the server of this client.
    ///
    /// # Errors
    /// When a read fails.
    pub(super) fn read_all(mut self, keys: &[String]) -> Result<Vec<Operation>> {
        let mut client = self.connect(None)?;
        for key in keys {
            let done = self.read(&mut client, key.clone())?;
            if !done {
                bail!("no answer about {key}");
            }
        }
        client.close()?;
        Ok(self.operations)
    }

    fn connect(&self, session: Option<&(ConnectResponse, i32)>) -> Result<Client> {
        let address = self.shared.addresses.get(self.at).context("no server")?;
        Ok(match session {
            Some((session, xid)) => {
                let mut client = Client::resume(*address, self.shared.limit, session)?;
                client.number_from(*xid);
                client
            }
            None => Client::connect(*address, self.shared.limit)?,
        })
    }

    /// Chooses the server for the next connection: the next server or the same one, with equal probability. Staying tests a
    /// server that may have lost its leader.
    fn turn(&mut self) {
        let step = self.random.below(2);
        let next = (self.at + step).checked_rem(self.shared.addresses.len());
        self.at = next.unwrap_or_default();
    }

    /// Runs random operations on one connection. Returns true when the stop flag is set, and false if the connection is lost.
    fn work(&mut self, client: &mut Client) -> Result<bool> {
        while !self.shared.stopped() {
            let n = self.random.below(KEYS);
            let key = self.shared.key(self.shared.generation(), n);
            let done = match self.random.below(10) {
                0..=3 => self.read(client, key)?,
                4..=7 => self.write(client, key, "set")?,
                8 => self.write(client, key, "create")?,
                _ => self.write(client, key, "delete")?,
            };
            if !done {
                return Ok(false);
            }
            let pause = u64::try_from(self.random.below(PAUSE_MAX))?;
            thread::sleep(Duration::from_millis(pause));
        }
        Ok(true)
    }

    fn operation(&self, key: String, op: &'static str) -> Operation {
        Operation {
            client: self.number,
            key,
            op,
            call: self.shared.now(),
            server: u8::try_from(self.at + 1).unwrap_or_default(),
            ..Operation::default()
        }
    }

    /// Syncs, reads `key` and records the result. Returns false if the connection is lost.
    fn read(&mut self, client: &mut Client, key: String) -> Result<bool> {
        let mut operation = self.operation(key, "read");
        let outcome = client
            .sync()
            .and_then(|()| client.get(&operation.key, false));
        operation.end = Some(self.shared.now());
        operation.last = client.last_zxid();
        match outcome {
            Ok((data, stat)) => {
                operation.result = "ok";
                operation.seen = String::from_utf8(data.unwrap_or_default().to_vec())?;
                self.saw(&mut operation, &stat);
            }
            Err(Failure::Refused(NO_NODE)) => operation.result = "none",
            Err(failure) if is_loss(&failure) => return Ok(false),
            Err(failure) => return Err(failure).context("a read"),
        }
        self.keep(operation);
        Ok(true)
    }

    /// Sends the write `op` and records the result. Returns false if the connection is lost.
    fn write(&mut self, client: &mut Client, key: String, op: &'static str) -> Result<bool> {
        self.written += 1;
        let mut operation = self.operation(key, op);
        operation.value = format!("{}.{}", self.number, self.written);
        operation.expected = match self.random.below(3) {
            0 => -1,
            _ => self.version,
        };
        let outcome = client
            .call(&request(&operation))
            .and_then(|mut reply| match op {
                "delete" => Ok(None),
                "create" => {
                    reply.string_required("path")?;
                    Ok(Some(Stat::decode(&mut reply)?))
                }
                _ => Ok(Some(Stat::decode(&mut reply)?)),
            });
        operation.end = Some(self.shared.now());
        operation.last = client.last_zxid();
        match outcome {
            Ok(stat) => {
                operation.result = "ok";
                if let Some(stat) = stat {
                    self.saw(&mut operation, &stat);
                }
            }
            Err(Failure::Refused(NO_NODE)) => operation.result = "none",
            Err(Failure::Refused(BAD_VERSION)) => {
                operation.result = "version";
                // After a version mismatch, guess a random expected version. Otherwise every later
                // conditional write would fail too.
                self.version = i32::try_from(self.random.below(8))?;
            }
            Err(Failure::Refused(NODE_EXISTS)) => operation.result = "exists",
            Err(failure) if is_loss(&failure) => {
                operation.end = None;
                self.operations.push(operation);
                return Ok(false);
            }
            Err(failure) => return Err(failure).with_context(|| format!("a {op}")),
        }
        self.keep(operation);
        Ok(true)
    }

    fn saw(&mut self, operation: &mut Operation, stat: &Stat) {
        self.version = stat.version;
        operation.version = stat.version;
        operation.zxid = stat.mzxid;
    }

    fn keep(&mut self, operation: Operation) {
        self.shared.answers.fetch_add(1, Ordering::Relaxed);
        self.operations.push(operation);
    }
}

fn request(operation: &Operation) -> Request {
    let path = operation.key.clone();
    let data = Some(Bytes::copy_from_slice(operation.value.as_bytes()));
    let version = operation.expected;
    match operation.op {
        "create" => Request::Create {
            create: CreateRequest {
                path,
                data,
                acl: Some(vec![Acl::world(31)]),
                flags: PERSISTENT,
                ttl_ms: NO_TTL,
            },
            op: CreateOp::Create2,
        },
        "delete" => Request::Delete { path, version },
        _ => Request::SetData {
            path,
            data,
            version,
        },
    }
}

fn is_loss(failure: &Failure) -> bool {
    match failure {
        Failure::Lost(_) | Failure::Session => true,
        Failure::Refused(code) => TRANSIENT.contains(code),
        Failure::Reply(_) => false,
    }
}
