//! Heartbeats that Quorate servers exchange at short intervals for fast failure detection.

use bytes::Bytes;

use crate::error::DecodeError;
use crate::jute::{Reader, Writer};

/// A heartbeat between the leader and a learner. A Quorate extension that is never sent to Apache servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// An increasing number chosen by the leader. A learner echoes the last value that it received.
    pub stamp: u64,
    /// Maximum time in ms until the sender's next heartbeat, in normal operation.
    pub interval_ms: u32,
    /// Time in ms without heartbeats after which the peer is considered failed.
    pub timeout_ms: u32,
}

impl Heartbeat {
    pub(super) fn encode(self) -> Bytes {
        let mut w = Writer::with_capacity(16);
        w.i64(self.stamp.cast_signed());
        w.i32(self.interval_ms.cast_signed());
        w.i32(self.timeout_ms.cast_signed());
        w.into_bytes()
    }

    pub(super) fn decode(mut r: Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            stamp: r.i64()?.cast_unsigned(),
            interval_ms: r.i32()?.cast_unsigned(),
            timeout_ms: r.i32()?.cast_unsigned(),
        })
    }
}
