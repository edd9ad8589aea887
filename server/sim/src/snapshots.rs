//! Snapshots that are read lazily while the database keeps changing, either by a background disk write or chunk by
//! chunk for a learner.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use zk_core::{Database, LinkId, SnapshotChunks};

use crate::sim_bug::SimBug;

/// Chunk size in bytes. Small, so that even the simulator's tiny trees span several chunks.
const CHUNK_LEN: usize = 512;

/// An iterator over the remaining chunks of a point-in-time snapshot.
#[derive(Debug, Clone)]
pub(crate) struct FrozenSnapshot(Arc<Mutex<SnapshotReadState>>);

#[derive(Debug)]
struct SnapshotReadState {
    pieces: SnapshotChunks,
    chunks_read: usize,
}

impl Iterator for FrozenSnapshot {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut reading = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reading.chunks_read += 1;
        reading.pieces.next()
    }
}

/// A snapshot being sent to a learner, and the bytes queued behind it.
#[derive(Debug)]
struct SnapshotStream {
    pieces: FrozenSnapshot,
    queued: VecDeque<Vec<u8>>,
}

/// The snapshots that a server process is currently writing or sending.
#[derive(Debug)]
pub(crate) struct Snapshots {
    bug: Option<SimBug>,
    streams: BTreeMap<LinkId, SnapshotStream>,
    /// The live snapshots, each with a flag for whether the database has changed since it was taken. Used to inject
    /// snapshot isolation bugs.
    taken: Vec<(Weak<Mutex<SnapshotReadState>>, bool)>,
}

impl Snapshots {
    pub(crate) fn new(bug: Option<SimBug>) -> Self {
        Self {
            bug,
            streams: BTreeMap::new(),
            taken: Vec::new(),
        }
    }

    /// Takes a point-in-time snapshot of `state`.
    pub(crate) fn freeze(&mut self, state: &Database) -> FrozenSnapshot {
        let pieces = state.snapshot().with_chunk_len(CHUNK_LEN);
        let chunks_read = 0;
        let reading = Arc::new(Mutex::new(SnapshotReadState {
            pieces,
            chunks_read,
        }));
        self.taken.push((Arc::downgrade(&reading), false));
        FrozenSnapshot(reading)
    }

    /// Lets changes to `state` leak into the live snapshots if a snapshot isolation bug is turned on. Otherwise the
    /// snapshots are unaffected.
    pub(crate) fn inject_isolation_bugs(&mut self, state: &Database) {
        self.taken.retain_mut(|(reading, changed)| {
            let Some(reading) = reading.upgrade() else {
                return false;
            };
            let mut reading = reading.lock().unwrap_or_else(PoisonError::into_inner);
            if reading.pieces.zxid() == state.last_applied() {
                return true;
            }
            let first = !std::mem::replace(changed, true);
            if self.bug == Some(SimBug::FrozenTreeChanges)
                || self.bug == Some(SimBug::PageCopiedTooLate) && first
            {
                // Inject the bug: replace the snapshot by one of the current state, and skip the chunks that were already read.
                let mut pieces = state.snapshot().with_chunk_len(CHUNK_LEN);
                pieces.by_ref().take(reading.chunks_read).for_each(drop);
                reading.pieces = pieces;
            }
            true
        });
    }

    /// Starts sending a snapshot on `link`.
    pub(crate) fn send(&mut self, link: LinkId, pieces: FrozenSnapshot) {
        let behind = VecDeque::new();
        self.streams.insert(
            link,
            SnapshotStream {
                pieces,
                queued: behind,
            },
        );
    }

    /// Queues `bytes` if a snapshot is being sent on `link`. Otherwise returns them to be sent immediately.
    pub(crate) fn queue(&mut self, link: LinkId, bytes: Vec<u8>) -> Option<Vec<u8>> {
        match self.streams.get_mut(&link) {
            Some(stream) => {
                stream.queued.push_back(bytes);
                None
            }
            None => Some(bytes),
        }
    }

    /// Returns the next buffers to send on `link`, and whether more will follow.
    pub(crate) fn next(&mut self, link: LinkId) -> (Vec<Vec<u8>>, bool) {
        let Some(stream) = self.streams.get_mut(&link) else {
            return (Vec::new(), false);
        };
        if let Some(piece) = stream.pieces.next() {
            return (vec![piece.to_vec()], true);
        }
        let behind = self.streams.remove(&link).map(|stream| stream.queued);
        (behind.unwrap_or_default().into(), false)
    }

    /// Discards any snapshot that was still being sent on the closed `link`.
    pub(crate) fn closed(&mut self, link: LinkId) {
        self.streams.remove(&link);
    }
}
