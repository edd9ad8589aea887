//! Reads the metadata of backup format 1 and converts it to the types of format 2.
//!
//! Format 1 has one mutable manifest per snapshot, which lists the logs after that snapshot, and an `agent.json` with
//! the agent's latest state.

use jiff::Timestamp;
use serde::Deserialize;
use zk_wire::Zxid;

use crate::format::{
    AgentLocation, Checkpoint, Continuity, DATA_FOLDER, DataObject, History, Log, NodeFingerprint,
    ReadBack, Snapshot, Writer, file_name, hex,
};

pub(crate) const AGENT: &str = "manifest/agent.json";

/// The maximum size in bytes of a format 1 manifest. Even a quiet ensemble's manifest grew by 0.7 MB a day.
pub(crate) const MANIFEST_LEN_MAX: u64 = 1 << 30;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct File {
    name: String,
    size: u64,
    plain_size: u64,
    sha256: String,
    #[serde(with = "hex")]
    first_zxid: Zxid,
    #[serde(with = "hex")]
    last_zxid: Zxid,
    earliest: Timestamp,
    /// For a log, the timestamp of its last transaction. For a snapshot, the time at which the server wrote it.
    time: Timestamp,
}

impl File {
    fn piece(&self) -> DataObject {
        DataObject {
            path: format!("{DATA_FOLDER}/{}", self.name),
            size: self.size,
            plain_size: self.plain_size,
            sha256: Some(self.sha256.clone()),
            first_zxid: self.first_zxid,
            last_zxid: self.last_zxid,
        }
    }
}

#[derive(Deserialize)]
struct LegacyReadBack {
    #[serde(with = "hex")]
    zxid: Zxid,
    at: Timestamp,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    format: u32,
    ensemble_id: Option<String>,
    began: Timestamp,
    after_gap: bool,
    snapshot: File,
    logs: Vec<File>,
    proven: Option<LegacyReadBack>,
    marks: Vec<NodeFingerprint>,
}

/// A format 1 manifest, converted to the types of format 2.
pub(crate) struct ConvertedManifest {
    pub(crate) ensemble_id: Option<String>,
    pub(crate) snapshot: Snapshot,
    pub(crate) logs: Vec<Log>,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) proof: Option<ReadBack>,
}

/// Parses the snapshot's zxid from the path of a format 1 manifest.
pub(crate) fn zxid_of_manifest(path: &str) -> Option<Zxid> {
    let digits = file_name(path).strip_suffix(".json")?;
    let zxid = u64::from_str_radix(digits, 16).ok()?;
    (format!("{zxid:x}") == digits).then_some(Zxid::from_u64(zxid))
}

/// Parses and converts a format 1 manifest. Returns `None` if it is damaged.
pub(crate) fn parse_manifest(path: &str, raw: &[u8]) -> Option<ConvertedManifest> {
    let manifest: Manifest = serde_json::from_slice(raw).ok()?;
    let piece = manifest.snapshot.piece();
    let mut logs: Vec<Log> = Vec::new();
    for file in &manifest.logs {
        let before = Zxid::from_u64(file.first_zxid.as_u64().saturating_sub(1));
        let after = logs.last().map(|last| last.piece.last_zxid);
        if after >= Some(file.first_zxid) {
            continue;
        }
        logs.push(Log {
            piece: file.piece(),
            after: after.unwrap_or(before.min(piece.first_zxid)),
            earliest: file.earliest,
            latest: file.time.max(file.earliest),
            time: file.time,
            observed: None,
            digest: None,
            mark: None,
            record: 0,
        });
    }
    let is_valid = manifest.format == 1
        && zxid_of_manifest(path) == Some(piece.first_zxid)
        && piece.is_well_formed()
        && logs.iter().all(|log| log.piece.is_well_formed());
    is_valid.then(|| ConvertedManifest {
        ensemble_id: manifest.ensemble_id,
        logs,
        checkpoint: Checkpoint {
            time: manifest.snapshot.time,
            zxid: piece.last_zxid,
            record: 0,
        },
        proof: manifest.proven.map(|proven| ReadBack {
            snapshot: piece.first_zxid,
            zxid: proven.zxid,
            at: proven.at,
        }),
        snapshot: Snapshot {
            piece,
            uploaded: manifest.began,
            start: match manifest.after_gap {
                true => Continuity::Gap,
                false => Continuity::Continued,
            },
            history: History::default(),
            recipients: Vec::new(),
            digest: None,
            marks: manifest.marks,
            record: None,
            proven: None,
        },
    })
}

/// Parses format 1's `agent.json` into the agent's identity and last checkpoint. Returns `None` if it is damaged.
pub(crate) fn parse_agent(raw: &[u8]) -> Option<(Writer, Option<Checkpoint>)> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Agent {
        place: AgentLocation,
        process: String,
        every_seconds: u64,
        complete_until: Option<Timestamp>,
        #[serde(with = "hex")]
        archived_zxid: Zxid,
        ended: bool,
    }
    let agent: Agent = serde_json::from_slice(raw).ok()?;
    let checkpoint = agent.complete_until.map(|time| Checkpoint {
        time,
        zxid: agent.archived_zxid,
        record: 0,
    });
    let writer = Writer {
        place: agent.place,
        process: agent.process,
        every_ms: agent.every_seconds.saturating_mul(1000),
        keep_ms: None,
        lineage: None,
        ended: agent.ended,
    };
    Some((writer, checkpoint))
}
