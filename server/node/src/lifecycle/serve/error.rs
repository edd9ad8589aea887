//! Startup errors of the server, and their exit codes.

use quorate_admin::exit::ExitReason;
use quorate_observability::telemetry::TelemetryError;
use quorate_process::shutdown::exit_code;
use quorate_settings::ConfigError;
use quorate_tls::StoreError;
use thiserror::Error;
use zk_storage::StorageError;

use crate::disk;

/// An error that prevents the server from starting or restarting.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The configuration is invalid, or does not match the identity stored in the data directory.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A variable of another image asks for a setting that the configuration lacks.
    #[error(transparent)]
    Variable(#[from] quorate_drop_in::ContainerError),
    /// The data directory cannot be locked or recovered.
    #[error("{0}")]
    Storage(#[from] disk::OpenError),
    /// Apache ZooKeeper runs with the same configuration file, in the process with this id.
    #[error("ZooKeeper is still running with this configuration, as process {0}; stop it first")]
    ZooKeeperRuns(u32),
    /// A client port cannot be bound.
    #[error("client port: {0}")]
    ClientPort(std::io::Error),
    /// The audit log or the trace exporter cannot be started.
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
    /// TLS keys or certificates cannot be loaded.
    #[error("TLS: {0}")]
    Tls(#[from] StoreError),
    /// A standalone server cannot bind its admin port. An ensemble member continues without the port instead.
    #[error(
        "admin port: {0}; set admin.serverPort to use another port, or admin.enableServer=false to close \
             it"
    )]
    AdminPort(std::io::Error),
    /// The metrics provider's port cannot be bound.
    #[error("metrics port: {0}; set metricsProvider.httpPort to use another port")]
    MetricsPort(std::io::Error),
    /// An OS operation failed, such as spawning a thread or installing a signal handler.
    #[error("{0}")]
    System(#[from] std::io::Error),
}

impl ServeError {
    /// Returns the cause for the operator, if the operator has advice for it.
    #[must_use]
    pub fn exit_reason(&self) -> Option<ExitReason> {
        let Self::Storage(disk::OpenError::Storage(StorageError::Identity {
            what: "ensemble",
            found,
            ..
        })) = self
        else {
            return None;
        };
        let ensemble_id = found.clone();
        Some(ExitReason::ForeignEnsemble { ensemble_id })
    }

    /// Returns the exit code that Apache ZooKeeper uses for this kind of error.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::Config(e) => e.exit_code(),
            Self::Variable(_) => exit_code::INVALID_INVOCATION,
            Self::Storage(e) => e.exit_code(),
            Self::ZooKeeperRuns(_) => exit_code::DATA_DIR,
            Self::AdminPort(_) => exit_code::ADMIN,
            Self::ClientPort(_)
            | Self::Telemetry(_)
            | Self::MetricsPort(_)
            | Self::Tls(_)
            | Self::System(_) => exit_code::UNEXPECTED,
        }
    }
}
