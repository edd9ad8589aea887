//! One direction of a client's socket on a stream of `net.rs`: a token bucket with the size of a socket buffer.

use crate::queue::Us;
use crate::slow_link::BUFFER_BYTES;

#[derive(Debug)]
pub(super) struct SocketBuffer {
    bytes_per_s: u64,
    /// The time at which all bytes that were taken have passed the link.
    idle_at: Us,
}

impl SocketBuffer {
    pub(super) fn new(bytes_per_s: u64) -> Self {
        Self {
            bytes_per_s,
            idle_at: 0,
        }
    }

    /// Returns how many of the `wanted` bytes can pass at `now`, and counts them.
    pub(super) fn take(&mut self, wanted: u64, now: Us) -> u64 {
        let buffered = self.idle_at.saturating_sub(now) * self.bytes_per_s / 1_000_000;
        let bytes = wanted.min(BUFFER_BYTES.saturating_sub(buffered));
        self.idle_at = self.idle_at.max(now) + (bytes * 1_000_000).div_ceil(self.bytes_per_s);
        bytes
    }

    /// Returns the time at which a whole buffer can pass again.
    pub(super) fn idle_at(&self) -> Us {
        self.idle_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_one_buffer_at_once_and_then_follows_the_bandwidth() {
        let mut buffer = SocketBuffer::new(1_000);
        assert_eq!(buffer.take(100_000, 0), BUFFER_BYTES);
        assert_eq!(buffer.take(100_000, 0), 0);
        assert_eq!(buffer.take(100_000, 2_000_000), 2_000);
        assert_eq!(buffer.take(100_000, buffer.idle_at()), BUFFER_BYTES);
    }
}
