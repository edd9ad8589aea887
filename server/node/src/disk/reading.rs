//! Progress of loading the data directory at startup, for the probes and the status page.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Progress counters of the initial load of the data directory, which other threads can read during the load.
#[derive(Debug, Default)]
pub struct Reading {
    nodes: AtomicU64,
    txns: AtomicU64,
    over: AtomicBool,
}

impl Reading {
    /// Records the number of znodes loaded and of logged transactions replayed so far.
    pub(super) fn note(&self, nodes: u64, txns: u64) {
        self.nodes.store(nodes, Relaxed);
        self.txns.store(txns, Relaxed);
    }

    /// Marks the data directory as completely loaded.
    pub fn end(&self) {
        self.over.store(true, Relaxed);
    }

    /// Whether the data directory is completely loaded.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.over.load(Relaxed)
    }

    /// Returns a progress message that explains why the server is unavailable, or `None` once loading has finished.
    #[must_use]
    pub fn why_not(&self) -> Option<String> {
        (!self.is_over()).then(|| self.to_string())
    }

    /// Returns the number of znodes loaded and of transactions replayed so far.
    #[must_use]
    pub fn so_far(&self) -> (u64, u64) {
        (self.nodes.load(Relaxed), self.txns.load(Relaxed))
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, txns) = self.so_far();
        write!(
            f,
            "reading the data directory: {nodes} nodes and {txns} transactions so far"
        )
    }
}
