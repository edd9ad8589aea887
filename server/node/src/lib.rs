//! The Quorate server: the tokio-based IO shell around [`zk_core`] and [`zk_storage`].
//!
//! ```text
//!   client_port --+                         +-- disk (storage thread)
//!   election_port +--> driver: owns Peer <--+
//!   quorum_port --+      |
//!                        +--> router: outputs to sockets and disk;  context: status for admin, 4lw
//! ```
//! The core is behind one reader-writer lock. Each socket has a tokio task, and the disk has a dedicated thread. Every
//! queue between them is bounded, and none of them can block the core.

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
