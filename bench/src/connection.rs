//! One session of the generator: its socket, what is not written or read yet, and what is under way.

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

/// Session time-out that is asked for.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Longest wait for a new session.
const CONNECT_LIMIT: Duration = Duration::from_secs(30);

/// Room for replies at the beginning; it grows with what comes at once.
const UNREAD_LEN: usize = 4 << 10;

/// Most that is read at once.
const UNREAD_LEN_MAX: usize = 1 << 20;

/// Bytes of a frame's length, and of a reply's header behind it.
const LENGTH_LEN: usize = 4;
const HEADER_LEN: usize = 16;

/// What a server sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heard {
    /// The reply to the oldest request under way, and the time from which its latency counts.
    Reply {
        /// ns on the generator's clock.
        due: u64,
    },
    /// A watched node changed.
    Event,
}

/// A request that was not answered yet.
#[derive(Debug)]
struct UnderWay {
    due: u64,
    xid: i32,
    op: OpCode,
}

/// A session whose socket never blocks.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    unread: Vec<u8>,
    /// Where in `unread` the first byte is that was not looked at, and behind which there are none.
    filled: (usize, usize),
    unsent: Vec<u8>,
    sent: usize,
    under_way: VecDeque<UnderWay>,
    next_xid: i32,
    /// When it was last written to, ns on the generator's clock.
    pub written_at: u64,
    /// Whether its socket was full, and somebody is notified when it is not any more.
    pub waits_for_room: bool,
}

impl Connection {
    /// Opens sessions, several at a time: with three servers each costs a round of the quorum.
    ///
    /// # Errors
    /// When a server does not take one.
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
            let mut stream = TcpStream::connect_timeout(address, CONNECT_LIMIT)
                .with_context(|| format!("cannot connect to {address}"))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(CONNECT_LIMIT))?;
            stream.write_all(&request)?;
            streams.push(stream);
        }
        streams.into_iter().map(Self::begin).collect()
    }

    fn begin(mut stream: TcpStream) -> Result<Self> {
        let mut length = [0; LENGTH_LEN];
        let no_session = "the server gave no session";
        stream.read_exact(&mut length).context(no_session)?;
        let mut frame = vec![0; usize::try_from(u32::from_be_bytes(length))?.min(UNREAD_LEN)];
        stream.read_exact(&mut frame).context(no_session)?;
        if ConnectResponse::decode(frame.into())?.timeout_ms <= 0 {
            bail!("{no_session}");
        }
        stream.set_nonblocking(true)?;
        Ok(Self {
            stream,
            unread: vec![0; UNREAD_LEN],
            filled: (0, 0),
            unsent: Vec::new(),
            sent: 0,
            under_way: VecDeque::new(),
            next_xid: 1,
            written_at: 0,
            waits_for_room: false,
        })
    }

    /// Its socket.
    #[must_use]
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// How many requests were not answered yet.
    #[must_use]
    pub fn under_way(&self) -> usize {
        self.under_way.len()
    }

    /// Whether there is something to write.
    #[must_use]
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Puts a request into the buffer; its latency counts from `due`.
    pub fn put(&mut self, request: &Request<'_>, due: u64) {
        if matches!(request, Request::Ping) {
            return request.encode(PING_XID, &mut self.unsent);
        }
        let xid = self.next_xid;
        self.next_xid = xid.checked_add(1).unwrap_or(1);
        request.encode(xid, &mut self.unsent);
        let op = request.op();
        self.under_way.push_back(UnderWay { due, xid, op });
    }

    /// Writes what the socket takes of the buffer; the rest stays.
    ///
    /// # Errors
    /// When the connection is lost.
    pub fn write(&mut self) -> Result<()> {
        while let Some(rest) = self.unsent.get(self.sent..).filter(|rest| !rest.is_empty()) {
            match self.stream.write(rest) {
                Ok(len) => self.sent += len,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error).context("a connection was lost"),
            }
        }
        self.unsent.clear();
        self.sent = 0;
        Ok(())
    }

    /// Reads once what is there.
    ///
    /// # Errors
    /// When the connection is lost.
    pub fn read(&mut self) -> Result<()> {
        let (begin, end) = self.filled;
        if begin == end {
            self.filled = (0, 0);
        } else if end == self.unread.len() {
            self.unread.copy_within(begin..end, 0);
            self.filled = (0, end - begin);
            if end - begin > end / 2 {
                self.unread.resize(end * 2, 0);
            }
        }
        let room = self.unread.get_mut(self.filled.1..).unwrap_or_default();
        let all = room.len();
        match self.stream.read(room) {
            Ok(0) => bail!("the server closed a connection"),
            Ok(len) => {
                self.filled.1 += len;
                if len == all && self.unread.len() < UNREAD_LEN_MAX {
                    self.unread.resize(self.unread.len() * 2, 0);
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error).context("a connection was lost"),
        }
    }

    /// The next of what was read; `None` where nothing whole is left.
    ///
    /// # Errors
    /// When a request was refused, or the bytes are no replies.
    pub fn take_heard(&mut self) -> Result<Option<Heard>> {
        while let Some((xid, error)) = self.take_header()? {
            if xid == event::EVENT_XID.0 {
                return Ok(Some(Heard::Event));
            }
            if xid != PING_XID {
                return self.answered(xid, error).map(Some);
            }
        }
        Ok(None)
    }

    /// Takes the next whole frame and returns its xid and its error.
    fn take_header(&mut self) -> Result<Option<(i32, i32)>> {
        let unread = self.unread.get(self.filled.0..self.filled.1);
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

    fn answered(&mut self, xid: i32, error: i32) -> Result<Heard> {
        let request = self.under_way.pop_front();
        let request = request.filter(|request| request.xid == xid);
        let request = request.with_context(|| format!("a reply to xid {xid}, which is not due"))?;
        if error != 0 {
            let name = ErrorCode::from_wire(error).map_or("unknown", ErrorCode::name);
            bail!("{} was refused: {name} ({error})", request.op.name());
        }
        Ok(Heard::Reply { due: request.due })
    }
}
