//! `quorate backup` and `quorate restore`: their arguments, and what they print. [`quorate_backup`] does the work.

mod agent;
mod arguments;
mod names;
mod page;
mod restore;
mod server;
mod subtree;

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_backup::{BackupError, Catalog, Chain, Keys, Store, prove};
use thiserror::Error;

pub use agent::RunArguments;
pub use restore::RestoreArguments;

use crate::lifecycle::shutdown::exit_code;
use quorate_cli::terminal::{self, Shape};

/// What to do with a backup.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Back up a server's data continuously
    Run(RunArguments),
    /// Print which states a backup has
    List {
        /// Address of the backup, such as s3://BUCKET/FOLDER
        url: String,
    },
    /// Read a whole backup, and check that it can be restored
    Verify(VerifyArguments),
}

/// Which backup to check.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER
    url: String,
    /// File with the age key of an encrypted backup
    #[arg(long)]
    key_file: Option<PathBuf>,
}

/// Something did not work.
#[derive(Debug, Error)]
enum Failure {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Server(#[from] server::AskError),
    #[error("{0}")]
    System(#[from] std::io::Error),
    #[error("{0}")]
    Storage(#[from] zk_storage::StorageError),
}

/// Carries out a command; gives the exit code.
#[must_use]
pub fn run(what: Backup) -> i32 {
    finish(async {
        match what {
            Backup::Run(arguments) => agent::run(arguments).await,
            Backup::List { url } => list(&url).await,
            Backup::Verify(arguments) => verify(arguments).await,
        }
    })
}

/// Carries out `quorate restore`; gives the exit code.
#[must_use]
pub fn restore(arguments: RestoreArguments) -> i32 {
    finish(restore::run(arguments))
}

fn finish(work: impl Future<Output = Result<(), Failure>>) -> i32 {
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
    Store::open(url, Arc::new(names::Names))
}

fn keys(file: Option<&PathBuf>) -> Result<Option<Arc<Keys>>, BackupError> {
    let keys = file.map(|file| Keys::read(file)).transpose()?;
    Ok(keys.map(Arc::new))
}

async fn read(store: &Store) -> Result<Catalog, BackupError> {
    let catalog = Catalog::read(store).await?;
    match catalog.chains.is_empty() {
        true => Err(BackupError::Empty(store.url().to_owned())),
        false => Ok(catalog),
    }
}

fn print(line: &str) {
    terminal::put(&mut std::io::stdout().lock(), line, Shape::Lines);
}

/// One line for each snapshot, with what can be restored from it on.
async fn list(url: &str) -> Result<(), Failure> {
    let catalog = read(&open(url)?).await?;
    for chain in &catalog.chains {
        print(&line(chain));
    }
    if let Some(until) = catalog.complete_until {
        print(&format!("complete until {until}"));
    }
    Ok(())
}

fn line(chain: &Chain) -> String {
    let snapshot = &chain.snapshot;
    let (last, at) = chain.end();
    let files = std::iter::once(snapshot).chain(&chain.logs);
    let bytes: u64 = files.map(|file| file.size).sum();
    let proven = match &chain.proven {
        Some(proof) => format!("proven at {}", proof.at),
        None => "not proven yet".to_owned(),
    };
    let gap = if chain.after_gap {
        "begins with"
    } else {
        "goes on with"
    };
    format!(
        "{gap} {} of {}, up to {last} of {at}, {} logs, {bytes} bytes, {proven}",
        snapshot.name,
        snapshot.time,
        chain.logs.len()
    )
}

/// Reads everything; the first damage ends it.
async fn verify(arguments: VerifyArguments) -> Result<(), Failure> {
    let store = open(&arguments.url)?;
    let keys = keys(arguments.key_file.as_ref())?;
    for chain in read(&store).await?.chains {
        let name = chain.snapshot.name.clone();
        let proof = prove(store.clone(), keys.clone(), chain).await?;
        print(&format!("{name}: all is well up to {}", proof.zxid));
    }
    Ok(())
}
