//! The client's error type, and Apache's messages for error codes.

use std::path::PathBuf;

use thiserror::Error;
use zk_wire::DecodeError;
use zk_wire::client::ErrorCode;

/// Codes from `KeeperException.Code` for connection loss and timeouts.
pub mod code {
    /// The connection was lost before the reply arrived, so the outcome of a write is unknown.
    pub const CONNECTION_LOSS: i32 = -4;
    /// The operation timed out.
    pub const OPERATION_TIMEOUT: i32 = -7;
}

/// Error returned by client operations.
#[derive(Debug, Error)]
pub enum ClientError {
    /// An error code from the server, or one of the [`code`] constants.
    #[error("{}", keeper_message(*.0, None))]
    Code(i32),
    /// The path failed client-side validation and was not sent.
    #[error("{0}")]
    Path(String),
    /// The session has ended: it was closed, it expired, or authentication failed.
    #[error("Not connected")]
    Closed,
    /// The server's reply could not be decoded.
    #[error("cannot read the reply of the server: {0}")]
    Reply(#[from] DecodeError),
    /// The connect string is invalid.
    #[error("{text:?} is not a list of servers: {reason}; write for example 127.0.0.1:2181")]
    Address {
        /// The invalid connect string.
        text: String,
        /// Description of the syntax error.
        reason: String,
    },
    /// A TLS certificate or key file is unusable.
    #[error("{}: {reason}", file.display())]
    Tls {
        /// Path of the certificate or key file.
        file: PathBuf,
        /// Reason why the file is unusable.
        reason: String,
    },
}

impl ClientError {
    /// Returns the ZooKeeper error code, if this error has one.
    #[must_use]
    pub fn code(&self) -> Option<i32> {
        match self {
            Self::Code(code) => Some(*code),
            Self::Path(_)
            | Self::Closed
            | Self::Reply(_)
            | Self::Address { .. }
            | Self::Tls { .. } => None,
        }
    }

    /// Whether this error carries the given ZooKeeper error code.
    #[must_use]
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code.to_wire())
    }
}

/// Formats an error code exactly like the message of Apache's `KeeperException`.
#[must_use]
pub fn keeper_message(code: i32, path: Option<&str>) -> String {
    let name = match code {
        0 => "ok",
        -1 => "SystemError",
        -2 => "RuntimeInconsistency",
        -3 => "DataInconsistency",
        code::CONNECTION_LOSS => "ConnectionLoss",
        -5 => "MarshallingError",
        -6 => "Unimplemented",
        code::OPERATION_TIMEOUT => "OperationTimeout",
        -8 => "BadArguments",
        -13 => "NewConfigNoQuorum",
        -14 => "ReconfigInProgress",
        -100 => "APIError",
        -101 => "NoNode",
        -102 => "NoAuth",
        -103 => "BadVersion",
        -108 => "NoChildrenForEphemerals",
        -110 => "NodeExists",
        -111 => "Directory not empty",
        -112 => "Session expired",
        -113 => "Invalid callback",
        -114 => "InvalidACL",
        -115 => "AuthFailed",
        -118 => "Session moved",
        -119 => "Not a read-only call",
        -120 => "Ephemeral node on local session",
        -121 => "No such watcher",
        -122 => "Unknown error REQUESTTIMEOUT",
        -123 => "Reconfig is disabled",
        -124 => "Session closed because client failed to authenticate",
        -125 => "Quota has exceeded",
        -127 => "Op throttled due to high load",
        _ => return format!("Unknown error {code}"),
    };
    match path {
        Some(path) => format!("KeeperErrorCode = {name} for {path}"),
        None => format!("KeeperErrorCode = {name}"),
    }
}
