//! The report in which a follower tells a Quorate leader how much data it can hold.

use bytes::Bytes;

use crate::error::DecodeError;
use crate::jute::{Reader, Writer};

/// The limits of one server on the replicated data. They leave room for its other needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// The most memory that the data may take, in bytes.
    pub memory_bytes: u64,
    /// The size of the largest snapshot that the volumes have room for, in bytes.
    pub snapshot_bytes: u64,
    /// Whether the log is down to its reserve, and no purge can free space.
    pub is_log_full: bool,
}

impl Capacity {
    /// The capacity of a server whose limits are unknown or turned off.
    pub const UNLIMITED: Self = Self {
        memory_bytes: u64::MAX,
        snapshot_bytes: u64::MAX,
        is_log_full: false,
    };

    pub(super) fn encode(self) -> Bytes {
        let mut w = Writer::new();
        w.i64(self.memory_bytes.cast_signed());
        w.i64(self.snapshot_bytes.cast_signed());
        w.bool(self.is_log_full);
        w.into_bytes()
    }

    pub(super) fn decode(mut r: Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            memory_bytes: r.i64()?.cast_unsigned(),
            snapshot_bytes: r.i64()?.cast_unsigned(),
            is_log_full: r.bool()?,
        })
    }
}
