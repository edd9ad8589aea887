//! Records in packets between leader and learner.

use bytes::Bytes;

use crate::data::Id;
use crate::error::DecodeError;
use crate::ids::{Epoch, SessionId, Sid, Xid, Zxid};
use crate::jute::{Reader, Writer};

/// Protocol version in FOLLOWERINFO, OBSERVERINFO and LEADERINFO.
pub const PROTOCOL_VERSION: i32 = 0x1_0000;

/// A learner introduces itself (`LearnerInfo`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnerInfo {
    /// Highest epoch that it promised to follow.
    pub accepted_epoch: Epoch,
    /// Id of the server.
    pub sid: Sid,
    /// Version of its committed config.
    pub config_version: i64,
    /// Whether it understands [`super::Packet::Transfer`]: a blob behind what Apache reads.
    pub supports_transfer: bool,
    /// Whether it understands [`super::Packet::Heartbeat`]; said in the same place.
    pub heartbeats: bool,
    /// `None` for Apache's servers and earlier releases, which do not understand [`super::Packet::Sessions`].
    pub instance: Option<Instance>,
}

/// The process that runs a learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instance {
    /// Differs at each start, and so between a machine and its clone.
    pub id: u64,
    /// Its `currentEpoch`; `None` if it has lost or discarded its data.
    pub current_epoch: Option<Epoch>,
}

/// Marks what a server of ours can do, behind what Apache reads of a record.
const CAPABILITIES_MAGIC: i32 = 0x5152_5431;

/// It understands [`super::Packet::Transfer`].
const SUPPORTS_TRANSFER: i32 = 1;

/// It understands [`super::Packet::Heartbeat`].
const HEARTBEATS: i32 = 2;

/// Leadership transfer; only said to servers that announced to understand it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// Leader to successor: lead next, if this is the end of your history.
    Offer(Zxid),
    /// Successor to leader: it leads from here on.
    Accepted,
    /// Successor to leader: it will not.
    Refused,
    /// Leader to learner: this one leads from here on.
    Follow(Sid),
    /// Learner to leader: it is about to stop.
    Leaves,
    /// Leader to learner: a quorum follows without it.
    MayLeave,
    /// Leader to a learner without an [`Instance`]: this session has moved to another server.
    Moved(SessionId),
}

impl Transfer {
    pub(super) fn parts(self) -> (Zxid, Bytes) {
        let (zxid, step, sid) = match self {
            Self::Offer(zxid) => (zxid, 1, 0),
            Self::Accepted => (Zxid::ZERO, 2, 0),
            Self::Refused => (Zxid::ZERO, 3, 0),
            Self::Follow(sid) => (Zxid::ZERO, 4, sid.0),
            Self::Leaves => (Zxid::ZERO, 5, 0),
            Self::MayLeave => (Zxid::ZERO, 6, 0),
            Self::Moved(session) => (Zxid::ZERO, 7, session.0),
        };
        let mut w = Writer::with_capacity(12);
        w.i32(step);
        w.i64(sid);
        (zxid, w.into_bytes())
    }

    pub(super) fn decode(zxid: Zxid, mut r: Reader) -> Result<Option<Self>, DecodeError> {
        let (step, sid) = (r.i32()?, Sid(r.i64()?));
        Ok(match step {
            1 => Some(Self::Offer(zxid)),
            2 => Some(Self::Accepted),
            3 => Some(Self::Refused),
            4 => Some(Self::Follow(sid)),
            5 => Some(Self::Leaves),
            6 => Some(Self::MayLeave),
            7 => Some(Self::Moved(SessionId(sid.0))),
            // 8 is reserved: earlier releases send it before a reconfiguration that changes the leader.
            _ => None,
        })
    }
}

/// A request that a learner forwards for its client, or makes for a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest {
    /// The session that it is for.
    pub session: SessionId,
    /// The client's number; 0 when the server made it.
    pub xid: Xid,
    /// Operation number.
    pub op: i32,
    /// The request record, byte for byte as the client sent it.
    pub body: Bytes,
    /// Identities of the connection.
    pub auth: Vec<Id>,
}

impl LearnerInfo {
    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::with_capacity(20);
        w.i64(self.sid.0);
        w.i32(PROTOCOL_VERSION);
        w.i64(self.config_version);
        let said = |can: bool, what: i32| if can { what } else { 0 };
        let capabilities =
            said(self.supports_transfer, SUPPORTS_TRANSFER) | said(self.heartbeats, HEARTBEATS);
        if capabilities != 0 || self.instance.is_some() {
            w.i32(CAPABILITIES_MAGIC);
            w.i32(capabilities);
        }
        if let Some(instance) = self.instance {
            w.i64(instance.id.cast_signed());
            w.i32(super::epoch_to_wire(instance.current_epoch));
        }
        w.into_bytes()
    }

    pub(super) fn decode(zxid: Zxid, mut r: Reader) -> Result<Self, DecodeError> {
        let sid = Sid(r.i64()?);
        let version = r.i32()?;
        if version < PROTOCOL_VERSION {
            return Err(DecodeError::Invalid(format!(
                "learner protocol version {version:#x}"
            )));
        }
        let config_version = if r.remaining() >= 8 { r.i64()? } else { 0 };
        let is_extended = r.remaining() >= 8 && r.i32()? == CAPABILITIES_MAGIC;
        let capabilities = if is_extended { r.i32()? } else { 0 };
        let instance = match is_extended && r.remaining() >= 12 {
            true => Some(Instance {
                id: r.i64()?.cast_unsigned(),
                current_epoch: super::epoch_of(r.i32()?),
            }),
            false => None,
        };
        Ok(Self {
            accepted_epoch: zxid.epoch(),
            sid,
            config_version,
            supports_transfer: capabilities & SUPPORTS_TRANSFER != 0,
            heartbeats: capabilities & HEARTBEATS != 0,
            instance,
        })
    }
}

impl ForwardedRequest {
    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::with_capacity(16 + self.body.len());
        w.i64(self.session.0);
        w.i32(self.xid.0);
        w.i32(self.op);
        w.raw(&self.body);
        w.into_bytes()
    }

    pub(super) fn decode(mut r: Reader, auth: Option<Vec<Id>>) -> Result<Self, DecodeError> {
        Ok(Self {
            session: SessionId(r.i64()?),
            xid: Xid(r.i32()?),
            op: r.i32()?,
            body: r.into_rest(),
            auth: auth.unwrap_or_default(),
        })
    }
}
