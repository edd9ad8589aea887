//! A small asynchronous ZooKeeper client that keeps one session alive across servers.
//!
//! [`Client`] passes requests to a background task that owns the connection. The task assigns xids, sends pings, and
//! reports session state changes and watch events as a stream of [`WatchedEvent`]s. When the connection breaks, it
//! resumes the session on the next server and restores its credentials and watches there. Requests in flight then fail
//! with `ConnectionLoss`, as in Apache's client: their outcome is unknown.
//!
//! Kerberos and automatic retries are not supported.

mod address;
mod connection;
mod error;
mod ops;
mod path;
mod sasl;
mod session;
mod transport;
mod watches;

use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use zk_wire::client::{OpCode, Request, Response};
use zk_wire::{SessionId, Xid};

pub use address::{Address, ConnectString};
pub use error::{ClientError, code, keeper_message};
pub use ops::{CreateMode, NodeData};
pub use path::validate;
pub use sasl::Login;
pub use transport::{Tls, TlsFiles};
pub use watches::{RemovedWatch, WatchKind, WatchSelector};

/// Maximum number of requests queued for the session task.
const QUEUED_CALLS_MAX: usize = 1024;

/// Maximum number of undelivered events. When the queue is full, the session task blocks until the consumer catches up.
const QUEUED_EVENTS_MAX: usize = 1024;

/// Connection settings for a [`Client`].
#[derive(Clone)]
pub struct Options {
    /// Server addresses and chroot path.
    pub connect: ConnectString,
    /// Requested session timeout.
    pub timeout: Duration,
    /// Whether the client accepts a server in read-only mode.
    pub read_only: bool,
    /// TLS configuration; `None` connects in plaintext.
    pub tls: Option<Tls>,
}

/// State of the client's session (`ZooKeeper.States`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The client is trying to connect to a server.
    Connecting,
    /// The client is connected to a server.
    Connected,
    /// The client is connected to a server that has no quorum and serves only reads.
    ConnectedReadOnly,
    /// The ensemble has expired the session.
    Expired,
    /// The server rejected the client's credentials.
    AuthFailed,
    /// The client has closed the session.
    Closed,
}

impl State {
    /// Whether the session has not ended, so that requests can still be submitted.
    #[must_use]
    pub fn is_alive(self) -> bool {
        matches!(
            self,
            Self::Connecting | Self::Connected | Self::ConnectedReadOnly
        )
    }

    /// Whether the client is connected to a server, read-only or not.
    #[must_use]
    pub fn is_connected(self) -> bool {
        matches!(self, Self::Connected | Self::ConnectedReadOnly)
    }

    /// Returns the name of the matching `ZooKeeper.States` constant.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Connecting => "CONNECTING",
            Self::Connected => "CONNECTED",
            Self::ConnectedReadOnly => "CONNECTEDREADONLY",
            Self::Expired | Self::Closed => "CLOSED",
            Self::AuthFailed => "AUTH_FAILED",
        }
    }
}

/// A watch event or a session state change (Apache's `WatchedEvent`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedEvent {
    /// Apache's `KeeperState` name, such as `SyncConnected`, `Disconnected` or `Expired`.
    pub state: &'static str,
    /// Apache's `EventType` name, such as `NodeCreated`; the string `"None"` for a session state change.
    pub kind: &'static str,
    /// Path of the watched znode; `None` for a session state change.
    pub path: Option<String>,
    /// Zxid of the transaction that triggered the event, or -1 if there is none.
    pub zxid: i64,
}

/// Change that a request makes to the client's own session state once its reply arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SessionEffect {
    Nothing,
    /// Records a watch of this kind on the path.
    Watch(WatchKind, String),
    /// Removes the matching watches on the path from the client's watch table.
    Unwatch(WatchSelector, String),
    /// Stores the credentials, to resend them after each reconnect.
    AddAuth,
    /// Ends the session.
    Close,
}

/// A request queued for the session task, with the channel for its reply.
struct Call {
    request: Request,
    effect: SessionEffect,
    reply_tx: oneshot::Sender<Result<Response, ClientError>>,
}

/// A request that was sent and is waiting for its reply.
struct InFlightCall {
    xid: Xid,
    op: OpCode,
    call: Call,
}

/// Session state and id, as published by the session task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionStatus {
    /// Current state of the session.
    pub state: State,
    /// The session id; `None` until the first handshake succeeds.
    pub session: Option<SessionId>,
}

/// Handle to a ZooKeeper session. Dropping it does not close the session, which then expires after its timeout.
pub struct Client {
    calls: mpsc::Sender<Call>,
    status: watch::Receiver<SessionStatus>,
    chroot: String,
}

impl Client {
    /// Spawns the session task and returns the client and its event stream. Must be called inside a tokio runtime.
    #[must_use]
    pub fn start(options: Options) -> (Self, mpsc::Receiver<WatchedEvent>) {
        Self::start_with_login(options, None)
    }

    /// Like [`Self::start`], and logs in on each connection. A refused login ends the session.
    #[must_use]
    pub fn start_with_login(
        options: Options,
        login: Option<Login>,
    ) -> (Self, mpsc::Receiver<WatchedEvent>) {
        let (calls, calls_in) = mpsc::channel(QUEUED_CALLS_MAX);
        let (notices, notices_in) = mpsc::channel(QUEUED_EVENTS_MAX);
        let (status_out, status) = watch::channel(SessionStatus {
            state: State::Connecting,
            session: None,
        });
        let chroot = options.connect.chroot.clone();
        let session = session::Session::new(options, login, calls_in, notices, status_out);
        tokio::spawn(session.run());
        let client = Self {
            calls,
            status,
            chroot,
        };
        (client, notices_in)
    }

    /// Returns the current state of the session.
    #[must_use]
    pub fn state(&self) -> State {
        self.status.borrow().state
    }

    /// Whether the connect string has a chroot path.
    #[must_use]
    pub fn has_chroot(&self) -> bool {
        !self.chroot.is_empty()
    }

    /// Returns the session id; `None` until the first handshake succeeds.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        self.status.borrow().session
    }

    /// Waits up to `limit` for a connection to a server. Returns false on timeout or if the session has ended.
    pub async fn wait_connected(&self, limit: Duration) -> bool {
        let mut status = self.status.clone();
        let ready = status.wait_for(|s| s.state.is_connected() || !s.state.is_alive());
        match tokio::time::timeout(limit, ready).await {
            Ok(Ok(status)) => status.state.is_connected(),
            Ok(Err(_)) | Err(_) => false,
        }
    }

    /// Waits until the session has ended.
    pub async fn wait_ended(&self) {
        // An error means that the session's task is gone, which ends the session too.
        drop(self.status.clone().wait_for(|s| !s.state.is_alive()).await);
    }

    async fn call(&self, request: Request, effect: SessionEffect) -> Result<Response, ClientError> {
        if !self.state().is_alive() {
            return Err(ClientError::Closed);
        }
        let (answer, reply) = oneshot::channel();
        let call = Call {
            request,
            effect,
            reply_tx: answer,
        };
        self.calls
            .send(call)
            .await
            .map_err(|_| ClientError::Closed)?;
        reply.await.map_err(|_| ClientError::Closed)?
    }
}
