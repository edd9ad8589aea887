//! Records shared by the client protocol, the data tree and the data files: `Stat`, `StatPersisted`, `ACL` and `Id`.

use crate::error::DecodeError;
use crate::jute::{Reader, Writer};

/// Permission bits of an ACL entry (`ZooDefs.Perms`).
pub mod perms {
    /// Permission to read a znode's data and list its children.
    pub const READ: i32 = 1;
    /// Permission to set a znode's data.
    pub const WRITE: i32 = 2;
    /// Permission to create children.
    pub const CREATE: i32 = 4;
    /// Permission to delete children.
    pub const DELETE: i32 = 8;
    /// Permission to set a znode's ACL.
    pub const ADMIN: i32 = 16;
    /// All five permissions.
    pub const ALL: i32 = 31;

    /// The letter of each permission in an ACL string, in display order (`cdrwa`).
    pub const LETTERS: [(char, i32); 5] = [
        ('c', CREATE),
        ('d', DELETE),
        ('r', READ),
        ('w', WRITE),
        ('a', ADMIN),
    ];

    /// Formats permission bits as letters, such as `cdrwa`.
    #[must_use]
    pub fn letters(bits: i32) -> String {
        let given = LETTERS.iter().filter(|(_, bit)| bits & bit != 0);
        given.map(|(letter, _)| letter).collect()
    }
}

/// An identity in an ACL or of a client: a scheme and a name. Null strings are legal on the wire and are preserved.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    /// Authentication scheme: `world`, `auth`, `digest`, `ip`, `x509`, `sasl` or `super`.
    pub scheme: Option<String>,
    /// The identity's name, in the syntax of its scheme.
    pub id: Option<String>,
}

impl Id {
    /// Creates an identity with a non-null scheme and name.
    #[must_use]
    pub fn new(scheme: &str, id: &str) -> Self {
        Self {
            scheme: Some(scheme.to_owned()),
            id: Some(id.to_owned()),
        }
    }

    /// Decodes an `Id` record.
    ///
    /// # Errors
    /// Fails if the input is truncated or a string length is invalid.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            scheme: r.string()?,
            id: r.string()?,
        })
    }

    /// Appends the encoded `Id` record to `w`.
    pub fn encode(&self, w: &mut Writer) {
        w.string_or_null(self.scheme.as_deref());
        w.string_or_null(self.id.as_deref());
    }
}

/// One ACL entry, which grants permissions to an identity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// Bit mask of [`perms`]. Unknown bits are preserved but have no effect.
    pub perms: i32,
    /// The identity that is granted the permissions.
    pub id: Id,
}

impl Acl {
    /// Creates an entry that grants `perms` to `world:anyone`.
    #[must_use]
    pub fn world(perms: i32) -> Self {
        Self {
            perms,
            id: Id::new("world", "anyone"),
        }
    }

    /// Decodes one ACL entry.
    ///
    /// # Errors
    /// Fails if the input is truncated or a string length is invalid.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            perms: r.i32()?,
            id: Id::decode(r)?,
        })
    }

    /// Appends the encoded ACL entry to `w`.
    pub fn encode(&self, w: &mut Writer) {
        w.i32(self.perms);
        self.id.encode(w);
    }

    /// Appends `acls` to `w` as a jute vector.
    pub fn encode_all(acls: &[Self], w: &mut Writer) {
        w.count(acls.len());
        for acl in acls {
            acl.encode(w);
        }
    }
}

/// Znode metadata as clients see it; 68 bytes on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stat {
    /// Zxid of the transaction that created the znode.
    pub czxid: i64,
    /// Zxid of the last change to the znode's data.
    pub mzxid: i64,
    /// Creation time in Unix ms, from the leader's clock.
    pub ctime: i64,
    /// Time of the last data change in Unix ms, from the leader's clock.
    pub mtime: i64,
    /// Number of changes to the znode's data.
    pub version: i32,
    /// Number of child creations plus child deletions.
    pub cversion: i32,
    /// Number of changes to the znode's ACL.
    pub aversion: i32,
    /// Id of the owning session if the znode is ephemeral, otherwise 0.
    pub ephemeral_owner: i64,
    /// Length of the znode's data in bytes.
    pub data_length: i32,
    /// Number of direct children of the znode.
    pub num_children: i32,
    /// Zxid of the last child creation or deletion.
    pub pzxid: i64,
}

impl Stat {
    /// Decodes a `Stat` record.
    ///
    /// # Errors
    /// Fails if fewer than 68 bytes remain.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: r.i64()?,
            mzxid: r.i64()?,
            ctime: r.i64()?,
            mtime: r.i64()?,
            version: r.i32()?,
            cversion: r.i32()?,
            aversion: r.i32()?,
            ephemeral_owner: r.i64()?,
            data_length: r.i32()?,
            num_children: r.i32()?,
            pzxid: r.i64()?,
        })
    }

    /// Appends the encoded `Stat` record to `w`.
    pub fn encode(&self, w: &mut Writer) {
        w.i64(self.czxid);
        w.i64(self.mzxid);
        w.i64(self.ctime);
        w.i64(self.mtime);
        w.i32(self.version);
        w.i32(self.cversion);
        w.i32(self.aversion);
        w.i64(self.ephemeral_owner);
        w.i32(self.data_length);
        w.i32(self.num_children);
        w.i64(self.pzxid);
    }
}

/// Znode metadata as stored in the data tree and in snapshots; 60 bytes encoded. The client-visible [`Stat`] is derived
/// from this record and the znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StatPersisted {
    /// Zxid of the transaction that created the znode.
    pub czxid: i64,
    /// Zxid of the last change to the znode's data.
    pub mzxid: i64,
    /// Creation time in Unix ms.
    pub ctime: i64,
    /// Time of the last data change in Unix ms.
    pub mtime: i64,
    /// Number of changes to the znode's data.
    pub version: i32,
    /// Number of child creations, excluding deletions. Sequential znodes take their number from this counter.
    pub cversion: i32,
    /// Number of changes to the znode's ACL.
    pub aversion: i32,
    /// Id of the owning session, or the special value that marks a container or TTL znode; otherwise 0.
    pub ephemeral_owner: i64,
    /// Zxid of the last child creation or deletion.
    pub pzxid: i64,
}

impl StatPersisted {
    /// Encoded length of a `StatPersisted` in bytes.
    pub const LEN: usize = 60;

    /// Decodes a `StatPersisted` record.
    ///
    /// # Errors
    /// Fails if fewer than 60 bytes remain.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: r.i64()?,
            mzxid: r.i64()?,
            ctime: r.i64()?,
            mtime: r.i64()?,
            version: r.i32()?,
            cversion: r.i32()?,
            aversion: r.i32()?,
            ephemeral_owner: r.i64()?,
            pzxid: r.i64()?,
        })
    }

    /// Appends the encoded `StatPersisted` record to `w`.
    pub fn encode(&self, w: &mut Writer) {
        w.i64(self.czxid);
        w.i64(self.mzxid);
        w.i64(self.ctime);
        w.i64(self.mtime);
        w.i32(self.version);
        w.i32(self.cversion);
        w.i32(self.aversion);
        w.i64(self.ephemeral_owner);
        w.i64(self.pzxid);
    }
}
