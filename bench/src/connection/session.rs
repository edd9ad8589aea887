//! The protocol state of a session: its credentials, and the matching of replies to requests in flight.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use zk_wire::client::{ConnectRequest, ConnectResponse, ErrorCode, event};
use zk_wire::{SessionId, Zxid};

use super::inbox::{Body, Sent, ServerMessage};
use crate::request::{PING_XID, Request, SET_WATCHES_XID};

/// Session timeout that the generator requests.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Size of a reply header, in bytes.
pub(super) const HEADER_LEN: usize = 16;

/// A request that is waiting for its reply.
#[derive(Debug)]
struct InFlightRequest {
    sent: Sent,
    xid: i32,
    accepts_no_node: bool,
}

/// A ZooKeeper session, which outlives its connections.
#[derive(Debug, Default)]
pub struct Session {
    /// `None` until the first handshake has completed.
    id: Option<SessionId>,
    password: [u8; 16],
    connected: bool,
    last_zxid: i64,
    last_xid: i32,
    in_flight: VecDeque<InFlightRequest>,
}

impl Session {
    /// Whether the handshake on the current connection has completed.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.connected
    }

    /// Whether the session exists and is waiting for the handshake on a new connection.
    #[must_use]
    pub fn is_resuming(&self) -> bool {
        self.id.is_some() && !self.connected
    }

    /// The highest zxid in any reply.
    #[must_use]
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Number of requests that are waiting for a reply.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) fn disconnect(&mut self) -> Result<()> {
        ensure!(
            self.in_flight.is_empty(),
            "a session reconnects with requests in flight"
        );
        self.connected = false;
        Ok(())
    }

    /// The request that creates or resumes the session.
    pub(super) fn connect_request(&self) -> Result<Bytes> {
        let request = ConnectRequest {
            last_zxid_seen: Zxid::from_wire(self.last_zxid),
            timeout_ms: i32::try_from(SESSION_TIMEOUT.as_millis())?,
            session: self.id,
            password: Bytes::copy_from_slice(&self.password),
            read_only: Some(false),
        };
        Ok(request.encode())
    }

    /// Registers a request as in flight, and returns its xid.
    pub(super) fn register(&mut self, request: &Request<'_>, due: u64, tag: usize) -> i32 {
        if matches!(request, Request::Ping) {
            return PING_XID;
        }
        let xid = if matches!(request, Request::SetWatches { .. }) {
            SET_WATCHES_XID
        } else {
            self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
            self.last_xid
        };
        let op = request.op();
        self.in_flight.push_back(InFlightRequest {
            sent: Sent { op, due, tag },
            xid,
            accepts_no_node: matches!(request, Request::WatchIfExists { .. }),
        });
        xid
    }

    /// Interprets a frame of `len` bytes that begins with `start`. Returns `None` for a ping reply.
    pub(super) fn receive<'a>(
        &mut self,
        start: &'a [u8],
        len: usize,
    ) -> Result<Option<(ServerMessage, Body<'a>)>> {
        if !self.connected {
            self.finish_handshake(start)?;
            return Ok(Some((ServerMessage::Connected, Body::default())));
        }
        let mut body = Body {
            unread: start,
            full_len: len.saturating_sub(HEADER_LEN),
        };
        let (xid, zxid, error) = (body.int()?, i64::from_be_bytes(body.array()?), body.int()?);
        if xid == PING_XID {
            return Ok(None);
        }
        if xid == event::EVENT_XID.0 {
            return Ok(Some((ServerMessage::Event, body)));
        }
        self.last_zxid = self.last_zxid.max(zxid);
        let request = self.in_flight.pop_front();
        let request = request.filter(|request| request.xid == xid);
        let request = request.with_context(|| format!("a reply to xid {xid}, which is not due"))?;
        if error != 0 {
            let code = ErrorCode::from_wire(error);
            if !(request.accepts_no_node && code == Some(ErrorCode::NoNode)) {
                let name = code.map_or("unknown", ErrorCode::name);
                bail!("{} was refused: {name} ({error})", request.sent.op.name());
            }
        }
        Ok(Some((ServerMessage::Reply(request.sent), body)))
    }

    fn finish_handshake(&mut self, frame: &[u8]) -> Result<()> {
        let response = ConnectResponse::decode(Bytes::copy_from_slice(frame))?;
        ensure!(response.timeout_ms > 0, "the server refused a session");
        let id = *self.id.get_or_insert(response.session);
        ensure!(
            id == response.session,
            "the server resumed a different session"
        );
        self.password = response.password;
        self.connected = true;
        Ok(())
    }
}
