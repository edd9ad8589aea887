//! `quorate drill`: rehearses a recovery with an isolated copy, and reports the recovery time and the recovery point.
//!
//! A drill runs the commands of a real recovery, `quorate restore` and then `quorate serve`, as child processes. It
//! therefore measures what a person would run, and never needs memory for two trees. The source is only read. The copy
//! is a standalone server on loopback that inherits no settings, so it knows no other server.

mod copy;
mod restore;
mod scratch;

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use jiff::Timestamp;
use quorate_zkcli::terminal::{self, Shape};
use thiserror::Error;
use tokio::signal::unix::{SignalKind, signal};

use self::copy::CopyServer;
use self::scratch::ScratchDir;

/// The arguments of `quorate drill`.
#[derive(Debug, Args)]
pub struct DrillArguments {
    /// Address of a backup, such as s3://BUCKET/FOLDER; or a data directory, also of a running server; or a snapshot file
    source: String,
    /// File with the age key of an encrypted backup
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The dataLogDir that belongs to the data directory, if it has one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Directory in which the copy is stored during the drill [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    /// After the checks, serve clients until Ctrl-C
    #[arg(long)]
    keep: bool,
    /// Client port of the copy on 127.0.0.1 [default: a free port]
    #[arg(long)]
    port: Option<u16>,
}

/// The reason why a drill did not pass.
#[derive(Debug, Error)]
pub enum DrillError {
    /// An operation on a local file, port or process failed.
    #[error("the drill failed: cannot {what}: {source}")]
    Io {
        /// The operation.
        what: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The source could not be restored, or the copy failed a check.
    #[error("the drill failed: {0}")]
    Failed(String),
    /// A signal ended the drill before its result.
    #[error("the drill was interrupted")]
    Interrupted,
}

fn cannot(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> DrillError {
    let what = what.into();
    move |source| DrillError::Io { what, source }
}

/// Runs a drill, and removes the copy whatever the outcome.
///
/// # Errors
/// Fails if the restore fails or warns, if the copy fails a check, or on a signal before the result.
pub fn run(arguments: &DrillArguments) -> Result<(), DrillError> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build();
    runtime
        .map_err(cannot("start the runtime"))?
        .block_on(async {
            let stop = stop_signal().map_err(cannot("handle signals"))?;
            let parent = arguments.scratch.clone().unwrap_or_else(std::env::temp_dir);
            let scratch = ScratchDir::create(&parent)?;
            let outcome = run_until(stop, arguments, &scratch).await;
            match (outcome, scratch.remove()) {
                (Err(first), Err(second)) => {
                    eprintln!("{first}");
                    Err(second)
                }
                (outcome, removed) => outcome.and(removed),
            }
        })
}

/// Installs the signal handlers at once, so that no signal leaves the copy behind.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

async fn run_until(
    stop: impl Future<Output = ()>,
    arguments: &DrillArguments,
    scratch: &ScratchDir,
) -> Result<(), DrillError> {
    tokio::pin!(stop);
    // Ctrl-C also ends the child processes, which must not count as their failure.
    let mut server = tokio::select! {
        biased;
        () = &mut stop => return Err(DrillError::Interrupted),
        server = rehearse(arguments, scratch) => server?,
    };
    if !arguments.keep {
        return Ok(());
    }
    print(&format!(
        "the copy serves clients at {}; press Ctrl-C to remove it",
        server.address
    ))?;
    tokio::select! {
        biased;
        () = stop => Ok(()),
        error = server.exited() => Err(error),
    }
}

/// Restores, starts and checks the copy, and prints the report.
async fn rehearse(
    arguments: &DrillArguments,
    scratch: &ScratchDir,
) -> Result<CopyServer, DrillError> {
    let (began, began_at) = (Instant::now(), Timestamp::now());
    let point = restore::run(arguments, &scratch.data_dir()).await?;
    let restored = began.elapsed();
    let mut server = CopyServer::start(scratch, arguments.port)?;
    let status = server.wait_serving().await?;
    server.check_write().await?;
    let took = began.elapsed();
    copy::check_tree(&status, &scratch.data_dir())?;
    print(&format!(
        "recovery point: {}\nrecovery time: {:.1} s, of which the restore took {:.1} s\n\
         checked: {} nodes, the digest {}, a write and a read\nthe drill passed",
        restore::describe(&point, began_at),
        took.as_secs_f64(),
        restored.as_secs_f64(),
        status.nodes.saturating_sub(1),
        status.digest
    ))?;
    Ok(server)
}

/// Unlike [`terminal::write_line`], returns if the output is closed, so that the copy is still removed.
fn print(text: &str) -> Result<(), DrillError> {
    use std::io::Write as _;
    let text = terminal::escaped(text, Shape::Lines);
    writeln!(std::io::stdout(), "{text}").map_err(cannot("print the report"))
}
