//! Scenarios over the whole crate: a server that writes its files, a store, and bad days.

mod failing;
mod fake;
mod restoring;
mod store_errors;

use std::sync::Arc;

use jiff::Timestamp;
use object_store::memory::InMemory;
use object_store::path::Path;

use crate::Store;

/// A moment, in seconds since 1970.
pub(crate) fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap()
}

/// An empty folder.
pub(crate) fn in_memory() -> Store {
    Store::over("memory:///b", Arc::new(InMemory::new()), Path::from("b"))
}
