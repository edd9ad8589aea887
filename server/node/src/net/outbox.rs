//! What is still to be written to one socket, and what all sockets of clients have of it.
//!
//! A turn of the core puts frames in and never waits. They leave in one write: by the thread of the turn if the socket
//! takes them at once, else by the socket's task. A slow reader costs memory up to a limit and then its connection,
//! but never a moment of the core.

mod direct;

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Duration, Instant, timeout};

pub use direct::{Direct, PlainWriter};

/// From this size on a piece is queued by reference and not copied.
const COPY_MAX_BYTES: usize = 16 * 1024;

/// Small pieces are put together up to about this size, so that memory is free again as they are written, and no
/// buffer is so large that the allocator would fetch it from the system each time.
const CHUNK_BYTES: usize = 32 * 1024;

/// The first buffer for small pieces, bytes. An idle connection has none.
const TAIL_MIN_BYTES: usize = 1024;

/// Pieces of a stream that may wait for the socket.
const PIECES_AHEAD: usize = 4;

/// How far a queue may be off what the sum of all has of it, bytes: readers that keep up never touch the sum,
/// which all threads share.
const UNSUMMED_MAX_BYTES: usize = 4 * 1024;

/// How long the last bytes of a closing connection may take: enough for a healthy peer, and a dead
/// one is not worth more.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(5);

/// What waits for readers in several queues together.
#[derive(Debug)]
pub struct Unread {
    bytes: AtomicU64,
    bytes_max: u64,
}

impl Unread {
    /// Nothing yet, of at most `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            bytes: AtomicU64::new(0),
            bytes_max,
        })
    }

    /// Whether it is more than it may be.
    #[must_use]
    pub fn is_too_much(&self) -> bool {
        self.bytes.load(Relaxed) > self.bytes_max
    }

    /// Whether there is room for more than the next reply.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.bytes.load(Relaxed) <= self.bytes_max - self.bytes_max / 16
    }

    fn change(&self, from: usize, to: usize) {
        if to > from {
            self.bytes.fetch_add((to - from) as u64, Relaxed);
        } else {
            self.bytes.fetch_sub((from - to) as u64, Relaxed);
        }
    }
}

/// The queue of one socket.
#[derive(Debug)]
pub struct Outbox {
    state: Mutex<State>,
    wake: Notify,
    limit_bytes: usize,
    /// The sum in which it counts.
    unread: Option<Arc<Unread>>,
}

/// What is written in one go.
enum Chunk {
    Bytes(Bytes),
    /// Made when the socket takes it, so that it is never in memory as a whole.
    Stream(Box<dyn Iterator<Item = Bytes> + Send>),
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::Stream(_) => f.write_str("a stream"),
        }
    }
}

#[derive(Debug, Default)]
struct State {
    chunks: VecDeque<Chunk>,
    tail: Vec<u8>,
    direct: Direct,
    writer: Writer,
    /// Whether somebody was told to flush, and has not done it yet.
    is_touched: bool,
    queued_bytes: usize,
    /// Taken from the queue, and not yet with the system.
    writing_bytes: usize,
    /// Since when no chunk was written to its end; `None`: nothing is being written.
    stuck_since: Option<Instant>,
    /// As much as the sum has of it.
    summed_bytes: usize,
    finished: Option<String>,
    /// Nothing is written any more.
    discarded: bool,
}

/// Who writes to the socket: one at a time, so that bytes stay in order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Writer {
    #[default]
    Nobody,
    Task,
    Direct,
}

/// Whether whoever added something has to flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushed {
    /// Yes: it is the first since the last flush.
    First,
    /// No: a flush is due already.
    More,
}

/// The queue is over its limit: the connection must go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overflow;

impl Outbox {
    /// An empty queue that takes `limit_bytes`.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self::with(limit_bytes, None)
    }

    /// The same, which counts in `unread`.
    #[must_use]
    pub fn counted(limit_bytes: usize, unread: Arc<Unread>) -> Self {
        Self::with(limit_bytes, Some(unread))
    }

    fn with(limit_bytes: usize, unread: Option<Arc<Unread>>) -> Self {
        Self {
            state: Mutex::default(),
            wake: Notify::new(),
            limit_bytes,
            unread,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Nothing in here can panic half-way through a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets [`Outbox::write_here`] write to this socket.
    pub fn connect(&self, direct: Direct) {
        self.lock().direct = direct;
    }

    /// Bytes that are not with the system yet.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.lock().held_bytes()
    }

    /// Adds a payload behind its four-byte length.
    ///
    /// # Errors
    /// [`Overflow`]; nothing was added.
    pub fn push_frame(&self, payload: &Bytes) -> Result<Pushed, Overflow> {
        let len = i32::try_from(payload.len()).map_err(|_| Overflow)?;
        let mut state = self.lock();
        if state.reserve(4 + payload.len(), self.limit_bytes)? {
            state.copy(&len.to_be_bytes());
            state.append(payload);
            self.sum_up(&mut state);
        }
        Ok(state.touch())
    }

    /// Adds bytes as they are.
    ///
    /// # Errors
    /// [`Overflow`]; nothing was added.
    pub fn push(&self, raw: Bytes) -> Result<Pushed, Overflow> {
        let mut state = self.lock();
        if state.reserve(raw.len(), self.limit_bytes)? {
            state.append(&raw);
            self.sum_up(&mut state);
        }
        Ok(state.touch())
    }

    /// The same, and leaves `buffer` empty for the next bytes. A long one is taken, and a short one copied.
    ///
    /// # Errors
    /// [`Overflow`]; nothing was added.
    pub fn push_from(&self, buffer: &mut Vec<u8>) -> Result<Pushed, Overflow> {
        if buffer.len() >= COPY_MAX_BYTES {
            return self.push(std::mem::take(buffer).into());
        }
        let mut state = self.lock();
        let has_room = state.reserve(buffer.len(), self.limit_bytes);
        if has_room == Ok(true) {
            state.copy(buffer);
            self.sum_up(&mut state);
        }
        buffer.clear();
        has_room.map(|_| state.touch())
    }

    /// Adds a stream of bytes, whose pieces are made as fast as the socket takes them.
    pub fn push_stream(&self, pieces: impl Iterator<Item = Bytes> + Send + 'static) {
        let mut state = self.lock();
        state.cut_tail();
        state.chunks.push_back(Chunk::Stream(Box::new(pieces)));
    }

    /// Tells the socket's task that there is something; once per turn is enough.
    pub fn flush(&self) {
        self.lock().is_touched = false;
        self.wake.notify_one();
    }

    /// Writes on the calling thread what the socket takes at once, and leaves the rest to its task.
    pub fn write_here(&self) {
        let mut state = self.lock();
        state.is_touched = false;
        let is_free = state.writer == Writer::Nobody && state.chunks.is_empty();
        if is_free && state.tail.is_empty() {
            return;
        }
        let Some(socket) = state.direct.socket().filter(|_| is_free) else {
            drop(state);
            return self.wake.notify_one();
        };
        let bytes = std::mem::take(&mut state.tail);
        state.writing_bytes = std::mem::take(&mut state.queued_bytes);
        state.writer = Writer::Direct;
        drop(state);
        // After an error the task tries, and ends the connection.
        let written = socket.try_write(&bytes).unwrap_or(0);
        let mut state = self.lock();
        state.writer = Writer::Nobody;
        state.writing_bytes = 0;
        if written < bytes.len() && !state.discarded {
            let rest = Bytes::from(bytes).slice(written..);
            state.queued_bytes += rest.len();
            state.chunks.push_front(Chunk::Bytes(rest));
        }
        self.sum_up(&mut state);
        let has_more =
            !state.chunks.is_empty() || !state.tail.is_empty() || state.finished.is_some();
        drop(state);
        if has_more {
            self.wake.notify_one();
        }
    }

    /// Ends the queue: what is in it is written, then the connection closes.
    pub fn finish(&self, why: impl Into<String>) {
        self.lock().finished.get_or_insert(why.into());
        self.wake.notify_one();
    }

    /// Ends the queue at once: what is in it is forgotten, and so is what still comes.
    pub fn discard(&self, why: impl Into<String>) {
        let mut state = self.lock();
        state.discarded = true;
        state.finished.get_or_insert(why.into());
        let left = std::mem::take(&mut state.chunks);
        state.tail = Vec::new();
        (state.queued_bytes, state.writing_bytes) = (0, 0);
        state.stuck_since = None;
        self.sum_up(&mut state);
        drop(state);
        drop(left);
        self.wake.notify_one();
    }

    /// Waits for [`Outbox::finish`] while there is no socket yet; returns why.
    pub async fn finished(&self) -> String {
        loop {
            if let Some(why) = self.lock().finished.clone() {
                return why;
            }
            self.wake.notified().await;
        }
    }

    /// How much its reader costs the others: unread bytes, times the milliseconds for which it took none.
    #[must_use]
    pub fn burden(&self, now: Instant) -> u64 {
        let state = self.lock();
        let stuck = state.stuck_since.map(|at| now.duration_since(at));
        let stuck_ms = stuck.map_or(0, |stuck| u64::try_from(stuck.as_millis()).unwrap_or(0));
        (state.held_bytes() as u64).saturating_mul(1 + stuck_ms)
    }

    /// Writes what comes, until the queue is finished and empty; returns why it was finished.
    ///
    /// # Errors
    /// Those of the socket.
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
            // Boxed, because an idle connection should not carry the state of a write.
            Box::pin(self.write(chunks, finished.is_some(), socket)).await?;
        }
    }

    /// Writes what was taken; the last bytes of a connection get only some time.
    async fn write<W: AsyncWrite + Unpin>(
        &self,
        mut chunks: VecDeque<Chunk>,
        is_last: bool,
        socket: &mut W,
    ) -> std::io::Result<()> {
        let write = async {
            while let Some(chunk) = chunks.pop_front() {
                let len = match chunk {
                    Chunk::Bytes(bytes) => {
                        socket.write_all(&bytes).await?;
                        bytes.len()
                    }
                    Chunk::Stream(pieces) => {
                        write_stream(pieces, socket).await?;
                        0
                    }
                };
                if !chunks.is_empty() {
                    self.written(len);
                }
            }
            socket.flush().await
        };
        if is_last {
            return timeout(DRAIN_MAX, write)
                .await
                .map_err(|_| std::io::ErrorKind::TimedOut)?;
        }
        tokio::select! {
            biased;
            done = write => done,
            () = self.finished_for_long() => Err(std::io::ErrorKind::TimedOut.into()),
        }
    }

    /// All that waits, to be written; what was taken before is written by now.
    fn take(&self) -> (VecDeque<Chunk>, Option<String>) {
        let mut state = self.lock();
        if state.writer == Writer::Direct {
            // That thread wakes the task if anything is left.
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
        state.stuck_since = (!chunks.is_empty()).then(Instant::now);
        self.sum_up(&mut state);
        (chunks, state.finished.clone())
    }

    /// A chunk is with the system, and others follow.
    fn written(&self, len: usize) {
        let mut state = self.lock();
        state.writing_bytes = state.writing_bytes.saturating_sub(len);
        state.stuck_since = Some(Instant::now());
        self.sum_up(&mut state);
    }

    /// Lets the sum know, when it is far off.
    fn sum_up(&self, state: &mut State) {
        let Some(unread) = &self.unread else { return };
        let (held, summed) = (state.held_bytes(), state.summed_bytes);
        if held.abs_diff(summed) > UNSUMMED_MAX_BYTES || (held == 0 && summed != 0) {
            unread.change(summed, held);
            state.summed_bytes = held;
        }
    }

    /// Ends some time after the queue was finished, so that a stuck write cannot hold the socket.
    async fn finished_for_long(&self) {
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
                tokio::time::sleep(DRAIN_MAX).await;
                // The writer may need the wake-up that was used up here.
                self.wake.notify_one();
                return;
            }
        }
    }
}

/// Makes the pieces on another thread: this one also serves clients, and a socket that always has room never makes
/// it pause.
async fn write_stream<W: AsyncWrite + Unpin>(
    mut pieces: Box<dyn Iterator<Item = Bytes> + Send>,
    socket: &mut W,
) -> std::io::Result<()> {
    let (sender, mut made) = mpsc::channel(PIECES_AHEAD);
    // Ends early when the connection is gone.
    let making = spawn_blocking(move || pieces.all(|piece| sender.blocking_send(piece).is_ok()));
    while let Some(piece) = made.recv().await {
        socket.write_all(&piece).await?;
        tokio::task::yield_now().await;
    }
    making.await?;
    Ok(())
}

impl Drop for Outbox {
    fn drop(&mut self) {
        if let Some(unread) = &self.unread {
            let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
            unread.change(state.summed_bytes, 0);
        }
    }
}

impl State {
    fn held_bytes(&self) -> usize {
        self.queued_bytes + self.writing_bytes
    }

    /// Whether `len` bytes are to be added: not to a queue that was discarded.
    fn reserve(&mut self, len: usize, limit: usize) -> Result<bool, Overflow> {
        if self.discarded {
            return Ok(false);
        }
        // A single reply may be larger than the limit; a pile may not.
        let held = self.held_bytes();
        if held > 0 && held.saturating_add(len) > limit {
            return Err(Overflow);
        }
        self.queued_bytes += len;
        Ok(true)
    }

    fn touch(&mut self) -> Pushed {
        if std::mem::replace(&mut self.is_touched, true) {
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
            // The limits count bytes, so a waiting buffer must not be much larger than its content.
            if tail.capacity() > 2 * tail.len() {
                tail.shrink_to_fit();
            }
            self.chunks.push_back(Chunk::Bytes(tail.into()));
        }
    }
}

#[cfg(test)]
mod tests;
