//! Messages of the election port: the connection header (`QuorumCnxManager`) and vote notifications
//! (`FastLeaderElection`).

use std::net::IpAddr;

use bytes::{Buf, Bytes, BytesMut};

use crate::error::DecodeError;
use crate::ids::{EnsembleId, Epoch, Round, Sid, Zxid};
use crate::jute::{Reader, Writer};
use crate::timeline::LineageClaim;

/// Maximum length in bytes of a message on an election connection (Apache's `PACKETMAXSIZE`).
pub const MESSAGE_LEN_MAX: usize = 512 * 1024;

/// Maximum length in bytes of the address list in an [`InitialMessage`].
pub const ADDRESS_LEN_MAX: usize = 2048;

const VERSION_1: i64 = -65536;
const VERSION_2: i64 = -65535;
const NOTIFICATION_VERSION: i32 = 2;

/// The sender's state in an election notification (`QuorumPeer.ServerState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerState {
    /// The server has no leader and takes part in the election.
    Looking,
    /// The server is a voter that follows a leader.
    Following,
    /// The server is the leader.
    Leading,
    /// The server replicates from a leader without voting.
    Observing,
}

impl ServerState {
    fn from_wire(n: i32) -> Option<Self> {
        [
            Self::Looking,
            Self::Following,
            Self::Leading,
            Self::Observing,
        ]
        .get(usize::try_from(n).ok()?)
        .copied()
    }

    fn to_wire(self) -> i32 {
        match self {
            Self::Looking => 0,
            Self::Following => 1,
            Self::Leading => 2,
            Self::Observing => 3,
        }
    }
}

/// A vote as sent in a notification: the candidate, and the epoch and zxid by which candidates are ranked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WireVote {
    /// The proposed leader; `None` if the sender may not vote and proposes no candidate.
    pub leader: Option<Sid>,
    /// The candidate's last zxid; `None` if its database may be incomplete or there is no candidate.
    pub zxid: Option<Zxid>,
    /// The candidate's `currentEpoch`; `None` if it is unknown or there is no candidate.
    pub epoch: Option<Epoch>,
}

/// An election message with the sender's state and current vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notification {
    /// The sender's server state.
    pub state: ServerState,
    /// The sender's current vote.
    pub vote: WireVote,
    /// The sender's election round, or the round in which its current leader was elected.
    pub round: Round,
    /// The sender's committed config as text; `None` from servers older than ZooKeeper 3.5.
    pub config: Option<String>,
    /// The state of the sender's own history; `None` from Apache servers.
    pub sender: Option<SenderHistory>,
}

/// Marks the start of a [`SenderHistory`], which follows the fields that Apache reads.
const SENDER_MAGIC: i32 = 0x5152_5432;

/// Describes the history of a notification's sender, as opposed to that of its candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SenderHistory {
    /// The sender's lineage, if it is confirmed.
    pub lineage: Option<LineageClaim>,
    /// Whether the sender has data or once had some, so that empty servers must not found a new ensemble.
    pub exists: bool,
    /// The last zxid that the sender has, or could read from damaged files.
    pub last: Zxid,
    /// False if the sender may have lost acknowledged transactions, so that its vote does not vouch for a candidate.
    pub is_witness: bool,
    /// Whether the sender's last leader began its term without the recipient as a voter.
    pub is_recipient_new: bool,
}

impl Notification {
    /// Encodes the notification, without the frame's length prefix.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let config = self.config.as_deref().unwrap_or_default();
        let mut w = Writer::with_capacity(44 + config.len());
        w.i32(self.state.to_wire());
        w.i64(self.vote.leader.map_or(i64::MIN, |sid| sid.0));
        w.i64(match (self.vote.leader, self.vote.zxid) {
            (_, Some(zxid)) => zxid.to_wire(),
            (Some(_), None) => -1,
            (None, None) => i64::MIN,
        });
        w.i64(self.round.0);
        w.i64(match (self.vote.leader, self.vote.epoch) {
            (_, Some(epoch)) => i64::from(epoch.0),
            // A candidate that was chosen by leadership transfer has no epoch yet.
            (Some(_), None) => -1,
            (None, None) => i64::MIN,
        });
        w.i32(NOTIFICATION_VERSION);
        w.string(config);
        if let Some(sender) = self.sender {
            w.i32(SENDER_MAGIC);
            LineageClaim::encode(sender.lineage, &mut w);
            w.bool(sender.exists);
            w.i64(sender.last.to_wire());
            w.bool(sender.is_witness);
            w.bool(sender.is_recipient_new);
        }
        w.into_bytes()
    }

    /// Decodes a notification in any version of the format.
    ///
    /// # Errors
    /// Fails if the message is truncated or has an unknown server state. The caller should ignore such a message.
    pub fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let total = body.len();
        let mut r = Reader::unlimited(body);
        let state_no = r.i32()?;
        let leader = Some(r.i64()?).filter(|sid| *sid != i64::MIN).map(Sid);
        let zxid = Some(r.i64()?).filter(|z| *z >= 0).map(Zxid::from_wire);
        let round = Round(r.i64()?);
        let epoch = if total == 28 {
            zxid.map(Zxid::epoch)
        } else {
            u32::try_from(r.i64()?).ok().map(Epoch)
        };
        let version = if total > 40 { r.i32()? } else { 0 };
        let config = if version >= NOTIFICATION_VERSION {
            Some(r.string_required("config")?)
        } else {
            None
        };
        let sender = match r.remaining() >= 4 && r.i32()? == SENDER_MAGIC {
            true => Some(SenderHistory {
                lineage: LineageClaim::decode(&mut r)?,
                exists: r.bool()?,
                last: Zxid::from_wire(r.i64()?),
                is_witness: r.bool()?,
                is_recipient_new: r.bool()?,
            }),
            false => None,
        };
        let state = ServerState::from_wire(state_no).ok_or(DecodeError::UnknownType {
            what: "server state",
            number: i64::from(state_no),
        })?;
        Ok(Self {
            state,
            vote: WireVote {
                leader,
                zxid,
                epoch,
            },
            round,
            config,
            sender,
        })
    }
}

/// The body of a notification with an invalid server state, which Apache and Quorate skip without a warning.
pub const IGNORED_NOTIFICATION: [u8; 40] = [0xff; 40];

/// Marks the fields of a [`Greeting`].
const GREETING_MAGIC: i32 = 0x5152_5433;

/// The length of a greeting's filler. Other servers read it as a notification with an invalid state and no config.
const GREETING_FILLER_LEN: usize = 44;

/// The first message of a Quorate server on an election connection, which Apache skips without a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Greeting {
    /// The sender's ensemble id, if it has one.
    pub ensemble: Option<EnsembleId>,
    /// Distinguishes the sender's process from others with the same server id.
    pub process: u64,
    /// The sender's end of the connection, if its ports listen at that address.
    pub address: Option<IpAddr>,
}

impl Greeting {
    /// Encodes the greeting, without the frame's length prefix.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut w = Writer::with_capacity(128);
        w.raw(&[0xff; GREETING_FILLER_LEN]);
        w.i32(GREETING_MAGIC);
        EnsembleId::encode(self.ensemble, &mut w);
        w.i64(self.process.cast_signed());
        w.string(&self.address.map(|ip| ip.to_string()).unwrap_or_default());
        w.into_bytes()
    }

    /// Decodes a message. Returns `None` if it is no greeting.
    #[must_use]
    pub fn decode(body: &Bytes) -> Option<Self> {
        let fields = body.strip_prefix(&[0xff; GREETING_FILLER_LEN])?;
        let mut r = Reader::unlimited(body.slice_ref(fields));
        r.i32().ok().filter(|magic| *magic == GREETING_MAGIC)?;
        Some(Self {
            ensemble: EnsembleId::decode(&mut r).ok()?,
            process: r.i64().ok()?.cast_unsigned(),
            address: r.string_required("address").ok()?.parse().ok(),
        })
    }
}

/// The header that the connecting server sends first on an election connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialMessage {
    /// Id of the connecting server.
    pub sid: Sid,
    /// Election addresses (`host:port`) for connecting back to the sender; empty from very old servers.
    pub addresses: Vec<String>,
}

impl InitialMessage {
    /// Encodes the header, which the caller must send in a single write.
    ///
    /// Uses version 1, which ZooKeeper 3.5 and later understand, for one address and version 2 for several. Addresses
    /// that would exceed [`ADDRESS_LEN_MAX`] are omitted.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut text = String::new();
        for address in &self.addresses {
            if text.len() + address.len() < ADDRESS_LEN_MAX {
                text.push_str(if text.is_empty() { "" } else { "|" });
                text.push_str(address);
            }
        }
        let several = self.addresses.len() > 1;
        let mut w = Writer::with_capacity(20 + text.len());
        w.i64(if several { VERSION_2 } else { VERSION_1 });
        w.i64(self.sid.0);
        w.string(&text);
        w.into_bytes()
    }

    /// Decodes and removes the header from the front of `buf`. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// Fails if the version is unknown, or a length or address is invalid. The caller must close the connection.
    pub fn take(buf: &mut BytesMut) -> Result<Option<Self>, DecodeError> {
        let long_at = |at: usize| -> Option<i64> {
            buf.get(at..)?
                .first_chunk::<8>()
                .map(|raw| i64::from_be_bytes(*raw))
        };
        let Some(version) = long_at(0) else {
            return Ok(None);
        };
        if version >= 0 {
            buf.advance(8);
            return Ok(Some(Self {
                sid: Sid(version),
                addresses: Vec::new(),
            }));
        }
        if version != VERSION_1 && version != VERSION_2 {
            return Err(DecodeError::UnknownType {
                what: "election protocol",
                number: version,
            });
        }
        let Some(sid) = long_at(8) else {
            return Ok(None);
        };
        let Some(raw_len) = buf.get(16..).and_then(|b| b.first_chunk::<4>()) else {
            return Ok(None);
        };
        let announced = i32::from_be_bytes(*raw_len);
        let len = usize::try_from(announced)
            .ok()
            .filter(|n| (1..=ADDRESS_LEN_MAX).contains(n))
            .ok_or(DecodeError::UnreasonableLength(i64::from(announced)))?;
        if buf.len() < 20 + len {
            return Ok(None);
        }
        buf.advance(20);
        let raw = buf.split_to(len);
        let text = std::str::from_utf8(&raw)
            .map_err(|_| DecodeError::Invalid("an address that is not UTF-8".into()))?;
        let addresses = text
            .split('|')
            .map(parse_address)
            .collect::<Result<_, _>>()?;
        Ok(Some(Self {
            sid: Sid(sid),
            addresses,
        }))
    }
}

fn parse_address(text: &str) -> Result<String, DecodeError> {
    let port = text
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse::<u16>().ok());
    match port {
        Some(_) => Ok(text.to_owned()),
        None => Err(DecodeError::Invalid(format!(
            "the address {text:?} has no port"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greeting_round_trips_and_is_no_notification() {
        for (ensemble, address) in [(None, None), (Some(EnsembleId(7)), "fd00::1".parse().ok())] {
            let greeting = Greeting {
                ensemble,
                process: u64::MAX,
                address,
            };
            assert_eq!(Greeting::decode(&greeting.encode()), Some(greeting));
            assert!(Notification::decode(greeting.encode()).is_err());
        }
        let ignored = Bytes::from_static(&IGNORED_NOTIFICATION);
        assert_eq!(Greeting::decode(&ignored), None);
    }

    fn notification() -> Notification {
        Notification {
            sender: None,
            state: ServerState::Looking,
            vote: WireVote {
                leader: Some(Sid(2)),
                zxid: Some(Zxid::from_u64(5)),
                epoch: Some(Epoch(1)),
            },
            round: Round(3),
            config: Some("server.1=a:1:2:participant\nversion=0".into()),
        }
    }

    #[test]
    fn notifications_survive_a_round_trip() {
        let n = notification();
        assert_eq!(Notification::decode(n.encode()), Ok(n.clone()));
        let observer = Notification {
            vote: WireVote {
                leader: None,
                zxid: None,
                epoch: None,
            },
            ..n
        };
        assert_eq!(
            observer.encode().get(4..12),
            Some(&i64::MIN.to_be_bytes()[..])
        );
        assert_eq!(Notification::decode(observer.encode()), Ok(observer));
    }

    #[test]
    fn legacy_28_byte_notification_decodes_and_truncated_ones_are_rejected() {
        let raw = notification().encode();
        assert!(Notification::decode(raw.slice(..27)).is_err());
        let v33 = Notification::decode(raw.slice(..28)).unwrap();
        assert_eq!((v33.vote.epoch, v33.config), (Some(Epoch(0)), None));
        assert!(Notification::decode(raw.slice(..50)).is_err());
        let mut longer = BytesMut::from(raw.as_ref());
        longer.extend_from_slice(b"trailer");
        assert_eq!(Notification::decode(longer.freeze()), Ok(notification()));
    }

    #[test]
    fn initial_message_decodes_in_legacy_single_and_multi_address_forms() {
        let m = InitialMessage {
            sid: Sid(2),
            addresses: vec!["127.0.0.1:21112".into()],
        };
        let raw = m.encode();
        assert_eq!(
            raw.get(..8),
            Some(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0][..])
        );
        for cut in 0..raw.len() {
            assert_eq!(
                InitialMessage::take(&mut BytesMut::from(&raw[..cut])),
                Ok(None)
            );
        }
        assert_eq!(
            InitialMessage::take(&mut BytesMut::from(raw.as_ref())),
            Ok(Some(m))
        );
        let several = InitialMessage {
            sid: Sid(2),
            addresses: vec!["a:1".into(), "[::1]:2".into()],
        };
        // The bytes that Apache sends with `multiAddress.enabled`.
        let mut expected = vec![0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 1];
        expected.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 11]);
        expected.extend_from_slice(b"a:1|[::1]:2");
        assert_eq!(several.encode(), expected);
        let taken = InitialMessage::take(&mut BytesMut::from(several.encode().as_ref()));
        assert_eq!(taken, Ok(Some(several)));
        let long = vec![format!("{}:1", "h".repeat(900)); 4];
        let sid = Sid(2);
        let raw = InitialMessage {
            sid,
            addresses: long,
        }
        .encode();
        let taken = InitialMessage::take(&mut BytesMut::from(raw.as_ref())).unwrap();
        assert_eq!(taken.unwrap().addresses.len(), 2);
        let mut old = BytesMut::from(&7_i64.to_be_bytes()[..]);
        assert_eq!(InitialMessage::take(&mut old).unwrap().unwrap().sid, Sid(7));
        let mut bad = BytesMut::from(&(-65534_i64).to_be_bytes()[..]);
        assert!(InitialMessage::take(&mut bad).is_err());
    }
}
