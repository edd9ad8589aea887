//! Provides the three-server ensemble for an application test, and kills its leader while the application writes.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, wait_for};
use tempfile::TempDir;

/// Number of acknowledged writes before the leader is killed, and again after a new one is elected.
const WRITES: usize = 50;

/// Timeout for all writes. The application may have to establish a new session.
const WRITES_LIMIT: Duration = Duration::from_secs(180);

/// Delay before the next write after a failed one.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout of the session that creates the application's root znode.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The three-server ensemble that an application under test uses.
#[derive(Debug)]
pub struct Servers {
    ensemble: Ensemble,
    killed: Option<u8>,
}

impl Servers {
    /// Starts them.
    ///
    /// # Errors
    /// When one does not serve.
    pub fn start(kind: Kind) -> Result<Self> {
        let ensemble = Ensemble::start(kind, 3, &Settings::default())?;
        Ok(Self {
            ensemble,
            killed: None,
        })
    }

    /// Ends them, and keeps their directory and that of the program that used them.
    #[must_use]
    pub fn keep(self, mut program: TempDir) -> [PathBuf; 2] {
        program.disable_cleanup(true);
        [program.path().to_owned(), self.ensemble.keep()]
    }

    /// Their connect string.
    #[must_use]
    pub fn connect_string(&self) -> String {
        self.ensemble.connect_string()
    }

    /// Their ports for clients, on loopback.
    #[must_use]
    pub fn ports(&self) -> Vec<u16> {
        let addresses = self.ensemble.addresses();
        addresses.iter().map(|address| address.port()).collect()
    }

    /// Creates the path that a program has to itself and does not create.
    ///
    /// # Errors
    /// When the servers refuse it.
    pub fn create_root(&self, path: &str) -> Result<()> {
        let addresses = self.ensemble.addresses();
        let address = *addresses.first().context("no servers")?;
        let mut client = Client::connect(address, SESSION_TIMEOUT)?;
        client.create(path, b"", PERSISTENT)?;
        Ok(client.close()?)
    }

    /// Ends the leader with SIGKILL.
    ///
    /// # Errors
    /// When none leads.
    pub fn kill_leader(&mut self) -> Result<()> {
        let leader = self.ensemble.leader()?;
        self.ensemble.server(leader)?.kill()?;
        self.killed = Some(leader);
        Ok(())
    }

    /// Starts the killed leader again.
    ///
    /// # Errors
    /// When none was killed, or it does not serve.
    pub fn start_killed(&mut self) -> Result<()> {
        let killed = self.killed.take().context("no leader was killed")?;
        self.ensemble.server(killed)?.start()?;
        self.ensemble.wait_serving()
    }

    /// Kills the leader while `write` writes one number after the other, until some are written with the next leader.
    /// Returns the numbers that were acknowledged.
    ///
    /// # Errors
    /// When the program does not get to write again in time.
    pub fn write_while_leader_is_killed(
        &mut self,
        mut write: impl FnMut(u32) -> Result<()>,
    ) -> Result<BTreeSet<u32>> {
        let written = AtomicUsize::new(0);
        let has_next_leader = AtomicBool::new(false);
        let fault = || {
            wait_for("writes before the leader is killed", WRITES_LIMIT, || {
                let written = written.load(Ordering::Relaxed);
                let enough = (written >= WRITES).then_some(());
                enough.ok_or_else(|| format!("{written} are acknowledged"))
            })?;
            self.kill_leader()?;
            self.ensemble.leader()?;
            has_next_leader.store(true, Ordering::Relaxed);
            anyhow::Ok(())
        };
        thread::scope(|scope| {
            let fault = scope.spawn(fault);
            let began = Instant::now();
            let mut acknowledged = BTreeSet::new();
            let mut with_next_leader = 0;
            let mut last_failure = None;
            for number in 0.. {
                let has_next_leader = has_next_leader.load(Ordering::Relaxed);
                match write(number) {
                    Ok(()) => {
                        acknowledged.insert(number);
                        written.store(acknowledged.len(), Ordering::Relaxed);
                        with_next_leader += usize::from(has_next_leader);
                    }
                    Err(error) => {
                        last_failure = Some(error);
                        thread::sleep(RETRY_INTERVAL);
                    }
                }
                if with_next_leader == WRITES || began.elapsed() > WRITES_LIMIT {
                    break;
                }
            }
            fault
                .join()
                .map_err(|_| anyhow!("the thread that kills the leader panicked"))??;
            ensure!(
                with_next_leader == WRITES,
                "{with_next_leader} of {WRITES} writes were acknowledged with the next leader; the last failure: {:#}",
                last_failure.unwrap_or_else(|| anyhow!("none"))
            );
            Ok(acknowledged)
        })
    }
}

/// Holds what a program has against what it acknowledged.
///
/// # Errors
/// When something is missing.
pub fn ensure_complete(acknowledged: &BTreeSet<u32>, found: &BTreeSet<u32>) -> Result<()> {
    let missing: Vec<&u32> = acknowledged.difference(found).collect();
    ensure!(
        missing.is_empty(),
        "{} of {} acknowledged writes are missing: {missing:?}",
        missing.len(),
        acknowledged.len()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completeness_check_lists_missing_acknowledged_writes() {
        let acknowledged = BTreeSet::from([1, 2, 3]);
        ensure_complete(&acknowledged, &BTreeSet::from([1, 2, 3, 4])).unwrap();
        let error = ensure_complete(&acknowledged, &BTreeSet::from([1, 3, 4])).unwrap_err();
        assert_eq!(
            error.to_string(),
            "1 of 3 acknowledged writes are missing: [2]"
        );
    }
}
