//! The driver: the tokio task that feeds inputs to the core, the server's sans-IO state machine.
//!
//! The driver collects a batch of messages from the sockets and the disk, and lets the core handle the batch under one
//! acquisition of its lock. This is called a turn. The driver then sleeps until more input arrives or the core's next
//! deadline. It runs on the same worker threads as the sockets, usually on the thread that woke it, because waking
//! another thread costs more than a request. It never blocks on a socket or on the disk.
//!
//! Each input source has a time budget per turn; remaining messages wait for the next turn. The core, not the driver,
//! schedules expensive requests and applies backpressure.

mod keepalive;
mod links;
mod peer_ports;
mod pending_flush;
mod recorder;
mod router;
mod shared;
mod subscribers;
mod turn;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::{pending, poll};
use quorate_process::clock::Clock;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking, yield_now};
use tokio::time::sleep_until;
use zk_core::Peer;

use crate::core_handle::Query;
use crate::disk::DiskQueue;
use crate::net::client_port::ClientMessage;
use crate::net::messages::PeerMessage;

pub use keepalive::Keepalive;
pub use peer_ports::PeerPorts;
pub use router::Router;
pub use shared::SharedCore;
pub use subscribers::Subscribers;
use turn::Core;

/// Capacity of each of the core's two input channels (clients and peers). Senders wait while a channel is full.
pub const QUEUE_LEN: usize = 4096;

/// Maximum number of messages from each source (peers, clients) in one batch of inputs for the core. Larger batches
/// share socket writes and fsyncs, but delay the first reply.
const TURN_MAX: usize = 512;

/// The channels and shared state of the task that feeds inputs to the core.
#[derive(Debug)]
pub struct Driver {
    /// The lock that holds the core while the driver runs.
    pub core: Arc<SharedCore>,
    /// Messages from client connections.
    pub clients: mpsc::Receiver<ClientMessage>,
    /// Messages from other servers of the ensemble.
    pub peers: mpsc::Receiver<PeerMessage>,
    /// Queries and inputs from the admin port and other tasks of this process.
    pub queries: mpsc::Receiver<Query>,
    /// Becomes true when the driver must stop.
    pub stop: watch::Receiver<bool>,
}

impl Driver {
    /// Spawns the driver task. It ends when `stop` becomes true; by then all of the core's disk operations are queued.
    #[must_use]
    pub fn spawn(self, peer: Peer, router: Router) -> JoinHandle<()> {
        let (clock, disk) = (router.context.clock, router.disk.clone());
        let (core, mut stop) = (self.core.clone(), self.stop.clone());
        core.put(Core::new(peer, router));
        // A separate task waits for `stop`, so that the driver need not poll it before each turn.
        let driver = tokio::spawn(self.run(clock, disk));
        tokio::spawn(async move {
            drop(stop.wait_for(|stop| *stop).await);
            driver.abort();
            let is_cancelled = driver.await.is_err_and(|e| e.is_cancelled());
            assert!(is_cancelled, "the driver has panicked");
            let core = core.take();
            // Drop the core on a blocking thread, because freeing a large tree takes seconds.
            spawn_blocking(move || drop(core));
        })
    }

    /// Runs a turn at each wakeup. Every source is polled once per turn: that collects its inputs, and registers the
    /// next wakeup.
    async fn run(mut self, clock: Clock, disk: Arc<DiskQueue>) {
        let mut clients = VecDeque::with_capacity(TURN_MAX);
        let mut peers = VecDeque::with_capacity(TURN_MAX);
        let first_alarm = self.core.turn(Core::start).alarm;
        let mut timer = pin!(sleep_until(clock.instant(first_alarm.unwrap_or_default())));
        loop {
            let mut query = None;
            let has_more = poll_fn(|cx| {
                disk.register_driver(cx.waker());
                if let Poll::Ready(asked) = self.queries.poll_recv(cx) {
                    query = asked;
                }
                let is_full = fill_batch(cx, &mut self.peers, &mut peers)
                    | fill_batch(cx, &mut self.clients, &mut clients);
                Poll::Ready(is_full || query.is_some())
            });
            let has_more = has_more.await;
            let next = self.core.turn(|core| {
                core.disk_reports();
                core.peer_messages(&mut peers);
                core.client_messages(&mut clients);
                if let Some(query) = query {
                    core.query(query);
                }
            });
            if let Some(at) = next.alarm {
                timer.as_mut().reset(clock.instant(at));
            }
            let has_work = has_more || next.has_work || !peers.is_empty() || !clients.is_empty();
            if has_work || poll!(&mut timer).is_ready() {
                // Yield between consecutive batches of inputs, so that the socket tasks on this thread can run.
                yield_now().await;
                continue;
            }
            pending!();
            // Writes must wait for the busy disk anyway, so let other ready connections add their requests to this
            // batch.
            if !self.clients.is_empty() && self.peers.is_empty() && disk.is_busy() {
                yield_now().await;
            }
        }
    }
}

/// Moves waiting messages from the channel into `turn`, the next batch of inputs for the core. Returns true if the
/// batch is full. Otherwise the next message wakes the task.
fn fill_batch<T>(
    cx: &mut Context<'_>,
    queue: &mut mpsc::Receiver<T>,
    turn: &mut VecDeque<T>,
) -> bool {
    let mut batch = Vec::from(std::mem::take(turn));
    while let room @ 1.. = TURN_MAX - batch.len()
        && let Poll::Ready(1..) = queue.poll_recv_many(cx, &mut batch, room)
    {}
    *turn = batch.into();
    turn.len() == TURN_MAX
}
