//! Lets concurrent reads register watches.
//!
//! Reads run in parallel under the shared side of the core's lock, and watches fire only under its exclusive side. No
//! change can therefore fall between a read and the registration of its watch. The table's contents do not depend on
//! the order of concurrent registrations, except when they reach the memory limit.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::table::WatchTable;

/// The watch table behind a mutex. Poisoning is ignored, because a panic ends the process.
#[derive(Debug, Default)]
pub(crate) struct SharedWatchTable(Mutex<WatchTable>);

impl SharedWatchTable {
    pub(crate) fn lock(&self) -> MutexGuard<'_, WatchTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Borrows the table without locking it.
    pub(crate) fn get_mut(&mut self) -> &mut WatchTable {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}
