//! The client port, which serves ZooKeeper sessions and four-letter words.

mod admission;
mod close_reason;
mod connection;
mod connection_counts;
mod connection_rate;
mod four_letter;
mod frames;
mod in_process;
mod large;
mod listener;
mod negotiation;
mod request_throttle;
mod shared_reads;
mod stats;
mod superuser;
mod znode;

pub(crate) use close_reason::log_closed;
pub(crate) use connection::OUTBOX_MAX_BYTES;
pub use connection::{Client, ClientMessage};
pub(crate) use four_letter::{
    NOT_SERVING, by_path, conf_port, directory_sizes, environment, version,
};
pub use in_process::{InProcessError, change_members};
pub use large::RequestMemoryBudget;
pub use listener::{ClientPort, run};
pub use negotiation::ListenerMode;
pub use request_throttle::{OutstandingLimits, RequestThrottle};
pub use stats::{ConnStats, ConnStatsSnapshot};
pub(crate) use superuser::{CallError, Superuser};
pub use znode::{OmitReason, Znode, ZnodeError, read_znode};
