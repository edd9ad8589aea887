//! A temporary data directory for one fuzz input, placed in `/dev/shm` if that exists.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// The subdirectory of `dataDir` that holds snapshots and logs.
const SUBDIR: &str = "version-2";

/// A temporary data directory that is removed on drop.
pub(crate) struct DataDir(TempDir);

impl DataDir {
    /// Creates a data directory with these files in `version-2`.
    pub(crate) fn with(files: &[(&str, &[u8])]) -> Self {
        let memory = Path::new("/dev/shm");
        let made = if memory.is_dir() {
            TempDir::new_in(memory)
        } else {
            TempDir::new()
        };
        let dir = Self(made.expect("a temporary directory"));
        std::fs::create_dir(dir.0.path().join(SUBDIR)).expect("a folder in it");
        for (name, content) in files {
            std::fs::write(dir.file(name), content).expect("a file in it");
        }
        dir
    }

    /// Returns the path to use as `dataDir`.
    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns the path of the file `name` in `version-2`.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(SUBDIR).join(name)
    }

    /// Returns the contents of all files whose names start with `prefix`.
    pub(crate) fn files(&self, prefix: &str) -> Vec<Vec<u8>> {
        let entries = std::fs::read_dir(self.0.path().join(SUBDIR)).expect("the folder");
        entries
            .flatten()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
            .map(|entry| std::fs::read(entry.path()).expect("the file"))
            .collect()
    }
}
