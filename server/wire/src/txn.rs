//! Encoding of transactions as they are proposed and logged.
//!
//! The layout is a `TxnHeader` (32 bytes), the body for its type, and an optional `TxnDigest` (12 bytes). PROPOSAL and
//! INFORM packets and the transaction log all use the same bytes (`SerializeUtils`, `zookeeper.jute` module `txn`).

use bytes::Bytes;

use crate::data::Acl;
use crate::error::DecodeError;
use crate::ids::{SessionId, Xid, Zxid};
use crate::jute::{Reader, Writer};

/// Transaction type numbers in a `TxnHeader`. For writes, they equal the request opcodes.
pub mod kind {
    /// Records a request that failed but still consumed a zxid.
    pub const ERROR: i32 = -1;
    /// Creates a session.
    pub const CREATE_SESSION: i32 = -10;
    /// Closes a session and deletes its ephemeral znodes.
    pub const CLOSE_SESSION: i32 = -11;
    /// Creates a persistent or ephemeral znode.
    pub const CREATE: i32 = 1;
    /// Deletes a znode.
    pub const DELETE: i32 = 2;
    /// Replaces the data of a znode.
    pub const SET_DATA: i32 = 5;
    /// Replaces the ACL of a znode.
    pub const SET_ACL: i32 = 7;
    /// Checks the version of a znode; valid only inside a multi.
    pub const CHECK: i32 = 13;
    /// Applies several operations atomically.
    pub const MULTI: i32 = 14;
    /// Creates a persistent or ephemeral znode, with the `Stat` in the client's reply.
    pub const CREATE2: i32 = 15;
    /// Changes the ensemble membership.
    pub const RECONFIG: i32 = 16;
    /// Creates a container znode.
    pub const CREATE_CONTAINER: i32 = 19;
    /// Deletes a container or TTL znode that the server has found to be expired.
    pub const DELETE_CONTAINER: i32 = 20;
    /// Creates a znode with a time to live.
    pub const CREATE_TTL: i32 = 21;
}

/// Version in the `TxnDigest` records of ZooKeeper 3.6 and later.
pub const DIGEST_VERSION: i32 = 2;

/// Apache's `TxnHeader` without the type field, which is derived from the [`TxnBody`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnHeader {
    /// The session that issued the request, or [`SessionId::NONE`] for a server-initiated transaction.
    pub session: SessionId,
    /// The client's id of the request that caused this transaction.
    pub xid: Xid,
    /// The zxid that the leader assigned to this transaction.
    pub zxid: Zxid,
    /// Timestamp in Unix ms, from the leader's wall clock.
    pub time_ms: i64,
}

impl TxnHeader {
    /// Reads the timestamp (Unix ms) of an encoded transaction without decoding the rest; `None` if `raw` is too short.
    #[must_use]
    pub fn time_of(raw: &[u8]) -> Option<i64> {
        raw.get(20..28)?
            .first_chunk()
            .copied()
            .map(i64::from_be_bytes)
    }

    /// Whether the encoded transaction is a closeSession.
    #[must_use]
    pub fn ends_session(raw: &[u8]) -> bool {
        raw.get(28..32) == Some(&kind::CLOSE_SESSION.to_be_bytes())
    }
}

/// The kind of znode that a create transaction makes. Determines the transaction type and the record layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateKind {
    /// A persistent znode (transaction type 1 or 15).
    Persistent,
    /// An ephemeral znode, owned by the creating session (transaction type 1 or 15).
    Ephemeral,
    /// A container znode, deleted after its last child is deleted (transaction type 19).
    Container,
    /// A znode with a time to live in ms (transaction type 21).
    Ttl(i64),
}

/// The body of a create, create2, createContainer or createTTL transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTxn {
    /// Path of the new znode, including any sequence number.
    pub path: String,
    /// Initial data of the znode; `None` is null on the wire.
    pub data: Option<Bytes>,
    /// The ACL with `auth` entries expanded to identities; `None` means open to everyone.
    pub acl: Option<Vec<Acl>>,
    /// Whether the znode is persistent, ephemeral, a container or has a TTL.
    pub kind: CreateKind,
    /// The parent's persisted `cversion` after this create. -1 in old records means the previous value plus one.
    pub parent_cversion: i32,
    /// Whether the transaction type is create2 (15), which differs from create only in the client's reply.
    pub create2: bool,
}

/// The type-specific body of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnBody {
    /// Creates the session that the transaction header names.
    CreateSession {
        /// Negotiated session timeout in ms.
        timeout_ms: i32,
    },
    /// Closes the session that the transaction header names.
    CloseSession {
        /// Paths of the session's ephemeral znodes; `None` if the server that wrote the record does not list them.
        paths: Option<Vec<String>>,
    },
    /// Records a request that failed but still consumed a zxid.
    Error {
        /// The error code returned to the client.
        code: i32,
    },
    /// Creates a znode of any kind.
    Create(CreateTxn),
    /// Deletes a znode (delete or deleteContainer).
    Delete {
        /// Path of the znode to delete.
        path: String,
        /// Whether the transaction type is deleteContainer (20) rather than delete (2).
        container: bool,
    },
    /// Replaces the data of a znode (setData), or of the config znode (reconfig).
    SetData {
        /// Path of the znode to update.
        path: String,
        /// The new data; `None` is null on the wire.
        data: Option<Bytes>,
        /// The znode's data version after this transaction.
        version: i32,
        /// Whether the transaction type is reconfig (16) rather than setData (5).
        reconfig: bool,
    },
    /// Replaces the ACL of a znode.
    SetAcl {
        /// Path of the znode to update.
        path: String,
        /// The new ACL, with `auth` entries expanded to identities.
        acl: Option<Vec<Acl>>,
        /// The znode's ACL version (`aversion`) after this transaction.
        version: i32,
    },
    /// A successful version check; valid only inside a multi.
    Check {
        /// Path of the checked znode.
        path: String,
        /// The znode's current version plus one, as Apache writes it.
        version: i32,
    },
    /// Several operations that are applied atomically.
    Multi(Vec<TxnBody>),
}

impl TxnBody {
    /// Estimates the length of the paths and data that the body writes, to preallocate the encoding buffer.
    fn content_len(&self) -> usize {
        if let Self::Multi(ops) = self {
            return ops.iter().map(|op| 64 + op.content_len()).sum();
        }
        let (Self::Create(CreateTxn { path, data, .. }) | Self::SetData { path, data, .. }) = self
        else {
            return 0;
        };
        path.len() + data.as_ref().map_or(0, Bytes::len)
    }

    /// Returns the encoded length of the body in bytes. Not cheap: it encodes the body to measure it.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let mut w = Writer::with_capacity(128 + self.content_len());
        self.encode(&mut w);
        w.len()
    }

    /// Returns the transaction type number for the header.
    #[must_use]
    pub fn kind(&self) -> i32 {
        match self {
            Self::CreateSession { .. } => kind::CREATE_SESSION,
            Self::CloseSession { .. } => kind::CLOSE_SESSION,
            Self::Error { .. } => kind::ERROR,
            Self::Create(c) => match c.kind {
                CreateKind::Container => kind::CREATE_CONTAINER,
                CreateKind::Ttl(_) => kind::CREATE_TTL,
                CreateKind::Persistent | CreateKind::Ephemeral => {
                    if c.create2 {
                        kind::CREATE2
                    } else {
                        kind::CREATE
                    }
                }
            },
            Self::Delete {
                container: false, ..
            } => kind::DELETE,
            Self::Delete {
                container: true, ..
            } => kind::DELETE_CONTAINER,
            Self::SetData {
                reconfig: false, ..
            } => kind::SET_DATA,
            Self::SetData { reconfig: true, .. } => kind::RECONFIG,
            Self::SetAcl { .. } => kind::SET_ACL,
            Self::Check { .. } => kind::CHECK,
            Self::Multi(_) => kind::MULTI,
        }
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        match self {
            Self::CreateSession { timeout_ms } => w.i32(*timeout_ms),
            Self::CloseSession { paths } => {
                if let Some(paths) = paths {
                    w.strings(paths);
                }
            }
            Self::Error { code } => w.i32(*code),
            Self::Create(c) => encode_create(c, w),
            Self::Delete { path, .. } => w.string(path),
            Self::SetData {
                path,
                data,
                version,
                ..
            } => {
                w.string(path);
                w.buffer(data.as_deref());
                w.i32(*version);
            }
            Self::SetAcl { path, acl, version } => {
                w.string(path);
                encode_acl(acl.as_deref(), w);
                w.i32(*version);
            }
            Self::Check { path, version } => {
                w.string(path);
                w.i32(*version);
            }
            Self::Multi(ops) => {
                w.count(ops.len());
                for op in ops {
                    w.i32(op.kind());
                    w.nested(|w| op.encode(w));
                }
            }
        }
    }

    pub(crate) fn decode(kind_no: i32, r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match kind_no {
            kind::CREATE_SESSION => Self::CreateSession {
                timeout_ms: r.i32()?,
            },
            kind::CLOSE_SESSION => Self::CloseSession {
                paths: decode_close_paths(r)?,
            },
            kind::ERROR => Self::Error { code: r.i32()? },
            kind::CREATE | kind::CREATE2 | kind::CREATE_CONTAINER | kind::CREATE_TTL => {
                Self::Create(decode_create(kind_no, r)?)
            }
            kind::DELETE | kind::DELETE_CONTAINER => Self::Delete {
                path: r.string_required("path")?,
                container: kind_no == kind::DELETE_CONTAINER,
            },
            kind::SET_DATA | kind::RECONFIG => Self::SetData {
                path: r.string_required("path")?,
                data: r.buffer()?,
                version: r.i32()?,
                reconfig: kind_no == kind::RECONFIG,
            },
            kind::SET_ACL => Self::SetAcl {
                path: r.string_required("path")?,
                acl: r.vector(Acl::decode)?,
                version: r.i32()?,
            },
            kind::CHECK => Self::Check {
                path: r.string_required("path")?,
                version: r.i32()?,
            },
            kind::MULTI => Self::Multi(decode_multi(r)?),
            number => {
                return Err(DecodeError::UnknownType {
                    what: "transaction",
                    number: i64::from(number),
                });
            }
        })
    }
}

fn encode_acl(acl: Option<&[Acl]>, w: &mut Writer) {
    match acl {
        None => w.i32(-1),
        Some(acl) => Acl::encode_all(acl, w),
    }
}

fn encode_create(c: &CreateTxn, w: &mut Writer) {
    w.string(&c.path);
    w.buffer(c.data.as_deref());
    encode_acl(c.acl.as_deref(), w);
    match c.kind {
        CreateKind::Persistent => w.bool(false),
        CreateKind::Ephemeral => w.bool(true),
        CreateKind::Container | CreateKind::Ttl(_) => {}
    }
    w.i32(c.parent_cversion);
    if let CreateKind::Ttl(ms) = c.kind {
        w.i64(ms);
    }
}

fn decode_create(kind_no: i32, r: &mut Reader) -> Result<CreateTxn, DecodeError> {
    let path = r.string_required("path")?;
    let data = r.buffer()?;
    let acl = r.vector(Acl::decode)?;
    let plain = matches!(kind_no, kind::CREATE | kind::CREATE2);
    let ephemeral = plain && r.bool()?;
    // ZooKeeper before 3.4 did not write `parentCVersion`.
    let parent_cversion = if plain && r.remaining() == 0 {
        -1
    } else {
        r.i32()?
    };
    let kind = match kind_no {
        kind::CREATE_CONTAINER => CreateKind::Container,
        kind::CREATE_TTL => CreateKind::Ttl(r.i64()?),
        _ if ephemeral => CreateKind::Ephemeral,
        _ => CreateKind::Persistent,
    };
    let create2 = kind_no == kind::CREATE2;
    Ok(CreateTxn {
        path,
        data,
        acl,
        kind,
        parent_cversion,
        create2,
    })
}

/// Decodes the optional path list of a closeSession, which an optional digest may follow.
///
/// Exactly 12 remaining bytes that start with the digest version (2) are a digest, because a list of two paths would be
/// longer.
fn decode_close_paths(r: &mut Reader) -> Result<Option<Vec<String>>, DecodeError> {
    let digest_only = r.remaining() == 12 && r.clone().i32()? == DIGEST_VERSION;
    if r.remaining() == 0 || digest_only {
        return Ok(None);
    }
    r.vector(|r| r.string_required("path"))
}

fn decode_multi(r: &mut Reader) -> Result<Vec<TxnBody>, DecodeError> {
    let ops = r.vector(|r| {
        let kind_no = r.i32()?;
        let raw = r.buffer()?.ok_or(DecodeError::Null("operation"))?;
        if kind_no == kind::MULTI {
            return Err(DecodeError::Invalid("a multi inside a multi".into()));
        }
        TxnBody::decode(kind_no, &mut Reader::unlimited(raw))
    })?;
    Ok(ops.unwrap_or_default())
}

/// A decoded transaction: header, body and optional tree digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Txn {
    /// Session, xid, zxid and timestamp of the transaction.
    pub header: TxnHeader,
    /// The change that the transaction applies.
    pub body: TxnBody,
    /// Digest of the data tree after this transaction; `None` for error transactions and when digests are disabled.
    pub digest: Option<u64>,
}

impl Txn {
    /// Encoded length of a `TxnHeader` in bytes.
    pub const HEADER_LEN: usize = 32;

    /// Encodes the header, the body and the digest, if any.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut w = Writer::with_capacity(128 + self.body.content_len());
        w.i64(self.header.session.0);
        w.i32(self.header.xid.0);
        w.i64(self.header.zxid.to_wire());
        w.i64(self.header.time_ms);
        w.i32(self.body.kind());
        self.body.encode(&mut w);
        if let Some(digest) = self.digest {
            w.i32(DIGEST_VERSION);
            w.i64(digest.cast_signed());
        }
        w.into_bytes()
    }

    /// Decodes a transaction written by [`Txn::encode`] or by an Apache server. Bytes after the digest are ignored.
    ///
    /// # Errors
    /// Fails if the transaction is malformed, has an unknown type, or is a check outside of a multi.
    pub fn decode(raw: Bytes) -> Result<Self, DecodeError> {
        let mut r = Reader::unlimited(raw);
        let session = SessionId(r.i64()?);
        let xid = Xid(r.i32()?);
        let zxid = Zxid::from_wire(r.i64()?);
        let time_ms = r.i64()?;
        let kind_no = r.i32()?;
        if kind_no == kind::CHECK {
            return Err(DecodeError::Invalid("a check outside of a multi".into()));
        }
        let body = TxnBody::decode(kind_no, &mut r)?;
        let digest = if r.remaining() >= 12 {
            let version = r.i32()?;
            let value = r.i64()?.cast_unsigned();
            (version == DIGEST_VERSION).then_some(value)
        } else {
            None
        };
        Ok(Self {
            header: TxnHeader {
                session,
                xid,
                zxid,
                time_ms,
            },
            body,
            digest,
        })
    }

    /// Reads the zxid of an encoded transaction without decoding the rest.
    ///
    /// # Errors
    /// Fails if `raw` ends before the end of the zxid field.
    pub fn zxid_of(raw: &[u8]) -> Result<Zxid, DecodeError> {
        let field = raw.get(12..20).and_then(|f| f.first_chunk::<8>());
        let field = field.ok_or(DecodeError::UnexpectedEnd)?;
        Ok(Zxid::from_wire(i64::from_be_bytes(*field)))
    }
}

#[cfg(test)]
mod tests;
