//! Why a server does not start, and its exit code.

use thiserror::Error;

use crate::config::ConfigError;
use crate::disk;
use crate::lifecycle::shutdown::exit_code;
use crate::net::tls::StoreError;
use crate::observability::telemetry::TelemetryError;

/// Why a server does not start, or ended.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The configuration or the identity of the data directory.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The content of the data directory.
    #[error("{0}")]
    Storage(#[from] disk::OpenError),
    /// The client port.
    #[error("client port: {0}")]
    ClientPort(std::io::Error),
    /// The audit log, traces.
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
    /// Keys and certificates.
    #[error("TLS: {0}")]
    Tls(#[from] StoreError),
    /// The admin port of a server alone.
    #[error(
        "admin port: {0}; set admin.serverPort to use another port, or admin.enableServer=false to close \
             it"
    )]
    AdminPort(std::io::Error),
    /// The port of the metrics provider.
    #[error("metrics port: {0}; set metricsProvider.httpPort to use another port")]
    MetricsPort(std::io::Error),
    /// Threads or signals.
    #[error("{0}")]
    System(#[from] std::io::Error),
}

impl ServeError {
    /// Apache's exit code for it.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::Config(e) => e.exit_code(),
            Self::Storage(e) => e.exit_code(),
            Self::AdminPort(_) => exit_code::ADMIN,
            Self::ClientPort(_)
            | Self::Telemetry(_)
            | Self::MetricsPort(_)
            | Self::Tls(_)
            | Self::System(_) => exit_code::UNEXPECTED,
        }
    }
}
