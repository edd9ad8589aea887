//! The Quorate server: the tokio-based IO shell around [`zk_core`] and [`zk_storage`].
//!
//! ```text
//!   client_port --+                         +-- disk (storage thread)
//!   election_port +--> driver: owns Peer <--+
//!   quorum_port --+      |
//!                        +--> router: outputs to sockets and disk;  core_handle: status for admin, 4lw
//! ```
//! The core is behind one reader-writer lock. Each socket has a tokio task, and the disk has a dedicated thread. Every
//! queue between them is bounded, and none of them can block the core.
//!
//! The modules form layers. A module uses only those that are listed before it:
//!
//! 1. `context`: the settings, bundled with the metrics, logs and traces.
//! 2. `disk`, `core_handle`: the storage thread, and the handle through which other tasks reach the core.
//! 3. `net`: the client, election and quorum ports.
//! 4. `migration`, `restore`, `shedding`, `site`, `accept_loss`: operations that a person starts, and the contact with
//!    other sites.
//! 5. `driver`, `admin`: the task that runs the core, and the HTTP port.
//! 6. `lifecycle`: start-up, reloads and shutdown.

pub mod accept_loss;
pub mod admin;
pub mod context;
pub mod core_handle;
pub mod disk;
pub mod driver;
pub mod lifecycle;
pub mod migration;
pub mod net;
mod restore;
mod shedding;
pub mod site;
