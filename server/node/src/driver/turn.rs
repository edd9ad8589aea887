//! One turn of the core: handles a batch of inputs, dispatches the resulting outputs, and publishes the status when
//! due.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_observability::capacity::RefusalLog;
use quorate_observability::published::PublishedStatus;
use quorate_process::memory::pressure::MemoryMonitor;
use quorate_process::nonce;
use tracing::{info, warn};
use zk_core::status::Impairment;
use zk_core::{Input, Mono, Outputs, Peer};
use zk_wire::election::ServerState;

use super::pending_flush::PendingFlush;
use super::router::Router;
use crate::core_handle::{Query, ShedResult};
use crate::net::client_port::ClientMessage;
use crate::net::messages::PeerMessage;

/// Interval at which the core's status is published while the core is handling inputs.
const PUBLISH_BUSY_MS: u64 = 20;

/// Interval at which the status is published while idle. `/livez` uses the age of the status to detect a stuck driver.
const PUBLISH_IDLE_MS: u64 = 1000;

/// Time budget of each message source (peers, clients) in one batch of inputs. Remaining messages wait for the next
/// batch.
const SOURCE_BUDGET: Duration = Duration::from_millis(5);

/// The clock is not read again after this many outputs or fewer. Their dispatch takes microseconds, and both the core and
/// the metrics of its stages count milliseconds.
const UNTIMED_OUTPUTS_MAX: usize = 16;

/// Capacity to which the output buffer shrinks after each input.
const OUTPUTS_KEPT: usize = 4096;

/// The core's state machine and the driver state that is protected by the same lock.
#[derive(Debug)]
pub(super) struct Core {
    /// Dropped before `peer`, so that the connections close before a large tree is freed.
    router: Router,
    peer: Peer,
    out: Outputs,
    /// `None` if the capacity is not enforced.
    memory: Option<MemoryMonitor>,
    is_restarting: bool,
    role: (ServerState, Mono),
    served_at_ms: Option<u64>,
    published_at: Mono,
    /// The last time that the quota metrics were recomputed.
    quotas_at: Mono,
    stale: bool,
    /// Whether the current disk stall has already been logged.
    is_stall_logged: bool,
    /// Whether the log last said that this server serves clients.
    is_serving_logged: bool,
    refusal_log: RefusalLog,
    /// The deadline to which the driver's timer is currently set.
    alarm: Mono,
    /// The time at which the next turn is due, as of the end of the last turn.
    wake_at: Mono,
    /// Whether the last turn has left deferred work.
    pub(super) has_work: bool,
}

impl Core {
    pub(super) fn new(peer: Peer, router: Router) -> Self {
        let now = router.context.clock.now().mono;
        Self {
            role: (peer.status().state, now),
            memory: MemoryMonitor::open().filter(|_| router.context.settings.enforce_capacity),
            is_restarting: false,
            peer,
            router,
            out: Outputs::new(),
            served_at_ms: None,
            published_at: now,
            quotas_at: now,
            stale: true,
            is_stall_logged: false,
            is_serving_logged: false,
            refusal_log: RefusalLog::default(),
            alarm: now,
            wake_at: now,
            has_work: false,
        }
    }

    pub(super) fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(super) fn start(&mut self) {
        self.peer
            .start(self.router.recorder.time.now, &mut self.out);
        self.router.disk.commit_point.set(self.peer.committed());
        self.router.dispatch_all(&mut self.out);
    }

    pub(super) fn disk_reports(&mut self) {
        while let Some(report) = self.router.disk.next_report() {
            self.router.recorder.read_clock();
            self.disk_report(report);
        }
    }

    pub(super) fn peer_messages(&mut self, messages: &mut VecDeque<PeerMessage>) {
        self.within_budget(messages, Self::peer_message);
    }

    pub(super) fn client_messages(&mut self, messages: &mut VecDeque<ClientMessage>) {
        if !messages.is_empty() {
            self.router.recorder.on_queue_len(messages.len());
        }
        self.within_budget(messages, Self::client_message);
    }

    /// Handles messages until `SOURCE_BUDGET` is used up, and leaves the rest in the queue.
    fn within_budget<T>(&mut self, messages: &mut VecDeque<T>, handle: fn(&mut Self, T)) {
        let until = self.router.recorder.time.elapsed + SOURCE_BUDGET;
        while self.router.recorder.time.elapsed < until
            && let Some(message) = messages.pop_front()
        {
            handle(self, message);
        }
    }

    pub(super) fn query(&mut self, query: Query) {
        match query {
            Query::Inspect(question) => question(&self.peer),
            Query::Input(input) => self.handle(input),
            // Save only while serving: without a leader, the state may contain uncommitted transactions.
            Query::Save(reply) if self.peer.status().serving => {
                self.router.disk.save(self.peer.database().clone(), reply);
            }
            Query::Save(_) => {}
            Query::Shed(conns, scope, reply) => {
                let mut result = ShedResult::default();
                for conn in conns {
                    match self.peer.may_shed(conn, scope) {
                        Some(true) => {
                            self.handle(Input::Shed { conn, scope });
                            result.closed += 1;
                        }
                        Some(false) => result.busy.push(conn),
                        None => {}
                    }
                }
                // Ignore a failed send: the caller may have been cancelled.
                drop(reply.send(result));
            }
            Query::Publish(reply) => {
                self.publish(self.router.context.clock.now().mono);
                // Ignore a failed send: the caller may have timed out.
                reply.send(()).unwrap_or_default();
            }
        }
        self.router.recorder.read_clock();
    }

    /// Runs one turn: handles `inputs`, then a tick if the core's deadline has passed. Returns the queues to flush.
    pub(super) fn turn(&mut self, inputs: impl FnOnce(&mut Self)) -> PendingFlush {
        self.router.links.keepalive.mark_turn();
        let began = self.router.recorder.read_clock();
        inputs(self);
        let now = self.router.recorder.time.now.mono;
        self.manage_memory(now);
        // Deferred work makes the deadline due at the time of the last input, which may be one of those above.
        let now = self.router.recorder.time.now.mono;
        let mut deadline = self.peer.deadline();
        let is_due = deadline.is_some_and(|at| at <= now);
        self.has_work = false;
        if is_due || self.router.has_feedback() {
            if is_due {
                self.handle(Input::Tick);
            }
            while let Some(input) = self.router.next_feedback() {
                self.handle(input);
            }
            (deadline, self.has_work) = (self.peer.deadline(), self.peer.has_work());
        }
        (self.router.client_table).set_saturated(self.peer.is_saturated());
        if now >= self.publish_at() {
            self.publish(now);
            self.router.recorder.read_clock();
        }
        let publish_at = self.publish_at();
        self.wake_at = deadline.map_or(publish_at, |at| at.min(publish_at));
        let took = self.router.recorder.time.elapsed.saturating_sub(began);
        let took_ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.router.context.metrics.core_busy_ns.add(took_ns);
        self.router.links.keepalive.mark_turn();
        self.router.end_turn()
    }

    /// Reports the free memory to the core, and restarts a server that has to load its tree again.
    fn manage_memory(&mut self, now: Mono) {
        if let Some(inputs) = self
            .memory
            .as_mut()
            .and_then(|memory| memory.poll(now, &mut self.peer))
        {
            for input in inputs {
                self.handle(input);
            }
        }
        if self.peer.needs_restart() && !std::mem::replace(&mut self.is_restarting, true) {
            warn!(
                "restarting to load the data from disk: it was dropped from memory for a snapshot that did not arrive"
            );
            self.router.subscribers.restart.request();
        }
    }

    /// Returns a new deadline for the driver's timer, or `None` to leave it unchanged. The timer is reset only if it
    /// has expired or would fire too late, because firing early costs just one needless wakeup.
    pub(super) fn set_alarm(&mut self) -> Option<Mono> {
        let is_over = self.alarm <= self.router.recorder.time.now.mono;
        (is_over || !self.alarm_is_in_time()).then(|| {
            self.alarm = self.wake_at;
            self.alarm
        })
    }

    pub(super) fn alarm_is_in_time(&self) -> bool {
        self.alarm <= self.wake_at
    }

    fn handle(&mut self, input: Input) {
        // The cached clock reading is recent enough: it was taken after the input arrived, at the start of this batch
        // of inputs or when the disk report was popped.
        let began = self.router.recorder.time;
        self.peer.handle(began.now, input, &mut self.out);
        self.router.disk.commit_point.set(self.peer.committed());
        let decided = self.router.recorder.read_clock();
        let is_timed = self.out.len() > UNTIMED_OUTPUTS_MAX;
        self.router.dispatch_all(&mut self.out);
        if is_timed {
            self.out.shrink_to(OUTPUTS_KEPT);
            self.router.recorder.read_clock();
        }
        self.router.recorder.end_step(began.elapsed, decided);
        self.stale = true;
    }

    fn disk_report(&mut self, report: Input) {
        if let Input::DiskDone { through } = report {
            self.router.recorder.on_durable(through);
        }
        self.handle(report);
    }

    fn peer_message(&mut self, message: PeerMessage) {
        match message {
            PeerMessage::LinkAccepted {
                link,
                outbox,
                connection,
            } => {
                self.router.links.outboxes.insert(link, outbox);
                self.handle(Input::LearnerConnected { link, connection });
            }
            // Ignore a failed send: the link's task may have ended.
            PeerMessage::Checkpoint(reached) => reached.send(()).unwrap_or_default(),
            PeerMessage::Input(input) => {
                let links = &mut self.router.links.outboxes;
                let wanted = match &input {
                    Input::LinkClosed { link } => links.remove(link).is_some(),
                    Input::LearnerPacket { link, .. }
                    | Input::LeaderConnected { link }
                    | Input::LeaderPacket { link, .. }
                    | Input::LinkProgress { link }
                    | Input::LeaderSnapshot { link, .. } => links.contains_key(link),
                    Input::Tick
                    | Input::DiskDone { .. }
                    | Input::Truncated { .. }
                    | Input::LogRead { .. }
                    | Input::TruncateImpossible { .. }
                    | Input::Notification { .. }
                    | Input::LearnerConnected { .. }
                    | Input::Transfer { .. }
                    | Input::Reached { .. }
                    | Input::ReadDone(_)
                    | Input::Leave
                    | Input::Stopping
                    | Input::Bootstrap
                    | Input::Credentials(_)
                    | Input::Zone(_)
                    | Input::MemoryCapacity(_)
                    | Input::MemoryPressure(_)
                    | Input::DiskCapacity { .. }
                    | Input::SnapshotWanted
                    | Input::PurgeHoldFound
                    | Input::CheckpointWanted { .. }
                    | Input::AcceptLoss
                    | Input::Site(_)
                    | Input::Shed { .. }
                    | Input::ClientConnect { .. }
                    | Input::ClientFrame { .. }
                    | Input::ClientSocket { .. }
                    | Input::ClientClosed { .. } => true,
                };
                if wanted {
                    self.router.recorder.on_peer_input(&input);
                    self.handle(input);
                }
            }
        }
    }

    fn client_message(&mut self, message: ClientMessage) {
        match message {
            ClientMessage::Connect {
                conn,
                client,
                request,
            } => {
                let ip = client.address.ip().to_string();
                let identities = client.identities.clone();
                self.router.client_opened(conn, client);
                self.handle(Input::ClientConnect {
                    conn,
                    ip,
                    identities,
                    nonce: nonce::fresh(),
                    request,
                });
            }
            ClientMessage::Frame {
                conn,
                frame,
                admitted_at,
            } => {
                if self.router.has_client(conn) {
                    self.router.recorder.on_request(conn, &frame, admitted_at);
                    self.handle(Input::ClientFrame { conn, frame });
                }
            }
            ClientMessage::Socket { conn, event } => {
                self.handle(Input::ClientSocket { conn, event })
            }
            ClientMessage::ReportDue { conn } => {
                if let Some(event) = self.router.unsent(conn) {
                    self.handle(Input::ClientSocket { conn, event });
                }
            }
            ClientMessage::Closed { conn } => {
                if self.router.client_closed(conn) {
                    self.router.context.metrics.connection_drop.inc();
                    self.handle(Input::ClientClosed { conn });
                }
            }
        }
    }

    fn publish_at(&self) -> Mono {
        let pause_ms = if self.stale {
            PUBLISH_BUSY_MS
        } else {
            PUBLISH_IDLE_MS
        };
        self.published_at.plus(pause_ms)
    }

    /// Logs the start and the end of a disk stall. The storage thread cannot log this itself, because it is blocked.
    fn log_stall(&mut self, published: &PublishedStatus) {
        let context = &self.router.context;
        let stall = published.disk_stall(&context.settings, context.clock.now().mono);
        match (
            stall,
            std::mem::replace(&mut self.is_stall_logged, stall.is_some()),
        ) {
            (Some(stall), false) => warn!(
                "the disk has completed no write for {} ms; check the volume of the data directory",
                stall.as_millis()
            ),
            (None, true) => info!("the disk completes writes again"),
            (Some(_), true) | (None, false) => {}
        }
    }

    /// Logs when this server starts or stops serving clients.
    fn log_serving(&mut self, published: &PublishedStatus) {
        let is_serving = published.status.serving;
        match (
            is_serving,
            std::mem::replace(&mut self.is_serving_logged, is_serving),
        ) {
            (true, false) => info!("serving clients, mode {}", published.mode_name()),
            (false, true) => info!("not serving clients"),
            (true, true) | (false, false) => {}
        }
    }

    fn publish(&mut self, now: Mono) {
        self.router.context.metrics.collect_reads();
        let status = self.peer.status();
        self.refusal_log
            .observe(status.capacity.exhausted, now.as_ms());
        if now.since(self.quotas_at).as_millis() >= u128::from(PUBLISH_IDLE_MS) {
            let quotas = self.peer.quota_report();
            self.router.context.metrics.namespaces.set_quotas(quotas);
            self.quotas_at = now;
        }

        if status.state != self.role.0 {
            self.role = (status.state, now);
        }
        if status.serving && status.impairment != Some(Impairment::SilentLeader) {
            self.served_at_ms = Some(now.as_ms());
        }
        let role_ms = u64::try_from(now.since(self.role.1).as_millis()).unwrap_or(u64::MAX);
        let served_at_ms = self.served_at_ms;
        let published = PublishedStatus {
            status,
            at_ms: now.as_ms(),
            role_ms,
            served_at_ms,
        };
        self.log_stall(&published);
        self.log_serving(&published);
        self.router.subscribers.core.publish(published);
        self.published_at = now;
        self.stale = false;
    }
}
