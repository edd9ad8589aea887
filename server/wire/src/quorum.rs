//! Leader <-> learner packets (`QuorumPacket`) as an enum.
//!
//! On the wire: `int type, long zxid, buffer data, vector<Id> authinfo`, back to back without an
//! outer length. Null data and null authinfo make 20 bytes.

mod comparison;
mod heartbeat;
mod records;
mod sessions;

use bytes::{Bytes, BytesMut};

use crate::data::Id;
use crate::error::DecodeError;
use crate::ids::{Epoch, SessionId, Sid, Zxid};
use crate::jute::{Reader, Writer};
pub use comparison::Comparison;
pub use heartbeat::Heartbeat;
pub use records::{ForwardedRequest, Instance, LearnerInfo, PROTOCOL_VERSION, Transfer};
pub use sessions::{MoveId, SESSIONS_PER_PACKET, SessionPacket};

/// Number of [`Packet::Transfer`]; Apache has none above 19.
const TRANSFER: i32 = 1101;

/// Number of [`Packet::Comparison`].
const COMPARISON: i32 = 1102;

/// Number of [`Packet::Heartbeat`].
const HEARTBEAT: i32 = 1103;

/// Number of [`Packet::Sessions`].
const SESSIONS: i32 = 1104;

/// Number of [`Packet::DuplicateId`].
const DUPLICATE_ID: i32 = 1105;

/// Number of [`Packet::ForeignHistory`].
const FOREIGN_HISTORY: i32 = 1106;

/// A packet between leader and learner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Packet {
    /// 1: learner to leader.
    Request(ForwardedRequest),
    /// 2: an encoded transaction.
    Proposal {
        /// Its zxid.
        zxid: Zxid,
        /// The transaction, encoded.
        txn: Bytes,
    },
    /// 3: durable at the sender.
    Ack(Zxid),
    /// 4: durable on a quorum.
    Commit(Zxid),
    /// 5 from the leader.
    Ping {
        /// The leader's last proposal, or a [`probe_zxid`].
        zxid: Zxid,
    },
    /// 5 from a learner: never without data, at which Apache's leader would stumble.
    PingReply {
        /// Copied from the ping.
        zxid: Zxid,
        /// Sessions that showed life since the last ping: id, time-out in ms.
        touched: Vec<(SessionId, i32)>,
    },
    /// 6 from a learner: does this session live, and may it move to me?
    Revalidate {
        /// Id of the session.
        session: SessionId,
        /// The client's time-out, ms.
        timeout_ms: i32,
    },
    /// 6 from the leader.
    Revalidated {
        /// Id of the session.
        session: SessionId,
        /// The answer.
        valid: bool,
    },
    /// 7: the oldest sync of this learner is through.
    Sync,
    /// 8: a committed transaction, to observers.
    Inform {
        /// Its zxid.
        zxid: Zxid,
        /// The transaction, encoded.
        txn: Bytes,
    },
    /// 9: the config of this transaction is in force from here on.
    CommitAndActivate {
        /// zxid of the reconfiguration.
        zxid: Zxid,
        /// Who leads from here on.
        leader: Sid,
    },
    /// 10: end of the history; from here a new epoch.
    NewLeader {
        /// The epoch, counter 0.
        zxid: Zxid,
        /// Text of the leader's config.
        config: Option<Bytes>,
    },
    /// 11.
    FollowerInfo(LearnerInfo),
    /// 12: serve.
    UpToDate,
    /// 13: what follows continues the learner's history; the zxid is information only.
    Diff(Zxid),
    /// 14: cut the log behind this zxid.
    Trunc(Zxid),
    /// 15: a snapshot stream follows.
    Snap(Zxid),
    /// 16.
    ObserverInfo(LearnerInfo),
    /// 17: the epoch to come.
    LeaderInfo(Epoch),
    /// 18: the learner's last zxid and current epoch; `None` when it accepted that epoch before.
    AckEpoch {
        /// Last logged.
        last_zxid: Zxid,
        /// Epoch of the last leader that it acknowledged.
        current_epoch: Option<Epoch>,
    },
    /// 1101, ours: transferring the leadership.
    Transfer(Transfer),
    /// 1102, ours: whose data is right.
    Comparison(Comparison),
    /// 1103, ours: a sign of life; only said to servers that announced to understand it.
    Heartbeat(Heartbeat),
    /// 1104, ours: session leases and moves.
    Sessions(SessionPacket),
    /// 1105, ours, instead of LEADERINFO: another running server has the learner's id.
    DuplicateId,
    /// 1106, ours, instead of LEADERINFO: the learner's data is from a later epoch than that of a live quorum.
    ForeignHistory,
    /// 19: 9 for observers, with the transaction.
    InformAndActivate {
        /// zxid of the reconfiguration.
        zxid: Zxid,
        /// Who leads from here on.
        leader: Sid,
        /// The transaction, encoded.
        txn: Bytes,
    },
    /// Anything else, which both sides ignore outside of the handshake.
    Unknown {
        /// The number on the wire.
        kind: i32,
    },
}

/// Which side's packets are read: PING and REVALIDATE differ by direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum From {
    /// Read by a learner.
    Leader,
    /// Read by the leader.
    Learner,
}

fn epoch_of(raw: i32) -> Option<Epoch> {
    u32::try_from(raw).ok().map(Epoch)
}

fn epoch_to_wire(epoch: Option<Epoch>) -> i32 {
    epoch.map_or(-1, |e| e.0.cast_signed())
}

/// The zxid of a PING with which a leader confirms its leadership: the negated number of the round, from 1.
/// Every learner, Apache's too, copies it into its reply.
#[must_use]
pub fn probe_zxid(round: u64) -> Zxid {
    Zxid::from_u64(round.wrapping_neg())
}

/// The round of a [`probe_zxid`]; `None` for any other zxid.
#[must_use]
pub fn probe_round(zxid: Zxid) -> Option<u64> {
    (zxid.to_wire() < 0).then(|| zxid.as_u64().wrapping_neg())
}

impl Packet {
    /// Writes the packet.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode_into(&mut bytes);
        bytes.into()
    }

    /// Appends the same to `to`.
    pub fn encode_into(&self, to: &mut Vec<u8>) {
        let (kind, zxid, data, auth) = self.parts();
        to.reserve(20 + data.as_ref().map_or(0, Bytes::len));
        let mut w = Writer::behind(std::mem::take(to));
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
            Self::DuplicateId => simple(DUPLICATE_ID, Zxid::ZERO),
            Self::ForeignHistory => simple(FOREIGN_HISTORY, Zxid::ZERO),
            Self::InformAndActivate { zxid, leader, txn } => {
                let mut w = Writer::with_capacity(8 + txn.len());
                w.i64(leader.0);
                w.raw(txn);
                (19, zxid.to_wire(), Some(w.into_bytes()), None)
            }
            Self::Unknown { kind } => simple(*kind, Zxid::ZERO),
        }
    }

    /// Takes one packet off the front of `buf`; `None` when more bytes are needed.
    ///
    /// # Errors
    /// A length above `field_len_max`, or data that does not fit the type: the link must close.
    pub fn take(
        buf: &mut BytesMut,
        side: From,
        field_len_max: usize,
    ) -> Result<Option<Self>, DecodeError> {
        let Some(len) = packet_len(buf, field_len_max)? else {
            return Ok(None);
        };
        let mut r = Reader::new(buf.split_to(len).freeze(), field_len_max);
        let kind = r.i32()?;
        let zxid = Zxid::from_wire(r.i64()?);
        // A slice would keep the whole read buffer for as long as its transaction is kept.
        let data = r.buffer()?.map(|data| Bytes::copy_from_slice(&data));
        let auth = r.vector(Id::decode)?;
        Self::from_parts(side, kind, zxid, data, auth).map(Some)
    }

    #[expect(clippy::too_many_lines, reason = "one arm per packet")]
    fn from_parts(
        side: From,
        kind: i32,
        zxid: Zxid,
        data: Option<Bytes>,
        auth: Option<Vec<Id>>,
    ) -> Result<Self, DecodeError> {
        let required = || data.clone().ok_or(DecodeError::Null("packet data"));
        let reader = || required().map(Reader::unlimited);
        Ok(match (kind, side) {
            (1, _) => Self::Request(ForwardedRequest::decode(reader()?, auth)?),
            (2, _) => Self::Proposal {
                zxid,
                txn: required()?,
            },
            (3, _) => Self::Ack(zxid),
            (4, _) => Self::Commit(zxid),
            (5, From::Leader) => Self::Ping { zxid },
            (5, From::Learner) => Self::PingReply {
                zxid,
                touched: decode_touched(data)?,
            },
            (6, From::Learner) => {
                let mut r = reader()?;
                Self::Revalidate {
                    session: SessionId(r.i64()?),
                    timeout_ms: r.i32()?,
                }
            }
            (6, From::Leader) => {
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
            (9, From::Leader) => Self::CommitAndActivate {
                zxid,
                leader: Sid(reader()?.i64()?),
            },
            (10, _) => Self::NewLeader { zxid, config: data },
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
                current_epoch: epoch_of(reader()?.i32()?),
            },
            (TRANSFER, _) => match Transfer::decode(zxid, reader()?)? {
                Some(step) => Self::Transfer(step),
                None => Self::Unknown { kind },
            },
            (COMPARISON, _) => match Comparison::decode(zxid, reader()?)? {
                Some(step) => Self::Comparison(step),
                None => Self::Unknown { kind },
            },
            (HEARTBEAT, _) => Self::Heartbeat(Heartbeat::decode(reader()?)?),
            (SESSIONS, _) => {
                SessionPacket::decode(reader()?)?.map_or(Self::Unknown { kind }, Self::Sessions)
            }
            (DUPLICATE_ID, From::Leader) => Self::DuplicateId,
            (FOREIGN_HISTORY, From::Leader) => Self::ForeignHistory,
            (19, From::Leader) => {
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

/// Length of the packet at the front of `buf`, once all of it is there.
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
    // Each identity takes at least its two length words, so this many fit into the limit at most.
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
mod tests {
    use super::*;
    use crate::ids::Xid;

    fn round_trip(packet: Packet, side: From) {
        let raw = packet.encode();
        let mut buf = BytesMut::new();
        for (i, byte) in raw.iter().enumerate() {
            assert_eq!(
                Packet::take(&mut buf, side, 4096),
                Ok(None),
                "{packet:?} at {i}"
            );
            buf.extend_from_slice(&[*byte]);
        }
        assert_eq!(Packet::take(&mut buf, side, 4096), Ok(Some(packet)));
        assert!(buf.is_empty());
    }

    #[test]
    fn packets_survive_a_round_trip_byte_by_byte() {
        let z = Zxid::new(Epoch(1), 2);
        let info = LearnerInfo {
            accepted_epoch: Epoch(3),
            sid: Sid(1),
            config_version: 0x1_0000_0000,
            supports_transfer: false,
            heartbeats: false,
            instance: None,
        };
        let request = ForwardedRequest {
            session: SessionId(5),
            xid: Xid(1),
            op: 1,
            body: Bytes::from_static(b"body"),
            auth: vec![Id::new("ip", "127.0.0.1")],
        };
        let txn = Bytes::from_static(b"txn");
        for packet in [
            Packet::Request(request),
            Packet::Proposal {
                zxid: z,
                txn: txn.clone(),
            },
            Packet::Ack(z),
            Packet::Commit(z),
            Packet::PingReply {
                zxid: z,
                touched: vec![(SessionId(1), 2)],
            },
            Packet::PingReply {
                zxid: z,
                touched: vec![],
            },
            Packet::Revalidate {
                session: SessionId(1),
                timeout_ms: 4,
            },
            Packet::FollowerInfo(info.clone()),
            Packet::ObserverInfo(info),
            Packet::AckEpoch {
                last_zxid: z,
                current_epoch: Some(Epoch(0)),
            },
            Packet::AckEpoch {
                last_zxid: z,
                current_epoch: None,
            },
        ] {
            round_trip(packet, From::Learner);
        }
        for packet in [
            Packet::Ping { zxid: z },
            Packet::Revalidated {
                session: SessionId(1),
                valid: true,
            },
            Packet::Sync,
            Packet::Inform { zxid: z, txn },
            Packet::NewLeader {
                zxid: z,
                config: None,
            },
            Packet::UpToDate,
            Packet::Diff(z),
            Packet::Trunc(z),
            Packet::Snap(z),
            Packet::LeaderInfo(Epoch(1)),
        ] {
            round_trip(packet, From::Leader);
        }
    }

    #[test]
    fn what_only_our_servers_read_stands_behind_what_apache_reads() {
        let info = |supports_transfer, heartbeats| LearnerInfo {
            accepted_epoch: Epoch(3),
            sid: Sid(1),
            config_version: 7,
            supports_transfer,
            heartbeats,
            instance: None,
        };
        let [short, long] = [false, true].map(|ours| info(ours, ours).encode());
        assert_eq!((short.len(), long.len()), (20, 28));
        assert!(long.starts_with(&short));
        for (supports_transfer, heartbeats) in [(true, true), (true, false), (false, true)] {
            let info = info(supports_transfer, heartbeats);
            round_trip(Packet::FollowerInfo(info.clone()), From::Learner);
            round_trip(Packet::ObserverInfo(info), From::Learner);
        }
        let beat = Heartbeat {
            stamp: 7,
            interval_ms: 200,
            timeout_ms: 2000,
        };
        round_trip(Packet::Heartbeat(beat), From::Learner);
        round_trip(Packet::Heartbeat(beat), From::Leader);
    }

    #[test]
    fn an_instance_follows_the_capabilities_that_earlier_releases_read() {
        let earlier = LearnerInfo {
            accepted_epoch: Epoch(3),
            sid: Sid(1),
            config_version: 7,
            supports_transfer: true,
            heartbeats: true,
            instance: None,
        };
        for current_epoch in [None, Some(Epoch(2))] {
            let instance = Some(Instance {
                id: u64::MAX,
                current_epoch,
            });
            let info = LearnerInfo {
                instance,
                ..earlier.clone()
            };
            assert!(info.encode().starts_with(&earlier.encode()));
            assert_eq!(info.encode().len(), 40);
            round_trip(Packet::FollowerInfo(info), From::Learner);
        }
    }

    #[test]
    fn session_packets_and_rejections_survive_a_round_trip() {
        let (epoch, counter) = (Epoch(2), 1 << 40);
        let end = |complete_since| SessionPacket::MovesEnd { complete_since };
        for packet in [
            SessionPacket::ReportMoves,
            SessionPacket::Moves(vec![(SessionId(-5), MoveId { epoch, counter }); 2]),
            end(None),
            end(Some(epoch)),
            SessionPacket::EpochSealed,
            SessionPacket::Renew(vec![(SessionId(1), 4000)]),
            SessionPacket::Renewed { all_alive: true },
        ] {
            round_trip(Packet::Sessions(packet), From::Leader);
        }
        round_trip(Packet::DuplicateId, From::Leader);
        round_trip(Packet::ForeignHistory, From::Leader);
    }

    #[test]
    fn no_transaction_has_the_zxid_of_a_probe() {
        assert_eq!(probe_round(probe_zxid(1)), Some(1));
        assert_eq!(probe_round(probe_zxid(1 << 40)), Some(1 << 40));
        assert_eq!(probe_round(Zxid::ZERO), None);
        assert_eq!(probe_round(Zxid::from_wire(i64::MAX)), None);
    }

    #[test]
    fn a_ping_is_answered_with_data_even_if_there_is_none() {
        let zxid = Zxid::from_u64(7);
        let raw = Packet::PingReply {
            zxid,
            touched: vec![],
        }
        .encode();
        assert_eq!(raw.get(12..16), Some(&[0; 4][..]));
        let raw = Packet::Ping { zxid }.encode();
        assert_eq!(raw.get(12..16), Some(&[0xff; 4][..]));
    }

    #[test]
    fn hostile_lengths_are_refused_before_the_bytes_arrive() {
        for len in [-2, 4097, i32::MAX] {
            let mut w = Writer::new();
            w.i32(2);
            w.i64(1);
            w.i32(len);
            let mut buf = BytesMut::from(w.into_bytes().as_ref());
            assert!(Packet::take(&mut buf, From::Leader, 4096).is_err(), "{len}");
        }
        let mut w = Writer::new();
        w.i32(2);
        w.i64(1);
        w.i32(-1);
        w.i32(i32::MAX);
        let mut buf = BytesMut::from(w.into_bytes().as_ref());
        assert!(Packet::take(&mut buf, From::Leader, 4096).is_err());
    }
}
