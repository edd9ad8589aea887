//! Removes large snapshots without stalling the log.
//!
//! A file system frees all blocks of a removed file at once, which delays fsyncs of other files. So the file is
//! unlinked while still open, and then truncated in steps.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Bytes freed by each truncation step.
const STEP: u64 = 4 << 20;

/// Each thread that frees a file holds a clone.
static RUNNING: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// XFS frees the blocks of a removed file in the background, and tells no process when it has finished.
const KERNEL_DELAY_MAX: Duration = Duration::from_secs(1);

/// The time at which a file was last removed.
static REMOVED_AT: Mutex<Option<Instant>> = Mutex::new(None);

fn removed_at() -> MutexGuard<'static, Option<Instant>> {
    REMOVED_AT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether a removed file may still take space.
pub(crate) fn is_running() -> bool {
    Arc::strong_count(&RUNNING) > 1
        || removed_at().is_some_and(|at| at.elapsed() < KERNEL_DELAY_MAX)
}

/// Removes the file, and leaves freeing its space to the file system.
pub(crate) fn remove_at_once(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    *removed_at() = Some(Instant::now());
    Ok(())
}

/// Opens a snapshot of a running server under a shared lock, so that its content stays readable even if the server
/// purges it.
///
/// # Errors
/// Fails on an I/O error, or with `NotFound` if the snapshot was already purged.
pub fn open_snapshot(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::NotFound.into()),
        Ok(()) if file.metadata()?.nlink() == 0 => Err(io::ErrorKind::NotFound.into()),
        // If the file system does not support locks, a purge never truncates the file, so reading it is safe.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// Removes the file, and frees its space in the background.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let Some(file) = unlink(path)? else {
        return Ok(());
    };
    // If gradual truncation fails, closing the file frees the remaining space at once.
    let warn = |e| tracing::warn!("cannot free the space of an old snapshot gradually: {e}");
    let running = Arc::clone(&RUNNING);
    let spawned = thread::Builder::new()
        .name("quorate-reclaim".into())
        .spawn(move || {
            shrink(&file).unwrap_or_else(warn);
            drop(running);
        });
    spawned.map_or_else(warn, drop);
    Ok(())
}

/// Unlinks `path`. Returns the open file for gradual truncation if it is large, has no other hard link and is not
/// locked by a reader.
fn unlink(path: &Path) -> io::Result<Option<File>> {
    // Ignore a failure to open for writing: a read-only file can still be unlinked.
    let file = File::options().write(true).open(path).ok();
    remove_at_once(path)?;
    let (Some(file), Some(directory)) = (file, path.parent()) else {
        return Ok(None);
    };
    let is_unused = |metadata: fs::Metadata| metadata.len() > STEP && metadata.nlink() == 0;
    if !file.metadata().is_ok_and(is_unused) || file.try_lock().is_err() {
        return Ok(None);
    }
    // Make the unlink durable before truncating, so that a power loss cannot bring back a partial snapshot.
    File::open(directory)?.sync_all()?;
    Ok(Some(file))
}

fn shrink(file: &File) -> io::Result<()> {
    let mut len = file.metadata()?.len();
    while len > 0 {
        let began = Instant::now();
        len = len.saturating_sub(STEP);
        file.set_len(len)?;
        file.sync_data()?;
        thread::sleep(began.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;
    use std::path::PathBuf;

    use super::*;

    fn snapshot(len: u64) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("snapshot.1");
        File::create(&path).unwrap().set_len(len).unwrap();
        (directory, path)
    }

    #[test]
    fn large_file_is_unlinked_first_and_then_truncated() {
        let (_directory, path) = snapshot(2 * STEP + 1);
        let file = unlink(&path).unwrap().unwrap();
        assert!(!path.exists());
        shrink(&file).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 0);
        assert_eq!(remove(&path).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn small_file_is_unlinked_at_once_without_stepwise_truncation() {
        let (_directory, path) = snapshot(STEP);
        assert!(unlink(&path).unwrap().is_none());
        assert!(!path.exists());
    }

    #[test]
    fn symlinked_or_hard_linked_file_is_not_truncated() {
        let (directory, path) = snapshot(2 * STEP);
        let link = directory.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        assert!(unlink(&link).unwrap().is_none());
        fs::hard_link(&path, &link).unwrap();
        assert!(unlink(&path).unwrap().is_none());
    }

    #[test]
    fn a_file_that_is_being_backed_up_keeps_its_content() {
        let (_directory, path) = snapshot(2 * STEP);
        let _reader = open_snapshot(&path).unwrap();
        assert!(unlink(&path).unwrap().is_none());
        assert!(!path.exists());
    }

    #[test]
    fn opening_a_snapshot_that_is_being_truncated_fails_with_not_found() {
        let (_directory, path) = snapshot(2 * STEP);
        let shrinking = File::open(&path).unwrap();
        shrinking.lock().unwrap();
        let refused = open_snapshot(&path).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn opening_a_concurrently_purged_snapshot_fails_with_not_found() {
        let (_directory, path) = snapshot(2 * STEP);
        let opened = File::open(&path).unwrap();
        fs::remove_file(&path).unwrap();
        let nameless = format!("/proc/self/fd/{}", opened.as_raw_fd());
        File::open(&nameless).unwrap();
        let refused = open_snapshot(Path::new(&nameless)).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn remove_large_deletes_a_large_file_on_the_real_file_system() {
        let (_directory, path) = snapshot(2 * STEP);
        crate::Fs::remove_large(&crate::StdFs, &path).unwrap();
        assert!(!path.exists());
    }
}
