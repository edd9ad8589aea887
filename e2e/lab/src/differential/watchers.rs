//! A herd of clients that watch one large value, and read it after each change.

use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::Client;

use super::verdict::{Measure, Measurements};

const PATH: &str = "/view";
const VALUE_BYTES: usize = 900_000;
const WATCHERS_PER_SERVER: usize = 15;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The session timeout. The watchers send no pings.
const SESSION: Duration = Duration::from_secs(40);

enum Report {
    Written,
    /// A watch has fired. The fields are the server's index, and the milliseconds since the leader received the write.
    Fired(usize, u64),
    Disconnected,
}

/// The running watcher clients. Each thread exits at its next report after this value is dropped, or when its server stops.
pub(super) struct Watchers {
    reports: Receiver<Report>,
    servers: usize,
}

impl Watchers {
    /// Connects watchers to each of `servers`, and starts a writer on the first server.
    pub(super) fn start(servers: &[SocketAddr]) -> Result<Self> {
        let (sender, reports) = mpsc::channel();
        let mut writer = Client::connect(*servers.first().context("no server")?, SESSION)?;
        writer.create(PATH, &[], 0)?;
        for (position, address) in servers.iter().enumerate() {
            for _ in 0..WATCHERS_PER_SERVER {
                let mut client = Client::connect(*address, SESSION)?;
                client.sync()?;
                client.get(PATH, true)?;
                repeat(&sender, move || {
                    client.wait_for_event()?;
                    let fired_at = now_ms();
                    let written_at = client.get(PATH, true)?.1.mtime.try_into()?;
                    Ok(Report::Fired(position, fired_at.saturating_sub(written_at)))
                });
            }
        }
        repeat(&sender, move || {
            thread::sleep(WRITE_INTERVAL);
            writer.set(PATH, &vec![b'x'; VALUE_BYTES])?;
            Ok(Report::Written)
        });
        let servers = servers.len();
        Ok(Self { reports, servers })
    }

    /// Adds the watchers' disconnects to `result`, and the median notification delay of the slowest server.
    pub(super) fn finish(self, result: &mut Measurements) {
        let mut delays = vec![Vec::new(); self.servers];
        for report in self.reports.try_iter() {
            match report {
                Report::Written => {}
                Report::Fired(position, ms) => delays
                    .get_mut(position)
                    .into_iter()
                    .for_each(|all| all.push(ms)),
                Report::Disconnected => {
                    for measure in [Measure::Disconnects, Measure::LocklessDisconnects] {
                        *result.values.entry(measure).or_default() += 1;
                    }
                }
            }
        }
        let median = |mut all: Vec<u64>| {
            all.sort_unstable();
            all.get(all.len() / 2).copied()
        };
        let longest = delays.into_iter().filter_map(median).max();
        result
            .values
            .extend(longest.map(|ms| (Measure::WatchDelay, ms)));
    }
}

/// Runs `step` in a loop on a new thread, and sends each result to `reports`, until the first failure.
fn repeat(reports: &Sender<Report>, mut step: impl FnMut() -> Result<Report> + Send + 'static) {
    let reports = reports.clone();
    thread::spawn(move || {
        loop {
            let report = step().unwrap_or(Report::Disconnected);
            let is_last = matches!(report, Report::Disconnected);
            if reports.send(report).is_err() || is_last {
                return;
            }
        }
    });
}
