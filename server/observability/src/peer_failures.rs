//! Tracks recent refusals between servers, and duplicate server ids, for the log and the status page.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use zk_core::trust::Distrust;
use zk_wire::Sid;

use crate::repeated::RateLimitedLog;

/// How long a failure stays in the status. A peer that needs the connection retries much sooner, so a persistent
/// failure stays visible.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// How long a duplicate server id stays in the status. Longer than the operator's polling interval.
const DUPLICATE_REPORTED_FOR: Duration = Duration::from_secs(60);

/// Maximum number of failures that are kept per direction (incoming and outgoing).
const KEPT_MAX: usize = 8;

/// The direction of a peer connection, with its remote host.
#[derive(Debug, Clone, Copy)]
pub enum Direction<'a> {
    /// An outgoing connection to the given host.
    To(&'a str),
    /// An incoming connection from the given IP address.
    From(IpAddr),
}

/// The most recent refusal for each remote host, and recently seen duplicate server ids.
#[derive(Debug)]
pub struct PeerFailures {
    /// Recent failures, keyed by `(is_incoming, host)`. The directions are limited separately, so that incoming
    /// failures, which anyone can cause, cannot displace outgoing ones.
    recent: Mutex<BTreeMap<(bool, String), (Instant, String)>>,
    log: RateLimitedLog,
    /// For each server id, the last time that a server was refused because another server already used that id.
    /// Contains only ids of running servers.
    duplicates: Mutex<BTreeMap<Sid, Instant>>,
}

impl Default for PeerFailures {
    fn default() -> Self {
        Self {
            recent: Mutex::default(),
            duplicates: Mutex::default(),
            log: RateLimitedLog::new("connections between servers were refused"),
        }
    }
}

impl PeerFailures {
    fn current(&self) -> MutexGuard<'_, BTreeMap<(bool, String), (Instant, String)>> {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, (at, _)| at.elapsed() < REPORTED_FOR);
        recent
    }

    /// Logs a failed peer connection and records it for the status page.
    pub fn record(&self, direction: Direction<'_>, why: &str) {
        let (key, from, line) = match direction {
            Direction::To(host) => (
                (false, host.to_owned()),
                None,
                format!("cannot connect to the server on {host}: {why}"),
            ),
            Direction::From(ip) => (
                (true, ip.to_string()),
                Some(ip),
                format!("refused a connection from a server on {ip}: {why}"),
            ),
        };
        self.log.warn(from, &line);
        let mut recent = self.current();
        if recent.contains_key(&key)
            || recent.keys().filter(|kept| kept.0 == key.0).count() < KEPT_MAX
        {
            recent.insert(key, (Instant::now(), line));
        }
    }

    /// Records that this server refuses the one at `address`, which claims the id `sid`.
    pub fn record_refusal(&self, sid: Sid, address: Option<IpAddr>, reason: &Distrust) {
        // The address is unknown only if the connection has already ended.
        if let Some(address) = address {
            self.record(Direction::From(address), &format!("server {sid} {reason}"));
        }
    }

    fn current_duplicates(&self) -> MutexGuard<'_, BTreeMap<Sid, Instant>> {
        let mut duplicates = self
            .duplicates
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        duplicates.retain(|_, at| at.elapsed() < DUPLICATE_REPORTED_FOR);
        duplicates
    }

    /// Records that a server was refused because another server already uses the id `sid`.
    pub fn record_duplicate(&self, sid: Sid) {
        self.current_duplicates().insert(sid, Instant::now());
    }

    /// Returns the server ids that were recently seen as duplicates, or `None` if there are none.
    #[must_use]
    pub fn duplicate_ids(&self) -> Option<Vec<i64>> {
        let ids: Vec<i64> = self.current_duplicates().keys().map(|sid| sid.0).collect();
        Some(ids).filter(|ids| !ids.is_empty())
    }

    /// Returns one line per recent failure, outgoing connections first, or `None` if there are none.
    #[must_use]
    pub fn lines(&self) -> Option<Vec<String>> {
        let lines: Vec<String> = self
            .current()
            .values()
            .map(|(_, line)| line.clone())
            .collect();
        Some(lines).filter(|lines| !lines.is_empty())
    }
}
