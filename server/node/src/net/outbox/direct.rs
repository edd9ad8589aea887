//! Shares the write half of a plaintext socket between threads, so that a small reply can be sent without waking the
//! socket's task.

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

/// The owning handle to the write half of a plaintext socket, used by the socket's task.
#[derive(Debug)]
pub struct PlainWriter(Arc<OwnedWriteHalf>);

/// A weak handle through which other threads write to a plaintext socket. TLS connections use the empty default,
/// because only their own task can write to them.
#[derive(Debug, Default, Clone)]
pub struct DirectWriter(Weak<OwnedWriteHalf>);

impl PlainWriter {
    /// Wraps a socket's write half, and returns the owning handle and a weak handle for other threads.
    #[must_use]
    pub fn share(half: OwnedWriteHalf) -> (Self, DirectWriter) {
        let half = Arc::new(half);
        let direct = DirectWriter(Arc::downgrade(&half));
        (Self(half), direct)
    }

    /// The socket itself.
    #[must_use]
    pub fn stream(&self) -> &TcpStream {
        OwnedWriteHalf::as_ref(&self.0)
    }

    fn poll_with(
        &self,
        cx: &mut Context<'_>,
        try_write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.stream().poll_write_ready(cx))?;
            match try_write(self.stream()) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl DirectWriter {
    pub(super) fn socket(&self) -> Option<Arc<OwnedWriteHalf>> {
        self.0.upgrade()
    }
}

impl AsyncWrite for PlainWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_with(cx, |stream| stream.try_write(buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_with(cx, |stream| match bufs {
            // `send` is cheaper than `writev`, which passes through the file layer.
            [only] => stream.try_write(only),
            _ => stream.try_write_vectored(bufs),
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(self.stream()).shutdown(Shutdown::Write))
    }
}
