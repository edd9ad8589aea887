//! A progress bar for reading large files, shown only if stderr is a terminal and stdout is redirected.

use std::io::{self, IsTerminal};
use std::path::Path;

use indicatif::{ProgressBar, ProgressStyle};

use super::InspectError;

/// The minimum file size in bytes for a progress bar. Smaller files are read too quickly to need one.
const BAR_FILE_LEN_MIN: u64 = 64 << 20;

/// A progress bar on stderr that shows how much of a file has been read.
pub(super) struct Progress(ProgressBar);

impl Progress {
    /// Creates a progress bar for a file of `len` bytes. The bar is hidden for a small file or without a terminal.
    pub(super) fn new(path: &Path, len: u64) -> Self {
        let visible =
            len >= BAR_FILE_LEN_MIN && io::stderr().is_terminal() && !io::stdout().is_terminal();
        if !visible {
            return Self(ProgressBar::hidden());
        }
        let bar = ProgressBar::new(len);
        let template = "{msg} {wide_bar} {bytes}/{total_bytes} {eta}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        let name = path.file_name().unwrap_or(path.as_os_str());
        bar.set_message(name.to_string_lossy().into_owned());
        Self(bar)
    }

    /// Like `new`, with the length that the file has now.
    pub(super) fn for_file(path: &Path) -> Result<Self, InspectError> {
        let metadata = std::fs::metadata(path).map_err(InspectError::io(path))?;
        Ok(Self::new(path, metadata.len()))
    }

    pub(super) fn set_position(&self, offset: u64) {
        self.0.set_position(offset);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
