//! The client port, which serves ZooKeeper sessions and four-letter words.

mod admission;
mod connection;
mod connection_rate;
mod ending;
mod four_letter;
mod frames;
mod greeting;
mod in_process;
mod large;
mod listener;
mod places;
mod request_throttle;
mod shared_reads;
mod stats;
mod superuser;
mod znode;

pub(crate) use connection::OUTBOX_MAX_BYTES;
pub use connection::{Client, ClientMessage};
pub(crate) use ending::tell_closed;
pub(crate) use four_letter::{
    NOT_SERVING, by_path, conf_port, directory_sizes, environment, version,
};
pub use greeting::Speaks;
pub use in_process::{InProcessError, change_members};
pub use large::LongRequests;
pub use listener::{ClientPort, run};
pub use request_throttle::{RequestThrottle, Room};
pub use stats::{ConnPicture, ConnStats};
pub(crate) use superuser::{CallError, Superuser};
pub use znode::{Hidden, Znode, ZnodeError, read_znode};
