//! A write load that records acknowledged writes, and later verifies that they exist.
//!
//! Each writer alternates between creating numbered znodes and setting its register znode to the number of the write. A
//! write without a reply is never retried under the same number, and may be either present or absent.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::peers::client::flags::PERSISTENT;
use crate::peers::tree::{self, Tree};
use crate::peers::{Client, Failure, wait_for};

/// Session timeout of the writers, also used as the reply timeout.
const LIMIT: Duration = Duration::from_secs(5);

/// Retry delay after a writer failed to connect to any server.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The parent of all znodes that the load writes.
const ROOT: &str = "/load";

/// Transient errors of a server that is shutting down or leaving the quorum: ConnectionLoss, SessionExpired and
/// SessionMoved.
const TRANSIENT: [i32; 3] = [-4, -112, -118];

/// One writer's record of its acknowledged and attempted writes.
#[derive(Debug, Default, Clone)]
struct Ledger {
    created: BTreeSet<u64>,
    set: u64,
    attempted: u64,
}

/// The running writer threads.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    ledgers: Vec<Arc<Mutex<Ledger>>>,
    threads: Vec<JoinHandle<Result<()>>>,
}

/// The acknowledged writes of all writers.
#[derive(Debug)]
pub struct Acknowledged {
    ledgers: Vec<Ledger>,
}

impl Load {
    /// Starts `writers` threads that write to the servers at `addresses` until they are stopped.
    ///
    /// # Errors
    /// If the first server is unreachable, or the load's parent znodes cannot be created.
    pub fn start(addresses: &[SocketAddr], writers: usize) -> Result<Self> {
        Self::start_with_pause(addresses, writers, Duration::ZERO)
    }

    /// Like [`Load::start`], but each writer sleeps for `pause` between writes, to leave CPU time to the servers.
    ///
    /// # Errors
    /// As [`Load::start`].
    pub fn start_with_pause(
        addresses: &[SocketAddr],
        writers: usize,
        pause: Duration,
    ) -> Result<Self> {
        let first = addresses.first().context("no servers")?;
        let mut client = Client::connect(*first, LIMIT)?;
        client.create(ROOT, b"", PERSISTENT)?;
        for n in 0..writers {
            client.create(&directory(n), b"", PERSISTENT)?;
            client.create(&register(n), b"0", PERSISTENT)?;
        }
        client.close()?;
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let ledgers: Vec<Arc<Mutex<Ledger>>> = (0..writers).map(|_| Arc::default()).collect();
        let mut threads = Vec::new();
        for (number, ledger) in ledgers.iter().enumerate() {
            let writer = Writer {
                number,
                addresses: addresses.to_vec(),
                pause,
                stop: stop.clone(),
                acknowledged: acknowledged.clone(),
                ledger: ledger.clone(),
            };
            threads.push(
                thread::Builder::new()
                    .name("writer".into())
                    .spawn(|| writer.run())?,
            );
        }
        Ok(Self {
            stop,
            acknowledged,
            ledgers,
            threads,
        })
    }

    /// Returns the number of writes acknowledged so far.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Errors
    /// If `limit` passes first, or a writer has exited with an error.
    pub fn wait_progress(&self, more: u64, limit: Duration) -> Result<()> {
        self.wait_progress_with(more, limit, || Ok(()))
    }

    /// Like [`Load::wait_progress`], but calls `meanwhile` on every poll.
    ///
    /// # Errors
    /// As [`Load::wait_progress`], or if `meanwhile` fails.
    pub fn wait_progress_with(
        &self,
        more: u64,
        limit: Duration,
        mut meanwhile: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let goal = self.count() + more;
        wait_for("writes that go on", limit, || {
            if self.count() >= goal {
                return Ok(Ok(()));
            }
            if self.threads.iter().any(JoinHandle::is_finished) {
                return Ok(Err(anyhow!("a writer gave up")));
            }
            if let Err(error) = meanwhile() {
                return Ok(Err(error));
            }
            bail!("{} of {goal} writes", self.count())
        })?
    }

    /// Stops the writers, and returns their records of acknowledged writes.
    ///
    /// # Errors
    /// If a writer panicked, or a server returned a non-transient error.
    pub fn stop(mut self) -> Result<Acknowledged> {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().map_err(|_| anyhow!("a writer panicked"))??;
        }
        let ledgers = self.ledgers.iter().map(|ledger| Ok(lock(ledger)?.clone()));
        Ok(Acknowledged {
            ledgers: ledgers.collect::<Result<_>>()?,
        })
    }
}

impl Drop for Load {
    /// Stops the writers, so that a failed test does not disturb the next test.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl Acknowledged {
    /// Returns the number of znodes whose creation was acknowledged.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.ledgers.iter().map(|ledger| ledger.created.len()).sum()
    }

    /// Checks that the server at `address` has every acknowledged write, and no write that was never attempted.
    ///
    /// # Errors
    /// If the tree cannot be read, or a write is missing or wrong. The error names the write.
    pub fn check(&self, address: SocketAddr) -> Result<()> {
        self.check_tree(&tree::read(address)?)
            .with_context(|| format!("on {address}"))
    }

    /// Checks that `tree` has every acknowledged write, and no write that was never attempted.
    ///
    /// # Errors
    /// If a write is missing or wrong. The error names the write.
    pub fn check_tree(&self, tree: &Tree) -> Result<()> {
        for (n, ledger) in self.ledgers.iter().enumerate() {
            let below = format!("{}/", directory(n));
            let mut there = BTreeSet::new();
            let nodes = tree.range(below.clone()..);
            for (path, (data, _)) in nodes.take_while(|(path, _)| path.starts_with(&below)) {
                let number = path.strip_prefix(&below).unwrap_or_default();
                let number = number
                    .parse::<u64>()
                    .with_context(|| format!("a node {path:?}"))?;
                let expected = payload(n, number);
                let is_whole = data.as_deref() == Some(expected.as_bytes());
                ensure!(is_whole, "{path}: {data:?}");
                there.insert(number);
            }
            if let Some(lost) = ledger.created.difference(&there).next() {
                bail!("{} is acknowledged and not there", node(n, *lost));
            }
            let made_up = there.iter().find(|number| **number > ledger.attempted);
            ensure!(
                made_up.is_none(),
                "nobody created {made_up:?} of writer {n}"
            );
            let (data, _) = tree.get(&register(n)).context("a register is gone")?;
            let text = String::from_utf8(data.clone().unwrap_or_default().to_vec())?;
            let value: u64 = text.parse()?;
            ensure!(
                (ledger.set..=ledger.attempted).contains(&value),
                "register {n} is {value}, but {} was acknowledged",
                ledger.set
            );
        }
        Ok(())
    }
}

struct Writer {
    number: usize,
    addresses: Vec<SocketAddr>,
    pause: Duration,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    ledger: Arc<Mutex<Ledger>>,
}

impl Writer {
    fn run(self) -> Result<()> {
        let mut turn = self.number;
        while !self.stop.load(Ordering::Relaxed) {
            turn += 1;
            let at = turn.checked_rem(self.addresses.len()).unwrap_or_default();
            let address = self.addresses.get(at).context("no servers")?;
            let Ok(mut client) = Client::connect(*address, LIMIT) else {
                thread::sleep(RETRY_INTERVAL);
                continue;
            };
            if self.write_until_lost(&mut client)? {
                // Close the session instead of letting it expire. A failed close does not affect the verification.
                drop(client.close());
            }
        }
        Ok(())
    }

    /// Writes until the load is stopped (returns true), or the connection or session is lost (returns false).
    fn write_until_lost(&self, client: &mut Client) -> Result<bool> {
        while !self.stop.load(Ordering::Relaxed) {
            if !self.pause.is_zero() {
                thread::sleep(self.pause);
            }
            let number = {
                let mut ledger = lock(&self.ledger)?;
                ledger.attempted += 1;
                ledger.attempted
            };
            let is_set = number % 4 == 0;
            let outcome = if is_set {
                client
                    .set(&register(self.number), number.to_string().as_bytes())
                    .map(drop)
            } else {
                let data = payload(self.number, number);
                client
                    .create(&node(self.number, number), data.as_bytes(), PERSISTENT)
                    .map(drop)
            };
            match outcome {
                Ok(()) => {
                    let mut ledger = lock(&self.ledger)?;
                    if is_set {
                        ledger.set = number;
                    } else {
                        ledger.created.insert(number);
                    }
                    self.acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                Err(Failure::Lost(_) | Failure::Session) => return Ok(false),
                Err(Failure::Refused(code)) if TRANSIENT.contains(&code) => return Ok(false),
                Err(error) => return Err(error).context(format!("write {number}")),
            }
        }
        Ok(true)
    }
}

fn lock(ledger: &Mutex<Ledger>) -> Result<std::sync::MutexGuard<'_, Ledger>> {
    ledger.lock().map_err(|_| anyhow!("a writer panicked"))
}

fn directory(writer: usize) -> String {
    format!("{ROOT}/nodes-{writer}")
}

fn register(writer: usize) -> String {
    format!("{ROOT}/register-{writer}")
}

fn node(writer: usize, number: u64) -> String {
    format!("{}/{number}", directory(writer))
}

fn payload(writer: usize, number: u64) -> String {
    format!("writer {writer} write {number}")
}
