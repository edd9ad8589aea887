//! A non-blocking TCP socket, with or without TLS.

use std::io::{self, BufRead, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use anyhow::{Context, Result};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use rustls::ClientConnection;
use socket2::{Domain, Socket, Type};

use crate::conditions::Endpoint;

/// Maximum size of a plaintext read, in bytes. Kept small, so that most of a large reply is discarded without a copy.
const READ_LEN_MAX: usize = 32 << 10;

/// Discarding fewer bytes than this is not worth a separate system call.
const DISCARD_LEN_MIN: usize = 4 << 10;

/// The byte stream to one server. A lost connection is reported as an [`io::Error`].
#[derive(Debug)]
pub(super) struct Transport {
    stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Transport {
    /// Starts to connect. The socket becomes writable when the attempt has succeeded or failed.
    pub(super) fn connect(endpoint: &Endpoint) -> Result<Self> {
        let address = endpoint.address;
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM.nonblocking(),
            None,
        )?;
        socket.set_tcp_nodelay(true)?;
        if let Err(error) = socket.connect(&address.into())
            && Errno::from_io_error(&error) != Some(Errno::INPROGRESS)
        {
            return Err(error).with_context(|| format!("cannot connect to {address}"));
        }
        let name = "localhost".try_into()?;
        let tls = endpoint.tls.as_ref();
        let tls = tls.map(|config| ClientConnection::new(Arc::clone(config), name));
        Ok(Self {
            stream: socket.into(),
            tls: tls.transpose()?.map(Box::new),
        })
    }

    pub(super) fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Whether TLS records are waiting for room in the socket.
    pub(super) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Writes waiting TLS records until the socket would block.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
            if unless_blocked(tls.write_tls(&mut self.stream))?.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Sends a prefix of `bytes` with one write, and returns its length: 0 if the socket is full.
    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => Ok(unless_blocked(self.stream.write(bytes))?.unwrap_or(0)),
            Some(tls) if tls.wants_write() => Ok(0),
            Some(tls) => {
                let len = tls.writer().write(bytes)?;
                self.flush()?;
                Ok(len)
            }
        }
    }

    /// Reads once into `scratch`, and passes the plaintext to `deliver`. The caller ignores the contents of the next
    /// `ignored` bytes, so arbitrary bytes may be delivered in their place.
    pub(super) fn receive(
        &mut self,
        scratch: &mut [u8],
        ignored: usize,
        mut deliver: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let read = if self.tls.is_some() {
            self.stream.read(scratch)
        } else if ignored >= DISCARD_LEN_MIN {
            // On a TCP socket, MSG_TRUNC discards the bytes in the kernel.
            let discarded = recv(&self.stream, prefix(scratch, ignored), RecvFlags::TRUNC);
            discarded.map(|(len, _)| len).map_err(io::Error::from)
        } else {
            self.stream.read(prefix(scratch, READ_LEN_MAX))
        };
        let mut received: &[u8] = match unless_blocked(read)? {
            None => return Ok(()),
            Some(0) => return Err(closed()),
            Some(len) => prefix(scratch, len),
        };
        let Some(tls) = &mut self.tls else {
            return deliver(received);
        };
        while !received.is_empty() {
            if tls.read_tls(&mut received)? == 0 {
                return Err(closed());
            }
            let mut left = tls.process_new_packets()?.plaintext_bytes_to_read();
            let mut reader = tls.reader();
            while left > 0 {
                let plaintext = reader.fill_buf()?;
                let len = plaintext.len();
                deliver(plaintext)?;
                reader.consume(len);
                left -= len;
            }
        }
        Ok(())
    }
}

fn prefix(buffer: &mut [u8], len_max: usize) -> &mut [u8] {
    let len = len_max.min(buffer.len());
    buffer.split_at_mut(len).0
}

fn closed() -> anyhow::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the server").into()
}

/// Returns `None` if the operation would have blocked.
fn unless_blocked(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        other => other.map(Some),
    }
}
