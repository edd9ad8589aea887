//! Downloads a backup's snapshots and logs, verifies their checksums, and replays them, without temporary files.

use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::{Buf, Bytes};
use futures::{Stream, StreamExt, stream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use zk_storage::RecoverySink;
use zk_storage::inspect::{self, follows};
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use crate::catalog::ReplayPlan;
use crate::error::BackupError;
use crate::format::{DataObject, sha256, to_hex};
use crate::keys::{Keys, SUFFIX};
use crate::replay::Replay;
use crate::store::{Download, LOG_LEN_MAX, Store};

/// The maximum number of log objects that are downloaded concurrently.
const CONCURRENT_FETCHES: usize = 8;

/// The maximum number of chunks of a snapshot that are downloaded ahead of its reader.
const CHUNKS_AHEAD: usize = 8;

/// The number of bytes to download to be sure of having the whole age header of an encrypted object.
const HEADER_LEN_MAX: usize = 64 << 10;

/// Receives progress reports while a backup is read.
pub trait Progress: Send + Sync + std::fmt::Debug {
    /// Reports that the restore target was resolved to `zxid`. `reason` explains a choice that is not obvious.
    fn target_resolved(&self, _zxid: Zxid, _reason: Option<&str>) {}
    /// Reports the start of a download, and its total size in bytes.
    fn start(&self, _bytes: u64) {}
    /// Reports that this many more bytes were downloaded.
    fn advance(&self, _bytes: u64) {}
}

impl Progress for () {}

/// Downloads, decrypts and verifies the objects of a backup.
#[derive(Debug, Clone)]
pub struct Reader {
    /// The object store folder that holds the backup.
    pub store: Store,
    /// The decryption keys, for an encrypted backup.
    pub keys: Option<Arc<Keys>>,
    /// The receiver of download progress reports.
    pub progress: Arc<dyn Progress>,
}

/// The transactions of a log object, each decoded and as raw bytes.
pub(crate) type Records = Vec<(Txn, Bytes)>;

impl Reader {
    /// Creates a reader that reports no progress.
    #[must_use]
    pub fn new(store: Store, keys: Option<Arc<Keys>>) -> Self {
        Self {
            store,
            keys,
            progress: Arc::new(()),
        }
    }

    /// Downloads a log object and verifies its size and checksum. Does not decrypt it.
    pub(crate) async fn fetch(&self, piece: &DataObject) -> Result<Bytes, BackupError> {
        let found = self.store.read(&piece.path, LOG_LEN_MAX).await?;
        let stored = found.ok_or_else(|| missing(piece))?;
        check_size(piece, stored.len() as u64)?;
        check_sum(piece, &sha256(&stored))?;
        self.progress.advance(piece.size);
        Ok(stored)
    }

    pub(crate) fn decode(&self, piece: &DataObject, stored: Bytes) -> Result<Records, BackupError> {
        decode_log(self.keys.as_deref(), &piece.path, stored)
    }

    /// Returns false only if the object's age header shows that none of the reader's keys can decrypt it.
    pub(crate) async fn has_key_for(&self, piece: &DataObject) -> Result<bool, BackupError> {
        let Some(mut download) = self.store.download(&piece.path).await? else {
            return Ok(true);
        };
        let mut head = Vec::new();
        while head.len() < HEADER_LEN_MAX
            && let Some(chunk) = download.next().await?
        {
            head.extend_from_slice(&chunk);
        }
        let opened = decrypted(self.keys.as_deref(), &piece.path, Cursor::new(head));
        let error = opened.err().map(|e| BackupError::from_io(&piece.path, e));
        Ok(!matches!(error, Some(BackupError::Encrypted { .. })))
    }

    /// Downloads logs concurrently and yields them in the given order. They are not decoded yet, to save memory.
    pub(crate) fn fetch_logs(
        &self,
        pieces: Vec<DataObject>,
    ) -> impl Stream<Item = Result<Bytes, BackupError>> + Send + Unpin + use<> {
        let reader = self.clone();
        let fetch = move |piece: DataObject| {
            let reader = reader.clone();
            async move { reader.fetch(&piece).await }
        };
        stream::iter(pieces)
            .map(fetch)
            .buffered(CONCURRENT_FETCHES)
            .boxed()
    }

    /// Downloads and replays the snapshot and logs of a plan. Blocks, so call it from a blocking thread of a Tokio
    /// runtime.
    ///
    /// # Errors
    /// Fails with [`BackupError::LogUnreadable`] if a log is missing or damaged. Also fails if the snapshot is
    /// unreadable, a request to the store fails, or the replay does not reach the target with the right digest.
    pub(crate) fn replay(&self, plan: &ReplayPlan) -> Result<Replay, BackupError> {
        let runtime = Handle::current();
        self.progress.start(plan.objects().map(|p| p.size).sum());
        let mut replay = Replay::default();
        self.load_snapshot(&runtime, &plan.snapshot.piece, &mut replay)?;
        let (sender, mut fetched) = mpsc::channel(1);
        let mut logs = self.fetch_logs(plan.logs.iter().map(|(p, _)| p.clone()).collect());
        runtime.spawn(async move {
            while let Some(log) = logs.next().await
                && sender.send(log).await.is_ok()
            {}
        });
        let limit = (!plan.is_open_ended).then_some(plan.target);
        let mut has_passed = false;
        for (piece, after) in &plan.logs {
            if has_passed || limit.is_some_and(|limit| replay.last() >= limit) {
                break;
            }
            let reached = replay.last();
            let stored = fetched
                .blocking_recv()
                .unwrap_or_else(|| Err(missing(piece)));
            let records = stored.and_then(|stored| self.decode(piece, stored));
            let applied = records.and_then(|r| apply_log(&mut replay, piece, *after, r, limit));
            has_passed = applied.map_err(|error| error.with_last_restorable(reached))?;
        }
        // A target zxid with counter 0 is the start of an epoch and has no transaction, so it is enough that the log
        // continues past it.
        if replay.last() < plan.target && !(has_passed && plan.target.counter() == 0) {
            return Err(BackupError::NoSuchZxid {
                zxid: plan.target,
                before: replay.last(),
            });
        }
        replay.check()?;
        Ok(replay)
    }

    fn load_snapshot(
        &self,
        runtime: &Handle,
        piece: &DataObject,
        into: &mut Replay,
    ) -> Result<(), BackupError> {
        let open = || {
            let found = runtime.block_on(self.store.download(&piece.path));
            let download = found.and_then(|found| found.ok_or_else(|| missing(piece)));
            let download = download.map_err(BackupError::into_io)?;
            check_size(piece, download.size).map_err(BackupError::into_io)?;
            let checked =
                BlockingDownload::start(download, Some(piece.clone()), self.progress.clone());
            decrypted(self.keys.as_deref(), &piece.path, checked)
        };
        let name = piece.name();
        let name = Path::new(name.strip_suffix(SUFFIX).unwrap_or(name));
        into.begin(piece.first_zxid);
        let end = inspect::read_snapshot_stream(name, piece.plain_size, open, into);
        let end = end.map_err(|error| BackupError::from_storage(&piece.path, error))?;
        (into.end_snapshot(end.digest)).map_err(|why| BackupError::damaged(&piece.path, why))
    }
}

/// Applies a log's transactions up to the zxid `limit`. Returns true if the log has a journal record and continues past
/// `limit`, which proves that no transaction up to `limit` is missing.
fn apply_log(
    replay: &mut Replay,
    piece: &DataObject,
    after: Option<Zxid>,
    records: Records,
    limit: Option<Zxid>,
) -> Result<bool, BackupError> {
    let reached = replay.last();
    let gap = BackupError::Gap {
        after: reached,
        until: piece.first_zxid,
    };
    if after.is_some_and(|after| after > reached) {
        return Err(gap);
    }
    for (txn, raw) in records {
        let (zxid, last) = (txn.header.zxid, replay.last());
        if zxid <= reached {
            continue;
        }
        // If a log without a journal record starts a new epoch, only a digest can show that the previous epoch is
        // complete. A log that lacks the digests of its predecessors may be another ensemble's.
        let is_next = last.next() == Some(zxid) && replay.compared == 0;
        let is_proven = after.is_some() || is_next || txn.digest.is_some();
        if !follows(last, zxid) || !is_proven {
            return Err(gap);
        }
        if limit.is_some_and(|limit| zxid > limit) {
            return Ok(after.is_some());
        }
        (replay.txn(txn, raw)).map_err(|why| BackupError::damaged(&piece.path, why))?;
    }
    Ok(false)
}

pub(crate) fn decode_log(
    keys: Option<&Keys>,
    path: &str,
    stored: Bytes,
) -> Result<Records, BackupError> {
    let mut plain = Vec::new();
    let read =
        decrypted(keys, path, Cursor::new(stored)).and_then(|mut r| r.read_to_end(&mut plain));
    read.map_err(|error| BackupError::from_io(path, error))?;
    inspect::decode_log(Path::new(path), plain.into())
        .map_err(|e| BackupError::from_storage(path, e))
}

fn decrypted<R: Read + 'static>(
    keys: Option<&Keys>,
    path: &str,
    raw: R,
) -> io::Result<Box<dyn Read>> {
    if !path.ends_with(SUFFIX) {
        return Ok(Box::new(raw));
    }
    let Some(keys) = keys else {
        let (name, why) = (path.to_owned(), "there is no key".to_owned());
        return Err(BackupError::Encrypted { name, reason: why }.into_io());
    };
    Ok(Box::new(keys.decrypt(path, raw)?))
}

fn missing(piece: &DataObject) -> BackupError {
    let name = piece.path.clone();
    BackupError::Missing { name }
}

fn check_size(piece: &DataObject, found: u64) -> Result<(), BackupError> {
    if found == piece.size {
        return Ok(());
    }
    let why = format!("it has {found} bytes, and had {}", piece.size);
    Err(BackupError::damaged(&piece.path, why))
}

fn check_sum(piece: &DataObject, found: &str) -> Result<(), BackupError> {
    match piece.sha256.as_ref().is_none_or(|known| known == found) {
        true => Ok(()),
        false => Err(BackupError::damaged(&piece.path, "its checksum is wrong")),
    }
}

/// Adapts an async download to a blocking `Read`. A task downloads and hashes ahead of the reader, so that this work
/// overlaps with building the tree. Its errors wrap a [`BackupError`].
pub(crate) struct BlockingDownload {
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    /// `None` once the reader has received the task's result.
    task: Option<JoinHandle<Result<(), BackupError>>>,
    /// Whether the task has succeeded. A read after a failure must not report a regular end.
    is_complete: bool,
    progress: Arc<dyn Progress>,
}

impl BlockingDownload {
    /// Starts the task. With `expected`, the read at the end of the stream fails if the checksum differs.
    pub(crate) fn start(
        mut download: Download,
        expected: Option<DataObject>,
        progress: Arc<dyn Progress>,
    ) -> Self {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let task = tokio::spawn(async move {
            let mut sum = Context::new(&SHA256);
            while let Some(chunk) = download.next().await? {
                sum.update(&chunk);
                if sender.send(chunk).await.is_err() {
                    // The reader has been dropped.
                    return Ok(());
                }
            }
            expected.map_or(Ok(()), |piece| {
                check_sum(&piece, &to_hex(sum.finish().as_ref()))
            })
        });
        Self {
            chunks,
            chunk: Bytes::new(),
            task: Some(task),
            is_complete: false,
            progress,
        }
    }
}

impl Read for BlockingDownload {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.chunks.blocking_recv() else {
                if let Some(task) = self.task.take() {
                    Handle::current()
                        .block_on(task)?
                        .map_err(BackupError::into_io)?;
                    self.is_complete = true;
                }
                return match self.is_complete {
                    true => Ok(0),
                    false => Err(io::Error::other("the download has failed")),
                };
            };
            self.progress.advance(chunk.len() as u64);
            self.chunk = chunk;
        }
        (&mut self.chunk).reader().read(out)
    }
}
