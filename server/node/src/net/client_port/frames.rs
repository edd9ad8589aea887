//! Reads length-prefixed frames from a client's socket. A long frame is read only as far as the core admits it.

mod blocks;

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use quorate_observability::metrics::Limit;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use zk_core::socket::{PROGRESS_BYTES, ReadCredit, SocketEvent};
use zk_core::{ConnId, Dialect};
use zk_wire::client::variant::{Handshake, Variant, XidMap};
use zk_wire::frame::whole_frame_len;

use crate::net::client_port::client::{Client, ClientMessage};
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::state::ClientPort;

/// Buffer space reserved for one socket read, in bytes.
const READ_CHUNK: usize = 8 * 1024;

/// The factor by which the buffer of an upload grows. Its untouched pages are not resident.
const GROWTH: usize = 4;

/// Frames of at least this many bytes are split off the read buffer instead of copied. At this size, the spare capacity
/// that they retain is negligible.
const OWN_BUFFER_BYTES: usize = 256 * 1024;

/// After a frame of at least this many bytes, the read buffer is reallocated to release its capacity.
const KEPT_BUFFER_BYTES: usize = 32 * 1024;

/// Maximum bytes to read ahead while a request is throttled, in order to detect that the client has disconnected.
const AHEAD_MAX: usize = 64 * 1024;

/// A frame received from a client, without its length prefix.
pub(super) struct Frame {
    pub(super) payload: Bytes,
    /// The length that was announced to the core; 0 if the frame is too short for that.
    pub(super) announced: usize,
}

/// Buffers the read half of a client connection and splits the bytes into frames.
pub(super) struct FrameReader<'a, R> {
    pub(super) port: &'a ClientPort,
    /// The dialect in which the caller decodes the frames.
    pub(super) dialect: Dialect,
    /// The mapping of the connection's 64-bit xids; `None` if its xids have 32 bits.
    pub(super) xids: Option<Arc<Mutex<XidMap>>>,
    reader: R,
    /// The received bytes that are not decompressed yet; `None` if the connection is not compressed.
    blocks: Option<Box<BytesMut>>,
    buf: BytesMut,
    /// The connection that the core knows; `None` until the connect request has arrived.
    pub(super) owner: Option<(ConnId, Arc<Client>)>,
    pub(super) credit: ReadCredit,
    /// The length of the incoming frame, if it was announced to the core.
    announced: usize,
    /// The buffered bytes at the last announcement.
    reported: usize,
}

impl<'a, R: AsyncRead + Unpin> FrameReader<'a, R> {
    pub(super) fn new(port: &'a ClientPort, reader: R) -> Self {
        Self {
            port,
            dialect: Dialect::Apache,
            xids: None,
            reader,
            blocks: None,
            buf: BytesMut::new(),
            owner: None,
            credit: ReadCredit::default(),
            announced: 0,
            reported: 0,
        }
    }

    /// Returns the first four buffered bytes without consuming them.
    pub(super) fn head(&self) -> Option<[u8; 4]> {
        self.buf.first_chunk().copied()
    }

    /// Returns the eight buffered bytes after the first four, which hold the argument of `stmk`.
    pub(super) fn after_head(&self) -> Option<[u8; 8]> {
        self.buf.get(4..)?.first_chunk().copied()
    }

    /// Reads the handshake variant from the first buffered bytes, and removes the bytes that the variant inserts.
    pub(super) fn take_handshake(&mut self) -> Handshake {
        Handshake::take(&mut self.buf)
    }

    /// Applies the framing of `variant` to all bytes after the connect request.
    pub(super) fn switch_to(&mut self, variant: Variant) {
        self.xids = variant.wide_xids.then(Arc::default);
        self.blocks = variant
            .compressed
            .then(|| Box::new(std::mem::take(&mut self.buf)));
    }

    /// Returns the number of bytes by which a request header is longer than the standard one.
    fn extra_header_len(&self) -> usize {
        self.xids.as_ref().map_or(0, |_| XidMap::EXTRA_LEN)
    }

    /// Returns the maximum length of a frame. A longer one closes the connection.
    fn len_max(&self) -> usize {
        match self.dialect {
            Dialect::Keeper => self.port.keeper_request_len_max,
            Dialect::Undecided | Dialect::Apache => {
                self.port.context.settings.limits.jute_maxbuffer
            }
        }
    }

    /// Counts a request that exceeds [`Self::len_max`], and returns the reason for closing its connection.
    fn too_long(&self, what: std::fmt::Arguments<'_>) -> CloseReason {
        self.port.context.metrics.limits.count(Limit::RequestSize);
        let max = self.len_max();
        CloseReason::ByServer(match self.dialect {
            Dialect::Keeper => format!(
                "{what} exceeds /keeper/max_request_size, which is {max} here; to allow it, raise the memory limit or \
                 jute.maxbuffer on all servers"
            ),
            Dialect::Undecided | Dialect::Apache => format!(
                "{what} exceeds jute.maxbuffer, which is {max} here; to allow it, raise jute.maxbuffer on all \
                 servers and clients"
            ),
        })
    }

    /// Returns the buffered bytes as they came from the socket.
    fn unread(&self) -> &[u8] {
        self.blocks.as_deref().unwrap_or(&self.buf)
    }

    /// Returns the length of the incoming frame, once its prefix is buffered.
    pub(super) fn incoming_len(&self) -> Option<usize> {
        usize::try_from(i32::from_be_bytes(self.head()?)).ok()
    }

    /// Whether the core must admit `len` bytes before they are read.
    fn needs_announcement(&self, len: usize) -> bool {
        self.port.flow_limits.needs_announcement(len as u64) && len > self.announced
    }

    /// Whether `next` returns without waiting.
    pub(super) fn has_short_frame(&self) -> bool {
        (self.incoming_len())
            .is_some_and(|len| 4 + len <= self.buf.len() && !self.needs_announcement(len))
    }

    /// Removes the next frame from the buffer if it is complete. Fails if it is shorter than `min` bytes or exceeds a
    /// size limit.
    ///
    /// The payload gets its own allocation: parts of it may be stored indefinitely as znode data, and must not keep a
    /// whole read buffer alive.
    pub(super) fn take(&mut self, min: usize) -> Result<Option<Frame>, CloseReason> {
        let max = self.len_max();
        if let Some(len) = self.incoming_len()
            && len > max
        {
            return Err(self.too_long(format_args!("a request of {len} bytes")));
        }
        let malformed =
            |e| CloseReason::ByServer(format!("it sent data that is not a ZooKeeper request: {e}"));
        let extra = self.extra_header_len();
        let len = whole_frame_len(&self.buf, min + extra, max).map_err(malformed)?;
        let Some(len) = len.map(|len| len - extra) else {
            return Ok(None);
        };
        self.buf.advance(4);
        if let Some(xids) = &self.xids {
            let mut xids = xids.lock().unwrap_or_else(PoisonError::into_inner);
            xids.narrow(&mut self.buf).map_err(malformed)?;
        }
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
            announced: std::mem::take(&mut self.announced),
        }))
    }

    fn buffered_len(&self) -> usize {
        self.buf.len() + self.blocks.as_ref().map_or(0, |blocks| blocks.len())
    }

    /// Reports the state of an incoming frame of `len` bytes, and waits until the core admits the rest.
    async fn announce(&mut self, len: usize) -> Result<(), CloseReason> {
        if let Some((conn, client)) = &self.owner {
            (self.announced, self.reported) = (len, self.buffered_len());
            let (conn, len, received) = (*conn, len as u64, self.reported as u64);
            let event = SocketEvent::Uploading { len, received };
            self.port
                .send(ClientMessage::Socket { conn, event })
                .await?;
            client.admitted.notified().await;
        }
        Ok(())
    }

    /// Tells the core how much of a partly received request has arrived, once per `PROGRESS_BYTES`. Returns true if it did.
    async fn report_progress(&mut self) -> Result<bool, CloseReason> {
        let is_due = self.announced > 0 && self.buffered_len() >= self.reported + PROGRESS_BYTES;
        if is_due {
            self.announce(self.announced).await?;
        }
        Ok(is_due)
    }

    /// Reads more bytes into the buffer. Fails on EOF, an I/O error or corrupt compressed data.
    pub(super) async fn read_more(&mut self) -> Result<(), CloseReason> {
        // Boxed so that the tasks of idle connections do not include the size of these futures.
        if self.blocks.is_some() {
            return Box::pin(self.read_block()).await;
        }
        if self.announced > 0 {
            return Box::pin(self.read_until(4 + self.announced)).await;
        }
        self.read_socket().await
    }

    /// Reads until `len` bytes from the socket are buffered, and reports the progress to the core.
    async fn read_until(&mut self, len: usize) -> Result<(), CloseReason> {
        let mut is_admitted = false;
        while self.unread().len() < len {
            self.grow(len);
            if is_admitted && let Some(read) = self.read_at_most(usize::MAX).now_or_never() {
                read?;
                continue;
            }
            is_admitted = self.report_progress().await?;
            if !is_admitted {
                self.read_at_most(PROGRESS_BYTES).await?;
            }
        }
        Ok(())
    }

    /// Enlarges a full buffer towards `len` bytes, so that an upload occupies little more than what has arrived, and a
    /// complete frame has no spare capacity.
    fn grow(&mut self, len: usize) {
        let buf = self.blocks.as_deref_mut().unwrap_or(&mut self.buf);
        if buf.len() == buf.capacity() {
            let mut larger =
                BytesMut::with_capacity(len.min(GROWTH * buf.len().max(PROGRESS_BYTES)));
            larger.extend_from_slice(buf);
            *buf = larger;
        }
    }

    /// Reads from the socket once, with room for at least `READ_CHUNK` bytes.
    async fn read_socket(&mut self) -> Result<(), CloseReason> {
        let buf = self.blocks.as_deref_mut().unwrap_or(&mut self.buf);
        if !buf.is_empty() {
            buf.reserve(READ_CHUNK);
        }
        self.read_at_most(usize::MAX).await
    }

    /// Reads up to `len_max` bytes from the socket into the spare capacity of the buffer.
    async fn read_at_most(&mut self, len_max: usize) -> Result<(), CloseReason> {
        let read = poll_fn(|cx| {
            let buf = self.blocks.as_deref_mut().unwrap_or(&mut self.buf);
            if !buf.is_empty() {
                let mut spare = buf.limit(len_max);
                return pin!(self.reader.read_buf(&mut spare)).poll(cx);
            }
            // Read to the stack, so that an idle connection has no buffer, and a short request needs only a short one.
            let mut space = [MaybeUninit::uninit(); READ_CHUNK];
            let mut received = ReadBuf::uninit(&mut space);
            let read = Pin::new(&mut self.reader).poll_read(cx, &mut received);
            *buf = BytesMut::from(received.filled());
            read.map_ok(|()| buf.len())
        });
        match read.await {
            Ok(0) => Err(CloseReason::normal("closed by the client")),
            Ok(n) => {
                self.port.context.metrics.bytes_received.add(n as u64);
                Ok(())
            }
            Err(e) => Err(CloseReason::normal(e.to_string())),
        }
    }

    /// Waits for the next frame, which must have at least `min` bytes. Fails if the frame is invalid or the connection
    /// closes.
    pub(super) async fn next(&mut self, min: usize) -> Result<Frame, CloseReason> {
        loop {
            if !self.buf.is_empty() {
                // `take` rejects a frame that is too long.
                if let Some(len) = self.incoming_len()
                    && self.needs_announcement(len)
                    && len <= self.len_max()
                {
                    Box::pin(self.announce(len)).await?;
                }
                if let Some(frame) = self.take(min)? {
                    return Ok(frame);
                }
            }
            self.read_more().await?;
        }
    }

    /// Reads and drops all further bytes, until the client closes its side.
    pub(super) async fn discard_rest(&mut self) -> std::io::Result<()> {
        tokio::io::copy(&mut self.reader, &mut tokio::io::sink())
            .await
            .map(drop)
    }

    /// Resolves when the client disconnects. Detects this by reading ahead, and never resolves once `AHEAD_MAX` bytes
    /// are buffered.
    pub(super) async fn disconnected(&mut self) -> CloseReason {
        while self.unread().len() < AHEAD_MAX {
            if let Err(why) = self.read_socket().await {
                return why;
            }
        }
        std::future::pending().await
    }
}
