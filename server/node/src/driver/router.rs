//! Executes the core's outputs by routing them to client connections, peer links and the disk queue.
//!
//! Nothing in this module blocks. If a connection's send queue is full, the router closes the connection and notifies
//! the core.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{debug, info};
use zk_core::{
    Configs, ConnId, Discarded, DiskOp, DiskSeq, Input, LargeRead, LinkId, Output, Outputs,
    PeerEvent, SESSION_ENDED,
};
use zk_wire::client::OpCode;
use zk_wire::membership::{HostPort, ServerSpec};
use zk_wire::quorum::Packet;
use zk_wire::{Sid, Zxid};

use super::Keepalive;
use super::pending_flush::PendingFlush;
use crate::clock::{ClockReading, ms};
use crate::config::BindAddress;
use crate::context::ServerContext;
use crate::disk::DiskQueue;
use crate::net::client_port::{Client, OUTBOX_MAX_BYTES, log_closed};
use crate::net::election_port::ElectionPort;
use crate::net::members;
use crate::net::nonce;
use crate::net::outbox::{Outbox, Pushed};
use crate::net::quorum_port::snapshot::{self, ProgressReporter};
use crate::net::quorum_port::{Dial, LeaderSide, LearnerSide};
use crate::observability::events;
use crate::observability::flow::FlowMetrics;
use crate::observability::history::Election;
use crate::observability::metrics::Limit;
use crate::observability::repeated::RateLimitedLog;
use crate::observability::traces::{CompletedRequest, WriteTracker};

static LINKS: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("links between servers closed"));

/// The xid of watch notifications, the only frames that are not a reply to a request.
const EVENT_XID: [u8; 4] = (-1_i32).to_be_bytes();

/// The server-to-server ports of an ensemble member, and the bind addresses that follow the membership. A standalone
/// server has none.
#[derive(Debug)]
pub struct PeerPorts {
    /// The id of this server.
    pub sid: Sid,
    /// The committed and proposed configs, from which peer addresses are taken.
    pub configs: Configs,
    /// Whether the peer ports bind to all interfaces (`quorumListenOnAllIPs`).
    pub listen_all: bool,
    /// The addresses of the election listener, which rebinds when they change.
    pub election_bind: watch::Sender<Option<Vec<BindAddress>>>,
    /// The address of the client listener, which rebinds when it changes.
    pub client_bind: watch::Sender<Option<BindAddress>>,
    /// The value of `clientPortAddress`. The client port binds to this host if the `server.N` line has a wildcard
    /// address.
    pub client_port_address: Option<String>,
    /// The election port, which sends and receives votes.
    pub election: Arc<ElectionPort>,
    /// The quorum port, on which this server accepts learners while it leads.
    pub leader: LeaderSide,
    /// The `observerMasterPort` and its listener, on which this server accepts observers while it follows.
    pub master: Option<(u16, LeaderSide)>,
    /// The dialer with which this server connects to a leader or an observer master.
    pub learner: LearnerSide,
}

impl PeerPorts {
    /// Applies a new membership: updates the peers' election addresses and this server's bind addresses.
    fn reconfigure(&mut self, configs: Configs) {
        let (sid, committed) = (self.sid, &configs.committed);
        self.election
            .set_addresses(members::election_addresses(sid, &configs, None));
        let own = |places: fn(&ServerSpec) -> Vec<HostPort>| {
            members::own_bind(sid, committed, self.listen_all, places)
        };
        let election = own(ServerSpec::election_addresses);
        let quorum = own(ServerSpec::quorum_addresses);
        rebind(&self.election_bind, election);
        let client = members::client_bind(sid, committed, self.client_port_address.as_deref());
        rebind(&self.client_bind, client);
        if let Some(bind) = quorum {
            self.leader.set_bind(bind);
        }
        if let Some((port, master)) = &mut self.master
            && let Some(bind) = members::own_bind(sid, committed, self.listen_all, |spec| {
                spec.addresses_with_port(*port)
            })
        {
            master.set_bind(bind);
        }
        self.configs = configs;
    }
}

/// Sends a listener its new bind address if that has changed. With `None`, the listener keeps its current address.
fn rebind<At: PartialEq>(listener: &watch::Sender<Option<At>>, to: Option<At>) {
    listener.send_if_modified(|at| {
        let moves = to.is_some() && *at != to;
        if moves {
            *at = to;
        }
        moves
    });
}

/// Routes the core's outputs to client connections and peer links by their ids, and to the disk queue.
#[derive(Debug)]
pub struct Router {
    context: Arc<ServerContext>,
    disk: Arc<DiskQueue>,
    peers: Option<PeerPorts>,
    clients: HashMap<ConnId, Arc<Client>>,
    links: HashMap<LinkId, Arc<Outbox>>,
    pending_flush: PendingFlush,
    /// A reusable buffer for encoding quorum packets.
    packet: Vec<u8>,
    /// The most recent large proposal and its encoding, which the send queues of all links share instead of copying.
    long_packet: Option<(Packet, Bytes)>,
    pub(super) keepalive: Arc<Keepalive>,
    /// The cached clock reading. It is refreshed only twice per input: more reads would cost a tenth of the time spent
    /// under the core's lock.
    pub(super) time: ClockReading,
    /// Per-request timing state for the latency metrics of each processing stage.
    pub(crate) flow: FlowMetrics,
    /// Timestamps of in-flight writes for request traces; `None` if tracing is off.
    writes: Option<WriteTracker>,
    /// The zxid last applied on this server, used in the connection statistics for replies that carry no zxid.
    zxid_applied: i64,
    /// Inputs for the core that report outputs that failed, such as a connection closed because its send queue was
    /// full.
    feedback: VecDeque<Input>,
}

impl Router {
    /// Creates a router without any connections. `peers` is `None` for a standalone server.
    #[must_use]
    pub fn new(
        context: Arc<ServerContext>,
        disk: Arc<DiskQueue>,
        peers: Option<PeerPorts>,
        keepalive: Arc<Keepalive>,
    ) -> Self {
        let flow = FlowMetrics::new(context.clock, peers.is_none());
        let writes = context
            .telemetry
            .traces
            .is_enabled()
            .then(WriteTracker::default);
        Self {
            time: context.clock.read(),
            flow,
            writes,
            context,
            disk,
            peers,
            clients: HashMap::default(),
            links: HashMap::default(),
            pending_flush: PendingFlush::default(),
            packet: Vec::new(),
            long_packet: None,
            keepalive,
            zxid_applied: 0,
            feedback: VecDeque::new(),
        }
    }

    /// Refreshes the cached clock reading, and returns the time since the process started.
    pub(super) fn read_clock(&mut self) -> Duration {
        self.time = self.context.clock.read_after(self.time);
        self.time.elapsed
    }

    /// Registers a new client connection.
    pub fn client_opened(&mut self, conn: ConnId, client: Arc<Client>) {
        self.flow.on_client_opened(conn, self.time);
        self.clients.insert(conn, client);
    }

    /// Whether the client connection is still registered, that is, neither side has closed it.
    #[must_use]
    pub fn has_client(&self, conn: ConnId) -> bool {
        self.clients.contains_key(&conn)
    }

    /// Unregisters a client connection. Returns false if the server had already closed it.
    pub fn client_closed(&mut self, conn: ConnId) -> bool {
        let due = self.flow.on_client_closed(conn);
        if self.context.settings.limits.requests.stale_by_connection {
            self.context.metrics.processors.stale_replies.add(due);
        }
        self.clients.remove(&conn).is_some()
    }

    /// Registers a link that a learner has opened to this server.
    pub fn link_opened(&mut self, link: LinkId, outbox: Arc<Outbox>) {
        self.links.insert(link, outbox);
    }

    /// Updates metrics and traces after all disk operations up to `through` have become durable.
    pub fn note_durable(&mut self, through: DiskSeq) {
        self.flow
            .on_durable(&self.context.metrics, through, self.time);
        if let Some(writes) = &mut self.writes {
            writes.on_durable(through, self.time.elapsed);
        }
    }

    /// Updates the metrics for an input from another server.
    pub fn note_peer(&self, input: &Input) {
        self.flow.on_peer_input(&self.context.metrics, input);
    }

    /// Whether the peer link is still registered, that is, neither side has closed it.
    #[must_use]
    pub fn has_link(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    /// Unregisters a peer link. Returns false if this server had already closed it.
    pub fn link_closed(&mut self, link: LinkId) -> bool {
        self.links.remove(&link).is_some()
    }

    /// Executes all of the core's `outputs` in order, and leaves the list empty.
    pub fn dispatch_all(&mut self, outputs: &mut Outputs) {
        for output in outputs.drain(..) {
            self.dispatch(output);
        }
    }

    /// Pops the next input that notifies the core of a failed output.
    pub(super) fn next_feedback(&mut self) -> Option<Input> {
        self.feedback.pop_front()
    }

    /// Ends a turn, and returns the queues that received data, which the caller must flush after unlocking the core.
    pub(super) fn end_turn(&mut self) -> PendingFlush {
        self.flow.end_turn(&self.context.metrics, self.time);
        if let Some(writes) = &mut self.writes {
            writes.forget_applied();
        }
        self.long_packet = None;
        std::mem::take(&mut self.pending_flush)
    }

    fn dispatch(&mut self, output: Output) {
        match output {
            Output::Disk { seq, op } => {
                self.note_disk(seq, &op);
                self.disk.push(seq, op, self.time.elapsed);
                self.pending_flush
                    .disk
                    .get_or_insert_with(|| self.disk.clone());
            }
            Output::Notify { to, notification } => {
                if let Some(peers) = &self.peers {
                    peers.election.notify(to, &notification);
                }
            }
            Output::Configs(configs) => self.reconfigure(*configs),
            Output::QuorumPort { open } => {
                if let Some(peers) = &mut self.peers {
                    peers.leader.set_open(open);
                }
            }
            Output::ObserverPort { open } => {
                let peers = self.peers.as_mut();
                if let Some((_, master)) = peers.and_then(|peers| peers.master.as_mut()) {
                    master.set_open(open);
                }
            }
            Output::DialLeader {
                link,
                leader,
                via_master,
                timeout_ms: patience_ms,
            } => {
                self.dial(link, leader, via_master, Duration::from_millis(patience_ms));
            }
            Output::ToLink { link, packet } => {
                let passing_on = self.flow.start_relay(&packet);
                self.send_packet(link, &packet);
                self.flow.finish_relay(passing_on);
            }
            Output::SnapshotToLink { link, state } => {
                self.send_packet(link, &Packet::Snap(state.last_applied()));
                if let (Some(outbox), Some(peers)) = (self.links.get(&link), &self.peers) {
                    let activity = ProgressReporter::new(link, peers.learner.to_core.clone());
                    outbox.push_stream(snapshot::pieces(&state, activity));
                }
            }
            Output::CloseLink { link, reason: why } => {
                if let Some(outbox) = self.links.remove(&link) {
                    LINKS.info(None, format_args!("closing link {}: {why}", link.0));
                    outbox.finish(why);
                }
            }
            Output::ToClient { conn, frame } => self.send_frame(conn, &frame),
            Output::CloseClient { conn, reason: why } => {
                self.flow.on_client_closed(conn);
                if let Some(client) = self.clients.remove(&conn) {
                    if why == SESSION_ENDED {
                        debug!("closing client {}: {why}", client.address);
                    } else {
                        log_closed(client.address, why);
                    }
                    client.outbox.finish(why);
                }
            }
            Output::Read(read) => self.read(read),
            Output::Discard(old) => discard(old),
            Output::Event(event) => self.event(&event),
        }
    }

    /// Runs a large read on another thread, and hands its reply back to the core.
    fn read(&self, read: Box<LargeRead>) {
        let queries = self.context.queries.clone();
        spawn_blocking(move || queries.send_input_blocking(Input::ReadDone(read.run())));
    }

    fn reconfigure(&mut self, configs: Configs) {
        let settings = &self.context.settings;
        // A server that has no vote although its migration is complete lost its disk near the end of the migration. It
        // is now a regular member, but recognizes that only at startup, so restart.
        let migration = settings.migration.as_ref();
        if migration.is_some_and(|m| !m.votes && m.is_complete(&configs.committed)) {
            self.context.restart.notify_one();
        }
        if let Some(peers) = &mut self.peers {
            peers.reconfigure(members::with_addresses(settings, configs));
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are only noted")]
    fn event(&mut self, event: &PeerEvent) {
        // Fast path for the namespace metrics events, which occur with every request.
        if self.context.metrics.record_namespace_event(event) {
            return;
        }
        let ended = match event {
            PeerEvent::Transferred { to } => Some(Ok(*to)),
            PeerEvent::TransferFailed { reason: why } => Some(Err((*why).to_owned())),
            PeerEvent::TransferRefused { reason: why } => Some(Err(why.clone())),
            PeerEvent::DuplicateRefused { sid } => {
                self.context.peer_failures.record_duplicate(*sid);
                None
            }
            PeerEvent::Bootstrapped => {
                self.context.bootstrap_result.send_replace(Some(Ok(())));
                None
            }
            PeerEvent::BootstrapRefused { reason: why } => {
                self.context
                    .bootstrap_result
                    .send_replace(Some(Err(why.clone())));
                None
            }
            PeerEvent::Elected {
                leader,
                took_ms,
                cause,
                election,
            } => {
                let at_ms = self.context.clock.wall_ms();
                let votes = election.as_deref();
                let election = Election::new(at_ms, *leader, *cause, *took_ms, votes);
                self.context.history.record_election(election);
                None
            }
            PeerEvent::Audited(audited) => {
                self.context.telemetry.audit.record(audited);
                None
            }
            PeerEvent::MayLeave => {
                self.context.may_leave.send_replace(true);
                None
            }
            PeerEvent::Applied { zxid, .. } => {
                self.zxid_applied = zxid.to_wire();
                if let Some(writes) = &mut self.writes {
                    writes.on_applied(*zxid, self.time.elapsed);
                }
                None
            }
            PeerEvent::RoleLost { .. } => {
                self.writes = self.writes.take().map(|_| WriteTracker::default());
                None
            }
            _ => None,
        };
        if ended.is_some() {
            self.context.transfers.send_replace(ended);
        }
        self.flow.on_event(&self.context.metrics, event, self.time);
        events::record(&self.context.metrics, event);
    }

    fn note_disk(&mut self, seq: DiskSeq, op: &DiskOp) {
        let metrics = &self.context.metrics;
        match op {
            DiskOp::Append { zxid, raw } => {
                metrics.proposal_sizes.observe(raw.len() as u64);
                self.flow.on_append(metrics, *zxid, raw, self.time);
                self.flow.on_queued_for_disk(metrics, seq, raw, self.time);
                if let Some(writes) = &mut self.writes {
                    writes.on_append(*zxid, seq, self.time.elapsed);
                }
            }
            DiskOp::SaveSnapshot(state) | DiskOp::InstallSnapshot(state) => {
                self.context.note_snapshot(state.last_applied());
            }
            DiskOp::AcceptedEpoch(_)
            | DiskOp::CurrentEpoch(_)
            | DiskOp::ReadLog { .. }
            | DiskOp::Config(_)
            | DiskOp::Initialize
            | DiskOp::MarkOutvoted
            | DiskOp::Truncate { .. } => {}
        }
    }

    fn dial(&mut self, link: LinkId, leader: Sid, via_master: bool, timeout: Duration) {
        let Some(peers) = &self.peers else { return };
        let master = peers.master.as_ref().filter(|_| via_master);
        let port = master.map(|(port, _)| *port);
        let masters =
            port.map(|port| members::observer_master_addresses(&peers.configs, peers.sid, port));
        let mut addresses = masters.unwrap_or_default();
        if addresses.is_empty() {
            addresses = members::quorum_addresses(&peers.configs, leader);
        } else {
            // Start at a random observer master, to spread observers over the followers and to try another after a
            // failure.
            let [first, ..] = nonce::fresh();
            let first = usize::from(first) % addresses.len();
            addresses.rotate_left(first);
        }
        if addresses.is_empty() {
            info!("the leader, server {leader}, is not a member");
            self.feedback.push_back(Input::LinkClosed { link });
            return;
        }
        let dial = Dial {
            link,
            addresses,
            timeout,
        };
        self.links.insert(link, peers.learner.dial(dial));
    }

    fn send_packet(&mut self, link: LinkId, packet: &Packet) {
        let Some(outbox) = self.links.get(&link) else {
            return;
        };
        if let Packet::Heartbeat(_) = packet {
            self.keepalive
                .record_heartbeat(link, outbox, packet.encode());
        }
        let pushed = if is_long(packet) {
            let shared = self.long_packet.take().filter(|(last, _)| last == packet);
            let shared = shared.unwrap_or_else(|| (packet.clone(), packet.encode()));
            outbox.push(self.long_packet.insert(shared).1.clone())
        } else {
            packet.encode_into(&mut self.packet);
            outbox.push_from(&mut self.packet)
        };
        if let Ok(pushed) = pushed {
            if pushed == Pushed::First {
                self.pending_flush.links.push(outbox.clone());
            }
            return;
        }
        let line = format_args!("closing link {}: too far behind", link.0);
        LINKS.info(None, line);
        outbox.finish("too far behind");
        self.links.remove(&link);
        self.feedback.push_back(Input::LinkClosed { link });
    }

    fn send_frame(&mut self, conn: ConnId, frame: &Bytes) {
        let Some(client) = self.clients.get(&conn) else {
            return;
        };
        let metrics = &self.context.metrics;
        metrics.packets_sent.inc();
        metrics.response_bytes.add(frame.len() as u64);
        metrics.response_sizes.observe(frame.len() as u64);
        client.sent.inc();
        if frame.starts_with(&EVENT_XID) {
            metrics.stages.watch_bytes.add(frame.len() as u64);
        } else if let Some(since) = client.throttle.answered() {
            let now = self.time.elapsed;
            let took = now.saturating_sub(since);
            self.flow.on_reply(metrics, conn, now);
            let rules = &self.context.settings.limits.requests;
            if rules.stale_by_latency && took > client.session_timeout {
                metrics.processors.stale_replies.inc();
            }
            metrics.latency.observe_ms(took);
            let [took_ms, now_ms] = [took, now].map(ms);
            let asked = client
                .stats
                .record_reply(frame, took_ms, now_ms, self.zxid_applied);
            let logged = asked.as_ref().and_then(|asked| asked.operation);
            let logged = logged.map(is_logged);
            if let Some(traced) = asked.and_then(|asked| asked.traced) {
                let mut answered = CompletedRequest::new(*traced, client, frame, now);
                if let (Some(writes), Some(true)) = (&self.writes, logged) {
                    answered.write = writes.get(Zxid::from_wire(answered.zxid));
                }
                self.context.telemetry.traces.submit(answered);
            }
            match logged {
                Some(true) => metrics.update_latency.observe(took_ms),
                Some(false) => metrics.read_latency.observe(took_ms),
                None => {}
            }
        }
        if let Ok(pushed) = client.outbox.push_frame(frame) {
            if pushed == Pushed::First {
                self.pending_flush.clients.push(client.clone());
            }
            self.context.evict_slow_clients();
            return;
        }
        let unread = OUTBOX_MAX_BYTES >> 20;
        let why = format_args!("it does not read its replies: {unread} MiB are waiting");
        log_closed(client.address, why);
        metrics.slow_clients_closed.inc();
        metrics.limits.count(Limit::UnreadReplies);
        client.outbox.finish("the client does not read its replies");
        self.clients.remove(&conn);
        self.flow.on_client_closed(conn);
        self.feedback.push_back(Input::ClientClosed { conn });
    }
}

/// Whether a packet carries a transaction so large that all links should share one encoding instead of copying it.
fn is_long(packet: &Packet) -> bool {
    const SHARED_MIN_BYTES: usize = 16 * 1024;
    matches!(packet, Packet::Proposal { txn, .. } | Packet::Inform { txn, .. } if txn.len() >= SHARED_MIN_BYTES)
}

/// Whether an operation is written to the transaction log.
fn is_logged(operation: OpCode) -> bool {
    operation.is_write() || matches!(operation, OpCode::CreateSession | OpCode::CloseSession)
}

/// Drops a potentially large value on a separate thread, so that freeing it does not delay the core.
fn discard(old: Discarded) {
    let thread = std::thread::Builder::new().name("quorate-discard".into());
    if let Err(e) = thread.spawn(move || drop(old)) {
        // The failed spawn has already dropped the value on this thread, which only costs time.
        debug!("no thread to give memory back: {e}");
    }
}
