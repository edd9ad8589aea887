//! Command errors, with the same messages as zkCli (`org.apache.zookeeper.cli.CliWrapperException`).

use serde_json::{Value, json};

use zk_client::{ClientError, keeper_message};

/// Exit code of a failed command.
const FAILED: u8 = 1;

/// Exit code for an unknown command, as in Unix shells.
const NOT_FOUND: u8 = 127;

/// The error of a failed command: its message, the ZooKeeper error code if any, and the process exit code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    message: String,
    code: Option<i32>,
    exit_code: u8,
}

impl Failure {
    /// Creates a failure without a ZooKeeper error code, such as a usage error.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: None,
            exit_code: FAILED,
        }
    }

    /// Creates the failure for an unknown command, with exit code 127.
    #[must_use]
    pub fn not_found(name: &str) -> Self {
        Self {
            exit_code: NOT_FOUND,
            ..Self::new(format!("Command not found: {name}"))
        }
    }

    /// Returns the exit code that the process uses if this failure was its last command's result.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        self.exit_code
    }

    /// Creates a failure with an empty message, for an error that the command has already printed.
    pub fn already_reported() -> Self {
        Self::new("")
    }

    /// Converts a server or connection error to a failure with zkCli's message. `path` is the znode of the request.
    #[must_use]
    pub fn from_client_error(error: &ClientError, path: Option<&str>) -> Self {
        let Some(code) = error.code() else {
            return Self::new(error.to_string());
        };
        let at = path.unwrap_or("null");
        let message = match code {
            -101 => format!("Node does not exist: {at}"),
            -108 => format!("Ephemerals cannot have children: {at}"),
            -110 => format!("Node already exists: {at}"),
            -111 => format!("Node not empty: {at}"),
            -119 => format!("Not a read-only call: {at}"),
            -114 => format!("Acl is not valid : {at}"),
            -102 => format!("Insufficient permission : {at}"),
            -8 => format!("Arguments are not valid : {at}"),
            -103 => format!("version No is not valid : {at}"),
            -14 => "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                    (yet)"
                .to_owned(),
            -13 => "No quorum of new config is connected and up-to-date with the leader of last \
                    commmitted config - try invoking reconfiguration after new servers are \
                    connected and synced"
                .to_owned(),
            -125 => format!("Quota has exceeded : {at}"),
            code => keeper_message(code, path),
        };
        Self {
            message,
            code: Some(code),
            exit_code: FAILED,
        }
    }

    /// Returns the ZooKeeper error code, if the failure has one.
    #[must_use]
    pub fn code(&self) -> Option<i32> {
        self.code
    }

    /// Returns the human-readable message; empty if the error was already printed.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the failure as a JSON object with `message` and `code`, which is the ZooKeeper error code or null.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({"code": self.code, "message": self.message})
    }
}

/// Extension trait that converts a client error to a [`Failure`] that names the znode path.
pub trait AtPath<T> {
    /// Maps the error of a request on `path` to a [`Failure`].
    ///
    /// # Errors
    /// Fails if `self` is an error, with zkCli's message for it.
    fn at(self, path: &str) -> Result<T, Failure>;
}

impl<T> AtPath<T> for Result<T, ClientError> {
    fn at(self, path: &str) -> Result<T, Failure> {
        self.map_err(|e| Failure::from_client_error(&e, Some(path)))
    }
}
