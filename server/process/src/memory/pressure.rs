//! Derives the capacity for data from the memory limit, and backpressure from the free memory.
//!
//! The data may take three quarters of the limit, less the process's own needs. The budgets of all queues and a
//! snapshot's copies of pages do not fit into the rest, but they are seldom used together. So they are restricted only
//! while little memory is free, which is measured in steps of 1/32 of the limit:
//!
//! | free steps | effect |
//! |---|---|
//! | any | no queue may hold more than the free memory beyond three steps |
//! | under 5 | the tree is defragmented if the memory beside the data has grown by a step since the last time |
//! | under 4 | writes are paced if the process has grown during the snapshot that it is writing |
//! | under 3 | the capacity falls below the size of the data. Writes are paced during defragmentation |
//! | under 2 | a snapshot for a learner or a download is abandoned if the process has grown during it |

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_admin::capacity::data_share;
use tokio::time::{Instant, sleep};
use zk_core::{Input, MemoryPressure, Mono, Peer};

use super::limit_bytes;

/// The smallest step: a few requests of the largest size.
const STEP_MIN_BYTES: u64 = 6 << 20;

/// Interval between two samples of a busy server.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

/// The anonymous resident memory at the last sample; 0 without a [`MemoryMonitor`].
static RESIDENT: AtomicU64 = AtomicU64::new(0);

/// The limit on each queue at the last sample.
static QUEUE_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);

/// The value of `RESIDENT` when the snapshot that is being written began; `u64::MAX` without one.
static BEFORE_SNAPSHOT: AtomicU64 = AtomicU64::new(u64::MAX);

/// Whether the tree is being defragmented.
static IS_DEFRAGMENTING: AtomicBool = AtomicBool::new(false);

/// The memory of the process, in bytes.
#[derive(Debug, Clone, Copy)]
struct Sample {
    limit: u64,
    resident: u64,
}

impl Sample {
    fn last() -> Self {
        Self {
            limit: limit_bytes(),
            resident: RESIDENT.load(Relaxed),
        }
    }

    fn step(self) -> u64 {
        (self.limit / 32).max(STEP_MIN_BYTES.min(self.limit / 16))
    }

    /// The free memory beyond `steps`.
    fn spare(self, steps: u64) -> u64 {
        self.limit
            .saturating_sub(self.resident + steps * self.step())
    }

    fn queue_bytes(self) -> u64 {
        self.spare(3).max(self.step() / 2)
    }

    /// Whether the process has grown from `before` into its last `steps`.
    fn has_grown_into(self, steps: u64, before: u64) -> bool {
        let tolerated = self.limit.saturating_sub(before) / 8;
        self.spare(steps) == 0 && self.resident.saturating_sub(before) > tolerated
    }

    /// The most memory that the data may take, if it takes `data` now.
    fn capacity(self, data: u64) -> u64 {
        let share = data_share(self.limit);
        match self.spare(3) {
            // The leader compares the capacity with its own tree, which may be more compact. A small tree is not the
            // cause of the shortage.
            0 => (data / 4 * 3).clamp(share / 4, share),
            _ => share,
        }
    }
}

/// Returns the most bytes that any one queue may hold at present.
pub fn queue_bytes() -> u64 {
    QUEUE_BYTES.load(Relaxed)
}

/// Whether writes must slow down until a snapshot or the defragmentation has released memory.
pub fn paces_writes() -> bool {
    let sample = Sample::last();
    sample.has_grown_into(4, BEFORE_SNAPSHOT.load(Relaxed))
        || IS_DEFRAGMENTING.load(Relaxed) && sample.spare(3) == 0
}

/// Delays one write from the leader while writes are paced.
pub async fn pace() {
    if paces_writes() {
        let until = Instant::now() + Duration::from_millis(MemoryPressure::PACE_MS);
        while paces_writes() && Instant::now() < until {
            sleep(SAMPLE_INTERVAL).await;
        }
    }
}

/// Returns a predicate that is true once resident memory has grown since this call and is almost at the limit. The
/// caller must then drop its copy-on-write clone of the tree.
pub fn exhaustion_test() -> impl Fn() -> bool {
    let before = RESIDENT.load(Relaxed);
    move || Sample::last().has_grown_into(2, before)
}

/// Resolves once the process has grown so much that a snapshot for a learner must be abandoned.
pub async fn exhaustion() {
    let is_exhausted = exhaustion_test();
    while !is_exhausted() {
        sleep(SAMPLE_INTERVAL).await;
    }
}

/// Marks the time in which a snapshot is written in the background. There is at most one at a time.
#[derive(Debug)]
pub struct SnapshotGuard(());

impl SnapshotGuard {
    /// Records the resident memory at the start of a snapshot.
    pub fn begin() -> Self {
        BEFORE_SNAPSHOT.store(RESIDENT.load(Relaxed), Relaxed);
        Self(())
    }
}

impl Drop for SnapshotGuard {
    fn drop(&mut self) {
        BEFORE_SNAPSHOT.store(u64::MAX, Relaxed);
    }
}

/// Samples the memory of the process for the core.
#[derive(Debug)]
pub struct MemoryMonitor {
    /// `/proc/self/statm`, which counts in pages.
    statm: File,
    sampled_at: Option<Mono>,
    /// The memory capacity in bytes and the backpressure that were last sent to the core.
    reported: Option<(u64, MemoryPressure)>,
    /// The bytes that the current defragmentation has yet to cover.
    fragmented_bytes: u64,
    /// The least resident memory beside the data since the last defragmentation.
    overhead_min: u64,
}

impl MemoryMonitor {
    /// Returns `None` on a system without `/proc`, where the limit is unknown too.
    pub fn open() -> Option<Self> {
        let statm = File::open("/proc/self/statm").ok()?;
        Some(Self {
            statm,
            sampled_at: None,
            reported: None,
            fragmented_bytes: 0,
            overhead_min: 0,
        })
    }

    /// Takes a sample if one is due, defragments if necessary, and returns the inputs for the core.
    #[inline]
    pub fn poll(&mut self, now: Mono, peer: &mut Peer) -> Option<[Input; 2]> {
        if self
            .sampled_at
            .is_some_and(|at| now.since(at) < SAMPLE_INTERVAL)
        {
            return None;
        }
        self.sampled_at = Some(now);
        self.sample(peer)
    }

    /// Kept out of `poll`, which runs in every turn.
    #[cold]
    fn sample(&mut self, peer: &mut Peer) -> Option<[Input; 2]> {
        RESIDENT.store(self.read_resident().unwrap_or(0), Relaxed);
        let sample = Sample::last();
        let is_defragmenting = self.defragment(sample, peer);
        IS_DEFRAGMENTING.store(is_defragmenting, Relaxed);
        let capacity = sample.capacity(peer.database().memory_bytes());
        let pressure = MemoryPressure {
            queue_bytes: sample.queue_bytes(),
            paces_writes: paces_writes(),
        };
        QUEUE_BYTES.store(pressure.queue_bytes, Relaxed);
        let has_changed = self.reported.replace((capacity, pressure)) != Some((capacity, pressure));
        // An input also makes an idle driver take its next turn soon.
        (has_changed || is_defragmenting || pressure.paces_writes).then_some([
            Input::MemoryCapacity(capacity),
            Input::MemoryPressure(pressure),
        ])
    }

    /// Starts or continues a pass over the tree. Returns whether one is in progress.
    fn defragment(&mut self, sample: Sample, peer: &mut Peer) -> bool {
        let data = peer.database().memory_bytes();
        let overhead = sample.resident.saturating_sub(data);
        self.overhead_min = self.overhead_min.min(overhead);
        // The pages that a snapshot shares cannot move.
        if BEFORE_SNAPSHOT.load(Relaxed) != u64::MAX {
            return false;
        }
        if self.fragmented_bytes > 0 {
            self.fragmented_bytes = self
                .fragmented_bytes
                .saturating_sub(peer.defragment().max(1 << 20));
            self.overhead_min = overhead;
        } else if sample.spare(5) == 0 && overhead > self.overhead_min + sample.step() {
            self.fragmented_bytes = data;
        }
        self.fragmented_bytes > 0
    }

    /// Reads the resident memory without mapped files, which the kernel can reclaim.
    fn read_resident(&self) -> Option<u64> {
        let mut buffer = [0; 64];
        let len = self.statm.read_at(&mut buffer, 0).ok()?;
        let mut fields = str::from_utf8(buffer.get(..len)?).ok()?.split(' ').skip(1);
        let mut pages = || fields.next()?.parse::<u64>().ok();
        let (resident, mapped_files) = (pages()?, pages()?);
        Some(resident.saturating_sub(mapped_files) * rustix::param::page_size() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn sample(limit: u64, resident: u64) -> Sample {
        Sample {
            limit: limit * MIB,
            resident: resident * MIB,
        }
    }

    #[test]
    fn memory_capacity_is_reduced_only_when_resident_memory_nears_limit() {
        assert_eq!(sample(128, 100).capacity(60 * MIB), 64 * MIB);
        assert_eq!(sample(1024, 920).capacity(400 * MIB), 736 * MIB);
        assert_eq!(sample(1024, 930).capacity(400 * MIB), 300 * MIB);
        assert_eq!(sample(1024, 930).capacity(MIB), 184 * MIB);
    }

    #[test]
    fn queue_byte_budget_shrinks_under_memory_pressure_but_stays_above_zero() {
        assert!(sample(1024, 550).queue_bytes() > 1024 * MIB / 3);
        assert_eq!(sample(1024, 900).queue_bytes(), 28 * MIB);
        assert_eq!(sample(128, 200).queue_bytes(), 3 * MIB);
    }

    #[test]
    fn write_throttling_triggers_only_if_memory_grew_close_to_limit_during_snapshot() {
        assert!(sample(1024, 900).has_grown_into(4, 750 * MIB));
        assert!(!sample(1024, 890).has_grown_into(4, 750 * MIB));
        assert!(!sample(1024, 900).has_grown_into(4, 895 * MIB));
        assert!(!sample(1024, 1000).has_grown_into(4, u64::MAX));
    }
}
