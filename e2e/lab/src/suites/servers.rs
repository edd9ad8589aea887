//! Provides the three-server ensemble for an application test, and injects faults while the application writes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::client::NODE_EXISTS;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, tree};

/// Number of acknowledged writes before a fault, and again after it.
const WRITES: usize = 50;

/// Timeout for the application to complete [`WRITES`] writes. It is long because the application may first need a new session.
const WRITES_LIMIT: Duration = Duration::from_secs(180);

/// Delay before the next write after a failed one.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout of the session that creates the application's root znode.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The three-server ensemble that an application under test uses.
#[derive(Debug)]
pub(super) struct Servers {
    ensemble: Ensemble,
    pub(super) kind: Kind,
}

impl Servers {
    pub(super) fn start(kind: Kind, extra: Vec<String>) -> Result<Self> {
        let settings = Settings {
            extra,
            ..Settings::default()
        };
        let ensemble = Ensemble::start(kind, 3, &settings)?;
        Ok(Self { ensemble, kind })
    }

    /// Kills the servers, and returns the directory with their logs.
    pub(super) fn keep(self) -> PathBuf {
        self.ensemble.keep()
    }

    pub(super) fn connect_string(&self) -> String {
        self.ensemble.connect_string()
    }

    /// The client ports, on loopback.
    pub(super) fn ports(&self) -> Vec<u16> {
        let addresses = self.ensemble.addresses();
        addresses.iter().map(SocketAddr::port).collect()
    }

    fn leaders_address(&self) -> Result<SocketAddr> {
        let id = self.ensemble.leader()?;
        let leader = self.ensemble.servers.iter().find(|server| server.id == id);
        Ok(leader.context("no leader")?.client_address())
    }

    /// Creates an application's chroot, unless it exists.
    pub(super) fn create_root(&self, path: &str) -> Result<()> {
        let mut client = Client::connect(self.leaders_address()?, SESSION_TIMEOUT)?;
        match client.create(path, b"", PERSISTENT) {
            Err(error) if error.code() != Some(NODE_EXISTS) => Err(error.into()),
            Ok(_) | Err(_) => Ok(client.close()?),
        }
    }

    /// The sessions that have ephemeral nodes.
    pub(super) fn ephemeral_owners(&self) -> Result<BTreeSet<i64>> {
        let tree = tree::read(self.leaders_address()?)?;
        let owners = tree.values().map(|(_, stat)| stat.ephemeral_owner);
        Ok(owners.filter(|owner| *owner != 0).collect())
    }

    /// Kills the leader with SIGKILL, and waits until a new leader is elected.
    pub(super) fn kill_leader(&mut self) -> Result<()> {
        let leader = self.ensemble.leader()?;
        self.ensemble.server(leader)?.kill()?;
        self.ensemble.leader().map(drop)
    }

    /// Starts the stopped servers, and waits until all serve.
    pub(super) fn start_stopped(&mut self) -> Result<()> {
        self.ensemble.start_all()?;
        self.ensemble.wait_serving()
    }

    /// Kills the leader, and starts it with an empty disk once the other servers have a leader.
    pub(super) fn replace_leaders_disk(&mut self) -> Result<()> {
        let leader = self.ensemble.leader()?;
        self.kill_leader()?;
        self.ensemble.server(leader)?.empty()?;
        self.ensemble.configure()?;
        self.start_stopped()
    }

    /// Restarts one server at a time with SIGTERM, the leader last.
    pub(super) fn restart_each(&mut self) -> Result<()> {
        self.ensemble
            .restart_order()?
            .into_iter()
            .try_for_each(|id| {
                self.ensemble.server(id)?.terminate()?;
                self.start_stopped()
            })
    }

    /// Calls `write` with the numbers from `first` on: before `fault`, during it and after it. Returns the numbers that
    /// were acknowledged.
    pub(super) fn write_during(
        &mut self,
        fault: fn(&mut Self) -> Result<()>,
        first: u32,
        write: impl FnMut(u32) -> Result<()>,
    ) -> Result<BTreeSet<u32>> {
        let mut writer = Writer {
            write,
            next: first,
            acknowledged: BTreeSet::new(),
            last_failure: None,
        };
        writer.write_more().context("before the fault")?;
        thread::scope(|scope| {
            let fault = scope.spawn(|| fault(self));
            while !fault.is_finished() {
                writer.attempt();
            }
            fault.join().map_err(|_| anyhow!("the fault panicked"))?
        })?;
        writer.write_more().context("after the fault")?;
        Ok(writer.acknowledged)
    }
}

/// Writes consecutive numbers, and records which were acknowledged.
struct Writer<F> {
    write: F,
    next: u32,
    acknowledged: BTreeSet<u32>,
    last_failure: Option<anyhow::Error>,
}

impl<F: FnMut(u32) -> Result<()>> Writer<F> {
    fn attempt(&mut self) {
        match (self.write)(self.next) {
            Ok(()) => drop(self.acknowledged.insert(self.next)),
            Err(error) => {
                self.last_failure = Some(error);
                thread::sleep(RETRY_INTERVAL);
            }
        }
        self.next += 1;
    }

    /// Keeps writing through the application until it has acknowledged [`WRITES`] more writes.
    fn write_more(&mut self) -> Result<()> {
        let (began, before) = (Instant::now(), self.acknowledged.len());
        while self.acknowledged.len() < before + WRITES {
            ensure!(
                began.elapsed() < WRITES_LIMIT,
                "{} of {WRITES} writes were acknowledged; the last failure: {:#}",
                self.acknowledged.len() - before,
                self.last_failure.take().unwrap_or_else(|| anyhow!("none"))
            );
            self.attempt();
        }
        Ok(())
    }
}
