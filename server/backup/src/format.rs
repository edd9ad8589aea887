//! The records and object names of backup format 2.

use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zk_storage::inspect::zxid_in_name;
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::keys::SUFFIX;

/// The folder of the data, which a server can start from.
pub(crate) const FILES: &str = "version-2";
/// The folder of data whose name in [`FILES`] is taken.
pub(crate) const EXTRA: &str = "extra";
pub(crate) const MANIFESTS: &str = "manifest";
pub(crate) const JOURNAL: &str = "journal";

/// The format that this version writes. It reads no later one.
pub(crate) const FORMAT: u32 = 2;

/// Records in one index. The journal also expires in such blocks.
pub(crate) const BLOCK: u64 = 256;

/// Serializes a zxid in hexadecimal.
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

/// An object with a snapshot or a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Piece {
    /// Its path below the backup's folder.
    pub path: String,
    /// Bytes as stored.
    pub size: u64,
    /// Bytes without encryption.
    pub plain_size: u64,
    /// Checksum of the stored bytes; `None` for an object that no record describes.
    pub sha256: Option<String>,
    /// The zxid in its name.
    #[serde(with = "hex")]
    pub first_zxid: Zxid,
    /// The last transaction in it. For a snapshot this is `first_zxid`, unless format 1 took a fuzzy one from Apache.
    #[serde(with = "hex")]
    pub last_zxid: Zxid,
}

impl Piece {
    /// Its file name in a server's directory, with `.age` if it is encrypted.
    #[must_use]
    pub fn name(&self) -> &str {
        file_name(&self.path)
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.path.ends_with(SUFFIX)
    }

    pub(crate) fn is_displaced(&self) -> bool {
        self.path.starts_with(EXTRA)
    }

    pub(crate) fn is_well_formed(&self) -> bool {
        zxid_of(&self.path) == Some(self.first_zxid) && self.first_zxid <= self.last_zxid
    }
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit(['/', '_']).next().unwrap_or(path)
}

/// The zxid in the path of a snapshot or log.
pub(crate) fn zxid_of(path: &str) -> Option<Zxid> {
    let name = file_name(path);
    zxid_in_name(name.strip_suffix(SUFFIX).unwrap_or(name))
}

/// How a snapshot relates to the data before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Start {
    /// The logs before it lead to it.
    Continued,
    /// It is the first, or transactions before it are missing.
    Gap,
    /// It is the first of an ensemble that was restored.
    Fork,
}

/// A sequence of transactions that no restore interrupts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// Random. Empty in format 1.
    pub id: String,
    /// The history that this one has replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Its first state, if it has a parent.
    #[serde(with = "hex")]
    pub forked_at: Zxid,
}

/// The creation of a node. Only servers with a common history have the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) czxid: i64,
    /// Milliseconds since 1970.
    pub(crate) ctime: i64,
}

/// The description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The object.
    pub piece: Piece,
    /// When the agent made it.
    pub uploaded: Timestamp,
    /// Its relation to the data before it.
    pub start: Start,
    /// The history that it belongs to.
    pub history: History,
    /// The public keys for it and the logs after it. Empty without encryption, and in format 1.
    pub recipients: Vec<String>,
    /// The digest of its tree; `None` in format 1.
    pub(crate) digest: Option<u64>,
    /// A sample of its nodes.
    pub(crate) marks: Vec<Mark>,
    /// The number of its record; `None` in format 1.
    #[serde(skip)]
    pub(crate) record: Option<u64>,
    /// When it was last read back.
    #[serde(skip)]
    pub proven: Option<Timestamp>,
}

/// The description of a log object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    /// The object.
    pub piece: Piece,
    /// The state that its first transaction follows.
    #[serde(with = "hex")]
    pub(crate) after: Zxid,
    /// The lowest time of its transactions. These come from the leader's clock, which can go back.
    pub(crate) earliest: Timestamp,
    /// The highest time of its transactions.
    pub(crate) latest: Timestamp,
    /// The time of its last transaction.
    pub time: Timestamp,
    /// When the agent saw it committed, by the agent's clock; `None` in format 1.
    pub(crate) observed: Option<Timestamp>,
    /// The digest in its last transaction, if that has one.
    pub(crate) digest: Option<u64>,
    /// The first persistent node that it creates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mark: Option<Mark>,
    /// The number of its record; 0 in format 1.
    #[serde(skip)]
    pub(crate) record: u64,
}

/// The result of reading a snapshot and its logs back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proof {
    /// The snapshot that the replay began with.
    #[serde(with = "hex")]
    pub(crate) snapshot: Zxid,
    /// The last transaction that was replayed.
    #[serde(with = "hex")]
    pub zxid: Zxid,
    /// When the replay began.
    pub at: Timestamp,
}

/// Where an agent runs. An agent that restarts in the same place need not wait for its predecessor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The name of the machine or pod.
    pub host: String,
    /// The data directory.
    pub directory: String,
    /// `quorate.ensembleId` of the server. Pods of two ensembles can have the same name and directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<String>,
}

impl Place {
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let ensembles = self.ensemble.as_ref().zip(other.ensemble.as_ref());
        (&self.host, &self.directory) == (&other.host, &other.directory)
            && ensembles.is_none_or(|(a, b)| a == b)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} on {}", self.directory, self.host)
    }
}

/// The agent that wrote a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Writer {
    pub(crate) place: Place,
    /// Random for each process.
    pub(crate) process: String,
    /// The time between its passes.
    pub(crate) every_ms: u64,
    /// Whether this is its last record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ended: bool,
}

/// Where the backup begins. Anything older has expired, whether or not the store has allowed its deletion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Retained {
    /// The oldest snapshot.
    #[serde(with = "hex")]
    pub(crate) zxid: Zxid,
    /// The oldest record.
    pub(crate) record: u64,
}

/// The news in a record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<Snapshot>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<Log>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) checkpoint: Option<Checkpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proof: Option<Proof>,
}

/// At `time` by the agent's clock, the server had committed nothing after `zxid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) time: Timestamp,
    #[serde(with = "hex")]
    pub(crate) zxid: Zxid,
    /// The number of its record; 0 in format 1.
    #[serde(skip)]
    pub(crate) record: u64,
}

/// A record of the journal. It is stored as two lines of JSON: its content, and the checksum of that line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) format: u32,
    pub(crate) number: u64,
    pub(crate) writer: Writer,
    pub(crate) retained: Retained,
    pub(crate) entry: Entry,
}

impl Record {
    pub(crate) fn encode(&self) -> Result<Bytes, BackupError> {
        let failed = |e| BackupError::damaged(&record_path(self.number), e);
        let line = serde_json::to_string(self).map_err(failed)?;
        Ok(format!("{line}\n{}\n", checksum_line(line.as_bytes())).into())
    }

    /// The intact records of an object, each with its bytes.
    ///
    /// # Errors
    /// A record of a later format.
    pub(crate) fn decode_all(path: &str, raw: &Bytes) -> Result<Vec<(Self, Bytes)>, BackupError> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        let lines: Vec<&[u8]> = raw.split(|byte| *byte == b'\n').collect();
        let mut records = Vec::new();
        for (line, sum) in lines.iter().zip(lines.iter().skip(1)) {
            if !sum.starts_with(b"{\"sha256\"") || *sum != checksum_line(line).as_bytes() {
                continue;
            }
            let record = serde_json::from_slice::<Self>(line).ok();
            if let Some(record) = record.filter(|r| r.format == FORMAT && r.is_well_formed()) {
                records.push((record, [line, &b"\n"[..], sum, &b"\n"[..]].concat().into()));
            } else if let Ok(Version { format }) = serde_json::from_slice(line)
                && format > FORMAT
            {
                let name = path.to_owned();
                return Err(BackupError::LaterFormat { name, format });
            }
        }
        Ok(records)
    }

    fn is_well_formed(&self) -> bool {
        let Entry { snapshot, log, .. } = &self.entry;
        self.number < u64::MAX - BLOCK
            && snapshot.as_ref().is_none_or(|s| s.piece.is_well_formed())
            && log.as_ref().is_none_or(|log| log.piece.is_well_formed())
    }
}

fn checksum_line(line: &[u8]) -> String {
    format!("{{\"sha256\":\"{}\"}}", sha256(line))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    to_hex(&Sha256::digest(bytes))
}

pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

pub(crate) fn record_path(number: u64) -> String {
    format!("{JOURNAL}/{number:016x}.json")
}

/// The index of the block that begins with this record.
pub(crate) fn index_path(number: u64) -> String {
    format!("{JOURNAL}/{number:016x}.index")
}

/// A reader of format 1 takes this name for one of its manifests. So it refuses the backup, and restores no stale state.
pub(crate) fn manifest_path(number: u64) -> String {
    format!("{MANIFESTS}/{number:016x}.json")
}

/// The number in one of these three paths. A manifest of format 1 has none: its name is a zxid without leading zeros.
pub(crate) fn number_of(path: &str) -> Option<u64> {
    let (digits, _) = file_name(path).split_once('.')?;
    let is_padded = digits.len() == 16 && digits.starts_with('0');
    u64::from_str_radix(digits, 16).ok().filter(|_| is_padded)
}

/// A transaction's time. One outside of the calendar becomes the nearest one inside.
pub(crate) fn timestamp(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(match ms {
        ..0 => Timestamp::MIN,
        _ => Timestamp::MAX,
    })
}
