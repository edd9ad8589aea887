//! A bare flush probe: appends to a file beside the transaction logs and flushes it, while a measurement runs. It shows
//! what a flush costs without a server, and whether the disk stalled.

use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tempfile::NamedTempFile;

use super::millis;

/// Pause between flushes. Twenty per second are few beside the thousands of a server.
const INTERVAL: Duration = Duration::from_millis(50);

/// Bytes per append, about one transaction.
const RECORD_LEN: usize = 256;

/// A running probe, which stops on drop.
#[derive(Debug)]
pub struct FlushProbe {
    /// The duration of each flush in ms. Locked during a flush, so that a reader cannot miss a stall in progress.
    flushes: Arc<Mutex<Vec<io::Result<f64>>>>,
    /// The probe's thread, which ends when the sender is dropped.
    thread: Option<(SyncSender<()>, JoinHandle<()>)>,
}

impl FlushProbe {
    /// Starts to flush a temporary file in `directory`.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn start(directory: &Path) -> Result<Self> {
        let mut file = NamedTempFile::new_in(directory).context("cannot start the flush probe")?;
        let flushes = Arc::new(Mutex::new(Vec::new()));
        let (stop, stopped) = mpsc::sync_channel(0);
        let shared = Arc::clone(&flushes);
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let mut flushes = shared.lock().unwrap_or_else(PoisonError::into_inner);
                flushes.push(timed_flush(&mut file));
            }
        });
        Ok(Self {
            flushes,
            thread: Some((stop, thread)),
        })
    }

    /// Returns the duration of each flush so far, in ms.
    ///
    /// # Errors
    /// Fails if a flush has failed.
    pub fn durations_ms(&self) -> Result<Vec<f64>> {
        let flushes = self.flushes.lock().unwrap_or_else(PoisonError::into_inner);
        let durations = flushes.iter().map(|flush| match flush {
            Ok(duration) => Ok(*duration),
            Err(error) => bail!("the flush probe failed: {error}"),
        });
        durations.collect()
    }
}

impl Drop for FlushProbe {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            // Wait until the file is closed, or its disk could not be unmounted. The panic hook reports a panic.
            drop(thread.join());
        }
    }
}

fn timed_flush(file: &mut NamedTempFile) -> io::Result<f64> {
    let began = Instant::now();
    file.write_all(&[b'p'; RECORD_LEN])?;
    file.as_file().sync_data()?;
    Ok(millis(began.elapsed()))
}
