//! What can go wrong between this crate and its directory.

use std::io;
use std::path::{Path, PathBuf};

use zk_wire::Zxid;

/// Why an operation on the data directory failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system refused; nothing more may be done with this [`crate::Storage`].
    #[error("cannot {op} {}: {source}; {}", path.display(), remedy(source))]
    Io {
        /// On what.
        path: PathBuf,
        /// Doing what.
        op: &'static str,
        /// The system's reason.
        source: io::Error,
    },
    /// A file holds what no server can have written, or lacks what it must hold. Nothing was changed.
    #[error("{} is damaged at offset {offset}: {why}", file.display())]
    Corrupt {
        /// Path of the file.
        file: PathBuf,
        /// Where in it.
        offset: u64,
        /// In which way.
        why: String,
    },
    /// Something that must be there is not. Nothing was changed.
    #[error("{} is missing: {why}", path.display())]
    Missing {
        /// Path of the file or directory.
        path: PathBuf,
        /// Why it is needed, and what to do.
        why: String,
    },
    /// A data file lies in the wrong one of the two directories. Nothing was changed.
    #[error(
        "{} is in the wrong directory: {why}", file.display()
    )]
    Misplaced {
        /// Path of the file.
        file: PathBuf,
        /// Where it should be.
        why: String,
    },
    /// The directory belongs to another ensemble or server. Nothing was changed.
    #[error(
        "{} says that this directory belongs to {what} {found}, but the configuration says {configured}; \
         correct the configuration, or give this server its own directory",
        file.display()
    )]
    Identity {
        /// The identity file.
        file: PathBuf,
        /// `ensemble` or `server`.
        what: &'static str,
        /// What the file says.
        found: String,
        /// What the configuration says.
        configured: String,
    },
    /// Another process uses the directory. Nothing was changed.
    #[error("{} is in use by another process", path.display())]
    Locked {
        /// Which directory.
        path: PathBuf,
    },
    /// An epoch file cannot be right. Nothing was changed.
    #[error("{}: {why}", file.display())]
    Epochs {
        /// Path of the file.
        file: PathBuf,
        /// In which way.
        why: String,
    },
    /// The history here is not that of the others. Nothing was changed.
    #[error(
        "the data in this directory differs from that of a quorum, as {} says; to start with this data all \
         the same, remove that file",
        file.display()
    )]
    Outvoted {
        /// The file that says so.
        file: PathBuf,
    },
    /// The settings make no sense.
    #[error("storage settings: {0}")]
    Config(String),
    /// The caller appends something that does not follow what is in the log.
    #[error("{zxid} cannot be logged after {last}")]
    OutOfOrder {
        /// What was to be appended.
        zxid: Zxid,
        /// The end of the log.
        last: Zxid,
    },
    /// [`crate::Storage::recover`] must come first.
    #[error("the directory was not recovered yet")]
    NotRecovered,
    /// An earlier write or fsync failed: what the disk holds is unknown until the next start.
    #[error("an earlier write failed; the process must restart")]
    Poisoned,
}

/// What a person can do about an error of the system.
fn remedy(error: &io::Error) -> &'static str {
    let is = |kinds: [io::ErrorKind; 2]| kinds.contains(&error.kind());
    if is([io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded]) {
        "free some disk space and start the server again"
    } else if is([
        io::ErrorKind::PermissionDenied,
        io::ErrorKind::ReadOnlyFilesystem,
    ]) {
        "make the directory writable for this server"
    } else if error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()) {
        // Some kernels refuse to read blocks whose write failed until then, although the disk works again.
        "check the disk, then start the server again; if the error stays, unmount and mount the volume"
    } else {
        "check the disk, then start the server again"
    }
}

impl StorageError {
    /// Whether what the directory holds is bad, or not what others have, rather than the disk or the settings: a
    /// leader's state could replace it ([`crate::Storage::go_on_without`]).
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Corrupt { .. }
                | Self::Missing { .. }
                | Self::Epochs { .. }
                | Self::Outvoted { .. }
        )
    }

    /// Whether trying with an older file could help: the content is bad, the disk works.
    pub(crate) fn is_content(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Adds to damage why it counts.
    pub(crate) fn because(mut self, reason: &str) -> Self {
        if let Self::Corrupt { why, .. } = &mut self {
            why.push_str("; ");
            why.push_str(reason);
        }
        self
    }

    pub(crate) fn corrupt(file: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self::Corrupt {
            file: file.to_owned(),
            offset,
            why: why.into(),
        }
    }
}

/// Adds path and operation to an error of the system.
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
    fn what_to_do_depends_on_what_the_system_says() {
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
    fn only_an_error_of_the_device_asks_for_a_new_mount() {
        use rustix::io::Errno;
        assert!(remedy(&Errno::IO.into()).contains("unmount"));
        assert!(!remedy(&Errno::BADF.into()).contains("unmount"));
    }
}
