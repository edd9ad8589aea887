//! The task that brings inputs to the core.
//!
//! It takes what the sockets and the disk bring, some at a time, runs a turn of the core, and sleeps until something
//! comes or the core's deadline. It runs on the threads of the sockets, mostly on the one that woke it, because waking
//! another thread costs more than a request. It never waits for a socket or for the disk. When the disk falls behind,
//! it takes no more from clients, but goes on hearing peers: a leader with a slow disk still answers its followers.

pub mod query;
pub mod router;
mod shared;
mod touched;
mod turn;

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
        let mut clients = Vec::with_capacity(TURN_MAX);
        let mut peers = Vec::with_capacity(TURN_MAX);
        let mut stop = pin!(async move { drop(self.stop.wait_for(|stop| *stop).await) });
        let mut timer = pin!(sleep_until(clock.instant(clock.now().mono)));
        let mut alarm = self.core.turn(Core::start);
        loop {
            if let Some(at) = alarm {
                timer.as_mut().reset(clock.instant(at));
            }
            let mut query = None;
            tokio::select! {
                () = &mut stop => break,
                () = self.disk.reported() => {}
                _ = self.peers.recv_many(&mut peers, TURN_MAX) => {}
                _ = self.clients.recv_many(&mut clients, TURN_MAX), if self.disk.has_room() => {
                    // While writes have to wait anyway, other connections that are ready may share their turn.
                    if self.disk.is_busy() {
                        yield_now().await;
                    }
                }
                Some(asked) = self.queries.recv() => query = Some(asked),
                () = &mut timer => {}
            }
            take_more(&mut self.peers, &mut peers);
            if self.disk.has_room() {
                take_more(&mut self.clients, &mut clients);
            }
            alarm = self.core.turn(|core| {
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
fn take_more<T>(queue: &mut mpsc::Receiver<T>, turn: &mut Vec<T>) {
    let room = TURN_MAX.saturating_sub(turn.len());
    turn.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
}
