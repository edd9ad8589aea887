//! What can go wrong with a backup.

use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use zk_storage::StorageError;
use zk_wire::Zxid;

/// Why something was not backed up, checked or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// Nothing can be made of the address.
    #[error(
        "{url:?} is no address of a backup: {why}; write for example s3://BUCKET/FOLDER or file:///FOLDER"
    )]
    Address {
        /// As it was given.
        url: String,
        /// What is wrong.
        why: String,
    },
    /// The store refused, or did not answer.
    #[error("{url}: {}{}", without_xml(&source.to_string()), remedy(source))]
    Store {
        /// Address of the store.
        url: String,
        /// As it says it.
        source: object_store::Error,
    },
    /// A file of the backup is not what was uploaded.
    #[error("{name} in the backup is damaged: {why}")]
    Damaged {
        /// Its name.
        name: String,
        /// In which way.
        why: String,
    },
    /// A file of the backup is gone.
    #[error("{name} is missing in the backup")]
    Missing {
        /// Its name.
        name: String,
    },
    /// There is no backup there.
    #[error("{0}: there is no backup here; check the address, and the folder in it")]
    Empty(String),
    /// Nothing so old is there.
    #[error("the backup begins with {first}, at {at}; nothing before it can be restored")]
    TooEarly {
        /// The first state that is there.
        first: Zxid,
        /// When it was.
        at: Timestamp,
    },
    /// Nothing so new is there.
    #[error(
        "the backup is complete up to {last}, at {at}, and not up to the point that you ask for; leave out --at and \
         --zxid to restore all of it"
    )]
    TooLate {
        /// The last transaction.
        last: Zxid,
        /// Until when nothing is missing.
        at: Timestamp,
    },
    /// Transactions between are missing.
    #[error(
        "the backup has no transactions between {after}, at {ended}, and {until}, at {began}: they were not uploaded \
         before the server removed them; choose a point outside of this gap"
    )]
    Gap {
        /// The last one before.
        after: Zxid,
        /// When that was.
        ended: Timestamp,
        /// The snapshot behind.
        until: Zxid,
        /// When that was.
        began: Timestamp,
    },
    /// Another agent writes there.
    #[error(
        "{url} is in use by another agent, {other}; only one may write to a folder: stop that one, or use another folder"
    )]
    OtherAgent {
        /// Address of the backup.
        url: String,
        /// Name of the other one.
        other: String,
    },
    /// The files are not of this ensemble.
    #[error("{url} has the backup of another ensemble ({why}); use another folder")]
    OtherEnsemble {
        /// Address of the backup.
        url: String,
        /// How that is known.
        why: String,
    },
    /// The server has less than the backup.
    #[error(
        "the backup has transactions up to {archived}, and the server only up to {committed}: either the server is \
         behind and catches up, or {url} has the backup of another ensemble, which needs another folder"
    )]
    Behind {
        /// Address of the backup.
        url: String,
        /// Last in the backup.
        archived: Zxid,
        /// Last in the server.
        committed: Zxid,
    },
    /// The server has no snapshot that could be used.
    #[error(
        "{}: there is no complete snapshot of committed transactions yet; the backup begins with the next one",
        .0.display()
    )]
    NoSnapshot(PathBuf),
    /// The key is no key.
    #[error("{}: {why}", file.display())]
    Key {
        /// Its file.
        file: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The files are encrypted, and there is no key, or another one.
    #[error("{name} cannot be decrypted: {why}; give the file with the key as --key-file")]
    Encrypted {
        /// Its name.
        name: String,
        /// Why not.
        why: String,
    },
    /// A point in time of a file that has none.
    #[error("{} is a single snapshot, which has one state only; leave out --at and --zxid", .0.display())]
    OneState(PathBuf),
    /// A server's directory without its log.
    #[error(
        "{} has no log, so that newer transactions would be missing; name the directory that has it as --data-log-dir, or \
         restore the snapshot file alone",
        .0.display()
    )]
    NoLog(PathBuf),
    /// The directory to restore to is not empty.
    #[error("{} has data already; restore into an empty directory", .0.display())]
    Occupied(PathBuf),
    /// Zxids are used up.
    #[error("the epoch {0} is too high to be raised for a restored state")]
    Epochs(u32),
    /// The state is not what the log says.
    #[error(
        "the state at {zxid} has the digest {found:#x}, and the log says {expected:#x}: the backup is damaged"
    )]
    Digest {
        /// The transaction at which it was found.
        zxid: Zxid,
        /// In the log.
        expected: u64,
        /// Of the tree.
        found: u64,
    },
    /// A file here.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A file here.
    #[error("{}: {source}", path.display())]
    File {
        /// Path of the file or directory.
        path: PathBuf,
        /// As the system says it.
        source: io::Error,
    },
    /// A thread ended.
    #[error("a task of the backup ended: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl BackupError {
    /// Whether trying again can help by itself.
    #[must_use]
    pub fn passes(&self) -> bool {
        !matches!(
            self,
            Self::Address { .. }
                | Self::OtherAgent { .. }
                | Self::OtherEnsemble { .. }
                | Self::Key { .. }
        )
    }

    pub(crate) fn damaged(name: &str, why: impl ToString) -> Self {
        Self::Damaged {
            name: name.to_owned(),
            why: why.to_string(),
        }
    }

    /// As an error of a reader, which [`BackupError::of_replay`] takes out again.
    pub(crate) fn into_io(self) -> io::Error {
        io::Error::other(self)
    }

    /// The error that a reader of the file `name` was given, or what it says itself.
    pub(crate) fn of_io(name: &str, error: io::Error) -> Self {
        let is_own = error.get_ref().is_some_and(|inner| inner.is::<Self>());
        let why = error.to_string();
        let inner = error.into_inner().filter(|_| is_own);
        match inner.map(|inner| inner.downcast::<Self>()) {
            Some(Ok(own)) => *own,
            _ => Self::damaged(name, why),
        }
    }

    /// What a replay of the files of a backup says.
    pub(crate) fn of_replay(error: StorageError) -> Self {
        let name = |path: &Path| {
            let name = path.file_name().unwrap_or(path.as_os_str());
            name.to_string_lossy().into_owned()
        };
        match error {
            StorageError::Io { path, source, .. } => Self::of_io(&name(&path), source),
            StorageError::Corrupt { file, offset, why } => {
                Self::damaged(&name(&file), format!("{why}, at offset {offset}"))
            }
            other @ (StorageError::Missing { .. }
            | StorageError::Misplaced { .. }
            | StorageError::Identity { .. }
            | StorageError::Locked { .. }
            | StorageError::Epochs { .. }
            | StorageError::Outvoted { .. }
            | StorageError::Config(_)
            | StorageError::OutOfOrder { .. }
            | StorageError::NotRecovered
            | StorageError::Poisoned) => Self::Storage(other),
        }
    }
}

/// Stores answer with an XML document, which ends the text of the error. Only its code and message are for people.
fn without_xml(text: &str) -> String {
    let short = || {
        let (head, document) = text.split_once("<Error>")?;
        let head = head.split_once("<?xml").map_or(head, |(head, _)| head);
        let element = |name: &str| {
            let (_, rest) = document.split_once(&format!("<{name}>"))?;
            // Azure adds lines with the id and the time of the request.
            rest.split(['<', '\n']).next()
        };
        let (code, message) = (element("Code")?, element("Message")?);
        Some(format!("{head}{code}: {}", message.trim_end_matches('.')))
    };
    short().unwrap_or_else(|| text.to_owned())
}

/// What a person can do about what a store says.
fn remedy(error: &object_store::Error) -> &'static str {
    use object_store::Error;
    if matches!(error, Error::PermissionDenied { .. }) {
        "; allow these credentials to list, read, write and delete objects there"
    } else if matches!(error, Error::Unauthenticated { .. }) {
        "; check the credentials in the environment, such as AWS_ACCESS_KEY_ID"
    } else if matches!(error, Error::NotFound { .. }) {
        "; check that the bucket exists"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_xml_of_a_store_is_cut_to_code_and_message() {
        let declaration = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
        for message in ["The disk is full.", "The disk is full.\nRequestId:7"] {
            let error = format!(
                "<Error><Code>Full</Code><Message>{message}</Message><HostId>9</HostId></Error>"
            );
            for text in [
                format!("507: {declaration}{error}"),
                format!("507: {error}"),
            ] {
                assert_eq!(without_xml(&text), "507: Full: The disk is full");
            }
        }
        for other in ["connection refused", "502: <Error>cut off"] {
            assert_eq!(without_xml(other), other);
        }
    }
}
