//! The simulation's main loop, which drives the servers and clients one event at a time.
//!
//! A run has four phases:
//!
//! 1. Faults are injected while clients run their workload.
//! 2. All faults are healed, and writes must succeed again.
//! 3. Clients go idle, and all servers must converge to the same state.
//! 4. The tree is read back from each server and compared with the committed history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zk_core::{Database, Input};
use zk_wire::SessionId;
use zk_wire::client::Request;

use crate::branch::Branch;
use crate::checks::Checks;
use crate::client::application::Application;
use crate::client::{Client, Library};
use crate::context::Context;
use crate::dice::Dice;
use crate::endpoint::{End, Host, Segment, StreamId};
use crate::event::{DrillStep, Event};
use crate::invariants::convergence::{self, AtRest};
use crate::invariants::failover::FailoverExpectation;
use crate::invariants::liveness::RECOVERY_MAX_US;
use crate::invariants::{CheckResult, Violation, ensure};
use crate::keeper_rollout::{KeeperSwitches, Rollout};
use crate::net::Net;
use crate::parameters::{Operation, Parameters, RunConfig};
use crate::queue::{Queue, Us};
use crate::routing::Routing;
use crate::server::Server;
use crate::server::disk::{Crash, Interrupt};
use crate::server::sockets::SLOW_NEIGHBOUR;
use crate::sim_bug::SimBug;
use crate::trace::Trace;
use crate::vote_move::VoteMove;
use crate::workload::profile::Profile;
use crate::workload::{Mode, Workload};
use crate::writer::Writer;

/// Maximum virtual duration of the fault phase, even if the configured number of events has not been reached.
const FAULTS_MAX_US: Us = 60_000_000;

/// Time for which clients keep running their workload after the ensemble has recovered.
const POST_RECOVERY_US: Us = 1_500_000;

/// Time allowed for abandoned sessions to expire: the longest session timeout, an election, and slack for failure
/// detection.
const QUIESCE_US: Us = 6_000_000;

/// Time limit for the final read-back of the tree, in addition to one round trip per request.
const READ_BACK_MAX_US: Us = 5_000_000;

/// The ids of the clients that behave like ClickHouse, in runs with Keeper's extensions.
const KEEPER_CLIENTS: [u8; 2] = [20, 21];

/// The complete state of one simulation run: servers, clients and active faults.
pub(crate) struct World {
    pub cx: Context,
    pub(crate) servers: BTreeMap<u8, Server>,
    pub(crate) clients: BTreeMap<u8, Client>,
    /// The clients that create numbered znodes, by which lost writes are detected in runs with disasters.
    pub(crate) writers: BTreeMap<u8, Writer>,
    /// The clients on slow links.
    pub(crate) applications: Vec<Application>,
    pub(crate) bug: Option<SimBug>,
    steps: u64,
    /// The active partitions, each as a list of blocked directed links.
    pub(crate) partitions: Vec<Vec<(Host, Host)>>,
    /// A separate random number generator for scripted fault combinations (scenarios) and timed single faults (drills).
    pub(crate) scenario_dice: Dice,
    /// Random faults are suspended until this time, so that they do not disturb a scripted fault scenario or a simulated
    /// administrator mistake.
    pub(crate) no_faults_until: Us,
    /// True while a simulated administrator mistake needs an otherwise healthy ensemble. No fault or scripted scenario starts in
    /// that time.
    pub(crate) faults_suspended: bool,
    /// The number of recent failover drills in which the leader vanished without closing its connections. From two on, the drills
    /// pause until the heartbeat timeout is back to normal, and the count is reset.
    pub(crate) silent_losses: u8,
    /// The remaining points at which a coverage-guided run switches to a new random seed. The next point is last.
    pub(crate) branches: Vec<Branch>,
    pub(crate) operation_dice: Dice,
    /// The transfer of a server id and its vote between an old and a new machine, if a migration has one in progress.
    pub(crate) vote_move: Option<VoteMove>,
    /// The backup for the next scheduled restore, if any.
    pub(crate) backup: Option<Database>,
}

impl World {
    pub(crate) fn new(config: &RunConfig) -> Self {
        let mut dice = Dice::new(config.seed);
        let params = Parameters::draw(config, &mut dice);
        let servers = params.servers;
        let may_fork = matches!(
            params.operation,
            Operation::Disasters | Operation::Exhaustion | Operation::Sites | Operation::Neighbours
        ) || params.operation.has_administrator();
        let mut cx = Context {
            q: Queue::new(),
            net: Net::new(params.delay_us),
            slow_links: BTreeMap::new(),
            checks: Checks::new(usize::from(servers), config.effects_only || may_fork),
            trace: Trace::new(config.trace),
            dice,
            disk_dice: Parameters::disk_dice(config.seed),
            keeper_dice: Parameters::keeper_dice(config.seed),
            keeper_switches: KeeperSwitches::new(params.keeper),
            has_crash_points: params.has_crash_points(),
            routing: Routing::draw(params.operation, &mut Parameters::trust_dice(config.seed)),
            params,
            up: BTreeSet::new(),
            open_quorum_ports: BTreeSet::new(),
            observer_masters: BTreeSet::new(),
            may_leave: BTreeSet::new(),
            slow_disks: BTreeMap::new(),
            flush_us: BTreeMap::new(),
            hung_disks: BTreeMap::new(),
            port_loss: None,
            has_protocol_step: false,
            faults_enabled: true,
            blackout_armed: false,
            clone: None,
            forced: None,
            newer_configs: BTreeMap::new(),
            coverage: None,
        };
        cx.net.faults = cx.params.link_faults;
        cx.net.orders_votes = cx.params.drills;
        cx.checks.may_fork = may_fork;
        let local_sessions = cx.params.local_sessions;
        cx.checks.set_local_sessions(local_sessions);
        let numbers_anew = cx.params.resets_xids;
        cx.checks.set_resets_xids(numbers_anew);
        let all = cx.params.all_servers();
        let servers = (1..=all)
            .map(|sid| (sid, Server::new(&mut cx, sid)))
            .collect();
        let clients = initial_clients(&mut cx);
        Self {
            cx,
            servers,
            clients,
            writers: (1..=2)
                .filter(|_| may_fork)
                .map(|id| (id, Writer::default()))
                .collect(),
            applications: Vec::new(),
            bug: config.bug,
            steps: config.steps,
            partitions: Vec::new(),
            scenario_dice: Parameters::scenario_dice(config.seed),
            no_faults_until: 0,
            faults_suspended: false,
            silent_losses: 0,
            branches: Vec::new(),
            operation_dice: Parameters::operation_dice(config.seed),
            vote_move: None,
            backup: None,
        }
    }

    /// Runs all phases of the simulation, and stops at the first violation.
    pub(crate) fn run(&mut self) -> CheckResult {
        let params = &self.cx.params;
        self.cx
            .trace
            .record(0, "settings", 0, &[], || format!("{params:?}"));
        for sid in self.sids() {
            let pause = self.cx.dice.between(0, 200_000);
            self.cx.q.after(pause, Event::Start { sid });
        }
        let ids: Vec<u8> = self
            .clients
            .keys()
            .chain(self.writers.keys())
            .copied()
            .collect();
        for client in ids {
            let event = Event::ClientWake { client, wake: 0 };
            self.cx.q.after(50_000, event);
        }
        if self.cx.params.operation == Operation::Sites {
            return self.run_sites();
        }
        if self.cx.params.operation == Operation::Neighbours {
            return self.run_neighbours();
        }
        if self.cx.params.operation.has_administrator() {
            return self.run_runbooks();
        }
        if self.cx.params.operation == Operation::Degradation {
            self.run_degraded()?;
        } else if self.cx.params.operation == Operation::SlowClients {
            self.run_slow_clients()?;
        } else {
            self.run_faults()?;
        }
        self.recover()
    }

    /// Runs the fault phase, with either random faults or drills (one fault at a time, with a limit on downtime).
    fn run_faults(&mut self) -> CheckResult {
        if self.cx.params.drills {
            self.cx.q.after(2_000_000, Event::Drill(DrillStep::Next));
        } else {
            self.cx.q.after(400_000, Event::Fault);
        }
        if self.cx.params.disk_faults {
            self.cx.q.after(900_000, Event::DiskFault);
        }
        if self.cx.params.scenarios {
            self.cx.q.after(1_200_000, Event::Scenario);
        }
        let first_us = self.operation_dice.between(800_000, 3_000_000);
        match self.cx.params.operation {
            Operation::None
            | Operation::Degradation
            | Operation::SlowClients
            | Operation::Sites
            | Operation::Runbooks
            | Operation::Interruptions
            | Operation::StaleLists
            | Operation::Neighbours => {}
            Operation::Migration => self.cx.q.after(first_us, Event::Migrate),
            Operation::Restore => {
                self.cx.q.after(first_us, Event::BackUp);
                self.cx.q.after(first_us, Event::Attend);
            }
            Operation::Disasters => self.cx.q.after(0, Event::Attend),
            Operation::Exhaustion => self.mount_volumes(),
            Operation::Mistakes => self.schedule_mistakes(first_us),
        }
        while self.cx.checks.counts.steps < self.steps && self.cx.q.now() < FAULTS_MAX_US {
            self.take_branch();
            self.step()?;
        }
        while self.faults_suspended {
            self.step()?;
        }
        Ok(())
    }

    /// Runs the phases that follow the faults.
    fn recover(&mut self) -> CheckResult {
        self.heal();
        if self.cx.params.operation == Operation::Exhaustion {
            self.cx.q.after(0, Event::Squeeze);
        }
        if self.cx.checks.may_fork {
            return self.outlast_disasters();
        }
        self.cx.checks.liveness.healed(self.cx.q.now());
        while !self.cx.checks.liveness.recovered() {
            self.step()?;
        }
        let end = self.cx.q.now() + RECOVERY_MAX_US;
        while self.vote_move.is_some() {
            self.step()?;
            ensure(self.cx.q.now() < end, "liveness", || {
                format!("a vote does not move: {}", self.describe())
            })?;
        }
        self.admit_non_members();
        self.run_for(POST_RECOVERY_US)?;
        self.converge()?;
        self.read_back()
    }

    /// Returns the ids of the servers that are running or will restart.
    pub(crate) fn sids(&self) -> Vec<u8> {
        let servers = self.servers.values().filter(|server| !server.is_stopped);
        servers.map(|server| server.sid).collect()
    }

    /// Describes all servers and clients for a violation report.
    pub(crate) fn describe(&self) -> String {
        describe_world(&self.servers, &self.clients)
    }

    pub(crate) fn run_for(&mut self, us: Us) -> CheckResult {
        let end = self.cx.q.now() + us;
        while self.cx.q.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Ends the fault phase: heals all partitions and disks, and resumes or restarts all servers.
    fn heal(&mut self) {
        let now = self.cx.q.now();
        self.cx
            .trace
            .record(now, "healed", 0, &[], || "the faults are over".into());
        self.cx.faults_enabled = false;
        self.cx
            .checks
            .failover
            .expect(FailoverExpectation::Anything);
        self.cx.blackout_armed = false;
        for client in self.clients.values_mut() {
            (
                client.workload.forced_reads,
                client.workload.extra_read_percent,
            ) = (0, 0);
            client.workload.heavy_until = 0;
        }
        self.cx.slow_disks.clear();
        self.cx.hung_disks.clear();
        self.cx.port_loss = None;
        self.cx.routing.stale_names.clear();
        self.cx.flush_us.clear();
        self.cx.net.heal();
        for links in std::mem::take(&mut self.partitions) {
            self.unblock(&links);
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
    }

    /// Stops the client workloads and checks that all servers converge to the same state.
    fn converge(&mut self) -> CheckResult {
        for client in self.clients.values_mut() {
            client.workload.set_mode(Mode::Quiet);
        }
        self.run_for(QUIESCE_US)?;
        // Wait for a moment with no transaction in flight: under an Apache-like leader even pings cause transactions, which renew
        // session leases, and a client may be creating a session. Sessions take up to 21 ticks to expire, which exceeds
        // `RECOVERY_MAX_US` in runs with a production tick time.
        let end = self.cx.q.now() + RECOVERY_MAX_US.max(25_000 * self.cx.params.tick_ms);
        while !(self.check_sessions().is_ok() && self.is_in_sync()) && self.cx.q.now() < end {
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
        self.check_keeper_features()?;
        ensure(
            self.cx.checks.history.is_committed(last),
            "convergence",
            || format!("{last} is gone"),
        )
    }

    /// Checks that a server announces ClickHouse Keeper's extra write operations exactly if all voters support them. A non-voter
    /// may also withhold them. All servers must be in sync.
    fn check_keeper_features(&self) -> CheckResult {
        let checks = &self.cx.checks;
        let voters = checks.configs.voters(checks.history.last_committed());
        for (sid, server) in &self.servers {
            let process = server.process.as_ref();
            if let Some(flags) = process.and_then(|p| p.peer.status().keeper_features) {
                checks.keeper.check_at_rest(*sid, flags, &voters)?;
            }
        }
        Ok(())
    }

    /// Checks that every open session belongs to a client.
    fn check_sessions(&self) -> CheckResult {
        let alive: BTreeSet<SessionId> =
            self.clients.values().filter_map(Client::session).collect();
        convergence::check_sessions(&alive, &self.cx.checks.oracle)
    }

    /// Whether all running servers are serving and have applied the last committed transaction.
    fn is_in_sync(&self) -> bool {
        let history = &self.cx.checks.history;
        let mut processes = self.servers.values().filter_map(|s| s.process.as_ref());
        processes.all(|p| {
            p.peer.status().serving
                && history.resolve(p.peer.database().last_applied()) == history.last_committed()
        })
    }

    /// Reads the whole tree back from each server, so that the reply checks compare it with the history.
    fn read_back(&mut self) -> CheckResult {
        let mut script = vec![Request::Sync {
            path: Some("/w".into()),
        }];
        // Clients cannot read the session key. They check it whenever they resume a session.
        let paths = self.cx.checks.oracle.paths().into_iter();
        for path in paths.filter(|path| !path.starts_with(zk_wire::tenant::REGISTRY_PATH)) {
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
            let reader = Client::new(client, 1_000, workload, Some(sid));
            self.clients.insert(client, reader);
            self.cx
                .q
                .after(1_000, Event::ClientWake { client, wake: 0 });
        }
        let round_trips_us = script.len() as u64 * 2 * self.cx.params.delay_us.1;
        let end = self.cx.q.now() + READ_BACK_MAX_US + round_trips_us;
        let reading = |clients: &BTreeMap<u8, Client>| {
            clients.iter().any(|(id, c)| *id >= first && !c.idle())
        };
        while reading(&self.clients) {
            self.step()?;
            ensure(self.cx.q.now() < end, "liveness", || {
                format!("the last look does not end: {}", self.describe())
            })?;
        }
        Ok(())
    }

    /// Processes the next event in the queue.
    #[expect(clippy::too_many_lines, reason = "one arm per kind")]
    pub(crate) fn step(&mut self) -> CheckResult {
        self.cx.checks.counts.steps += 1;
        self.check_expired_holders()?;
        let Some(event) = self.cx.q.pop() else {
            return Err(Violation {
                invariant: "liveness",
                detail: "nothing happens any more".into(),
            });
        };
        self.cx.checks.locks.now = self.cx.q.now();
        let (now, checks) = (self.cx.q.now(), &self.cx.checks);
        checks.failover.check(now)?;
        checks.progress.check(now, || self.describe())?;
        checks
            .liveness
            .check(now, || describe_world(&self.servers, &self.clients))?;
        match event {
            Event::Arrive {
                stream,
                to,
                segment,
            } => self.arrive(stream, to, Some(segment)),
            Event::Release { stream, to } => self.arrive(stream, to, None),
            Event::LinkFree { link } => {
                let cx = &mut self.cx;
                cx.net.send_slot(&mut cx.q, &mut cx.dice, link);
                Ok(())
            }
            Event::LinkStep => Ok(()),
            Event::Throttle { sid, us } => {
                self.throttle(sid, us);
                Ok(())
            }
            Event::ElectionSend { from, to } => {
                let listening = self.cx.up.contains(&to);
                let cx = &mut self.cx;
                cx.net
                    .flush_election_outbox(&mut cx.q, &mut cx.dice, (from, to), listening);
                Ok(())
            }
            Event::ClientWake { client, wake } => {
                if let Some(writer) = self.writers.get_mut(&client) {
                    writer.step(&mut self.cx, client);
                }
                if let Some(client) = self.clients.get_mut(&client)
                    && client.wake == wake
                {
                    client.step(&mut self.cx)?;
                }
                Ok(())
            }
            Event::Start { sid } => {
                let server = self.servers.get_mut(&sid);
                let result = server.map_or(Ok(()), |server| server.start(&mut self.cx, self.bug));
                self.handle_interrupt(sid, result)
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
            Event::DiskFaultOf { sid } => self.damage_disk(sid, 120_000, false),
            Event::DiskFault => self.disk_fault(),
            Event::Squeeze => self.squeeze(),
            Event::Attend => self.attend(),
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
            Event::Cut { links, us, resets } => {
                self.cut(links, us, resets);
                Ok(())
            }
            Event::Partition { links, us } => {
                if self.cx.faults_enabled {
                    self.partition(links, us);
                }
                Ok(())
            }
            Event::ResetClients { at, late_us } => {
                self.reset_clients(at, late_us);
                Ok(())
            }
            Event::StartReadPhase { at } => {
                self.start_read_phase(at);
                Ok(())
            }
            Event::ResumeWorkload => {
                self.resume_workload();
                Ok(())
            }
            Event::ReplaceLeader { dies } => {
                self.replace_leader(dies);
                Ok(())
            }
            Event::Heal { links } => {
                if let Some(at) = self.partitions.iter().position(|p| *p == links) {
                    self.partitions.remove(at);
                    self.unblock(&links);
                }
                Ok(())
            }
            Event::SlowDiskEnd { sid } => {
                self.cx.slow_disks.remove(&sid);
                Ok(())
            }
            Event::Kill { sid } => {
                if self.cx.faults_enabled {
                    self.crash(sid, Crash::Process, None);
                }
                Ok(())
            }
            Event::Transfer { sid, .. } | Event::Stop { sid } => {
                self.dispatch_to_server(sid, None, event)
            }
            Event::ElectionArrive { from, to, message } => {
                self.deliver_election_message(from, to, &message)
            }
            Event::Accepted { sid, .. } => self.dispatch_to_server(sid, None, event),
            Event::Dial(dial) => self.dispatch_to_server(dial.sid, Some(dial.incarnation), event),
            Event::Dialed {
                sid, incarnation, ..
            }
            | Event::Reached {
                sid, incarnation, ..
            }
            | Event::Tick { sid, incarnation }
            | Event::SocketReady {
                sid, incarnation, ..
            }
            | Event::SyncMark { sid, incarnation }
            | Event::DiskStep { sid, incarnation }
            | Event::LargeReadDone { sid, incarnation }
            | Event::SnapshotJob { sid, incarnation }
            | Event::SnapshotChunk {
                sid, incarnation, ..
            } => self.dispatch_to_server(sid, Some(incarnation), event),
        }
    }

    /// Checks that no running server keeps open the connection of a client whose session, and with it its lock, has just expired.
    fn check_expired_holders(&mut self) -> CheckResult {
        let now = self.cx.q.now();
        self.cx.checks.locks.check_closed(|stream, heard| {
            self.servers
                .values()
                .any(|server| server.keeps_open(stream, &heard, now))
        })
    }

    /// Delivers an election message. If an administrator mistake has cloned a server, the clone sends under the original's id,
    /// and messages to that id reach both machines.
    fn deliver_election_message(&mut self, from: u8, to: u8, message: &Bytes) -> CheckResult {
        let clone = self.cx.clone.filter(|clone| clone.id == to);
        for to in clone.map(|clone| clone.machine).into_iter().chain([to]) {
            let message = message.clone();
            self.dispatch_to_server(to, None, Event::ElectionArrive { from, to, message })?;
        }
        Ok(())
    }

    /// Delivers `segment` to one end of a stream or, if it is `None`, the oldest segment that a partition buffered.
    fn arrive(&mut self, stream: StreamId, to: End, segment: Option<Segment>) -> CheckResult {
        let cx = &mut self.cx;
        // Data for a paused process waits in its kernel. Defer the whole event, so that partitions and closes are
        // evaluated on resume.
        if let Some(Host::Server(sid)) = cx.net.host(stream, to)
            && let Some(server) = self.servers.get_mut(&sid)
            && server.paused
        {
            server.defer_if_paused(match segment {
                Some(segment) => Event::Arrive {
                    stream,
                    to,
                    segment,
                },
                None => Event::Release { stream, to },
            });
            return Ok(());
        }
        let arrived = match segment {
            Some(segment) => cx.net.arrive(&mut cx.q, &mut cx.dice, stream, to, segment),
            None => cx.net.release(&mut cx.q, &mut cx.dice, stream, to),
        };
        match arrived {
            Some((Host::Server(sid), segment)) => match self.servers.get_mut(&sid) {
                Some(server) => server.arrive(cx, stream, segment),
                None => Ok(()),
            },
            Some((Host::Client(id), segment)) => match (self.clients.get_mut(&id), segment) {
                (Some(client), Segment::Data(bytes)) => client.on_frame(cx, stream, bytes),
                (Some(client), Segment::Fin) => client.closed(cx, stream),
                (None, segment) => {
                    if let Some(writer) = self.writers.get_mut(&id) {
                        writer.receive(cx, stream, segment);
                    }
                    Ok(())
                }
            },
            None => Ok(()),
        }
    }

    /// Delivers `event` to server `sid`. The event is dropped if it was addressed to an earlier incarnation, and
    /// deferred if the process is paused.
    fn dispatch_to_server(
        &mut self,
        sid: u8,
        incarnation: Option<u64>,
        event: Event,
    ) -> CheckResult {
        let Some(server) = self.servers.get_mut(&sid) else {
            return Ok(());
        };
        if incarnation.is_some_and(|number| !server.is_running(number)) {
            return Ok(());
        }
        let Some(event) = server.defer_if_paused(event) else {
            return Ok(());
        };
        let result = server.handle_event(&mut self.cx, event);
        self.handle_interrupt(sid, result)
    }

    /// Passes `input` to the core of server `sid`, if it runs.
    pub(crate) fn send_input(&mut self, sid: u8, input: Input) -> CheckResult {
        match self.servers.get_mut(&sid) {
            Some(server) => server.run(&mut self.cx, |peer, now, out| peer.handle(now, input, out)),
            None => Ok(()),
        }
    }

    /// Crashes server `sid` if `result` is an injected crash. Returns the error if it is an invariant violation.
    pub(crate) fn handle_interrupt(
        &mut self,
        sid: u8,
        result: Result<(), Interrupt>,
    ) -> CheckResult {
        match result {
            Ok(()) => {}
            Err(Interrupt::Crash(crash)) => self.crash(sid, crash, None),
            Err(Interrupt::Violation(violation)) => return Err(violation),
        }
        Ok(())
    }
}

/// Creates the clients that run until the end of the fault phase.
fn initial_clients(cx: &mut Context) -> BTreeMap<u8, Client> {
    let params = &cx.params;
    let workload = |wide| {
        let mut workload = Workload::random(wide);
        workload.heavy_until = if params.heavy_workload { Us::MAX } else { 0 };
        workload
    };
    let mut clients = BTreeMap::new();
    for id in 1..=params.clients {
        // Let client 2 draw session timeouts down to the minimum that servers grant, which is two ticks.
        let shortest = if id == 2 { 2 * params.tick_ms } else { 400 };
        let timeout = i32::try_from(cx.dice.log_uniform(shortest, 1_600)).unwrap_or(400);
        let mut workload = workload(params.wide_workload);
        workload.extra_read_percent = params.extra_read_percent;
        let library = cx.dice.pick(&Library::RESUMING).unwrap_or(Library::Java);
        clients.insert(
            id,
            Client::new(id, timeout, workload, None).with_library(library),
        );
    }
    if params.reconfigs {
        let (id, workload) = (
            params.clients + 1,
            Workload::reconfigs(params.all_servers()),
        );
        clients.insert(id, Client::new(id, 1_000, workload, None));
    }
    if params.clients > 0 {
        clients.insert(SLOW_NEIGHBOUR, slow_neighbour(None));
    }
    if params.keeper != Rollout::Off {
        for id in KEEPER_CLIENTS {
            // A server without a leader keeps a connection open for at most half of the session timeout. Long timeouts let more
            // connections survive an election.
            let timeout = i32::try_from(cx.keeper_dice.between(800, 2_000)).unwrap_or(800);
            let client = Client::new(id, timeout, workload(false), None);
            clients.insert(id, client.with_library(Library::ClickHouse));
        }
    }
    clients
}

/// Creates the client [`SLOW_NEIGHBOUR`], which uses any server unless it is `pinned`.
pub(crate) fn slow_neighbour(pinned: Option<u8>) -> Client {
    let mut workload = Workload::script([]);
    workload.set_mode(Mode::Steady(Profile::LongReads));
    Client::new(SLOW_NEIGHBOUR, 1_600, workload, pinned)
}

fn describe_world(servers: &BTreeMap<u8, Server>, clients: &BTreeMap<u8, Client>) -> String {
    let mut text = String::new();
    for server in servers.values() {
        let state = server.process.as_ref().map(|process| {
            let s = process.peer.status();
            format!(
                "{:?} {} leader {:?} epoch {} logged {} applied {} serving {} history {:?} blocker {:?}",
                s.state,
                s.phase.name(),
                s.leader,
                s.epoch,
                s.zxid_logged,
                s.zxid_applied,
                s.serving, s.history, s.blocker
            )
        });
        text.push_str(&format!("\n  server {}: {state:?}", server.sid));
    }
    for client in clients.values() {
        text.push_str(&format!("\n  {}", client.describe()));
    }
    text
}
