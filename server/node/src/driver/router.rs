//! Executes the core's outputs by routing them to client connections, peer links and the disk queue.
//!
//! Nothing in this module blocks. If the send queue to another server is full, the router closes the link and notifies
//! the core.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use quorate_observability::protocol_log;
use tokio::task::spawn_blocking;
use tracing::{debug, info};
use zk_core::db::Database;
use zk_core::socket::SocketEvent;
use zk_core::status::Phase;
use zk_core::{
    CloseCause, Configs, ConnId, Discarded, Input, LargeRead, LinkId, Output, Outputs, PeerEvent,
    ReplyFrame,
};
use zk_wire::Sid;
use zk_wire::quorum::Packet;

use super::keepalive::Keepalive;
use super::links::Links;
use super::peer_ports::PeerPorts;
use super::pending_flush::PendingFlush;
use super::recorder::Recorder;
use super::subscribers::Subscribers;
use crate::context::ServerContext;
use crate::disk::DiskQueue;
use crate::migration;
use crate::net::client_port::{Client, ClientPort, ClientTable, log_closed};
use crate::net::members;
use crate::net::outbox::Pushed;
use crate::net::quorum_port::Dial;
use crate::net::quorum_port::snapshot::{self, ProgressReporter};

/// Routes the core's outputs to client connections and peer links by their ids, and to the disk queue.
#[derive(Debug)]
pub struct Router {
    pub(super) context: Arc<ServerContext>,
    pub(super) disk: Arc<DiskQueue>,
    peers: Option<PeerPorts>,
    /// The connections that the core knows. Unlike `client_table`, this map needs no lock.
    clients: HashMap<ConnId, Arc<Client>>,
    pub(super) client_table: Arc<ClientTable>,
    pub(super) links: Links,
    pub(super) recorder: Recorder,
    pub(super) subscribers: Subscribers,
    pending_flush: PendingFlush,
    /// Inputs for the core that report the effect of its outputs, such as a closed link.
    feedback: VecDeque<Input>,
}

impl Router {
    /// Creates a router without any connections. `peers` is `None` for a standalone server.
    #[must_use]
    pub fn new(
        port: &ClientPort,
        disk: Arc<DiskQueue>,
        peers: Option<PeerPorts>,
        keepalive: Arc<Keepalive>,
        subscribers: Subscribers,
    ) -> Self {
        Self {
            context: port.context.clone(),
            recorder: Recorder::new(port.context.clone(), peers.is_none()),
            disk,
            peers,
            clients: HashMap::default(),
            client_table: port.clients.clone(),
            links: Links::new(keepalive),
            subscribers,
            pending_flush: PendingFlush::default(),
            feedback: VecDeque::new(),
        }
    }

    /// Registers a new client connection.
    pub(super) fn client_opened(&mut self, conn: ConnId, client: Arc<Client>) {
        self.recorder
            .flow
            .on_client_opened(conn, self.recorder.time);
        self.clients.insert(conn, client);
    }

    /// Whether the client connection is still registered, that is, neither side has closed it.
    pub(super) fn has_client(&self, conn: ConnId) -> bool {
        self.clients.contains_key(&conn)
    }

    /// Returns the report on a client's send queue.
    pub(super) fn unsent(&self, conn: ConnId) -> Option<SocketEvent> {
        Some(self.clients.get(&conn)?.outbox.report())
    }

    /// Unregisters a client connection. Returns false if the server had already closed it.
    pub(super) fn client_closed(&mut self, conn: ConnId) -> bool {
        self.recorder.on_client_disconnected(conn);
        self.clients.remove(&conn).is_some()
    }

    /// Executes all of the core's `outputs` in order, and leaves the list empty.
    pub(super) fn dispatch_all(&mut self, outputs: &mut Outputs) {
        for output in outputs.drain(..) {
            self.dispatch(output);
        }
    }

    pub(super) fn has_feedback(&self) -> bool {
        !self.feedback.is_empty()
    }

    /// Pops the next input that notifies the core of the effect of an output.
    pub(super) fn next_feedback(&mut self) -> Option<Input> {
        self.feedback.pop_front()
    }

    /// Finishes a batch of inputs, and returns the queues that received data, which the caller must flush after
    /// unlocking the core.
    pub(super) fn end_turn(&mut self) -> PendingFlush {
        self.recorder.end_turn();
        self.links.end_turn();
        std::mem::take(&mut self.pending_flush)
    }

    fn dispatch(&mut self, output: Output) {
        protocol_log::on_output(&output);
        match output {
            Output::Disk { seq, op } => {
                self.recorder.on_disk_op(seq, &op);
                self.disk.push(seq, op, self.recorder.time.elapsed);
                self.pending_flush
                    .disk
                    .get_or_insert_with(|| self.disk.clone());
            }
            Output::Notify { to, notification } => {
                if let Some(peers) = &self.peers {
                    peers.election.notify(to, &notification);
                }
            }
            Output::CloseElection { sid, number } => {
                if let Some(peers) = &self.peers {
                    peers.election.close(sid, number);
                }
            }
            Output::Probe { sid, answer } => {
                if let Some(peers) = &self.peers {
                    peers.election.probe_member(sid, answer);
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
                timeout_ms,
            } => {
                self.dial(link, leader, via_master, Duration::from_millis(timeout_ms));
            }
            Output::ToLink { link, packet } => {
                let relay = self.recorder.flow.start_relay(&packet);
                self.send_packet(link, &packet);
                self.recorder.flow.finish_relay(relay);
            }
            Output::SnapshotToLink { link, state } => self.send_snapshot(link, &state),
            Output::CloseLink { link, reason } => self.links.close(link, reason),
            Output::ToClient { conn, frame } => self.send_frame(conn, &frame),
            Output::ClientSocket { conn, command } => {
                if let Some(client) = self.clients.get(&conn) {
                    client.obey(command);
                }
            }
            Output::CloseClient {
                conn,
                cause,
                is_reset,
            } => self.close_client(conn, cause, is_reset),
            Output::Read(read) => self.read(read),
            Output::Discard(old) => discard(old),
            Output::Event(event) => self.event(&event),
        }
    }

    fn send_snapshot(&mut self, link: LinkId, state: &Database) {
        self.send_packet(link, &Packet::Snap(state.last_applied()));
        if let (Some(outbox), Some(peers)) = (self.links.outboxes.get(&link), &self.peers) {
            let activity = ProgressReporter::new(link, peers.learner.to_core.clone());
            outbox.push_stream(snapshot::pieces(state, activity));
        }
    }

    /// Runs a read that is too slow for the core's lock on a blocking thread, and hands its reply back to the core.
    fn read(&self, read: Box<LargeRead>) {
        let queries = self.subscribers.core.queries.clone();
        spawn_blocking(move || queries.send_input_blocking(Input::ReadDone(read.run())));
    }

    fn reconfigure(&mut self, configs: Configs) {
        let settings = &self.context.settings;
        if migration::needs_restart(settings, &configs) {
            self.subscribers.restart.request();
        }
        if let Some(peers) = &mut self.peers {
            peers.reconfigure(members::with_addresses(settings, configs));
        }
    }

    fn event(&mut self, event: &PeerEvent) {
        // Events for the per-namespace metrics occur with every request, so they skip the general event handling.
        if !self.context.metrics.record_namespace_event(event) {
            if let (
                PeerEvent::Phase {
                    phase: Phase::Broadcast,
                    ..
                },
                Some(peers),
            ) = (event, &self.peers)
            {
                peers.election.forget_votes();
            }
            self.subscribers.notify(&self.context, event);
            self.recorder.on_event(event);
        }
    }

    fn dial(&mut self, link: LinkId, leader: Sid, via_master: bool, timeout: Duration) {
        let Some(peers) = &self.peers else { return };
        let addresses = peers.dial_addresses(leader, via_master);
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
        self.links.outboxes.insert(link, peers.learner.dial(dial));
    }

    fn send_packet(&mut self, link: LinkId, packet: &Packet) {
        if !self.links.send(link, packet, &mut self.pending_flush) {
            self.feedback.push_back(Input::LinkClosed { link });
        }
    }

    fn send_frame(&mut self, conn: ConnId, frame: &ReplyFrame) {
        let Some(client) = self.clients.get(&conn) else {
            return;
        };
        self.recorder.on_frame(conn, client, frame);
        if client.outbox.push_frame(frame) == Pushed::First {
            self.pending_flush.clients.push(client.clone());
        }
    }

    fn close_client(&mut self, conn: ConnId, cause: CloseCause, is_reset: bool) {
        let why = cause.as_str();
        self.recorder.flow.on_client_closed(conn);
        let Some(client) = self.clients.remove(&conn) else {
            return;
        };
        if cause == CloseCause::SessionEnded {
            debug!("closing client {}: {why}", client.address);
        } else {
            log_closed(client.address, why);
        }
        match is_reset {
            true => client.outbox.discard(why),
            false => client.outbox.finish(why),
        }
    }
}

/// Drops a potentially large value on a separate thread, so that freeing it does not delay the core.
fn discard(old: Discarded) {
    let thread = std::thread::Builder::new().name("quorate-discard".into());
    if let Err(e) = thread.spawn(move || drop(old)) {
        // The failed spawn has already dropped `old` on this thread, which is slow but harmless.
        debug!("no thread to give memory back: {e}");
    }
}
