//! The JSON records and object paths of backup format 2. The crate documentation describes the layout.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use zk_storage::inspect::zxid_in_name;
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::keys::SUFFIX;

/// The folder for snapshots and logs. It has Apache's layout, so a server can start from a copy of it.
pub(crate) const DATA_FOLDER: &str = "version-2";
/// The fallback folder for snapshots and logs that cannot go into [`DATA_FOLDER`], usually because an unusable object
/// there already has the same name.
pub(crate) const EXTRA: &str = "extra";
pub(crate) const MANIFESTS: &str = "manifest";
pub(crate) const JOURNAL: &str = "journal";

/// The format version that this code writes, and the newest that it can read.
pub(crate) const FORMAT: u32 = 2;

/// The number of journal records in one index object. The journal also expires in blocks of this size.
pub(crate) const BLOCK_LEN: u64 = 256;

/// Serializes a zxid as a hexadecimal string.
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

/// The path, size, checksum and zxid range of a stored snapshot or log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataObject {
    /// The object's path, relative to the backup folder.
    pub path: String,
    /// The size of the stored object in bytes.
    pub size: u64,
    /// The size in bytes before encryption.
    pub plain_size: u64,
    /// The SHA-256 of the stored bytes in hex; `None` for an object that no journal record describes.
    pub sha256: Option<String>,
    /// The zxid in the object's name: the first transaction of a log, or the state of a snapshot.
    #[serde(with = "hex")]
    pub first_zxid: Zxid,
    /// The zxid of the last transaction in the object. For a snapshot this equals `first_zxid`, except for a fuzzy
    /// Apache snapshot in format 1.
    #[serde(with = "hex")]
    pub last_zxid: Zxid,
}

impl DataObject {
    /// Returns the file name that the object would have in a server's directory, plus `.age` if it is encrypted.
    #[must_use]
    pub fn name(&self) -> &str {
        file_name(&self.path)
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.path.ends_with(SUFFIX)
    }

    pub(crate) fn is_in_extra(&self) -> bool {
        self.path.starts_with(EXTRA)
    }

    pub(crate) fn is_well_formed(&self) -> bool {
        zxid_of(&self.path) == Some(self.first_zxid) && self.first_zxid <= self.last_zxid
    }
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit(['/', '_']).next().unwrap_or(path)
}

/// Parses the zxid from the path of a snapshot or log object.
pub(crate) fn zxid_of(path: &str) -> Option<Zxid> {
    let name = file_name(path);
    zxid_in_name(name.strip_suffix(SUFFIX).unwrap_or(name))
}

/// The relation of a snapshot to the backup's earlier data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Continuity {
    /// The earlier logs reach this snapshot without a gap.
    Continued,
    /// The snapshot is the first in the backup, or some transactions before it are missing.
    Gap,
    /// The snapshot is the first from a restored ensemble, and starts a new history.
    Fork,
}

/// A line of transactions that no restore interrupts. Each restored ensemble that continues the backup forks a new one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// The unique id of the history. Empty in format 1.
    pub id: String,
    /// The id of the history that this history replaced after a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The zxid of the first snapshot after the restore that started this line of transactions; zero if no restore did.
    #[serde(with = "hex")]
    pub forked_at: Zxid,
}

/// The `czxid` and `ctime` of a znode. Two servers have the same pair only if both applied the transaction that created
/// the znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct NodeFingerprint {
    pub(crate) czxid: i64,
    /// The znode's creation time in milliseconds since the Unix epoch.
    pub(crate) ctime: i64,
}

/// The journal's metadata for a snapshot object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The stored object that holds the snapshot.
    pub piece: DataObject,
    /// The time of the backup pass that uploaded the snapshot, by the agent's clock.
    pub uploaded: Timestamp,
    /// Whether the snapshot continues the earlier logs, follows a gap, or is the first from a restored ensemble.
    pub start: Continuity,
    /// The history (line of transactions between restores) that the snapshot belongs to.
    pub history: History,
    /// The age public keys for which the snapshot and the logs after it are encrypted. Empty without encryption, and in
    /// format 1.
    pub recipients: Vec<String>,
    /// The digest of the snapshot's tree; `None` in format 1.
    pub(crate) digest: Option<u64>,
    /// The `czxid` and `ctime` of a sample of the snapshot's znodes, used to recognize the same ensemble after a gap.
    pub(crate) marks: Vec<NodeFingerprint>,
    /// The number of the journal record that describes the snapshot; `None` in format 1.
    #[serde(skip)]
    pub(crate) record: Option<u64>,
    /// The time at which the snapshot was last verified by downloading and replaying it.
    #[serde(skip)]
    pub proven: Option<Timestamp>,
}

/// The journal's metadata for a log object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    /// The stored object that holds the transactions.
    pub piece: DataObject,
    /// The zxid that directly precedes the log's first transaction. This links the log to the previous log or snapshot.
    #[serde(with = "hex")]
    pub(crate) after: Zxid,
    /// The lowest transaction timestamp in the log. Not always the first, because the leader's clock can go back.
    pub(crate) earliest: Timestamp,
    /// The highest transaction timestamp in the log.
    pub(crate) latest: Timestamp,
    /// The timestamp of the log's last transaction.
    pub time: Timestamp,
    /// The time at which the agent saw the log's transactions committed, by the agent's clock; `None` in format 1.
    pub(crate) observed: Option<Timestamp>,
    /// The tree digest carried by the log's last transaction, if any.
    pub(crate) digest: Option<u64>,
    /// The `czxid` and `ctime` of the first persistent znode that the log creates, used to recognize the same ensemble
    /// after a gap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mark: Option<NodeFingerprint>,
    /// The number of the journal record that describes the log; 0 in format 1.
    #[serde(skip)]
    pub(crate) record: u64,
}

/// A successful verification in which a snapshot and its logs were downloaded and replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadBack {
    /// The zxid of the snapshot that the replay started from.
    #[serde(with = "hex")]
    pub(crate) snapshot: Zxid,
    /// The zxid of the last transaction that the read-back replayed.
    #[serde(with = "hex")]
    pub zxid: Zxid,
    /// The time at which the read-back started.
    pub at: Timestamp,
}

/// The host and data directory of an agent. An agent that restarts at the same location need not wait for its
/// predecessor to time out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentLocation {
    /// The host name of the machine or pod.
    pub host: String,
    /// The server's data directory.
    pub directory: String,
    /// The server's `quorate.ensembleId`. Needed because pods of two ensembles can have the same name and directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<String>,
}

impl AgentLocation {
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let ensembles = self.ensemble.as_ref().zip(other.ensemble.as_ref());
        (&self.host, &self.directory) == (&other.host, &other.directory)
            && ensembles.is_none_or(|(a, b)| a == b)
    }
}

impl std::fmt::Display for AgentLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} on {}", self.directory, self.host)
    }
}

/// The identity of the agent that wrote a journal record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Writer {
    pub(crate) place: AgentLocation,
    /// A random id that is unique to one run of the agent.
    pub(crate) process: String,
    /// The interval between the agent's uploads in milliseconds. Other agents derive from it how long to wait before
    /// they presume this agent dead.
    pub(crate) every_ms: u64,
    /// The retention period in milliseconds. Agents of earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keep_ms: Option<u64>,
    /// The lineage of the last history that the agent has accepted for the backup. Apache servers have none, and agents of
    /// earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lineage: Option<String>,
    /// Whether the agent wrote this record at shutdown, to release the backup folder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ended: bool,
}

/// The oldest snapshot and record that the backup retains. Anything older has expired, even if it could not be deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetentionHorizon {
    /// The zxid of the oldest retained snapshot.
    #[serde(with = "hex")]
    pub(crate) zxid: Zxid,
    /// The number of the oldest retained journal record.
    pub(crate) record: u64,
}

/// The payload of a journal record: the items that it adds to the catalog. All are optional.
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
    pub(crate) proof: Option<ReadBack>,
}

/// States that at `time`, by the agent's clock, the server had committed nothing after `zxid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) time: Timestamp,
    #[serde(with = "hex")]
    pub(crate) zxid: Zxid,
    /// The number of the journal record that contains the checkpoint; 0 in format 1.
    #[serde(skip)]
    pub(crate) record: u64,
}

/// A journal record. It is stored as two lines of JSON: the content, then the SHA-256 of the first line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) format: u32,
    pub(crate) number: u64,
    pub(crate) writer: Writer,
    pub(crate) retained: RetentionHorizon,
    pub(crate) entry: Entry,
}

impl Record {
    pub(crate) fn encode(&self) -> Result<Bytes, BackupError> {
        let failed = |e| BackupError::damaged(&record_path(self.number), e);
        let line = serde_json::to_string(self).map_err(failed)?;
        Ok(format!("{line}\n{}\n", checksum_line(line.as_bytes())).into())
    }

    /// Decodes all intact records in a record, index or manifest object, each with its raw bytes. Skips damaged
    /// records.
    ///
    /// # Errors
    /// Fails if a record has a newer format.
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
                return Err(BackupError::NewerFormat { name, format });
            }
        }
        Ok(records)
    }

    fn is_well_formed(&self) -> bool {
        let Entry { snapshot, log, .. } = &self.entry;
        self.number < u64::MAX - BLOCK_LEN
            && snapshot.as_ref().is_none_or(|s| s.piece.is_well_formed())
            && log.as_ref().is_none_or(|log| log.piece.is_well_formed())
    }
}

fn checksum_line(line: &[u8]) -> String {
    format!("{{\"sha256\":\"{}\"}}", sha256(line))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    to_hex(digest(&SHA256, bytes).as_ref())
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

/// Returns the path of the index object, which bundles the block of journal records that starts with record `number`.
pub(crate) fn index_path(number: u64) -> String {
    format!("{JOURNAL}/{number:016x}.index")
}

/// Returns the path of the manifest, a copy of the journal record `number` that describes a snapshot. The path
/// resembles that of a legacy format 1 manifest on purpose: older versions of Quorate then reject the backup instead of
/// restoring a stale state.
pub(crate) fn manifest_path(number: u64) -> String {
    format!("{MANIFESTS}/{number:016x}.json")
}

/// Parses the record number from the path of a record, index or manifest. Returns `None` for a format 1 manifest, whose
/// name is a zxid without leading zeros.
pub(crate) fn number_of(path: &str) -> Option<u64> {
    let (digits, _) = file_name(path).split_once('.')?;
    let is_padded = digits.len() == 16 && digits.starts_with('0');
    u64::from_str_radix(digits, 16).ok().filter(|_| is_padded)
}

/// Converts a transaction's time in milliseconds since the Unix epoch, clamping it to the range of `Timestamp`.
pub(crate) fn timestamp(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(match ms {
        ..0 => Timestamp::MIN,
        _ => Timestamp::MAX,
    })
}
