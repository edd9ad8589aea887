//! Session leases and session moves: packets between Quorate servers.
//!
//! They go only to a learner that announced an [`super::Instance`], and to a leader that has sent one of them.

use bytes::Bytes;

use super::{decode_touched, encode_touched};
use crate::error::DecodeError;
use crate::ids::{Epoch, SessionId};
use crate::jute::{Reader, Writer};

/// Entries per packet, which keeps a packet below 512 KiB.
pub const SESSIONS_PER_PACKET: usize = 25_000;

/// Orders the reconnects of sessions. The leader that revalidates a session assigns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MoveId {
    /// The epoch of that leader.
    pub epoch: Epoch,
    /// Counts the reconnects in the epoch.
    pub counter: u64,
}

/// A packet about sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionPacket {
    /// Leader to learner, before LEADERINFO: send your move table.
    ReportMoves,
    /// The latest reconnect of each of these sessions: part of a move table, or a reconnect that just happened.
    Moves(Vec<(SessionId, MoveId)>),
    /// Ends a move table.
    MovesEnd {
        /// The first epoch whose moves the table covers. `None`: it covers no epoch.
        complete_since: Option<Epoch>,
    },
    /// Leader to learner: the leader stops serving, and the learner has all moves of its epoch.
    EpochSealed,
    /// Learner to leader: touch these sessions, each with a timeout in ms, and confirm the leadership.
    Renew(Vec<(SessionId, i32)>),
    /// Leader to learner: the oldest `Renew` is done.
    Renewed {
        /// True if each of its sessions is known to have been alive when it was touched.
        all_alive: bool,
    },
}

impl SessionPacket {
    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::new();
        match self {
            Self::ReportMoves => w.i32(1),
            Self::Moves(moves) => {
                w.i32(2);
                for (session, id) in moves {
                    w.i64(session.0);
                    w.i32(id.epoch.0.cast_signed());
                    w.i64(id.counter.cast_signed());
                }
            }
            Self::MovesEnd { complete_since } => {
                w.i32(3);
                w.i32(super::epoch_to_wire(*complete_since));
            }
            Self::EpochSealed => w.i32(4),
            Self::Renew(touches) => {
                w.i32(5);
                w.raw(&encode_touched(touches));
            }
            Self::Renewed { all_alive } => {
                w.i32(6);
                w.bool(*all_alive);
            }
        }
        w.into_bytes()
    }

    /// Returns `None` for a subtype of a later release.
    pub(super) fn decode(mut r: Reader) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match r.i32()? {
            1 => Self::ReportMoves,
            2 => {
                let mut moves = Vec::new();
                while r.remaining() > 0 {
                    let session = SessionId(r.i64()?);
                    let epoch = Epoch(r.i32()?.cast_unsigned());
                    let counter = r.i64()?.cast_unsigned();
                    moves.push((session, MoveId { epoch, counter }));
                }
                Self::Moves(moves)
            }
            3 => Self::MovesEnd {
                complete_since: super::epoch_of(r.i32()?),
            },
            4 => Self::EpochSealed,
            5 => Self::Renew(decode_touched(Some(r.into_rest()))?),
            6 => Self::Renewed {
                all_alive: r.bool()?,
            },
            _ => return Ok(None),
        }))
    }
}
