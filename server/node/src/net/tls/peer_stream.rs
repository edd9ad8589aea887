//! A connection between servers, with or without TLS.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::net::outbox::{Direct, PlainWriter};

/// A connection between servers.
#[derive(Debug)]
pub struct PeerStream {
    socket: PeerSocket,
    /// Read and given back.
    unread: BytesMut,
}

#[derive(Debug)]
enum PeerSocket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// The reading half.
pub type PeerReader = Box<dyn AsyncRead + Send + Unpin>;

/// The writing half.
pub type PeerWriter = Box<dyn AsyncWrite + Send + Unpin>;

impl PeerStream {
    /// Without TLS.
    #[must_use]
    pub fn plain(stream: TcpStream) -> Self {
        Self {
            socket: PeerSocket::Plain(stream),
            unread: BytesMut::new(),
        }
    }

    pub(super) fn tls(stream: TlsStream<TcpStream>) -> Self {
        Self {
            socket: PeerSocket::Tls(Box::new(stream)),
            unread: BytesMut::new(),
        }
    }

    /// The address of the other side, unless the connection is gone.
    #[must_use]
    pub fn remote_ip(&self) -> Option<IpAddr> {
        let socket = match &self.socket {
            PeerSocket::Plain(stream) => stream,
            PeerSocket::Tls(stream) => stream.get_ref().0,
        };
        socket
            .peer_addr()
            .ok()
            .map(|address| address.ip().to_canonical())
    }

    /// Gives back what was read and is for the next reader; nothing is given back then.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Both directions, to be served at the same time.
    #[must_use]
    pub fn into_split(self) -> (PeerReader, PeerWriter, Direct) {
        let unread = std::io::Cursor::new(self.unread.freeze());
        match self.socket {
            PeerSocket::Plain(stream) => {
                let (reader, writer) = stream.into_split();
                let (writer, direct) = PlainWriter::share(writer);
                (Box::new(unread.chain(reader)), Box::new(writer), direct)
            }
            PeerSocket::Tls(stream) => {
                let (reader, writer) = tokio::io::split(*stream);
                (
                    Box::new(unread.chain(reader)),
                    Box::new(writer),
                    Direct::default(),
                )
            }
        }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.unread.is_empty() {
            let len = this.unread.len().min(buf.remaining());
            buf.put_slice(&this.unread.split_to(len));
            return Poll::Ready(Ok(()));
        }
        match &mut this.socket {
            PeerSocket::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            PeerSocket::Tls(stream) => Pin::new(stream.as_mut()).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().socket {
            PeerSocket::Plain(stream) => Pin::new(stream).poll_write(cx, buf),
            PeerSocket::Tls(stream) => Pin::new(stream.as_mut()).poll_write(cx, buf),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().socket {
            PeerSocket::Plain(stream) => Pin::new(stream).poll_flush(cx),
            PeerSocket::Tls(stream) => Pin::new(stream.as_mut()).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().socket {
            PeerSocket::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            PeerSocket::Tls(stream) => Pin::new(stream.as_mut()).poll_shutdown(cx),
        }
    }
}
