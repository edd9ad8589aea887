//! A simulated server: the production core and storage code on a simulated disk, driven by a shell that stands in for
//! the sockets and threads of the real server.
//!
//! `zk_core::io` defines the contract between shell and core. A paused server (SIGSTOP) handles no events; they are
//! buffered until it resumes, as the kernel would buffer its input.

mod client_port;
pub(crate) mod client_socket;
pub(crate) mod disk;
pub(crate) mod settings;
mod socket_buffer;
pub(crate) mod sockets;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use zk_core::vote_move::VoteMove;
use zk_core::{HistoryState, Input, Now, Peer, PeerConfig, Recovery};
use zk_disk_executor::Executor;
use zk_storage::Storage;
use zk_storage::mem_fs::{MemFs, Tearing};
use zk_wire::Sid;

use crate::context::{Context, Port};
use crate::cpu_cost::turn_us;
use crate::endpoint::{Host, StreamId};
use crate::event::Event;
use crate::invariants::empty_disk::Contacts;
use crate::invariants::{CheckResult, Violation};
use crate::queue::Us;
use crate::sim_bug::SimBug;
use crate::snapshots::Snapshots;
use disk::{Crash, DiskQueue, Interrupt, interrupt, maybe_set_crash_point};
use sockets::{SocketState, Sockets};

/// The wall-clock time at the start of a run, in milliseconds since the Unix epoch.
pub(crate) const WALL_START_MS: i64 = 1_800_000_000_000;

/// The in-memory state of a running server process, which is lost in a crash.
pub(crate) struct Process {
    pub peer: Peer,
    pub disk: DiskQueue,
    pub sockets: Sockets,
    pub contacts: Contacts,
    pub snapshots: Snapshots,
    pub vote_move: VoteMove,
    /// Pending reads that are too slow to run under the core's lock, and so run outside it on a snapshot of the tree.
    pub reads: VecDeque<Box<zk_core::LargeRead>>,
    /// The time of the earliest scheduled `Tick` event, if any.
    tick_at: Option<Us>,
}

/// A simulated server machine: its disk, its clocks and, while it is up, its process.
pub(crate) struct Server {
    pub sid: u8,
    pub fs: MemFs,
    /// An earlier state of the disk, to which a fault can roll files back.
    pub old_copy: MemFs,
    pub process: Option<Box<Process>>,
    /// Incremented at each process start, so that events addressed to an earlier process can be dropped.
    pub incarnation: u64,
    pub paused: bool,
    /// Whether the log has ever run out of space. The volume may then have no room for the next snapshot, so it is enlarged when
    /// the faults end.
    pub had_full_log: bool,
    /// The end of the last pause.
    resumed_at: Us,
    /// Whether the machine was shut down on purpose, as in a migration, and must not restart.
    pub is_stopped: bool,
    deferred: VecDeque<Event>,
    /// Offset of this machine's monotonic clock from simulation time.
    mono_offset_ms: u64,
    /// Offset of this machine's wall clock from the simulation's wall clock.
    pub wall_offset_ms: i64,
}

impl Server {
    pub(crate) fn new(cx: &mut Context, sid: u8) -> Self {
        Self {
            sid,
            fs: MemFs::default(),
            old_copy: MemFs::default(),
            process: None,
            incarnation: 0,
            paused: false,
            had_full_log: false,
            resumed_at: 0,
            is_stopped: false,
            deferred: VecDeque::new(),
            mono_offset_ms: cx.dice.between(0, 1_000_000),
            wall_offset_ms: i64::try_from(cx.dice.between(0, 4_000)).unwrap_or(0) - 2_000,
        }
    }

    pub(crate) fn host(&self) -> Host {
        Host::Server(self.sid)
    }

    pub(crate) fn now(&self, cx: &Context) -> Now {
        let now_ms = cx.clock_ms(self.sid);
        let wall = i64::try_from(now_ms).unwrap_or(i64::MAX);
        Now {
            mono: zk_core::Mono::from_ms(now_ms + self.mono_offset_ms),
            wall_ms: WALL_START_MS + wall + self.wall_offset_ms,
        }
    }

    /// Starts the process: recovers its state from disk and begins leader election. Does nothing if it is running or
    /// was shut down on purpose.
    pub(crate) fn start(&mut self, cx: &mut Context, bug: Option<SimBug>) -> Result<(), Interrupt> {
        if self.process.is_some() || self.is_stopped {
            return Ok(());
        }
        cx.net.power_on(self.host());
        self.incarnation += 1;
        self.choose_keeper_setting(cx);
        let config = settings::peer_config(cx, self.sid, self.incarnation, &self.fs);
        let mut policy = cx.params.storage.policy;
        // An Apache server cannot tell a leader that it has lost its `acceptedEpoch`, so in an existing ensemble it is safe only
        // with `db.autocreate=false`. Keep the default of true for it only before the first leader, or if the run may lose
        // writes.
        policy.db_autocreate &= !config.like_apache
            || policy.vote_after_data_loss
            || cx.checks.may_fork
            || cx.checks.leadership.newest().is_none();
        self.free_room_to_start(cx);
        maybe_set_crash_point(cx, &self.fs, 24, cx.params.crash_per_mille);
        let mut storage = Storage::open(self.fs.clone(), settings::storage_config(cx, &config))
            .map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
        let recovery = zk_disk_executor::recover(&mut storage, policy, &mut policy.builder())
            .map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
        self.fs.clear_crash_point();
        let end = recovery.database.last_applied();
        cx.trace.record(
            cx.q.now(),
            "start",
            u64::from(self.sid),
            &end.as_u64().to_le_bytes(),
            || {
                let (accepted, current) = (recovery.accepted_epoch, recovery.current_epoch);
                let (state, committed) = (
                    (recovery.history_state, recovery.vote_after_loss),
                    recovery.committed,
                );
                format!("at {end}, committed {committed}, epochs {accepted} {current}, {state:?}")
            },
        );
        cx.on_recovered(self.sid, &recovery)?;
        if !storage.has_unsynced_history() {
            cx.checks.on_recovery_synced(self.sid);
        }
        cx.checks.total_order.starts_at(self.sid, end);
        let now = self.now(cx);
        self.record_configs(cx, &config, &recovery);
        let contacts = self.new_contacts(cx, recovery.history_state);
        self.process = Some(Box::new(Process {
            peer: Peer::new(config, recovery, now),
            disk: DiskQueue::new(Executor::new(storage, policy)),
            sockets: Sockets::default(),
            contacts,
            snapshots: Snapshots::new(bug),
            vote_move: VoteMove::default(),
            reads: VecDeque::new(),
            tick_at: None,
        }));
        cx.up.insert(self.sid);
        for other in 1..=cx.params.all_servers() {
            let (from, to) = (Host::Server(other), self.host());
            cx.net
                .reconnect_election_port(&mut cx.q, &mut cx.dice, from, to);
        }
        self.schedule_mark_sync(cx);
        self.run(cx, |peer, now, out| peer.start(now, out))?;
        self.poll_space(cx)?;
        // Without `db.autocreate`, an empty server votes only after `Input::Bootstrap`. Like the Kubernetes operator, send that
        // to the initial voters until the ensemble has had a leader.
        if !policy.db_autocreate && cx.checks.counts.elections == 0 && self.sid <= cx.params.servers
        {
            self.run(cx, |peer, now, out| peer.handle(now, Input::Bootstrap, out))?;
        }
        Ok(())
    }

    fn record_configs(&self, cx: &mut Context, config: &PeerConfig, recovery: &Recovery) {
        let (listed, configs) = (config.membership.as_ref(), &mut cx.checks.configs);
        configs.started(self.sid, listed.map_or(0, |listed| listed.version));
        let in_file = config.proposed.as_ref().map(|proposed| proposed.version);
        if let Some(combined) = listed.and_then(|listed| recovery.config_after(listed))
            && listed.is_some_and(|listed| listed.version == 0)
            && in_file != Some(combined.version)
        {
            configs.readdressed(combined.version);
        }
    }

    fn new_contacts(&self, cx: &Context, history: HistoryState) -> Contacts {
        let others = cx.voters().into_iter().filter(|sid| *sid != self.sid);
        let must_abstain = !cx.params.storage.policy.db_autocreate && history == HistoryState::Lost;
        let is_apache = cx.params.like_apache.contains(&self.sid);
        Contacts::new(others.collect(), must_abstain, is_apache)
    }

    /// Decides whether the process that is starting has ClickHouse Keeper's extensions.
    fn choose_keeper_setting(&self, cx: &mut Context) {
        let (sid, id) = (self.sid, cx.server_id(self.sid));
        let switches = &mut cx.keeper_switches;
        match id == sid {
            true => switches.draw(
                &mut cx.keeper_dice,
                sid,
                cx.params.like_apache.contains(&sid),
            ),
            false => switches.copy(id, sid),
        }
        cx.checks.keeper.on_start(sid, switches.is_on(sid));
    }

    /// Kills the process. A power loss also loses or tears unsynced data.
    pub(crate) fn crash(&mut self, cx: &mut Context, crash: Crash) {
        if crash == Crash::Power {
            cx.checks.damage.lose_unsynced(self.sid);
        }
        let Some(process) = self.process.take() else {
            // The process is already dead, but a power loss still discards its unsynced writes in the page cache.
            if crash == Crash::Power {
                cx.net.power_off(self.host());
                self.fs.lose_power(Tearing::Sectors, |n| cx.dice.below(n));
            }
            return;
        };
        cx.trace
            .record(cx.q.now(), "crash", u64::from(self.sid), &[], || {
                format!("{crash:?}")
            });
        drop(process);
        cx.checks.failover.on_server_lost(self.sid, cx.q.now());
        cx.may_leave.remove(&self.sid);
        cx.checks.counts.crashes += 1;
        cx.up.remove(&self.sid);
        cx.routing.disconnect_all(self.sid);
        cx.open_quorum_ports.remove(&self.sid);
        cx.observer_masters.remove(&self.sid);
        cx.checks.serving.remove(&self.sid);
        self.deferred.clear();
        self.paused = false;
        self.fs.clear_crash_point();
        match crash {
            Crash::Process => {
                let host = self.host();
                cx.net.process_died(&mut cx.q, &mut cx.dice, host);
            }
            Crash::Power => {
                cx.net.power_off(self.host());
                self.fs.lose_power(Tearing::Sectors, |n| cx.dice.below(n));
            }
        }
    }

    /// Resumes a paused process and requeues the events that were deferred during the pause.
    pub(crate) fn resume(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.paused) {
            self.resumed_at = cx.q.now();
            cx.q.push_front(std::mem::take(&mut self.deferred).into_iter());
        }
    }

    /// Whether the client connection `stream` is still open and delivered a request during `heard`. False while the process is
    /// paused or has only just resumed, because its timers cannot have closed the connection yet.
    pub(crate) fn keeps_open(&self, stream: StreamId, heard: &Range<Us>, now: Us) -> bool {
        let is_running = !self.paused && now > self.resumed_at + 1_000;
        let socket = self
            .process
            .as_ref()
            .and_then(|p| p.sockets.streams.get(&stream));
        is_running
            && matches!(socket, Some(SocketState::Client(socket)) if socket.received_at.iter().any(|at| heard.contains(at)))
    }

    /// Defers `event` if the process is paused. Otherwise returns it for immediate handling.
    pub(crate) fn defer_if_paused(&mut self, event: Event) -> Option<Event> {
        if self.paused {
            self.deferred.push_back(event);
            return None;
        }
        Some(event)
    }

    /// Whether the process with the given incarnation number is still running.
    pub(crate) fn is_running(&self, incarnation: u64) -> bool {
        self.incarnation == incarnation && self.process.is_some()
    }

    /// Handles an event addressed to this server.
    #[expect(clippy::too_many_lines, reason = "one arm per kind")]
    pub(crate) fn handle_event(&mut self, cx: &mut Context, event: Event) -> Result<(), Interrupt> {
        match event {
            Event::ElectionArrive { from, message, .. } => {
                let is_lost = cx.net.is_blocked(Host::Server(from), self.host())
                    || cx.drops_traffic(Port::Election, from, self.sid);
                if !is_lost && self.process.is_some() {
                    self.on_election_message(cx, from, message)?;
                }
            }
            Event::Dial(dial) => self.dial(cx, dial)?,
            Event::Dialed { link, stream, .. } => self.dialed(cx, link, stream)?,
            Event::Accepted { stream, from, .. } => self.accepted(cx, stream, from)?,
            Event::SocketReady { stream, .. } => self.serve_socket(cx, stream)?,
            Event::Reached { other, .. } => {
                let input = Input::Reached {
                    sid: Sid(other.into()),
                };
                self.run(cx, |peer, now, out| peer.handle(now, input, out))?;
            }
            Event::Tick { .. } => self.tick(cx)?,
            Event::Transfer { to, timeout_ms, .. } => {
                let input = Input::Transfer {
                    to: to.map(|sid| Sid(i64::from(sid))),
                    timeout_ms,
                    cause: zk_core::ElectionCause::Transfer,
                };
                self.run(cx, |peer, now, out| peer.handle(now, input, out))?;
            }
            Event::LargeReadDone { .. } => {
                if let Some(read) = self.process.as_mut().and_then(|p| p.reads.pop_front()) {
                    let input = Input::ReadDone(read.run());
                    self.run(cx, |peer, now, out| peer.handle(now, input, out))?;
                }
            }
            Event::DiskStep { .. } => self.disk_step(cx)?,
            Event::SnapshotJob { .. } => self.snapshot_job(cx)?,
            Event::SyncMark { .. } => {
                self.sync_mark(cx)?;
                self.poll_space(cx)?;
            }
            Event::Stop { .. } => {
                self.drain_disk(cx)?;
                return Err(Interrupt::Crash(Crash::Process));
            }
            Event::SnapshotChunk {
                sid,
                incarnation,
                link,
            } => {
                let process = self.process.as_mut();
                if process.is_some_and(|p| p.send_snapshot_chunk(cx, sid, incarnation, link)) {
                    self.report_progress(cx, link)?;
                }
            }
            Event::Arrive { .. }
            | Event::Release { .. }
            | Event::LinkFree { .. }
            | Event::LinkStep
            | Event::Throttle { .. }
            | Event::ElectionSend { .. }
            | Event::ClientWake { .. }
            | Event::Start { .. }
            | Event::Resume { .. }
            | Event::Fault
            | Event::Attend
            | Event::Squeeze
            | Event::DiskFault
            | Event::DiskFaultOf { .. }
            | Event::Kill { .. }
            | Event::Blackout
            | Event::Scenario
            | Event::Migrate
            | Event::BackUp
            | Event::Restore
            | Event::Drill(_)
            | Event::Mistake(_)
            | Event::Cut { .. }
            | Event::Partition { .. }
            | Event::StartReadPhase { .. }
            | Event::ResetClients { .. }
            | Event::ResumeWorkload
            | Event::ReplaceLeader { .. }
            | Event::Heal { .. }
            | Event::SlowDiskEnd { .. } => {}
        }
        Ok(())
    }

    /// Runs one turn of the core: calls `act` on it, executes its outputs, and schedules the next disk batch and tick.
    pub(crate) fn run(
        &mut self,
        cx: &mut Context,
        act: impl FnOnce(&mut Peer, Now, &mut zk_core::Outputs),
    ) -> CheckResult {
        let now = self.now(cx);
        let (sid, incarnation) = (self.sid, self.incarnation);
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let mut out = Vec::new();
        act(&mut process.peer, now, &mut out);
        process.disk.set_committed(process.peer.committed());
        let state = process.peer.database();
        process.snapshots.inject_isolation_bugs(state);
        if let Some(us) = turn_us(&out).filter(|_| cx.params.has_slow_cpu())
            && !std::mem::replace(&mut self.paused, true)
        {
            cx.q.after(us, Event::Resume { sid });
        }
        process.execute_outputs(cx, sid, incarnation, out)?;
        process.kick_disk(cx, sid, incarnation);
        process.schedule_tick(cx, sid, incarnation, self.mono_offset_ms);
        Ok(())
    }

    /// Handles a timer event, and ticks the core if its deadline has passed.
    pub(crate) fn tick(&mut self, cx: &mut Context) -> CheckResult {
        let due = {
            let offset = self.mono_offset_ms;
            let now_ms = cx.clock_ms(self.sid);
            let Some(process) = &mut self.process else {
                return Ok(());
            };
            // Ignore a timer event that was superseded by an earlier one. Otherwise each stale event
            // would keep scheduling a successor.
            if process.tick_at.take_if(|at| *at <= cx.q.now()).is_none() {
                return Ok(());
            }
            let deadline = process.peer.deadline();
            deadline.is_some_and(|at| at.as_ms() <= now_ms + offset)
        };
        self.run(cx, |peer, now, out| {
            if due {
                peer.handle(now, Input::Tick, out);
            }
        })
    }

    /// Decodes an election message of the machine `from`, and passes it to the core.
    pub(crate) fn on_election_message(
        &mut self,
        cx: &mut Context,
        from: u8,
        message: Bytes,
    ) -> CheckResult {
        let notification =
            zk_wire::election::Notification::decode(message).map_err(|why| Violation {
                invariant: "wire",
                detail: format!("a notification does not decode: {why}"),
            })?;
        let Some(connection) = cx.connection(self.sid, from).map(Arc::new) else {
            return Ok(());
        };
        if cx.up.contains(&from) {
            cx.routing.connect(self.sid, from);
        }
        let from = cx.server_id(from);
        if let Some(process) = &mut self.process {
            process.contacts.on_notification(from, &notification);
        }
        let from = Sid(i64::from(from));
        self.run(cx, |peer, now, out| {
            let input = Input::Notification {
                from,
                notification,
                connection,
            };
            peer.handle(now, input, out);
        })
    }
}

impl Process {
    fn schedule_tick(&mut self, cx: &mut Context, sid: u8, incarnation: u64, offset_ms: u64) {
        let Some(deadline) = self.peer.deadline() else {
            return;
        };
        let at = cx.when_clock_shows(sid, deadline.as_ms().saturating_sub(offset_ms));
        // Schedule at least 100 us ahead, so that a deadline stuck in the past cannot stop virtual time.
        let at = at.max(cx.q.now() + 100);
        if self.tick_at.is_none_or(|scheduled| at < scheduled) {
            self.tick_at = Some(at);
            cx.q.at(at, Event::Tick { sid, incarnation });
        }
    }
}
