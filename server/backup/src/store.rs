//! A folder in an object store, whose objects are created and deleted but never overwritten.
//!
//! Stores differ in their support for conditional writes, HEAD requests and upload checksums, so each is detected by
//! trying it. Some of the detection matches on error text, because the client exposes HTTP errors only as text.

mod connect;
mod file_upload;
mod transfer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode};
use tracing::info;

pub(crate) use self::transfer::Download;
use crate::error::BackupError;

/// The maximum size in bytes of a log object that is read. A single transaction can be as large as 64 MiB.
pub(crate) const LOG_LEN_MAX: u64 = 128 << 20;

/// The base delay of the exponential backoff before an interrupted transfer is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A client for one folder in an object store or on a local file system.
#[derive(Debug, Clone)]
pub struct Store {
    url: String,
    folder: Path,
    plain: Arc<dyn ObjectStore>,
    /// A second client that adds checksums to uploads. S3 Object Lock requires them, but some other stores reject them.
    pub(crate) with_checksums: Option<Arc<dyn ObjectStore>>,
    /// Maps objects to files, if the folder is on a local file system.
    files: Option<Arc<LocalFileSystem>>,
    pub(crate) retry_pause: Duration,
    shared: Arc<StoreState>,
}

/// State shared by all clones of a [`Store`]: the detected capabilities of the store, and the uploads to abort.
#[derive(Debug, Default)]
struct StoreState {
    needs_checksums: AtomicBool,
    lacks_conditional_put: AtomicBool,
    lacks_head: AtomicBool,
    abandoned: Mutex<Vec<Box<dyn MultipartUpload>>>,
}

/// The outcome of [`Store::create`].
#[derive(Debug)]
pub(crate) enum CreateOutcome {
    /// The object now has the given content, from this call or an earlier attempt.
    Written,
    /// The object already exists with different content, which is returned.
    Exists(Bytes),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_not_implemented(error: &Error) -> bool {
    matches!(error, Error::NotImplemented { .. })
        || error.to_string().contains("501 Not Implemented")
}

impl Store {
    pub(crate) fn with_client(url: &str, client: Arc<dyn ObjectStore>, folder: Path) -> Self {
        Self {
            url: url.trim_end_matches('/').to_owned(),
            folder,
            plain: client,
            with_checksums: None,
            files: None,
            retry_pause: RETRY_PAUSE,
            shared: Arc::default(),
        }
    }

    /// Returns the URL of the folder, without a trailing slash.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    fn client(&self) -> &dyn ObjectStore {
        let needed = self.shared.needs_checksums.load(Ordering::Relaxed);
        let checksummed = self.with_checksums.as_deref().filter(|_| needed);
        checksummed.unwrap_or(&*self.plain)
    }

    fn path(&self, name: &str) -> Path {
        let parts = name.split('/').map(Into::into);
        self.folder.parts().chain(parts).collect()
    }

    fn wrap(&self, source: Error) -> BackupError {
        let url = self.url.clone();
        BackupError::Store { url, source }
    }

    /// Lists the path and size of each object in a subfolder.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, BackupError> {
        let found = self.client().list(Some(&self.path(folder)));
        let found = found.map_ok(|object| {
            let name = object.location.filename().unwrap_or_default();
            (format!("{folder}/{name}"), object.size)
        });
        found.try_collect().await.map_err(|e| self.wrap(e))
    }

    /// Lists the names of the objects directly in the folder.
    pub(crate) async fn list_names(&self) -> Result<Vec<String>, BackupError> {
        let found = self.client().list_with_delimiter(Some(&self.folder)).await;
        let objects = found.map_err(|e| self.wrap(e))?.objects;
        let names = objects.iter().filter_map(|o| o.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    /// Takes the URL as that of an object, and returns a client for its folder, and its name.
    pub(crate) fn split_last(&self) -> Option<(Self, String)> {
        let folder = Self {
            folder: self.folder.parent()?,
            ..self.clone()
        };
        Some((folder, self.folder.filename()?.to_owned()))
    }

    pub(crate) async fn exists(&self, path: &str) -> Result<bool, BackupError> {
        if !self.shared.lacks_head.load(Ordering::Relaxed) {
            match self.client().head(&self.path(path)).await {
                Ok(_) => return Ok(true),
                Err(Error::NotFound { .. }) => return Ok(false),
                Err(error) if !is_not_implemented(&error) => return Err(self.wrap(error)),
                Err(_) => self.shared.lacks_head.store(true, Ordering::Relaxed),
            }
        }
        Ok(self.download(path).await?.is_some())
    }

    /// Reads a whole object, or returns `None` if it does not exist. An object over `len_max` bytes counts as damaged.
    pub(crate) async fn read(
        &self,
        path: &str,
        len_max: u64,
    ) -> Result<Option<Bytes>, BackupError> {
        let Some(mut download) = self.download(path).await? else {
            return Ok(None);
        };
        if download.size > len_max {
            return Err(BackupError::damaged(path, "it is too long"));
        }
        let mut bytes = Vec::new();
        while let Some(chunk) = download.next().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some(bytes.into()))
    }

    /// Creates an object atomically, unless it exists. On a store without conditional writes this is check-then-write,
    /// so two racing agents can both write. The agent whose object was overwritten notices at its next backup pass.
    pub(crate) async fn create(
        &self,
        path: &str,
        content: Bytes,
    ) -> Result<CreateOutcome, BackupError> {
        let unconditional = &self.shared.lacks_conditional_put;
        let mut is_taken = false;
        if !unconditional.load(Ordering::Relaxed) {
            match self.put(path, &content, PutMode::Create).await {
                Ok(()) => return Ok(CreateOutcome::Written),
                Err(Error::AlreadyExists { .. }) => is_taken = true,
                // On a local file system, a conditional write uses a hard link. File systems without hard links fail
                // with various errors, so fall back on any of them.
                Err(error) if is_not_implemented(&error) || self.url.starts_with("file:") => {}
                Err(error) => return Err(self.wrap(error)),
            }
        }
        match self.read(path, LOG_LEN_MAX).await? {
            // An earlier attempt succeeded, but its response was lost.
            Some(found) if found == content => return Ok(CreateOutcome::Written),
            Some(found) => return Ok(CreateOutcome::Exists(found)),
            None if is_taken => return Err(BackupError::Conflict { name: path.into() }),
            None => {}
        }
        let written = self.put(path, &content, PutMode::Overwrite).await;
        written.map_err(|error| self.wrap(error))?;
        if !unconditional.swap(true, Ordering::Relaxed) {
            info!(
                "{} has no conditional writes; checking before each write",
                self.url
            );
        }
        Ok(CreateOutcome::Written)
    }

    async fn put(&self, path: &str, content: &Bytes, mode: PutMode) -> object_store::Result<()> {
        let path = self.path(path);
        loop {
            let (payload, options) = (content.clone().into(), mode.clone().into());
            match self.client().put_opts(&path, payload, options).await {
                Err(error) if self.enable_checksums_for(&error) => {}
                other => return other.map(drop),
            }
        }
    }

    /// Enables upload checksums if `error` shows that the store requires them. Returns true if this call enabled them.
    fn enable_checksums_for(&self, error: &Error) -> bool {
        let text = error.to_string().to_ascii_lowercase();
        (text.contains("content-md5") || text.contains("x-amz-checksum"))
            && self.with_checksums.is_some()
            && !self.shared.needs_checksums.swap(true, Ordering::Relaxed)
    }

    /// Deletes objects in order, stopping at the first error. Objects that are already gone are ignored.
    pub(crate) async fn delete(&self, paths: &[String]) -> Result<(), BackupError> {
        let paths: Vec<_> = paths.iter().map(|path| Ok(self.path(path))).collect();
        let paths = futures::stream::iter(paths).boxed();
        let mut deleted = self.client().delete_stream(paths);
        while let Some(outcome) = deleted.next().await {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.wrap(error)),
            }
        }
        Ok(())
    }
}
