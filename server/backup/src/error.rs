//! What can go wrong with a backup.

use std::io;
use std::path::PathBuf;

use jiff::Timestamp;
use zk_storage::StorageError;
use zk_wire::Zxid;

use crate::succession::Refusal;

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
    /// A later version has written the backup.
    #[error(
        "{name} has the backup format {format}, which is too new for this version of quorate; use a later one"
    )]
    LaterFormat {
        /// The object.
        name: String,
        /// Its format.
        format: u32,
    },
    /// An object appeared that this agent was about to write.
    #[error("{name} was written by another agent in the meantime")]
    Conflict {
        /// The object.
        name: String,
    },
    /// The target is before the oldest state.
    #[error(
        "the backup begins with {first}, and has no earlier state; quorate backup list shows its times"
    )]
    TooEarly {
        /// The oldest state.
        first: Zxid,
    },
    /// The target is after the newest state.
    #[error(
        "the backup is complete up to {last}{}, and not up to the point that you ask for; leave out --at and \
         --zxid to restore all of it",
        at.map_or(String::new(), |at| format!(", at {at}"))
    )]
    TooLate {
        /// The last transaction.
        last: Zxid,
        /// The recovery point, if there is one.
        at: Option<Timestamp>,
    },
    /// The target is in a gap.
    #[error(
        "the transactions between {after} and {until} are missing; choose a point outside of this gap, such as --zxid \
         {after}"
    )]
    Gap {
        /// The last state before it.
        after: Zxid,
        /// The first known zxid after it.
        until: Zxid,
    },
    /// A time has no single state.
    #[error(
        "the time {at} is ambiguous, because a clock was wrong: it can mean the states from {first} to {last}; find \
         the transaction with quorate backup history, and give it as --zxid"
    )]
    AmbiguousTime {
        /// The time.
        at: Timestamp,
        /// The earliest state that it can mean.
        first: Zxid,
        /// The latest one.
        last: Zxid,
    },
    /// The log does not have the target.
    #[error(
        "there is no transaction {zxid}; the last one before it is {before}, which you can give as --zxid"
    )]
    NoSuchZxid {
        /// The target.
        zxid: Zxid,
        /// The last transaction that was found before it.
        before: Zxid,
    },
    /// A log that the target needs cannot be read.
    #[error("{source}; the last state before it is {reached}, which you can give as --zxid")]
    Unreachable {
        /// The fault of the log.
        source: Box<Self>,
        /// The state before that log.
        reached: Zxid,
    },
    /// A transaction in a server's log may not have been committed.
    #[error(
        "{0} may never have been committed, because the server later replaced its data by its leader's; choose a \
         later point, or use the files of another server"
    )]
    Uncommitted(Zxid),
    /// A snapshot has later changes than the replay has reached.
    #[error(
        "the snapshot has changes up to {until}, so the state at {last} is not exact; choose a later point"
    )]
    Fuzzy {
        /// The last transaction of the replay.
        last: Zxid,
        /// The last one in the snapshot.
        until: Zxid,
    },
    /// The backup has no deletion of a node.
    #[error("the backup has no deletion of {path:?}; see its changes with quorate backup history")]
    NotDeleted {
        /// The node.
        path: String,
    },
    /// A recursive delete may have begun before the logs do.
    #[error(
        "the deletion of {path:?} may have begun where the backup has no log; the oldest known state with it is \
         {before}, which you can give as --zxid"
    )]
    SweepInGap {
        /// The node.
        path: String,
        /// The state before the first deletion that was found.
        before: Zxid,
    },
    /// `--before-delete` with a server's directory.
    #[error(
        "{} is no backup; find the deletion with quorate inspect log, and give the transaction before it as --zxid",
        .0.display()
    )]
    NoHistory(PathBuf),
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
        /// The evidence.
        why: Refusal,
    },
    /// The server has less than the backup.
    #[error(
        "the backup has transactions up to {archived}, and the server only up to {committed}: either the server is \
         behind and catches up, or {url} has the backup of another ensemble, such as a restored one; then use another folder"
    )]
    Behind {
        /// Address of the backup.
        url: String,
        /// Last in the backup.
        archived: Zxid,
        /// Last in the server.
        committed: Zxid,
    },
    /// The server's log lacks committed transactions.
    #[error(
        "{}: the log ends at {last}, and the server has committed {committed}; if the server has a dataLogDir, give it \
         as --data-log-dir",
        dir.display()
    )]
    LogBehind {
        /// Where the log was looked for.
        dir: PathBuf,
        /// Its last transaction.
        last: Zxid,
        /// The server's last transaction.
        committed: Zxid,
    },
    /// The server's files give no state.
    #[error(
        "{}: no snapshot here leads to the committed state; check that this is the server's dataDir, and run quorate \
         inspect data-dir",
        .0.display()
    )]
    NoSnapshot(PathBuf),
    /// The agent's keys have nothing in common with the backup's.
    #[error(
        "{url} is encrypted for {}, and this agent has no such key; give it with --key-file. To rotate it, keep it in \
         the file beside the new key. To stop encrypting, use another folder",
        if recipients.is_empty() { "an earlier key".to_owned() } else { recipients.join(", ") }
    )]
    OtherKey {
        /// Address of the backup.
        url: String,
        /// The backup's public keys, if they are recorded.
        recipients: Vec<String>,
    },
    /// A file with keys or certificates is invalid.
    #[error("{}: {why}", file.display())]
    Key {
        /// Its file.
        file: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The files are encrypted, and there is no key, or another one.
    #[error("{name} cannot be decrypted: {why}; give a file with its key as --key-file")]
    Encrypted {
        /// Its name.
        name: String,
        /// Why not.
        why: String,
    },
    /// A point in time of a file that has none.
    #[error("{} is a single snapshot, which has one state only; leave out --at, --zxid and --before-delete", .0.display())]
    OneState(PathBuf),
    /// A server's directory without its log.
    #[error(
        "{} has no log, so that newer transactions would be missing; name the directory that has it as --data-log-dir, \
         or this one if the server has none",
        .0.display()
    )]
    NoLog(PathBuf),
    /// The directory to restore to is not empty.
    #[error("{} has data already; restore into an empty directory", .0.display())]
    Occupied(PathBuf),
    /// The directory to restore to is the one below `dataDir`.
    #[error(
        "{} is the directory in which a server has its files, and a server would not find a state below it; give its \
         parent, the dataDir, as --to",
        .0.display()
    )]
    VersionDir(PathBuf),
    /// Zxids are used up.
    #[error("the epoch {0} is too high to be raised for a restored state")]
    Epochs(u32),
    /// The state is not what the log says.
    #[error(
        "the state at {zxid} has the digest {found:#x}, and the log says {expected:#x}: this data differs from the leader's; \
         use the data of another server, or an earlier point"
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
    /// Whether only a change of the agent's configuration can help.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::Address { .. }
                | Self::OtherAgent { .. }
                | Self::OtherEnsemble { .. }
                | Self::OtherKey { .. }
                | Self::LaterFormat { .. }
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

    pub(crate) fn is_of_store(&self) -> bool {
        matches!(self, Self::Store { .. })
    }

    /// The path of the object that is damaged or missing, if that is the cause.
    #[must_use]
    pub fn lost_object(&self) -> Option<&str> {
        if let Self::Unreachable { source, .. } = self {
            return source.lost_object();
        }
        self.object()
            .filter(|_| !matches!(self, Self::Encrypted { .. }))
    }

    /// The path of the object that cannot be read, if that is the error.
    pub(crate) fn object(&self) -> Option<&str> {
        let (Self::Damaged { name, .. } | Self::Missing { name } | Self::Encrypted { name, .. }) =
            self
        else {
            return None;
        };
        Some(name)
    }

    /// Adds the last restorable state to the error of a lost log.
    pub(crate) fn after(self, reached: Zxid) -> Self {
        match self.lost_object() {
            Some(_) => Self::Unreachable {
                source: Box::new(self),
                reached,
            },
            None => self,
        }
    }

    pub(crate) fn damaged(name: &str, why: impl ToString) -> Self {
        Self::Damaged {
            name: name.to_owned(),
            why: why.to_string(),
        }
    }

    /// As an error of a reader, which [`BackupError::of_io`] takes out again.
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

    /// The error of a parser that read the object `name`.
    pub(crate) fn of_storage(name: &str, error: StorageError) -> Self {
        if let StorageError::Io { source, .. } = error {
            Self::of_io(name, source)
        } else if let StorageError::Corrupt { offset, why, .. } = error {
            Self::damaged(name, format!("{why}, at offset {offset}"))
        } else {
            Self::Storage(error)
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
    } else if error.to_string().contains("incorrectly configured region") {
        "; set the bucket's region as AWS_REGION, or in a ZkEnsemble as region"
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
