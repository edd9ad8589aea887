//! Enforces a listener's connection limits: per IP address (`maxClientCnxns`) and in total (`maxCnxns`).

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::config::RuntimeSettings;
use crate::net::door;
use crate::observability::metrics::Limit;

/// Counts the open connections of one listener, per IP address and in total.
#[derive(Debug, Default)]
pub(super) struct Places {
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    per_ip: HashMap<IpAddr, usize>,
    total: usize,
}

/// Counts one connection against `maxCnxns` and `maxClientCnxns` until dropped.
#[derive(Debug)]
pub(super) struct Place {
    places: Arc<Places>,
    ip: IpAddr,
    /// The connection's slot in the `ConnectionLimiter`, held until the client sends a connect request.
    stranger: Option<Arc<door::Place>>,
}

impl Place {
    /// Attaches the `ConnectionLimiter` slot that the connection holds until it sends a connect request.
    pub(super) fn of_stranger(mut self, stranger: Arc<door::Place>) -> Self {
        self.stranger = Some(stranger);
        self
    }

    /// Releases the connection's `ConnectionLimiter` slot when its connect request arrives. Returns false if the
    /// connection was already evicted and must close.
    pub(super) fn asks_for_session(&self) -> bool {
        self.stranger.as_ref().is_none_or(|place| place.give_back())
    }
}

/// Identifies the connection limit that caused a rejection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Full {
    /// Name of the setting that configures the limit.
    pub(super) key: &'static str,
    pub(super) limit: Limit,
}

const ALL: Full = Full {
    key: "maxCnxns",
    limit: Limit::Connections,
};

const PER_ADDRESS: Full = Full {
    key: "maxClientCnxns",
    limit: Limit::ConnectionsPerAddress,
};

impl Places {
    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Acquires a permit for a connection from `ip`. Fails if `maxCnxns` or `maxClientCnxns` is reached.
    pub(super) fn take(
        self: &Arc<Self>,
        ip: IpAddr,
        limits: &RuntimeSettings,
    ) -> Result<Place, Full> {
        let mut taken = self.lock();
        let here = taken.per_ip.get(&ip).copied().unwrap_or(0);
        if limits.connections_max.is_some_and(|max| taken.total >= max) {
            return Err(ALL);
        }
        if limits.connections_per_ip_max.is_some_and(|max| here >= max) {
            return Err(PER_ADDRESS);
        }
        taken.per_ip.insert(ip, here + 1);
        taken.total += 1;
        Ok(Place {
            places: self.clone(),
            ip,
            stranger: None,
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.lock();
        taken.total -= 1;
        if let Some(n) = taken.per_ip.get_mut(&self.ip) {
            *n -= 1;
            if *n == 0 {
                taken.per_ip.remove(&self.ip);
            }
        }
    }
}
