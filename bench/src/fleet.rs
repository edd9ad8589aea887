//! Runs the servers of one measurement: starts them on a fresh, prepopulated tree and stops them on drop.

mod disks;
pub mod lease;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::peers::clickhouse::KEEPER_EXTENSIONS;
use quorate_testkit::peers::{Ensemble, Server, Settings, four_letter};

use self::disks::Disks;
use self::lease::{FleetLease, FleetSlot};
use super::conditions::network::Network;
use super::conditions::{Endpoint, tls};
use super::kind::Kind;
use super::options::Options;
use super::space::{DiskBudget, DiskBudgetMonitor};
use super::tree::TreeCache;
use super::usage;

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
    /// The server implementation.
    pub kind: Kind,
    /// Number of servers in the ensemble.
    pub servers: usize,
    /// Keeps the servers running from one scenario to the next. With `None`, each scenario gets fresh servers.
    pub slot: Option<&'a FleetSlot>,
}

/// A running ensemble under test, with a monitor of its disk usage.
#[derive(Debug)]
pub struct Fleet {
    /// The server processes.
    pub ensemble: Ensemble,
    kind: Kind,
    /// The endpoints of the voters, which precede the observers in `ensemble`.
    endpoints: Vec<Endpoint>,
    options: Options,
    /// Number of nodes in the initial tree.
    nodes: u64,
    heap_mib: u64,
    /// The configuration lines that the scenario asked for.
    lines: Vec<String>,
    disk_monitor: DiskBudgetMonitor,
    network: Option<Network>,
    /// Declared last, so that the disks are removed after the servers have stopped.
    disks: Disks,
}

/// Resource usage of the servers since they started.
#[derive(Debug, Clone)]
pub struct Usage {
    /// CPU time of each server, by id.
    pub cpu_times: BTreeMap<u8, Duration>,
    /// The part of the CPU time that JIT compilers have used.
    pub compiling: Duration,
    /// Total time that the servers spent in serial request processing, under their core lock. `None` if any server does
    /// not report this metric.
    pub locked: Option<Duration>,
    /// Total number of context switches of all servers.
    pub switches: u64,
    /// Resident memory of each server, in bytes.
    pub resident: Vec<u64>,
    /// Highest peak resident memory of any server, in bytes.
    pub peak: u64,
}

impl Usage {
    /// CPU time that all servers have used since `before`.
    #[must_use]
    pub fn cpu_time_since(&self, before: &Self) -> Duration {
        self.cpu_time().saturating_sub(before.cpu_time())
    }

    /// Total CPU time of all servers.
    #[must_use]
    pub fn cpu_time(&self) -> Duration {
        self.cpu_times.values().sum()
    }

    /// Growth of the servers' combined resident memory since `before`, in bytes.
    #[must_use]
    pub fn memory_growth(&self, before: &Self) -> f64 {
        let sum = |usage: &Self| usage.resident.iter().sum::<u64>() as f64;
        sum(self) - sum(before)
    }
}

impl Fleet {
    /// Starts servers on a tree of `nodes` znodes, with a JVM heap sized for `nodes_max`. `lines` are appended to their
    /// configuration. Returns the servers in `turn.slot` instead, if they have these lines and enough nodes and heap.
    ///
    /// # Errors
    /// Fails if a server does not start serving.
    pub fn start(
        turn: &mut ScenarioContext<'_>,
        nodes: u64,
        nodes_max: u64,
        lines: Vec<String>,
    ) -> Result<FleetLease> {
        let heap_mib = HEAP_MIB + nodes_max * HEAP_KIB_PER_NODE / 1024;
        let heap_mib = turn.options.heap.unwrap_or(heap_mib);
        let kept = turn.slot.and_then(FleetSlot::take).filter(|kept| {
            let all_run = kept.ensemble.servers.iter().all(Server::is_started);
            all_run && kept.nodes >= nodes && kept.heap_mib >= heap_mib && kept.lines == lines
        });
        let fleet = match kept {
            Some(mut kept) => {
                kept.options = turn.options.clone();
                kept
            }
            None => Self::start_fresh(turn, nodes, heap_mib, lines)?,
        };
        Ok(FleetLease::new(fleet, turn.slot))
    }

    fn start_fresh(
        turn: &mut ScenarioContext<'_>,
        nodes: u64,
        heap_mib: u64,
        lines: Vec<String>,
    ) -> Result<Self> {
        let options = turn.options;
        let mut extra = lines.clone();
        if options.keeper_extensions && turn.kind == Kind::Quorate {
            extra.push(KEEPER_EXTENSIONS.to_owned());
        }
        // Use production settings: durable writes and, unless overridden, the default snapshot interval.
        let settings = Settings {
            tick: Duration::from_secs(2),
            extra,
            place: Some(options.directory()?),
            ..Settings::default()
        };
        let members = turn.servers + options.conditions.observers;
        let disks = Disks::new(options, members)?;
        let (kind, binary) = turn.kind.program()?;
        let mut ensemble = Ensemble::placed(&vec![kind; members], &settings, |server| {
            server.binary.clone_from(&binary);
            server.observer = usize::from(server.id) > turn.servers;
            // This replaces the options for tests, so the JVM has its default compilers and garbage collector.
            server.give_java_options(vec![format!("-Xmx{heap_mib}m")]);
        })?;
        for server in &mut ensemble.servers {
            disks.assign(server)?;
        }
        let endpoints = ensemble.servers.iter_mut().map(|server| {
            if options.conditions.tls {
                return tls::enable(server);
            }
            let address = server.client_address();
            Ok(Endpoint { address, tls: None })
        });
        let mut endpoints: Vec<_> = endpoints.collect::<Result<_>>()?;
        endpoints.truncate(turn.servers);
        let delay = options.conditions.delay.filter(|_| turn.servers > 1);
        let network = delay.map(|delay| Network::between(&mut ensemble.servers, delay));
        let network = network.transpose()?;
        ensemble.configure()?;
        let data = || ensemble.servers.iter().map(Server::data_directory);
        for directory in data() {
            turn.trees.install(nodes, options.data, &directory)?;
        }
        let logs = |server: &Server| server.data_log_directory.clone();
        let directories = data().chain(ensemble.servers.iter().filter_map(logs));
        let directories = directories.map(|data| data.join("version-2")).collect();
        let mut fleet = Self {
            disk_monitor: DiskBudgetMonitor::new(DiskBudget::new(directories, options.space << 30)),
            ensemble,
            kind: turn.kind,
            endpoints,
            options: options.clone(),
            nodes,
            heap_mib,
            lines,
            network,
            disks,
        };
        fleet.ensemble.start_all()?;
        fleet.ensemble.wait_serving()?;
        if options.conditions.tls {
            fleet.endpoints.iter().try_for_each(tls::wait_listening)?;
        }
        Ok(fleet)
    }

    /// The options of the running scenario.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Whether the servers compile their code while they run.
    #[must_use]
    pub fn has_jit(&self) -> bool {
        self.kind == Kind::Apache
    }

    /// The relays between the servers. `None` without `--delay`, and for a standalone server.
    #[must_use]
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// A directory on the disk of the leader's transaction log.
    ///
    /// # Errors
    /// Fails if no server leads in time.
    pub fn log_disk(&self) -> Result<&Path> {
        self.disks.log_root(self.ensemble.leader()?)
    }

    /// The servers' plain client addresses, which are also open with `--tls`.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.ensemble.addresses()
    }

    /// The voters' endpoints for the load generator, in the order of `ensemble.servers`.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.endpoints.clone()
    }

    /// The endpoint of the leader, or of the standalone server.
    ///
    /// # Errors
    /// Fails if no server leads in time.
    pub fn leader_endpoint(&self) -> Result<Endpoint> {
        self.endpoint_of(self.ensemble.leader()?)
    }

    /// The endpoint of the server `id`.
    ///
    /// # Errors
    /// Fails if there is no such server.
    pub fn endpoint_of(&self, id: u8) -> Result<Endpoint> {
        let mut all = self.ensemble.servers.iter().zip(self.endpoints());
        let found = all.find_map(|(server, endpoint)| (server.id == id).then_some(endpoint));
        found.with_context(|| format!("there is no server {id}"))
    }

    /// Samples the CPU and memory usage of the servers, except those that were killed on purpose.
    ///
    /// # Errors
    /// Fails if a server has exited.
    pub fn usage(&mut self) -> Result<Usage> {
        let mut usage = Usage {
            cpu_times: BTreeMap::new(),
            compiling: Duration::ZERO,
            locked: Some(Duration::ZERO),
            switches: 0,
            resident: Vec::new(),
            peak: 0,
        };
        for server in self.ensemble.servers.iter_mut().filter(|s| s.is_started()) {
            let id = server.id;
            let locked = usage.locked.zip(locked_time(server));
            usage.locked = locked.map(|(sum, own)| sum + own);
            let process = server.process()?;
            let memory = process
                .memory()
                .with_context(|| format!("server {id} ended"))?;
            let cpu_time = usage::process_cpu_time(process.id())?;
            usage.cpu_times.insert(id, cpu_time);
            usage.compiling += usage::compiler_cpu_time(process.id())?;
            usage.switches += usage::context_switches(process.id())?;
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
