//! Reloads the log levels from a file while the operator runs.
//!
//! A file is used instead of an HTTP endpoint because any pod can reach the operator's port, whereas anyone who can
//! edit the ConfigMap can modify the operator anyway. The file is small, so it is polled, which also follows the
//! symlink swap by which the kubelet updates a mounted ConfigMap.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_tracing_setup::{Levels, Log, ParseLevelsError};
use tokio::task::spawn_blocking;

/// Interval at which the log level file is polled.
const PERIOD: Duration = Duration::from_secs(5);

/// Maximum number of bytes read from the log level file.
const LEN_MAX: u64 = 4096;

/// Polls `file` and applies its log levels until the task is cancelled.
pub async fn watch(log: Log, file: PathBuf) {
    follow(log, file, PERIOD).await;
}

async fn follow(log: Log, file: PathBuf, period: Duration) {
    let mut last = None;
    loop {
        let path = file.clone();
        let found = spawn_blocking(move || read(&path)).await;
        let Ok(found) = found else {
            return;
        };
        // Act only on changes, so that a persistent error is logged once.
        if last.as_ref() != Some(&found) {
            apply(&log, &file, &found);
            last = Some(found);
        }
        tokio::time::sleep(period).await;
    }
}

/// A failure to load the log level file. Comparable, so that a persistent failure is logged once.
#[derive(Debug, PartialEq, thiserror::Error)]
enum LoadError {
    /// Holds the message of the I/O error, which is not comparable itself.
    #[error("{0}")]
    Io(String),
    #[error(transparent)]
    Parse(#[from] ParseLevelsError),
}

/// Reads and parses the log level file.
fn read(path: &Path) -> Result<Levels, LoadError> {
    let mut text = String::new();
    let file = std::fs::File::open(path);
    file.and_then(|file| file.take(LEN_MAX).read_to_string(&mut text))
        .map_err(|e| LoadError::Io(e.to_string()))?;
    // Strip the byte order mark that some editors add.
    let text = text.trim_start_matches('\u{feff}').trim();
    Ok(text.parse()?)
}

/// Applies the parsed log levels. On an error, logs a warning and keeps the current levels.
fn apply(log: &Log, file: &Path, found: &Result<Levels, LoadError>) {
    match found {
        Ok(levels) => log.set_configured(Some(levels.clone())),
        Err(e) => {
            let stay = log.active_levels().levels;
            tracing::warn!(file = %file.display(), "the log levels stay {stay}: {e}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Waits until `levels` are the active log levels.
    async fn wait_for(log: &Log, levels: &str) {
        let poll = async {
            while log.active_levels().levels != levels {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, poll).await.unwrap();
    }

    #[tokio::test]
    async fn log_levels_are_reloaded_when_the_file_changes() {
        let directory = std::env::temp_dir().join(format!("quorate-levels-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let file = directory.join("level");
        std::fs::write(&file, "warn\n").unwrap();
        let log = Log::detached();
        let watching = tokio::spawn(follow(log.clone(), file.clone(), Duration::from_millis(1)));
        wait_for(&log, "warn").await;
        std::fs::write(&file, "\u{feff}info,kube=debug\r\n").unwrap();
        wait_for(&log, "info,kube=debug").await;
        watching.abort();
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn unreadable_level_file_keeps_the_current_log_levels() {
        let log = Log::detached();
        let file = Path::new("/no/such/file");
        apply(&log, file, &Ok(Levels::warn()));
        let bad = read(file);
        assert!(bad.is_err());
        apply(&log, file, &bad);
        assert_eq!(log.active_levels().levels, "warn");
    }
}
