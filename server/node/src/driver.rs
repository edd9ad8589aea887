//! The task that brings inputs to the core.
//!
//! It takes what the sockets and the disk bring, some at a time, runs a turn of the core, and sleeps until something
//! comes or the core's deadline. It runs on the threads of the sockets, mostly on the one that woke it, because waking
//! another thread costs more than a request. It never waits for a socket or for the disk.
//!
//! Each source of inputs has a time budget per turn, and the rest waits for the next turn. The core decides about the order
//! of expensive requests, and about backpressure from the disk.

mod keepalive;
pub mod query;
pub mod router;
mod shared;
mod touched;
mod turn;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking, yield_now};
use tokio::time::sleep_until;
use zk_core::Peer;

use crate::context::ServerContext;
use crate::disk::DiskQueue;
use crate::driver::query::Query;
use crate::driver::router::Router;
use crate::net::client_port::ClientMessage;
use crate::net::messages::PeerMessage;

pub use keepalive::Keepalive;
pub use shared::SharedCore;
use turn::Core;

/// Messages that may wait for the core, from each of its two queues; who sends more waits.
pub const QUEUE_LEN: usize = 4096;

/// Messages per turn. More share a write and a flush, fewer answer the first of them sooner.
const TURN_MAX: usize = 512;

/// What the driver works with.
#[derive(Debug)]
pub struct Driver {
    /// Where the core is while the driver runs.
    pub core: Arc<SharedCore>,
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

impl Driver {
    /// Starts the task; it ends after `stop` turned true, with everything handed to the disk.
    #[must_use]
    pub fn spawn(self, peer: Peer, router: Router) -> JoinHandle<()> {
        let core = Core::new(peer, router, self.context.clone(), self.disk.clone());
        self.core.put(core);
        tokio::spawn(self.run())
    }

    async fn run(mut self) {
        let clock = self.context.clock;
        let mut clients = VecDeque::with_capacity(TURN_MAX);
        let mut peers = VecDeque::with_capacity(TURN_MAX);
        let mut stop = pin!(async move { drop(self.stop.wait_for(|stop| *stop).await) });
        let mut timer = pin!(sleep_until(clock.instant(clock.now().mono)));
        let mut next = self.core.turn(Core::start);
        loop {
            if let Some(at) = next.alarm {
                timer.as_mut().reset(clock.instant(at));
            }
            let has_work = next.has_work || !peers.is_empty() || !clients.is_empty();
            if has_work {
                // The sockets of this thread get their turn.
                yield_now().await;
            }
            let mut query = None;
            tokio::select! {
                () = &mut stop => break,
                () = std::future::ready(()), if has_work => {}
                () = self.disk.reported() => {}
                Some(message) = self.peers.recv(), if !has_work => peers.push_back(message),
                Some(message) = self.clients.recv(), if !has_work => {
                    clients.push_back(message);
                    // While writes have to wait anyway, other connections that are ready may share their turn.
                    if self.disk.is_busy() {
                        yield_now().await;
                    }
                }
                Some(asked) = self.queries.recv() => query = Some(asked),
                () = &mut timer => {}
            }
            take_more(&mut self.peers, &mut peers);
            take_more(&mut self.clients, &mut clients);
            next = self.core.turn(|core| {
                core.disk_reports();
                core.peer_messages(&mut peers);
                core.client_messages(&mut clients);
                if let Some(query) = query {
                    core.query(query);
                }
            });
        }
        let core = self.core.take();
        // A large tree takes seconds to free.
        spawn_blocking(move || drop(core));
    }
}

/// Fills a turn with what waits.
fn take_more<T>(queue: &mut mpsc::Receiver<T>, turn: &mut VecDeque<T>) {
    let room = TURN_MAX.saturating_sub(turn.len());
    turn.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
}
