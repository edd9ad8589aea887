//! The table of open client connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zk_core::ConnId;

use super::client::Client;

/// Maximum number of addresses whose closed connections count towards one sample of the load.
const CLOSED_ADDRESSES_MAX: usize = 10_000;

/// The open connections of all client listeners.
#[derive(Debug, Default)]
pub struct ClientTable {
    /// [`zk_core::Peer::is_saturated`] at the end of the last turn.
    is_saturated: AtomicBool,
    clients: Mutex<BTreeMap<ConnId, Arc<Client>>>,
    four_letter_connections: AtomicU64,
    /// The unsampled requests of closed connections, by address. Without them, a client that opens a connection for
    /// each request would never count as busy.
    closed_requests: Mutex<BTreeMap<IpAddr, u64>>,
}

/// A guard that counts a four-letter-word connection as open until the guard is dropped.
#[derive(Debug)]
pub(super) struct FourLetterGuard<'a>(&'a AtomicU64);

impl Drop for FourLetterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ClientTable {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ConnId, Arc<Client>>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn insert(&self, conn: ConnId, client: Arc<Client>) {
        self.lock().insert(conn, client);
    }

    pub(super) fn remove(&self, conn: ConnId) {
        let Some(client) = self.lock().remove(&conn) else {
            return;
        };
        let mut requests = self.closed_requests();
        if requests.len() < CLOSED_ADDRESSES_MAX || requests.contains_key(&client.address.ip()) {
            add_requests(&mut requests, &client);
        }
    }

    fn closed_requests(&self) -> MutexGuard<'_, BTreeMap<IpAddr, u64>> {
        (self.closed_requests.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of requests that were answered for each address since the previous call.
    pub(super) fn sample_requests(&self) -> BTreeMap<IpAddr, u64> {
        let mut requests = std::mem::take(&mut *self.closed_requests());
        for client in self.all() {
            add_requests(&mut requests, &client);
        }
        requests
    }

    /// Counts a four-letter-word request as an open connection until the guard is dropped.
    pub(super) fn count_four_letter_connection(&self) -> FourLetterGuard<'_> {
        self.four_letter_connections.fetch_add(1, Ordering::Relaxed);
        FourLetterGuard(&self.four_letter_connections)
    }

    /// Returns the number of open client connections, including those for four-letter words.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.lock().len() as u64 + self.four_letter_connections.load(Ordering::Relaxed)
    }

    /// Returns all open client connections, oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.lock().values().cloned().collect()
    }

    /// Publishes whether the core has reached `globalOutstandingLimit`.
    pub fn set_saturated(&self, is_saturated: bool) {
        // All connections read this cache line.
        if self.is_saturated() != is_saturated {
            self.is_saturated.store(is_saturated, Ordering::Relaxed);
        }
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.is_saturated.load(Ordering::Relaxed)
    }

    /// Resets the statistics of every client connection (the `crst` command).
    pub fn reset_stats(&self) {
        for client in self.all() {
            client.received.reset();
            client.sent.reset();
            client.stats.reset();
        }
    }
}

/// Adds a connection's unsampled requests to those of its address. An in-process connection has port 0, and is skipped.
fn add_requests(requests: &mut BTreeMap<IpAddr, u64>, client: &Client) {
    if client.address.port() != 0 {
        *requests.entry(client.address.ip()).or_default() += client.stats.sample_requests();
    }
}
