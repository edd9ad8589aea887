//! The in-memory disk of a test cluster member. Its operations never fail.

use bytes::Bytes;
use zk_core::db::{LogEntry, restored_epoch};
use zk_core::{
    Configs, Database, DiskOp, DiskSeq, HistoryState, Input, RecoveryBuilder, VoteAfterLoss,
};
use zk_wire::recovery::{RecoverySink, SetAside};
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

/// The persistent state of a member, which survives a crash.
#[derive(Default, Clone)]
pub(crate) struct Disk {
    pub(super) snapshot: Option<(Zxid, Bytes)>,
    pub(super) log: Vec<Bytes>,
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    pub(crate) configs: Option<Configs>,
    pub(super) initialize: bool,
    pub(super) committed: Zxid,
    timeline: Timeline,
    /// The part of the old history that was archived when a leader's snapshot last replaced this disk's data.
    pub(crate) set_aside: Option<SetAside>,
    /// Whether the data must be replaced by a leader's snapshot: its digest differs from a quorum's, or its history was abandoned.
    pub(crate) distrusted: bool,
}

impl Disk {
    /// Returns the disk that a restore would create from a backup of this disk that ends at `time_ms`.
    pub(crate) fn restored(mut self, time_ms: i64) -> Self {
        let db = self.recover(true).database;
        let epoch = restored_epoch(db.last_applied()).unwrap();
        let txns = db.restore_txns(epoch, time_ms);
        self.log.extend(txns.iter().map(Txn::encode));
        (self.accepted, self.current, self.configs) = (epoch, epoch, None);
        self.timeline = Timeline::restored(db.last_applied(), epoch);
        self
    }

    /// Returns this disk with the log of `later`, as if Apache or an earlier release had appended to the log without updating the
    /// timeline (the identity and the forks of the history).
    pub(crate) fn with_log_of(self, later: Self) -> Self {
        Self {
            log: later.log,
            ..self
        }
    }

    /// Returns this disk with its log folded into one snapshot, so that a leader cannot send a DIFF from it.
    pub(crate) fn compacted(self) -> Self {
        let db = self.recover(true).database;
        Self {
            snapshot: Some((db.last_applied(), body_of(&db))),
            log: Vec::new(),
            ..self
        }
    }

    /// Returns this disk as Apache or an earlier release would leave it: without a record of the last committed zxid, and without
    /// a timeline (the identity and the forks of its history).
    pub(crate) fn unmarked(self) -> Self {
        Self {
            committed: Zxid::ZERO,
            timeline: Timeline::default(),
            ..self
        }
    }

    /// Returns the transactions in the log.
    pub(crate) fn txns(&self) -> Vec<Txn> {
        let decode = |raw: &Bytes| Txn::decode(raw.clone()).unwrap();
        self.log.iter().map(decode).collect()
    }

    pub(super) fn carry_out(&mut self, seq: DiskSeq, op: DiskOp) -> Input {
        match op {
            DiskOp::Append { raw, .. } => {
                assert!(!self.distrusted, "nothing is added to what was given up");
                self.initialize = false;
                self.log.push(raw);
            }
            DiskOp::AcceptedEpoch(epoch, _) => self.accepted = epoch,
            DiskOp::CurrentEpoch(epoch) => self.current = epoch,
            DiskOp::Truncate { to, .. } => {
                self.log.retain(|raw| Txn::zxid_of(raw).unwrap() <= to);
                return Input::Truncated {
                    seq,
                    recovery: Box::new(self.recover(true)),
                };
            }
            DiskOp::ReadLog { after, link, .. } => {
                let entry = |raw: &Bytes| LogEntry {
                    txn: Txn::decode(raw.clone()).unwrap(),
                    raw: raw.clone(),
                };
                let all: Vec<LogEntry> = self.log.iter().map(entry).collect();
                let known = all.iter().any(|entry| entry.zxid() == after);
                let rest = all.into_iter().filter(|entry| entry.zxid() > after);
                return Input::LogRead {
                    seq,
                    link,
                    found: known.then(|| (after, rest.collect())),
                };
            }
            DiskOp::InstallSnapshot {
                state,
                timeline,
                keep,
            } => {
                self.timeline = *timeline;
                self.set_aside = Some(if self.distrusted {
                    SetAside::State
                } else {
                    keep
                });
                self.initialize = false;
                self.distrusted = false;
                self.log.clear();
                self.snapshot = Some((state.last_applied(), body_of(&state)));
            }
            DiskOp::SaveSnapshot(_) => {}
            DiskOp::Timeline(timeline) => self.timeline = *timeline,
            DiskOp::AbandonHistory => {
                self.distrusted = true;
                (self.accepted, self.current, self.timeline) = Default::default();
            }
            DiskOp::MarkOutvoted => self.distrusted = true,
            DiskOp::Config(configs) => self.configs = Some(*configs),
            DiskOp::Checkpoint(_) => {}
            DiskOp::Initialize => self.initialize = true,
        }
        Input::DiskDone { through: seq }
    }

    pub(super) fn recover(&self, autocreate: bool) -> zk_core::Recovery {
        let mut builder = RecoveryBuilder::new();
        if self.distrusted {
            let mut recovery = builder.finish(self.accepted, self.current);
            recovery.history_state = HistoryState::Damaged;
            recovery.vote_after_loss = VoteAfterLoss::Supporter;
            (recovery.committed, recovery.timeline) = (self.committed, self.timeline.clone());
            return recovery;
        }
        if let Some((zxid, body)) = &self.snapshot {
            load(&mut builder, *zxid, body);
        }
        let from = self.snapshot.as_ref().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        for raw in &self.log {
            let txn = Txn::decode(raw.clone()).unwrap();
            if txn.header.zxid > from {
                builder.txn(txn, raw.clone()).unwrap();
            }
        }
        let mut recovery = builder.finish(self.accepted, self.current);
        let empty = self.snapshot.is_none() && self.log.is_empty();
        let last = recovery.database.last_applied();
        (recovery.committed, recovery.timeline) = (self.committed.min(last), self.timeline.clone());
        recovery.timeline.truncate(last);
        if empty && !self.initialize {
            if autocreate {
                recovery.vote_after_loss = VoteAfterLoss::Candidate;
            }
            recovery.history_state = HistoryState::Lost;
        }
        recovery
    }
}

/// Serializes `state` as the body of a snapshot.
pub(crate) fn body_of(state: &Database) -> Bytes {
    Bytes::from(state.snapshot().collect::<Vec<_>>().concat())
}

pub(crate) fn load(builder: &mut RecoveryBuilder, zxid: Zxid, body: &Bytes) {
    use zk_wire::snapshot::{BodyParser, Progress};
    let mut buf = bytes::BytesMut::from(body.as_ref());
    let mut parser = BodyParser::new(body.len());
    builder.begin(zxid);
    while let Progress::Item(item) = parser.next(&mut buf).unwrap() {
        builder.item(item).unwrap();
    }
    builder.end_snapshot(None).unwrap();
}
