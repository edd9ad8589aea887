//! Steady workloads with a known rate and size, so that their load on a link can be computed in advance.

use zk_wire::client::{MultiOp, ReadOp, Request};

use crate::dice::Dice;
use crate::queue::Us;

/// Mean pause between the requests of a reader or writer.
pub(crate) const PAUSE_US: Us = 700_000;

/// The content of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Payload {
    /// A value of this many bytes.
    Value(u64),
    /// A multi of this many checks.
    Multi(u64),
}

impl Payload {
    /// Returns an upper bound of the bytes that the write puts on a link between servers.
    pub(crate) fn wire_bytes(self) -> u64 {
        200 + match self {
            Self::Value(len) => len,
            Self::Multi(ops) => 20 * ops,
        }
    }

    fn request(self, client: u8, xid: i32) -> Request {
        let (path, version) = (String::from("/w"), -1);
        match self {
            Self::Value(len) => {
                let padding = " ".repeat(usize::try_from(len).unwrap_or(0));
                let data = Some(format!("{client}-{xid}{padding}").into());
                Request::SetData {
                    path,
                    data,
                    version,
                }
            }
            Self::Multi(ops) => {
                let check = MultiOp::Check { path, version };
                Request::Multi((0..ops).map(|_| check.clone()).collect())
            }
        }
    }
}

/// A stream of equal writes that do not wait for each other's replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bulk {
    pub payload: Payload,
    /// The number of writes that are left.
    pub count: u64,
    /// The number of initial writes that are sent in quick succession, before `pause_us` applies.
    pub burst: u64,
    pub pause_us: Us,
    pub in_flight_max: usize,
}

/// The steady load that a client generates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The client sends only pings.
    Idle,
    /// The client sends reads, without waiting for the replies to earlier ones.
    Reader,
    /// One read at a time, which is long or has a long reply.
    LongReads,
    /// One write at a time: small values, values of up to `len_max` bytes, and multis.
    Writer { len_max: u64 },
    /// The client sends a stream of pipelined writes, and then continues as a `Writer`.
    Bulk(Bulk),
}

impl Profile {
    pub(crate) fn writes(self) -> bool {
        matches!(self, Self::Writer { .. } | Self::Bulk(_))
    }

    pub(super) fn next(&mut self, dice: &mut Dice, client: u8, xid: i32) -> Option<Request> {
        let payload = match self {
            Self::Idle => return None,
            Self::Reader => {
                return Some(Request::Exists {
                    path: "/w".into(),
                    watch: false,
                });
            }
            Self::LongReads if dice.percent(50) => {
                let path = format!("/{}", "x".repeat(35_000 + dice.below(40_000)));
                return Some(Request::Exists { path, watch: false });
            }
            Self::LongReads => {
                let read = ReadOp::GetData { path: "/".into() };
                return Some(Request::MultiRead(vec![read; 400]));
            }
            Self::Writer { len_max } => match dice.below(20) {
                0 => Payload::Value(dice.between(0, *len_max)),
                1..10 => Payload::Multi(dice.between(20, 60)),
                _ => Payload::Value(0),
            },
            Self::Bulk(Bulk { count: 0, .. }) => {
                *self = Self::Writer { len_max: 0 };
                return None;
            }
            Self::Bulk(bulk) => {
                bulk.count -= 1;
                bulk.burst = bulk.burst.saturating_sub(1);
                bulk.payload
            }
        };
        Some(payload.request(client, xid))
    }

    pub(crate) fn pause_us(self, dice: &mut Dice) -> Us {
        match self {
            Self::Idle | Self::Reader | Self::LongReads | Self::Writer { .. } => {
                dice.between(PAUSE_US / 2, PAUSE_US * 3 / 2)
            }
            Self::Bulk(Bulk { burst: 1.., .. }) => 1_000,
            Self::Bulk(bulk) => bulk.pause_us,
        }
    }

    pub(crate) fn in_flight_max(self) -> usize {
        match self {
            Self::Idle | Self::Reader => 100,
            Self::LongReads | Self::Writer { .. } => 1,
            Self::Bulk(bulk) => bulk.in_flight_max,
        }
    }
}
