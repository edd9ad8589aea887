//! A multipart upload to a local directory that syncs as it writes.
//!
//! The upload of `object_store` syncs only at its end. Flushing a whole snapshot at once stalls the transaction log of a
//! server on the same disk.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use object_store::{Error, MultipartUpload, PutPayload, PutResult, Result, UploadPart};
use tokio::task::spawn_blocking;
use tracing::{debug, warn};
use zk_storage::{Fs, StdFs, UNSYNCED_MAX};

use super::lock;

/// Joins the target's name and a random number. Listings of `object_store` omit names that end in `#` and a number.
const STAGED_INFIX: &str = ".upload#";

#[derive(Debug)]
pub(super) struct FileUpload {
    /// Locked for each part, so that concurrent parts do not multiply the unsynced bytes.
    file: Arc<Mutex<File>>,
    /// The temporary name, which is never used again.
    staged: PathBuf,
    target: PathBuf,
    /// The offset of the next part.
    len: u64,
}

impl FileUpload {
    /// Creates a temporary file beside `target`, and the missing directories.
    pub(super) async fn begin(target: PathBuf) -> Result<Self> {
        start_io(target.clone(), move || {
            if let Some(dir) = target.parent() {
                zk_storage::create_dirs(&StdFs, dir).map_err(io::Error::other)?;
                if let Err(e) = remove_abandoned(dir) {
                    warn!("cannot remove abandoned uploads in {}: {e}", dir.display());
                }
            }
            let (mut staged, number) = (target.clone(), RandomState::new().hash_one(()));
            (staged.as_mut_os_string()).push(format!("{STAGED_INFIX}{number}"));
            let file = File::create_new(&staged)?;
            // On a file system without locks, `remove_abandoned` cannot lock the file either.
            if let Err(e) = file.lock() {
                debug!("cannot lock {}: {e}", staged.display());
            }
            Ok(Self {
                file: Arc::new(Mutex::new(file)),
                staged,
                target,
                len: 0,
            })
        })
        .await
    }
}

/// Removes the temporary files of killed processes. A running upload locks its file before it writes.
fn remove_abandoned(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().contains(STAGED_INFIX) {
            let file = File::open(entry.path())?;
            if file.metadata()?.len() > 0 && file.try_lock_shared().is_ok() {
                fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

/// Starts `work` on a blocking thread, without waiting for the first poll. An error names `path`.
fn start_io<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    spawn_blocking(work).map(move |done| {
        done?.map_err(|e| Error::Generic {
            store: "LocalFileSystem",
            source: format!("{}: {e}", path.display()).into(),
        })
    })
}

#[async_trait::async_trait]
impl MultipartUpload for FileUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (file, mut offset) = (self.file.clone(), self.len);
        self.len += data.content_length() as u64;
        let write = move || {
            let file = lock(&file);
            for chunk in data.iter().flat_map(|bytes| bytes.chunks(UNSYNCED_MAX)) {
                file.write_all_at(chunk, offset)?;
                file.sync_data()?;
                offset += chunk.len() as u64;
            }
            Ok(())
        };
        start_io(self.staged.clone(), write).boxed()
    }

    /// Publishes the file. All parts must have succeeded.
    async fn complete(&mut self) -> Result<PutResult> {
        let (staged, target) = (self.staged.clone(), self.target.clone());
        let publish = move || {
            fs::rename(staged, &target)?;
            target.parent().map_or(Ok(()), |dir| StdFs.sync_dir(dir))
        };
        start_io(self.target.clone(), publish).await?;
        Ok(PutResult {
            e_tag: None,
            version: None,
            extensions: Default::default(),
        })
    }

    async fn abort(&mut self) -> Result<()> {
        let staged = self.staged.clone();
        start_io(staged.clone(), move || fs::remove_file(staged)).await
    }
}

#[cfg(test)]
mod tests {
    use object_store::local::LocalFileSystem;
    use object_store::path::Path;

    use super::*;
    use crate::Store;

    #[tokio::test]
    async fn local_upload_is_invisible_until_finished_and_removed_if_aborted() {
        let dir = tempfile::tempdir().unwrap();
        let files = Arc::new(LocalFileSystem::new_with_prefix(dir.path()).unwrap());
        let store = Store {
            files: Some(files.clone()),
            ..Store::with_client("file:///b", files, Path::from("b"))
        };
        let abandoned = store.upload("data/a").await.unwrap();
        let mut upload = store.upload("data/a").await.unwrap();
        let parts = [vec![1; UNSYNCED_MAX + 1], vec![2; 10], vec![3; 1]];
        for part in parts.clone() {
            upload.put(part.into()).await.unwrap();
        }
        assert!(store.list("data").await.unwrap().is_empty());
        upload.finish().await.unwrap();
        drop(abandoned);
        store.abort_uploads().await;
        let stored = store.read("data/a", u64::MAX).await.unwrap().unwrap();
        assert!(stored == parts.concat());
        assert_eq!(fs::read_dir(dir.path().join("b/data")).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn upload_removes_the_file_of_a_killed_upload_but_not_of_a_running_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut running = FileUpload::begin(dir.path().join("a")).await.unwrap();
        running.put_part(vec![1].into()).await.unwrap();
        let killed = dir.path().join(format!("b{STAGED_INFIX}1"));
        fs::write(&killed, [1]).unwrap();
        FileUpload::begin(dir.path().join("c")).await.unwrap();
        assert!(!killed.exists());
        running.complete().await.unwrap();
    }
}
