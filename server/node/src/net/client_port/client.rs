//! The state and the messages that a client connection's task shares with the driver.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_observability::metrics::Counter;
use tokio::sync::Notify;
use zk_core::socket::{SocketCommand, SocketEvent};
use zk_core::{ClientFrame, ConnId};
use zk_wire::Id;
use zk_wire::client::ConnectRequest;

use super::stats::ConnStats;
use crate::net::outbox::Outbox;

/// The state of a client connection, shared between its task and the driver that runs the core.
#[derive(Debug)]
pub struct Client {
    /// Replies and watch events waiting to be written to the socket.
    pub outbox: Outbox,
    /// Notified by [`SocketCommand::Admit`].
    pub(super) admitted: Notify,
    /// Notified by [`SocketCommand::Throttled`].
    pub(super) throttled: Notify,
    /// The client's remote address.
    pub address: SocketAddr,
    /// Identities authenticated by the transport, such as the subject of a TLS client certificate. Excludes the `ip`
    /// identity.
    pub identities: Vec<Id>,
    /// The requested session timeout, clamped to the server's minimum and maximum.
    pub session_timeout: Duration,
    /// Whether the connection is encrypted.
    pub secure: bool,
    /// Request and latency statistics of this connection.
    pub stats: ConnStats,
    /// Number of frames received from the client.
    pub received: Counter,
    /// Number of frames sent to the client.
    pub sent: Counter,
}

impl Client {
    /// Carries out an instruction of the core's flow control.
    pub fn obey(&self, command: SocketCommand) {
        match command {
            SocketCommand::Admit => self.admitted.notify_one(),
            SocketCommand::Throttled => self.throttled.notify_one(),
            SocketCommand::PauseWrites(is_paused) => self.outbox.pause(is_paused),
        }
    }
}

/// A message from a client connection's task to the driver that runs the core.
#[derive(Debug)]
pub enum ClientMessage {
    /// A client sent its connect request, the first frame of a connection.
    Connect {
        /// The id assigned to the new connection.
        conn: ConnId,
        /// The connection's shared state, including the outbox for replies.
        client: Arc<Client>,
        /// The decoded request to create or resume a session.
        request: ConnectRequest,
    },
    /// A client sent a frame after its connect request.
    Frame {
        /// The connection that received the frame.
        conn: ConnId,
        /// The decoded frame.
        frame: ClientFrame,
        /// When the frame was admitted for delivery to the driver, as time since process start.
        admitted_at: Duration,
    },
    /// A report on an incoming frame, for the core's flow control.
    Socket {
        /// The connection that receives the frame.
        conn: ConnId,
        /// The report.
        event: SocketEvent,
    },
    /// The core needs a report on a send queue. The driver takes it, so that it includes all outputs of the core.
    ReportDue {
        /// The connection with that queue.
        conn: ConnId,
    },
    /// A client connection has closed.
    Closed {
        /// The connection that closed.
        conn: ConnId,
    },
}
