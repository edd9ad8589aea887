//! One session of the load generator: its socket, its read and write buffers, and its requests in flight.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::client::{ConnectRequest, ConnectResponse, ErrorCode, OpCode, event};

use super::request::{PING_XID, Request};
use quorate_e2e::peers::client::framed;

/// Session timeout that the generator requests.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for the TCP connect and for the session handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Initial size of the read buffer, in bytes. The buffer doubles whenever a read fills it.
const READ_BUFFER_LEN: usize = 4 << 10;

/// Size in bytes beyond which the read buffer grows only to fit a larger frame.
const READ_BUFFER_LEN_MAX: usize = 1 << 20;

/// Sizes in bytes of a frame's length prefix and of the reply header that follows it.
const LENGTH_LEN: usize = 4;
const HEADER_LEN: usize = 16;

/// A message received from a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerMessage {
    /// The reply to the oldest request in flight.
    Reply {
        /// Time from which the request's latency is measured, in ns on the generator's clock.
        due: u64,
    },
    /// A watch notification.
    Event,
}

/// A request that is waiting for its reply.
#[derive(Debug)]
struct InFlightRequest {
    due: u64,
    xid: i32,
    op: OpCode,
}

/// A ZooKeeper session on a non-blocking socket.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    read_buffer: Vec<u8>,
    /// Start and end of the bytes in `read_buffer` that have been received but not yet parsed.
    filled: (usize, usize),
    write_buffer: Vec<u8>,
    sent: usize,
    in_flight: VecDeque<InFlightRequest>,
    next_xid: i32,
    /// Time of the last write to the socket, in ns on the generator's clock.
    pub written_at: u64,
    /// Whether the socket's send buffer was full, so that the poller watches it for writability.
    pub awaits_writable: bool,
}

impl Connection {
    /// Opens one session per address. The handshakes overlap, because each needs a quorum round trip in an ensemble.
    ///
    /// # Errors
    /// Fails if a server is unreachable or refuses the session.
    pub fn open(addresses: &[SocketAddr]) -> Result<Vec<Self>> {
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: i32::try_from(SESSION_TIMEOUT.as_millis())?,
            session: None,
            password: Bytes::from_static(&[0; 16]),
            read_only: Some(false),
        };
        let request = framed(&request.encode());
        let mut streams = Vec::new();
        for address in addresses {
            let mut stream = TcpStream::connect_timeout(address, CONNECT_TIMEOUT)
                .with_context(|| format!("cannot connect to {address}"))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
            stream.write_all(&request)?;
            streams.push(stream);
        }
        streams.into_iter().map(Self::finish_handshake).collect()
    }

    fn finish_handshake(mut stream: TcpStream) -> Result<Self> {
        let mut length = [0; LENGTH_LEN];
        let no_session = "the server gave no session";
        stream.read_exact(&mut length).context(no_session)?;
        let mut frame = vec![0; usize::try_from(u32::from_be_bytes(length))?.min(READ_BUFFER_LEN)];
        stream.read_exact(&mut frame).context(no_session)?;
        if ConnectResponse::decode(frame.into())?.timeout_ms <= 0 {
            bail!("{no_session}");
        }
        stream.set_nonblocking(true)?;
        Ok(Self {
            stream,
            read_buffer: vec![0; READ_BUFFER_LEN],
            filled: (0, 0),
            write_buffer: Vec::new(),
            sent: 0,
            in_flight: VecDeque::new(),
            next_xid: 1,
            written_at: 0,
            awaits_writable: false,
        })
    }

    /// The underlying socket.
    #[must_use]
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Number of requests that are waiting for a reply.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether the write buffer holds unsent bytes.
    #[must_use]
    pub fn has_unsent(&self) -> bool {
        !self.write_buffer.is_empty()
    }

    /// Appends a request to the write buffer. Its latency is measured from `due`.
    pub fn enqueue(&mut self, request: &Request<'_>, due: u64) {
        if matches!(request, Request::Ping) {
            return request.encode(PING_XID, &mut self.write_buffer);
        }
        let xid = self.next_xid;
        self.next_xid = xid.checked_add(1).unwrap_or(1);
        request.encode(xid, &mut self.write_buffer);
        let op = request.op();
        self.in_flight.push_back(InFlightRequest { due, xid, op });
    }

    /// Writes buffered bytes until the socket would block. The remainder stays in the buffer.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn write(&mut self) -> Result<()> {
        while let Some(rest) = self
            .write_buffer
            .get(self.sent..)
            .filter(|rest| !rest.is_empty())
        {
            match self.stream.write(rest) {
                Ok(len) => self.sent += len,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error).context("a connection was lost"),
            }
        }
        self.write_buffer.clear();
        self.sent = 0;
        Ok(())
    }

    /// Performs one non-blocking read from the socket into the read buffer.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn read(&mut self) -> Result<()> {
        let (begin, end) = self.filled;
        if begin == end {
            self.filled = (0, 0);
        } else if end == self.read_buffer.len() {
            self.read_buffer.copy_within(begin..end, 0);
            self.filled = (0, end - begin);
            if end - begin > end / 2 {
                self.read_buffer.resize(end * 2, 0);
            }
        }
        let room = self
            .read_buffer
            .get_mut(self.filled.1..)
            .unwrap_or_default();
        let all = room.len();
        match self.stream.read(room) {
            Ok(0) => bail!("the server closed a connection"),
            Ok(len) => {
                self.filled.1 += len;
                if len == all && self.read_buffer.len() < READ_BUFFER_LEN_MAX {
                    self.read_buffer.resize(self.read_buffer.len() * 2, 0);
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error).context("a connection was lost"),
        }
    }

    /// Parses the next buffered message, skipping ping replies. Returns `None` if no complete frame is left.
    ///
    /// # Errors
    /// Fails if a reply is malformed, arrives out of order or carries an error code.
    pub fn next_message(&mut self) -> Result<Option<ServerMessage>> {
        while let Some((xid, error)) = self.take_header()? {
            if xid == event::EVENT_XID.0 {
                return Ok(Some(ServerMessage::Event));
            }
            if xid != PING_XID {
                return self.complete_request(xid, error).map(Some);
            }
        }
        Ok(None)
    }

    /// Consumes the next complete frame and returns the xid and error code from its header.
    fn take_header(&mut self) -> Result<Option<(i32, i32)>> {
        let unread = self.read_buffer.get(self.filled.0..self.filled.1);
        let Some((length, rest)) = unread.and_then(<[u8]>::split_first_chunk::<LENGTH_LEN>) else {
            return Ok(None);
        };
        let len = usize::try_from(u32::from_be_bytes(*length))?;
        let Some(frame) = rest.get(..len) else {
            return Ok(None);
        };
        let header = frame.first_chunk::<HEADER_LEN>();
        let header = header.with_context(|| format!("a reply of {len} bytes"))?;
        let [a, b, c, d, .., w, x, y, z] = *header;
        self.filled.0 += LENGTH_LEN + len;
        let xid = i32::from_be_bytes([a, b, c, d]);
        Ok(Some((xid, i32::from_be_bytes([w, x, y, z]))))
    }

    fn complete_request(&mut self, xid: i32, error: i32) -> Result<ServerMessage> {
        let request = self.in_flight.pop_front();
        let request = request.filter(|request| request.xid == xid);
        let request = request.with_context(|| format!("a reply to xid {xid}, which is not due"))?;
        if error != 0 {
            let name = ErrorCode::from_wire(error).map_or("unknown", ErrorCode::name);
            bail!("{} was refused: {name} ({error})", request.op.name());
        }
        Ok(ServerMessage::Reply { due: request.due })
    }
}
