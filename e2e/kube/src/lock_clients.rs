//! Clients that compete for a ZooKeeper lock, each in a single session, and detect violations of mutual exclusion.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::client::{NODE_EXISTS, flags};
use quorate_testkit::peers::wait_for;
use tokio::runtime::{self, Runtime};
use zk_client::{Client, ClientError, ConnectString, CreateMode, Options};
use zk_wire::Acl;
use zk_wire::client::ErrorCode;

use super::connect;

const PATH: &str = "/lock";
const CLIENTS: usize = 3;
const SESSION: Duration = Duration::from_secs(30);

/// Time for which a client holds the lock, and the polling interval of a waiting client.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    is_held: AtomicBool,
    held_twice: AtomicU64,
    turns: AtomicU64,
}

/// The running clients that compete for the lock.
#[derive(Debug)]
pub(super) struct LockClients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl LockClients {
    pub(super) fn start(service: SocketAddr) -> Result<Self> {
        Self::start_on(&[service])
    }

    /// Starts clients that have all `servers` in their connect string. The first server must already accept sessions.
    pub(super) fn start_on(servers: &[SocketAddr]) -> Result<Self> {
        let mut client = connect::client(*servers.first().context("no server")?)?;
        match client.create(PATH, b"", flags::PERSISTENT) {
            Err(error) if error.code() != Some(NODE_EXISTS) => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
        let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
        let servers = servers.join(",");
        client.close()?;
        let shared = Arc::new(Shared::default());
        let mut threads = Vec::new();
        for number in 0..CLIENTS {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let (client, shared) = (open_session(&runtime, &servers)?, shared.clone());
            threads.push(thread::spawn(move || {
                runtime.block_on(work(&client, number, &shared))
            }));
        }
        Ok(Self { shared, threads })
    }

    /// Waits for `more` additional lock acquisitions. Returns early if a client has exited; `finish` then reports its error.
    pub(super) fn wait_more(&self, more: u64, within: Duration) -> Result<()> {
        let turns = || self.shared.turns.load(Ordering::Relaxed);
        let from = turns();
        wait_for("turns of the lock", within, || {
            let got = turns() - from;
            ensure!(
                got >= more || self.threads.iter().any(JoinHandle::is_finished),
                "{got} of {more}"
            );
            Ok(())
        })
    }

    /// Stops the clients, and returns the number of lock acquisitions. Fails if a session was lost or mutual exclusion was
    /// violated.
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

impl Drop for LockClients {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

/// Opens a session with a client that automatically fails over to another of the `servers`.
fn open_session(runtime: &Runtime, servers: &str) -> Result<Client> {
    runtime.block_on(async {
        let (client, _notices) = Client::start(Options {
            connect: ConnectString::parse(servers)?,
            timeout: SESSION,
            read_only: false,
            tls: None,
        });
        ensure!(
            client.wait_connected(SESSION).await,
            "no session with {servers}"
        );
        Ok(client)
    })
}

async fn work(client: &Client, number: usize, shared: &Shared) -> Result<()> {
    let mut round = 0;
    let mut answered = Instant::now();
    while !shared.stop.load(Ordering::Relaxed) {
        tokio::time::sleep(PAUSE).await;
        match lock_step(client, number, &mut round, shared).await {
            Ok(()) => answered = Instant::now(),
            Err(error) => ensure!(
                client.state().is_alive(),
                "client {number} of the lock lost its session at {}, {:.1?} after its last answer: {error}",
                jiff::Timestamp::now(),
                answered.elapsed()
            ),
        }
    }
    Ok(())
}

/// Runs one step of the lock recipe: enqueues a znode, or briefly holds the lock if this client is first in the queue. Only the
/// znode of the current `round` counts, because a deletion of an earlier znode may still be in flight.
async fn lock_step(
    client: &Client,
    number: usize,
    round: &mut u64,
    shared: &Shared,
) -> Result<(), ClientError> {
    client.sync(PATH).await?;
    let (mut queue, _) = client.children(PATH, false).await?;
    queue.sort_by_key(|name| name.rsplit('-').next().map(str::to_owned));
    let (own, current) = (format!("{number}-"), format!("{number}-{round}-"));
    let is_past = |name: &&String| name.starts_with(&own) && !name.starts_with(&current);
    for name in queue.iter().filter(is_past) {
        match client.delete(&format!("{PATH}/{name}"), -1).await {
            Err(error) if !error.is(ErrorCode::NoNode) => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    match queue.iter().position(|name| name.starts_with(&current)) {
        None => {
            let (path, open) = (format!("{PATH}/{current}"), vec![Acl::world(31)]);
            client
                .create(&path, None, open, CreateMode::EphemeralSequential)
                .await?;
        }
        Some(0) => {
            if shared.is_held.swap(true, Ordering::SeqCst) {
                shared.held_twice.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(PAUSE).await;
            shared.is_held.store(false, Ordering::SeqCst);
            shared.turns.fetch_add(1, Ordering::Relaxed);
            *round += 1;
        }
        Some(_) => {}
    }
    Ok(())
}
