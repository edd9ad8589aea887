//! The types and the client of the admin API, shared by the server, the operator and the kubectl plugin. Has no
//! Kubernetes dependency. `balance` and `tenant` also hold the pure planners behind their routes.
//!
//! Clients also talk to the servers of the previous and the next release, so they accept unknown fields, roles and history
//! states in a response.

mod backup;
pub mod balance;
pub mod capacity;
pub mod client;
pub mod commands;
pub mod exit;
pub mod four_letter;
pub mod http;
#[cfg(feature = "remote")]
pub mod remote;
pub mod session_protection;
pub mod site;
pub mod status;
pub mod tenant;
pub mod token;
mod values;

pub use backup::{BACKUP_PATH, BACKUP_PORT, BackupGap, BackupPage};
pub use values::{History, Role};
pub use zk_wire::Zxid;

/// HTTP port on which every server serves probes, metrics and status.
pub const ADMIN_PORT: u16 = 8080;
