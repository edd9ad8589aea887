//! Packets with which Quorate servers compare data tree digests after a mismatch, to find the server that diverged.

use bytes::Bytes;

use crate::error::DecodeError;
use crate::ids::Zxid;
use crate::jute::{Reader, Writer};

/// A step of the digest comparison between the leader and its learners. Apache servers ignore these packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComparisonPacket {
    /// Learner to leader: after applying a transaction, the learner's tree digest differs from the one in the
    /// transaction.
    Differs,
    /// Leader to learner: requests the learner's current tree digest.
    Ask,
    /// Learner to leader: reports the learner's current tree digest.
    Digest {
        /// The last zxid that the learner has applied.
        zxid: Zxid,
        /// Digest of the learner's data tree at `zxid`.
        digest: u64,
    },
    /// Leader to learner: a quorum agrees with the leader's digest, so this learner's tree has diverged.
    Outvoted,
}

impl ComparisonPacket {
    pub(super) fn parts(self) -> (Zxid, Bytes) {
        let (zxid, step, digest) = match self {
            Self::Differs => (Zxid::ZERO, 1, 0),
            Self::Ask => (Zxid::ZERO, 2, 0),
            Self::Digest { zxid, digest } => (zxid, 3, digest),
            Self::Outvoted => (Zxid::ZERO, 4, 0),
        };
        let mut w = Writer::with_capacity(12);
        w.i32(step);
        w.i64(digest.cast_signed());
        (zxid, w.into_bytes())
    }

    pub(super) fn decode(zxid: Zxid, mut r: Reader) -> Result<Option<Self>, DecodeError> {
        let (step, digest) = (r.i32()?, r.i64()?.cast_unsigned());
        Ok(match step {
            1 => Some(Self::Differs),
            2 => Some(Self::Ask),
            3 => Some(Self::Digest { zxid, digest }),
            4 => Some(Self::Outvoted),
            _ => None,
        })
    }
}
