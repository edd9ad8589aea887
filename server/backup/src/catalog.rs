//! The in-memory index of a backup, built by applying its journal records in order. Also plans which objects to replay
//! to reach a given state. Does no I/O.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use zk_storage::inspect::follows;
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::format::{
    Checkpoint, Continuity, DATA_FOLDER, DataObject, Log, NodeFingerprint, ReadBack, Record,
    RetentionHorizon, Snapshot, Writer, file_name, zxid_of,
};
use crate::legacy::ConvertedManifest;

/// A listing of the store: the size in bytes of each object, by path.
pub(crate) type Inventory = BTreeMap<String, u64>;

/// The in-memory index of a backup's snapshots, logs and checkpoints.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// Sorted by zxid.
    pub(crate) snapshots: Vec<Snapshot>,
    /// Sorted by zxid.
    pub(crate) logs: Vec<Log>,
    /// The recovery points in journal order, which is not time order if the agent's clock went back.
    pub(crate) checkpoints: Vec<Checkpoint>,
    /// Data objects that no journal record describes, sorted by zxid. Either the agent was killed before it wrote the
    /// record, or the record is lost. Their transactions are committed, but their last zxid is unknown until they are
    /// replayed.
    pub(crate) unrecorded: Vec<DataObject>,
    /// The paths of journal records and manifests that are missing or damaged.
    pub(crate) damaged: Vec<String>,
    pub(crate) retained: RetentionHorizon,
    pub(crate) writer: Option<Writer>,
    /// The last retention period that any agent recorded, in milliseconds.
    pub(crate) keep_ms: Option<u64>,
    pub(crate) ensemble_id: Option<String>,
    /// The lineage of the newest history in the backup, if an agent has recorded it.
    pub(crate) lineage: Option<String>,
    pub(crate) last_read_back: Option<ReadBack>,
}

/// A snapshot and the logs that follow it, up to the next snapshot.
#[derive(Debug, Clone, Copy)]
pub struct Chain<'a> {
    /// The snapshot at the start of the chain.
    pub snapshot: &'a Snapshot,
    /// The logs after the snapshot, oldest first.
    pub logs: &'a [Log],
}

impl Chain<'_> {
    /// Returns the last zxid of the chain's last log, or the snapshot's zxid if there are no logs.
    #[must_use]
    pub fn end(&self) -> Zxid {
        let last = self.logs.last().map(|log| log.piece.last_zxid);
        last.unwrap_or(self.snapshot.piece.first_zxid)
    }
}

/// A range of transactions that were never uploaded.
#[derive(Debug, Clone)]
pub struct Gap<'a> {
    /// The last zxid before the gap.
    pub after: Zxid,
    /// The snapshot with which the backup continues.
    pub snapshot: &'a Snapshot,
    /// The last time before the gap, and the first one after it, that can be restored.
    pub period: Range<Timestamp>,
}

/// The last state of a backup, with the timestamp and digest by which it can be recognized in a server's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BackupEnd {
    pub(crate) zxid: Zxid,
    /// The timestamp of the backup's last transaction; `None` if the backup ends with a snapshot that no log reaches.
    pub(crate) time: Option<Timestamp>,
    pub(crate) digest: Option<u64>,
}

/// The snapshot and logs to replay in order to reach a target state.
#[derive(Debug, Clone)]
pub(crate) struct ReplayPlan {
    pub(crate) snapshot: Snapshot,
    /// The logs in replay order, each with the zxid that precedes it; `None` for a log without a journal record.
    pub(crate) logs: Vec<(DataObject, Option<Zxid>)>,
    /// The zxid that the replay must reach.
    pub(crate) target: Zxid,
    /// Whether the replay continues past `target` to the end of the last log.
    pub(crate) is_open_ended: bool,
}

impl ReplayPlan {
    pub(crate) fn objects(&self) -> impl Iterator<Item = &DataObject> {
        let logs = self.logs.iter().map(|(piece, _)| piece);
        std::iter::once(&self.snapshot.piece).chain(logs)
    }
}

impl Catalog {
    pub(crate) fn apply(&mut self, record: Record) {
        let (number, entry) = (record.number, record.entry);
        let ensemble = &record.writer.place.ensemble;
        let is_fork = |s: &Snapshot| s.start == Continuity::Fork;
        let forks = entry.snapshot.as_ref().is_some_and(is_fork);
        if ensemble.is_some() || forks {
            self.ensemble_id.clone_from(ensemble);
        }
        if record.writer.lineage.is_some() || forks {
            self.lineage.clone_from(&record.writer.lineage);
        }
        self.keep_ms = record.writer.keep_ms.or(self.keep_ms);
        self.writer = Some(record.writer);
        if let Some(snapshot) = entry.snapshot {
            self.add_snapshot(snapshot, Some(number));
        }
        if let Some(mut log) = entry.log {
            log.record = number;
            self.add_log(log);
        }
        if let Some(mut checkpoint) = entry.checkpoint {
            checkpoint.record = number;
            self.checkpoints.push(checkpoint);
        }
        if let Some(proof) = entry.proof {
            self.add_read_back(proof);
        }
        if record.retained != self.retained {
            self.retained = record.retained;
            self.drop_expired();
        }
    }

    /// Adds a snapshot and its logs from a manifest of the legacy format 1. Call this in snapshot order, and before
    /// applying any journal record.
    pub(crate) fn apply_legacy(&mut self, manifest: ConvertedManifest) {
        self.ensemble_id = manifest.ensemble_id;
        self.add_snapshot(manifest.snapshot, None);
        for log in manifest.logs {
            // Skip duplicates: a manifest repeats the logs of the previous manifest that end after its own snapshot.
            if self.logs.last().map(|last| last.piece.last_zxid) < Some(log.piece.first_zxid) {
                self.logs.push(log);
            }
        }
        self.checkpoints.push(manifest.checkpoint);
        if let Some(proof) = manifest.proof {
            self.add_read_back(proof);
        }
    }

    /// Inserts a snapshot in zxid order. If two snapshots have the same zxid, the one with the later record wins.
    pub(crate) fn add_snapshot(&mut self, mut snapshot: Snapshot, record: Option<u64>) {
        snapshot.record = record;
        let zxid = snapshot.piece.first_zxid;
        let at = self
            .snapshots
            .partition_point(|s| s.piece.first_zxid < zxid);
        match self.snapshots.get_mut(at) {
            Some(known) if known.piece.first_zxid != zxid => self.snapshots.insert(at, snapshot),
            Some(known) if known.record < record => *known = snapshot,
            Some(_) => {}
            None => self.snapshots.push(snapshot),
        }
    }

    fn add_log(&mut self, log: Log) {
        let zxid = log.piece.first_zxid;
        let at = self.logs.partition_point(|l| l.piece.first_zxid < zxid);
        match self.logs.get_mut(at) {
            Some(known) if known.piece.first_zxid == zxid => *known = log,
            _ => self.logs.insert(at, log),
        }
    }

    fn add_read_back(&mut self, proof: ReadBack) {
        let mut snapshots = self.snapshots.iter_mut();
        if let Some(snapshot) = snapshots.rfind(|s| s.piece.first_zxid == proof.snapshot) {
            snapshot.proven = Some(proof.at);
        }
        self.last_read_back = Some(proof);
    }

    pub(crate) fn drop_expired(&mut self) {
        let RetentionHorizon { zxid, record } = self.retained;
        self.snapshots.retain(|s| s.piece.first_zxid >= zxid);
        self.logs.retain(|log| log.piece.last_zxid > zxid);
        self.checkpoints
            .retain(|c| c.zxid >= zxid && c.record >= record);
    }

    pub(crate) fn find_unrecorded(&mut self, inventory: &Inventory) {
        let recorded: HashSet<&str> = self.objects().map(|piece| piece.path.as_str()).collect();
        let unrecorded = inventory.iter().filter_map(|(path, size)| {
            let zxid = zxid_of(path).filter(|zxid| *zxid > self.retained.zxid)?;
            (path.starts_with(DATA_FOLDER) && !recorded.contains(path.as_str())).then(|| {
                DataObject {
                    path: path.clone(),
                    size: *size,
                    plain_size: *size,
                    sha256: None,
                    first_zxid: zxid,
                    last_zxid: zxid,
                }
            })
        });
        let mut unrecorded: Vec<DataObject> = unrecorded.collect();
        unrecorded.sort_by_key(|piece| piece.first_zxid);
        self.unrecorded = unrecorded;
    }

    pub(crate) fn objects(&self) -> impl DoubleEndedIterator<Item = &DataObject> {
        let logs = self.logs.iter().map(|log| &log.piece);
        logs.chain(self.snapshots.iter().map(|snapshot| &snapshot.piece))
    }

    /// Returns each snapshot with its logs, oldest first.
    pub fn chains(&self) -> impl Iterator<Item = Chain<'_>> {
        let logs_until = |s: &Snapshot| {
            let zxid = s.piece.first_zxid;
            self.logs.partition_point(|log| log.piece.last_zxid <= zxid)
        };
        let ends = self.snapshots.iter().skip(1).map(logs_until);
        let ends = ends.chain([self.logs.len()]);
        (self.snapshots.iter().zip(ends)).map(move |(snapshot, end)| Chain {
            snapshot,
            logs: self.logs.get(logs_until(snapshot)..end).unwrap_or_default(),
        })
    }

    /// Returns the snapshot with the highest zxid, or `None` if the backup is empty.
    #[must_use]
    pub fn newest_snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.last()
    }

    /// Returns the recovery point: the last time at which the backup had every committed transaction, and its last zxid
    /// at that time.
    #[must_use]
    pub fn recovery_point(&self) -> Option<(Timestamp, Zxid)> {
        self.checkpoints.last().map(|last| (last.time, last.zxid))
    }

    /// Returns the latest successful read-back (verification by download and replay).
    #[must_use]
    pub fn last_read_back(&self) -> Option<ReadBack> {
        self.last_read_back
    }

    /// Returns the last state that a recorded snapshot or log reaches, or `None` if the backup is empty.
    pub(crate) fn end(&self) -> Option<BackupEnd> {
        let of_snapshot = self.snapshots.last().map(|snapshot| BackupEnd {
            zxid: snapshot.piece.first_zxid,
            time: None,
            digest: snapshot.digest,
        });
        let Some(log) = self.logs.last() else {
            return of_snapshot;
        };
        let zxid = log.piece.last_zxid;
        let same = of_snapshot.filter(|end| end.zxid == zxid);
        Some(
            of_snapshot
                .filter(|end| end.zxid > zxid)
                .unwrap_or(BackupEnd {
                    zxid,
                    time: Some(log.time),
                    digest: log.digest.or(same.and_then(|end| end.digest)),
                }),
        )
    }

    /// Returns the highest zxid in the metadata, whether of a snapshot, a log or the last checkpoint.
    pub(crate) fn last_recorded_zxid(&self) -> Option<Zxid> {
        let reported = self.checkpoints.last().map(|last| last.zxid);
        self.end().map(|end| end.zxid).max(reported)
    }

    /// Returns the highest zxid that the backup is known to contain, including objects without a journal record.
    pub(crate) fn highest_zxid(&self) -> Option<Zxid> {
        let unrecorded = self.unrecorded.last().map(|piece| piece.first_zxid);
        self.last_recorded_zxid().max(unrecorded)
    }

    /// Returns the newest object without a journal record, if it lies after everything that the journal describes.
    pub(crate) fn unrecorded_tail(&self) -> Option<&DataObject> {
        (self.unrecorded.last())
            .filter(|object| Some(object.first_zxid) > self.last_recorded_zxid())
    }

    /// Returns a log without a journal record that starts inside a recorded log. Restores ignore it, but a server that
    /// starts from a copy of the folder would not.
    pub(crate) fn overlapping_log(&self) -> Option<&DataObject> {
        let mut logs = self
            .unrecorded
            .iter()
            .filter(|object| object.name().starts_with("log."));
        logs.find(|object| {
            let at = self
                .logs
                .partition_point(|log| log.piece.last_zxid < object.first_zxid);
            // Replacements in `extra/` and the logs of format 1 can overlap the agent's own objects.
            self.logs.get(at).is_some_and(|log| {
                log.piece.first_zxid < object.first_zxid
                    && !log.piece.is_in_extra()
                    && log.observed.is_some()
            })
        })
    }

    pub(crate) fn stray_error(&self, path: &str) -> BackupError {
        BackupError::StrayObject {
            name: path.to_owned(),
            last: self.last_recorded_zxid().unwrap_or_default(),
        }
    }

    /// Returns the retention period that the last agent recorded.
    #[must_use]
    pub fn retention(&self) -> Option<Duration> {
        self.writer.as_ref()?.keep_ms.map(Duration::from_millis)
    }

    /// Returns the gaps, oldest first. A gap is gone once the data before it has expired.
    pub fn gaps(&self) -> impl Iterator<Item = Gap<'_>> {
        let pairs = self.chains().zip(self.chains().skip(1));
        pairs.filter_map(|(before, next)| {
            let (after, snapshot) = (before.end(), next.snapshot);
            if snapshot.start != Continuity::Gap || snapshot.piece.first_zxid <= after {
                return None;
            }
            let checkpoint = self.checkpoints.iter().rfind(|c| c.zxid == after);
            let from = (checkpoint.map(|c| c.time)).max(before.logs.last().map(|log| log.time));
            let from = from.unwrap_or(before.snapshot.uploaded);
            // The agent may have uploaded the snapshot long after the server received it.
            let logged = next.logs.first().map(|log| log.earliest);
            let until = logged.map_or(snapshot.uploaded, |time| time.min(snapshot.uploaded));
            Some(Gap {
                after,
                snapshot,
                period: from.min(until)..until,
            })
        })
    }

    /// Returns the time of the last logged transaction or of the last snapshot upload, whichever is later.
    pub(crate) fn end_time(&self) -> Option<Timestamp> {
        let of_log = self.logs.last().map(|log| log.time);
        of_log.max(self.snapshots.last().map(|snapshot| snapshot.uploaded))
    }

    /// Returns the fingerprints (`czxid` and `ctime`) of the znodes that identify the backup's current ensemble. If
    /// that ensemble was restored, znodes from before the restore are left out, because every other restored copy has
    /// them too.
    pub(crate) fn fingerprints(&self) -> HashSet<NodeFingerprint> {
        let history = self.snapshots.last().map(|snapshot| &snapshot.history);
        let forked_at = history.map_or(0, |history| history.forked_at.to_wire());
        let sampled = self.snapshots.iter().flat_map(|s| s.marks.iter().copied());
        let created = self.logs.iter().filter_map(|log| log.mark);
        let all = sampled.chain(created);
        all.filter(|mark| mark.czxid > forked_at).collect()
    }

    /// Returns the replay plans that reach the zxid `target`, or the newest state if that is `None`. The first plan
    /// starts from the newest usable snapshot; the others are fallbacks from older snapshots.
    ///
    /// # Errors
    /// Fails if the backup is empty, or if the target is outside the backup or in a gap.
    pub(crate) fn replay_plans(
        &self,
        url: &str,
        target: Option<Zxid>,
    ) -> Result<impl Iterator<Item = ReplayPlan>, BackupError> {
        let empty = || BackupError::Empty(url.to_owned());
        let oldest = self.snapshots.first().ok_or_else(empty)?;
        let is_open_ended = target.is_none();
        let target = target.or(self.highest_zxid()).ok_or_else(empty)?;
        let usable = self.snapshots.iter().rev();
        let mut usable = usable.filter(move |s| s.piece.last_zxid <= target);
        let newest = usable.next().ok_or(BackupError::TooEarly {
            first: oldest.piece.last_zxid,
        })?;
        let first = self.replay_plan(newest, target, is_open_ended)?;
        let older = usable.map_while(move |s| self.replay_plan(s, target, is_open_ended).ok());
        Ok(std::iter::once(first).chain(older))
    }

    /// Plans a replay from a snapshot to a target zxid by following each log's link to its predecessor.
    pub(crate) fn replay_plan(
        &self,
        snapshot: &Snapshot,
        target: Zxid,
        is_open_ended: bool,
    ) -> Result<ReplayPlan, BackupError> {
        let mut position = snapshot.piece.first_zxid;
        // After a log without a journal record, `position` is only a lower bound, because the log's last zxid is
        // unknown.
        let mut is_exact = true;
        let mut logs = Vec::new();
        while is_open_ended || position < target {
            let at = self.logs.partition_point(|l| l.piece.last_zxid <= position);
            let recorded = self.logs.get(at);
            let unrecorded = self.unrecorded_log_after(position).filter(|piece| {
                recorded.is_none_or(|log| piece.first_zxid < log.piece.first_zxid)
                    && (!is_exact || follows(position, piece.first_zxid))
                    && !self.may_have_gap(position, piece.first_zxid)
            });
            let linked = recorded.filter(|log| log.after <= position);
            let bridged = recorded.filter(|_| !is_exact && unrecorded.is_none());
            if let Some(log) = linked.or(bridged) {
                logs.push((log.piece.clone(), Some(log.after)));
                (position, is_exact) = (log.piece.last_zxid, true);
            } else if let Some(piece) = unrecorded {
                logs.push((piece.clone(), None));
                (position, is_exact) = (piece.first_zxid, false);
            } else if position < target && is_exact {
                return Err(self.missing_after(position));
            } else {
                break;
            }
        }
        Ok(ReplayPlan {
            snapshot: snapshot.clone(),
            logs,
            target,
            is_open_ended,
        })
    }

    /// Whether `last` and `next` are in different epochs, and a snapshot or an object without a journal record lies
    /// between them. The backup may have resumed at that object after missing some transactions.
    fn may_have_gap(&self, last: Zxid, next: Zxid) -> bool {
        let snapshots = self.snapshots.iter().map(|snapshot| &snapshot.piece);
        let mut starts = snapshots.chain(&self.unrecorded).map(|p| p.first_zxid);
        last.epoch() != next.epoch() && starts.any(|zxid| last < zxid && zxid < next)
    }

    fn unrecorded_log_after(&self, zxid: Zxid) -> Option<&DataObject> {
        let at = self.unrecorded.partition_point(|p| p.first_zxid <= zxid);
        let mut later = self.unrecorded.iter().skip(at);
        later.find(|piece| file_name(&piece.path).starts_with("log."))
    }

    /// Builds the error for a target after `last` when no log continues from `last`: `Gap` if there is later data,
    /// otherwise `TooLate`.
    pub(crate) fn missing_after(&self, last: Zxid) -> BackupError {
        let starts = self.objects().chain(&self.unrecorded).map(|p| p.first_zxid);
        let later = starts
            .chain(self.last_recorded_zxid())
            .filter(|zxid| *zxid > last);
        match later.min() {
            Some(until) => BackupError::Gap { after: last, until },
            None => BackupError::TooLate {
                last,
                at: self.recovery_point().map(|(time, _)| time),
            },
        }
    }
}
