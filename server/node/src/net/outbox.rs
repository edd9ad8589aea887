//! Per-socket send queues.
//!
//! While the core handles a batch of inputs, its frames are queued without blocking. They are then written together: by
//! the thread that ran the core if the socket accepts them immediately, and otherwise by the socket's task. A slow
//! reader never stalls the core.

mod chunks;
mod direct;

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Duration, timeout};
use zk_core::config::FlowLimits;
use zk_core::socket::{SendMeter, SocketEvent};
use zk_core::{ReplyFrame, SharedValue};

use chunks::{Chunk, Chunks, REFERENCE_BYTES, Written};
pub use direct::{DirectWriter, PlainWriter};
use quorate_process::memory::pressure;

/// Payloads of at least this many bytes are queued by reference instead of copied.
const COPY_MAX_BYTES: usize = 16 * 1024;

/// Small payloads are coalesced into buffers of about this size. Memory is then freed as the write progresses, and no
/// buffer is so large that the allocator requests it from the OS each time.
const CHUNK_BYTES: usize = 32 * 1024;

/// Initial capacity in bytes of the buffer that coalesces small payloads. An idle connection has no such buffer.
const TAIL_MIN_BYTES: usize = 1024;

/// A burst of notifications begins with this many short writes, between which the other sockets write. The watchers of a znode may
/// share a link. If each sent a whole congestion window at once, the last ones would lose theirs, and back off in lockstep.
const BURST_WRITES: u8 = 2;
const BURST_WRITE_BYTES: usize = 4096;

/// Timeout for writing the last bytes of a closing connection. Long enough for a healthy peer.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The bounded send queue of one socket.
#[derive(Debug)]
pub struct Outbox {
    state: Mutex<State>,
    wake: Notify,
    /// Notified when a pause ends.
    resumed: Notify,
    limit_bytes: usize,
    /// How long the writer may take to send the remaining bytes after [`Outbox::finish`] before it gives up.
    drain_timeout: Duration,
}

#[derive(Debug, Default)]
struct State {
    chunks: VecDeque<Chunk>,
    tail: Vec<u8>,
    direct: DirectWriter,
    writer: Writer,
    /// Whether a caller has received `Pushed::First` and has not flushed yet.
    flush_pending: bool,
    queued_bytes: usize,
    /// Bytes taken from the queue but not yet written to the socket.
    writing_bytes: usize,
    /// The sources of the pending [`Chunk::Value`]s, oldest first.
    values: VecDeque<SharedValue>,
    /// Counts the frames for a client. It stays at zero on a link to another server.
    meter: SendMeter,
    /// Whether the driver has a pending request to report this queue's size to the core. Prevents duplicate requests.
    is_report_claimed: bool,
    is_paused: bool,
    /// The number of short writes that are left of [`BURST_WRITES`].
    burst_writes: u8,
    finished: Option<String>,
    /// Whether the queue was discarded, after which nothing more is written.
    discarded: bool,
}

/// Identifies the socket's current writer. There is only one at a time, so that bytes stay in order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Writer {
    #[default]
    Nobody,
    Task,
    Direct,
}

/// The result of adding to an outbox, which indicates whether the caller must flush it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushed {
    /// The first push since the last flush. The caller must flush the outbox.
    First,
    /// An earlier push has already made a flush due.
    More,
}

/// The outbox would exceed its size limit. The caller must close the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overflow;

impl Outbox {
    /// Creates an empty outbox that holds up to `limit_bytes`.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            wake: Notify::new(),
            resumed: Notify::new(),
            limit_bytes,
            drain_timeout: DRAIN_TIMEOUT,
        }
    }

    /// Creates an empty outbox for a client, whose size the core's flow control limits. The kernel takes little of it,
    /// so a slow link gets the `session_timeout` for the last replies.
    #[must_use]
    pub fn for_client(session_timeout: Duration) -> Self {
        Self {
            drain_timeout: DRAIN_TIMEOUT.max(session_timeout),
            ..Self::new(usize::MAX)
        }
    }

    /// The current limit in bytes of a queue to another server. Memory pressure lowers it.
    fn limit(&self) -> usize {
        let free = usize::try_from(pressure::queue_bytes()).unwrap_or(usize::MAX);
        self.limit_bytes.min(free)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Poisoning can be ignored: no update of the outbox state can panic halfway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Attaches the socket handle that [`Outbox::flush_inline`] writes to.
    pub fn attach_socket(&self, direct: DirectWriter) {
        self.lock().direct = direct;
    }

    /// Returns the number of bytes that are queued or being written, without values that were shared with the tree.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.lock().pending_bytes()
    }

    /// Queues a frame that the core has output. The core's flow control limits the size of a client's queue.
    pub fn push_frame(&self, frame: &ReplyFrame) -> Pushed {
        let mut state = self.lock();
        state.meter.queued(frame);
        state.push_frame(frame)
    }

    /// Queues the reply to a read that ran under the core's shared lock.
    pub fn push_shared_read(&self, frame: &ReplyFrame) -> Pushed {
        let mut state = self.lock();
        state.meter.queued_shared_read(frame);
        state.push_frame(frame)
    }

    /// Whether the queue is short enough for a read under the core's shared lock.
    #[must_use]
    pub fn allows_shared_read(&self, limits: &FlowLimits) -> bool {
        let state = self.lock();
        (state.meter).allows_shared_read(limits, state.pending_bytes() as u64)
    }

    /// Returns true, once, if the core needs an [`Outbox::report`].
    pub fn claim_report(&self) -> bool {
        let mut state = self.lock();
        state.meter.is_report_due() && !std::mem::replace(&mut state.is_report_claimed, true)
    }

    /// Describes the content of the queue for the core.
    pub fn report(&self) -> SocketEvent {
        let mut state = self.lock();
        state.is_report_claimed = false;
        let (own_bytes, values) = (
            state.pending_bytes(),
            state.values.iter().cloned().collect(),
        );
        state.meter.report(own_bytes as u64, values)
    }

    /// Pauses or resumes the writes to the socket. A write that has begun may finish.
    pub fn pause(&self, is_paused: bool) {
        self.lock().is_paused = is_paused;
        self.resumed.notify_waiters();
    }

    /// Queues raw bytes without a length prefix.
    ///
    /// # Errors
    /// Fails with [`Overflow`], and queues nothing, if the outbox would exceed its limit.
    pub fn push(&self, raw: Bytes) -> Result<Pushed, Overflow> {
        let mut state = self.lock();
        if state.reserve(raw.len(), self.limit())? {
            state.append(&raw);
        }
        Ok(state.mark_flush_pending())
    }

    /// Queues the contents of `buffer` and leaves it empty for reuse. A large buffer is moved, and a small one is
    /// copied.
    ///
    /// # Errors
    /// Fails with [`Overflow`], and queues nothing, if the outbox would exceed its limit.
    pub fn push_from(&self, buffer: &mut Vec<u8>) -> Result<Pushed, Overflow> {
        if buffer.len() >= COPY_MAX_BYTES {
            return self.push(std::mem::take(buffer).into());
        }
        let mut state = self.lock();
        let has_room = state.reserve(buffer.len(), self.limit());
        if has_room == Ok(true) {
            state.copy(buffer);
        }
        buffer.clear();
        has_room.map(|_| state.mark_flush_pending())
    }

    /// Queues a stream of bytes whose pieces are produced only as fast as the socket accepts them.
    pub fn push_stream(&self, pieces: impl Iterator<Item = Bytes> + Send + 'static) {
        let mut state = self.lock();
        state.cut_tail();
        state.chunks.push_back(Chunk::Stream(Box::new(pieces)));
    }

    /// Wakes the socket's task to write the queued bytes. One call after a series of pushes is enough.
    pub fn flush(&self) {
        self.lock().flush_pending = false;
        self.wake.notify_one();
    }

    /// Writes on the calling thread as much as the socket accepts without blocking, and leaves the rest to the socket's
    /// task.
    pub fn flush_inline(&self) {
        let mut state = self.lock();
        state.flush_pending = false;
        let is_free = state.writer == Writer::Nobody && state.chunks.is_empty();
        if is_free && state.tail.is_empty() {
            return;
        }
        let is_burst = state.writer == Writer::Nobody
            && state.meter.notification_bytes()
                > u64::from(BURST_WRITES) * BURST_WRITE_BYTES as u64;
        if is_burst {
            state.burst_writes = BURST_WRITES;
        }
        let Some(socket) = state
            .direct
            .socket()
            .filter(|_| is_free && !state.is_paused && !is_burst)
        else {
            drop(state);
            return self.wake.notify_one();
        };
        let bytes = std::mem::take(&mut state.tail);
        state.writing_bytes = std::mem::take(&mut state.queued_bytes);
        state.writer = Writer::Direct;
        drop(state);
        // Treat an error as zero bytes written. The socket's task then retries, gets the error, and closes the
        // connection.
        let written = socket.try_write(&bytes).unwrap_or(0);
        let mut state = self.lock();
        state.writer = Writer::Nobody;
        state.writing_bytes = 0;
        state.meter.written(written);
        if written < bytes.len() && !state.discarded {
            let rest = Bytes::from(bytes).slice(written..);
            state.queued_bytes += rest.len();
            state.chunks.push_front(Chunk::Bytes(rest));
        }
        let has_more = !state.chunks.is_empty()
            || !state.tail.is_empty()
            || state.finished.is_some()
            || state.meter.is_report_due();
        drop(state);
        if has_more {
            self.wake.notify_one();
        }
    }

    /// Closes the outbox gracefully: the queued bytes are written, and then the connection closes.
    pub fn finish(&self, why: impl Into<String>) {
        self.lock().finished.get_or_insert(why.into());
        self.pause(false);
        self.wake.notify_one();
    }

    /// Closes the outbox immediately, dropping the queued bytes and any that are pushed later.
    pub fn discard(&self, why: impl Into<String>) {
        let mut state = self.lock();
        state.discarded = true;
        state.finished.get_or_insert(why.into());
        let left = std::mem::take(&mut state.chunks);
        state.tail = Vec::new();
        (state.queued_bytes, state.writing_bytes) = (0, 0);
        state.values.clear();
        drop(state);
        drop(left);
        self.wake.notify_one();
    }

    /// Whether [`Outbox::discard`] was called.
    #[must_use]
    pub fn is_discarded(&self) -> bool {
        self.lock().discarded
    }

    /// Waits until [`Outbox::finish`] is called, and returns the reason. For use before the socket is connected.
    pub async fn finished(&self) -> String {
        loop {
            if let Some(why) = self.lock().finished.clone() {
                return why;
            }
            self.wake.notified().await;
        }
    }

    /// Writes queued bytes to `socket` until the outbox is finished and empty. Returns the reason for which it was
    /// finished.
    ///
    /// # Errors
    /// Fails if a write fails, or if the last bytes of a closing connection time out.
    pub async fn drain_to<W: AsyncWrite + Unpin>(&self, socket: &mut W) -> std::io::Result<String> {
        loop {
            let (chunks, finished) = self.take();
            if chunks.is_empty() {
                if let Some(why) = finished {
                    return Ok(why);
                }
                self.wake.notified().await;
                continue;
            }
            // Boxed so that the task of an idle connection does not include the size of the write future.
            Box::pin(self.write(chunks, finished.is_some(), socket)).await?;
        }
    }

    /// Writes `chunks` to the socket. Once the outbox is finished, the write is limited to `drain_timeout`.
    async fn write<W: AsyncWrite + Unpin>(
        &self,
        chunks: VecDeque<Chunk>,
        is_last: bool,
        socket: &mut W,
    ) -> std::io::Result<()> {
        let write = async {
            let mut chunks = Chunks::new(chunks);
            while !chunks.is_empty() {
                let resumed = self.resumed.notified();
                let Some(len_max) = self.next_write_len() else {
                    resumed.await;
                    continue;
                };
                self.written(chunks.write_some(socket, len_max).await?);
                if len_max == BURST_WRITE_BYTES {
                    tokio::task::yield_now().await;
                }
            }
            socket.flush().await
        };
        if is_last {
            return timeout(self.drain_timeout, write)
                .await
                .map_err(|_| std::io::ErrorKind::TimedOut)?;
        }
        tokio::select! {
            biased;
            done = write => done,
            () = self.drain_deadline() => Err(std::io::ErrorKind::TimedOut.into()),
        }
    }

    /// Takes all queued chunks for the socket's task to write, with the close reason if the outbox is finished. The
    /// previous batch must be fully written.
    fn take(&self) -> (VecDeque<Chunk>, Option<String>) {
        let mut state = self.lock();
        if state.writer == Writer::Direct {
            // Another thread is writing directly to the socket, and wakes this task if bytes remain afterwards.
            return (VecDeque::new(), None);
        }
        state.cut_tail();
        let chunks = std::mem::take(&mut state.chunks);
        state.writer = if chunks.is_empty() {
            Writer::Nobody
        } else {
            Writer::Task
        };
        state.writing_bytes = std::mem::take(&mut state.queued_bytes);
        (chunks, state.finished.clone())
    }

    /// Returns the most bytes for the next write; `None` if nothing may be written.
    fn next_write_len(&self) -> Option<usize> {
        let mut state = self.lock();
        if state.is_paused || state.discarded {
            return None;
        }
        let len = if state.burst_writes > 0 {
            BURST_WRITE_BYTES
        } else {
            usize::MAX
        };
        state.burst_writes = state.burst_writes.saturating_sub(1);
        Some(len)
    }

    fn written(&self, written: Written) {
        let mut state = self.lock();
        state.meter.written(written.bytes);
        state.writing_bytes = state.writing_bytes.saturating_sub(written.queued_bytes);
        let values = written.values.min(state.values.len());
        state.values.drain(..values);
    }

    /// Resolves `drain_timeout` after [`Outbox::finish`], or at once after [`Outbox::discard`], so that a stalled write
    /// cannot keep the socket open.
    async fn drain_deadline(&self) {
        loop {
            self.wake.notified().await;
            let (finished, discarded) = {
                let state = self.lock();
                (state.finished.is_some(), state.discarded)
            };
            if discarded {
                return;
            }
            if finished {
                tokio::time::sleep(self.drain_timeout).await;
                // Restore the notification consumed above, which the write loop may be waiting for.
                self.wake.notify_one();
                return;
            }
        }
    }
}

impl State {
    fn pending_bytes(&self) -> usize {
        self.queued_bytes + self.writing_bytes
    }

    /// Accounts for `len` more bytes. Returns `Ok(false)` if the outbox was discarded, and fails if `limit` would be
    /// exceeded.
    fn reserve(&mut self, len: usize, limit: usize) -> Result<bool, Overflow> {
        if self.discarded {
            return Ok(false);
        }
        // An empty outbox accepts a single packet of any size, even above the limit.
        let held = self.pending_bytes();
        if held > 0 && held.saturating_add(len) > limit {
            return Err(Overflow);
        }
        self.queued_bytes += len;
        Ok(true)
    }

    /// Queues a frame with its four-byte length prefix.
    fn push_frame(&mut self, frame: &ReplyFrame) -> Pushed {
        let prefix = i32::try_from(frame.size()).expect("the core refuses longer replies");
        if !self.discarded {
            self.queued_bytes += 4;
            self.copy(&prefix.to_be_bytes());
            for (index, part) in frame.parts().iter().enumerate() {
                if let Some(value) = frame.shared_value().filter(|_| index == 1) {
                    self.cut_tail();
                    self.chunks.push_back(Chunk::Value(part.clone()));
                    self.queued_bytes += REFERENCE_BYTES;
                    self.values.push_back(value.clone());
                } else {
                    self.queued_bytes += part.len();
                    self.append(part);
                }
            }
        }
        self.mark_flush_pending()
    }

    fn mark_flush_pending(&mut self) -> Pushed {
        if std::mem::replace(&mut self.flush_pending, true) {
            Pushed::More
        } else {
            Pushed::First
        }
    }

    fn append(&mut self, raw: &Bytes) {
        if raw.len() < COPY_MAX_BYTES {
            self.copy(raw);
        } else {
            self.cut_tail();
            self.chunks.push_back(Chunk::Bytes(raw.clone()));
        }
    }

    fn copy(&mut self, bytes: &[u8]) {
        if self.tail.len() + bytes.len() > CHUNK_BYTES {
            self.cut_tail();
        }
        if self.tail.is_empty() {
            self.tail.reserve(TAIL_MIN_BYTES);
        }
        self.tail.extend_from_slice(bytes);
    }

    fn cut_tail(&mut self) {
        if !self.tail.is_empty() {
            let mut tail = std::mem::take(&mut self.tail);
            // The limits count content bytes, so a queued buffer must not have much spare capacity.
            if tail.capacity() > 2 * tail.len() {
                tail.shrink_to_fit();
            }
            self.chunks.push_back(Chunk::Bytes(tail.into()));
        }
    }
}

#[cfg(test)]
mod tests;
