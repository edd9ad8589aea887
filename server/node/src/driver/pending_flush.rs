//! Collects the disk queue and the send queues that received data while the core handled a batch of inputs. Flushing
//! them takes system calls, so it is deferred until the core is unlocked.

use std::sync::Arc;

use crate::disk::DiskQueue;
use crate::net::client_port::Client;
use crate::net::outbox::Outbox;

/// Maximum number of sockets that the thread that ran the core writes to directly. The remaining sockets are written by
/// other tasks, in parallel on all threads.
const INLINE_WRITES_MAX: usize = 4;

/// Number of client sockets that one task writes to. Waking each socket's own task costs a third as much as its write.
const WRITES_PER_TASK: usize = 32;

/// The queues that received data while the core handled a batch of inputs, and must be flushed. Each is listed once.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct PendingFlush {
    pub(super) disk: Option<Arc<DiskQueue>>,
    pub(super) links: Vec<Arc<Outbox>>,
    pub(super) clients: Vec<Arc<Client>>,
}

impl PendingFlush {
    /// Flushes the queues in order of urgency: first the peer links, because a commit waits longest for a follower's
    /// disk, then this server's disk, and then the clients.
    pub(super) fn flush(self) {
        for (index, outbox) in self.links.iter().enumerate() {
            if index < INLINE_WRITES_MAX {
                outbox.flush_inline();
            } else {
                outbox.flush();
            }
        }
        if let Some(disk) = self.disk {
            disk.wake_worker();
        }
        let mut clients = self.clients.into_iter();
        let inline = INLINE_WRITES_MAX.saturating_sub(self.links.len());
        write_to(clients.by_ref().take(inline));
        while clients.len() > 0 {
            let share: Vec<_> = clients.by_ref().take(WRITES_PER_TASK).collect();
            tokio::spawn(async move { write_to(share.into_iter()) });
        }
    }
}

fn write_to(clients: impl Iterator<Item = Arc<Client>>) {
    clients.for_each(|client| client.outbox.flush_inline());
}
