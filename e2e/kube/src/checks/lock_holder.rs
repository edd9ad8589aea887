//! A client that holds one lock and writes throughout a check. It fails the check if it loses its session, the lock or
//! an acknowledged write.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, Failure, wait_for};
use zk_wire::client::ConnectResponse;

use super::READY_LIMIT;
use super::faults::check_writes;
use crate::zke::Zke;

/// The longest session timeout that servers grant by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const WRITE_PAUSE: Duration = Duration::from_millis(100);
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// Returns the address for a connection attempt.
type Resolver<'a> = &'a (dyn Fn() -> Result<SocketAddr> + Sync);

/// A callback that authenticates each new connection.
type Login<'a> = &'a (dyn Fn(&mut Client) -> Result<()> + Sync);

/// A handle to the running client.
pub(super) struct LockHolder<'a> {
    writes: &'a AtomicUsize,
    thread: ScopedJoinHandle<'a, Result<String>>,
}

impl LockHolder<'_> {
    /// Waits for the acknowledgement of a write that starts after this call.
    pub(super) fn wait_for_write(&self) -> Result<()> {
        let wanted = self.writes.load(Ordering::Relaxed) + 2;
        wait_for("a write of the lock holder", READY_LIMIT, || {
            let is_over =
                self.writes.load(Ordering::Relaxed) >= wanted || self.thread.is_finished();
            ensure!(is_over, "none");
            Ok(())
        })?;
        ensure!(!self.thread.is_finished(), "the lock holder has stopped");
        Ok(())
    }
}

/// Runs `work` while a client of the ensemble `zke` holds a lock and writes. Returns a summary of the client's writes.
pub(super) fn with_lock(
    zke: &Zke<'_>,
    work: impl FnOnce(&LockHolder<'_>) -> Result<()>,
) -> Result<String> {
    // Each attempt looks up the Service, as DNS would, because a recreated Service has another address.
    with_lock_at(&|| zke.client_address(), work)
}

/// Like [`with_lock`], for a client that connects to `address`.
pub(super) fn with_lock_at(
    address: Resolver<'_>,
    work: impl FnOnce(&LockHolder<'_>) -> Result<()>,
) -> Result<String> {
    with_lock_as(address, &|_| Ok(()), work)
}

/// Like [`with_lock_at`], for a client that logs in. A refused login fails the check.
pub(super) fn with_lock_as(
    address: Resolver<'_>,
    login: Login<'_>,
    work: impl FnOnce(&LockHolder<'_>) -> Result<()>,
) -> Result<String> {
    let writes = &AtomicUsize::new(0);
    thread::scope(|scope| {
        let (running, stop) = mpsc::sync_channel(0);
        let thread = scope.spawn(move || hold(address, login, writes, &stop));
        let holder = LockHolder { writes, thread };
        let worked = holder.wait_for_write().and_then(|()| work(&holder));
        let worked = worked.and_then(|()| holder.wait_for_write());
        drop(running);
        let held = holder
            .thread
            .join()
            .map_err(|_| anyhow!("the lock holder panicked"))?;
        match (worked, held) {
            (Ok(()), held) => held,
            (Err(error), Ok(_)) => Err(error),
            (Err(error), Err(cause)) => Err(anyhow!("{error:#}; the lock holder: {cause:#}")),
        }
    })
}

/// Writes until the sender of `stop` is dropped, and then reads all acknowledged writes back.
fn hold(
    address: Resolver<'_>,
    login: Login<'_>,
    writes: &AtomicUsize,
    stop: &Receiver<()>,
) -> Result<String> {
    let mut client = connect(address, login, None)?;
    let base = format!("/held-{}", client.session_id());
    client.create(&base, b"", flags::PERSISTENT)?;
    let lock = client.create(&format!("{base}/lock"), b"", flags::EPHEMERAL)?;
    let mut acknowledged = BTreeMap::new();
    let (mut last, mut gap) = (Instant::now(), Duration::ZERO);
    while stop.recv_timeout(WRITE_PAUSE) == Err(RecvTimeoutError::Timeout) {
        let path = format!("{base}/{}", client.next_xid());
        let held = client.get(&lock, false);
        match held.and_then(|_| client.create(&path, path.as_bytes(), flags::PERSISTENT)) {
            Ok(created) => {
                acknowledged.insert(created, path.into_bytes());
                writes.fetch_add(1, Ordering::Relaxed);
                (last, gap) = (Instant::now(), gap.max(last.elapsed()));
            }
            Err(Failure::Lost(_)) => {
                let xid = client.next_xid();
                client = connect(address, login, Some(client.session()))?;
                client.number_from(xid);
            }
            Err(failure) => return Err(failure).context("the lock or a write failed"),
        }
    }
    check_writes(&mut client, &acknowledged)?;
    client.close()?;
    let count = acknowledged.len();
    Ok(format!(
        "one session kept its lock and all {count} writes, longest gap {gap:.1?}"
    ))
}

fn connect(
    address: Resolver<'_>,
    login: Login<'_>,
    session: Option<&ConnectResponse>,
) -> Result<Client> {
    let began = Instant::now();
    loop {
        let open = |at| {
            let mut client =
                Client::connect_with_timeouts(at, SESSION_TIMEOUT, REPLY_TIMEOUT, session)?;
            login(&mut client).map(|()| client)
        };
        match address().and_then(open) {
            Err(error)
                if matches!(
                    error.downcast_ref(),
                    Some(Failure::Session | Failure::Refused(_))
                ) =>
            {
                return Err(error);
            }
            Err(_) if began.elapsed() < READY_LIMIT => thread::sleep(RECONNECT_PAUSE),
            outcome => return outcome,
        }
    }
}
