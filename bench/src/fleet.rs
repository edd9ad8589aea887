//! Runs the servers of one measurement: starts them on a fresh, prepopulated tree and stops them on drop.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::options::Options;
use super::space::{DiskBudget, DiskBudgetMonitor};
use super::tree::TreeCache;
use super::usage;
use quorate_e2e::peers::{Ensemble, Kind, Server, Settings, four_letter};

/// Base JVM heap for Apache servers, in MiB. This is the default of Apache's start script, and suffices for small
/// trees.
const HEAP_MIB: u64 = 1_000;

/// Additional JVM heap per znode, in KiB, including headroom for garbage.
const HEAP_KIB_PER_NODE: u64 = 1;

/// The parameters for running one scenario against one server implementation.
#[derive(Debug)]
pub struct ScenarioContext<'a> {
    /// The command-line options.
    pub options: &'a Options,
    /// Cache of generated snapshots that prepopulate the servers.
    pub trees: &'a mut TreeCache,
    /// The server implementation: Quorate or Apache.
    pub kind: Kind,
    /// Number of servers in the ensemble.
    pub servers: usize,
}

/// A running ensemble under test, with a monitor of its disk usage.
#[derive(Debug)]
pub struct Fleet {
    /// The server processes.
    pub ensemble: Ensemble,
    disk_monitor: DiskBudgetMonitor,
    /// The transaction log directory. Declared last, so that it is removed after the servers have stopped.
    _logs: Option<TempDir>,
}

/// Resource usage of the servers since they started.
#[derive(Debug, Clone)]
pub struct Usage {
    /// Total CPU time of all servers.
    pub cpu_time: Duration,
    /// Total time that the servers spent in serial request processing, under their core lock. `None` if any server does
    /// not report this metric.
    pub locked: Option<Duration>,
    /// Resident memory of each server, in bytes.
    pub resident: Vec<u64>,
    /// Highest peak resident memory of any server, in bytes.
    pub peak: u64,
}

impl Usage {
    /// Growth of the servers' combined resident memory since `before`, in bytes.
    #[must_use]
    pub fn memory_growth(&self, before: &Self) -> f64 {
        let sum = |usage: &Self| usage.resident.iter().sum::<u64>() as f64;
        sum(self) - sum(before)
    }
}

impl Fleet {
    /// Starts servers on a tree of `nodes` znodes, with a JVM heap sized for `nodes_max`. `lines` are appended to their
    /// configuration.
    ///
    /// # Errors
    /// Fails if a server does not start serving.
    pub fn start(
        turn: &mut ScenarioContext<'_>,
        nodes: u64,
        nodes_max: u64,
        lines: Vec<String>,
    ) -> Result<Self> {
        let options = turn.options;
        // Use production settings: durable writes and, unless overridden, the default snapshot interval.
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
            turn.trees.install(nodes, options.data, &directory)?;
        }
        let servers = ensemble.servers.iter();
        let directories = data().chain(servers.filter_map(|s| s.data_log_directory.clone()));
        let directories = directories.map(|data| data.join("version-2")).collect();
        let mut fleet = Self {
            disk_monitor: DiskBudgetMonitor::new(DiskBudget::new(directories, options.space << 30)),
            ensemble,
            _logs: logs,
        };
        fleet.ensemble.start_all()?;
        fleet.ensemble.wait_serving()?;
        Ok(fleet)
    }

    /// The servers' client addresses.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.ensemble.addresses()
    }

    /// Samples the servers' CPU and memory usage.
    ///
    /// # Errors
    /// Fails if a server has exited.
    pub fn usage(&mut self) -> Result<Usage> {
        let mut usage = Usage {
            cpu_time: Duration::ZERO,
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
            usage.cpu_time += usage::process_cpu_time(process.id())?;
            usage.resident.push(memory.resident);
            usage.peak = usage.peak.max(memory.peak);
        }
        Ok(usage)
    }

    /// Total number of open file descriptors of all servers.
    ///
    /// # Errors
    /// Fails if a server has exited.
    pub fn open_files(&mut self) -> Result<usize> {
        let servers = self.ensemble.servers.iter_mut();
        servers
            .map(|server| usage::open_files(server.process()?.id()))
            .sum()
    }

    /// Returns the number of snapshots seen so far, including deleted ones.
    ///
    /// # Errors
    /// Fails if the data directories exceed the `--space` limit.
    pub fn snapshots(&self) -> Result<usize> {
        self.disk_monitor.enforce()
    }
}

/// Reads how long a server has spent in serial request processing, under its core lock. `None` for Apache, which lacks
/// the metric, and for a server that is not serving.
fn locked_time(server: &Server) -> Option<Duration> {
    let seconds = four_letter::monitored(server.client_address(), "zk_core_busy_seconds_total");
    Duration::try_from_secs_f64(seconds.ok()?.parse().ok()?).ok()
}
