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

/// Config keys that a server reloads without a restart, minus the `zookeeper.` prefix. Keep this list in sync with
/// docs/configuration.md.
pub const RUNTIME_KEYS: [&str; 12] = [
    "4lw.commands.whitelist",
    "DigestAuthenticationProvider.superDigest",
    "clientTcpKeepAlive",
    "fsync.warningthresholdms",
    "maxClientCnxns",
    "maxCnxns",
    "nio.sessionlessCnxnTimeout",
    "quorate.log.level",
    "quorate.operatorDigest",
    "quorate.site.seeds",
    "quorate.zone",
    "quorate.zone.N",
];
