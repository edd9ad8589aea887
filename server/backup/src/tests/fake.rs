//! A server as far as its files go.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use tempfile::TempDir;
use zk_core::db::Database;
use zk_storage::{StdFs, Storage, StorageConfig, TruncOutcome};
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{Acl, Epoch, SessionId, Xid, Zxid};

use crate::replay::Replay;
use crate::{Archive, BackupError, Options, Pass, Place, Server, Store};

/// Who holds locks.
pub(super) const SESSION: SessionId = SessionId(0x0700);

/// Writes the files of a server. Each transaction has the time of its counter, in seconds.
pub(super) struct Fake {
    dir: TempDir,
    storage: Storage<StdFs>,
    pub(super) db: Database,
    /// Before it, another ensemble has other times.
    began: i64,
}

fn open(dir: &Path) -> Storage<StdFs> {
    let config = StorageConfig {
        prealloc_bytes: 4096,
        snap_retain: 1,
        ..StorageConfig::new(dir)
    };
    Storage::open(StdFs, config).unwrap()
}

impl Fake {
    /// With an empty directory.
    pub(super) fn new(began: i64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut storage = open(dir.path());
        storage.recover(&mut Replay::default()).unwrap();
        Self {
            dir,
            storage,
            db: Database::new(),
            began,
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    pub(super) fn last(&self) -> Zxid {
        self.db.last_applied()
    }

    fn log(&mut self, zxid: Zxid, body: TxnBody) {
        let header = TxnHeader {
            session: SESSION,
            xid: Xid(1),
            zxid,
            time_ms: self.began + i64::from(zxid.counter()) * 1000,
        };
        let mut txn = Txn {
            header,
            body,
            digest: None,
        };
        self.db.apply(&txn, &mut Vec::new());
        txn.digest = Some(self.db.digest());
        self.storage.append(zxid, &txn.encode()).unwrap();
        self.storage.flush().unwrap();
    }

    /// Creates a node for each of some transactions of an epoch.
    pub(super) fn write(&mut self, epoch: u32, counters: std::ops::RangeInclusive<u32>) {
        for counter in counters {
            let zxid = Zxid::new(Epoch(epoch), counter);
            let body = create(&format!("/n{zxid}"), CreateKind::Persistent);
            self.log(zxid, body);
        }
    }

    /// Opens a session and takes a lock: two transactions.
    pub(super) fn lock(&mut self, epoch: u32, counter: u32) {
        let timeout_ms = 4000;
        let zxid = |counter| Zxid::new(Epoch(epoch), counter);
        self.log(zxid(counter), TxnBody::CreateSession { timeout_ms });
        let node = create("/lock", CreateKind::Ephemeral);
        self.log(zxid(counter + 1), node);
    }

    /// Writes a snapshot, and removes what only older ones need.
    pub(super) fn snapshot(&mut self) {
        self.storage.roll().unwrap();
        let (zxid, digest) = (self.last(), self.db.digest());
        let job = (self.storage).snapshot_job(zxid, self.db.snapshot(), (zxid, digest));
        job.unwrap().run().unwrap();
    }

    /// A leader has the server forget what comes after `to`.
    pub(super) fn cut(&mut self, to: Zxid) {
        let outcome = self.storage.truncate_log(to).unwrap();
        assert!(matches!(outcome, TruncOutcome::Truncated { .. }));
        let mut replay = Replay::default();
        self.storage.recover(&mut replay).unwrap();
        self.db = replay.finish().unwrap().0;
    }

    /// A leader sends its whole state, at `zxid`.
    pub(super) fn replace(&mut self, zxid: Zxid) {
        let state = &self.db;
        let digest = (zxid, state.digest());
        (self.storage)
            .install_snapshot(zxid, state.snapshot(), digest)
            .unwrap();
    }

    /// An agent beside it.
    pub(super) async fn agent(&self, store: &Store) -> Result<Archive, BackupError> {
        self.agent_with(store, false).await
    }

    pub(super) async fn agent_with(
        &self,
        store: &Store,
        after_restore: bool,
    ) -> Result<Archive, BackupError> {
        let server = Server {
            data_dir: self.path(),
            log_dir: self.path(),
            place: Place {
                host: "a".into(),
                ensemble: None,
                directory: self.path().display().to_string(),
            },
            process: format!("{:?}", std::time::Instant::now()),
        };
        let options = Options {
            log_every: Duration::from_secs(30),
            snapshot_every: Duration::ZERO,
            keep: Duration::from_secs(14 * 86_400),
            after_restore,
        };
        Archive::open(store.clone(), None, server, options).await
    }
}

/// What the server says: everything up to `committed` is.
pub(super) fn until(committed: Zxid) -> Pass {
    Pass {
        committed,
        asked_at: Timestamp::now(),
        ensemble_id: None,
    }
}

fn create(path: &str, kind: CreateKind) -> TxnBody {
    TxnBody::Create(CreateTxn {
        path: path.into(),
        data: Some(vec![7; 20].into()),
        acl: Some(vec![Acl::world(31)]),
        kind,
        parent_cversion: -1,
        create2: false,
    })
}
