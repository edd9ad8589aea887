//! Frames as they come from a client's socket.

use std::future::poll_fn;
use std::pin::pin;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use zk_wire::frame::whole_frame_len;

use crate::net::client_port::ending::Ending;
use crate::net::client_port::large::{self, Large, Room, Share};
use crate::net::client_port::listener::ClientPort;
use crate::observability::metrics::Limit;

/// What one read may bring at once, bytes.
const READ_CHUNK: usize = 8 * 1024;

/// From this length on the buffer that a frame came in becomes the frame's own, bytes. What it has too much is
/// little beside that.
const OWN_BUFFER_BYTES: usize = 256 * 1024;

/// A buffer in which a frame of this length was is not kept for the next one, bytes.
const KEPT_BUFFER_BYTES: usize = 32 * 1024;

/// What is read ahead while a request waits, bytes: enough to see that the client has gone.
const AHEAD_MAX: usize = 64 * 1024;

/// One frame, without its length.
pub(super) struct Frame {
    pub(super) payload: Bytes,
    /// Its share in the sum of large requests, when it is one.
    pub(super) large: Option<Large>,
}

/// The reading end of a connection.
pub(super) struct Frames<'a, R> {
    pub(super) port: &'a ClientPort,
    reader: R,
    buf: BytesMut,
    /// The share of the frame that is coming in, in the sum of large requests.
    share: Option<Share>,
    /// And its room among the long ones.
    room: Option<Room>,
}

impl<'a, R: AsyncRead + Unpin> Frames<'a, R> {
    pub(super) fn new(port: &'a ClientPort, reader: R) -> Self {
        Self {
            port,
            reader,
            buf: BytesMut::new(),
            share: None,
            room: None,
        }
    }

    /// The first four bytes that are not taken yet.
    pub(super) fn head(&self) -> Option<[u8; 4]> {
        self.buf.first_chunk().copied()
    }

    /// The eight bytes behind those, as `stmk` has them.
    pub(super) fn after_head(&self) -> Option<[u8; 8]> {
        self.buf.get(4..)?.first_chunk().copied()
    }

    /// Length and operation of the frame that is coming in, once they are there.
    fn announced(&self) -> Option<(usize, i32)> {
        let len = i32::from_be_bytes(self.head()?);
        let op = i32::from_be_bytes(*self.buf.get(8..)?.first_chunk()?);
        Some((usize::try_from(len).ok()?, op))
    }

    /// Whether [`Frames::next`] has a frame without waiting.
    pub(super) fn has_short_frame(&self) -> bool {
        self.announced().is_some_and(|(len, op)| {
            4 + len <= self.buf.len() && large::is_short(large::weight(len, op))
        })
    }

    /// Takes a frame of at least `min` bytes, if a whole one is there.
    ///
    /// It comes in an allocation of its own: parts of it may be kept for years as a node's data, and
    /// must not keep a whole read buffer with them.
    pub(super) fn take(&mut self, min: usize) -> Result<Option<Frame>, Ending> {
        let max = self.port.context.settings.limits.jute_maxbuffer;
        let len = self.head().map(i32::from_be_bytes);
        if let Some(len) = len.and_then(|len| usize::try_from(len).ok())
            && len <= max
            && self.share.is_none()
        {
            self.share = self.port.large.enter(len as u64).map_err(|_| {
                let metrics = &self.port.context.metrics;
                metrics.large_requests_rejected.inc();
                metrics.limits.count(Limit::LargeRequests);
                Ending::Closed(format!(
                    "a request of {len} bytes would exceed largeRequestMaxBytes, together with those in \
                     progress"
                ))
            })?;
        }
        if let Some(len) = len.and_then(|len| usize::try_from(len).ok())
            && len > max
        {
            let metrics = &self.port.context.metrics;
            metrics.limits.count(Limit::RequestSize);
            return Err(Ending::Closed(format!(
                "a request of {len} bytes exceeds jute.maxbuffer, which is {max} here; to allow it, raise \
                 jute.maxbuffer on all servers and clients"
            )));
        }
        let len = whole_frame_len(&self.buf, min, max).map_err(|e| {
            Ending::Closed(format!("it sent data that is not a ZooKeeper request: {e}"))
        })?;
        let Some(len) = len else { return Ok(None) };
        self.buf.advance(4);
        let payload = if len >= OWN_BUFFER_BYTES {
            self.buf.split_to(len).freeze()
        } else {
            let payload = Bytes::copy_from_slice(self.buf.get(..len).unwrap_or_default());
            self.buf.advance(len);
            payload
        };
        if len >= KEPT_BUFFER_BYTES {
            self.buf = BytesMut::from(self.buf.as_ref());
        }
        Ok(Some(Frame {
            payload,
            large: Large::of(self.share.take(), self.room.take()),
        }))
    }

    /// Waits until there is room for the frame that is coming in; gives how much to read, bytes.
    async fn make_room(&mut self) -> usize {
        let context = &self.port.context;
        let Some((len, op)) = self.announced() else {
            return READ_CHUNK;
        };
        // One that is too long is refused as soon as somebody looks.
        if self.room.is_none() && len <= context.settings.limits.jute_maxbuffer {
            let limits = &context.metrics.limits;
            let weight = large::weight(len, op);
            self.room = context.long_requests.enter(weight, limits).await;
        }
        // The buffer of a long one is made once, and as large as it has to be.
        let missing = (4 + len).saturating_sub(self.buf.len());
        if self.room.is_some() && missing > 0 {
            missing
        } else {
            READ_CHUNK
        }
    }

    /// Reads some more bytes; says why there are none.
    pub(super) async fn more(&mut self) -> Result<(), Ending> {
        let wanted = self.make_room().await;
        let read = poll_fn(|cx| {
            self.buf.reserve(wanted);
            let read = pin!(self.reader.read_buf(&mut self.buf)).poll(cx);
            if read.is_pending() && self.buf.is_empty() {
                // An idle connection has no buffer.
                self.buf = BytesMut::new();
            }
            read
        });
        match read.await {
            Ok(0) => Err(Ending::usual("closed by the client")),
            Ok(n) => {
                self.port.context.metrics.bytes_received.add(n as u64);
                Ok(())
            }
            Err(e) => Err(Ending::usual(e.to_string())),
        }
    }

    /// Waits for the next frame of at least `min` bytes; says why there is none.
    pub(super) async fn next(&mut self, min: usize) -> Result<Frame, Ending> {
        loop {
            self.make_room().await;
            if let Some(frame) = self.take(min)? {
                return Ok(frame);
            }
            self.more().await?;
        }
    }

    /// Ends when the client is gone, and says how. Reads ahead a little, to see it.
    pub(super) async fn gone(&mut self) -> Ending {
        while self.buf.len() < AHEAD_MAX {
            if let Err(why) = self.more().await {
                return why;
            }
        }
        std::future::pending().await
    }
}
