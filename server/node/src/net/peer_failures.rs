//! Recent failures of TLS and SASL between servers, and duplicate server ids, for the log and the status.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use zk_wire::Sid;

use crate::observability::repeated::Repeated;

/// How long a failure is reported. A server that needs the connection tries again much sooner.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// How long a duplicate id is reported: longer than the operator waits between two status requests.
const DUPLICATE_REPORTED_FOR: Duration = Duration::from_secs(60);

/// The most failures that are kept for each direction.
const KEPT_MAX: usize = 8;

/// The other end of a connection.
#[derive(Debug, Clone, Copy)]
pub enum Direction<'a> {
    /// This server has dialed a host.
    To(&'a str),
    /// The connection has come from an address.
    From(IpAddr),
}

/// The last failure for each other end.
#[derive(Debug)]
pub struct PeerFailures {
    /// By whether it was incoming, and the host. Anybody can cause incoming failures, which must not displace the others.
    recent: Mutex<BTreeMap<(bool, String), (Instant, String)>>,
    log: Repeated,
    /// When a second server was last refused, by id. Only ids of running servers get here.
    duplicates: Mutex<BTreeMap<Sid, Instant>>,
}

impl Default for PeerFailures {
    fn default() -> Self {
        Self {
            recent: Mutex::default(),
            duplicates: Mutex::default(),
            log: Repeated::new("connections between servers failed in TLS or SASL"),
        }
    }
}

impl PeerFailures {
    fn current(&self) -> MutexGuard<'_, BTreeMap<(bool, String), (Instant, String)>> {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|_, (at, _)| at.elapsed() < REPORTED_FOR);
        recent
    }

    /// Logs and remembers a failure.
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

    fn current_duplicates(&self) -> MutexGuard<'_, BTreeMap<Sid, Instant>> {
        let mut duplicates = self
            .duplicates
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        duplicates.retain(|_, at| at.elapsed() < DUPLICATE_REPORTED_FOR);
        duplicates
    }

    /// Remembers that a second server with this id was refused.
    pub fn record_duplicate(&self, sid: Sid) {
        self.current_duplicates().insert(sid, Instant::now());
    }

    /// The ids of the recently refused servers; `None` if there are none.
    #[must_use]
    pub fn duplicate_ids(&self) -> Option<Vec<i64>> {
        let ids: Vec<i64> = self.current_duplicates().keys().map(|sid| sid.0).collect();
        Some(ids).filter(|ids| !ids.is_empty())
    }

    /// The recent failures, outgoing ones first; `None` if there are none.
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
