//! `quorate inspect`: prints and checks the data files of Quorate and Apache servers. Mirrors Apache's `TxnLogToolkit`,
//! `SnapshotFormatter`, `SnapshotRecursiveSummary` and `SnapshotComparer`.
//!
//! Existing files are never modified: a repaired or truncated log is written to a new file. Files are streamed rather
//! than loaded whole. Damage is reported with the file, the offset and a remedy, and results in exit code 1.

mod compare;
mod coverage;
mod data_dir;
mod log;
mod print;
mod progress;
mod rewrite;
mod snapshot;
mod txn_text;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use thiserror::Error;
use zk_storage::StorageError;

/// The subcommands of `quorate inspect`.
#[derive(Debug, Subcommand)]
pub enum Inspect {
    /// Print the transactions of a log, and check it
    Log(log::LogArguments),
    /// Print the znodes of a snapshot, and check it
    Snapshot(snapshot::SnapshotArguments),
    /// Compare the number and size of znodes in two snapshots
    Compare(compare::CompareArguments),
    /// Check a data directory by loading it like a server
    DataDir(data_dir::DataDirArguments),
}

/// An inspected file is damaged or cannot be accessed.
#[derive(Debug, Error)]
enum InspectError {
    /// An error from the storage layer, shown unchanged.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        path: PathBuf,
        source: std::io::Error,
    },
    /// A complete message for the user about damage or another problem that the inspection found.
    #[error("{0}")]
    Damage(String),
}

impl InspectError {
    fn io(path: &std::path::Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

/// Runs a `quorate inspect` subcommand. The exit code is 0 if no damage or error was found.
#[must_use]
pub fn run(what: &Inspect) -> ExitCode {
    let outcome = match what {
        Inspect::Log(arguments) => log::run(arguments),
        Inspect::Snapshot(arguments) => snapshot::run(arguments),
        Inspect::Compare(arguments) => compare::run(arguments),
        Inspect::DataDir(arguments) => data_dir::run(arguments),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{e}");
            ExitCode::FAILURE
        }
    }
}
