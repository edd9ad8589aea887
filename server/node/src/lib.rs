//! The Quorate server: the tokio shell around [`zk_core`] and [`zk_storage`].
//!
//! ```text
//!   client_port --+                         +-- disk (storage thread)
//!   election_port +--> driver: owns Peer <--+
//!   quorum_port --+      |
//!                        +--> router: outputs to sockets and disk;  context: status for admin, 4lw
//! ```
//! One thread owns the core; sockets are tasks; the disk is a thread. Every queue between them has a
//! limit, and none of them can make the core wait.

pub mod admin;
pub mod backup;
pub mod clock;
pub mod config;
pub mod container;
pub mod context;
pub mod disk;
pub mod driver;
pub mod inspect;
pub mod lifecycle;
pub mod migration;
pub mod net;
pub mod observability;
mod restore;
pub mod status;

pub(crate) use zk_wire::text_file;
