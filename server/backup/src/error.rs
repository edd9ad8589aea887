//! The error type of this crate, with messages that tell the user what to do.

use std::io;
use std::path::PathBuf;

use jiff::Timestamp;
use zk_storage::StorageError;
use zk_wire::Zxid;

use crate::keeper::KeeperError;

/// An error while writing, verifying or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The backup URL is malformed or has an unsupported scheme.
    #[error(
        "{url:?} is no address of a backup: {reason}; write for example s3://BUCKET/FOLDER or file:///FOLDER"
    )]
    InvalidUrl {
        /// The URL as the user gave it.
        url: String,
        /// The reason why the URL is invalid.
        reason: String,
    },
    /// A request to the object store failed or timed out.
    #[error("{url}: {}{}", without_xml(&source.to_string()), remedy(source))]
    Store {
        /// The URL of the backup.
        url: String,
        /// The error from the object store client.
        source: object_store::Error,
    },
    /// An object in the backup is corrupt.
    #[error("{name} in the backup is damaged: {reason}")]
    Damaged {
        /// The path of the damaged object.
        name: String,
        /// A description of the damage.
        reason: String,
    },
    /// An object that the backup needs is missing from the store.
    #[error("{name} is missing in the backup")]
    Missing {
        /// The path of the missing object.
        name: String,
    },
    /// The URL contains no backup.
    #[error("{0}: there is no backup here; check the address, and the folder in it")]
    Empty(String),
    /// The backup was written by a newer version of Quorate, in a format that this version cannot read.
    #[error(
        "{name} has the backup format {format}, which is too new for this version of quorate; use a later one"
    )]
    NewerFormat {
        /// The path of the object that has the newer format.
        name: String,
        /// The format version found in the object.
        format: u32,
    },
    /// Another agent created an object that this agent was about to write.
    #[error("{name} was written by another agent in the meantime")]
    Conflict {
        /// The path of the contested object, or the URL of the backup.
        name: String,
    },
    /// The restore target is before the oldest available state.
    #[error(
        "the backup begins with {first}, and has no earlier state; quorate backup list shows its times"
    )]
    TooEarly {
        /// The zxid of the oldest available state.
        first: Zxid,
    },
    /// The restore target is after the newest available state.
    #[error(
        "the backup is complete up to {last}{}, and not up to the point that you ask for; leave out --at and \
         --zxid to restore all of it",
        at.map_or(String::new(), |at| format!(", at {at}"))
    )]
    TooLate {
        /// The zxid of the last available transaction.
        last: Zxid,
        /// The time of the backup's recovery point, if there is one.
        at: Option<Timestamp>,
    },
    /// A server would refuse the data directory that is to be restored.
    #[error(
        "{damage}. A copy of a running server lacks only the writes that were made during the copy; otherwise bring the \
         missing files back. To restore the readable part, use quorate restore with --zxid {last}"
    )]
    DamagedDirectory {
        /// The reason for the refusal.
        damage: StorageError,
        /// The zxid of the last readable transaction.
        last: Zxid,
    },
    /// The restore target falls into a range of missing transactions.
    #[error(
        "the transactions between {after} and {until} are missing; choose a point outside of this gap, such as --zxid \
         {after}"
    )]
    Gap {
        /// The last zxid before the gap.
        after: Zxid,
        /// The first known zxid after the gap.
        until: Zxid,
    },
    /// The requested time does not map to a single state, because a clock was wrong.
    #[error(
        "the time {at} is ambiguous, because a clock was wrong: it can mean the states from {first} to {last}; find \
         the transaction with the command `backup history`, and give it as --zxid"
    )]
    AmbiguousTime {
        /// The requested time.
        at: Timestamp,
        /// The zxid of the earliest state that the requested time could mean.
        first: Zxid,
        /// The zxid of the latest state that the requested time could mean.
        last: Zxid,
    },
    /// The log has no transaction with the requested zxid.
    #[error(
        "there is no transaction {zxid}; the last one before it is {before}, which you can give as --zxid"
    )]
    NoSuchZxid {
        /// The requested zxid.
        zxid: Zxid,
        /// The last zxid that was found before the requested one.
        before: Zxid,
    },
    /// A log object that the restore needs is missing or damaged.
    #[error("{source}; the last state before it is {reached}, which you can give as --zxid")]
    LogUnreadable {
        /// The error from reading the log object.
        source: Box<Self>,
        /// The zxid of the last restorable state before the unreadable log.
        reached: Zxid,
    },
    /// The requested transaction is in the server's log, but may never have been committed.
    #[error(
        "{0} may never have been committed, because the server later replaced its data by its leader's; choose a \
         later point, or use the files of another server"
    )]
    Uncommitted(Zxid),
    /// The replay ended while the state was still fuzzy: the snapshot contains changes from later transactions.
    #[error(
        "the snapshot has changes up to {until}, so the state at {last} is not exact; choose a later point"
    )]
    Fuzzy {
        /// The zxid of the last replayed transaction.
        last: Zxid,
        /// The zxid of the last transaction whose changes the snapshot may contain.
        until: Zxid,
    },
    /// The backup's logs contain no deletion of the znode given to `--before-delete`.
    #[error(
        "the backup has no deletion of {path:?}; if it is recent, wait for the agent's next upload, or else see the \
         changes with the command `backup history`"
    )]
    NotDeleted {
        /// The path of the znode.
        path: String,
    },
    /// The logs do not show which state `--before-delete` refers to.
    #[error(
        "the state before the last known deletion of {path:?}, at {time}, is --zxid {before}, but {doubt}; use that zxid, \
         or choose another with the command `backup history`"
    )]
    AmbiguousDeletion {
        /// The path of the znode.
        path: String,
        /// The time of the first known delete.
        time: Timestamp,
        /// The zxid before the first known delete.
        before: Zxid,
        /// The reason why another state may be meant.
        doubt: DeletionDoubt,
    },
    /// The folder for a new backup already has snapshots or logs.
    #[error(
        "{url} has files such as {name}, but no backup that describes them; use another folder, or move its version-2 away"
    )]
    FolderInUse {
        /// The address of the folder.
        url: String,
        /// The path of one of the files.
        name: String,
    },
    /// An object without a journal record overlaps the backup, or lies after its end and does not continue it.
    #[error(
        "{name} does not fit into the backup, whose newest state is --zxid {last}; move it away, with any other files \
         that were copied there"
    )]
    StrayObject {
        /// The path of the object.
        name: String,
        /// The last zxid that the journal describes.
        last: Zxid,
    },
    /// `--before-delete` was used with a server's data directory, but works only with a backup.
    #[error(
        "{} is no backup; find the deletion with quorate inspect log, and give the transaction before it as --zxid",
        .0.display()
    )]
    NotABackup(PathBuf),
    /// Another live agent is writing to the backup folder.
    #[error(
        "{url} is in use by another agent, {other}; only one may write to a folder: stop that one, or use another folder"
    )]
    OtherAgent {
        /// The URL of the backup.
        url: String,
        /// The data directory and host of the other agent.
        other: String,
    },
    /// The backup belongs to a different ensemble than the server does.
    #[error("{url} has the backup of another ensemble ({reason}); use another folder")]
    OtherEnsemble {
        /// The URL of the backup.
        url: String,
        /// The evidence that the ensembles differ.
        reason: ContinuationRefusal,
    },
    /// The backup has later transactions than the server has committed.
    #[error(
        "the backup has transactions up to {archived}, and the server only up to {committed}: either the server is \
         behind and catches up, or {url} has the backup of another ensemble, such as a restored one; then use another folder"
    )]
    ServerBehind {
        /// The URL of the backup.
        url: String,
        /// The last zxid in the backup.
        archived: Zxid,
        /// The last zxid that the server has committed.
        committed: Zxid,
    },
    /// The server's log files end before the last transaction that the server reports as committed.
    #[error(
        "{}: the log ends at {last}, and the server has committed {committed}; if the server has a dataLogDir, give it \
         as --data-log-dir",
        dir.display()
    )]
    LogBehind {
        /// The log directory that was read.
        dir: PathBuf,
        /// The zxid of the last transaction in the log files.
        last: Zxid,
        /// The last zxid that the server has committed.
        committed: Zxid,
    },
    /// The server's data directory has no snapshot from which the committed state can be replayed.
    #[error(
        "{}: no snapshot here leads to the committed state; check that this is the server's dataDir, and run quorate \
         inspect data-dir",
        .0.display()
    )]
    NoSnapshot(PathBuf),
    /// The backup is encrypted, and the agent has none of its keys.
    #[error(
        "{url} is encrypted for {}, and this agent has no such key; give it with --key-file. To rotate it, keep it in \
         the file beside the new key. To stop encrypting, use another folder",
        if recipients.is_empty() { "an earlier key".to_owned() } else { recipients.join(", ") }
    )]
    OtherKey {
        /// The URL of the backup.
        url: String,
        /// The backup's public keys; empty if they were not recorded.
        recipients: Vec<String>,
    },
    /// A key file or CA bundle is unreadable or invalid.
    #[error("{}: {reason}", file.display())]
    Key {
        /// The path of the key file or CA bundle.
        file: PathBuf,
        /// The reason why the file cannot be used.
        reason: String,
    },
    /// An object is encrypted, and no matching secret key was given.
    #[error("{name} cannot be decrypted: {reason}; give a file with its key as --key-file")]
    Encrypted {
        /// The path of the encrypted object.
        name: String,
        /// The reason why decryption failed.
        reason: String,
    },
    /// A restore target was given for a single snapshot file, which holds only one state.
    #[error("{} is a single snapshot, which has one state only; leave out --at, --zxid and --before-delete", .0.display())]
    SingleSnapshot(PathBuf),
    /// A snapshot of ClickHouse Keeper cannot be imported.
    #[error("{name}: {source}")]
    Keeper {
        /// The snapshot, or the place in which it was searched.
        name: String,
        /// The cause and its remedy.
        source: KeeperError,
    },
    /// The server's data directory has no transaction log, and no `dataLogDir` was given.
    #[error(
        "{} has no log, so that newer transactions would be missing; name the directory that has it as --data-log-dir, \
         or this one if the server has none",
        .0.display()
    )]
    NoLog(PathBuf),
    /// The destination directory of a restore already has data.
    #[error("{} has data already; restore into an empty directory", .0.display())]
    DestinationHasData(PathBuf),
    /// The destination of a restore is a `version-2` directory instead of its parent, the `dataDir`.
    #[error(
        "{} is the directory in which a server has its files, and a server would not find a state below it; give its \
         parent, the dataDir, as --to",
        .0.display()
    )]
    VersionDir(PathBuf),
    /// The source's epoch is too high for the epoch increase that a restore requires.
    #[error("the epoch {0} is too high to be raised for a restored state")]
    EpochOverflow(u32),
    /// The digest of the replayed tree differs from the recorded digest.
    #[error(
        "the state at {zxid} has the digest {found:#x}, and the log says {expected:#x}: this data differs from the leader's; \
         use the data of another server, or an earlier point"
    )]
    DigestMismatch {
        /// The zxid at which the digests differ.
        zxid: Zxid,
        /// The digest recorded in the log or for the next snapshot.
        expected: u64,
        /// The digest computed from the replayed tree.
        found: u64,
    },
    /// Reading or writing a local snapshot, log or epoch file failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An operation on a local file or directory failed.
    #[error("{}: {source}", path.display())]
    File {
        /// The path of the file or directory.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// A background task panicked or was cancelled.
    #[error("a task of the backup ended: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl BackupError {
    /// Whether retrying is pointless until the agent's configuration changes.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::InvalidUrl { .. }
                | Self::FolderInUse { .. }
                | Self::OtherAgent { .. }
                | Self::OtherEnsemble { .. }
                | Self::OtherKey { .. }
                | Self::NewerFormat { .. }
                | Self::Key { .. }
        )
    }

    /// Whether an immediate retry is likely to help.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        use object_store::Error::Generic;
        matches!(
            self,
            Self::Store {
                source: Generic { .. },
                ..
            } | Self::Conflict { .. }
        )
    }

    pub(crate) fn is_store_error(&self) -> bool {
        matches!(self, Self::Store { .. })
    }

    /// Returns the path of the damaged or missing object that caused this error, if any.
    #[must_use]
    pub fn lost_object(&self) -> Option<&str> {
        if let Self::LogUnreadable { source, .. } = self {
            return source.lost_object();
        }
        self.unreadable_object()
            .filter(|_| !matches!(self, Self::Encrypted { .. }))
    }

    /// Returns the object's path if this error says that an object is damaged, missing or cannot be decrypted.
    pub(crate) fn unreadable_object(&self) -> Option<&str> {
        let (Self::Damaged { name, .. } | Self::Missing { name } | Self::Encrypted { name, .. }) =
            self
        else {
            return None;
        };
        Some(name)
    }

    /// Wraps the error of a missing or damaged log with the last restorable zxid. Other errors are returned unchanged.
    pub(crate) fn with_last_restorable(self, reached: Zxid) -> Self {
        match self.lost_object() {
            Some(_) => Self::LogUnreadable {
                source: Box::new(self),
                reached,
            },
            None => self,
        }
    }

    pub(crate) fn damaged(name: &str, why: impl ToString) -> Self {
        Self::Damaged {
            name: name.to_owned(),
            reason: why.to_string(),
        }
    }

    /// Wraps this error so that it can pass through a `Read` implementation. [`BackupError::from_io`] unwraps it.
    pub(crate) fn into_io(self) -> io::Error {
        io::Error::other(self)
    }

    /// Unwraps a `BackupError` that passed through a `Read` implementation. Any other I/O error is reported as damage
    /// to the object `name`.
    pub(crate) fn from_io(name: &str, error: io::Error) -> Self {
        let is_own = error.get_ref().is_some_and(|inner| inner.is::<Self>());
        let why = error.to_string();
        let inner = error.into_inner().filter(|_| is_own);
        match inner.map(|inner| inner.downcast::<Self>()) {
            Some(Ok(own)) => *own,
            _ => Self::damaged(name, why),
        }
    }

    /// Converts an error from parsing the object `name` as a snapshot or log.
    pub(crate) fn from_storage(name: &str, error: StorageError) -> Self {
        if let StorageError::Io { source, .. } = error {
            Self::from_io(name, source)
        } else if let StorageError::Corrupt {
            offset,
            reason: why,
            ..
        } = error
        {
            Self::damaged(name, format!("{why}, at offset {offset}"))
        } else {
            Self::Storage(error)
        }
    }
}

/// Reduces the XML document at the end of an object store's error text to its code and message.
fn without_xml(text: &str) -> String {
    let short = || {
        let (head, document) = text.split_once("<Error>")?;
        let head = head.split_once("<?xml").map_or(head, |(head, _)| head);
        let element = |name: &str| {
            let (_, rest) = document.split_once(&format!("<{name}>"))?;
            // Stop at the first newline: Azure appends lines with the request id and time.
            rest.split(['<', '\n']).next()
        };
        let (code, message) = (element("Code")?, element("Message")?);
        Some(format!("{head}{code}: {}", message.trim_end_matches('.')))
    };
    short().unwrap_or_else(|| text.to_owned())
}

/// Returns advice to append to an object store's error message, or an empty string.
fn remedy(error: &object_store::Error) -> &'static str {
    use object_store::Error;
    if matches!(error, Error::PermissionDenied { .. }) {
        "; allow these credentials to list, read, write and delete objects there"
    } else if matches!(error, Error::Unauthenticated { .. }) {
        "; check the credentials in the environment, such as AWS_ACCESS_KEY_ID"
    } else if matches!(error, Error::NotFound { .. }) {
        "; check that the bucket exists"
    } else if error.to_string().contains("incorrectly configured region") {
        "; set the bucket's region as AWS_REGION, or in a ZkEnsemble as region"
    } else {
        ""
    }
}

/// The reason why a server may not continue a backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContinuationRefusal {
    /// The server and the backup have different ensemble ids.
    #[error("it is of {known:?}, and this server belongs to {own:?}")]
    OtherId {
        /// The ensemble id recorded in the backup.
        known: String,
        /// The server's ensemble id.
        own: String,
    },
    /// The server has a different transaction or tree digest at the backup's last zxid.
    #[error("this server has another transaction {0}")]
    Diverged(Zxid),
    /// The server was restored, runs at a different location than the original, and lacks `--after-restore`.
    #[error("this server was restored; if it replaces the original, add --after-restore")]
    Restored,
    /// The server is a restored copy that has run alongside the original ensemble. Holds the path of the marker file.
    #[error(
        "this server is a copy that has run beside the original; if it replaces that, delete {0}"
    )]
    Copy(String),
    /// The server has neither the backup's last transaction nor any znode that the backup knows.
    #[error(
        "this server has neither its last transaction nor one of its known znodes; if it is the same ensemble, add \
         --after-restore"
    )]
    Unrelated,
    /// The server has the backup's ensemble id, but neither its lineage nor any of its data.
    #[error(
        "this server has its quorate.ensembleId, but another lineage and none of its known znodes. Compare `lineage` in \
         `quorate status` with the leader's: if it differs, this server has joined another ensemble, so empty its data \
         directory; otherwise the ensemble has begun a new history"
    )]
    OtherLineage,
}

/// The reason why the state before a deletion cannot be chosen automatically.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeletionDoubt {
    /// The run reaches back to a gap, or to the start of the backup.
    #[error("the deletion may have begun where the backup has no log")]
    StartsInGap,
    /// A later deletion may be in the gap after this zxid.
    #[error("a later deletion may be among the transactions after {0}, which the backup lacks")]
    LaterGap(Zxid),
    /// The root was created again at this time, long before the end of the backup.
    #[error(
        "the znode has existed again since {0}, so a later deletion may be incomplete or not uploaded yet"
    )]
    InUseAgain(Timestamp),
    /// Deletes before the run may belong to the same deletion.
    #[error(
        "{nodes} more znodes were deleted from {time} on; --zxid {before} has those, and lacks all later writes"
    )]
    EarlierDeletes {
        /// The number of these deletes.
        nodes: usize,
        /// The time of the first.
        time: Timestamp,
        /// The zxid before the first.
        before: Zxid,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_store_xml_error_is_reduced_to_code_and_message() {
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
