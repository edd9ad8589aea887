//! A fake ensemble: a list of committed transactions, and the log and snapshot files that one of its servers writes.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use tempfile::TempDir;
use zk_core::db::Database;
use zk_storage::inspect::{encode_record, file_header, zxid_in_name};
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{Acl, Epoch, SessionId, Xid, Zxid};

use super::{load, z};
use crate::format::timestamp;
use crate::{
    Archive, BackupOptions, BackupSource, Keys, Observation, RestoreTarget, StateSource, Store,
    restore,
};

pub(super) const SESSION: SessionId = SessionId(0x0700);
pub(super) const HOUR_MS: i64 = 3_600_000;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;

/// Agent options for tests: check the store for lost and expired objects in every pass, and wait only milliseconds for a
/// competing agent.
pub(super) const OPTIONS: BackupOptions = BackupOptions {
    log_every: Duration::from_millis(1),
    snapshot_every: Duration::from_hours(24),
    audit_every: Duration::ZERO,
    keep: Some(Duration::from_hours(24 * 1000)),
    after_restore: false,
};

/// Identifies a state: its tree digest and its sessions.
pub(super) type Fingerprint = (u64, Vec<(SessionId, i32)>);

pub(super) fn fingerprint(state: &Database) -> Fingerprint {
    (state.digest(), state.sessions().collect())
}

/// The state of the fake ensemble after a committed transaction.
pub(super) struct Committed {
    pub(super) zxid: Zxid,
    /// Time of the commit, without clock skew.
    pub(super) at_ms: i64,
    pub(super) state: Fingerprint,
    /// The serialized transaction. Empty for an initial state.
    raw: Bytes,
}

pub(super) struct FakeEnsemble {
    dir: TempDir,
    /// Whether to behave like Apache ZooKeeper, which keeps its log and older snapshots when it receives a snapshot.
    pub(super) is_apache: bool,
    pub(super) has_digests: bool,
    pub(super) ensemble_id: Option<String>,
    /// The lineage that the server reports, unless it behaves like Apache.
    pub(super) lineage: Option<String>,
    pub(super) db: Database,
    pub(super) committed: Zxid,
    pub(super) history: Vec<Committed>,
    /// The true time. The skew fields below are the offsets of the leader's and the agent's clocks from it.
    pub(super) now_ms: i64,
    pub(super) leader_skew_ms: i64,
    pub(super) agent_skew_ms: i64,
    /// Set while the server is offline, to the length of the history that it has.
    pub(super) offline_at: Option<usize>,
    creates: i32,
    log: Option<(PathBuf, File)>,
    /// The log file with proposals that were never committed, and its length without them.
    uncommitted: Option<(PathBuf, u64)>,
}

pub(super) fn create(path: &str, kind: CreateKind, len: usize) -> TxnBody {
    TxnBody::Create(CreateTxn {
        path: path.into(),
        data: Some(vec![7; len].into()),
        acl: Some(vec![Acl::world(31)]),
        kind,
        parent_cversion: -1,
        create2: false,
    })
}

pub(super) fn delete(path: &str) -> TxnBody {
    TxnBody::Delete {
        path: path.into(),
        container: false,
    }
}

impl FakeEnsemble {
    /// Creates an ensemble in epoch 1, whose clock starts `began_ms` after a fixed time in September 2020.
    pub(super) fn new(began_ms: i64) -> Self {
        let mut fake = Self {
            dir: tempfile::tempdir().unwrap(),
            is_apache: false,
            has_digests: true,
            ensemble_id: None,
            lineage: Some(format!("founded-{began_ms}")),
            db: Database::new(),
            committed: Zxid::ZERO,
            history: Vec::new(),
            now_ms: 1_600_000_000_000 + began_ms,
            leader_skew_ms: 0,
            agent_skew_ms: 0,
            offline_at: None,
            creates: 0,
            log: None,
            uncommitted: None,
        };
        fs::create_dir(fake.files()).unwrap();
        fake.snapshot();
        fake.note(Bytes::new());
        fake.elect();
        fake
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    fn files(&self) -> PathBuf {
        self.dir.path().join("version-2")
    }

    pub(super) fn now(&self) -> Timestamp {
        timestamp(self.now_ms)
    }

    fn note(&mut self, raw: Bytes) {
        self.history.push(Committed {
            zxid: self.committed,
            at_ms: self.now_ms,
            state: fingerprint(&self.db),
            raw,
        });
    }

    /// The state at a zxid of the history, or at the start of an epoch.
    pub(super) fn state_at(&self, zxid: Zxid) -> Option<&Fingerprint> {
        let last = self.history.iter().rfind(|state| state.zxid <= zxid)?;
        (last.zxid == zxid || zxid.counter() == 0).then_some(&last.state)
    }

    /// Builds a transaction and applies it to `db`. Advances the clock by one second.
    fn propose(
        &mut self,
        db: &mut Database,
        zxid: Zxid,
        session: SessionId,
        mut body: TxnBody,
    ) -> Bytes {
        self.now_ms += 1000;
        self.make_idempotent(&mut body, db, session);
        let header = TxnHeader {
            session,
            xid: Xid(1),
            zxid,
            time_ms: self.now_ms + self.leader_skew_ms,
        };
        let mut txn = Txn {
            header,
            body,
            digest: None,
        };
        db.apply(&txn, &mut Vec::new());
        txn.digest = self.has_digests.then(|| db.digest());
        txn.encode()
    }

    /// Fills in the results of `body`, as a leader does, so that the transaction can be replayed over a fuzzy snapshot.
    fn make_idempotent(&mut self, body: &mut TxnBody, db: &Database, session: SessionId) {
        if let TxnBody::Create(create) = body {
            self.creates += 1;
            create.parent_cversion = self.creates;
        } else if let TxnBody::CloseSession { paths } = body {
            let owned = db.ephemerals().filter(|(owner, _)| *owner == session);
            *paths = Some(owned.map(|(_, path)| path).collect());
        } else if let TxnBody::Multi(ops) = body {
            for op in ops {
                self.make_idempotent(op, db, session);
            }
        }
    }

    fn append(&mut self, zxid: Zxid, raw: &[u8]) {
        let mut bytes = Vec::new();
        if self.log.is_none() {
            let path = self.files().join(format!("log.{:x}", zxid.as_u64()));
            let file = File::options().create_new(true).append(true).open(&path);
            self.log = Some((path, file.unwrap()));
            bytes.extend(file_header());
        }
        encode_record(raw, &mut bytes);
        self.log.as_mut().unwrap().1.write_all(&bytes).unwrap();
    }

    pub(super) fn commit(&mut self, session: SessionId, body: TxnBody) -> Zxid {
        let (zxid, mut db) = (self.committed.next().unwrap(), self.db.clone());
        let raw = self.propose(&mut db, zxid, session, body);
        (self.db, self.committed) = (db, zxid);
        if self.offline_at.is_none() {
            self.append(zxid, &raw);
        }
        self.note(raw);
        zxid
    }

    /// Commits the creation of `count` nodes.
    pub(super) fn write(&mut self, count: u32) {
        for _ in 0..count {
            let path = format!("/n{}", self.committed);
            self.commit(SESSION, create(&path, CreateKind::Persistent, 20));
        }
    }

    pub(super) fn elect(&mut self) {
        self.committed = z(self.committed.epoch().0 + 1, 0);
    }

    /// Makes the server log proposals that no other server has and go offline. The other servers then elect a leader.
    pub(super) fn depose(&mut self, proposals: Vec<TxnBody>) {
        let (mut db, mut zxid) = (self.db.clone(), self.committed);
        let before = self
            .log
            .as_ref()
            .map(|(_, file)| file.metadata().unwrap().len());
        for body in proposals {
            zxid = zxid.next().unwrap();
            let raw = self.propose(&mut db, zxid, SessionId(0x666), body);
            self.append(zxid, &raw);
        }
        self.uncommitted = (self.log.as_ref()).map(|(path, _)| (path.clone(), before.unwrap_or(0)));
        self.go_offline();
        self.elect();
    }

    pub(super) fn go_offline(&mut self) {
        self.offline_at.get_or_insert(self.history.len());
    }

    /// Brings the offline server back in sync by TRUNC and DIFF.
    pub(super) fn rejoin_by_diff(&mut self) {
        if let Some((path, len)) = self.uncommitted.take() {
            self.roll();
            File::options()
                .write(true)
                .open(&path)
                .unwrap()
                .set_len(len)
                .unwrap();
            if len == 0 {
                fs::remove_file(path).unwrap();
            }
        }
        for at in self.offline_at.take().unwrap()..self.history.len() {
            let (zxid, raw) = (self.history[at].zxid, self.history[at].raw.clone());
            self.append(zxid, &raw);
        }
    }

    /// Brings the offline server back in sync by SNAP. Apache continues in the same log file, unless it has restarted.
    pub(super) fn rejoin_by_snapshot(&mut self) {
        (self.offline_at, self.uncommitted) = (None, None);
        if !self.is_apache {
            self.clear();
        }
        self.write_snapshot(self.committed);
    }

    fn clear(&mut self) {
        self.roll();
        fs::remove_dir_all(self.files()).unwrap();
        fs::create_dir(self.files()).unwrap();
    }

    pub(super) fn roll(&mut self) {
        self.log = None;
    }

    pub(super) fn snapshot(&mut self) {
        self.fuzzy_snapshot(0);
    }

    /// Writes a fuzzy snapshot, which includes up to `later` transactions after the zxid in its file name.
    pub(super) fn fuzzy_snapshot(&mut self, later: u32) {
        self.roll();
        let last = self.db.last_applied();
        let newest = self.names("snapshot.").last().copied().unwrap_or_default();
        let name = z(last.epoch().0, last.counter().saturating_sub(later).max(1)).min(last);
        if name > newest || self.history.is_empty() {
            self.write_snapshot(name);
        }
    }

    fn write_snapshot(&self, name: Zxid) {
        let (db, mut bytes) = (&self.db, Vec::new());
        zk_storage::snapshot_file(&mut bytes, db.snapshot(), db.last_applied(), db.digest())
            .unwrap();
        fs::write(
            self.files().join(format!("snapshot.{:x}", name.as_u64())),
            bytes,
        )
        .unwrap();
    }

    fn names(&self, kind: &str) -> Vec<Zxid> {
        let entries = fs::read_dir(self.files()).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let names = names.filter(|name| name.starts_with(kind));
        let mut zxids: Vec<Zxid> = names.filter_map(|name| zxid_in_name(&name)).collect();
        zxids.sort();
        zxids
    }

    /// Keeps the newest `keep` snapshots and the logs that they need, and deletes all other snapshots and logs.
    pub(super) fn purge(&self, keep: usize) {
        let (snapshots, logs) = (self.names("snapshot."), self.names("log."));
        let oldest = snapshots[snapshots.len().saturating_sub(keep)];
        let needed = logs
            .partition_point(|first| *first <= oldest)
            .saturating_sub(1);
        let snapshots = snapshots.iter().filter(|zxid| **zxid < oldest);
        let logs = logs[..needed].iter().map(|zxid| ("log", zxid));
        for (kind, zxid) in snapshots.map(|zxid| ("snapshot", zxid)).chain(logs) {
            fs::remove_file(self.files().join(format!("{kind}.{:x}", zxid.as_u64()))).unwrap();
        }
    }

    /// Replaces the ensemble by a restored one, in the same directory.
    pub(super) async fn restore_from(&mut self, from: StateSource, target: RestoreTarget) {
        self.clear();
        restore(from, target, &self.path()).await.unwrap();
        (self.offline_at, self.uncommitted) = (None, None);
        self.db = load(&self.path());
        self.lineage = Some(format!("restored-{}", self.now_ms));
        // A real leader derives the first epoch after a restore from the wall clock. Model that as a large jump in the epoch.
        let by_clock = z(self.committed.epoch().0 + Epoch::RECOVERY_GAP, 0);
        self.committed = self.db.last_applied();
        self.now_ms += 1000;
        self.note(Bytes::new());
        self.committed = self.committed.max(by_clock);
        self.elect();
    }

    /// Advances the clock by one second, and returns the server status that a backup agent would observe.
    pub(super) fn observe(&mut self) -> Observation {
        self.now_ms += 1000;
        Observation {
            committed: self.committed,
            asked_at: timestamp(self.now_ms + self.agent_skew_ms),
            ensemble_id: self.ensemble_id.clone(),
            lineage: self.lineage.clone().filter(|_| !self.is_apache),
            digest: (!self.is_apache).then(|| self.db.digest()),
        }
    }

    pub(super) fn server(&self) -> BackupSource {
        static PROCESSES: AtomicU64 = AtomicU64::new(0);
        BackupSource {
            data_dir: self.path(),
            log_dir: self.is_apache.then(|| self.path()),
            host: "zk-1".into(),
            process: format!("p{}", PROCESSES.fetch_add(1, Ordering::Relaxed)),
        }
    }

    pub(super) async fn agent(&self, store: &Store) -> Archive {
        self.agent_with(store, None, OPTIONS).await
    }

    pub(super) async fn agent_with(
        &self,
        store: &Store,
        keys: Option<Arc<Keys>>,
        options: BackupOptions,
    ) -> Archive {
        let opened = Archive::open(store.clone(), keys, self.server(), options);
        opened.await.unwrap()
    }

    /// Runs a backup pass that must succeed, followed by the verification of the backup if that is due.
    pub(super) async fn back_up(&mut self, agent: &mut Archive) {
        agent.pass(&self.observe()).await.unwrap();
        if let Some(proof) = agent.read_back_if_due() {
            agent.record_read_back(proof.await).await.unwrap();
        }
    }
}
