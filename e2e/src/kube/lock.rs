//! Clients that take turns with a lock, each in one session, and notice if two hold it at once.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};

use super::connect;
use crate::peers::client::{NO_NODE, flags};
use crate::peers::{Client, Failure};

const PATH: &str = "/lock";
const CLIENTS: usize = 3;
const SESSION: Duration = Duration::from_secs(30);

/// How long the lock is held, and the pause of a client that waits.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    is_held: AtomicBool,
    held_twice: AtomicU64,
    turns: AtomicU64,
}

/// The clients at work.
#[derive(Debug)]
pub(super) struct Lock {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Lock {
    pub(super) fn start(service: SocketAddr) -> Result<Self> {
        let mut client = connect::client(service)?;
        client.create(PATH, b"", flags::PERSISTENT)?;
        client.close()?;
        let shared = Arc::new(Shared::default());
        let mut threads = Vec::new();
        for number in 0..CLIENTS {
            let (client, shared) = (Client::connect(service, SESSION)?, shared.clone());
            threads.push(thread::spawn(move || {
                work(client, number, service, &shared)
            }));
        }
        Ok(Self { shared, threads })
    }

    /// Stops them, and returns how often the lock was held.
    pub(super) fn finish(mut self) -> Result<u64> {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in std::mem::take(&mut self.threads) {
            thread
                .join()
                .map_err(|_| anyhow!("a client of the lock panicked"))??;
        }
        let twice = self.shared.held_twice.load(Ordering::Relaxed);
        ensure!(twice == 0, "the lock was held twice, {twice} times");
        Ok(self.shared.turns.load(Ordering::Relaxed))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn work(mut client: Client, number: usize, service: SocketAddr, shared: &Shared) -> Result<()> {
    let session = client.session().clone();
    let mut round = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        thread::sleep(PAUSE);
        if look(&mut client, number, &mut round, shared).is_ok() {
            continue;
        }
        match Client::resume(service, SESSION, &session) {
            Ok(resumed) => client = resumed,
            Err(Failure::Session) => bail!("client {number} of the lock lost its session"),
            // No server serves at the moment.
            Err(_) => {}
        }
    }
    Ok(())
}

/// Queues up, or holds the lock if it is this client's turn. A node of an earlier round may be deleted at any moment.
fn look(
    client: &mut Client,
    number: usize,
    round: &mut u64,
    shared: &Shared,
) -> Result<(), Failure> {
    client.sync()?;
    let mut queue = client.children(PATH)?;
    queue.sort_by_key(|name| name.rsplit('-').next().map(str::to_owned));
    let (own, current) = (format!("{number}-"), format!("{number}-{round}-"));
    let is_past = |name: &&String| name.starts_with(&own) && !name.starts_with(&current);
    for name in queue.iter().filter(is_past) {
        match client.delete(&format!("{PATH}/{name}")) {
            Ok(()) | Err(Failure::Refused(NO_NODE)) => {}
            Err(failure) => return Err(failure),
        }
    }
    match queue.iter().position(|name| name.starts_with(&current)) {
        None => drop(client.create(
            &format!("{PATH}/{current}"),
            b"",
            flags::EPHEMERAL_SEQUENTIAL,
        )?),
        Some(0) => {
            if shared.is_held.swap(true, Ordering::SeqCst) {
                shared.held_twice.fetch_add(1, Ordering::Relaxed);
            }
            thread::sleep(PAUSE);
            shared.is_held.store(false, Ordering::SeqCst);
            shared.turns.fetch_add(1, Ordering::Relaxed);
            *round += 1;
        }
        Some(_) => {}
    }
    Ok(())
}
