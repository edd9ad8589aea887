//! Collects the disk queue and the connections that received data during a turn. Flushing them takes system calls, so
//! it is deferred until the core is unlocked.

use std::sync::Arc;

use crate::disk::DiskQueue;
use crate::net::client_port::Client;
use crate::net::outbox::Outbox;

/// Maximum number of sockets that the turn's thread writes to directly. The remaining sockets are written by their own
/// tasks, in parallel on all threads.
const WRITTEN_HERE_MAX: usize = 4;

/// The queues that received data during a turn and must be flushed, without duplicates.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct Touched {
    pub(super) disk: Option<Arc<DiskQueue>>,
    pub(super) links: Vec<Arc<Outbox>>,
    pub(super) clients: Vec<Arc<Client>>,
}

impl Touched {
    /// Flushes the queues in order of urgency: first the disk, which is slowest, then the peer links, on which commits
    /// depend, and then the clients.
    pub(super) fn flush(self) {
        if let Some(disk) = self.disk {
            disk.flush();
        }
        let links = self.links.iter().map(Arc::as_ref);
        let all = links.chain(self.clients.iter().map(|client| &client.outbox));
        for (place, outbox) in all.enumerate() {
            if place < WRITTEN_HERE_MAX {
                outbox.write_here();
            } else {
                outbox.flush();
            }
        }
    }
}
