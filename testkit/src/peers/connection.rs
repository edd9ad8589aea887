//! The wire level of the blocking client: the handshake, the framing and the xids of one connection.
//!
//! [`Client`](super::Client) builds on it, and turns error codes and refused sessions into errors. Tests of the protocol
//! use it directly, to pipeline requests, to inspect reply headers, and to see the server close the connection.

use std::fmt::Debug;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use thiserror::Error;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, Request};
use zk_wire::jute::Reader;
use zk_wire::{Acl, DecodeError, SessionId, Xid, Zxid, frame};

/// Maximum size of a frame from the server.
const FRAME_LEN_MAX: usize = 64 << 20;

/// Number of bytes requested in each socket read.
const READ_LEN: usize = 16 << 10;

/// The error of a failed request.
#[derive(Debug, Error)]
pub enum Failure {
    /// The server returned this error code, and changed nothing.
    #[error("the server answered error {0}")]
    Refused(i32),
    /// The connection failed or timed out, so the outcome of a write is unknown.
    #[error("connection lost: {0}")]
    Lost(#[from] io::Error),
    /// The session is unknown or has expired.
    #[error("the server refused the session")]
    Session,
    /// The server's frame is not a valid reply to the request.
    #[error("bad reply: {0}")]
    Reply(#[from] DecodeError),
}

impl Failure {
    /// The server's error code, if the server refused the request.
    #[must_use]
    pub fn code(&self) -> Option<i32> {
        match self {
            Self::Refused(code) => Some(*code),
            Self::Lost(_) | Self::Session | Self::Reply(_) => None,
        }
    }
}

/// The xid that the protocol reserves for pings.
const PING_XID: i32 = -2;

/// The session timeout that [`Connection::open`] requests.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The read timeout that [`Connection::open`] sets. Only a failing test reaches it.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which [`Connection::ends`] waits for the server to close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A plaintext or TLS stream over TCP.
pub trait Stream: Read + Write + Send + Debug {
    /// The TCP socket that carries the stream.
    fn socket(&self) -> &TcpStream;
}

impl Stream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl Stream for StreamOwned<ClientConnection, TcpStream> {
    fn socket(&self) -> &TcpStream {
        &self.sock
    }
}

/// Wraps `socket` in TLS, for a server whose certificate is valid for `name`. The first read or write runs the handshake.
///
/// # Errors
/// Fails if `name` or `config` is invalid.
pub fn tls(
    socket: TcpStream,
    config: Arc<ClientConfig>,
    name: &str,
) -> io::Result<Box<dyn Stream>> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
    Ok(Box::new(StreamOwned::new(tls, socket)))
}

/// The header fields and the undecoded body of a reply or a watch event.
#[derive(Debug)]
pub struct Reply {
    /// The xid of the request, or -1 for a watch event.
    pub xid: i32,
    /// The zxid of the write, or the server's last applied zxid for a read.
    pub zxid: i64,
    /// The error code, or 0 on success.
    pub error: i32,
    /// The bytes after the header.
    pub body: Bytes,
}

/// A connection whose handshake the server has answered, be it with a session or with a refusal.
#[derive(Debug)]
pub struct Connection {
    stream: Box<dyn Stream>,
    /// Bytes that were read from the stream, but not yet returned as a frame.
    unread: BytesMut,
    pub(super) next_xid: i32,
    /// The server's response to the handshake.
    pub session: ConnectResponse,
}

impl Connection {
    /// Connects without TLS, and requests a new session or resumes `old`.
    ///
    /// # Errors
    /// As [`Connection::open`], and if the server is unreachable.
    pub fn connect(address: &str, old: Option<&ConnectResponse>) -> Result<Self, Failure> {
        Self::open(Box::new(TcpStream::connect(address)?), old)
    }

    /// Requests a new session over `stream`, or resumes `old`.
    ///
    /// # Errors
    /// Fails if the server closes the connection. A refusal is not an error: see [`Connection::refused`].
    pub fn open(stream: Box<dyn Stream>, old: Option<&ConnectResponse>) -> Result<Self, Failure> {
        stream.socket().set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.socket().set_nodelay(true)?;
        Self::handshake(stream, SESSION_TIMEOUT, old, false)
    }

    pub(super) fn handshake(
        mut stream: Box<dyn Stream>,
        session_timeout: Duration,
        old: Option<&ConnectResponse>,
        read_only: bool,
    ) -> Result<Self, Failure> {
        let password = old.map_or([0; 16], |old| old.password);
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: i32::try_from(session_timeout.as_millis()).unwrap_or(i32::MAX),
            session: old.map(|old| old.session),
            password: Bytes::copy_from_slice(&password),
            read_only: Some(read_only),
        };
        write_frame(stream.as_mut(), &request.encode())?;
        let mut unread = BytesMut::new();
        let session = ConnectResponse::decode(read_buffered(stream.as_mut(), &mut unread)?)?;
        Ok(Self {
            stream,
            unread,
            next_xid: 1,
            session,
        })
    }

    /// Returns the socket, for bytes that are no whole request.
    #[must_use]
    pub fn socket(&self) -> &TcpStream {
        self.stream.socket()
    }

    /// Whether the server refused the session.
    #[must_use]
    pub fn refused(&self) -> bool {
        self.session.timeout_ms == 0 && self.session.session == SessionId::NONE
    }

    /// Sends a request without waiting for its reply, and returns its xid.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn send(&mut self, request: &Request) -> Result<i32, Failure> {
        let (xid, frame) = self.encode(request);
        self.stream.write_all(&frame)?;
        Ok(xid)
    }

    /// Sends several requests in one write, and returns their xids.
    pub(super) fn send_all(&mut self, requests: &[Request]) -> Result<Vec<i32>, Failure> {
        let encoded = requests.iter().map(|request| self.encode(request));
        let (xids, frames): (Vec<i32>, Vec<Vec<u8>>) = encoded.unzip();
        self.stream.write_all(&frames.concat())?;
        Ok(xids)
    }

    /// Assigns an xid to `request`, and returns it with the request's frame.
    fn encode(&mut self, request: &Request) -> (i32, Vec<u8>) {
        let xid = if *request == Request::Ping {
            PING_XID
        } else {
            self.next_xid
        };
        self.next_xid = self.next_xid.wrapping_add(1).max(1);
        (xid, framed(&request.encode_with_header(Xid(xid))))
    }

    /// Reads the next reply or watch event.
    ///
    /// # Errors
    /// Fails if the connection is lost or the frame is invalid.
    pub fn read(&mut self) -> Result<Reply, Failure> {
        let mut reader = Reader::unlimited(read_buffered(self.stream.as_mut(), &mut self.unread)?);
        let header = ReplyHeader::decode(&mut reader)?;
        Ok(Reply {
            xid: header.xid.0,
            zxid: header.zxid,
            error: header.err,
            body: reader.into_rest(),
        })
    }

    /// Sends a request and returns its reply. Watch events and the replies to earlier requests are discarded.
    ///
    /// # Errors
    /// As [`Connection::read`]. The server's error code is in the reply.
    pub fn call(&mut self, request: &Request) -> Result<Reply, Failure> {
        let xid = self.send(request)?;
        loop {
            let reply = self.read()?;
            if reply.xid == xid {
                return Ok(reply);
            }
        }
    }

    /// Creates a znode with an open ACL.
    ///
    /// # Errors
    /// As [`Connection::call`].
    pub fn create(&mut self, path: &str, data: &[u8], flags: i32) -> Result<Reply, Failure> {
        let (create, op) = (open_node(path, data, flags), CreateOp::Create);
        self.call(&Request::Create { create, op })
    }

    /// Returns the data of a znode, or the server's error code.
    ///
    /// # Errors
    /// As [`Connection::read`].
    pub fn get(&mut self, path: &str) -> Result<Result<Bytes, i32>, Failure> {
        let (path, watch) = (path.to_owned(), false);
        let reply = self.call(&Request::GetData { path, watch })?;
        if reply.error != 0 {
            return Ok(Err(reply.error));
        }
        Ok(Ok(Reader::unlimited(reply.body)
            .buffer()?
            .unwrap_or_default()))
    }

    /// Waits for the server to close the connection, and returns whether it did so without sending more data.
    #[must_use]
    pub fn ends(mut self) -> bool {
        // macOS rejects the option on a socket that was reset. The read then returns at once.
        drop(self.stream.socket().set_read_timeout(Some(CLOSE_TIMEOUT)));
        self.unread.is_empty()
            && match self.stream.read(&mut [0]) {
                Ok(len) => len == 0,
                Err(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
            }
    }
}

/// Writes `payload` with its length prefix.
///
/// # Errors
/// Fails if the connection is lost.
pub fn write_frame(stream: &mut dyn Stream, payload: &[u8]) -> io::Result<()> {
    stream.write_all(&framed(payload))
}

/// Reads the payload of one frame and no byte beyond it, for tests that drive a socket themselves.
///
/// # Errors
/// Fails if the connection is lost or the length prefix is negative.
pub fn read_frame(stream: &mut dyn Stream) -> io::Result<Bytes> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let len = usize::try_from(i32::from_be_bytes(prefix)).map_err(io::Error::other)?;
    let mut payload = vec![0; len];
    stream.read_exact(&mut payload)?;
    Ok(payload.into())
}

/// Reads the payload of one frame through the buffer `unread`, which keeps a partial frame across a timeout.
fn read_buffered(stream: &mut dyn Stream, unread: &mut BytesMut) -> Result<Bytes, Failure> {
    loop {
        if let Some(content) = frame::take_frame(unread, 0, FRAME_LEN_MAX)? {
            return Ok(content);
        }
        let mut part = [0; READ_LEN];
        let len = match stream.read(&mut part) {
            // A read with a timeout fails with EINTR after the process or the machine was suspended.
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            read => read?,
        };
        if len == 0 {
            return Err(io::Error::from(ErrorKind::UnexpectedEof).into());
        }
        unread.extend_from_slice(part.get(..len).unwrap_or_default());
    }
}

pub(super) fn open_node(path: &str, data: &[u8], flags: i32) -> CreateRequest {
    CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::copy_from_slice(data)),
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    }
}

/// Prefixes `content` with its length, as a frame of the wire protocol.
#[must_use]
pub fn framed(content: &[u8]) -> Vec<u8> {
    let len = u32::try_from(content.len()).unwrap_or(u32::MAX);
    let mut raw = Vec::with_capacity(content.len() + 4);
    raw.extend_from_slice(&len.to_be_bytes());
    raw.extend_from_slice(content);
    raw
}
