//! Graceful shutdown on SIGINT and SIGTERM, so that an interrupted benchmark stops its servers and removes their data.

use std::process;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, bail};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// The conventional exit code after Ctrl-C (128 + SIGINT).
const INTERRUPTED: i32 = 130;

static STOP_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Installs handlers for SIGINT and SIGTERM. The first signal requests a graceful stop; the second exits immediately.
///
/// # Errors
/// Fails if the handlers cannot be installed.
pub fn on_signals() -> Result<()> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let (mut interrupt, mut terminate) = {
        let _inside = runtime.enter();
        (
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )
    };
    thread::spawn(move || {
        runtime.block_on(async {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if STOP_REQUESTED.swap(true, Ordering::Relaxed) {
                    process::exit(INTERRUPTED);
                }
            }
        });
    });
    Ok(())
}

/// Checks whether the benchmark may continue.
///
/// # Errors
/// Fails if a stop signal has been received.
pub fn check() -> Result<()> {
    if STOP_REQUESTED.load(Ordering::Relaxed) {
        bail!("stopped by a signal");
    }
    Ok(())
}
