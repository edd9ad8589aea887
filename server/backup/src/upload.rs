//! Files on their way into a backup.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tracing::{debug, warn};
use zk_storage::inspect::{SnapshotFile, read_snapshot};
use zk_wire::Zxid;
use zk_wire::snapshot::SnapshotItem;

use crate::error::BackupError;
use crate::keys::{Keys, SUFFIX};
use crate::manifest::{FILES, MARKS, Mark, Piece};
use crate::source::hex;
use crate::store::Store;
use crate::tail::Part;

/// Parts of a snapshot that are sent at once.
const PARTS: usize = 4;
/// Bytes that are read of it at once.
const CHUNK_LEN: usize = 256 << 10;
/// Chunks that wait to be sent.
const CHUNKS: usize = 16;

/// Uploads a part of the log.
pub(crate) async fn log(
    store: &Store,
    keys: Option<&Arc<Keys>>,
    part: Part,
) -> Result<Piece, BackupError> {
    let plain_size = part.bytes.len() as u64;
    let mut name = format!("log.{:x}", part.first.as_u64());
    let mut bytes = part.bytes;
    if let Some(keys) = keys {
        name.push_str(SUFFIX);
        let sealed = seal(keys, &bytes);
        bytes = sealed.map_err(|e| BackupError::of_io(&name, e))?;
    }
    let piece = Piece {
        size: bytes.len() as u64,
        plain_size,
        sha256: hex(&Sha256::digest(&bytes)),
        first_zxid: part.first,
        last_zxid: part.last,
        earliest: part.earliest,
        time: part.time,
        name,
    };
    store.write(&piece.path(), bytes.into()).await?;
    Ok(piece)
}

fn seal(keys: &Keys, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut to = keys.encrypt(Vec::new())?;
    to.write_all(bytes)?;
    to.finish()
}

/// What a snapshot holds, as far as a backup wants to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Content {
    /// The last transaction that may be in it.
    pub(crate) last: Zxid,
    /// Of its oldest nodes.
    pub(crate) marks: Vec<Mark>,
    /// Whether it has one of the nodes that were looked for.
    pub(crate) has_known: bool,
}

/// Reads and checks a snapshot of a server; looks for nodes that are `known`.
fn examine(snapshot: &SnapshotFile, known: &[Mark]) -> Result<Content, BackupError> {
    let (mut marks, mut has_known) = (Vec::new(), false);
    let end = read_snapshot(&snapshot.path, &mut |_, item| {
        if let SnapshotItem::Node { stat, .. } = item
            && stat.czxid > 0
        {
            let mark = Mark {
                czxid: stat.czxid,
                ctime: stat.ctime,
            };
            has_known |= known.contains(&mark);
            if marks.len() < MARKS || marks.last().is_some_and(|last| mark < *last) {
                let at = marks.partition_point(|other| *other < mark);
                marks.insert(at, mark);
                marks.truncate(MARKS);
            }
        }
        Ok(())
    })?;
    let of_digest = end.digest.map(|(zxid, _)| zxid);
    let last = end.last_zxid.max(of_digest).max(Some(snapshot.zxid));
    Ok(Content {
        last: last.unwrap_or_default(),
        marks,
        has_known,
    })
}

/// The first snapshot that is whole and has nothing later than `through`.
pub(crate) fn usable(
    snapshots: impl Iterator<Item = SnapshotFile>,
    known: &[Mark],
    through: Zxid,
) -> Result<Option<(SnapshotFile, Content)>, BackupError> {
    for snapshot in snapshots.filter(|s| s.zxid <= through && (s.complete || s.compressed)) {
        match examine(&snapshot, known) {
            Ok(content) if content.last <= through => return Ok(Some((snapshot, content))),
            Ok(_) => {}
            Err(BackupError::Storage(e)) if e.is_damage() => {
                warn!("{e}; looking for an older snapshot");
            }
            Err(e) => return Err(e),
        }
    }
    Ok(None)
}

/// Uploads a snapshot file as it is, piece by piece.
pub(crate) async fn snapshot(
    store: &Store,
    keys: Option<&Arc<Keys>>,
    snapshot: &SnapshotFile,
    content: &Content,
) -> Result<Piece, BackupError> {
    let file = snapshot.path.file_name().unwrap_or_default();
    let mut name = file.to_string_lossy().into_owned();
    if keys.is_some() {
        name.push_str(SUFFIX);
    }
    let (sender, mut chunks) = mpsc::channel(CHUNKS);
    let (path, keys) = (snapshot.path.clone(), keys.cloned());
    let reading = tokio::task::spawn_blocking(move || read(&path, keys.as_deref(), sender));
    let mut upload = store.upload(&format!("{FILES}/{name}")).await?;
    let (mut size, mut sum) = (0, Sha256::new());
    while let Some(chunk) = chunks.recv().await {
        let chunk: Bytes = chunk;
        size += chunk.len() as u64;
        sum.update(&chunk);
        if let Err(e) = upload.wait_for_capacity(PARTS).await {
            return Err(given_up(store, upload, store.wrap(e)).await);
        }
        upload.put(chunk);
    }
    let (plain_size, time) = match reading.await? {
        Ok(read) => read,
        Err(source) => {
            let path = snapshot.path.clone();
            return Err(given_up(store, upload, BackupError::File { path, source }).await);
        }
    };
    upload.finish().await.map_err(|e| store.wrap(e))?;
    Ok(Piece {
        name,
        size,
        plain_size,
        sha256: hex(&sum.finalize()),
        first_zxid: snapshot.zxid,
        last_zxid: content.last,
        earliest: time,
        time,
    })
}

/// Removes what was sent of a file that does not come to its end.
async fn given_up(
    store: &Store,
    upload: object_store::WriteMultipart,
    why: BackupError,
) -> BackupError {
    if let Err(e) = upload.abort().await {
        debug!("{}: an unfinished upload stays: {e}", store.url());
    }
    why
}

/// Reads a file and sends it in chunks, encrypted where there are keys; gives its length and when it was written.
fn read(path: &Path, keys: Option<&Keys>, to: mpsc::Sender<Bytes>) -> io::Result<(u64, Timestamp)> {
    let mut file = zk_storage::open_snapshot(path)?;
    let written = file.metadata()?.modified()?;
    let time = Timestamp::try_from(written).map_err(io::Error::other)?;
    let mut to = Chunks {
        to,
        chunk: Vec::with_capacity(CHUNK_LEN),
    };
    let len = match keys {
        None => io::copy(&mut file, &mut to)?,
        Some(keys) => {
            let mut sealed = keys.encrypt(to)?;
            let len = io::copy(&mut file, &mut sealed)?;
            to = sealed.finish()?;
            len
        }
    };
    to.flush()?;
    Ok((len, time))
}

/// Gathers what is written into chunks.
struct Chunks {
    to: mpsc::Sender<Bytes>,
    chunk: Vec<u8>,
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK_LEN {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::replace(&mut self.chunk, Vec::with_capacity(CHUNK_LEN));
        let sent = self.to.blocking_send(chunk.into());
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
