//! Routine operations on a very large tree with many watches, under a fixed rate of writes: a snapshot, the
//! synchronization of an empty follower, a backup, a restore and a rolling restart.
//!
//! The clients use the leader and one follower. The other follower, the spare, is replaced and backed up.
//!
//! Each round needs fresh servers: a restarted server writes a snapshot, which would overlap with the next round.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::{Ensemble, Server, admin, four_letter, quorate};
use quorate_testkit::shell;
use tempfile::TempDir;

use super::failover::replace_a_follower;
use super::recipe::{self, Driver, Recipe};
use crate::conditions::Endpoint;
use crate::conditions::volume::Volume;
use crate::connection::{Received, ServerMessage};
use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, RunLimits, Schedule};
use crate::kind::Kind;
use crate::measure::{Meter, latency_chart};
use crate::record::LatencyRecorder;
use crate::request::Request;
use crate::traffic::{Traffic, Workload};
use crate::tree;

/// Defaults for `--nodes`, `--rate` and `--snap-count`. The last leaves only the snapshots that the scenario causes.
const NODES: u64 = 10_000_000;
const RATE: u64 = 1_000;
const SNAP_COUNT: u32 = 10_000_000;

/// Number of sessions. Together they watch every tenth node.
const SESSIONS: usize = 200;
const NODES_PER_WATCH: u64 = 10;

/// Interval at which the load loop checks whether an operation has ended.
const SLICE: Duration = Duration::from_millis(250);

/// Duration of the phase without an operation.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// Runs the scenario for each tree size.
///
/// # Errors
/// Fails if a server does not start, or a request or an operation fails.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    ensure!(
        turn.kind == Kind::Quorate,
        "only Quorate keeps its clients through a rolling restart: use --kinds quorate"
    );
    let options = turn.options;
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let mut lines = options.snap_line(Some(SNAP_COUNT));
        lines.push(admin::SUPER_USER_LINE.to_owned());
        let mut fleet = Fleet::start(turn, nodes, nodes, lines)?;
        let leader = fleet.ensemble.leader()?;
        let mut followers = fleet.ensemble.servers.iter().filter(|s| s.id != leader);
        let mut next_follower = || followers.next().map(|s| s.id).context("too few followers");
        let (spare, follower) = (next_follower()?, next_follower()?);
        let mut load = Load::start(&mut fleet, nodes, [leader, follower])?;
        let limit = Duration::from_secs(options.limit);

        load.during("no operation", |_| {
            thread::sleep(QUIET_TIME);
            Ok(())
        })?;
        load.during("snapshot on the leader", |ensemble| {
            admin::save_snapshot(ensemble.server(leader)?.admin_address(), limit)
        })?;
        replace_a_follower(load.fleet, leader, options.nice_follower)?;
        load.during("an empty follower synchronizes", |ensemble| {
            ensemble.server(spare)?.wait_serving(limit).map(drop)
        })?;
        load.back_up_and_restore(spare)?;
        load.during("restart of a follower", |ensemble| {
            restart(ensemble, spare, limit)
        })?;
        load.move_sessions(follower, spare)?;
        load.during("restart of the second follower", |ensemble| {
            restart(ensemble, follower, limit)
        })?;
        load.move_sessions(leader, follower)?;
        load.during("restart of the leader", |ensemble| {
            restart(ensemble, leader, limit)
        })?;
        outcomes.append(&mut load.outcomes);
    }
    Ok(outcomes)
}

fn restart(ensemble: &mut Ensemble, id: u8, limit: Duration) -> Result<()> {
    let server = ensemble.server(id)?;
    let status = server.terminate()?;
    ensure!(status.success(), "server {id} ended with {status}");
    server.start()?;
    server.wait_serving(limit).map(drop)
}

/// The end of each running server's log, which is deleted with the ensemble.
fn log_tails(ensemble: &mut Ensemble) -> String {
    let tail = |server: &mut Server| {
        let id = server.id;
        Some(format!(
            "\nserver {id}:\n{}",
            server.process().ok()?.log_tail()
        ))
    };
    ensemble.servers.iter_mut().filter_map(tail).collect()
}

fn store(place: &Path) -> String {
    format!("file://{}/backup", place.display())
}

fn back_up(server: &Server, place: &Path) -> Result<()> {
    let mut command = Command::new(quorate::binary()?);
    let admin = format!("http://{}", server.admin_address());
    command.args(["backup", "run", &store(place), "--once", "--admin", &admin]);
    command.arg("--data-dir").arg(server.data_directory());
    if let Some(logs) = &server.data_log_directory {
        command.arg("--data-log-dir").arg(logs);
    }
    shell::run(&mut command).map(drop)
}

fn restore(place: &Path) -> Result<()> {
    let target = place.join("restored");
    fs::create_dir(&target)?;
    let mut command = Command::new(quorate::binary()?);
    shell::run(command.args(["restore", &store(place), "--to"]).arg(target)).map(drop)
}

/// The sessions that write and watch, with the results so far.
struct Load<'a> {
    fleet: &'a mut Fleet,
    generator: Generator,
    traffic: Traffic,
    /// The id of each session's server.
    servers: Vec<u8>,
    outcomes: Vec<Outcome>,
}

impl<'a> Load<'a> {
    /// Opens the sessions, alternately at the two `servers`, and sets their watches.
    fn start(fleet: &'a mut Fleet, nodes: u64, servers: [u8; 2]) -> Result<Self> {
        let [first, second] = servers.map(|id| fleet.endpoint_of(id));
        let mut generator = Generator::connect(&[first?, second?], SESSIONS)?;
        // A first reply tells each session the zxid to which its watches are relative.
        for session in 0..SESSIONS {
            generator.enqueue(session, &Request::Exists { path: b"/" }, generator.now())?;
        }
        generator.drain()?;
        for session in 0..SESSIONS {
            set_watches(&mut generator, session, nodes)?;
            generator.drain()?;
        }
        let mut watches = 0;
        for address in fleet.addresses() {
            watches += four_letter::monitored(address, "zk_watch_count")?.parse::<u64>()?;
        }
        let expected = nodes.div_ceil(NODES_PER_WATCH);
        ensure!(
            watches == expected,
            "the servers have {watches} watches instead of {expected}"
        );
        Ok(Self {
            traffic: Traffic::new(Workload::Set, nodes, fleet.options().data),
            fleet,
            generator,
            servers: servers.into_iter().cycle().take(SESSIONS).collect(),
            outcomes: Vec::new(),
        })
    }

    /// Runs `operation` on another thread, and measures its duration and the writes meanwhile.
    fn during(
        &mut self,
        name: &str,
        operation: impl FnOnce(&mut Ensemble) -> Result<()> + Send,
    ) -> Result<()> {
        let schedule = Schedule::Open(self.fleet.options().rate.unwrap_or(RATE));
        let meter = Meter::new(self.fleet)?;
        let mut record = LatencyRecorder::new(SLICE)?;
        let (ensemble, began) = (&mut self.fleet.ensemble, Instant::now());
        let took = thread::scope(|scope| {
            let running = scope.spawn(move || operation(ensemble).map(|()| began.elapsed()));
            while !running.is_finished() {
                let slice = RunLimits::time(SLICE);
                self.generator
                    .run(&mut self.traffic, schedule, slice, &mut record)?;
            }
            running
                .join()
                .map_err(|_| anyhow!("the operation panicked"))?
        });
        let took =
            took.with_context(|| format!("{name}{}", log_tails(&mut self.fleet.ensemble)))?;
        let mut figures = vec![(Figure::Duration, took.as_secs_f64())];
        figures.extend(meter.figures(self.fleet, &record)?);
        self.outcomes.push(Outcome {
            case: format!("{} nodes, {name}", self.traffic.nodes),
            figures,
            charts: vec![latency_chart(&record)],
        });
        Ok(())
    }

    /// Measures a backup of the server `id`, and a restore from that backup to the backup's disk.
    fn back_up_and_restore(&mut self, id: u8) -> Result<()> {
        let directory = self.fleet.options().directory()?;
        let limits = self.fleet.options().conditions.separate_volume();
        let volume = limits.map(|limits| Volume::mount(&directory, limits));
        let volume = volume.transpose()?;
        let place = TempDir::new_in(volume.as_ref().map_or(directory.as_path(), Volume::path))?;
        self.during("backup", |ensemble| {
            back_up(ensemble.server(id)?, place.path())
        })?;
        self.during("restore", |_| restore(place.path()))?;
        place.close()?;
        // Deleting gigabytes stalls the disk, which must not count towards the next operation.
        drop(volume);
        Ok(rustix::fs::syncfs(fs::File::open(directory)?)?)
    }

    /// Reconnects the sessions of the server `from` to the server `to`, with their watches. The writes pause meanwhile.
    fn move_sessions(&mut self, from: u8, to: u8) -> Result<()> {
        let mut moved = Move {
            sessions: Vec::new(),
            to: self.fleet.endpoint_of(to)?,
            nodes: self.traffic.nodes,
        };
        for (session, server) in self.servers.iter_mut().enumerate() {
            if *server == from {
                *server = to;
                moved.sessions.push(session);
            }
        }
        let all = RunLimits::requests(u64::MAX);
        recipe::run(&mut self.generator, &mut moved, all).map(drop)
    }
}

/// Queues the request that sets a session's share of the watches.
fn set_watches(generator: &mut Generator, session: usize, nodes: u64) -> Result<()> {
    let watched = (0..nodes.div_ceil(NODES_PER_WATCH))
        .skip(session)
        .step_by(SESSIONS);
    let path = |watch| {
        let mut path = Vec::new();
        tree::path(watch * NODES_PER_WATCH, &mut path);
        path
    };
    let request = Request::SetWatches {
        zxid: generator.last_zxid(session)?,
        paths: &watched.map(path).collect::<Vec<_>>(),
    };
    generator.enqueue(session, &request, generator.now())
}

/// Reconnects sessions to another server. It ends when each of them has set its watches there again.
struct Move {
    sessions: Vec<usize>,
    to: Endpoint,
    nodes: u64,
}

impl Recipe for Move {
    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        for session in &self.sessions {
            driver.begin().context("the run has no limit")?;
            driver.generator.reconnect(*session, &self.to)?;
        }
        Ok(())
    }

    fn handle(&mut self, driver: &mut Driver<'_>, received: Received<'_>) -> Result<()> {
        match received.message {
            ServerMessage::Refused => driver.generator.reconnect(received.session, &self.to),
            ServerMessage::Connected => set_watches(driver.generator, received.session, self.nodes),
            ServerMessage::Reply(sent) => driver.complete(sent.due),
            // The last writes may still trigger watches.
            ServerMessage::Event => Ok(()),
        }
    }
}
