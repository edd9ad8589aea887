//! A minimal blocking ZooKeeper client with one session and no background activity. It neither reconnects nor pings;
//! only the caller's requests keep the session alive.

mod login;

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustls::ClientConfig;
use zk_wire::client::request::CreateOp;
use zk_wire::client::{ConnectResponse, MultiOp, MultiResult, Request, WatcherEvent, event, multi};
use zk_wire::jute::Reader;
use zk_wire::{DecodeError, SessionId, Stat, Xid};

use super::connection::{self, Connection, Stream, open_node};
pub use super::connection::{Failure, framed};

/// ZooKeeper's NoNode error code.
pub const NO_NODE: i32 = -101;

/// ZooKeeper's NoAuth error code.
pub const NO_AUTH: i32 = -102;

/// ZooKeeper's QuotaExceeded error code.
pub const QUOTA_EXCEEDED: i32 = -125;

/// ZooKeeper's NodeExists error code.
pub const NODE_EXISTS: i32 = -110;

/// The `flags` values of a create request.
pub mod flags {
    /// A znode that exists until it is deleted.
    pub const PERSISTENT: i32 = 0;
    /// A znode that is deleted when its session ends.
    pub const EPHEMERAL: i32 = 1;
    /// A persistent node whose name gets a sequence number.
    pub const PERSISTENT_SEQUENTIAL: i32 = 2;
    /// An ephemeral znode with a sequence number appended to its name.
    pub const EPHEMERAL_SEQUENTIAL: i32 = 3;
}

/// A session with one server.
#[derive(Debug)]
pub struct Client {
    connection: Connection,
    zxid: i64,
    events: VecDeque<WatcherEvent>,
}

impl Client {
    /// Opens a new session. `limit` is both the session timeout and the timeout for each reply.
    ///
    /// # Errors
    /// Fails if the server is unreachable or refuses the session.
    pub fn connect(address: SocketAddr, limit: Duration) -> Result<Self, Failure> {
        Self::connect_as(address, limit, None, false)
    }

    /// Like [`Client::connect`], over TLS. The server's certificate must be valid for `name`.
    ///
    /// # Errors
    /// As [`Client::connect`], and if the TLS handshake fails.
    pub fn connect_tls(
        address: SocketAddr,
        limit: Duration,
        config: Arc<ClientConfig>,
        name: &str,
    ) -> Result<Self, Failure> {
        let stream = connection::tls(open(address, limit)?, config, name)?;
        Self::connect_over(stream, limit, None, false)
    }

    /// Opens a session, or resumes `old`, and accepts a read-only server.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub fn connect_read_only(
        address: SocketAddr,
        limit: Duration,
        old: Option<&ConnectResponse>,
    ) -> Result<Self, Failure> {
        Self::connect_as(address, limit, old, true)
    }

    /// Resumes a session that was opened on another connection.
    ///
    /// # Errors
    /// As [`Client::connect`]. Returns [`Failure::Session`] if the session has expired.
    pub fn resume(
        address: SocketAddr,
        limit: Duration,
        session: &ConnectResponse,
    ) -> Result<Self, Failure> {
        Self::connect_as(address, limit, Some(session), false)
    }

    /// Opens a session, or resumes `old`, with a reply timeout that leaves time to reconnect before it expires.
    ///
    /// # Errors
    /// As [`Client::resume`].
    pub fn connect_with_timeouts(
        address: SocketAddr,
        session_timeout: Duration,
        reply_timeout: Duration,
        old: Option<&ConnectResponse>,
    ) -> Result<Self, Failure> {
        let stream = open(address, reply_timeout)?;
        Self::connect_over(Box::new(stream), session_timeout, old, false)
    }

    fn connect_as(
        address: SocketAddr,
        limit: Duration,
        old: Option<&ConnectResponse>,
        read_only: bool,
    ) -> Result<Self, Failure> {
        let stream = open(address, limit)?;
        Self::connect_over(Box::new(stream), limit, old, read_only)
    }

    fn connect_over(
        stream: Box<dyn Stream>,
        limit: Duration,
        old: Option<&ConnectResponse>,
        read_only: bool,
    ) -> Result<Self, Failure> {
        let connection = Connection::handshake(stream, limit, old, read_only)?;
        if connection.session.timeout_ms <= 0 {
            return Err(Failure::Session);
        }
        Ok(Self {
            connection,
            zxid: 0,
            events: VecDeque::new(),
        })
    }

    /// The session as the server granted it.
    #[must_use]
    pub fn session(&self) -> &ConnectResponse {
        &self.connection.session
    }

    /// The session id.
    #[must_use]
    pub fn session_id(&self) -> SessionId {
        self.connection.session.session
    }

    /// The xid of the next request.
    #[must_use]
    pub fn next_xid(&self) -> i32 {
        self.connection.next_xid
    }

    /// Continues the xids of the session's previous connection. Servers identify a session's writes by xid, and an earlier
    /// write may still be in flight.
    pub fn number_from(&mut self, xid: i32) {
        self.connection.next_xid = xid;
    }

    /// The zxid of the last reply.
    #[must_use]
    pub fn last_zxid(&self) -> i64 {
        self.zxid
    }

    /// Sends a request and returns the body of its reply. Watch events that arrive meanwhile are queued.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn call(&mut self, request: &Request) -> Result<Reader, Failure> {
        let xid = self.connection.send(request)?;
        self.receive(xid)?.map_err(Failure::Refused)
    }

    /// Pipelines `requests`, and returns the body or the error code of each reply. Watch events that arrive meanwhile are
    /// queued.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn call_all(&mut self, requests: &[Request]) -> Result<Vec<Result<Reader, i32>>, Failure> {
        let xids = self.connection.send_all(requests)?;
        xids.into_iter().map(|xid| self.receive(xid)).collect()
    }

    /// Reads the next reply, which must have this xid, and queues the watch events that precede it.
    fn receive(&mut self, xid: i32) -> Result<Result<Reader, i32>, Failure> {
        loop {
            let reply = self.connection.read()?;
            let mut body = Reader::unlimited(reply.body);
            if Xid(reply.xid) == event::EVENT_XID {
                self.events.push_back(WatcherEvent::decode(&mut body)?);
                continue;
            }
            if reply.xid != xid {
                let text = format!("xid {} where {} was due", Xid(reply.xid), Xid(xid));
                return Err(DecodeError::Invalid(text).into());
            }
            self.zxid = reply.zxid;
            return Ok(match reply.error {
                0 => Ok(body),
                code => Err(code),
            });
        }
    }

    /// Creates a znode with an open ACL, and returns its path.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn create(&mut self, path: &str, data: &[u8], flags: i32) -> Result<String, Failure> {
        let mut reader = self.call(&Request::Create {
            create: open_node(path, data, flags),
            op: CreateOp::Create,
        })?;
        Ok(reader.string_required("path")?)
    }

    /// Returns the data and the `Stat` of a znode.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn get(&mut self, path: &str, watch: bool) -> Result<(Option<Bytes>, Stat), Failure> {
        let mut reader = self.call(&Request::GetData {
            path: path.to_owned(),
            watch,
        })?;
        Ok((reader.buffer()?, Stat::decode(&mut reader)?))
    }

    /// Sets the data of a node, whatever its version.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn set(&mut self, path: &str, data: &[u8]) -> Result<Stat, Failure> {
        let mut reader = self.call(&Request::SetData {
            path: path.to_owned(),
            data: Some(Bytes::copy_from_slice(data)),
            version: -1,
        })?;
        Ok(Stat::decode(&mut reader)?)
    }

    /// Deletes a node, whatever its version.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn delete(&mut self, path: &str) -> Result<(), Failure> {
        self.call(&Request::Delete {
            path: path.to_owned(),
            version: -1,
        })?;
        Ok(())
    }

    /// Lists the children of a node, sorted.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn children(&mut self, path: &str) -> Result<Vec<String>, Failure> {
        let request = Request::GetChildren {
            path: path.to_owned(),
            watch: false,
        };
        let mut reader = self.call(&request)?;
        let names = reader.vector(|r| r.string_required("child"))?;
        let mut names = names.unwrap_or_default();
        names.sort();
        Ok(names)
    }

    /// Sends `sync`, which waits until the server has caught up with the leader.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn sync(&mut self) -> Result<(), Failure> {
        self.call(&Request::Sync {
            path: Some("/".to_owned()),
        })?;
        Ok(())
    }

    /// Runs several writes atomically.
    ///
    /// # Errors
    /// See [`Failure`]. A multi that is rolled back returns `Ok`, with the errors in its results.
    pub fn multi(&mut self, ops: Vec<MultiOp>) -> Result<Vec<MultiResult>, Failure> {
        let mut reader = self.call(&Request::Multi(ops))?;
        Ok(multi::decode_results(&mut reader)?)
    }

    /// Returns the next watch event, if any. If none is queued, a ping first collects the events that the server has sent.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn event(&mut self) -> Result<Option<WatcherEvent>, Failure> {
        if self.events.is_empty() {
            self.call(&Request::Ping)?;
        }
        Ok(self.events.pop_front())
    }

    /// Waits for the next event, without sending pings.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn wait_for_event(&mut self) -> Result<WatcherEvent, Failure> {
        if let Some(event) = self.events.pop_front() {
            return Ok(event);
        }
        let mut reader = Reader::unlimited(self.connection.read()?.body);
        Ok(WatcherEvent::decode(&mut reader)?)
    }

    /// Ends the session.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn close(mut self) -> Result<(), Failure> {
        self.call(&Request::CloseSession)?;
        Ok(())
    }
}

/// Returns a multi operation that creates a persistent znode with an open ACL.
#[must_use]
pub fn create_op(path: &str, data: &[u8]) -> MultiOp {
    MultiOp::Create {
        create: open_node(path, data, flags::PERSISTENT),
        op: CreateOp::Create,
    }
}

fn open(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    Ok(stream)
}
