//! Configuration errors. Each message gives the location of the problem and a remedy.

use std::path::{Path, PathBuf};

use thiserror::Error;

/// A configuration problem that prevents the server from starting.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// A file cannot be read or written.
    #[error("{}: {op}: {source}; check the path, its permissions and the disk", path.display())]
    Io {
        /// Path of the file or directory.
        path: PathBuf,
        /// The operation that failed, such as `read`.
        op: &'static str,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A line of a configuration file has an invalid value.
    #[error("{}:{line}: {key}={value}: {reason}", path.display())]
    BadValue {
        /// The configuration file that contains the invalid value.
        path: PathBuf,
        /// The 1-based line number.
        line: usize,
        /// The key as spelled in the file.
        key: String,
        /// The value as written in the file, with secrets redacted.
        value: String,
        /// The problem and how to fix it.
        reason: String,
    },
    /// A `-D` system property has an invalid value.
    #[error("{variable}: -D{name}={value}: {reason}")]
    BadFlag {
        /// The environment variable or script that defines the system property.
        variable: &'static str,
        /// The property name as written after `-D`.
        name: String,
        /// The property value, with secrets redacted.
        value: String,
        /// The problem and how to fix it.
        reason: String,
    },
    /// A line of a JAAS file or a script is invalid, or a line of any file has invalid bytes.
    #[error("{}:{line}: {reason}", path.display())]
    BadLine {
        /// The path of the file.
        path: PathBuf,
        /// The 1-based line number.
        line: usize,
        /// The problem and how to fix it.
        reason: String,
    },
    /// A required key is not set.
    #[error("{}: {key} is not set; {remedy}", path.display())]
    MissingKey {
        /// The configuration file that lacks the key.
        path: PathBuf,
        /// The name of the missing key.
        key: &'static str,
        /// Advice on how to set the key.
        remedy: &'static str,
    },
    /// Settings contradict each other.
    #[error("{}: {reason}", path.display())]
    Contradiction {
        /// The file that contains the conflicting settings.
        path: PathBuf,
        /// The conflict and how to resolve it.
        reason: String,
    },
    /// The file named by `dynamicConfigFile` is unreadable or invalid.
    #[error("{source}; copy {} from another member, where it is the same", path.display())]
    DynamicConfig {
        /// The path of the dynamic configuration file.
        path: PathBuf,
        /// The error from reading or parsing the dynamic configuration file.
        source: Box<ConfigError>,
    },
    /// The file named by `quorate.members.file` is invalid.
    #[error("{}: {reason}; remove this file to use the server lines of zoo.cfg", path.display())]
    MembersFile {
        /// The path of the members file.
        path: PathBuf,
        /// The reason why the members file was rejected.
        reason: String,
    },
    /// The value of `--pod-host` is neither a host name nor an IP address.
    #[error(
        "--pod-host {host:?} is neither a host name nor an address; give the DNS name of this pod"
    )]
    PodHost {
        /// The rejected value, truncated to the maximum length of a host name.
        host: String,
    },
    /// The `myid` file is missing, malformed or belongs to another server, or the pod name yields no valid id.
    #[error("{}: {reason}", path.display())]
    MyId {
        /// The path of the `myid` file.
        path: PathBuf,
        /// The problem and how to fix it.
        reason: String,
    },
    /// No `server.N` line matches this server's id.
    #[error("{}: there is no server.{sid} line for the id in {}; {remedy}", path.display(), myid.display())]
    NotAMember {
        /// The file that contains the `server.N` lines.
        path: PathBuf,
        /// This server's id.
        sid: i64,
        /// The path of the `myid` file.
        myid: PathBuf,
        /// Advice on how to fix the configuration.
        remedy: &'static str,
    },
}

impl ConfigError {
    pub(super) fn line(path: &Path, line: usize, reason: impl std::fmt::Display) -> Self {
        Self::BadLine {
            path: path.to_owned(),
            line,
            reason: reason.to_string(),
        }
    }

    /// Returns a function that wraps the I/O error of the operation `op` on `path`.
    pub fn io(path: &Path, op: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, op, source }
    }

    /// Returns the process exit code that Apache ZooKeeper uses for this kind of error.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::NotAMember { .. } => 1,
            Self::DynamicConfig { source, .. } => source.exit_code(),
            Self::Io { .. }
            | Self::BadValue { .. }
            | Self::BadFlag { .. }
            | Self::BadLine { .. }
            | Self::MissingKey { .. }
            | Self::Contradiction { .. }
            | Self::MembersFile { .. }
            | Self::PodHost { .. }
            | Self::MyId { .. } => 2,
        }
    }
}
