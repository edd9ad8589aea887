//! Per-peer state of the election transport: addresses, connections, and the unsent and last sent messages.
//!
//! Two processes may claim one server id, and neither a timeout nor an address can tell which is the member. So a new
//! connection replaces only one of the same process. Otherwise it is kept beside the oldest connection, and both get every
//! message. A dead connection then fails at its next write, and the leader refuses a second running process.

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use zk_wire::Sid;
use zk_wire::election::IGNORED_NOTIFICATION;
use zk_wire::membership::HostPort;

use crate::net::connect::Target;

/// A message without effect, for which the peer is dialed. An Apache server repeats its vote on each new connection, and
/// otherwise only after a backoff of up to a minute.
const PLACEHOLDER: Bytes = Bytes::from_static(&IGNORED_NOTIFICATION);

/// Maximum number of connections per peer: the oldest and the newest.
const CONNECTIONS_MAX: usize = 2;

/// The election transport's state for one peer. Outlives individual connections.
#[derive(Debug)]
pub(super) struct PeerLink {
    /// The peer's server id.
    pub(super) sid: Sid,
    /// The peer's election addresses: from the membership, or as advertised if the peer is not a member.
    pub(super) configured: Vec<HostPort>,
    state: Mutex<State>,
    /// Interrupts the dial backoff when the peer requests a dial-back or the link is retired.
    pub(super) interrupt_backoff: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The newest message, which each new connection repeats.
    last: Option<Bytes>,
    /// Whether no connection has been given `last`.
    is_unsent: bool,
    /// The open connections, oldest first.
    connections: Vec<Connection>,
    /// The number of the newest connection.
    number: u64,
    dialing: bool,
    /// The addresses at which the peer has asked to be dialed back, until the next attempt begins.
    dial_back: Option<Vec<Target>>,
    /// Whether the peer was removed or changed its address. A retired link is never dialed again.
    retired: bool,
}

/// An open connection. Dropping it ends the connection's task.
#[derive(Debug)]
struct Connection {
    number: u64,
    /// The newest message for this connection.
    outbox: watch::Sender<Option<Bytes>>,
    /// The peer's process, if it has sent a greeting.
    process: Option<u64>,
    /// The remote address, if the peer's ports listen at it.
    address: Option<IpAddr>,
}

impl PeerLink {
    pub(super) fn new(sid: Sid, configured: Vec<HostPort>) -> Self {
        Self {
            sid,
            configured,
            state: Mutex::default(),
            interrupt_backoff: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a message for the peer, replacing any unsent one. Returns true if the peer is not connected and must be
    /// dialed.
    pub(super) fn put(&self, message: Bytes) -> bool {
        let mut state = self.lock();
        for connection in &state.connections {
            connection.outbox.send_replace(Some(message.clone()));
        }
        (state.last, state.is_unsent) = (Some(message), state.connections.is_empty());
        state.is_unsent
    }

    /// Drops the copy of the last message, and replaces an unsent one by a placeholder.
    pub(super) fn forget(&self) {
        let mut state = self.lock();
        state.last = state.is_unsent.then_some(PLACEHOLDER);
    }

    /// Claims the right to dial the peer. Returns false if the link is retired or already being dialed.
    pub(super) fn begin_dial(&self) -> bool {
        let mut state = self.lock();
        !state.retired && !std::mem::replace(&mut state.dialing, true)
    }

    /// Returns the addresses for the next attempt, in order of preference. Stops dialing and returns `None` if the link is
    /// retired, or has neither an unsent message nor a dial-back request.
    pub(super) fn next_attempt(&self) -> Option<Vec<Target>> {
        let mut state = self.lock();
        let requested = state.dial_back.take();
        state.dialing = !state.retired && (state.is_unsent || requested.is_some());
        let mut targets = requested.unwrap_or_default();
        targets.extend(Target::all(None, &self.configured));
        state.dialing.then_some(targets)
    }

    /// Registers a new connection. Returns its number, and its outbox with the last message.
    pub(super) fn connected(&self) -> (u64, watch::Receiver<Option<Bytes>>) {
        let mut state = self.lock();
        let (outbox, mut messages) = watch::channel(state.last.clone());
        messages.mark_changed();
        state.number += 1;
        let connection = Connection {
            number: state.number,
            outbox,
            process: None,
            address: None,
        };
        if !state.retired {
            state.is_unsent = false;
            state.connections.truncate(CONNECTIONS_MAX - 1);
            state.connections.push(connection);
        }
        (state.number, messages)
    }

    /// Records the greeting of `process` on the connection `number`, and keeps only the newest connection of that process.
    pub(super) fn greeted(&self, number: u64, process: u64, address: Option<IpAddr>) {
        let connections = &mut self.lock().connections;
        if let Some(connection) = connections.iter_mut().find(|c| c.number == number) {
            (connection.process, connection.address) = (Some(process), address);
        }
        let is_same = |connection: &Connection| connection.process == Some(process);
        let newest = connections.iter().rfind(|c| is_same(c)).map(|c| c.number);
        connections.retain(|c| !is_same(c) || Some(c.number) == newest);
    }

    /// Closes the connection `number`. `has_lost_message` says whether it has failed to deliver one. Returns true if the
    /// peer must be dialed.
    pub(super) fn disconnect(&self, number: u64, has_lost_message: bool) -> bool {
        let mut state = self.lock();
        state.connections.retain(|c| c.number != number);
        if has_lost_message && state.connections.is_empty() {
            state.last.get_or_insert(PLACEHOLDER);
            state.is_unsent = true;
        }
        state.is_unsent
    }

    /// Records the peer's request to be dialed at `targets`. They can differ from the configured addresses: a server changes
    /// its address only when it learns that a reconfiguration was committed, which it may have missed.
    pub(super) fn request_dial_back(&self, targets: Vec<Target>) {
        self.lock().dial_back = Some(targets);
        self.interrupt_backoff.notify_one();
    }

    /// Returns the addresses from which the peer's votes come and at which its ports listen, newest first.
    pub(super) fn vote_addresses(&self) -> Vec<IpAddr> {
        let state = self.lock();
        let newest_first = state.connections.iter().rev();
        newest_first.filter_map(|c| c.address).collect()
    }

    /// Closes the peer's connections and permanently stops dialing it.
    pub(super) fn retire(&self) {
        let mut state = self.lock();
        state.retired = true;
        state.connections.clear();
        self.interrupt_backoff.notify_one();
    }

    /// Whether an election connection to the peer is established.
    pub(super) fn is_connected(&self) -> bool {
        !self.lock().connections.is_empty()
    }
}
