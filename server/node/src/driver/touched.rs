//! The disk and the connections that got something in a turn. Telling them takes system calls, so it waits until the
//! core is unlocked.

use std::sync::Arc;

use crate::disk::DiskQueue;
use crate::net::client_port::Client;
use crate::net::outbox::Outbox;

/// Sockets that the thread of a turn writes to itself. The tasks of the others do it, on all threads.
const WRITTEN_HERE_MAX: usize = 4;

/// Their queues, each once.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct Touched {
    pub(super) disk: Option<Arc<DiskQueue>>,
    pub(super) links: Vec<Arc<Outbox>>,
    pub(super) clients: Vec<Arc<Client>>,
}

impl Touched {
    /// Sends what is queued. The disk comes first, because it takes longest; then the links, which a commit waits for.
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
