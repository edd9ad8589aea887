//! A reconnect storm: a follower is killed, and all its sessions move to the other servers at once and restore their
//! watches. A unit is one session that has recovered.
//!
//! Unlike the Java client, the sessions do not wait for a random delay of up to a second before they connect.

use anyhow::{Context, Result, bail, ensure};

use super::fanout::{Fanout, Subject};
use super::large::RewrittenNode;
use super::recipe::{self, Driver, Recipe};
use crate::conditions::Endpoint;
use crate::connection::{Received, ServerMessage};
use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, RunLimits};
use crate::measure::Meter;
use crate::options::SECONDS;
use crate::request::Request;
use crate::tree;
use crate::warm_up;

/// Defaults for `--clients` and `--nodes`.
const SESSIONS: usize = 10_000;
const NODES: u64 = 10_000;

/// Number of data watches of each session.
const WATCHES: usize = 100;

/// Number of sessions that reconnect repeatedly during the warm-up.
const WARM_UP_SESSIONS: usize = 32;

/// Maximum number of reconnects in one period of the warm-up. Each leaves a local port in TIME_WAIT.
const WARM_UP_RECONNECTS_MAX: u64 = 10_000;

/// Gives both implementations Linux's default maximum backlog. With Apache's default of 50, the result would mostly
/// measure SYN retransmissions.
const BACKLOG_LINE: &str = "clientPortListenBacklog=4096";

/// Measures the recovery for each session count.
///
/// # Errors
/// Fails if a server does not start, a session is lost or a watch does not fire.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let counts = turn.options.clients(&[SESSIONS]).into_iter();
    counts.map(|sessions| measure(turn, sessions)).collect()
}

fn measure(turn: &mut ScenarioContext<'_>, sessions: usize) -> Result<Outcome> {
    let options = turn.options;
    let nodes = options.nodes(NODES).first().copied().unwrap_or(NODES);
    ensure!(
        nodes >= WATCHES as u64,
        "--nodes has to be at least {WATCHES}"
    );
    let mut lines = options.snap_line(None);
    lines.push(BACKLOG_LINE.to_owned());
    // On Apache's heap, a watch takes less than half as much as a node.
    let heap_nodes = nodes + (sessions * WATCHES / 2) as u64;
    let mut fleet = Fleet::start(turn, nodes, heap_nodes, lines)?;
    let leader = fleet.ensemble.leader()?;
    let mut servers = fleet.ensemble.servers.iter().enumerate();
    let follower = servers.find(|(_, server)| server.id != leader);
    let (position, victim) = follower
        .map(|(at, server)| (at, server.id))
        .context("there is no follower")?;
    let mut survivors = fleet.endpoints();
    let doomed = survivors.remove(position);

    let shared = RewrittenNode::new(0, size_of::<u64>(), 1);
    let mut paths = vec![Vec::new(); WATCHES - 1];
    paths.push(shared.path().to_vec());
    let mut storm = Storm {
        survivors,
        nodes,
        paths,
        attempts: 0,
        began: 0,
    };
    let mut generator = storm.open_sessions(&doomed, WARM_UP_SESSIONS)?;
    let warm_up = warm_up::run(&mut fleet, options.time(SECONDS), |time| {
        let requests = WARM_UP_RECONNECTS_MAX;
        Ok(recipe::run(&mut generator, &mut storm, RunLimits { time, requests })?.replies())
    })
    .context("during the warm-up")?;
    drop(generator);

    let mut generator = storm
        .open_sessions(&doomed, sessions)
        .with_context(|| format!("{sessions} sessions; `ulimit -n` may be too low"))?;
    fleet.ensemble.server(victim)?.kill()?;
    let meter = Meter::new(&mut fleet)?;
    let record = recipe::run(
        &mut generator,
        &mut storm,
        RunLimits::requests(sessions as u64),
    )?;
    let mut figures = meter.figures(&mut fleet, &record)?;
    figures.push((Figure::Recovered, record.time().as_secs_f64()));
    figures.extend(warm_up);

    generator.add(&storm.survivors, 1)?;
    let mut proof = Fanout::new([shared], sessions);
    recipe::run(&mut generator, &mut proof, RunLimits::requests(1))
        .context("the restored watches did not all fire")?;
    Ok(Outcome {
        case: format!("{sessions} sessions x {WATCHES} watches"),
        figures,
        charts: Vec::new(),
    })
}

#[derive(Debug)]
struct Storm {
    survivors: Vec<Endpoint>,
    nodes: u64,
    /// A buffer for the watched paths of one session. The last path is the same for all sessions.
    paths: Vec<Vec<u8>>,
    /// Number of connection attempts, which rotate through the survivors.
    attempts: usize,
    /// Start of the latest recovery. In the measured run, all recoveries start together.
    began: u64,
}

impl Storm {
    /// Opens sessions at `endpoint`, each with its watches.
    fn open_sessions(&mut self, endpoint: &Endpoint, sessions: usize) -> Result<Generator> {
        let mut generator = Generator::connect(std::slice::from_ref(endpoint), sessions)?;
        // A first reply tells each session the zxid to which its watches are relative.
        for session in 0..sessions {
            generator.enqueue(session, &Request::Exists { path: b"/" }, generator.now())?;
        }
        generator.drain()?;
        for session in 0..sessions {
            self.set_watches(&mut generator, session, 0)?;
            generator.flush()?;
        }
        generator.drain()?;
        Ok(generator)
    }

    fn set_watches(&mut self, generator: &mut Generator, session: usize, due: u64) -> Result<()> {
        let own = self.paths.iter_mut().take(WATCHES - 1);
        for (node, path) in ((session * WATCHES) as u64..).zip(own) {
            tree::path(node % self.nodes, path);
        }
        let request = Request::SetWatches {
            zxid: generator.last_zxid(session)?,
            paths: &self.paths,
        };
        generator.enqueue(session, &request, due)
    }

    fn connect(&mut self, driver: &mut Driver<'_>, session: usize) -> Result<()> {
        self.attempts += 1;
        let endpoint = self.survivors.get(self.attempts % self.survivors.len());
        driver
            .generator
            .reconnect(session, endpoint.context("no server is left")?)
    }

    fn recover(&mut self, driver: &mut Driver<'_>, session: usize) -> Result<()> {
        let Some(began) = driver.begin() else {
            return Ok(());
        };
        self.began = began;
        self.connect(driver, session)
    }
}

impl Recipe for Storm {
    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        (0..driver.generator.sessions()).try_for_each(|session| self.recover(driver, session))
    }

    fn handle(&mut self, driver: &mut Driver<'_>, received: Received<'_>) -> Result<()> {
        let session = received.session;
        match received.message {
            ServerMessage::Refused => self.connect(driver, session),
            ServerMessage::Connected => self.set_watches(driver.generator, session, self.began),
            ServerMessage::Reply(sent) => {
                driver.complete(sent.due)?;
                self.recover(driver, session)
            }
            ServerMessage::Event => bail!("session {session} was notified, but no node changed"),
        }
    }
}
