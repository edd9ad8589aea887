//! Admin API types and constants shared by the server, the operator and the kubectl plugin. Has no Kubernetes
//! dependency.

mod backup;
pub mod capacity;
pub mod http;
pub mod site;
pub mod status;

pub use backup::{BACKUP_PORT, BackupPage};

/// HTTP port on which every server serves probes, metrics and status.
pub const ADMIN_PORT: u16 = 8080;
