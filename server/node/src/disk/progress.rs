//! Progress of loading the data directory at startup, for the probes and the status page.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Progress counters of the initial load of the data directory, which other threads can read during the load.
#[derive(Debug, Default)]
pub struct LoadProgress {
    nodes: AtomicU64,
    txns: AtomicU64,
    finished: AtomicBool,
}

impl LoadProgress {
    /// Records the number of znodes loaded and of logged transactions replayed so far.
    pub(super) fn update(&self, nodes: u64, txns: u64) {
        self.nodes.store(nodes, Relaxed);
        self.txns.store(txns, Relaxed);
    }

    /// Marks the data directory as completely loaded.
    pub fn finish(&self) {
        self.finished.store(true, Relaxed);
    }

    /// Whether the data directory is completely loaded.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.finished.load(Relaxed)
    }

    /// Returns a progress message that explains why the server is unavailable, or `None` once loading has finished.
    #[must_use]
    pub fn unavailable_reason(&self) -> Option<String> {
        (!self.is_finished()).then(|| self.to_string())
    }

    /// Returns the number of znodes loaded and of transactions replayed so far.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.nodes.load(Relaxed), self.txns.load(Relaxed))
    }
}

impl fmt::Display for LoadProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, txns) = self.counts();
        write!(
            f,
            "reading the data directory: {nodes} znodes and {txns} transactions so far"
        )
    }
}
