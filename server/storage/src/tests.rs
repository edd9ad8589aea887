//! Tests of the whole storage crate, and their shared helpers. The state under test is just the list of applied zxids.

mod crash;
mod damage;
mod edge_cases;
mod hold;
mod inspect;
mod learners;
mod live_log;
mod log_dir;
mod lost_data;
mod purge;
mod read_errors;
mod scenarios;
mod second_faults;
mod std_fs;
mod sync_rounds;
mod tolerated_damage;
mod volumes;

use bytes::Bytes;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use zk_wire::recovery::SetAside;
use zk_wire::snapshot::{ACL_OPEN_UNSAFE, BodyWriter, SnapshotItem};
use zk_wire::timeline::Timeline;
use zk_wire::txn::{Txn, TxnBody, TxnHeader};
use zk_wire::{Epoch, SessionId, StatPersisted, Xid, Zxid};

use crate::mem_fs::{MemFs, Tearing};
use crate::{Fs, Recovered, RecoverySink, Storage, StorageConfig, StorageError};

pub(crate) fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// The encoded transaction that these tests log under a zxid.
fn txn(zxid: Zxid, size: usize) -> Bytes {
    Txn {
        header: TxnHeader {
            session: SessionId(7),
            xid: Xid(1),
            zxid,
            time_ms: 1_700_000_000_000,
        },
        body: TxnBody::SetData {
            path: "/h".into(),
            data: Some(vec![0xa5; size].into()),
            version: 1,
            reconfig: false,
        },
        digest: Some(42),
    }
    .encode()
}

/// Builds a snapshot body whose only payload is the list of zxids in `history`.
pub(crate) fn body(history: &[Zxid]) -> Bytes {
    let mut data = Vec::new();
    for zxid in history {
        data.extend_from_slice(&zxid.as_u64().to_be_bytes());
    }
    let stat = StatPersisted::default();
    let mut w = BodyWriter::new([(SessionId(7), 4000)].into_iter(), &[]);
    w.node("", Some(b""), ACL_OPEN_UNSAFE, &stat);
    w.node("/h", Some(&data), ACL_OPEN_UNSAFE, &stat);
    w.finish()
}

/// A recovery sink that collects the zxids of the recovered history.
#[derive(Debug, Default)]
struct History(Vec<Zxid>);

impl RecoverySink for History {
    fn begin(&mut self, _: Zxid) {
        self.0.clear();
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        if let SnapshotItem::Node {
            data: Some(data), ..
        } = item
        {
            let zxids = data
                .chunks_exact(8)
                .map(|c| u64::from_be_bytes(c.try_into().unwrap()));
            self.0.extend(zxids.map(Zxid::from_u64));
        }
        Ok(())
    }

    fn end_snapshot(&mut self, _: Option<(Zxid, u64)>) -> Result<(), String> {
        Ok(())
    }

    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String> {
        assert_eq!(Txn::decode(raw).unwrap(), txn);
        self.0.push(txn.header.zxid);
        Ok(())
    }
}

fn config() -> StorageConfig {
    StorageConfig {
        prealloc_bytes: 8192,
        snap_retain: 2,
        ..StorageConfig::new("/data")
    }
}

/// Opens the storage and runs recovery. Returns the storage, the recovery report and the recovered zxids.
fn start<F: Fs>(
    fs: &F,
    config: StorageConfig,
) -> Result<(Storage<F>, Recovered, Vec<Zxid>), StorageError> {
    let mut storage = Storage::open(fs.clone(), config)?;
    let mut history = History::default();
    let recovered = storage.recover(&mut history)?;
    Ok((storage, recovered, history.0))
}

/// Like [`start`], but leaves the durable zxid in `quorate.mark` unset. Tests can then imitate a torn write by editing a synced
/// log, without recovery reporting lost data.
fn start_unmarked(
    fs: &MemFs,
    config: StorageConfig,
) -> Result<(Storage<MemFs>, Recovered, Vec<Zxid>), StorageError> {
    let path = config.data_dir.join("version-2/quorate.mark");
    let (started, empty) = (start(fs, config)?, MemFs::default());
    start(&empty, StorageConfig::new("/data"))?;
    fs.put(
        path.to_str().unwrap(),
        &empty.get("/data/version-2/quorate.mark"),
    );
    Ok(started)
}

impl MemFs {
    /// Returns the sorted names of the files in `dir`, without `quorate.mark` and the timeline file.
    fn data_files(&self, dir: &str) -> Vec<String> {
        let mut names = self.names(dir);
        names.retain(|name| name != crate::mark::FILE && name != crate::timeline::FILE);
        names
    }
}

impl<F: Fs> Storage<F> {
    /// Writes the timeline and then `currentEpoch`, as the core does.
    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        self.write_timeline(&Timeline {
            epoch,
            ..Timeline::default()
        })?;
        self.write_current_epoch(epoch)
    }

    /// Installs a leader's snapshot that is taken to include the whole local history, so that no local files are set aside.
    pub(crate) fn replace_history(
        &mut self,
        zxid: Zxid,
        body: impl IntoIterator<Item = Bytes>,
        digest: (Zxid, u64),
    ) -> Result<(), StorageError> {
        let timeline = Timeline {
            epoch: Epoch(u32::MAX),
            ..Timeline::default()
        };
        self.install_snapshot(zxid, body, digest, &timeline, SetAside::Nothing)
    }
}

/// Appends a transaction for each zxid, and flushes once.
fn log<F: Fs>(storage: &mut Storage<F>, zxids: &[Zxid]) {
    for zxid in zxids {
        storage.append(*zxid, &txn(*zxid, 20)).unwrap();
    }
    storage.flush().unwrap();
}

/// A seeded source of random choices.
#[derive(Debug, Clone)]
pub(crate) struct SeededRng(ChaCha8Rng);

impl SeededRng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    fn below(&mut self, n: usize) -> usize {
        usize::try_from(self.0.next_u64() % n as u64).unwrap()
    }

    pub(crate) fn cut_power(&mut self, fs: &MemFs, tearing: Tearing) {
        fs.lose_power(tearing, |n| self.below(n));
    }
}
