//! The servers of one measurement: started afresh, on a tree of any size, and stopped when dropped.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::options::Options;
use super::space::{Keeper, Space};
use super::tree::Trees;
use super::usage;
use quorate_e2e::peers::{Ensemble, Kind, Server, Settings, four_letter};

/// Heap of Apache's servers, MiB: that of its start script, which is enough for small trees.
const HEAP_MIB: u64 = 1_000;

/// What a node may take of it, KiB, with room for garbage.
const HEAP_KIB_PER_NODE: u64 = 1;

/// What is needed to start servers.
#[derive(Debug)]
pub struct Turn<'a> {
    /// What the person wants.
    pub options: &'a Options,
    /// Where trees come from.
    pub trees: &'a mut Trees,
    /// Which servers.
    pub kind: Kind,
    /// How many.
    pub servers: usize,
}

/// Running servers.
#[derive(Debug)]
pub struct Fleet {
    /// The servers.
    pub ensemble: Ensemble,
    keeper: Keeper,
    /// Removed after the servers have stopped.
    _logs: Option<TempDir>,
}

/// What the servers took so far.
#[derive(Debug, Clone)]
pub struct Usage {
    /// Processor time of all of them.
    pub processor: Duration,
    /// The time in which the cores were locked; `None` if a server does not say.
    pub locked: Option<Duration>,
    /// Resident memory of each, bytes.
    pub resident: Vec<u64>,
    /// The most that one ever had, bytes.
    pub peak: u64,
}

impl Usage {
    /// By how much the memory of all servers grew since `before`, bytes.
    #[must_use]
    pub fn grown(&self, before: &Self) -> f64 {
        let sum = |usage: &Self| usage.resident.iter().sum::<u64>() as f64;
        sum(self) - sum(before)
    }
}

impl Fleet {
    /// Starts servers on a tree with `nodes` nodes that may grow to `nodes_max`; `lines` are further lines of
    /// their configuration.
    ///
    /// # Errors
    /// When one does not come up.
    pub fn start(
        turn: &mut Turn<'_>,
        nodes: u64,
        nodes_max: u64,
        lines: Vec<String>,
    ) -> Result<Self> {
        let options = turn.options;
        // Nothing that a user would not have: durable writes, the interval of snapshots that is the default.
        let settings = Settings {
            tick: Duration::from_secs(2),
            extra: lines,
            place: Some(options.directory()?),
            ..Settings::default()
        };
        let heap = HEAP_MIB + nodes_max * HEAP_KIB_PER_NODE / 1024;
        let heap = format!("-Xmx{}m", options.heap.unwrap_or(heap));
        let kinds = vec![turn.kind; turn.servers];
        let logs = options.log_directory.as_ref().map(TempDir::new_in);
        let logs = logs
            .transpose()
            .context("cannot write to --log-directory")?;
        let ensemble = Ensemble::placed(&kinds, &settings, |server| {
            let own = |logs: &TempDir| logs.path().join(server.id.to_string());
            server.data_log_directory = logs.as_ref().map(own);
            server.give_java_options(vec![heap.clone()]);
        })?;
        let data = || ensemble.servers.iter().map(Server::data_directory);
        for directory in data() {
            turn.trees.plant(nodes, options.data, &directory)?;
        }
        let servers = ensemble.servers.iter();
        let directories = data().chain(servers.filter_map(|s| s.data_log_directory.clone()));
        let directories = directories.map(|data| data.join("version-2")).collect();
        let mut fleet = Self {
            keeper: Keeper::new(Space::new(directories, options.space << 30)),
            ensemble,
            _logs: logs,
        };
        fleet.ensemble.start_all()?;
        fleet.ensemble.wait_serving()?;
        Ok(fleet)
    }

    /// Where clients find the servers.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.ensemble.addresses()
    }

    /// What the servers took so far.
    ///
    /// # Errors
    /// When one is gone.
    pub fn usage(&mut self) -> Result<Usage> {
        let mut usage = Usage {
            processor: Duration::ZERO,
            locked: Some(Duration::ZERO),
            resident: Vec::new(),
            peak: 0,
        };
        for server in &mut self.ensemble.servers {
            let id = server.id;
            let locked = usage.locked.zip(locked_time(server));
            usage.locked = locked.map(|(sum, own)| sum + own);
            let process = server.process()?;
            let memory = process
                .memory()
                .with_context(|| format!("server {id} ended"))?;
            usage.processor += usage::of_process(process.id())?;
            usage.resident.push(memory.resident);
            usage.peak = usage.peak.max(memory.peak);
        }
        Ok(usage)
    }

    /// Open files and sockets of all servers.
    ///
    /// # Errors
    /// When one is gone.
    pub fn open_files(&mut self) -> Result<usize> {
        let servers = self.ensemble.servers.iter_mut();
        servers
            .map(|server| usage::open_files(server.process()?.id()))
            .sum()
    }

    /// How many snapshots there ever were.
    ///
    /// # Errors
    /// When the servers wrote more than they may.
    pub fn snapshots(&self) -> Result<usize> {
        self.keeper.look()
    }
}

/// Apache's servers have no such metric, and a server that does not serve shows none.
fn locked_time(server: &Server) -> Option<Duration> {
    let seconds = four_letter::monitored(server.client_address(), "zk_core_busy_seconds_total");
    Duration::try_from_secs_f64(seconds.ok()?.parse().ok()?).ok()
}
