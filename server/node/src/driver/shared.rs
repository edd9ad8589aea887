//! The reader-writer lock around the core. Either one thread runs a turn (handles a batch of inputs) under the write
//! lock, or many threads answer client reads under the read lock.
//!
//! Both queue their replies and notifications before they unlock, so each connection gets its frames in the order of
//! the states that they show. Sockets are written to outside of the lock.

use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use zk_core::{Mono, Peer};

use super::turn::Core;
use crate::net::client_port::SharedPeer;

/// The reader-writer lock around the core. It holds `None` before the driver starts and after it stops.
#[derive(Debug, Default)]
pub struct SharedCore(RwLock<Option<Core>>);

/// Tells the driver when to run the next turn (the core's handling of one batch of inputs).
#[derive(Debug, Default)]
pub(super) struct NextTurn {
    /// Whether the core has deferred work, so that the driver must run the core again without waiting for input.
    pub(super) has_work: bool,
    /// The new deadline for the driver's timer; `None` leaves the timer unchanged.
    pub(super) alarm: Option<Mono>,
}

impl SharedCore {
    fn lock(&self) -> RwLockWriteGuard<'_, Option<Core>> {
        // Lock poisoning can be ignored, because a panic terminates the process.
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, core: Core) {
        *self.lock() = Some(core);
    }

    pub(super) fn take(&self) -> Option<Core> {
        self.lock().take()
    }

    /// Lets the core handle one batch of inputs under the write lock, then flushes the disk queue and the sockets after
    /// unlocking.
    pub(super) fn turn(&self, inputs: impl FnOnce(&mut Core)) -> NextTurn {
        let mut locked = self.lock();
        let Some(core) = locked.as_mut() else {
            return NextTurn::default();
        };
        let touched = core.turn(inputs);
        let next = NextTurn {
            has_work: core.has_work,
            alarm: core.set_alarm(),
        };
        drop(locked);
        touched.flush();
        next
    }

    /// Returns the callback with which the storage thread passes its completion reports directly to the core.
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
        // Leave the reports to the driver if the core has deferred work. Doing that work on the storage thread would
        // delay disk writes.
        let Some(core) = locked.as_mut().filter(|core| !core.has_work) else {
            return false;
        };
        let touched = core.turn(Core::disk_reports);
        let is_in_time = core.alarm_is_in_time() && !core.has_work;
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
