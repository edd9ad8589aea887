//! Shows download progress on stderr: as a bar on a terminal, and otherwise as periodic lines.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use quorate_backup::Progress;
use zk_wire::Zxid;

use super::print;

/// The interval between two progress lines when stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct DownloadProgress {
    /// The current progress bar, and the time at which it started or last printed a progress line.
    current: Mutex<Option<(ProgressBar, Instant)>>,
}

impl Progress for DownloadProgress {
    fn target_resolved(&self, zxid: Zxid, reason: Option<&str>) {
        self.clear();
        match reason {
            Some(reason) => print(&format!("{reason}; choosing the state after {zxid}")),
            None => eprintln!("that time has the state after {zxid}"),
        }
    }

    fn start(&self, bytes: u64) {
        self.clear();
        let bar = ProgressBar::new(bytes);
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} {eta}") {
            bar.set_style(style);
        }
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some((bar, Instant::now()));
    }

    fn advance(&self, bytes: u64) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((bar, printed)) = &mut *current else {
            return;
        };
        bar.inc(bytes);
        let (read, total) = (bar.position(), bar.length().unwrap_or(0));
        if read >= total {
            bar.finish_and_clear();
        } else if bar.is_hidden() && printed.elapsed() >= LINE_EVERY {
            *printed = Instant::now();
            eprintln!("read {} of {}", HumanBytes(read), HumanBytes(total));
        }
    }
}

impl DownloadProgress {
    /// Drops the current progress bar, which erases it from the terminal if it is unfinished.
    fn clear(&self) {
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}
