//! The lock around the core: one thread runs a turn, or many answer shared reads.
//!
//! A turn queues its replies and notifications before it unlocks, and a shared read queues its reply before it
//! unlocks. So each connection gets its frames in the order of the states that they show. Sockets are written to
//! outside of the lock.

use std::sync::PoisonError;

use crossbeam_utils::sync::{ShardedLock, ShardedLockWriteGuard};
use zk_core::{Mono, Peer};

use super::turn::Core;

/// The core, from the start of the driver to its end.
#[derive(Debug, Default)]
pub struct SharedCore(ShardedLock<Option<Core>>);

/// When the driver has to run its next turn.
#[derive(Debug, Default)]
pub(super) struct NextTurn {
    /// At once.
    pub(super) has_work: bool,
    /// When its timer has to end; `None`: it stays as it is.
    pub(super) alarm: Option<Mono>,
}

impl SharedCore {
    fn lock(&self) -> ShardedLockWriteGuard<'_, Option<Core>> {
        // A panic ends the process.
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, core: Core) {
        *self.lock() = Some(core);
    }

    pub(super) fn take(&self) -> Option<Core> {
        self.lock().take()
    }

    /// Runs a turn of the driver.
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

    /// Handles the reports of the disk on the calling thread, which saves waking another one. False: the driver has to
    /// be woken.
    pub(crate) fn handle_disk_reports(&self) -> bool {
        let Ok(mut locked) = self.0.try_write() else {
            return false;
        };
        // Expensive work would keep this thread from the disk.
        let Some(core) = locked.as_mut().filter(|core| !core.peer().has_work()) else {
            return false;
        };
        let touched = core.turn(Core::disk_reports);
        let is_in_time = core.alarm_is_in_time() && !core.peer().has_work();
        drop(locked);
        touched.flush();
        is_in_time
    }

    /// Looks at the core without waiting; `None` during a turn.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Peer) -> Option<T>) -> Option<T> {
        read(self.0.try_read().ok()?.as_ref()?.peer())
    }
}
