//! Watches: their registration, and the events that changes to the tree trigger.
//!
//! A watch belongs to one connection, exists only on that connection's server, and is never replicated. The watcher's
//! READ permission is checked each time that a watch fires. addWatch and setWatches register watches without an ACL
//! check.

mod catch_up;
mod fire;
mod modes;
mod shared;
mod table;

pub(crate) use catch_up::catch_up;
pub(crate) use fire::fire;
pub(crate) use modes::{Mode, Registry, WatcherType};
pub(crate) use shared::SharedWatchTable;
