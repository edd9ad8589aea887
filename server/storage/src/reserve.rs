//! Holds disk space that other users of the volume cannot take.
//!
//! The space belongs to an open file without a name. So copies of the directory do not include it, and the end of the
//! process frees it for the next start.

use std::io;
use std::path::Path;

use crate::fs::{Fs, FsFile};

const NAME: &str = "quorate-reserve.tmp";

/// The reserve on one volume.
pub(crate) struct Reserve<F: Fs> {
    file: Option<F::File>,
    bytes: u64,
    is_supported: bool,
}

impl<F: Fs> Reserve<F> {
    pub(crate) fn new() -> Self {
        Self {
            file: None,
            bytes: 0,
            is_supported: true,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Grows or shrinks the reserve in `dir`. The server works without one, so a failure is only logged.
    pub(crate) fn resize(&mut self, fs: &F, dir: &Path, bytes: u64) {
        if bytes == self.bytes || !self.is_supported {
            return;
        }
        match self.try_resize(fs, &dir.join(NAME), bytes) {
            Ok(()) => self.bytes = bytes,
            Err(error) => {
                tracing::debug!(%error, dir = %dir.display(), "cannot hold a reserve of disk space");
                self.is_supported = error.kind() != io::ErrorKind::Unsupported;
                (self.file, self.bytes) = (None, 0);
            }
        }
    }

    fn try_resize(&mut self, fs: &F, path: &Path, bytes: u64) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            empty @ None => {
                let file = empty.insert(fs.create(path)?);
                fs.remove(path)?;
                file
            }
        };
        if bytes > self.bytes {
            file.allocate(self.bytes, bytes - self.bytes)?;
        }
        file.set_len(bytes)
    }
}
