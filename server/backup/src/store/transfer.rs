//! Resumable downloads and multipart uploads with retries, for large objects on unreliable connections.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};
use object_store::retry::{RetryContext, RetryFailure, RetryPolicy};
use object_store::{Error, GetOptions, GetRange, MultipartUpload, PutMultipartOptions, UploadPart};
use tracing::{debug, warn};

use super::file_upload::FileUpload;
use super::{Store, lock};
use crate::error::BackupError;

/// The number of consecutive failures without progress after which a transfer is abandoned.
const ATTEMPTS_MAX: u32 = 8;

/// The maximum number of parts of a multipart upload that are in flight at once.
const CONCURRENT_PARTS: usize = 4;

/// A streaming download of one object. After a connection failure, it resumes with a range request.
pub(crate) struct Download {
    store: Store,
    path: String,
    pub(crate) size: u64,
    offset: u64,
    body: BoxStream<'static, object_store::Result<Bytes>>,
}

impl Download {
    /// Returns the next chunk of the object, or `None` at its end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        let mut failures = 0;
        while self.offset < self.size {
            let error = match self.body.next().await {
                Some(Ok(chunk)) if chunk.is_empty() => continue,
                Some(Ok(chunk)) => {
                    self.offset += chunk.len() as u64;
                    return Ok(Some(chunk));
                }
                Some(Err(error)) => error,
                None => return Err(BackupError::damaged(&self.path, "it ends early")),
            };
            failures += 1;
            if failures == ATTEMPTS_MAX || !matches!(error, Error::Generic { .. }) {
                return Err(self.store.wrap(error));
            }
            debug!("{}: resuming at byte {}: {error}", self.path, self.offset);
            self.store.back_off(failures - 1).await;
            let rest = GetOptions::new().with_range(Some(GetRange::Offset(self.offset)));
            let path = self.store.path(&self.path);
            self.body = match self.store.client().get_opts(&path, rest).await {
                Ok(found) => found.into_stream(),
                Err(error) => futures::stream::iter([Err(error)]).boxed(),
            };
        }
        Ok(None)
    }
}

/// A multipart upload. If it is dropped unfinished, [`Store::abort_uploads`] removes its parts.
pub(crate) struct Upload {
    store: Store,
    /// `None` once the upload has completed, so that `Drop` does not queue it to be aborted.
    upload: Option<Box<dyn MultipartUpload>>,
    parts: FuturesUnordered<UploadPart>,
}

impl Upload {
    pub(crate) async fn put(&mut self, part: Bytes) -> Result<(), BackupError> {
        self.wait_for(CONCURRENT_PARTS - 1).await?;
        let upload = self.upload.as_mut();
        self.parts.extend(upload.map(|u| u.put_part(part.into())));
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<(), BackupError> {
        self.wait_for(0).await?;
        if let Some(upload) = &mut self.upload {
            upload.complete().await.map_err(|e| self.store.wrap(e))?;
        }
        self.upload = None;
        Ok(())
    }

    async fn wait_for(&mut self, in_flight: usize) -> Result<(), BackupError> {
        while self.parts.len() > in_flight {
            if let Err(error) = self.parts.try_next().await {
                // If the store requires checksums, enable them for the next attempt.
                self.store.enable_checksums_for(&error);
                return Err(self.store.wrap(error));
            }
        }
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        lock(&self.store.shared.abandoned).extend(self.upload.take());
    }
}

/// Retries a single part after a connection failure, so that the whole multipart upload need not restart.
#[derive(Debug)]
struct RetryParts(Store);

#[async_trait::async_trait]
impl RetryPolicy for RetryParts {
    async fn retry(&self, context: RetryContext) -> bool {
        let attempt = u32::try_from(context.attempt).unwrap_or(u32::MAX);
        let retries =
            attempt < ATTEMPTS_MAX && matches!(context.failure, RetryFailure::Transport(_));
        if retries {
            self.0.back_off(attempt).await;
        }
        retries
    }
}

impl Store {
    /// Starts downloading an object. Returns `None` if it does not exist.
    pub(crate) async fn download(&self, path: &str) -> Result<Option<Download>, BackupError> {
        let whole = GetOptions::default();
        match self.client().get_opts(&self.path(path), whole).await {
            Ok(found) => Ok(Some(Download {
                store: self.clone(),
                path: path.to_owned(),
                size: found.meta.size,
                offset: 0,
                body: found.into_stream(),
            })),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.wrap(error)),
        }
    }

    /// Starts a multipart upload. The object becomes visible only when the upload is finished.
    pub(crate) async fn upload(&self, path: &str) -> Result<Upload, BackupError> {
        let upload = self.begin_multipart(path).await;
        Ok(Upload {
            store: self.clone(),
            upload: Some(upload.map_err(|error| self.wrap(error))?),
            parts: FuturesUnordered::new(),
        })
    }

    async fn begin_multipart(&self, path: &str) -> Result<Box<dyn MultipartUpload>, Error> {
        let path = self.path(path);
        if let Some(files) = &self.files {
            let target = files.path_to_filesystem(&path)?;
            return Ok(Box::new(FileUpload::begin(target).await?));
        }
        let policy = Arc::new(RetryParts(self.clone()));
        let options = PutMultipartOptions::default().with_retry_policy(policy);
        self.client().put_multipart_opts(&path, options).await
    }

    /// Aborts the multipart uploads that failed or were cancelled, so that the store deletes their parts.
    pub async fn abort_uploads(&self) {
        let abandoned = std::mem::take(&mut *lock(&self.shared.abandoned));
        for mut upload in abandoned {
            if let Err(e) = upload.abort().await {
                warn!("the parts of an unfinished upload stay: {}", self.wrap(e));
            }
        }
    }

    /// Sleeps for an exponential backoff that grows with `failures`. Returns immediately if `failures` is 0.
    async fn back_off(&self, failures: u32) {
        let pause = self.retry_pause * ((1 << failures.min(5)) - 1);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}
