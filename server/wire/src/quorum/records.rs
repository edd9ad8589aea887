//! Payload records of the packets between the leader and its learners.

use bytes::Bytes;

use crate::data::Id;
use crate::error::DecodeError;
use crate::ids::{EnsembleId, Epoch, SessionId, Sid, Xid, Zxid};
use crate::jute::{Reader, Writer};
use crate::timeline::LineageClaim;

/// Protocol version in FOLLOWERINFO, OBSERVERINFO and LEADERINFO.
pub const PROTOCOL_VERSION: i32 = 0x1_0000;

/// The payload of FOLLOWERINFO and OBSERVERINFO (Apache's `LearnerInfo`), with Quorate's extensions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnerInfo {
    /// The learner's `acceptedEpoch`: the highest epoch that it has promised to follow.
    pub accepted_epoch: Epoch,
    /// The learner's server id.
    pub sid: Sid,
    /// Version of the learner's committed config.
    pub config_version: i64,
    /// Whether the learner supports [`super::Packet::Transfer`]. Sent as a capability bit after the fields that Apache
    /// reads.
    pub supports_transfer: bool,
    /// Whether the learner supports [`super::Packet::Heartbeat`]. Sent as a capability bit after the fields that Apache
    /// reads.
    pub supports_heartbeats: bool,
    /// Whether the learner has Keeper's extensions enabled. Sent as a capability bit after the fields that Apache reads.
    pub supports_keeper: bool,
    /// Whether the learner asks for [`super::Packet::CommitIfLogged`]. Sent as a capability bit.
    pub commits_early: bool,
    /// Whether the learner accepts [`super::SessionPacket::NoRoom`]. Sent as a capability bit.
    pub accepts_no_room: bool,
    /// Whether the learner asks for the leader's log in place of a snapshot, and supports [`super::Packet::SegmentEnd`].
    /// Sent as a capability bit.
    pub wants_log: bool,
    /// Identifies the learner's process. `None` for Apache servers, which support neither
    /// [`super::Packet::Sessions`], nor [`super::Packet::History`], nor [`TransferPacket::Probe`].
    pub instance: Option<Instance>,
    /// Whether the learner supports [`super::Packet::Unlisted`]. Sent as a capability bit.
    pub waits_for_listing: bool,
    /// The learner's ensemble id, if it has one.
    pub ensemble: Option<EnsembleId>,
    /// The text of the learner's config. `None` for Apache servers, and if it is too long.
    pub config: Option<String>,
}

/// Identifies one run of a learner's process, and reports the epoch of its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instance {
    /// The instance id. It changes at every start, so it distinguishes two processes that have the same server id.
    pub id: u64,
    /// The learner's `currentEpoch`; `None` if the learner has lost or discarded its data, and 0 if that loss is
    /// accepted.
    pub current_epoch: Option<Epoch>,
    /// The learner's lineage, if it is confirmed.
    pub lineage: Option<LineageClaim>,
}

/// Marks the start of Quorate's capability bits, which follow the `LearnerInfo` fields that Apache reads.
const CAPABILITIES_MAGIC: i32 = 0x5152_5431;

/// Capability bit: the learner supports [`super::Packet::Transfer`].
const SUPPORTS_TRANSFER: i32 = 1;

/// Capability bit: the learner supports [`super::Packet::Heartbeat`].
const SUPPORTS_HEARTBEATS: i32 = 2;

/// Capability bit: the learner can execute Keeper's writes as a leader, and supports [`super::Packet::KeeperSupport`].
const SUPPORTS_KEEPER: i32 = 4;

/// Two capability bits that are always set together: an [`Instance`] follows.
const HAS_INSTANCE: i32 = 8 | 64;

/// Capability bit: the learner asks for [`super::Packet::CommitIfLogged`].
const COMMITS_EARLY: i32 = 16;

/// Capability bit: the learner accepts [`super::SessionPacket::NoRoom`].
const ACCEPTS_NO_ROOM: i32 = 32;

/// Capability bit: the learner asks for log segments in place of a snapshot.
const WANTS_LOG: i32 = 128;

/// Capability bit: the learner supports [`super::Packet::Unlisted`].
const WAITS_FOR_LISTING: i32 = 256;

/// Capability bit: an [`EnsembleId`] follows.
const HAS_ENSEMBLE: i32 = 512;

/// Capability bit: the text of a config ends the record.
const HAS_CONFIG: i32 = 1024;

/// A step of a leadership transfer or graceful shutdown. Sent only to servers that announced support for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferPacket {
    /// Leader to successor: offers the leadership, provided that the successor's history ends at this zxid.
    Offer(Zxid),
    /// Successor to leader: the successor accepts the offer and becomes the leader.
    Accepted,
    /// Successor to leader: the successor declines the leadership.
    Refused,
    /// Leader to learner: follow the given server, which is the new leader.
    Follow(Sid),
    /// Learner to leader: the learner is about to shut down.
    Leaves,
    /// Leader to learner: the learner may shut down, because the leader has a quorum without it.
    MayLeave,
    /// Leader to follower: test whether a new connection to the given server gets the given answer.
    Probe(Sid, u64),
    /// Follower to leader: a new connection to the given server has worked.
    Reached(Sid),
}

impl TransferPacket {
    pub(super) fn parts(self) -> (Zxid, Bytes) {
        let (zxid, step, sid) = match self {
            Self::Offer(zxid) => (zxid, 1, 0),
            Self::Accepted => (Zxid::ZERO, 2, 0),
            Self::Refused => (Zxid::ZERO, 3, 0),
            Self::Follow(sid) => (Zxid::ZERO, 4, sid.0),
            Self::Leaves => (Zxid::ZERO, 5, 0),
            Self::MayLeave => (Zxid::ZERO, 6, 0),
            Self::Probe(sid, answer) => (Zxid::from_u64(answer), 9, sid.0),
            Self::Reached(sid) => (Zxid::ZERO, 10, sid.0),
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
            9 => Some(Self::Probe(sid, zxid.as_u64())),
            10 => Some(Self::Reached(sid)),
            _ => None,
        })
    }
}

/// A request that a learner sends to the leader, either from a client or generated on behalf of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest {
    /// The session that the request belongs to.
    pub session: SessionId,
    /// The client's request id; 0 if the learner generated the request.
    pub xid: Xid,
    /// The request's raw opcode.
    pub op: i32,
    /// The request body, exactly as the client sent it.
    pub body: Bytes,
    /// Authenticated identities of the client connection, for the leader's ACL checks.
    pub auth: Vec<Id>,
}

impl LearnerInfo {
    /// Maximum length of `config`. A leader accepts 4 KiB in a learner's first packet.
    pub const CONFIG_LEN_MAX: usize = 3_900;

    /// Whether the learner reports that it has lost or discarded its data.
    #[must_use]
    pub fn has_lost_data(&self) -> bool {
        (self.instance).is_some_and(|instance| instance.current_epoch.is_none())
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut w = Writer::with_capacity(20);
        w.i64(self.sid.0);
        w.i32(PROTOCOL_VERSION);
        w.i64(self.config_version);
        let bit_if = |can: bool, what: i32| if can { what } else { 0 };
        let capabilities = bit_if(self.supports_transfer, SUPPORTS_TRANSFER)
            | bit_if(self.supports_heartbeats, SUPPORTS_HEARTBEATS)
            | bit_if(self.supports_keeper, SUPPORTS_KEEPER)
            | bit_if(self.instance.is_some(), HAS_INSTANCE)
            | bit_if(self.commits_early, COMMITS_EARLY)
            | bit_if(self.accepts_no_room, ACCEPTS_NO_ROOM)
            | bit_if(self.wants_log, WANTS_LOG)
            | bit_if(self.waits_for_listing, WAITS_FOR_LISTING)
            | bit_if(self.ensemble.is_some(), HAS_ENSEMBLE)
            | bit_if(self.config.is_some(), HAS_CONFIG);
        if capabilities != 0 {
            w.i32(CAPABILITIES_MAGIC);
            w.i32(capabilities);
        }
        if let Some(instance) = self.instance {
            w.i64(instance.id.cast_signed());
            w.i32(super::epoch_to_wire(instance.current_epoch));
            LineageClaim::encode(instance.lineage, &mut w);
        }
        if self.ensemble.is_some() {
            EnsembleId::encode(self.ensemble, &mut w);
        }
        if let Some(config) = &self.config {
            w.string(config);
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
        let instance = match capabilities & HAS_INSTANCE == HAS_INSTANCE {
            true => Some(Instance {
                id: r.i64()?.cast_unsigned(),
                current_epoch: super::epoch_from_wire(r.i32()?),
                lineage: LineageClaim::decode(&mut r)?,
            }),
            false => None,
        };
        Ok(Self {
            accepted_epoch: zxid.epoch(),
            sid,
            config_version,
            supports_transfer: capabilities & SUPPORTS_TRANSFER != 0,
            supports_heartbeats: capabilities & SUPPORTS_HEARTBEATS != 0,
            supports_keeper: capabilities & SUPPORTS_KEEPER != 0,
            commits_early: capabilities & COMMITS_EARLY != 0,
            accepts_no_room: capabilities & ACCEPTS_NO_ROOM != 0,
            wants_log: capabilities & WANTS_LOG != 0,
            instance,
            waits_for_listing: capabilities & WAITS_FOR_LISTING != 0,
            ensemble: match capabilities & HAS_ENSEMBLE {
                0 => None,
                _ => EnsembleId::decode(&mut r)?,
            },
            config: match capabilities & HAS_CONFIG {
                0 => None,
                _ => r.string()?,
            },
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
