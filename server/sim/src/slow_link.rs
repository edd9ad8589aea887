//! A client's TCP connection with finite socket buffers, a bandwidth and outages.
//!
//! The model counts bytes, and hands over a frame when its last byte is read. The connections of other clients are
//! streams of `net.rs`, which are paced at the server's end (`server/socket_buffer.rs`).

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use crate::queue::Us;

/// The size of a send buffer and of a receive buffer, scaled down like the bandwidths.
pub(crate) const BUFFER_BYTES: u64 = 8 << 10;

/// The length prefix of a frame.
const PREFIX_BYTES: u64 = 4;

pub(crate) fn wire_bytes(frame: &Bytes) -> u64 {
    PREFIX_BYTES + frame.len() as u64
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct Pipe {
    /// The frames that the sender has begun to write and that the receiver has not read completely.
    frames: VecDeque<Bytes>,
    /// The bytes of the last frame that are not written yet.
    unwritten: u64,
    /// The bytes in the sender's kernel.
    unsent: u64,
    /// The bytes in the receiver's kernel.
    unread: u64,
    /// The number of bytes that the receiver has read of the oldest frame in the pipe.
    pub read: u64,
}

impl Pipe {
    /// Makes a whole frame readable at once.
    pub(crate) fn deliver(&mut self, frame: Bytes) {
        self.unread += wire_bytes(&frame);
        self.frames.push_back(frame);
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.unsent < BUFFER_BYTES
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.unread > 0
    }

    /// Writes the rest of a partly written frame to the send buffer, or else starts a new one from `frame`. Returns the number of
    /// bytes accepted, and whether the frame is now complete.
    pub(crate) fn write(&mut self, frame: impl FnOnce() -> Bytes) -> (u64, bool) {
        if self.unwritten == 0 {
            let frame = frame();
            self.unwritten = wire_bytes(&frame);
            self.frames.push_back(frame);
        }
        let accepted = self.unwritten.min(BUFFER_BYTES - self.unsent);
        self.unwritten -= accepted;
        self.unsent += accepted;
        (accepted, self.unwritten == 0)
    }

    /// Returns the length of the next frame, once its prefix has arrived.
    pub(crate) fn next_len(&self) -> Option<u64> {
        let has_prefix = self.read + self.unread >= PREFIX_BYTES;
        (self.frames.front().filter(|_| has_prefix)).map(|frame| frame.len() as u64)
    }

    /// Reads the available bytes of the next frame, and returns it if it is complete.
    pub(crate) fn read(&mut self) -> Option<Bytes> {
        self.read_part(|available| available)
    }

    /// Like [`Pipe::read`], but `allowed` selects how many of the available bytes are read.
    pub(crate) fn read_part(&mut self, allowed: impl FnOnce(u64) -> u64) -> Option<Bytes> {
        let missing = wire_bytes(self.frames.front()?) - self.read;
        let bytes = allowed(missing.min(self.unread));
        self.unread -= bytes;
        self.read = if bytes == missing {
            0
        } else {
            self.read + bytes
        };
        self.frames.pop_front_if(|_| bytes == missing)
    }

    /// Moves up to `max` bytes to the receiver, and returns their number.
    fn transmit(&mut self, max: u64) -> u64 {
        let bytes = max.min(self.unsent).min(BUFFER_BYTES - self.unread);
        self.unsent -= bytes;
        self.unread += bytes;
        bytes
    }
}

/// The state of the server's socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerEnd {
    Open,
    /// The server has closed the socket, but its kernel still delivers the buffered bytes.
    Closed,
    /// The server has reset the connection. A reset that is lost in an outage is repeated when the client next sends.
    Reset {
        is_delivered: bool,
    },
}

/// The bandwidth of a client's link, and the period in which the link is down.
#[derive(Debug, Clone)]
pub(crate) struct Bandwidth {
    pub bytes_per_s: u64,
    pub outage: Range<Us>,
}

#[derive(Debug)]
pub(crate) struct SlowLink {
    pub server: u8,
    pub up: Pipe,
    pub down: Pipe,
    pub server_end: ServerEnd,
    /// The last time at which a byte moved, or the link was down.
    pub moved_at: Us,
    bandwidth: Bandwidth,
}

impl SlowLink {
    pub(crate) fn new(server: u8, bandwidth: Bandwidth, now: Us) -> Self {
        Self {
            server,
            up: Pipe::default(),
            down: Pipe::default(),
            server_end: ServerEnd::Open,
            moved_at: now,
            bandwidth,
        }
    }

    /// Resets the connection from the server's side.
    pub(crate) fn reset(&mut self, now: Us) {
        self.down.unsent = 0;
        let is_delivered = !self.bandwidth.outage.contains(&now);
        self.server_end = ServerEnd::Reset { is_delivered };
    }

    /// Transmits as many bytes in each direction as the bandwidth allows in the `us` microseconds that end at `now`.
    pub(crate) fn advance(&mut self, us: Us, now: Us) {
        if self.bandwidth.outage.contains(&now) {
            self.moved_at = now;
            return;
        }
        if self.up.unsent > 0 && self.server_end != ServerEnd::Open {
            return self.reset(now);
        }
        let max = self.bandwidth.bytes_per_s * us / 1_000_000;
        if self.up.transmit(max) + self.down.transmit(max) > 0 {
            self.moved_at = now;
        }
    }

    /// Whether the client's next write fails.
    pub(crate) fn is_reset(&self) -> bool {
        self.server_end == ServerEnd::Reset { is_delivered: true }
    }

    /// Whether the client's next read fails, or finds the end of the stream.
    pub(crate) fn has_ended(&self) -> bool {
        self.down.unread == 0
            && (self.is_reset() || self.server_end == ServerEnd::Closed && self.down.unsent == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(outage: Range<Us>) -> SlowLink {
        let bytes_per_s = 4_000;
        SlowLink::new(
            1,
            Bandwidth {
                bytes_per_s,
                outage,
            },
            0,
        )
    }

    #[test]
    fn writer_blocks_when_both_buffers_are_full_and_continues_as_the_reader_reads() {
        let (mut link, frame) = (link(0..0), Bytes::from(vec![7; 20_000]));
        let mut step = |reads: bool| {
            let (accepted, _) = link.down.write(|| frame.clone());
            link.advance(1_000_000, 0);
            (accepted, reads && link.down.read().is_some())
        };
        let accepted: u64 = (0..10).map(|_| step(false).0).sum();
        assert_eq!(accepted, 2 * BUFFER_BYTES);
        assert_eq!((0..10).position(|_| step(true).1), Some(3));
    }

    #[test]
    fn reset_in_an_outage_drops_unsent_bytes_and_arrives_only_after_the_client_sends() {
        let mut link = link(0..10);
        link.down.write(|| "reply".into());
        link.reset(5);
        link.advance(1_000_000, 20);
        assert_eq!((link.down.read(), link.has_ended()), (None, false));
        link.up.write(|| "ping".into());
        link.advance(1_000_000, 30);
        assert!(link.has_ended());
    }
}
