//! Writes the chunks of a send queue to a socket, several per system call.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSlice};

use bytes::Bytes;
use quorate_process::memory::pressure;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// Maximum number of pieces of a streamed payload that are produced ahead of the socket.
const PIECES_AHEAD: usize = 4;

/// Maximum number of chunks in one vectored write.
const SLICES_MAX: usize = 16;

/// The memory that a reply needs besides a value that it shares with the tree.
pub(super) const REFERENCE_BYTES: usize = zk_core::socket::ENTRY_LEN;

/// The effect of one write.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Written {
    /// The bytes that the socket has accepted.
    pub(super) bytes: usize,
    /// The bytes that the completed chunks counted for in their queue.
    pub(super) queued_bytes: usize,
    /// The number of values among those chunks.
    pub(super) values: usize,
}

/// One entry of the send queue.
pub(super) enum Chunk {
    /// Invariant: not empty.
    Bytes(Bytes),
    /// A value that the tree had when it was queued. It counts as [`REFERENCE_BYTES`] in its queue.
    Value(Bytes),
    /// Bytes that are produced as the socket accepts them, so that they are never all in memory.
    Stream(Box<dyn Iterator<Item = Bytes> + Send>),
}

impl Chunk {
    fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) | Self::Value(bytes) => Some(bytes),
            Self::Stream(_) => None,
        }
    }
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) | Self::Value(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::Stream(_) => f.write_str("a stream"),
        }
    }
}

/// Chunks that are being written.
pub(super) struct Chunks {
    queue: VecDeque<Chunk>,
    /// Bytes of the first chunk that the socket has accepted.
    sent: usize,
}

impl Chunks {
    pub(super) fn new(queue: VecDeque<Chunk>) -> Self {
        Self { queue, sent: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Writes a whole stream, or as many of `len_max` bytes as one write accepts.
    pub(super) async fn write_some<W: AsyncWrite + Unpin>(
        &mut self,
        socket: &mut W,
        mut len_max: usize,
    ) -> io::Result<Written> {
        let is_stream = |chunk: &mut Chunk| matches!(chunk, Chunk::Stream(_));
        if let Some(Chunk::Stream(pieces)) = self.queue.pop_front_if(is_stream) {
            return tokio::select! {
                written = write_stream(pieces, socket) => written.map(|()| Written::default()),
                () = pressure::exhaustion() => Err(io::Error::other("too little memory is free to finish the snapshot")),
            };
        }
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let (mut count, mut skip) = (0, self.sent);
        for (slice, bytes) in slices
            .iter_mut()
            .zip(self.queue.iter().map_while(Chunk::bytes))
        {
            let rest = bytes.get(skip..).unwrap_or_default();
            *slice = IoSlice::new(rest.get(..len_max).unwrap_or(rest));
            len_max -= slice.len();
            (count, skip) = (count + 1, 0);
        }
        let bytes = socket.write_vectored(slices.split_at(count).0).await?;
        if bytes == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.sent += bytes;
        let mut written = Written {
            bytes,
            ..Written::default()
        };
        while let Some(len) = self.queue.front().and_then(Chunk::bytes).map(<[u8]>::len)
            && len <= self.sent
        {
            self.sent -= len;
            if let Some(Chunk::Value(_)) = self.queue.pop_front() {
                written.queued_bytes += REFERENCE_BYTES;
                written.values += 1;
            } else {
                written.queued_bytes += len;
            }
        }
        Ok(written)
    }
}

/// Writes a streamed payload. The pieces are produced on a blocking thread: this thread also serves clients, and would
/// never yield if the socket were always writable.
async fn write_stream<W: AsyncWrite + Unpin>(
    mut pieces: Box<dyn Iterator<Item = Bytes> + Send>,
    socket: &mut W,
) -> io::Result<()> {
    let (sender, mut made) = mpsc::channel(PIECES_AHEAD);
    // The producer stops early if the connection closes and the receiver is dropped.
    let making = spawn_blocking(move || pieces.all(|piece| sender.blocking_send(piece).is_ok()));
    while let Some(piece) = made.recv().await {
        socket.write_all(&piece).await?;
        tokio::task::yield_now().await;
    }
    making.await?;
    Ok(())
}
