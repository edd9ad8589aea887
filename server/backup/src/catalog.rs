//! The content of a backup, folded from its records, and the objects that lead to a state. Pure.

use std::collections::{BTreeMap, HashSet};

use jiff::Timestamp;
use zk_storage::inspect::follows;
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::format::{
    Checkpoint, FILES, Log, Mark, Piece, Proof, Record, Retained, Snapshot, Start, Writer,
    file_name, zxid_of,
};
use crate::legacy::Converted;

/// The sizes of a backup's objects, by path.
pub(crate) type Inventory = BTreeMap<String, u64>;

/// The content of a backup.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// In the order of their zxids.
    pub(crate) snapshots: Vec<Snapshot>,
    /// In the order of their zxids.
    pub(crate) logs: Vec<Log>,
    /// In the order in which they were written.
    pub(crate) checkpoints: Vec<Checkpoint>,
    /// Objects that no record describes, in the order of their zxids. Their agent was killed, or their record is lost.
    /// Their content is committed, but only a replay shows where it ends.
    pub(crate) unrecorded: Vec<Piece>,
    /// Paths of metadata that is missing or damaged.
    pub(crate) damaged: Vec<String>,
    pub(crate) retained: Retained,
    pub(crate) writer: Option<Writer>,
    pub(crate) ensemble_id: Option<String>,
    pub(crate) proof: Option<Proof>,
}

/// A snapshot with the logs up to the next one.
#[derive(Debug, Clone, Copy)]
pub struct Chain<'a> {
    /// The snapshot.
    pub snapshot: &'a Snapshot,
    /// The logs, oldest first.
    pub logs: &'a [Log],
}

impl Chain<'_> {
    /// Its last transaction.
    #[must_use]
    pub fn end(&self) -> Zxid {
        let last = self.logs.last().map(|log| log.piece.last_zxid);
        last.unwrap_or(self.snapshot.piece.first_zxid)
    }
}

/// The last state of a backup, with the evidence that identifies it in a server's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) zxid: Zxid,
    /// The time of that transaction; `None` if the state is only known from a snapshot.
    pub(crate) time: Option<Timestamp>,
    pub(crate) digest: Option<u64>,
}

/// The objects that lead to a state.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(crate) snapshot: Snapshot,
    /// Each log with the state that it follows, if a record says so.
    pub(crate) logs: Vec<(Piece, Option<Zxid>)>,
    /// The state that must be reached.
    pub(crate) target: Zxid,
    /// Whether the replay continues through all of `logs`.
    pub(crate) is_open_ended: bool,
}

impl Route {
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        let logs = self.logs.iter().map(|(piece, _)| piece);
        std::iter::once(&self.snapshot.piece).chain(logs)
    }
}

impl Catalog {
    pub(crate) fn apply(&mut self, record: Record) {
        let (number, entry) = (record.number, record.entry);
        let ensemble = &record.writer.place.ensemble;
        let is_fork = |s: &Snapshot| s.start == Start::Fork;
        if ensemble.is_some() || entry.snapshot.as_ref().is_some_and(is_fork) {
            self.ensemble_id.clone_from(ensemble);
        }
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
            self.add_proof(proof);
        }
        if record.retained != self.retained {
            self.retained = record.retained;
            self.drop_expired();
        }
    }

    /// Manifests must come in the order of their snapshots, and before all records.
    pub(crate) fn apply_legacy(&mut self, manifest: Converted) {
        self.ensemble_id = manifest.ensemble_id;
        self.add_snapshot(manifest.snapshot, None);
        for log in manifest.logs {
            // A manifest repeats those logs of the previous one that end after its snapshot.
            if self.logs.last().map(|last| last.piece.last_zxid) < Some(log.piece.first_zxid) {
                self.logs.push(log);
            }
        }
        self.checkpoints.push(manifest.checkpoint);
        if let Some(proof) = manifest.proof {
            self.add_proof(proof);
        }
    }

    /// Of two descriptions of one state, the later counts.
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

    fn add_proof(&mut self, proof: Proof) {
        let mut snapshots = self.snapshots.iter_mut();
        if let Some(snapshot) = snapshots.rfind(|s| s.piece.first_zxid == proof.snapshot) {
            snapshot.proven = Some(proof.at);
        }
        self.proof = Some(proof);
    }

    pub(crate) fn drop_expired(&mut self) {
        let Retained { zxid, record } = self.retained;
        self.snapshots.retain(|s| s.piece.first_zxid >= zxid);
        self.logs.retain(|log| log.piece.last_zxid > zxid);
        self.checkpoints
            .retain(|c| c.zxid >= zxid && c.record >= record);
    }

    pub(crate) fn find_unrecorded(&mut self, inventory: &Inventory) {
        let recorded: HashSet<&str> = self.pieces().map(|piece| piece.path.as_str()).collect();
        let unrecorded = inventory.iter().filter_map(|(path, size)| {
            let zxid = zxid_of(path).filter(|zxid| *zxid > self.retained.zxid)?;
            (path.starts_with(FILES) && !recorded.contains(path.as_str())).then(|| Piece {
                path: path.clone(),
                size: *size,
                plain_size: *size,
                sha256: None,
                first_zxid: zxid,
                last_zxid: zxid,
            })
        });
        let mut unrecorded: Vec<Piece> = unrecorded.collect();
        unrecorded.sort_by_key(|piece| piece.first_zxid);
        self.unrecorded = unrecorded;
    }

    pub(crate) fn pieces(&self) -> impl DoubleEndedIterator<Item = &Piece> {
        let logs = self.logs.iter().map(|log| &log.piece);
        logs.chain(self.snapshots.iter().map(|snapshot| &snapshot.piece))
    }

    /// The snapshots with their logs, oldest first.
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

    /// The newest snapshot.
    #[must_use]
    pub fn newest_snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.last()
    }

    /// The recovery point: when the backup was last complete, and its last transaction then.
    #[must_use]
    pub fn recovery_point(&self) -> Option<(Timestamp, Zxid)> {
        self.checkpoints.last().map(|last| (last.time, last.zxid))
    }

    /// The latest read-back.
    #[must_use]
    pub fn proof(&self) -> Option<Proof> {
        self.proof
    }

    /// Where the described data ends; `None` if there is none.
    pub(crate) fn end(&self) -> Option<End> {
        let of_snapshot = self.snapshots.last().map(|snapshot| End {
            zxid: snapshot.piece.first_zxid,
            time: None,
            digest: snapshot.digest,
        });
        let Some(log) = self.logs.last() else {
            return of_snapshot;
        };
        let zxid = log.piece.last_zxid;
        let same = of_snapshot.filter(|end| end.zxid == zxid);
        Some(of_snapshot.filter(|end| end.zxid > zxid).unwrap_or(End {
            zxid,
            time: Some(log.time),
            digest: log.digest.or(same.and_then(|end| end.digest)),
        }))
    }

    /// The last transaction that any record mentions.
    pub(crate) fn last_known(&self) -> Option<Zxid> {
        let reported = self.checkpoints.last().map(|last| last.zxid);
        self.end().map(|end| end.zxid).max(reported)
    }

    /// The highest zxid that the backup is known to hold.
    pub(crate) fn highest(&self) -> Option<Zxid> {
        let unrecorded = self.unrecorded.last().map(|piece| piece.first_zxid);
        self.last_known().max(unrecorded)
    }

    /// The latest time of a transaction or snapshot.
    pub(crate) fn end_time(&self) -> Option<Timestamp> {
        let of_log = self.logs.last().map(|log| log.time);
        of_log.max(self.snapshots.last().map(|snapshot| snapshot.uploaded))
    }

    /// The known nodes of the newest history. Those from before a fork are in every restored copy, and do not count.
    pub(crate) fn marks(&self) -> HashSet<Mark> {
        let history = self.snapshots.last().map(|snapshot| &snapshot.history);
        let forked_at = history.map_or(0, |history| history.forked_at.to_wire());
        let sampled = self.snapshots.iter().flat_map(|s| s.marks.iter().copied());
        let created = self.logs.iter().filter_map(|log| log.mark);
        let all = sampled.chain(created);
        all.filter(|mark| mark.czxid > forked_at).collect()
    }

    /// The routes to the state after `target`, or to the newest state. The first has the newest snapshot, and the others
    /// are fallbacks.
    ///
    /// # Errors
    /// There is no route.
    pub(crate) fn routes(
        &self,
        url: &str,
        target: Option<Zxid>,
    ) -> Result<impl Iterator<Item = Route>, BackupError> {
        let empty = || BackupError::Empty(url.to_owned());
        let oldest = self.snapshots.first().ok_or_else(empty)?;
        let is_open_ended = target.is_none();
        let target = target.or(self.highest()).ok_or_else(empty)?;
        let usable = self.snapshots.iter().rev();
        let mut usable = usable.filter(move |s| s.piece.last_zxid <= target);
        let newest = usable.next().ok_or(BackupError::TooEarly {
            first: oldest.piece.last_zxid,
        })?;
        let first = self.route(newest, target, is_open_ended)?;
        let older = usable.map_while(move |s| self.route(s, target, is_open_ended).ok());
        Ok(std::iter::once(first).chain(older))
    }

    /// Follows the links from a snapshot.
    pub(crate) fn route(
        &self,
        snapshot: &Snapshot,
        target: Zxid,
        is_open_ended: bool,
    ) -> Result<Route, BackupError> {
        let mut position = snapshot.piece.first_zxid;
        // After an unrecorded log, `position` is only a lower bound.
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
        Ok(Route {
            snapshot: snapshot.clone(),
            logs,
            target,
            is_open_ended,
        })
    }

    /// Whether a snapshot lies between two epochs. The backup may have continued with it after a gap.
    fn may_have_gap(&self, last: Zxid, next: Zxid) -> bool {
        let snapshots = self.snapshots.iter().map(|snapshot| &snapshot.piece);
        let mut starts = snapshots.chain(&self.unrecorded).map(|p| p.first_zxid);
        last.epoch() != next.epoch() && starts.any(|zxid| last < zxid && zxid < next)
    }

    fn unrecorded_log_after(&self, zxid: Zxid) -> Option<&Piece> {
        let at = self.unrecorded.partition_point(|p| p.first_zxid <= zxid);
        let mut later = self.unrecorded.iter().skip(at);
        later.find(|piece| file_name(&piece.path).starts_with("log."))
    }

    /// The error for a state after `last`, which no log continues.
    pub(crate) fn missing_after(&self, last: Zxid) -> BackupError {
        let starts = self.pieces().chain(&self.unrecorded).map(|p| p.first_zxid);
        let later = starts.chain(self.last_known()).filter(|zxid| *zxid > last);
        match later.min() {
            Some(until) => BackupError::Gap { after: last, until },
            None => BackupError::TooLate {
                last,
                at: self.recovery_point().map(|(time, _)| time),
            },
        }
    }
}
