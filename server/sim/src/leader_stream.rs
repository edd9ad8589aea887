//! Decodes the byte stream that a learner receives from its leader: packets and, after SNAP, a snapshot body and a
//! signature.
//!
//! Bytes arrive in chunks of any size and pass through the production parsers.

use bytes::{Buf, BytesMut};
use zk_core::{Database, RecoveryBuilder};
use zk_wire::Zxid;
use zk_wire::quorum::{Packet, PacketSource};
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{BodyParser, Progress, SNAP_SIGNATURE};

/// Maximum length in bytes of a field in a quorum packet, snapshot or client frame.
pub(crate) const FIELD_LEN_MAX: usize = 1 << 20;

#[derive(Debug)]
enum Stage {
    Packets,
    Snapshot {
        zxid: Zxid,
        parser: BodyParser,
        builder: Box<RecoveryBuilder>,
    },
    Signature {
        zxid: Zxid,
        database: Box<Database>,
    },
}

/// An incremental decoder for the byte stream from a leader.
#[derive(Debug)]
pub(crate) struct LeaderStreamDecoder {
    buf: BytesMut,
    stage: Stage,
}

/// A complete packet or snapshot received from the leader.
#[derive(Debug)]
pub(crate) enum LeaderMessage {
    Packet(Packet),
    Snapshot { zxid: Zxid, database: Box<Database> },
}

/// Returns the length-prefixed signature string that follows a snapshot in the stream.
pub(crate) fn signature() -> Vec<u8> {
    let mut w = zk_wire::jute::Writer::new();
    w.string(SNAP_SIGNATURE);
    w.into_bytes().to_vec()
}

impl LeaderStreamDecoder {
    pub(crate) fn new() -> Self {
        Self {
            buf: BytesMut::new(),
            stage: Stage::Packets,
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.buf.extend_from_slice(bytes);
    }

    /// Whether a part of a packet or snapshot has arrived.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.buf.is_empty() || !matches!(self.stage, Stage::Packets)
    }

    /// Decodes the next packet or snapshot. Returns `None` if more bytes are needed.
    pub(crate) fn next(&mut self) -> Result<Option<LeaderMessage>, String> {
        loop {
            match std::mem::replace(&mut self.stage, Stage::Packets) {
                Stage::Packets => {
                    let packet = Packet::take(&mut self.buf, PacketSource::Leader, FIELD_LEN_MAX)
                        .map_err(|e| e.to_string())?;
                    let Some(packet) = packet else {
                        return Ok(None);
                    };
                    let Packet::Snap(zxid) = packet else {
                        return Ok(Some(LeaderMessage::Packet(packet)));
                    };
                    let mut builder = Box::new(RecoveryBuilder::new());
                    builder.begin(zxid);
                    self.stage = Stage::Snapshot {
                        zxid,
                        parser: BodyParser::new(FIELD_LEN_MAX),
                        builder,
                    };
                }
                Stage::Snapshot {
                    zxid,
                    mut parser,
                    mut builder,
                } => match parser.next(&mut self.buf).map_err(|e| e.to_string())? {
                    Progress::End => {
                        let database = builder.into_database()?;
                        self.stage = Stage::Signature { zxid, database };
                    }
                    progress @ (Progress::NeedMore | Progress::Item(_)) => {
                        let more = matches!(progress, Progress::NeedMore);
                        if let Progress::Item(item) = progress {
                            builder.item(item)?;
                        }
                        self.stage = Stage::Snapshot {
                            zxid,
                            parser,
                            builder,
                        };
                        if more {
                            return Ok(None);
                        }
                    }
                },
                Stage::Signature { zxid, database } => {
                    let expected = signature();
                    if self.buf.len() < expected.len() {
                        self.stage = Stage::Signature { zxid, database };
                        return Ok(None);
                    }
                    if !self.buf.starts_with(&expected) {
                        return Err("the snapshot stream has no signature".into());
                    }
                    self.buf.advance(expected.len());
                    return Ok(Some(LeaderMessage::Snapshot { zxid, database }));
                }
            }
        }
    }
}
