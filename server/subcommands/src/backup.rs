//! The command line of `quorate backup` and `quorate restore`: arguments and output. [`quorate_backup`] does the work.

mod agent;
mod arguments;
mod history;
mod progress;
mod resolver;
mod restore;
mod server;
mod status_api;
mod subtree;

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_backup::{BackupError, Catalog, Chain, Continuity, Keys, Reader, Store, VerifyResult};
use thiserror::Error;

pub use agent::RunArguments;
pub use history::HistoryArguments;
pub(crate) use restore::RecoveryPoint;
pub use restore::RestoreArguments;

use quorate_process::shutdown::{self, exit_code};
use quorate_zkcli::terminal::{self, Shape};

/// The subcommands of `quorate backup`.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Back up a server's data continuously
    Run(RunArguments),
    /// List the snapshots and logs in a backup, and its recovery point
    List {
        /// Address of the backup, such as s3://BUCKET/FOLDER
        url: String,
    },
    /// Read a whole backup, and check that it can be restored
    Verify(VerifyArguments),
    /// Print when a znode or its subtree was changed, and by which session
    History(HistoryArguments),
}

/// The arguments of `quorate backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER
    url: String,
    /// File with the age key of an encrypted backup
    #[arg(long)]
    key_file: Option<PathBuf>,
}

/// An error that ends `quorate backup` or `quorate restore`.
#[derive(Debug, Error)]
enum BackupCommandError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Server(#[from] server::ServerQueryError),
    #[error("{0}")]
    System(#[from] std::io::Error),
    #[error("{0}")]
    Storage(#[from] zk_storage::StorageError),
    #[error("{} is in use: if a backup agent runs, wait for its next upload; otherwise give the server's dataDir as --data-dir", .0.display())]
    DataDirLocked(std::path::PathBuf),
    #[error("{0} parts of the backup cannot be restored")]
    Unverified(usize),
    #[error("interrupted before the end; run the same command again")]
    Interrupted,
    #[error("{0}; nothing was changed, so run the same command again")]
    Download(BackupError),
}

/// Runs a `quorate backup` subcommand and returns the process exit code.
#[must_use]
pub fn run(what: Backup) -> i32 {
    run_to_exit_code(async {
        match what {
            Backup::Run(arguments) => agent::run(arguments).await,
            Backup::List { url } => list(&url).await,
            Backup::Verify(arguments) => verify(arguments).await,
            Backup::History(arguments) => history::run(arguments).await,
        }
    })
}

/// Runs `quorate restore` and returns the process exit code.
#[must_use]
pub fn restore(arguments: RestoreArguments) -> i32 {
    run_to_exit_code(restore::run(arguments))
}

fn run_to_exit_code(work: impl Future<Output = Result<(), BackupCommandError>>) -> i32 {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let outcome = match runtime {
        Ok(runtime) => {
            let outcome = runtime.block_on(work);
            runtime.shutdown_background();
            outcome
        }
        Err(e) => Err(e.into()),
    };
    match outcome {
        Ok(()) => 0,
        Err(e) => {
            eprintln!("{e}");
            exit_code::UNEXPECTED
        }
    }
}

fn open(url: &str) -> Result<Store, BackupError> {
    Store::open(url, Arc::new(resolver::StoreResolver))
}

fn keys(file: Option<&PathBuf>) -> Result<Option<Arc<Keys>>, BackupError> {
    let keys = file.map(|file| Keys::read(file)).transpose()?;
    Ok(keys.map(Arc::new))
}

/// Opens a backup for reading, with download progress shown on stderr.
fn reader(url: &str, key_file: Option<&PathBuf>) -> Result<Reader, BackupError> {
    Ok(Reader {
        store: open(url)?,
        keys: keys(key_file)?,
        progress: Arc::new(progress::DownloadProgress::default()),
    })
}

/// Runs a future to completion, or cancels it on SIGINT or SIGTERM.
async fn until_interrupted<T>(
    work: impl Future<Output = Result<T, BackupCommandError>>,
) -> Result<T, BackupCommandError> {
    tokio::select! {
        done = work => done,
        signal = shutdown::wait_for_signal() => Err(signal.map_or_else(BackupCommandError::from, |()| BackupCommandError::Interrupted)),
    }
}

async fn read_catalog(store: &Store) -> Result<Catalog, BackupError> {
    let catalog = Catalog::read(store).await?;
    match catalog.newest_snapshot().is_none() {
        true => Err(BackupError::Empty(store.url().to_owned())),
        false => Ok(catalog),
    }
}

fn print(line: &str) {
    terminal::write_line(&mut std::io::stdout().lock(), line, Shape::Lines);
}

/// Prints one line for each snapshot with its logs, then the gaps and the recovery point.
async fn list(url: &str) -> Result<(), BackupCommandError> {
    let catalog = read_catalog(&open(url)?).await?;
    for chain in catalog.chains() {
        print(&describe_chain(chain));
    }
    for line in describe_gaps(&catalog) {
        print(&line);
    }
    if let Some((until, _)) = catalog.recovery_point() {
        print(&format!("complete until {until}"));
    }
    Ok(())
}

/// Returns one line for each gap.
fn describe_gaps(catalog: &Catalog) -> impl Iterator<Item = String> {
    catalog.gaps().map(|gap| {
        let (after, next) = (gap.after, gap.snapshot.piece.first_zxid);
        let period = status_api::reported_gap(gap);
        format!("gap between {after} and {next}: {period}")
    })
}

fn describe_chain(chain: Chain<'_>) -> String {
    let snapshot = chain.snapshot;
    let time = chain.logs.last().map_or(snapshot.uploaded, |log| log.time);
    let logs: u64 = chain.logs.iter().map(|log| log.piece.size).sum();
    let mut notes = vec![match snapshot.proven {
        Some(at) => format!("verified at {at}"),
        None => "not verified yet".to_owned(),
    }];
    let (history, is_first) = (&snapshot.history, snapshot.start != Continuity::Continued);
    if is_first && !history.id.is_empty() {
        notes.push(format!("history {}", history.id));
    }
    if snapshot.start == Continuity::Fork {
        notes.push("forked by a restore".to_owned());
    }
    if !snapshot.recipients.is_empty() {
        notes.push(format!("encrypted for {}", snapshot.recipients.join(" ")));
    }
    format!(
        "{} with {} of {}, up to {} of {time}, {} logs, {} bytes, {}",
        if is_first { "begins" } else { "goes on" },
        snapshot.piece.name(),
        snapshot.uploaded,
        chain.end(),
        chain.logs.len(),
        snapshot.piece.size + logs,
        notes.join(", ")
    )
}

/// Verifies the whole backup, and prints the result for each snapshot and each damaged metadata object.
async fn verify(arguments: VerifyArguments) -> Result<(), BackupCommandError> {
    let reader = reader(&arguments.url, arguments.key_file.as_ref())?;
    let mut faults = 0;
    let catalog = quorate_backup::verify(&reader, |VerifyResult { name, result }| match result {
        Ok(zxid) => print(&format!("{name}: all is well up to {zxid}")),
        Err(error) => {
            faults += 1;
            eprintln!("{name}: {error}");
        }
    })
    .await?;
    for line in describe_gaps(&catalog) {
        eprintln!("{line}");
    }
    match faults {
        0 => Ok(()),
        _ => Err(BackupCommandError::Unverified(faults)),
    }
}
