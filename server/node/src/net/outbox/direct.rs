//! A plain socket that any thread may write to, so that a small reply needs no other task.

use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

/// The writing half, for the task of the socket.
#[derive(Debug)]
pub struct PlainWriter(Arc<OwnedWriteHalf>);

/// The same for other threads; it does not keep the socket open. The default is that of a TLS connection, whose
/// bytes only its task can write.
#[derive(Debug, Default, Clone)]
pub struct Direct(Weak<OwnedWriteHalf>);

impl PlainWriter {
    /// Shares a socket.
    #[must_use]
    pub fn share(half: OwnedWriteHalf) -> (Self, Direct) {
        let half = Arc::new(half);
        let direct = Direct(Arc::downgrade(&half));
        (Self(half), direct)
    }

    fn stream(&self) -> &TcpStream {
        OwnedWriteHalf::as_ref(&self.0)
    }
}

impl Direct {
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
        loop {
            ready!(self.stream().poll_write_ready(cx))?;
            match self.stream().try_write(buf) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(self.stream()).shutdown(Shutdown::Write))
    }
}
