//! Newtypes for the protocol's identifiers: zxid, epoch, server id, session id, xid and election round.

use std::fmt;

use crate::error::DecodeError;
use crate::jute::{Reader, Writer};

/// ZooKeeper transaction id: the epoch in the high 32 bits and a per-epoch counter in the low 32 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Zxid(u64);

impl Zxid {
    /// The zxid of an empty history, lower than that of any transaction.
    pub const ZERO: Self = Self(0);
    /// The highest counter that a leader may assign. Further transactions need a new epoch.
    pub const COUNTER_MAX: u32 = 0xffff_fffe;

    /// Builds a zxid from an epoch and a counter.
    #[must_use]
    pub const fn new(epoch: Epoch, counter: u32) -> Self {
        Self(((epoch.0 as u64) << 32) | counter as u64)
    }

    /// Reinterprets the signed 64-bit wire value as a zxid.
    #[must_use]
    pub const fn from_wire(raw: i64) -> Self {
        Self(raw.cast_unsigned())
    }

    /// Returns the zxid as the signed 64-bit value used on the wire.
    #[must_use]
    pub const fn to_wire(self) -> i64 {
        self.0.cast_signed()
    }

    /// Builds a zxid from the unsigned value used in log and snapshot file names.
    #[must_use]
    pub const fn from_u64(raw: u64) -> Self {
        Self(raw)
    }

    /// Returns the zxid as the unsigned value used in log and snapshot file names.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// Returns the epoch (the high 32 bits).
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// Returns the counter (the low 32 bits).
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the low half is what is asked for"
    )]
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// Returns the next zxid in the same epoch; `None` if the counter is exhausted.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        if self.counter() >= Self::COUNTER_MAX {
            None
        } else {
            Some(Self(self.0 + 1))
        }
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A Zab epoch: the number of a leader's term. Every established leader has a distinct epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Epoch(pub u32);

impl Epoch {
    /// Number of epochs skipped by a restore or by a forced recovery from quorum loss. The abandoned servers may
    /// already have used some of the skipped epochs, and no epoch may be used twice.
    pub const RECOVERY_GAP: u32 = 1 << 16;

    /// Returns the epoch at which a history forks, given that `self` is the highest known one; `None` if the epochs are
    /// exhausted. `entropy` selects one of 4,096 epochs that are 64 apart, so that two forks of one state do not share zxids.
    #[must_use]
    pub fn fork(self, entropy: u64) -> Option<Self> {
        let spread = u32::try_from(entropy % 4096).ok()? * 64;
        let epoch = self.0.checked_add(Self::RECOVERY_GAP + spread)?;
        // Apache ZooKeeper treats zxids as signed integers.
        i32::try_from(epoch).is_ok().then_some(Self(epoch))
    }

    /// Whether this epoch is at least [`Epoch::RECOVERY_GAP`] above `before`, which indicates a restore or a forced
    /// recovery in between.
    #[must_use]
    pub const fn has_recovery_gap_since(self, before: Self) -> bool {
        self.0.saturating_sub(before.0) >= Self::RECOVERY_GAP
    }

    /// Whether a restore or a forced recovery has abandoned the history of a server in the epoch `own`, given that this
    /// epoch exists. Half the gap suffices, because the abandoned servers may have held elections since.
    #[must_use]
    pub const fn abandons(self, own: Self) -> bool {
        self.0.saturating_sub(own.0) >= Self::RECOVERY_GAP / 2
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A server id, as stored in `myid`. Signed on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Sid(pub i64);

impl Sid {
    /// Returns the low byte of the server id, which becomes the high byte of the session ids that the server creates.
    #[must_use]
    pub const fn session_prefix(self) -> i64 {
        self.0 & 0xff
    }

    /// Whether this is a valid (non-negative) server id. `Membership::check_ids` has further rules for a whole
    /// ensemble.
    #[must_use]
    pub const fn is_usable(self) -> bool {
        self.0 >= 0
    }
}

impl fmt::Display for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Client session id; the high byte is the id of the server that created it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SessionId(pub i64);

impl SessionId {
    /// The null session id, used for transactions that the ensemble itself initiates.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A client-assigned request id, opaque to the server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Xid(pub i32);

impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An election round (Apache's `electionEpoch` or logical clock). Unrelated to [`Epoch`] and never persisted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Round(pub i64);

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
/// A hash of the setting `quorate.ensembleId`, by which servers recognize those of another ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EnsembleId(pub u64);

impl EnsembleId {
    pub(crate) fn encode(id: Option<Self>, w: &mut Writer) {
        w.i64(id.map_or(0, |id| id.0.cast_signed()));
    }

    pub(crate) fn decode(r: &mut Reader) -> Result<Option<Self>, DecodeError> {
        Ok(Some(Self(r.i64()?.cast_unsigned())).filter(|id| id.0 != 0))
    }
}
