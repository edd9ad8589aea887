//! A whole ensemble with its clients, one event after the other.
//!
//! A run has four parts: faults; then everything is healed and must recover; then the clients fall
//! silent and all servers must come to rest in the same state; then the tree is read back from each
//! server and compared with the history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zk_core::{Bugs, Database, LinkId};
use zk_wire::SessionId;
use zk_wire::client::Request;

use crate::checks::Checks;
use crate::client::Client;
use crate::context::Context;
use crate::drills::Step;
use crate::invariants::convergence::{self, AtRest};
use crate::invariants::failover::Expected;
use crate::invariants::liveness::RECOVERY_MAX_US;
use crate::invariants::{CheckResult, Violation, ensure};
use crate::link_faults::LinkFaults;
use crate::migration::Vacancy;
use crate::mistakes::Mistake;
use crate::net::{End, Host, Net, Piece, StreamId};
use crate::ports::Dial;
use crate::queue::{Queue, Us};
use crate::search::Branch;
use crate::seed::{Dice, Operation, Parameters, RunConfig};
use crate::server::Server;
use crate::trace::Trace;
use crate::workload::{Mode, Workload};

/// Faults end after this much virtual time even if few events happened.
const FAULTS_MAX_US: Us = 60_000_000;

/// How long clients go on after the ensemble recovered, us.
const CALM_US: Us = 1_500_000;

/// How long it takes until sessions without a client are gone, us: the longest time-out, an
/// election, and slack for detection.
const REST_US: Us = 6_000_000;

/// Bound of the last look at each server, us, beside a round trip for each of its requests.
const LOOK_US: Us = 5_000_000;

/// Something that happens.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// Bytes or the end of a stream reach one side.
    Arrive {
        stream: StreamId,
        to: End,
        piece: Piece,
    },
    /// The oldest piece that a partition held back reaches one side.
    Release { stream: StreamId, to: End },
    /// The election port of one server tries to send to another.
    MailPump { from: u8, to: u8 },
    /// An election message arrives.
    MailArrive { from: u8, to: u8, message: Bytes },
    /// A server attempts to reach its leader.
    Dial(Dial),
    /// It did.
    Dialed {
        sid: u8,
        incarnation: u64,
        link: LinkId,
        stream: StreamId,
    },
    /// A server takes a connection.
    Accepted {
        sid: u8,
        stream: StreamId,
        from: Host,
    },
    /// A server's timer.
    Tick { sid: u8, incarnation: u64 },
    /// A server's disk is done with what it was doing.
    DiskEnd { sid: u8, incarnation: u64 },
    /// A large read has run.
    ReadEnd { sid: u8, incarnation: u64 },
    /// A snapshot beside the log is due.
    SnapshotJob { sid: u8, incarnation: u64, job: u64 },
    /// The next piece of a snapshot leaves for a learner.
    SnapshotPiece {
        sid: u8,
        incarnation: u64,
        link: LinkId,
    },
    /// A client's turn.
    ClientWake { client: u8, wake: u64 },
    /// A process starts.
    Start { sid: u8 },
    /// A paused process goes on.
    Resume { sid: u8 },
    /// The next fault is due.
    Fault,
    /// The next fault of a disk is due.
    DiskFault,
    /// The disk of this server is lost.
    DiskFaultOf { sid: u8 },
    /// All machines lose power.
    Blackout,
    /// The next scenario of several faults is due.
    Scenario,
    /// The next step of the migration is due.
    Migrate,
    /// A backup is taken.
    BackUp,
    /// The ensemble is lost, and the backup restored.
    Restore,
    /// The next part of a drill is due.
    Drill(Step),
    /// The next step of an operator's mistake is due.
    Mistake(Mistake),
    /// A partition begins, perhaps with a reset of the connections through it.
    Cut {
        ways: Vec<(Host, Host)>,
        us: Us,
        resets: bool,
    },
    /// A partition begins.
    Partition { ways: Vec<(Host, Host)>, us: Us },
    /// The clients of a server only look from here on.
    Look { at: u8 },
    /// The clients of a server see their connections reset. The server notices `late_us` later.
    ResetClients { at: u8, late_us: Us },
    /// They do anything again.
    LookedEnough,
    /// Whoever leads dies, or transfers the leadership.
    LeaderGoes { dies: bool },
    /// A partition heals.
    Heal { ways: Vec<(Host, Host)> },
    /// A disk is as quick as before.
    QuickDisk { sid: u8 },
    /// A server is asked to transfer the leadership.
    Transfer {
        sid: u8,
        to: Option<u8>,
        patience_ms: u64,
    },
    /// kill -9 of one server.
    Kill { sid: u8 },
}

/// The world.
pub(crate) struct World {
    pub cx: Context,
    pub(crate) servers: BTreeMap<u8, Server>,
    pub(crate) clients: BTreeMap<u8, Client>,
    pub(crate) bugs: Bugs,
    steps: u64,
    /// Partitions in force.
    pub(crate) partitions: Vec<Vec<(Host, Host)>>,
    /// For scenarios of several faults.
    pub(crate) scenario_dice: Dice,
    /// Until then a scenario runs, and no other fault happens.
    pub(crate) calm_until: Us,
    /// True while an operator's mistake needs a healthy ensemble, and no fault or scenario begins.
    pub(crate) is_quiet: bool,
    /// The points at which this run leaves the course of its seed, the last one first.
    pub(crate) branches: Vec<Branch>,
    pub(crate) operation_dice: Dice,
    /// The id whose vote is moving.
    pub(crate) vacancy: Option<Vacancy>,
    /// The backup that is to be restored.
    pub(crate) backup: Option<Database>,
}

impl World {
    pub(crate) fn new(config: &RunConfig) -> Self {
        let mut dice = Dice::new(config.seed);
        let params = Parameters::draw(config, &mut dice);
        let servers = params.servers;
        let mut cx = Context {
            q: Queue::new(),
            net: Net::new(params.delay_us),
            checks: Checks::new(usize::from(servers), config.effects_only),
            trace: Trace::new(config.trace),
            dice,
            disk_dice: Parameters::disk_dice(config.seed),
            params,
            up: BTreeSet::new(),
            ports: BTreeSet::new(),
            masters: BTreeSet::new(),
            may_leave: BTreeSet::new(),
            slow_disks: BTreeMap::new(),
            hung_disks: BTreeMap::new(),
            port_loss: None,
            faults: true,
            blackout_armed: false,
            clone: None,
            coverage: None,
        };
        cx.net.faults = cx.params.link_faults;
        let local_sessions = cx.params.local_sessions;
        cx.checks.sessions_begin_locally(local_sessions);
        let numbers_anew = cx.params.numbers_anew;
        cx.checks.clients_number_anew(numbers_anew);
        let all = cx.params.all_servers();
        let servers = (1..=all)
            .map(|sid| (sid, Server::new(&mut cx, sid)))
            .collect();
        let wide = cx.params.wide_workload;
        let mut clients: BTreeMap<u8, Client> = (1..=cx.params.clients)
            .map(|id| {
                // The shortest timeout that servers grant is two ticks.
                let shortest = if id == 2 { 2 * cx.params.tick_ms } else { 400 };
                let timeout = i32::try_from(cx.dice.any_scale(shortest, 1_600)).unwrap_or(400);
                let mut workload = Workload::random(wide);
                workload.look_percent = cx.params.look_percent;
                workload.heavy_until = if cx.params.heavy_workload { Us::MAX } else { 0 };
                (id, Client::new(id, timeout, workload, None))
            })
            .collect();
        if cx.params.reconfigs {
            let id = cx.params.clients + 1;
            let client = Client::new(id, 1_000, Workload::reconfigs(all), None);
            clients.insert(id, client);
        }
        Self {
            cx,
            servers,
            clients,
            bugs: config.bugs,
            steps: config.steps,
            partitions: Vec::new(),
            scenario_dice: Parameters::scenario_dice(config.seed),
            calm_until: 0,
            is_quiet: false,
            branches: Vec::new(),
            operation_dice: Parameters::operation_dice(config.seed),
            vacancy: None,
            backup: None,
        }
    }

    /// The whole run.
    pub(crate) fn run(&mut self) -> CheckResult {
        for sid in self.sids() {
            let pause = self.cx.dice.between(0, 200_000);
            self.cx.q.after(pause, Event::Start { sid });
        }
        let ids: Vec<u8> = self.clients.keys().copied().collect();
        for client in ids {
            let event = Event::ClientWake { client, wake: 0 };
            self.cx.q.after(50_000, event);
        }
        if self.cx.params.drills {
            self.cx.q.after(2_000_000, Event::Drill(Step::Next));
        } else {
            self.cx.q.after(400_000, Event::Fault);
        }
        if self.cx.params.disk_faults {
            for server in self.servers.values() {
                server.fs.put("/data/initialize", b"");
            }
            self.cx.q.after(900_000, Event::DiskFault);
        }
        if self.cx.params.scenarios {
            self.cx.q.after(1_200_000, Event::Scenario);
        }
        let first_us = self.operation_dice.between(800_000, 3_000_000);
        match self.cx.params.operation {
            Operation::None => {}
            Operation::Migration => self.cx.q.after(first_us, Event::Migrate),
            Operation::Restore => self.cx.q.after(first_us, Event::BackUp),
            Operation::Mistakes => self.plan_mistakes(first_us),
        }
        while self.cx.checks.counts.steps < self.steps && self.cx.q.now() < FAULTS_MAX_US {
            self.take_branch();
            self.step()?;
        }
        while self.is_quiet {
            self.step()?;
        }
        self.heal();
        while !self.cx.checks.liveness.recovered() {
            self.step()?;
        }
        let end = self.cx.q.now() + RECOVERY_MAX_US;
        while self.vacancy.is_some() {
            self.step()?;
            ensure(self.cx.q.now() < end, "liveness", || {
                format!(
                    "a vote does not move: {}",
                    picture(&self.servers, &self.clients)
                )
            })?;
        }
        self.pass(CALM_US)?;
        self.rest()?;
        self.look()
    }

    /// The servers that run, or will start again.
    pub(crate) fn sids(&self) -> Vec<u8> {
        let servers = self.servers.values().filter(|server| !server.is_stopped);
        servers.map(|server| server.sid).collect()
    }

    fn pass(&mut self, us: Us) -> CheckResult {
        let end = self.cx.q.now() + us;
        while self.cx.q.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// The faults are over: all servers run, all ways are free.
    fn heal(&mut self) {
        let now = self.cx.q.now();
        self.cx
            .trace
            .note(now, "healed", 0, &[], || "the faults are over".into());
        self.cx.faults = false;
        self.cx.checks.failover.expect(Expected::Anything);
        self.cx.blackout_armed = false;
        for client in self.clients.values_mut() {
            (client.workload.looks, client.workload.look_percent) = (0, 0);
            client.workload.heavy_until = 0;
        }
        self.cx.slow_disks.clear();
        self.cx.hung_disks.clear();
        self.cx.port_loss = None;
        self.cx.net.faults = LinkFaults::default();
        for ways in std::mem::take(&mut self.partitions) {
            self.unblock(&ways);
        }
        for sid in self.sids() {
            if let Some(server) = self.servers.get_mut(&sid) {
                server.resume(&mut self.cx);
                if server.process.is_none() {
                    let pause = self.cx.dice.between(0, 100_000);
                    self.cx.q.after(pause, Event::Start { sid });
                }
            }
        }
        if self.cx.params.drills {
            for client in self.clients.values_mut() {
                client.workload.set_mode(Mode::Random);
            }
        }
        self.cx.checks.liveness.healed(now);
    }

    /// Everybody falls silent, and all servers come to the same state.
    fn rest(&mut self) -> CheckResult {
        for client in self.clients.values_mut() {
            client.workload.set_mode(Mode::Quiet);
        }
        self.pass(REST_US)?;
        // With a leader like Apache's, pings cause barrier transactions. A client may be creating its session.
        let end = self.cx.q.now() + RECOVERY_MAX_US;
        while !(self.is_in_sync() && self.check_sessions().is_ok()) && self.cx.q.now() < end {
            self.step()?;
        }
        let last = self.cx.checks.history.last_committed();
        let at_rest: Vec<AtRest> = self
            .servers
            .values()
            .filter_map(|server| {
                let status = server.process.as_ref()?.peer.status();
                Some(AtRest {
                    sid: server.sid,
                    serving: status.serving,
                    applied: status.zxid_applied,
                    digest: status.digest,
                    sessions: status.sessions,
                    digest_mismatches: status.digest_mismatches,
                })
            })
            .collect();
        ensure(at_rest.len() == self.sids().len(), "convergence", || {
            format!("not all servers run: {at_rest:?}")
        })?;
        let acked = self.cx.checks.real_time.floor();
        convergence::check(&at_rest, acked, &self.cx.checks.history)?;
        convergence::check_session_tables(&at_rest, &self.cx.checks.oracle)?;
        self.check_sessions()?;
        ensure(
            self.cx.checks.history.is_committed(last),
            "convergence",
            || format!("{last} is gone"),
        )
    }

    /// Checks that each live session has a client.
    fn check_sessions(&self) -> CheckResult {
        let alive: BTreeSet<SessionId> =
            self.clients.values().filter_map(Client::session).collect();
        convergence::check_sessions(&alive, &self.cx.checks.oracle)
    }

    /// Whether all servers serve and have applied the last committed transaction.
    fn is_in_sync(&self) -> bool {
        let history = &self.cx.checks.history;
        let mut processes = self.servers.values().filter_map(|s| s.process.as_ref());
        processes.all(|p| {
            p.peer.status().serving
                && history.real(p.peer.database().last_applied()) == history.last_committed()
        })
    }

    /// Reads the whole tree back from each server.
    fn look(&mut self) -> CheckResult {
        let mut script = vec![Request::Sync {
            path: Some("/w".into()),
        }];
        for path in self.cx.checks.oracle.paths() {
            script.push(Request::GetData {
                path: path.clone(),
                watch: false,
            });
            script.push(Request::GetChildren2 { path, watch: false });
        }
        let first = 100;
        for sid in self.sids() {
            let client = first + sid;
            let workload = Workload::script(script.clone());
            let looker = Client::new(client, 1_000, workload, Some(sid));
            self.clients.insert(client, looker);
            self.cx
                .q
                .after(1_000, Event::ClientWake { client, wake: 0 });
        }
        let round_trips_us = script.len() as u64 * 2 * self.cx.params.delay_us.1;
        let end = self.cx.q.now() + LOOK_US + round_trips_us;
        let looking = |clients: &BTreeMap<u8, Client>| {
            clients.iter().any(|(id, c)| *id >= first && !c.idle())
        };
        while looking(&self.clients) {
            self.step()?;
            ensure(self.cx.q.now() < end, "liveness", || {
                format!(
                    "the last look does not end: {}",
                    picture(&self.servers, &self.clients)
                )
            })?;
        }
        Ok(())
    }

    /// The next event.
    #[expect(clippy::too_many_lines, reason = "one arm per kind")]
    pub(crate) fn step(&mut self) -> CheckResult {
        self.cx.checks.counts.steps += 1;
        let Some(event) = self.cx.q.pop() else {
            return Err(Violation {
                invariant: "liveness",
                detail: "nothing happens any more".into(),
            });
        };
        self.cx.checks.locks.now = self.cx.q.now();
        let (now, checks) = (self.cx.q.now(), &self.cx.checks);
        checks.failover.check(now)?;
        checks
            .liveness
            .check(now, || picture(&self.servers, &self.clients))?;
        match event {
            Event::Arrive { stream, to, piece } => self.arrive(stream, to, Some(piece)),
            Event::Release { stream, to } => self.arrive(stream, to, None),
            Event::MailPump { from, to } => {
                let listening = self.cx.up.contains(&to);
                let cx = &mut self.cx;
                cx.net.pump(&mut cx.q, &mut cx.dice, (from, to), listening);
                Ok(())
            }
            Event::ClientWake { client, wake } => {
                if let Some(client) = self.clients.get_mut(&client)
                    && client.wake == wake
                {
                    client.wakes(&mut self.cx);
                }
                Ok(())
            }
            Event::Start { sid } => {
                let bugs = self.bugs;
                match self.servers.get_mut(&sid) {
                    Some(server) => server.start(&mut self.cx, bugs),
                    None => Ok(()),
                }
            }
            Event::Resume { sid } => {
                if let Some(server) = self.servers.get_mut(&sid) {
                    server.resume(&mut self.cx);
                }
                Ok(())
            }
            Event::Fault => {
                self.fault();
                Ok(())
            }
            Event::DiskFaultOf { sid } => {
                self.disk_fault_of(sid);
                Ok(())
            }
            Event::DiskFault => {
                self.disk_fault();
                Ok(())
            }
            Event::Blackout => {
                self.blackout();
                Ok(())
            }
            Event::Scenario => {
                self.scenario();
                Ok(())
            }
            Event::Migrate => self.migrate(),
            Event::BackUp => {
                self.back_up();
                Ok(())
            }
            Event::Restore => self.restore(),
            Event::Drill(step) => self.drill(step),
            Event::Mistake(step) => self.mistake(step),
            Event::Cut { ways, us, resets } => {
                self.cut(ways, us, resets);
                Ok(())
            }
            Event::Partition { ways, us } => {
                if self.cx.faults {
                    self.partition(ways, us);
                }
                Ok(())
            }
            Event::ResetClients { at, late_us } => {
                self.reset_clients(at, late_us);
                Ok(())
            }
            Event::Look { at } => {
                self.clients_only_look(at);
                Ok(())
            }
            Event::LookedEnough => {
                self.looked_enough();
                Ok(())
            }
            Event::LeaderGoes { dies } => {
                self.leader_goes(dies);
                Ok(())
            }
            Event::Heal { ways } => {
                if let Some(at) = self.partitions.iter().position(|p| *p == ways) {
                    self.partitions.remove(at);
                    self.unblock(&ways);
                }
                Ok(())
            }
            Event::QuickDisk { sid } => {
                self.cx.slow_disks.remove(&sid);
                Ok(())
            }
            Event::Kill { sid } => {
                if self.cx.faults {
                    self.crash(sid, crate::disk::Crash::Process, None);
                }
                Ok(())
            }
            Event::Transfer { sid, .. } => self.for_server(sid, None, event),
            Event::MailArrive { from, to, message } => self.deliver_mail(from, to, &message),
            Event::Accepted { sid, .. } => self.for_server(sid, None, event),
            Event::Dial(dial) => self.for_server(dial.sid, Some(dial.incarnation), event),
            Event::Dialed {
                sid, incarnation, ..
            }
            | Event::Tick { sid, incarnation }
            | Event::DiskEnd { sid, incarnation }
            | Event::ReadEnd { sid, incarnation }
            | Event::SnapshotJob {
                sid, incarnation, ..
            }
            | Event::SnapshotPiece {
                sid, incarnation, ..
            } => self.for_server(sid, Some(incarnation), event),
        }
    }

    /// Delivers an election message. A clone sends under the id of its original, and both get the replies.
    fn deliver_mail(&mut self, from: u8, to: u8, message: &Bytes) -> CheckResult {
        let from = self.cx.server_id(from);
        let clone = self.cx.clone.filter(|clone| clone.id == to);
        for to in clone.map(|clone| clone.machine).into_iter().chain([to]) {
            let message = message.clone();
            self.for_server(to, None, Event::MailArrive { from, to, message })?;
        }
        Ok(())
    }

    /// A piece arrives, or the oldest that was held back.
    fn arrive(&mut self, stream: StreamId, to: End, piece: Option<Piece>) -> CheckResult {
        let cx = &mut self.cx;
        // What arrives at a paused process waits in its kernel; it is judged when it is read.
        if let Some(Host::Server(sid)) = cx.net.host(stream, to)
            && let Some(server) = self.servers.get_mut(&sid)
            && server.paused
        {
            server.hold(match piece {
                Some(piece) => Event::Arrive { stream, to, piece },
                None => Event::Release { stream, to },
            });
            return Ok(());
        }
        let arrived = match piece {
            Some(piece) => cx.net.arrive(&mut cx.q, &mut cx.dice, stream, to, piece),
            None => cx.net.release(&mut cx.q, &mut cx.dice, stream, to),
        };
        match arrived {
            Some((Host::Server(sid), piece)) => match self.servers.get_mut(&sid) {
                Some(server) => server.arrive(cx, stream, piece),
                None => Ok(()),
            },
            Some((Host::Client(id), piece)) => match (self.clients.get_mut(&id), piece) {
                (Some(client), Piece::Data(bytes)) => client.hears(cx, stream, bytes),
                (Some(client), Piece::Fin) => {
                    client.closed(cx, stream);
                    Ok(())
                }
                (None, _) => Ok(()),
            },
            None => Ok(()),
        }
    }

    /// An event for a process, if it is still the one that was meant.
    fn for_server(&mut self, sid: u8, incarnation: Option<u64>, event: Event) -> CheckResult {
        let Some(server) = self.servers.get_mut(&sid) else {
            return Ok(());
        };
        if incarnation.is_some_and(|number| !server.is(number)) {
            return Ok(());
        }
        let Some(event) = server.hold(event) else {
            return Ok(());
        };
        if let Some(crash) = server.happens(&mut self.cx, event)? {
            self.crash(sid, crash, None);
        }
        Ok(())
    }
}

fn picture(servers: &BTreeMap<u8, Server>, clients: &BTreeMap<u8, Client>) -> String {
    let mut text = String::new();
    for server in servers.values() {
        let state = server.process.as_ref().map(|process| {
            let s = process.peer.status();
            format!(
                "{:?} {} leader {:?} epoch {} logged {} applied {} serving {}",
                s.state,
                s.phase.name(),
                s.leader,
                s.epoch,
                s.zxid_logged,
                s.zxid_applied,
                s.serving
            )
        });
        text.push_str(&format!("\n  server {}: {state:?}", server.sid));
    }
    for client in clients.values() {
        text.push_str(&format!("\n  {}", client.picture()));
    }
    text
}
