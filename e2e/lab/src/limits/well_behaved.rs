//! Well-behaved clients that write and read during a stress test. They must keep their sessions and see low latency.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::flags::EPHEMERAL_SEQUENTIAL;

/// Number of clients per server.
const EACH: usize = 2;

/// Session timeout, also used as the reply timeout.
const SESSION: Duration = Duration::from_secs(30);

/// Pause between two writes.
const PAUSE: Duration = Duration::from_millis(20);

/// The running well-behaved clients.
#[derive(Debug)]
pub(crate) struct WellBehavedClients {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<Vec<Duration>>>>,
}

/// Request latency statistics: count, median, 99th percentile and maximum.
#[derive(Debug)]
pub(crate) struct Latencies {
    count: usize,
    median: Duration,
    most: Duration,
    pub(crate) longest: Duration,
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, most, longest] = [self.median, self.most, self.longest].map(|d| d.as_millis());
        write!(
            f,
            "{} requests, half within {median} ms, 99 of 100 within {most} ms, all within {longest} ms",
            self.count
        )
    }
}

impl WellBehavedClients {
    pub(crate) fn start(addresses: &[SocketAddr]) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut threads = Vec::new();
        for (n, address) in addresses
            .iter()
            .cycle()
            .take(EACH * addresses.len())
            .enumerate()
        {
            let mut client = Client::connect(*address, SESSION)?;
            let path = client.create(&format!("/honest-{n}-"), b"0", EPHEMERAL_SEQUENTIAL)?;
            let stop = stop.clone();
            let work = move || write_and_read(client, &path, &stop).with_context(|| path.clone());
            threads.push(thread::Builder::new().name("honest".into()).spawn(work)?);
        }
        Ok(Self { stop, threads })
    }

    /// Fails if a well-behaved client has stopped because of an error.
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            !self.threads.iter().any(JoinHandle::is_finished),
            "a client that means well gave up"
        );
        Ok(())
    }

    pub(crate) fn stop(self) -> Result<Latencies> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Vec::new();
        for thread in self.threads {
            all.extend(thread.join().map_err(|_| anyhow!("a client panicked"))??);
        }
        all.sort_unstable();
        let at = |per_cent: usize| all.get(all.len() * per_cent / 100).copied();
        let (Some(median), Some(most), Some(longest)) = (at(50), at(99), all.last()) else {
            bail!("nobody asked anything");
        };
        Ok(Latencies {
            count: all.len(),
            median,
            most,
            longest: *longest,
        })
    }
}

fn write_and_read(mut client: Client, path: &str, stop: &AtomicBool) -> Result<Vec<Duration>> {
    let mut took = Vec::new();
    for n in 1_u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let text = n.to_string();
        let began = Instant::now();
        client.set(path, text.as_bytes())?;
        took.push(began.elapsed());
        let began = Instant::now();
        let (data, _) = client.get(path, false)?;
        took.push(began.elapsed());
        ensure!(
            data.as_deref() == Some(text.as_bytes()),
            "{data:?} is not {n}"
        );
        thread::sleep(PAUSE);
    }
    client.close()?;
    Ok(took)
}
