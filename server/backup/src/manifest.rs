//! What a backup says about itself.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use zk_wire::Zxid;

use crate::error::BackupError;

/// Where manifests are.
pub(crate) const FOLDER: &str = "manifest";
/// Where the files are.
pub(crate) const FILES: &str = "version-2";
/// Nodes that tell an ensemble from others.
pub(crate) const MARKS: usize = 8;
/// What this version writes; it reads no later one.
pub(crate) const FORMAT: u32 = 1;

/// A zxid as people see it.
pub(crate) mod hex {
    use serde::{Deserialize, Deserializer, Serializer};
    use zk_wire::Zxid;

    pub(crate) fn serialize<S: Serializer>(zxid: &Zxid, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(zxid)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Zxid, D::Error> {
        let text = String::deserialize(from)?;
        let digits = text.strip_prefix("0x").unwrap_or(&text);
        let zxid = u64::from_str_radix(digits, 16).map_err(serde::de::Error::custom)?;
        Ok(Zxid::from_u64(zxid))
    }
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Piece {
    /// In `version-2`.
    pub name: String,
    /// Bytes, as they are stored.
    pub size: u64,
    /// Bytes without encryption.
    pub plain_size: u64,
    /// Of the stored bytes, hexadecimal.
    pub sha256: String,
    /// The first transaction; of a snapshot, the one that it is named after.
    #[serde(with = "hex")]
    pub first_zxid: Zxid,
    /// The last transaction. A snapshot of Apache's can have some later than its name.
    #[serde(with = "hex")]
    pub last_zxid: Zxid,
    /// The earliest time of a transaction: clocks can go back.
    pub earliest: Timestamp,
    /// The time of the last transaction; of a snapshot, when the server wrote it.
    pub time: Timestamp,
}

impl Piece {
    /// Its name in the store.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{FILES}/{}", self.name)
    }

    /// Its name without encryption.
    pub(crate) fn plain_name(&self) -> &str {
        self.name
            .strip_suffix(crate::keys::SUFFIX)
            .unwrap_or(&self.name)
    }
}

/// That a chain was read back and gave the state that the log says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proof {
    /// Up to here.
    #[serde(with = "hex")]
    pub zxid: Zxid,
    /// Time of it.
    pub at: Timestamp,
}

/// A node by its creation, which tells ensembles apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Mark {
    /// The transaction.
    pub(crate) czxid: i64,
    /// Its time, ms since 1970.
    pub(crate) ctime: i64,
}

/// A snapshot with the logs behind it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Chain {
    /// Version of this description.
    pub format: u32,
    /// `quorate.ensembleId`, where it is set.
    pub ensemble_id: Option<String>,
    /// When the snapshot was uploaded.
    pub began: Timestamp,
    /// Whether transactions between the chain before and this one are missing.
    pub after_gap: bool,
    /// With which it begins.
    pub snapshot: Piece,
    /// Oldest first, without a gap.
    pub logs: Vec<Piece>,
    /// When it was proven last.
    pub proven: Option<Proof>,
    /// Some of the oldest nodes.
    pub(crate) marks: Vec<Mark>,
}

impl Chain {
    /// The name of its description.
    pub(crate) fn path(&self) -> String {
        format!("{FOLDER}/{:x}.json", self.snapshot.first_zxid.as_u64())
    }

    /// The last transaction in it, and its time.
    #[must_use]
    pub fn end(&self) -> (Zxid, Timestamp) {
        let last = self.logs.last().unwrap_or(&self.snapshot);
        let zxid = self
            .logs
            .last()
            .map_or(self.snapshot.first_zxid, |log| log.last_zxid);
        (zxid, last.time)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, BackupError> {
        serde_json::to_vec(self).map_err(|e| BackupError::damaged(&self.path(), e))
    }

    pub(crate) fn decode(name: &str, raw: &[u8]) -> Result<Self, BackupError> {
        let chain: Self = serde_json::from_slice(raw).map_err(|e| BackupError::damaged(name, e))?;
        if chain.format != FORMAT {
            let why = format!(
                "it has the format {}, and this version of quorate reads {FORMAT} only",
                chain.format
            );
            return Err(BackupError::damaged(name, why));
        }
        let pieces = std::iter::once(&chain.snapshot).chain(&chain.logs);
        for piece in pieces {
            let named = zk_storage::inspect::zxid_in_name(piece.plain_name());
            if named != Some(piece.first_zxid) || piece.first_zxid > piece.last_zxid {
                let why = format!("{:?} is no file of a backup", piece.name);
                return Err(BackupError::damaged(name, why));
            }
        }
        if chain.path() != name {
            return Err(BackupError::damaged(name, "it describes another snapshot"));
        }
        Ok(chain)
    }
}
