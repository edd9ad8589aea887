//! How many bytes of large requests may be under way at once.
//!
//! `largeRequestThreshold` and `largeRequestMaxBytes` mean what they mean to Apache ZooKeeper 3.9, which counts
//! a request once it is complete. Here it counts from its length on, so that the memory of half-received ones has
//! the same bound.
//!
//! Those settings are off by default, and refuse. Whatever they say, long requests share a part of the memory,
//! in which each waits for its turn before more of it is read. Who sends the half of one and no more keeps its
//! place until its session is over.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zk_wire::client::OpCode;

use crate::config::LargeRequests;
use crate::observability::metrics::{ByKind, Limit};

/// How many times as large as on the wire the lists of some requests are in memory: five bytes may become a path of
/// its own.
const LISTS_GROW: usize = 8;

/// What a request of this length takes, bytes.
pub(super) fn weight(len: usize, op: i32) -> usize {
    let has_lists = matches!(
        OpCode::from_wire(op),
        Some(OpCode::Multi | OpCode::MultiRead | OpCode::SetWatches | OpCode::SetWatches2)
    );
    len.saturating_mul(if has_lists { LISTS_GROW } else { 1 })
}

/// Requests that take no more than this never wait, bytes: there are only so many of them under way.
const SHORT_MAX_BYTES: usize = 32 * 1024;

/// Whether a request of this weight never waits for room.
pub(super) fn is_short(weight: usize) -> bool {
    weight <= SHORT_MAX_BYTES
}

/// Unit in which room is given.
const UNIT_BYTES: usize = 1024;

/// Room for the long requests of all clients.
#[derive(Debug)]
pub struct LongRequests {
    units: Arc<Semaphore>,
    units_max: u32,
}

impl LongRequests {
    /// Room for `bytes`.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        let units = u32::try_from(bytes / UNIT_BYTES as u64).unwrap_or(u32::MAX);
        let units_max = units.max(1);
        let permits = usize::try_from(units_max).unwrap_or(usize::MAX);
        Self {
            units: Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS))),
            units_max,
        }
    }

    /// Waits for room for a request that takes `weight` bytes; not where that is little. One that takes more than
    /// all the room there is waits until it is alone.
    pub(super) async fn enter(&self, weight: usize, reached: &ByKind<Limit>) -> Option<Room> {
        if is_short(weight) {
            return None;
        }
        let units = u32::try_from(weight.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let units = units.min(self.units_max);
        if let Ok(room) = self.units.clone().try_acquire_many_owned(units) {
            return Some(Room { _units: room });
        }
        reached.count(Limit::OutstandingRequests);
        // The semaphore is never closed.
        let room = self.units.clone().acquire_many_owned(units).await.ok()?;
        Some(Room { _units: room })
    }
}

/// Room of one request; free again when dropped.
#[derive(Debug)]
pub(super) struct Room {
    _units: OwnedSemaphorePermit,
}

/// The sum of them.
#[derive(Debug)]
pub(super) struct LargeSum {
    rules: LargeRequests,
    bytes: Mutex<u64>,
}

/// What a request takes of both; free again when dropped.
#[derive(Debug)]
pub(super) struct Large {
    _share: Option<Share>,
    _room: Option<Room>,
}

impl Large {
    /// `None` for a request that takes nothing.
    pub(super) fn of(share: Option<Share>, room: Option<Room>) -> Option<Self> {
        let is_large = share.is_some() || room.is_some();
        is_large.then_some(Self {
            _share: share,
            _room: room,
        })
    }
}

/// One large request; it stops counting when dropped.
#[derive(Debug)]
pub(super) struct Share {
    sum: Arc<LargeSum>,
    len: u64,
}

/// There is no room for one more.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooMuch;

impl LargeSum {
    pub(super) fn new(rules: &LargeRequests) -> Arc<Self> {
        Arc::new(Self {
            rules: rules.clone(),
            bytes: Mutex::new(0),
        })
    }

    /// Enters a request of this length; `None` when it is not large.
    pub(super) fn enter(self: &Arc<Self>, len: u64) -> Result<Option<Share>, TooMuch> {
        if self
            .rules
            .threshold
            .is_none_or(|threshold| len <= threshold)
        {
            return Ok(None);
        }
        let mut bytes = self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        let sum = bytes.saturating_add(len);
        if sum > self.rules.max_bytes {
            return Err(TooMuch);
        }
        *bytes = sum;
        Ok(Some(Share {
            sum: self.clone(),
            len,
        }))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut bytes = self
            .sum
            .bytes
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *bytes -= self.len;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_requests_wait_for_room_and_short_ones_do_not() {
        let reached = ByKind::default();
        let all = LongRequests::new(1 << 20);
        let half = all.enter(600_000, &reached).await;
        assert!(half.is_some());
        assert!(all.enter(SHORT_MAX_BYTES, &reached).await.is_none());
        let counts = || reached.iter().map(|(_, n)| n.value()).sum::<u64>();
        assert_eq!(counts(), 0);
        {
            let second = all.enter(600_000, &reached);
            tokio::pin!(second);
            let blocked = tokio::time::timeout(std::time::Duration::from_millis(10), &mut second);
            assert!(blocked.await.is_err());
            assert_eq!(counts(), 1);
            drop(half);
            assert!(second.await.is_some());
        }
        assert!(all.enter(100 << 20, &reached).await.is_some(), "alone");
    }

    #[test]
    fn large_requests_share_a_sum_and_small_ones_do_not_count() {
        let rules = LargeRequests {
            threshold: Some(100),
            max_bytes: 300,
        };
        let sum = LargeSum::new(&rules);
        assert!(sum.enter(100).unwrap().is_none());
        let first = sum.enter(200).unwrap();
        assert_eq!(sum.enter(101).unwrap_err(), TooMuch);
        assert!(sum.enter(100).unwrap().is_none());
        drop(first);
        assert!(sum.enter(300).unwrap().is_some());
        assert_eq!(sum.enter(301).unwrap_err(), TooMuch);
        let off = LargeSum::new(&LargeRequests {
            threshold: None,
            max_bytes: 1,
        });
        assert!(off.enter(1 << 40).unwrap().is_none());
    }
}
