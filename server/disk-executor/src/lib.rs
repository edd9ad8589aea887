//! Connects the core to the storage, on any [`zk_storage::Fs`]. The server and the simulator both run this code.
//!
//! [`recover`] turns a data directory into the core's initial state, and decides whether the server may vote with it.
//! [`Executor`] carries out the core's disk operations in the order that Zab requires. The caller adds threads or
//! simulated time, and has three duties:
//!
//! - After each input, it passes [`zk_core::Peer::committed`] to [`zk_storage::CommitPoint::set`].
//! - Every [`MARK_INTERVAL`], and at a clean stop, it calls [`zk_storage::MarkFile::sync`].
//! - Every [`SPACE_INTERVAL`], it calls [`Executor::poll_space`].

mod executor;
mod startup;

use std::time::Duration;

pub use executor::{Executor, Host};
pub use startup::{RecoveryPolicy, has_other_voters, recover};

/// Interval at which the mark is made durable. After a power loss, the mark lags the log by at most this time.
pub const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which the volumes are measured, to notice the changes that others make.
pub const SPACE_INTERVAL: Duration = Duration::from_secs(1);
