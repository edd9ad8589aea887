//! The lock around the core: one thread runs a turn, or many answer shared reads.
//!
//! A turn queues its replies and notifications before it unlocks, and a shared read queues its reply before it
//! unlocks. So each connection gets its frames in the order of the states that they show. Sockets are written to
//! outside of the lock.

use std::sync::{Arc, PoisonError};

use crossbeam_utils::sync::{ShardedLock, ShardedLockWriteGuard};
use zk_core::{Mono, Peer};

use super::turn::Core;
use crate::net::client_port::SharedPeer;

/// The reader-writer lock around the core. It holds `None` before the driver starts and after it stops.
#[derive(Debug, Default)]
pub struct SharedCore(ShardedLock<Option<Core>>);

/// The result of a turn that determines when the driver runs the next turn.
#[derive(Debug, Default)]
pub(super) struct NextTurn {
    /// Whether the core has deferred work, so that the next turn must run immediately.
    pub(super) has_work: bool,
    /// The new deadline for the driver's timer; `None` leaves the timer unchanged.
    pub(super) alarm: Option<Mono>,
}

impl SharedCore {
    fn lock(&self) -> ShardedLockWriteGuard<'_, Option<Core>> {
        // Lock poisoning can be ignored, because a panic terminates the process.
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, core: Core) {
        *self.lock() = Some(core);
    }

    pub(super) fn take(&self) -> Option<Core> {
        self.lock().take()
    }

    /// Runs one turn of the core under the write lock, then flushes the disk queue and the sockets after unlocking.
    pub(super) fn turn(&self, inputs: impl FnOnce(&mut Core)) -> NextTurn {
        let mut locked = self.lock();
        let Some(core) = locked.as_mut() else {
            return NextTurn::default();
        };
        let touched = core.turn(inputs);
        let next = NextTurn {
            has_work: core.peer().has_work(),
            alarm: core.set_alarm(),
        };
        drop(locked);
        touched.flush();
        next
    }

    /// Returns the callback with which the storage thread runs a turn for its own reports.
    pub(crate) fn disk_report_handler(self: &Arc<Self>) -> impl Fn() -> bool + Send + use<> {
        let core = self.clone();
        move || core.handle_disk_reports()
    }

    /// Handles the disk's reports on the calling thread, which avoids a thread wakeup. Returns false if the driver must
    /// still be woken: the core is locked or has more work, or its timer must be reset.
    fn handle_disk_reports(&self) -> bool {
        let Ok(mut locked) = self.0.try_write() else {
            return false;
        };
        // Leave the turn to the driver if the core has deferred work, which would keep the storage thread from writing.
        let Some(core) = locked.as_mut().filter(|core| !core.peer().has_work()) else {
            return false;
        };
        let touched = core.turn(Core::disk_reports);
        let is_in_time = core.alarm_is_in_time() && !core.peer().has_work();
        drop(locked);
        touched.flush();
        is_in_time
    }
}

impl SharedPeer for SharedCore {
    fn try_read(&self, read: &mut dyn FnMut(&Peer) -> Option<()>) -> Option<()> {
        read(self.0.try_read().ok()?.as_ref()?.peer())
    }
}
