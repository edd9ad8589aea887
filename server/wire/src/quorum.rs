//! Packets between the leader and its learners (`QuorumPacket`).
//!
//! The wire layout is `int type, long zxid, buffer data, vector<Id> authinfo`. Packets follow each other without a
//! length prefix. A packet with null data and null authinfo is 20 bytes long.

mod capacity;
mod comparison;
mod heartbeat;
mod records;
mod sessions;

use bytes::{Buf, Bytes, BytesMut};

use crate::data::Id;
use crate::error::DecodeError;
use crate::ids::{Epoch, SessionId, Sid, Zxid};
use crate::jute::{Reader, Writer};
use crate::timeline::LeaderHistory;
pub use capacity::Capacity;
pub use comparison::ComparisonPacket;
pub use heartbeat::Heartbeat;
pub use records::{ForwardedRequest, Instance, LearnerInfo, PROTOCOL_VERSION, TransferPacket};
pub use sessions::{MoveId, SESSIONS_PER_PACKET, SessionPacket, SessionToken};

/// Packet type of [`Packet::Transfer`]. Apache's packet types end at 19.
const TRANSFER: i32 = 1101;

const COMPARISON: i32 = 1102;

const HEARTBEAT: i32 = 1103;

const SESSIONS: i32 = 1104;

const DUPLICATE_ID: i32 = 1105;

const FOREIGN_HISTORY: i32 = 1106;

const KEEPER_SUPPORT: i32 = 1107;
/// Packet type of [`Packet::History`].
const HISTORY: i32 = 1108;

const CAPACITY: i32 = 1109;

const COMMIT_IF_LOGGED: i32 = 1110;

const SEGMENT_END: i32 = 1111;
/// Packet type of [`Packet::Unlisted`].
const UNLISTED: i32 = 1112;

/// A packet between the leader and a learner. Types above 1100 are Quorate extensions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Packet {
    /// REQUEST (type 1): a request that a learner forwards to the leader.
    Request(ForwardedRequest),
    /// PROPOSAL (type 2): a transaction for a follower to log and acknowledge.
    Proposal {
        /// Zxid of the proposed transaction.
        zxid: Zxid,
        /// The encoded transaction.
        txn: Bytes,
    },
    /// ACK (type 3): the sender has durably logged the transaction with this zxid.
    Ack(Zxid),
    /// COMMIT (type 4): a quorum has durably logged the transaction with this zxid.
    Commit(Zxid),
    /// The leader has all transactions up to this zxid on disk, and is a quorum together with the receiving follower. Each
    /// of them is committed as soon as that follower has it on disk too (type 1110, a Quorate extension).
    CommitIfLogged(Zxid),
    /// PING (type 5) from the leader to a learner.
    Ping {
        /// Zxid of the leader's last proposal, or a [`probe_zxid`], which learners echo to confirm that the sender
        /// still leads.
        zxid: Zxid,
    },
    /// A learner's reply to PING (type 5). Its data is never null, because Apache's leader would fail on that.
    PingReply {
        /// The zxid of the PING, echoed back.
        zxid: Zxid,
        /// Sessions that were active since the last ping, each with its timeout in ms.
        touched: Vec<(SessionId, i32)>,
    },
    /// REVALIDATE (type 6) from a learner: asks whether a reconnecting session is alive, and claims it for the learner.
    Revalidate {
        /// The session that is reconnecting to the learner.
        session: SessionId,
        /// The client's session timeout in ms.
        timeout_ms: i32,
    },
    /// The leader's reply to REVALIDATE (type 6).
    Revalidated {
        /// The session that the learner asked to revalidate.
        session: SessionId,
        /// Whether the session is still alive.
        valid: bool,
    },
    /// SYNC (type 7): the learner's oldest pending sync request has completed.
    Sync,
    /// INFORM (type 8): a committed transaction, sent to observers.
    Inform {
        /// Zxid of the committed transaction.
        zxid: Zxid,
        /// The encoded transaction.
        txn: Bytes,
    },
    /// COMMITANDACTIVATE (type 9): commits a reconfiguration and activates its config.
    CommitAndActivate {
        /// Zxid of the reconfiguration.
        zxid: Zxid,
        /// The server that leads under the new config.
        leader: Sid,
    },
    /// NEWLEADER (type 10): ends the history sent during synchronization and starts the new epoch.
    NewLeader {
        /// The new epoch, with counter 0.
        zxid: Zxid,
        /// The leader's config as text.
        config: Option<Bytes>,
    },
    /// FOLLOWERINFO (type 11): a follower's first packet to the leader.
    FollowerInfo(LearnerInfo),
    /// UPTODATE (type 12): synchronization is complete, and the learner may serve clients.
    UpToDate,
    /// DIFF (type 13): the transactions that follow extend the learner's history. The zxid is informational only.
    Diff(Zxid),
    /// TRUNC (type 14): the learner must discard all transactions after this zxid.
    Trunc(Zxid),
    /// SNAP (type 15): a snapshot follows on the connection.
    Snap(Zxid),
    /// Replaces NEWLEADER after a DIFF or TRUNC that ends early, with this committed zxid. The learner logs the
    /// transactions, and repeats its ACKEPOCH to get the next ones (type 1111, a Quorate extension).
    SegmentEnd(Zxid),
    /// OBSERVERINFO (type 16): an observer's first packet to the leader.
    ObserverInfo(LearnerInfo),
    /// LEADERINFO (type 17): the new epoch that the leader proposes.
    LeaderInfo(Epoch),
    /// ACKEPOCH (type 18): the learner accepts the new epoch and reports the state of its history.
    AckEpoch {
        /// The last zxid that the learner has logged.
        last_zxid: Zxid,
        /// The learner's `currentEpoch`; `None` if the learner had already accepted the proposed epoch before.
        current_epoch: Option<Epoch>,
    },
    /// A step of a leadership transfer (type 1101, a Quorate extension).
    Transfer(TransferPacket),
    /// A step of the digest comparison that finds diverged servers (type 1102, a Quorate extension).
    Comparison(ComparisonPacket),
    /// A heartbeat (type 1103, a Quorate extension), sent only to servers that announced support for it.
    Heartbeat(Heartbeat),
    /// A packet about session leases (guarantees that a session does not expire yet) or session reconnects (type 1104,
    /// a Quorate extension).
    Sessions(SessionPacket),
    /// Rejects a learner because another running server has its id. Replaces LEADERINFO (type 1105, a Quorate
    /// extension).
    DuplicateId,
    /// Tells a learner that it gets no data until it is a member. Repeated in place of PING, and answered like one (type
    /// 1112, a Quorate extension).
    Unlisted,
    /// Rejects a learner whose data is from a later epoch than that of the live quorum. Replaces LEADERINFO (type 1106,
    /// a Quorate extension).
    ForeignHistory,
    /// Tells a learner, for each server that the leader knows about, whether it can execute Keeper's writes. Sent only
    /// between servers that have those extensions enabled (type 1107, a Quorate extension).
    KeeperSupport(Vec<(Sid, bool)>),
    /// Follower to a leader that has offered a lease link: the follower's limits on the data, whenever they change.
    Capacity(Capacity),
    /// Describes the leader's history before LEADERINFO, so that the learner can check that it includes the learner's
    /// committed transactions. Sent again after UPTODATE if the lineage is confirmed late (type 1108, a Quorate extension).
    History(Box<LeaderHistory>),
    /// INFORMANDACTIVATE (type 19): delivers a committed reconfiguration to an observer and activates its config.
    InformAndActivate {
        /// Zxid of the reconfiguration.
        zxid: Zxid,
        /// The server that leads under the new config.
        leader: Sid,
        /// The encoded reconfiguration transaction.
        txn: Bytes,
    },
    /// A packet of an unknown type or subtype. Both sides ignore it, except during the handshake.
    Unknown {
        /// The packet type as read from the wire.
        kind: i32,
    },
}

/// The sender of the packets being decoded. Needed because PING and REVALIDATE have a different layout in each
/// direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PacketSource {
    /// The packets come from the leader.
    Leader,
    /// The packets come from a follower or observer.
    Learner,
}

fn epoch_from_wire(raw: i32) -> Option<Epoch> {
    u32::try_from(raw).ok().map(Epoch)
}

fn epoch_to_wire(epoch: Option<Epoch>) -> i32 {
    epoch.map_or(-1, |e| e.0.cast_signed())
}

/// Returns the zxid for a PING with which the leader checks that it still leads: the negated number of the check
/// (`round`, from 1). Every learner, including Apache's, echoes the zxid in its reply.
#[must_use]
pub fn probe_zxid(round: u64) -> Zxid {
    Zxid::from_u64(round.wrapping_neg())
}

/// Extracts the number of the leadership check from a [`probe_zxid`]; `None` for an ordinary zxid.
#[must_use]
pub fn probe_round(zxid: Zxid) -> Option<u64> {
    (zxid.to_wire() < 0).then(|| zxid.as_u64().wrapping_neg())
}

impl Packet {
    /// Encodes the packet into a new buffer.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode_into(&mut bytes);
        bytes.into()
    }

    /// Appends the encoded packet to `to`.
    pub fn encode_into(&self, to: &mut Vec<u8>) {
        let (kind, zxid, data, auth) = self.parts();
        to.reserve(20 + data.as_ref().map_or(0, Bytes::len));
        let mut w = Writer::appending_to(std::mem::take(to));
        w.i32(kind);
        w.i64(zxid);
        w.buffer(data.as_deref());
        match auth {
            None => w.i32(-1),
            Some(ids) => {
                w.count(ids.len());
                for id in ids {
                    id.encode(&mut w);
                }
            }
        }
        *to = w.into_vec();
    }

    #[expect(clippy::too_many_lines, reason = "one arm per packet")]
    fn parts(&self) -> (i32, i64, Option<Bytes>, Option<&[Id]>) {
        let simple = |kind, zxid: Zxid| (kind, zxid.to_wire(), None, None);
        match self {
            Self::Request(request) => (1, -1, Some(request.encode()), Some(&request.auth)),
            Self::Proposal { zxid, txn } => (2, zxid.to_wire(), Some(txn.clone()), None),
            Self::Ack(zxid) => simple(3, *zxid),
            Self::Commit(zxid) => simple(4, *zxid),
            Self::CommitIfLogged(zxid) => simple(COMMIT_IF_LOGGED, *zxid),
            Self::SegmentEnd(zxid) => simple(SEGMENT_END, *zxid),
            Self::Ping { zxid } => simple(5, *zxid),
            Self::PingReply { zxid, touched } => {
                (5, zxid.to_wire(), Some(encode_touched(touched)), None)
            }
            Self::Revalidate {
                session,
                timeout_ms,
            } => {
                let mut w = Writer::with_capacity(12);
                w.i64(session.0);
                w.i32(*timeout_ms);
                (6, -1, Some(w.into_bytes()), None)
            }
            Self::Revalidated { session, valid } => {
                let mut w = Writer::with_capacity(9);
                w.i64(session.0);
                w.bool(*valid);
                (6, -1, Some(w.into_bytes()), None)
            }
            Self::Sync => simple(7, Zxid::ZERO),
            Self::Inform { zxid, txn } => (8, zxid.to_wire(), Some(txn.clone()), None),
            Self::CommitAndActivate { zxid, leader } => {
                let data = Bytes::copy_from_slice(&leader.0.to_be_bytes());
                (9, zxid.to_wire(), Some(data), None)
            }
            Self::NewLeader { zxid, config } => (10, zxid.to_wire(), config.clone(), None),
            Self::FollowerInfo(info) => (
                11,
                Zxid::new(info.accepted_epoch, 0).to_wire(),
                Some(info.encode()),
                None,
            ),
            Self::UpToDate => (12, -1, None, None),
            Self::Diff(zxid) => simple(13, *zxid),
            Self::Trunc(zxid) => simple(14, *zxid),
            Self::Snap(zxid) => simple(15, *zxid),
            Self::ObserverInfo(info) => (
                16,
                Zxid::new(info.accepted_epoch, 0).to_wire(),
                Some(info.encode()),
                None,
            ),
            Self::LeaderInfo(epoch) => {
                let version = Bytes::copy_from_slice(&PROTOCOL_VERSION.to_be_bytes());
                (17, Zxid::new(*epoch, 0).to_wire(), Some(version), None)
            }
            Self::AckEpoch {
                last_zxid,
                current_epoch,
            } => {
                let epoch = epoch_to_wire(*current_epoch);
                let data = Bytes::copy_from_slice(&epoch.to_be_bytes());
                (18, last_zxid.to_wire(), Some(data), None)
            }
            Self::Transfer(step) => {
                let (zxid, data) = step.parts();
                (TRANSFER, zxid.to_wire(), Some(data), None)
            }
            Self::Comparison(step) => {
                let (zxid, data) = step.parts();
                (COMPARISON, zxid.to_wire(), Some(data), None)
            }
            Self::Heartbeat(beat) => (HEARTBEAT, 0, Some(beat.encode()), None),
            Self::Sessions(packet) => (SESSIONS, 0, Some(packet.encode()), None),
            Self::Unlisted => simple(UNLISTED, Zxid::ZERO),
            Self::DuplicateId => simple(DUPLICATE_ID, Zxid::ZERO),
            Self::ForeignHistory => simple(FOREIGN_HISTORY, Zxid::ZERO),
            Self::History(history) => (
                HISTORY,
                history.last.to_wire(),
                Some(history.encode()),
                None,
            ),
            Self::Capacity(capacity) => (CAPACITY, 0, Some(capacity.encode()), None),
            Self::KeeperSupport(servers) => {
                let mut w = Writer::new();
                w.count(servers.len());
                for (sid, supports) in servers {
                    w.i64(sid.0);
                    w.bool(*supports);
                }
                (KEEPER_SUPPORT, 0, Some(w.into_bytes()), None)
            }
            Self::InformAndActivate { zxid, leader, txn } => {
                let mut w = Writer::with_capacity(8 + txn.len());
                w.i64(leader.0);
                w.raw(txn);
                (19, zxid.to_wire(), Some(w.into_bytes()), None)
            }
            Self::Unknown { kind } => simple(*kind, Zxid::ZERO),
        }
    }

    /// Decodes and removes one packet from the front of `buf`. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// Fails if a length exceeds `field_len_max` or the data is invalid for the packet type. The caller must close the
    /// connection.
    pub fn take(
        buf: &mut BytesMut,
        side: PacketSource,
        field_len_max: usize,
    ) -> Result<Option<Self>, DecodeError> {
        let Some(len) = packet_len(buf, field_len_max)? else {
            return Ok(None);
        };
        let packet = Self::decode(buf.split_at(len).0, side, field_len_max);
        buf.advance(len);
        packet.map(Some)
    }

    /// Decodes a packet whose lengths `packet_len` has checked.
    fn decode(
        mut raw: &[u8],
        side: PacketSource,
        field_len_max: usize,
    ) -> Result<Self, DecodeError> {
        let (kind, zxid) = (raw.get_i32(), Zxid::from_wire(raw.get_i64()));
        let data = usize::try_from(raw.get_i32())
            .ok()
            .and_then(|len| raw.split_off(..len));
        let auth = match raw {
            [0xff, 0xff, 0xff, 0xff] => None,
            ids => Reader::new(Bytes::copy_from_slice(ids), field_len_max).vector(Id::decode)?,
        };
        Self::from_parts(side, kind, zxid, data, auth)
    }

    #[expect(clippy::too_many_lines, reason = "one arm per packet")]
    fn from_parts(
        side: PacketSource,
        kind: i32,
        zxid: Zxid,
        data: Option<&[u8]>,
        auth: Option<Vec<Id>>,
    ) -> Result<Self, DecodeError> {
        // Copy the data: a slice would keep the whole read buffer alive for as long as the transaction is retained.
        let optional = || data.map(Bytes::copy_from_slice);
        let required = || optional().ok_or(DecodeError::Null("packet data"));
        let reader = || required().map(Reader::unlimited);
        Ok(match (kind, side) {
            (1, _) => Self::Request(ForwardedRequest::decode(reader()?, auth)?),
            (2, _) => Self::Proposal {
                zxid,
                txn: required()?,
            },
            (3, _) => Self::Ack(zxid),
            (4, _) => Self::Commit(zxid),
            (5, PacketSource::Leader) => Self::Ping { zxid },
            (5, PacketSource::Learner) => Self::PingReply {
                zxid,
                touched: decode_touched(optional())?,
            },
            (6, PacketSource::Learner) => {
                let mut r = reader()?;
                Self::Revalidate {
                    session: SessionId(r.i64()?),
                    timeout_ms: r.i32()?,
                }
            }
            (6, PacketSource::Leader) => {
                let mut r = reader()?;
                Self::Revalidated {
                    session: SessionId(r.i64()?),
                    valid: r.bool()?,
                }
            }
            (7, _) => Self::Sync,
            (8, _) => Self::Inform {
                zxid,
                txn: required()?,
            },
            (9, PacketSource::Leader) => Self::CommitAndActivate {
                zxid,
                leader: Sid(reader()?.i64()?),
            },
            (10, _) => Self::NewLeader {
                zxid,
                config: optional(),
            },
            (11, _) => Self::FollowerInfo(LearnerInfo::decode(zxid, reader()?)?),
            (12, _) => Self::UpToDate,
            (13, _) => Self::Diff(zxid),
            (14, _) => Self::Trunc(zxid),
            (15, _) => Self::Snap(zxid),
            (16, _) => Self::ObserverInfo(LearnerInfo::decode(zxid, reader()?)?),
            (17, _) => {
                reader()?.i32()?;
                Self::LeaderInfo(zxid.epoch())
            }
            (18, _) => Self::AckEpoch {
                last_zxid: zxid,
                current_epoch: epoch_from_wire(reader()?.i32()?),
            },
            (TRANSFER, _) => match TransferPacket::decode(zxid, reader()?)? {
                Some(step) => Self::Transfer(step),
                None => Self::Unknown { kind },
            },
            (COMPARISON, _) => match ComparisonPacket::decode(zxid, reader()?)? {
                Some(step) => Self::Comparison(step),
                None => Self::Unknown { kind },
            },
            (HEARTBEAT, _) => Self::Heartbeat(Heartbeat::decode(reader()?)?),
            (SESSIONS, _) => {
                SessionPacket::decode(reader()?)?.map_or(Self::Unknown { kind }, Self::Sessions)
            }
            (COMMIT_IF_LOGGED, PacketSource::Leader) => Self::CommitIfLogged(zxid),
            (SEGMENT_END, PacketSource::Leader) => Self::SegmentEnd(zxid),
            (UNLISTED, PacketSource::Leader) => Self::Unlisted,
            (DUPLICATE_ID, PacketSource::Leader) => Self::DuplicateId,
            (FOREIGN_HISTORY, PacketSource::Leader) => Self::ForeignHistory,
            (HISTORY, PacketSource::Leader) => {
                Self::History(Box::new(LeaderHistory::decode(zxid, reader()?)?))
            }
            (CAPACITY, PacketSource::Learner) => Self::Capacity(Capacity::decode(reader()?)?),
            (KEEPER_SUPPORT, PacketSource::Leader) => {
                let servers = reader()?.vector(|r| Ok((Sid(r.i64()?), r.bool()?)))?;
                Self::KeeperSupport(servers.unwrap_or_default())
            }
            (19, PacketSource::Leader) => {
                let mut r = reader()?;
                Self::InformAndActivate {
                    zxid,
                    leader: Sid(r.i64()?),
                    txn: r.into_rest(),
                }
            }
            _ => Self::Unknown { kind },
        })
    }
}

/// Returns the length of the packet at the front of `buf`; `None` if the packet is still incomplete.
fn packet_len(buf: &[u8], field_len_max: usize) -> Result<Option<usize>, DecodeError> {
    let int_at = |at: usize| -> Option<i32> {
        buf.get(at..)?
            .first_chunk::<4>()
            .map(|raw| i32::from_be_bytes(*raw))
    };
    let length = |raw: i32| -> Result<usize, DecodeError> {
        if raw == -1 {
            return Ok(0);
        }
        usize::try_from(raw)
            .ok()
            .filter(|n| *n <= field_len_max)
            .ok_or(DecodeError::UnreasonableLength(i64::from(raw)))
    };
    let Some(data_len) = int_at(12) else {
        return Ok(None);
    };
    let mut at = 16 + length(data_len)?;
    let Some(ids) = int_at(at) else {
        return Ok(None);
    };
    at += 4;
    // Each identity needs at least 8 bytes for its two length prefixes, which limits the plausible count.
    if ids > 0 && length(ids)? > field_len_max / 8 {
        return Err(DecodeError::UnreasonableLength(i64::from(ids)));
    }
    for _ in 0..ids.max(0).cast_unsigned() * 2 {
        let Some(len) = int_at(at) else {
            return Ok(None);
        };
        at += 4 + length(len)?;
        if at > 2 * field_len_max + 20 {
            return Err(DecodeError::Invalid(
                "identities above the packet limit".into(),
            ));
        }
    }
    Ok((buf.len() >= at).then_some(at))
}

fn encode_touched(touched: &[(SessionId, i32)]) -> Bytes {
    let mut w = Writer::with_capacity(touched.len() * 12);
    for (session, timeout_ms) in touched {
        w.i64(session.0);
        w.i32(*timeout_ms);
    }
    w.into_bytes()
}

fn decode_touched(data: Option<Bytes>) -> Result<Vec<(SessionId, i32)>, DecodeError> {
    let mut r = Reader::unlimited(data.unwrap_or_default());
    let mut touched = Vec::with_capacity(r.remaining() / 12);
    while r.remaining() > 0 {
        touched.push((SessionId(r.i64()?), r.i32()?));
    }
    Ok(touched)
}

#[cfg(test)]
mod tests;
