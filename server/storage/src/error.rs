//! Errors of storage operations.

use std::io;
use std::path::{Path, PathBuf};

use zk_wire::Zxid;

/// The reason why an operation on the data directory failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A system call failed. After a failed write, the [`crate::Storage`] must not be used again.
    #[error("cannot {op} {}: {source}; {}", path.display(), remedy(source))]
    Io {
        /// The file or directory that the operation failed on.
        path: PathBuf,
        /// The failed operation, as a verb such as "write" or "sync".
        op: &'static str,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A file is corrupt or incomplete. Nothing on disk was changed.
    #[error("{} is damaged at offset {offset}: {reason}", file.display())]
    Corrupt {
        /// The corrupt file.
        file: PathBuf,
        /// The byte offset of the corruption in the file.
        offset: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// A required file or directory is missing. Nothing on disk was changed.
    #[error("{} is missing: {reason}", path.display())]
    Missing {
        /// The missing file or directory.
        path: PathBuf,
        /// An explanation of why the missing path is required, or how to fix the problem.
        reason: String,
    },
    /// The history ends before the mark. Nothing on disk was changed.
    #[error(
        "transactions are missing in {}: they end with {last}, but were on disk up to {durable}{}",
        dir.display(),
        shortfall(*last, *durable)
    )]
    Incomplete {
        /// The directory of the log.
        dir: PathBuf,
        /// The last zxid that can be recovered.
        last: Zxid,
        /// The last zxid that was durable.
        durable: Zxid,
    },
    /// The recovered tree contradicts the digests in the log. Nothing on disk was changed.
    #[error("transactions are missing or wrong in {}: {reason}", dir.display())]
    Inconsistent {
        /// The directory of the log.
        dir: PathBuf,
        /// A description of the contradiction.
        reason: String,
    },
    /// A log file is in `dataDir`, or a snapshot is in `dataLogDir`. Nothing on disk was changed.
    #[error(
        "{} is in the wrong directory: {reason}", file.display()
    )]
    Misplaced {
        /// The misplaced file.
        file: PathBuf,
        /// A remedy that names the correct directory.
        reason: String,
    },
    /// The directory belongs to another ensemble or server. Nothing was changed.
    #[error(
        "{} says that this directory belongs to {what} {found}, but the configuration says {configured}; \
         correct the configuration, or give this server its own directory",
        file.display()
    )]
    Identity {
        /// The path of the `quorate.identity` file.
        file: PathBuf,
        /// The id that differs: `ensemble` or `server`.
        what: &'static str,
        /// The id in the identity file.
        found: String,
        /// The id in the configuration.
        configured: String,
    },
    /// Another process holds the lock on the directory. No data was changed.
    #[error("{} is in use by another process", path.display())]
    Locked {
        /// The locked directory.
        path: PathBuf,
    },
    /// An epoch file is unparsable, or inconsistent with the other epoch file or the log. Nothing on disk was changed.
    #[error("{}: {reason}", file.display())]
    Epochs {
        /// The invalid epoch file.
        file: PathBuf,
        /// A description of what is wrong with the epoch.
        reason: String,
    },
    /// The directory is marked as having diverged from the data of a quorum. Nothing on disk was changed.
    #[error(
        "the data in this directory differs from that of a quorum, as {} says; to start with this data all \
         the same, remove that file",
        file.display()
    )]
    Outvoted {
        /// The path of the marker file `quorate.outvoted`.
        file: PathBuf,
    },
    /// The storage settings are invalid, or a transaction's size is outside the limits of the log.
    #[error("storage settings: {0}")]
    Config(String),
    /// The appended transaction does not directly follow the last one in the log.
    #[error("{zxid} cannot be logged after {last}")]
    OutOfOrder {
        /// The zxid of the rejected transaction.
        zxid: Zxid,
        /// The last zxid in the log.
        last: Zxid,
    },
    /// The operation requires a successful [`crate::Storage::recover`] first.
    #[error("the directory was not recovered yet")]
    NotRecovered,
    /// An earlier write or fsync failed, so the contents of the disk are unknown until the process restarts and
    /// recovers.
    #[error("an earlier write failed; the process must restart")]
    Poisoned,
}

/// Whether the volume or a quota is exhausted.
pub(crate) fn is_no_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns advice for the administrator on how to fix an I/O error.
fn remedy(error: &io::Error) -> &'static str {
    let is = |kinds: [io::ErrorKind; 2]| kinds.contains(&error.kind());
    if is_no_space(error) {
        "free some disk space, at least 1 MiB, and start again"
    } else if is([
        io::ErrorKind::PermissionDenied,
        io::ErrorKind::ReadOnlyFilesystem,
    ]) {
        "make the directory writable for this account, for example by adding it to the directory's group"
    } else if is([io::ErrorKind::NotFound, io::ErrorKind::NotADirectory]) {
        "check the path, and that its volume is mounted"
    } else if error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()) {
        // Some kernels fail reads of blocks whose write failed until the volume is remounted, even if the disk works
        // again.
        "check the disk, then start again; if the error stays, unmount and mount the volume"
    } else {
        "check the disk, then start again"
    }
}

/// Describes how many transactions lie between `last` and `durable`, if their zxids show that.
fn shortfall(last: Zxid, durable: Zxid) -> String {
    match last.epoch() == durable.epoch() {
        true => format!(" ({} more)", durable.counter() - last.counter()),
        false => String::new(),
    }
}

impl StorageError {
    /// Whether the stored data is corrupt, missing or diverged, as opposed to an I/O or configuration error. A snapshot
    /// from the leader can repair such damage; see [`crate::Storage::continue_without_data`].
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Corrupt { .. }
                | Self::Missing { .. }
                | Self::Incomplete { .. }
                | Self::Inconsistent { .. }
                | Self::Epochs { .. }
                | Self::Outvoted { .. }
        )
    }

    pub(crate) fn is_no_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_no_space(source))
    }

    /// Treats damaged data as absent. Other errors pass through.
    pub(crate) fn none_if_damaged<T>(read: Result<Option<T>, Self>) -> Result<Option<T>, Self> {
        match read {
            Err(damage) if damage.is_damage() => Ok(None),
            other => other,
        }
    }

    /// Whether a file's content is corrupt while the disk works, so that falling back to an older file could help.
    pub(crate) fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Appends `reason` to the message of a `Corrupt` error. Other errors are returned unchanged.
    pub(crate) fn with_context(mut self, reason: &str) -> Self {
        if let Self::Corrupt { reason: why, .. } = &mut self {
            why.push_str("; ");
            why.push_str(reason);
        }
        self
    }

    pub(crate) fn corrupt(file: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self::Corrupt {
            file: file.to_owned(),
            offset,
            reason: why.into(),
        }
    }
}

/// Converts an I/O error to a `StorageError` that names the operation and the path.
pub(crate) trait IoContext<T> {
    fn on(self, op: &'static str, path: &Path) -> Result<T, StorageError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn on(self, op: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|source| StorageError::Io {
            path: path.to_owned(),
            op,
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn io_error_remedy_differs_for_full_disk_denied_access_and_other_errors() {
        let said = |kind: ErrorKind| {
            let failed: io::Result<()> = Err(kind.into());
            let error = failed.on("write", Path::new("/data")).unwrap_err();
            error.to_string().rsplit_once("; ").unwrap().1.to_owned()
        };
        let [full, forbidden, other] = [
            ErrorKind::StorageFull,
            ErrorKind::PermissionDenied,
            ErrorKind::Other,
        ]
        .map(said);
        assert!(full != forbidden && full != other && forbidden != other);
        assert_eq!(said(ErrorKind::QuotaExceeded), full);
        assert_eq!(said(ErrorKind::ReadOnlyFilesystem), forbidden);
    }

    #[test]
    fn remedy_suggests_remounting_only_for_eio() {
        use rustix::io::Errno;
        assert!(remedy(&Errno::IO.into()).contains("unmount"));
        assert!(!remedy(&Errno::BADF.into()).contains("unmount"));
    }
}
