//! The one thread that owns the core.
//!
//! It takes what the sockets and the disk bring, some at a time, lets the core handle it, carries
//! the outcome out, and sleeps until something comes or the core's deadline. It never waits for a
//! socket or for the disk. When the disk falls behind, it takes no more from clients, but goes on
//! hearing peers: a leader with a slow disk still answers its followers.

pub mod query;
pub mod router;

use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::sync::{mpsc, watch};
use zk_core::{Input, Mono, Outputs, Peer};

use crate::context::{Published, ServerContext};
use crate::disk::{DiskQueue, DiskReport};
use crate::driver::query::Query;
use crate::driver::router::Router;
use crate::net::client_port::ClientMessage;
use crate::net::messages::PeerMessage;
use crate::net::nonce;

/// Messages that may wait for the core, from each of its two queues; who sends more waits.
pub const QUEUE_LEN: usize = 4096;

/// Messages per turn. More share a write and a flush, fewer answer the first of them sooner.
const TURN_MAX: usize = 512;

/// The picture of the member is renewed this often while there is work and nobody asks for it, ms.
const PUBLISH_BUSY_MS: u64 = 20;

/// And this often at least, ms: its age tells `/livez` that the loop turns.
const PUBLISH_IDLE_MS: u64 = 1000;

/// What the driver works with.
#[derive(Debug)]
pub struct Driver {
    /// The core.
    pub peer: Peer,
    /// Carries out.
    pub router: Router,
    /// To be published to.
    pub context: Arc<ServerContext>,
    /// Reports come from here.
    pub disk: Arc<DiskQueue>,
    /// From clients.
    pub clients: mpsc::Receiver<ClientMessage>,
    /// From peers.
    pub peers: mpsc::Receiver<PeerMessage>,
    /// From operators.
    pub queries: mpsc::Receiver<Query>,
    /// Turns true when it is time to stop.
    pub stop: watch::Receiver<bool>,
}

/// Starts the thread; it ends after `stop` turned true, with everything handed to the disk.
///
/// # Errors
/// No thread to be had.
pub fn spawn(driver: Driver) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    std::thread::Builder::new()
        .name("quorate-core".into())
        .spawn(move || runtime.block_on(Run::new(driver).run()))
}

struct Run {
    d: Driver,
    out: Outputs,
    role: (zk_wire::election::ServerState, Mono),
    served_at_ms: Option<u64>,
    published_at: Mono,
    /// When the quotas were added up last.
    quotas_at: Mono,
    stale: bool,
}

impl Run {
    fn new(d: Driver) -> Self {
        let now = d.context.clock.now().mono;
        let state = d.peer.status().state;
        Self {
            d,
            out: Outputs::new(),
            role: (state, now),
            served_at_ms: None,
            published_at: now,
            quotas_at: now,
            stale: true,
        }
    }

    async fn run(mut self) {
        let now = self.d.context.clock.now();
        self.d.peer.start(now, &mut self.out);
        self.end_turn();
        let mut clients = Vec::with_capacity(TURN_MAX);
        let mut peers = Vec::with_capacity(TURN_MAX);
        loop {
            let wake_at = self.d.context.clock.instant(self.wake_at());
            let room = self.d.disk.has_room();
            let mut report = None;
            let mut wanted = None;
            let mut waiting = None;
            tokio::select! {
                _ = self.d.stop.wait_for(|stop| *stop) => return,
                done = self.d.disk.report() => report = Some(done),
                _ = self.d.peers.recv_many(&mut peers, TURN_MAX) => {}
                _ = self.d.clients.recv_many(&mut clients, TURN_MAX), if room => {}
                Some(query) = self.d.queries.recv() => match query {
                    Query::Ask(question) => question(&self.d.peer),
                    Query::Do(input) => wanted = Some(input),
                    Query::Publish(reply) => waiting = Some(reply),
                },
                () = tokio::time::sleep_until(wake_at) => {}
            }
            if let Some(reply) = waiting {
                self.publish(self.d.context.clock.now().mono);
                // Whoever asked may have gone.
                reply.send(()).unwrap_or_default();
            }
            if let Some(input) = wanted {
                self.handle(input);
            }
            if let Some(report) = report {
                self.disk_report(report);
            }
            for message in peers.drain(..) {
                self.peer_message(message);
            }
            if !clients.is_empty() {
                let (router, metrics) = (&self.d.router, &self.d.context.metrics);
                router.flow.waiting(metrics, clients.len() as u64);
            }
            for message in clients.drain(..) {
                self.client_message(message);
            }
            let due = self
                .d
                .peer
                .deadline()
                .is_some_and(|at| at <= self.d.context.clock.now().mono);
            if due {
                self.handle(Input::Tick);
            }
            self.end_turn();
        }
    }

    fn wake_at(&self) -> Mono {
        let publish = self.published_at.plus(self.pause_ms());
        self.d
            .peer
            .deadline()
            .map_or(publish, |deadline| deadline.min(publish))
    }

    fn handle(&mut self, input: Input) {
        let clock = self.d.context.clock;
        let began = clock.elapsed();
        self.d.peer.handle(clock.now(), input, &mut self.out);
        let decided = clock.elapsed();
        self.d.router.carry_out(&mut self.out);
        let metrics = &self.d.context.metrics;
        self.d.router.flow.step(metrics, [began, decided]);
        self.stale = true;
    }

    fn disk_report(&mut self, report: DiskReport) {
        match report {
            DiskReport::Done(through) => {
                self.d.router.note_durable(through);
                self.handle(Input::DiskDone { through });
            }
            DiskReport::LogRead(seq, link, found) => {
                self.handle(Input::LogRead { seq, link, found });
            }
            DiskReport::Truncated(seq, recovery) => self.handle(Input::Truncated { seq, recovery }),
            DiskReport::TruncateImpossible(seq) => self.handle(Input::TruncateImpossible { seq }),
        }
    }

    fn peer_message(&mut self, message: PeerMessage) {
        match message {
            PeerMessage::LinkAccepted { link, outbox } => {
                self.d.router.link_opened(link, outbox);
                self.handle(Input::LearnerConnected { link });
            }
            PeerMessage::Input(input) => {
                let wanted = match &input {
                    Input::LinkClosed { link } => self.d.router.link_closed(*link),
                    Input::LearnerPacket { link, .. }
                    | Input::LeaderConnected { link }
                    | Input::LeaderPacket { link, .. }
                    | Input::LinkBytes { link }
                    | Input::LeaderSnapshot { link, .. } => self.d.router.has_link(*link),
                    Input::Tick
                    | Input::DiskDone { .. }
                    | Input::Truncated { .. }
                    | Input::LogRead { .. }
                    | Input::TruncateImpossible { .. }
                    | Input::Notification { .. }
                    | Input::LearnerConnected { .. }
                    | Input::Transfer { .. }
                    | Input::Leave
                    | Input::Form
                    | Input::Credentials(_)
                    | Input::ClientConnect { .. }
                    | Input::ClientFrame { .. }
                    | Input::ClientClosed { .. } => true,
                };
                if wanted {
                    self.d.router.note_peer(&input);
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
                self.d.router.client_opened(conn, client);
                self.handle(Input::ClientConnect {
                    conn,
                    ip,
                    identities,
                    nonce: nonce::fresh(),
                    request,
                });
            }
            ClientMessage::Frame { conn, frame, sent } => {
                if self.d.router.has_client(conn) {
                    let metrics = &self.d.context.metrics;
                    self.d.router.flow.request(metrics, conn, &frame, sent);
                    self.handle(Input::ClientFrame { conn, frame });
                }
            }
            ClientMessage::Closed { conn } => {
                if self.d.router.client_closed(conn) {
                    self.d.context.metrics.connection_drop.inc();
                    self.handle(Input::ClientClosed { conn });
                }
            }
        }
    }

    fn end_turn(&mut self) {
        self.d.router.carry_out(&mut self.out);
        loop {
            let feedback = self.d.router.end_turn();
            if feedback.is_empty() {
                break;
            }
            for input in feedback {
                self.handle(input);
            }
        }
        self.d.router.flow.turn(&self.d.context.metrics);
        self.d.disk.flush();
        let now = self.d.context.clock.now().mono;
        if now >= self.published_at.plus(self.pause_ms()) {
            self.publish(now);
        }
    }

    /// Between two pictures of the member.
    fn pause_ms(&self) -> u64 {
        if self.stale {
            PUBLISH_BUSY_MS
        } else {
            PUBLISH_IDLE_MS
        }
    }

    fn publish(&mut self, now: Mono) {
        let status = self.d.peer.status();
        if now.since(self.quotas_at).as_millis() >= u128::from(PUBLISH_IDLE_MS) {
            let quotas = self.d.peer.quota_report();
            self.d.context.metrics.namespaces.put_quotas(quotas);
            self.quotas_at = now;
        }
        if status.state != self.role.0 {
            self.role = (status.state, now);
        }
        if status.serving {
            self.served_at_ms = Some(now.as_ms());
        }
        let role_ms = u64::try_from(now.since(self.role.1).as_millis()).unwrap_or(u64::MAX);
        let served_at_ms = self.served_at_ms;
        self.d.context.publish(Published {
            status,
            at_ms: now.as_ms(),
            role_ms,
            served_at_ms,
        });
        self.published_at = now;
        self.stale = false;
    }
}
