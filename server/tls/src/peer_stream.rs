//! A connection between servers, with or without TLS.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio_rustls::TlsStream;
use zk_core::trust::{Credential, PeerConnection};

/// A plaintext or TLS connection between servers, which supports pushing back bytes that were already read.
#[derive(Debug)]
pub struct PeerStream {
    socket: PeerSocket,
    credential: Credential,
    /// Bytes pushed back with `put_back`, which the next read returns first.
    unread: BytesMut,
}

#[derive(Debug)]
enum PeerSocket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// The read half of a connection between servers.
pub type PeerReader = Box<dyn AsyncRead + Send + Unpin>;

/// The write half of a connection between servers.
pub type PeerWriter = Box<dyn AsyncWrite + Send + Unpin>;

impl PeerStream {
    /// Wraps a TCP connection that does not use TLS.
    #[must_use]
    pub fn plain(stream: TcpStream) -> Self {
        Self {
            socket: PeerSocket::Plain(stream),
            credential: Credential::None,
            unread: BytesMut::new(),
        }
    }

    pub(super) fn tls(stream: TlsStream<TcpStream>, credential: Credential) -> Self {
        Self {
            socket: PeerSocket::Tls(Box::new(stream)),
            credential,
            unread: BytesMut::new(),
        }
    }

    /// Records that a SASL exchange has proved that the peer is a server.
    #[must_use]
    pub fn logged_in(self) -> Self {
        Self {
            credential: Credential::Server,
            ..self
        }
    }

    /// Returns the peer's address and credential.
    #[must_use]
    pub fn connection(&self) -> PeerConnection {
        PeerConnection {
            address: self.remote_ip(),
            credential: self.credential.clone(),
            ..PeerConnection::default()
        }
    }

    fn tcp(&self) -> &TcpStream {
        match &self.socket {
            PeerSocket::Plain(stream) => stream,
            PeerSocket::Tls(stream) => stream.get_ref().0,
        }
    }

    /// Returns the peer's IP address, or `None` if the socket is no longer connected.
    #[must_use]
    pub fn remote_ip(&self) -> Option<IpAddr> {
        Some(self.tcp().peer_addr().ok()?.ip().to_canonical())
    }

    /// Returns the IP address of this server's end.
    #[must_use]
    pub fn local_ip(&self) -> Option<IpAddr> {
        Some(self.tcp().local_addr().ok()?.ip().to_canonical())
    }

    /// Pushes back bytes that were just read, so that the next read returns them again. Earlier pushed-back bytes must
    /// have been consumed.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Splits the connection into read and write halves for concurrent use. `share` wraps the write half of a plaintext
    /// connection, and also returns a handle for direct writes from other threads. With TLS, that handle is the default.
    pub fn into_split<W: AsyncWrite + Send + Unpin + 'static, H: Default>(
        self,
        share: impl FnOnce(OwnedWriteHalf) -> (W, H),
    ) -> (PeerReader, PeerWriter, H) {
        let unread = std::io::Cursor::new(self.unread.freeze());
        match self.socket {
            PeerSocket::Plain(stream) => {
                let (reader, writer) = stream.into_split();
                let (writer, direct) = share(writer);
                (Box::new(unread.chain(reader)), Box::new(writer), direct)
            }
            PeerSocket::Tls(stream) => {
                let (reader, writer) = tokio::io::split(*stream);
                (
                    Box::new(unread.chain(reader)),
                    Box::new(writer),
                    H::default(),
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
