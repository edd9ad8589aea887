//! A raw TCP or TLS connection that sends arbitrary bytes and reads length-prefixed frames.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Connect timeout.
const OPEN_LIMIT: Duration = Duration::from_secs(5);

/// Maximum accepted frame length. Servers do not limit their replies, but these tests stay below this size.
const FRAME_LEN_MAX: usize = 64 << 20;

/// Number of bytes requested in each socket read.
const CHUNK: usize = 64 << 10;

/// The result of waiting for a frame.
#[derive(Debug)]
pub enum FrameReadResult {
    /// A whole frame.
    Frame(Vec<u8>),
    /// The server closed the connection, leaving these bytes of an incomplete frame.
    Closed(Vec<u8>),
    /// Nothing arrived before the timeout.
    Silence,
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => &stream.sock,
        }
    }

    fn send(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        match self {
            Self::Plain(socket) => socket.write_all(bytes),
            Self::Tls(stream) => stream.write_all(bytes).and_then(|()| stream.flush()),
        }
    }

    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(into),
            Self::Tls(stream) => stream.read(into),
        }
    }
}

/// A raw connection to a server, with its receive buffer.
#[derive(Debug)]
pub struct Link {
    /// `None` if the server rejected the connection before it was fully established.
    stream: Option<Stream>,
    buffer: Vec<u8>,
    start: usize,
}

impl Link {
    /// Opens a TCP connection to `address`.
    ///
    /// # Errors
    /// When the server does not listen.
    pub fn open(address: SocketAddr) -> Result<Self> {
        let stream = match TcpStream::connect_timeout(&address, OPEN_LIMIT) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(OPEN_LIMIT))?;
                stream.set_read_timeout(Some(OPEN_LIMIT))?;
                Some(Stream::Plain(stream))
            }
            Err(e) if matches!(e.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                None
            }
            Err(e) => return Err(e).with_context(|| format!("cannot connect to {address}")),
        };
        Ok(Self {
            stream,
            buffer: Vec::new(),
            start: 0,
        })
    }

    /// Opens a TLS connection to `address`. The handshake is deferred until the first send.
    ///
    /// # Errors
    /// When the server does not listen.
    pub fn open_tls(address: SocketAddr, config: Arc<ClientConfig>) -> Result<Self> {
        let mut link = Self::open(address)?;
        if let Some(Stream::Plain(socket)) = link.stream.take() {
            let connection = ClientConnection::new(config, address.ip().into())?;
            let stream = StreamOwned::new(connection, socket);
            link.stream = Some(Stream::Tls(Box::new(stream)));
        }
        Ok(link)
    }

    /// Sends `bytes`. Errors are ignored, because the next read reports a closed connection.
    pub fn send(&mut self, bytes: &[u8]) {
        if let Some(stream) = &mut self.stream {
            drop(stream.send(bytes));
        }
    }

    /// Waits up to `limit` for the next frame, or for the server to close the connection.
    ///
    /// # Errors
    /// Fails on an I/O error. A connection reset counts as a close, not as an error.
    pub fn receive(&mut self, limit: Duration) -> Result<FrameReadResult> {
        let until = Instant::now() + limit;
        loop {
            if let Some(frame) = self.take_frame() {
                return Ok(FrameReadResult::Frame(frame));
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(FrameReadResult::Silence);
            }
            match self.fill(left)? {
                Some(0) => {
                    let rest = self.buffer.split_off(self.start);
                    self.buffer.clear();
                    self.start = 0;
                    return Ok(FrameReadResult::Closed(rest));
                }
                Some(_) => {}
                None => return Ok(FrameReadResult::Silence),
            }
        }
    }

    fn take_frame(&mut self) -> Option<Vec<u8>> {
        let waiting = self.buffer.get(self.start..)?;
        let (length, rest) = waiting.split_first_chunk::<4>()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
        if length > FRAME_LEN_MAX {
            return None;
        }
        let frame = rest.get(..length)?.to_vec();
        self.start += 4 + length;
        Some(frame)
    }

    /// Reads once from the socket into the buffer. Returns the number of bytes, 0 if the connection is
    /// closed, or `None` on a timeout.
    fn fill(&mut self, limit: Duration) -> Result<Option<usize>> {
        self.buffer.drain(..self.start);
        self.start = 0;
        let Some(stream) = &mut self.stream else {
            return Ok(Some(0));
        };
        stream.socket().set_read_timeout(Some(limit))?;
        let old = self.buffer.len();
        self.buffer.resize(old + CHUNK, 0);
        let into = self.buffer.get_mut(old..).unwrap_or_default();
        let read = stream.read(into);
        let length = read.as_ref().copied().unwrap_or(0);
        self.buffer.truncate(old + length);
        match read {
            Ok(length) => Ok(Some(length)),
            Err(error) => {
                let quiet = [ErrorKind::WouldBlock, ErrorKind::TimedOut];
                // These errors count as a close. The last two come from TLS: a missing `close_notify`, and an alert.
                let ends = [
                    ErrorKind::ConnectionReset,
                    ErrorKind::BrokenPipe,
                    ErrorKind::UnexpectedEof,
                    ErrorKind::InvalidData,
                ];
                if quiet.contains(&error.kind()) {
                    Ok(None)
                } else if ends.contains(&error.kind()) {
                    Ok(Some(0))
                } else if error.kind() == ErrorKind::Interrupted {
                    self.fill(limit)
                } else {
                    Err(error.into())
                }
            }
        }
    }
}
