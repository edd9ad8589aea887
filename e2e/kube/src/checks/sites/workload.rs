//! The client workload of the multi-site checks: one writer for each address, and clients that compete for a lock.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::site::Site;
use crate::checks::clients::equal_digests_of;
use crate::checks::faults::check_writes;
use crate::connect;
use crate::load::Load;
use crate::lock_clients::LockClients;

/// Numbers of writes and of lock acquisitions that count as progress. With latency between the sites, each takes a few seconds.
const WRITES: usize = 20;
const TURNS: u64 = 3;

/// Timeout for the clients to make progress. It exceeds the session timeout, during which a lost client may block the lock.
const PROGRESS_LIMIT: Duration = Duration::from_secs(60);

/// The running clients.
#[derive(Default)]
pub(super) struct Workload {
    writers: BTreeMap<SocketAddr, Load>,
    lock: Option<LockClients>,
    /// Number of lock acquisitions by clients that have already been stopped.
    turns: u64,
    /// Acknowledged writes that a forced promotion may have discarded.
    at_risk: BTreeMap<String, Vec<u8>>,
}

impl Workload {
    /// Starts a writer that uses only `address`, which must serve now.
    pub(super) fn write_through(&mut self, address: SocketAddr) -> Result<()> {
        let load = Load::start(address, &format!("/writer-{}", self.writers.len()), 1);
        self.writers
            .insert(address, load.with_context(|| format!("through {address}"))?);
        self.wait_writes(&[address])
    }

    /// Starts clients that compete for a lock, with all `addresses` in their connect string. The first address must already accept
    /// sessions.
    pub(super) fn start_lock(&mut self, addresses: &[SocketAddr]) -> Result<()> {
        self.lock = Some(LockClients::start_on(addresses)?);
        Ok(())
    }

    /// Stops the clients that compete for the lock. Fails if a client has lost its session, or two have held the lock together.
    pub(super) fn stop_lock(&mut self) -> Result<()> {
        self.turns += self
            .lock
            .take()
            .context("the lock has no clients")?
            .finish()?;
        Ok(())
    }

    pub(super) fn writer(&self, address: SocketAddr) -> Result<&Load> {
        self.writers
            .get(&address)
            .with_context(|| format!("no writer uses {address}"))
    }

    /// Waits for more acknowledged writes through each of `addresses`, and for more lock acquisitions.
    pub(super) fn wait_writes(&self, addresses: &[SocketAddr]) -> Result<()> {
        for address in addresses {
            let written = self.writer(*address)?.wait_more(WRITES, PROGRESS_LIMIT);
            written.with_context(|| format!("through {address}"))?;
        }
        self.lock
            .iter()
            .try_for_each(|lock| lock.wait_more(TURNS, PROGRESS_LIMIT))
    }

    /// Waits until every writer has had more writes acknowledged, and the lock has been acquired again.
    pub(super) fn wait_all(&self) -> Result<()> {
        self.wait_writes(&self.writers.keys().copied().collect::<Vec<_>>())
    }

    /// Returns the longest time since `from` in which the writer of `address` had no acknowledgement.
    pub(super) fn longest_gap(&self, address: SocketAddr, from: Instant) -> Result<Duration> {
        Ok(self.writer(address)?.longest_gap_since(from))
    }

    /// Exempts `writes` from the final check that all acknowledged writes exist.
    pub(super) fn allow_loss_of(&mut self, writes: BTreeMap<String, Vec<u8>>) {
        self.at_risk.extend(writes);
    }

    /// Stops the clients. Fails if a lock client lost its session or shared the lock, if the servers of `sites` have different
    /// trees, or if an acknowledged write is missing on those servers or at the addresses in `others`.
    pub(super) fn finish(mut self, sites: &[&Site<'_>], others: &[SocketAddr]) -> Result<String> {
        self.stop_lock()?;
        let mut acknowledged = BTreeMap::new();
        for load in self.writers.into_values() {
            acknowledged.extend(load.finish()?);
        }
        acknowledged.retain(|path, _| !self.at_risk.contains_key(path));
        let mut pods = Vec::new();
        for site in sites {
            pods.extend(site.context().pods()?);
        }
        for address in pods.iter().map(|(_, client, _)| client).chain(others) {
            let check = || {
                let mut client = connect::client(*address)?;
                client.sync()?;
                check_writes(&mut client, &acknowledged)?;
                anyhow::Ok(client.close()?)
            };
            check().with_context(|| format!("on the server at {address}"))?;
        }
        let digest = equal_digests_of(&pods)?;
        Ok(format!(
            "{} acknowledged writes on all {} servers, digest {digest}, {} turns of a lock with one holder",
            acknowledged.len(),
            pods.len() + others.len(),
            self.turns
        ))
    }
}
