//! An in-process ZooKeeper client for the admin port. Its requests take the same path as any client's, but it needs no
//! listener, connection permit or password.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, timeout, timeout_at};
use zk_wire::client::request::ReconfigRequest;
use zk_wire::client::{ConnectRequest, ConnectResponse, OpCode, ReplyHeader, Request, Response};
use zk_wire::frame::take_frame;
use zk_wire::jute::Reader;
use zk_wire::{Id, Xid, Zxid};

use super::connection;
use super::state::ClientPort;

/// Total timeout for opening a session and executing a reconfiguration.
const RECONFIG_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for closing the session. A session that is not closed expires on its own.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Session timeout that the in-process client requests, in milliseconds.
const SESSION_MS: i32 = 30_000;

/// Capacity of the in-memory pipe in each direction, in bytes.
const PIPE_LEN: usize = 64 * 1024;

/// Maximum size in bytes of the reply to a reconfiguration, which holds a few lines per server.
const CONFIG_LEN_MAX: usize = 4 << 20;

/// A reconfiguration failed, or its outcome is unknown.
#[derive(Debug, Error)]
pub enum InProcessError {
    /// The server rejected the request with this ZooKeeper error code.
    #[error("error {0} of the client protocol")]
    Code(i32),
    /// No session could be opened, so the request was never sent.
    #[error("{0}; the members were not changed")]
    NotSent(String),
    /// The request was sent but no valid reply arrived, so it may or may not have been applied.
    #[error("{0}; it is unknown whether the members were changed: see config in /v1/status")]
    Unknown(String),
}

/// Reconfigures the ensemble as superuser, and returns the text of the new configuration.
///
/// # Errors
/// Fails if no session can be opened, the server rejects the change, or the outcome is unknown.
pub async fn change_members(
    port: &Arc<ClientPort>,
    change: ReconfigRequest,
) -> Result<Bytes, InProcessError> {
    let deadline = Instant::now() + RECONFIG_TIMEOUT;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut link = InProcessClient::open(
        port,
        address,
        superuser_identities(port),
        deadline,
        CONFIG_LEN_MAX,
    );
    let late = |_| "no answer in time".to_owned();
    let connected = timeout_at(deadline, link.connect()).await;
    connected
        .map_err(late)
        .and_then(|connected| connected)
        .map_err(InProcessError::NotSent)?;
    let asked = timeout_at(deadline, link.call(Xid(1), &Request::Reconfig(change))).await;
    let (code, mut body) = asked
        .map_err(late)
        .and_then(|asked| asked)
        .map_err(InProcessError::Unknown)?;
    link.close(Xid(2)).await;
    if code != 0 {
        return Err(InProcessError::Code(code));
    }
    match Response::decode(OpCode::Reconfig, &mut body) {
        Ok(Response::Data(Some(config), _)) => Ok(config),
        _ => Err(InProcessError::Unknown("the answer has no config".into())),
    }
}

/// Returns the `super` identity, plus a placeholder identity for each authentication scheme that the server enforces.
pub(crate) fn superuser_identities(port: &ClientPort) -> Vec<Id> {
    let required = port.context.settings.auth.enforced_schemes.iter();
    let required = required.map(|scheme| Id::new(scheme, "admin"));
    std::iter::once(Id::new("super", ""))
        .chain(required)
        .collect()
}

/// The client side of an in-process connection to this server.
pub(super) struct InProcessClient {
    stream: DuplexStream,
    unread: BytesMut,
    frame_len_max: usize,
}

impl InProcessClient {
    /// Opens an in-process connection that appears to come from `address`, authenticated as `identities`. The connect
    /// request must be sent by `deadline`. Replies longer than `frame_len_max` bytes are an error.
    pub(super) fn open(
        port: &Arc<ClientPort>,
        address: SocketAddr,
        identities: Vec<Id>,
        deadline: Instant,
        frame_len_max: usize,
    ) -> Self {
        let (stream, theirs) = tokio::io::duplex(PIPE_LEN);
        let server = port.clone();
        tokio::spawn(async move {
            let why =
                connection::serve_in_process(&server, theirs, address, identities, deadline).await;
            tracing::debug!("internal client: {why}");
        });
        Self {
            stream,
            unread: BytesMut::new(),
            frame_len_max,
        }
    }

    /// Opens a new session.
    pub(super) async fn connect(&mut self) -> Result<(), String> {
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: SESSION_MS,
            session: None,
            password: Bytes::new(),
            read_only: Some(false),
        };
        self.send(&request.encode()).await?;
        let answer =
            ConnectResponse::decode(self.read_frame().await?).map_err(|e| e.to_string())?;
        if answer.timeout_ms > 0 {
            return Ok(());
        }
        Err("the server refused to open a session".into())
    }

    /// Sends a request and waits for its reply. Returns the reply's error code and body.
    pub(super) async fn call(
        &mut self,
        xid: Xid,
        request: &Request,
    ) -> Result<(i32, Reader), String> {
        self.send(&request.encode_with_header(xid)).await?;
        loop {
            let mut reader = Reader::unlimited(self.read_frame().await?);
            let header = ReplyHeader::decode(&mut reader).map_err(|e| e.to_string())?;
            if header.xid == xid {
                return Ok((header.err, reader));
            }
        }
    }

    /// Closes the session on a best-effort basis. A failure does not affect the requests that were already answered.
    pub(super) async fn close(&mut self, xid: Xid) {
        if let Ok(Err(why)) = timeout(CLOSE_TIMEOUT, self.call(xid, &Request::CloseSession)).await {
            tracing::debug!("closing the internal client's session failed: {why}");
        }
    }

    async fn send(&mut self, content: &[u8]) -> Result<(), String> {
        let len = i32::try_from(content.len()).map_err(|e| e.to_string())?;
        let mut raw = Vec::with_capacity(content.len() + 4);
        raw.extend_from_slice(&len.to_be_bytes());
        raw.extend_from_slice(content);
        self.stream.write_all(&raw).await.map_err(|e| e.to_string())
    }

    async fn read_frame(&mut self) -> Result<Bytes, String> {
        loop {
            let whole = take_frame(&mut self.unread, 0, self.frame_len_max);
            if let Some(frame) = whole.map_err(|e| e.to_string())? {
                return Ok(frame);
            }
            let read = self.stream.read_buf(&mut self.unread).await;
            if read.map_err(|e| e.to_string())? == 0 {
                return Err("the server closed the connection".into());
            }
        }
    }
}
