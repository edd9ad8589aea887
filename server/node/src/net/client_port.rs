//! The client port, which serves ZooKeeper sessions and four-letter words.

mod admission;
mod client;
mod close_reason;
mod connection;
mod connection_counts;
mod connection_rate;
mod first_frame;
mod four_letter;
mod frames;
mod handshake;
mod in_process;
mod limits;
mod listener;
mod negotiation;
mod reply_writer;
mod shared_reads;
mod state;
mod stats;
mod superuser;
mod table;
mod znode;

pub use client::{Client, ClientMessage};
pub(crate) use close_reason::log_closed;
pub use four_letter::{FOUR_LETTER_WORDS, FourLetterWordInfo};
pub(crate) use four_letter::{
    NOT_SERVING, by_path, conf_port, directory_sizes, environment, version,
};
pub(crate) use in_process::superuser_identities;
pub use in_process::{InProcessError, change_members};
pub(crate) use limits::{flow_limits, keeper_request_len_max};
pub use listener::run;
pub use negotiation::ListenerMode;
pub use state::{ClientPort, SharedPeer};
pub use stats::{ConnStats, ConnStatsSnapshot};
pub(crate) use superuser::{CallError, Superuser};
pub use table::ClientTable;
pub use znode::{OmitReason, Znode, ZnodeError, read_znode};
