//! Generates a steady write load through one address, and records the acknowledged writes and their times. Unlike
//! `quorate_testkit::load`, it measures write gaps, and several loads can share an ensemble under different parent znodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, Failure, wait_for};

use super::connect;

/// Reply timeout, after which a writer reconnects.
const REPLY_LIMIT: Duration = Duration::from_secs(4);
/// Retry delay after a failed connection attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Pause between the writes of one writer, which keeps the load moderate.
const WRITE_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
struct Record {
    /// Acknowledged nodes and their data.
    acknowledged: BTreeMap<String, Vec<u8>>,
    /// Arrival time of each acknowledgement.
    times: Vec<Instant>,
}

/// Writers that run until they are stopped.
#[derive(Debug)]
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    record: Arc<Mutex<Record>>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    /// Creates `base` and starts `writers` writers, each creating nodes below it.
    pub(super) fn start(address: SocketAddr, base: &str, writers: usize) -> Result<Self> {
        Self::start_with(address, base, writers, 0)
    }

    /// Like [`Load::start`], but each znode has at least `data_len` bytes of data.
    pub(super) fn start_with(
        address: SocketAddr,
        base: &str,
        writers: usize,
        data_len: usize,
    ) -> Result<Self> {
        let mut client = connect::client(address)?;
        client.create(base, b"", flags::PERSISTENT)?;
        client.close()?;
        let stop = Arc::new(AtomicBool::new(false));
        let record = Arc::new(Mutex::new(Record::default()));
        let spawn = |writer| {
            let (stop, record, base) = (Arc::clone(&stop), Arc::clone(&record), base.to_owned());
            std::thread::spawn(move || write(writer, address, &base, data_len, &stop, &record))
        };
        let writers = (0..writers).map(spawn).collect();
        Ok(Self {
            stop,
            record,
            writers,
        })
    }

    /// Waits until `more` additional writes have been acknowledged.
    pub(super) fn wait_more(&self, more: usize, within: Duration) -> Result<()> {
        let from = self.acknowledged();
        wait_for("acknowledged writes", within, || {
            let got = self.acknowledged() - from;
            ensure!(got >= more, "{got} of {more}");
            Ok(())
        })
    }

    /// Number of acknowledged writes so far.
    pub(super) fn acknowledged(&self) -> usize {
        self.record.lock().map(|r| r.times.len()).unwrap_or(0)
    }

    /// Returns a copy of the znodes acknowledged so far, with their data.
    pub(super) fn acknowledged_so_far(&self) -> BTreeMap<String, Vec<u8>> {
        let record = self.record.lock();
        record.map(|r| r.acknowledged.clone()).unwrap_or_default()
    }

    /// The longest time without an acknowledgement since `from`.
    pub(super) fn longest_gap_since(&self, from: Instant) -> Duration {
        let pauses = self.pauses_since(from).into_iter();
        let lengths = pauses.map(|pause| pause.end - pause.start);
        lengths.max().unwrap_or_default()
    }

    /// Returns the intervals between consecutive acknowledgements, from `from` until now.
    pub(super) fn pauses_since(&self, from: Instant) -> Vec<Range<Instant>> {
        let record = self.record.lock();
        let mut times = record.map(|r| r.times.clone()).unwrap_or_default();
        times.retain(|at| *at >= from);
        let starts = [from].into_iter().chain(times.clone());
        let ends = times.into_iter().chain([Instant::now()]);
        starts.zip(ends).map(|(start, end)| start..end).collect()
    }

    /// Stops the writers, and returns the acknowledged znodes with their data.
    pub(super) fn finish(mut self) -> Result<BTreeMap<String, Vec<u8>>> {
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.writers.drain(..) {
            if writer.join().is_err() {
                bail!("a writer panicked");
            }
        }
        let mut record = self
            .record
            .lock()
            .map_err(|_| anyhow::anyhow!("a writer panicked"))?;
        Ok(std::mem::take(&mut record.acknowledged))
    }
}

impl Drop for Load {
    /// Stops the writers, so that a failed check does not disturb the next check.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn write(
    writer: usize,
    address: SocketAddr,
    base: &str,
    data_len: usize,
    stop: &AtomicBool,
    record: &Mutex<Record>,
) {
    let mut number = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        let Ok(mut client) = Client::connect(address, REPLY_LIMIT) else {
            std::thread::sleep(RETRY_PAUSE);
            continue;
        };
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            let path = format!("{base}/w{writer}-{number:08}");
            let data = format!("{writer}:{number:0data_len$}").into_bytes();
            match client.create(&path, &data, flags::PERSISTENT) {
                Ok(path) => {
                    let Ok(mut record) = record.lock() else {
                        return;
                    };
                    record.acknowledged.insert(path, data);
                    record.times.push(Instant::now());
                }
                Err(Failure::Refused(_)) => {}
                Err(_) => break,
            }
            std::thread::sleep(WRITE_PAUSE);
        }
    }
}
