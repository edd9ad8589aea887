//! Programs from conda-forge.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{cache, shell};

/// A program and its package.
#[derive(Debug, Clone, Copy)]
pub struct Package {
    program: &'static str,
    spec: &'static str,
}

/// A server with the protocol of S3.
pub const MINIO: Package = Package {
    program: "minio",
    spec: "minio-server=2025.01.20.14.49.07",
};

/// A link checker.
pub const LYCHEE: Package = Package {
    program: "lychee",
    spec: "lychee=0.23.0",
};

impl Package {
    /// Returns the program: the one in `PATH`, or one that micromamba installs into the cache.
    ///
    /// # Errors
    /// When there is neither, or the installation fails.
    pub fn program(self) -> Result<PathBuf> {
        let name = self.program;
        if let Some(program) = shell::find(name) {
            return Ok(program);
        }
        let cache = cache::directory()?;
        fs::create_dir_all(&cache)?;
        // Tests ask at the same time.
        let lock = File::create(cache.join(format!("{name}.lock")))?;
        lock.lock()?;
        let prefix = cache.join(name);
        let program = prefix.join("bin").join(name);
        if !program.is_file() {
            let micromamba = shell::find("micromamba").with_context(|| {
                format!("this test needs {name}; put it or micromamba on your PATH")
            })?;
            let options = [
                "create",
                "--yes",
                "--channel",
                "conda-forge",
                self.spec,
                "--prefix",
            ];
            shell::run(Command::new(micromamba).args(options).arg(&prefix))?;
        }
        Ok(program)
    }
}
