//! Collects the disk queue and the send queues that received data while the core handled a batch of inputs. Flushing
//! them takes system calls, so it is deferred until the core is unlocked.

use std::sync::Arc;

use crate::disk::DiskQueue;
use crate::net::client_port::Client;
use crate::net::outbox::Outbox;

/// Maximum number of sockets that the thread that ran the core writes to directly. The remaining sockets are written by
/// their own tasks, in parallel on all threads.
const INLINE_WRITES_MAX: usize = 4;

/// The queues that received data while the core handled a batch of inputs, and must be flushed. Each is listed once.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct PendingFlush {
    pub(super) disk: Option<Arc<DiskQueue>>,
    pub(super) links: Vec<Arc<Outbox>>,
    pub(super) clients: Vec<Arc<Client>>,
}

impl PendingFlush {
    /// Flushes the queues in order of urgency: first the disk, which is slowest, then the peer links, on which commits
    /// depend, and then the clients.
    pub(super) fn flush(self) {
        if let Some(disk) = self.disk {
            disk.wake_worker();
        }
        let links = self.links.iter().map(Arc::as_ref);
        let all = links.chain(self.clients.iter().map(|client| &client.outbox));
        for (index, outbox) in all.enumerate() {
            if index < INLINE_WRITES_MAX {
                outbox.flush_inline();
            } else {
                outbox.flush();
            }
        }
    }
}
