//! Uploads log and snapshot objects, encrypting them if the agent has keys.

use std::io::{self, Write};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use tokio::sync::mpsc;
use zk_core::db::Database;
use zk_wire::Zxid;

use crate::download::decode_log;
use crate::error::BackupError;
use crate::format::{DATA_FOLDER, DataObject, EXTRA, sha256, to_hex};
use crate::keys::{Keys, SUFFIX};
use crate::server_dir::Batch;
use crate::store::{CreateOutcome, Store};

/// The size in bytes of each part of a multipart upload, except the last. S3's limit of 10,000 parts caps a snapshot at
/// about 78 GiB.
const PART_LEN: usize = 8 << 20;

/// The policy for choosing between `version-2/` and `extra/` when a log object is uploaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// Upload to `version-2/`. If a killed agent left an object of the same name, reuse that object if its transactions
    /// are a prefix of those to upload, and otherwise upload to `extra/`.
    Append,
    /// Upload to `version-2/` if the name is free, and otherwise to `extra/`. Used to replace a lost log.
    Replace,
    /// Upload to `extra/`, because the preceding log is not in `version-2/` either.
    Extra,
}

/// Uploads the snapshots and logs of one agent.
#[derive(Debug)]
pub(crate) struct Uploader {
    pub(crate) store: Store,
    pub(crate) keys: Option<Arc<Keys>>,
    /// The agent's random process id. Together with `extra_count`, it makes the names in `extra/` unique.
    process: String,
    extra_count: u64,
}

impl Uploader {
    pub(crate) fn new(store: Store, keys: Option<Arc<Keys>>, process: String) -> Self {
        Self {
            store,
            keys,
            process,
            extra_count: 0,
        }
    }

    fn name(&self, kind: &str, zxid: Zxid) -> String {
        let suffix = if self.keys.is_some() { SUFFIX } else { "" };
        format!("{kind}.{:x}{suffix}", zxid.as_u64())
    }

    fn extra_path(&mut self, name: &str) -> String {
        self.extra_count += 1;
        format!("{EXTRA}/{}-{}_{name}", self.process, self.extra_count)
    }

    /// Uploads a batch of transactions as a log object. Returns the object and the transactions in it, which are only a
    /// prefix of the batch if an object left by a killed agent was reused instead.
    pub(crate) async fn log(
        &mut self,
        batch: Batch,
        placement: Placement,
    ) -> Result<(DataObject, Batch), BackupError> {
        let name = self.name("log", batch.first);
        let stored = match &self.keys {
            Some(keys) => {
                encrypt(keys, &batch.bytes).map_err(|e| BackupError::from_io(&name, e))?
            }
            None => batch.bytes.clone(),
        };
        let (path, stored) = (format!("{DATA_FOLDER}/{name}"), Bytes::from(stored));
        if placement != Placement::Extra {
            let CreateOutcome::Exists(found) = self.store.create(&path, stored.clone()).await?
            else {
                return Ok((describe(path, &stored, &batch), batch));
            };
            let records = decode_log(self.keys.as_deref(), &path, found.clone());
            let orphan = records.ok().and_then(Batch::from_records);
            let is_prefix = |orphan: &Batch| batch.bytes.starts_with(&orphan.bytes);
            if let Some(orphan) = orphan.filter(|o| placement == Placement::Append && is_prefix(o))
            {
                return Ok((describe(path, &found, &orphan), orphan));
            }
        }
        let path = self.extra_path(&name);
        self.create_new(&path, stored.clone()).await?;
        Ok((describe(path, &stored, &batch), batch))
    }

    async fn create_new(&self, path: &str, content: Bytes) -> Result<(), BackupError> {
        match self.store.create(path, content).await? {
            CreateOutcome::Written => Ok(()),
            CreateOutcome::Exists(_) => Err(BackupError::Conflict { name: path.into() }),
        }
    }

    /// Serializes a database and streams it to the store as a snapshot object.
    pub(crate) async fn snapshot(&mut self, state: Database) -> Result<DataObject, BackupError> {
        let zxid = state.last_applied();
        let name = self.name("snapshot", zxid);
        let mut path = format!("{DATA_FOLDER}/{name}");
        if self.store.exists(&path).await? {
            path = self.extra_path(&name);
        }
        let (sender, mut parts) = mpsc::channel(1);
        let keys = self.keys.clone();
        let writing =
            tokio::task::spawn_blocking(move || serialize(&state, keys.as_deref(), sender));
        let (mut size, mut sum, mut upload) = (0, Context::new(&SHA256), None);
        // Only the last part is shorter than `PART_LEN`. Hold it back, so that a small snapshot needs no multipart
        // upload.
        let mut last = Bytes::new();
        while let Some(part) = parts.recv().await {
            size += part.len() as u64;
            sum.update(&part);
            if part.len() < PART_LEN {
                last = part;
                continue;
            }
            let upload = match &mut upload {
                Some(upload) => upload,
                none => none.insert(self.store.upload(&path).await?),
            };
            upload.put(part).await?;
        }
        let plain_size = writing.await?.map_err(|e| BackupError::from_io(&path, e))?;
        match upload {
            None => self.create_new(&path, last).await?,
            Some(mut upload) => {
                if !last.is_empty() {
                    upload.put(last).await?;
                }
                upload.finish().await?;
            }
        }
        Ok(DataObject {
            path,
            size,
            plain_size,
            sha256: Some(to_hex(sum.finish().as_ref())),
            first_zxid: zxid,
            last_zxid: zxid,
        })
    }
}

fn describe(path: String, stored: &[u8], batch: &Batch) -> DataObject {
    DataObject {
        path,
        size: stored.len() as u64,
        plain_size: batch.bytes.len() as u64,
        sha256: Some(sha256(stored)),
        first_zxid: batch.first,
        last_zxid: batch.last,
    }
}

fn encrypt(keys: &Keys, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut to = keys.encrypt(Vec::new())?;
    to.write_all(bytes)?;
    to.finish()
}

/// Serializes a database as a snapshot file and sends it to `to` in parts. Returns the size before encryption.
fn serialize(state: &Database, keys: Option<&Keys>, to: mpsc::Sender<Bytes>) -> io::Result<u64> {
    let mut to = PartWriter {
        to,
        part: Vec::new(),
    };
    let (body, zxid, digest) = (state.snapshot(), state.last_applied(), state.digest());
    let len = match keys {
        None => zk_storage::snapshot_file(&mut to, body, zxid, digest)?,
        Some(keys) => {
            let mut sealed = keys.encrypt(to)?;
            let len = zk_storage::snapshot_file(&mut sealed, body, zxid, digest)?;
            to = sealed.finish()?;
            len
        }
    };
    to.send()?;
    Ok(len)
}

/// A writer that splits its input into parts of equal size, as some stores require for multipart uploads.
struct PartWriter {
    to: mpsc::Sender<Bytes>,
    part: Vec<u8>,
}

impl PartWriter {
    fn send(&mut self) -> io::Result<()> {
        let sent = self.to.blocking_send(std::mem::take(&mut self.part).into());
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (fitting, _) = bytes.split_at(bytes.len().min(PART_LEN - self.part.len()));
        self.part.extend_from_slice(fitting);
        if self.part.len() == PART_LEN {
            self.send()?;
            self.part.reserve_exact(PART_LEN);
        }
        Ok(fitting.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
