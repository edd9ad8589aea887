//! The write half of a client connection, which applies the framing of ClickHouse's handshake variants.
//!
//! The outbox holds standard frames on every connection, so its limits and accounting do not depend on the variant.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::AsyncWrite;
use zk_wire::client::variant::{ReplyEncoder, Variant, XidMap};

/// Maximum bytes that are encoded ahead of the socket. The rest stays in the outbox, where it counts against the limits.
const AHEAD_MAX_BYTES: usize = 32 * 1024;

/// Translates the standard frames that are written to it into the connection's variant.
pub(super) struct ReplyWriter<W> {
    socket: W,
    /// `None` for the standard framing, whose bytes pass through unchanged.
    encoding: Option<Box<Encoding>>,
}

struct Encoding {
    encoder: ReplyEncoder,
    /// Shared with the connection's `FrameReader`, which runs in the same task.
    xids: Arc<Mutex<XidMap>>,
    /// Encoded bytes that the socket has not accepted yet.
    unsent: BytesMut,
}

impl<W: AsyncWrite + Unpin> ReplyWriter<W> {
    /// Wraps `socket` before the connect response is written. `xids` is `None` unless the variant has 64-bit xids.
    pub(super) fn new(socket: W, variant: Variant, xids: Option<Arc<Mutex<XidMap>>>) -> Self {
        let encoding = (variant != Variant::default()).then(|| {
            Box::new(Encoding {
                encoder: ReplyEncoder::new(variant),
                xids: xids.unwrap_or_default(),
                unsent: BytesMut::new(),
            })
        });
        Self { socket, encoding }
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(Encoding { unsent, .. }) = self.encoding.as_deref_mut() {
            while !unsent.is_empty() {
                match ready!(Pin::new(&mut self.socket).poll_write(cx, unsent))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => unsent.advance(written),
                }
            }
            // Free the buffer, because the connection may now be idle.
            *unsent = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for ReplyWriter<W> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_unsent(cx))?;
        let Some(encoding) = this.encoding.as_deref_mut() else {
            return Pin::new(&mut this.socket).poll_write(cx, buf);
        };
        let piece = buf.get(..AHEAD_MAX_BYTES).unwrap_or(buf);
        let mut xids = encoding.xids.lock().unwrap_or_else(PoisonError::into_inner);
        let encoded = encoding
            .encoder
            .encode(piece, &mut xids, &mut encoding.unsent);
        Poll::Ready(encoded.map(|()| piece.len()).map_err(io::Error::other))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.encoding.is_none() {
            return Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        }
        let first = bufs.iter().find(|buf| !buf.is_empty());
        self.poll_write(cx, first.map_or(&[], |buf| buf))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    /// Drops unsent bytes. The outbox flushes after each write, so they remain only if it was discarded.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
