//! What servers, the operator and the plugin agree on, without Kubernetes.

mod backup;
pub mod http;
pub mod status;

pub use backup::{BACKUP_PORT, BackupPage};

/// Admin port of every server: probes, metrics and status.
pub const ADMIN_PORT: u16 = 8080;

/// The settings that servers take while they run, without `zookeeper.`; docs/configuration.md lists the same.
pub const RUNTIME_KEYS: [&str; 11] = [
    "4lw.commands.whitelist",
    "DigestAuthenticationProvider.superDigest",
    "clientTcpKeepAlive",
    "fsync.warningthresholdms",
    "maxClientCnxns",
    "maxCnxns",
    "nio.sessionlessCnxnTimeout",
    "quorate.log.level",
    "quorate.operatorDigest",
    "quorate.zone",
    "quorate.zone.N",
];
