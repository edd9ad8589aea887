//! The files of a backup as a file system that can only be read: what recovers a server's directory reads a backup,
//! too, and no disk has to hold a copy.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use zk_storage::{Fs, FsFile};

use crate::error::BackupError;
use crate::keys::{Keys, SUFFIX};
use crate::manifest::Piece;
use crate::store::Store;

/// Logs that are fetched at once, before they are read.
const FETCHES: usize = 8;
/// Longest log file that is read: a record can have 64 MB.
const LOG_LEN_MAX: u64 = 128 << 20;

/// The files that lead to a state. To be used by threads that may wait.
#[derive(Clone)]
pub(crate) struct Source {
    store: Store,
    keys: Option<Arc<Keys>>,
    files: Arc<BTreeMap<String, Piece>>,
    runtime: Handle,
    logs: Arc<Mutex<Logs>>,
}

/// Logs come in the order in which they are read.
struct Logs {
    ahead: mpsc::Receiver<(String, Result<Bytes, BackupError>)>,
    current: Option<(String, Bytes)>,
}

impl Source {
    /// Starts to fetch. The logs are in the order in which they will be read.
    pub(crate) fn new(
        store: Store,
        keys: Option<Arc<Keys>>,
        snapshot: Option<&Piece>,
        logs: &[Piece],
    ) -> Self {
        let named = snapshot.into_iter().chain(logs);
        let files = named.map(|piece| (piece.plain_name().to_owned(), piece.clone()));
        let files = Arc::new(files.collect());
        let (sender, ahead) = mpsc::channel(1);
        let logs = logs.to_vec();
        let (from, with) = (store.clone(), keys.clone());
        let runtime = Handle::current();
        runtime.spawn(async move {
            let fetched = futures::stream::iter(logs).map(|log| {
                let (store, keys) = (from.clone(), with.clone());
                async move {
                    let bytes = fetch(&store, keys.as_deref(), &log).await;
                    (log.plain_name().to_owned(), bytes)
                }
            });
            let mut fetched = std::pin::pin!(fetched.buffered(FETCHES));
            while let Some(log) = fetched.next().await {
                if sender.send(log).await.is_err() {
                    return;
                }
            }
        });
        Self {
            store,
            keys,
            files,
            runtime,
            logs: Arc::new(Mutex::new(Logs {
                ahead,
                current: None,
            })),
        }
    }

    fn piece(&self, path: &Path) -> io::Result<&Piece> {
        let name = path.file_name().and_then(|name| name.to_str());
        let piece = name.and_then(|name| self.files.get(name));
        piece.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn log(&self, name: &str) -> io::Result<Bytes> {
        let mut logs = self.logs.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some((current, bytes)) = &logs.current
                && current == name
            {
                return Ok(bytes.clone());
            }
            let Some((next, bytes)) = logs.ahead.blocking_recv() else {
                return Err(io::ErrorKind::NotFound.into());
            };
            logs.current = Some((next, bytes.map_err(BackupError::into_io)?));
        }
    }

    fn snapshot(&self, piece: &Piece) -> io::Result<Box<dyn Read + Send>> {
        let found = self.runtime.block_on(self.store.get(&piece.path()));
        let found = found.map_err(BackupError::into_io)?;
        let raw = Download {
            runtime: self.runtime.clone(),
            stream: found.into_stream(),
            chunk: Bytes::new(),
            sum: Some(Sha256::new()),
            piece: piece.clone(),
            store: self.store.clone(),
        };
        plain(self.keys.as_deref(), piece, raw)
    }
}

/// Takes encryption off.
fn plain<R: Read + Send + 'static>(
    keys: Option<&Keys>,
    piece: &Piece,
    raw: R,
) -> io::Result<Box<dyn Read + Send>> {
    if !piece.name.ends_with(SUFFIX) {
        return Ok(Box::new(raw));
    }
    let Some(keys) = keys else {
        let why = "it is encrypted, and there is no key".to_owned();
        let name = piece.name.clone();
        return Err(BackupError::Encrypted { name, why }.into_io());
    };
    Ok(Box::new(keys.decrypt(&piece.name, raw)?))
}

/// A whole log file, checked.
async fn fetch(store: &Store, keys: Option<&Keys>, piece: &Piece) -> Result<Bytes, BackupError> {
    let found = store.get(&piece.path()).await?;
    if found.meta.size != piece.size || piece.size > LOG_LEN_MAX {
        return Err(wrong_size(piece, found.meta.size));
    }
    let bytes = found.bytes().await.map_err(|e| store.wrap(e))?;
    if hex(&Sha256::digest(&bytes)) != piece.sha256 {
        return Err(wrong_sum(piece));
    }
    if !piece.name.ends_with(SUFFIX) {
        return Ok(bytes);
    }
    let mut out = Vec::new();
    let read =
        plain(keys, piece, Cursor::new(bytes)).and_then(|mut from| from.read_to_end(&mut out));
    read.map_err(|e| BackupError::of_io(&piece.name, e))?;
    Ok(out.into())
}

fn wrong_size(piece: &Piece, found: u64) -> BackupError {
    let why = format!("it has {found} bytes, and had {}", piece.size);
    BackupError::damaged(&piece.name, why)
}

fn wrong_sum(piece: &Piece) -> BackupError {
    BackupError::damaged(&piece.name, "its checksum is wrong")
}

/// Bytes as a manifest has them.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An object piece by piece, its checksum compared at the end.
struct Download {
    runtime: Handle,
    stream: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
    /// Until it was compared.
    sum: Option<Sha256>,
    piece: Piece,
    store: Store,
}

impl Read for Download {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.runtime.block_on(self.stream.next()) {
                Some(Ok(chunk)) => {
                    if let Some(sum) = &mut self.sum {
                        sum.update(&chunk);
                    }
                    self.chunk = chunk;
                }
                Some(Err(e)) => return Err(self.store.wrap(e).into_io()),
                None => {
                    let sum = self.sum.take().map(|sum| hex(&sum.finalize()));
                    if sum.is_some_and(|sum| sum != self.piece.sha256) {
                        return Err(wrong_sum(&self.piece).into_io());
                    }
                    return Ok(0);
                }
            }
        }
        let len = self.chunk.len().min(out.len());
        for (to, from) in out.iter_mut().zip(self.chunk.split_to(len)) {
            *to = from;
        }
        Ok(len)
    }
}

/// There are no files to write to.
pub(crate) enum Never {}

impl FsFile for Never {
    fn write_all_at(&mut self, _: &[u8], _: u64) -> io::Result<()> {
        match *self {}
    }

    fn set_len(&mut self, _: u64) -> io::Result<()> {
        match *self {}
    }

    fn sync(&mut self) -> io::Result<()> {
        match *self {}
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Fs for Source {
    type File = Never;
    type Reader = Box<dyn Read + Send>;
    type Lock = ();

    fn open_read(&self, path: &Path, offset: u64) -> io::Result<Self::Reader> {
        let piece = self.piece(path)?;
        if piece.plain_name().starts_with("log.") {
            let mut bytes = Cursor::new(self.log(piece.plain_name())?);
            bytes.set_position(offset);
            return Ok(Box::new(bytes));
        }
        let mut reader = self.snapshot(piece)?;
        io::copy(&mut reader.by_ref().take(offset), &mut io::sink())?;
        Ok(reader)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        match self.piece(path) {
            Ok(piece) => Ok(Some(piece.plain_size)),
            // Files of steps that a crash interrupted.
            Err(_) => Ok(None),
        }
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        Ok(self.files.keys().cloned().collect())
    }

    fn is_dir(&self, _: &Path) -> io::Result<bool> {
        Ok(true)
    }

    fn create(&self, _: &Path) -> io::Result<Never> {
        refused()
    }

    fn open_write(&self, _: &Path) -> io::Result<Never> {
        refused()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn check_writable(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn lock_dir(&self, _: &Path) -> io::Result<Option<()>> {
        refused()
    }
}
