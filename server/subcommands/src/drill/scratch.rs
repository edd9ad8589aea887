//! The temporary resources of a drill: its directory and its child processes.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::{DrillError, cannot};

/// Returns 32 random hexadecimal digits.
pub(super) fn random_text() -> Result<String, DrillError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| DrillError::Failed(format!("no random numbers: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// A new directory that only its owner can read, because the copy has all production data.
#[derive(Debug)]
pub(super) struct ScratchDir {
    /// An absolute path.
    pub(super) path: PathBuf,
}

impl ScratchDir {
    pub(super) fn create(parent: &Path) -> Result<Self, DrillError> {
        let path = parent.join(format!("quorate-drill-{}", random_text()?));
        let created = std::path::absolute(path).and_then(|path| {
            DirBuilder::new().mode(0o700).create(&path)?;
            Ok(Self { path })
        });
        created.map_err(|error| {
            let parent = parent.display();
            DrillError::Failed(format!(
                "cannot write to {parent}: {error}; choose another directory with --scratch"
            ))
        })
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    pub(super) fn remove(self) -> Result<(), DrillError> {
        let what = format!("remove the copy in {}", self.path.display());
        fs::remove_dir_all(&self.path).map_err(cannot(what))
    }
}

/// A child process that runs this program. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct Subprocess(pub(super) Child);

impl Subprocess {
    pub(super) fn start(
        configure: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Self, DrillError> {
        let program = std::env::current_exe().map_err(cannot("find this program"))?;
        let child = configure(Command::new(program).stdin(Stdio::null())).spawn();
        child.map(Self).map_err(cannot("start a process"))
    }
}

impl Drop for Subprocess {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot stop process {}: {error}", self.0.id());
        }
    }
}
