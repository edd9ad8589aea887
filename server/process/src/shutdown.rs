//! Process termination: graceful shutdown on a signal, restart by `exec`, and immediate exit on a fatal error.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tracing::{error, info};

/// Maximum time to wait for the driver and the storage thread at shutdown, so that a stuck disk cannot delay the exit.
pub const SHUTDOWN_MAX: Duration = Duration::from_secs(5);

/// Delay before a requested restart, so that the HTTP response can reach the caller first.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Exit codes of Apache ZooKeeper 3.9 (`ExitCode`).
pub mod exit_code {
    /// An unexpected error.
    pub const UNEXPECTED: i32 = 1;
    /// Invalid arguments or configuration.
    pub const INVALID_INVOCATION: i32 = 2;
    /// The data directory cannot be used.
    pub const DATA_DIR: i32 = 3;
    /// The admin port cannot be bound.
    pub const ADMIN: i32 = 4;
    /// A snapshot could not be written.
    pub const SNAPSHOT: i32 = 10;
    /// The election port cannot be bound.
    pub const ELECTION_PORT: i32 = 14;
}

/// Waits for SIGTERM or SIGINT.
///
/// # Errors
/// Fails if the signal handlers cannot be installed.
pub async fn wait_for_signal() -> std::io::Result<()> {
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = term.recv() => info!("SIGTERM: stopping"),
        _ = int.recv() => info!("SIGINT: stopping"),
    }
    Ok(())
}

/// The reason why a server shut down without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutdownReason {
    /// The process received SIGTERM or SIGINT.
    Stopped {
        /// The earliest time at which the process may exit.
        exit_at: Instant,
    },
    /// The server must restart from its on-disk state.
    Restart,
}

/// Signals the process to shut down cleanly and restart from its on-disk state. Clones share the signal.
#[derive(Debug, Clone, Default)]
pub struct RestartSignal(Arc<Notify>);

impl RestartSignal {
    /// Requests an immediate restart.
    pub fn request(&self) {
        self.0.notify_one();
    }

    /// Requests a restart after a short delay, which lets the HTTP response reach the caller. A caller that misses the
    /// response can learn the outcome from `/v1/status`.
    pub fn request_soon(&self) {
        let signal = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(RESTART_DELAY).await;
            signal.request();
        });
    }

    /// Waits until a restart is requested.
    pub async fn requested(&self) {
        self.0.notified().await;
    }
}

/// Re-executes the program in the same process, which discards all in-memory state without terminating the container.
/// Returns only if `exec` fails.
#[must_use]
pub fn re_exec() -> std::io::Error {
    info!("starting again");
    let mut arguments = std::env::args_os();
    // On Linux, `/proc/self/exe` refers to the running binary even if its file has been replaced.
    let program = match cfg!(target_os = "linux") {
        true => Ok("/proc/self/exe".into()),
        false => std::env::current_exe(),
    };
    let mut command = match program {
        Ok(program) => Command::new(program),
        Err(error) => return error,
    };
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    command.args(arguments).exec()
}

/// Logs `why` and exits immediately. A server that cannot write, or whose state is in doubt, must not answer another
/// request. No flush is needed, because everything acknowledged is already on disk.
pub fn fatal(code: i32, why: &str) -> ! {
    error!("{why}; exiting with code {code}");
    std::process::exit(code)
}
