//! Installs the programs that tests run against from conda-forge into the cache, with micromamba.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{cache, shell};

/// Marker file that is written last, so that an interrupted installation is repeated.
const COMPLETE: &str = "complete";

/// A program and the conda-forge package that provides it.
#[derive(Debug, Clone, Copy)]
pub struct Package {
    pub(super) program: &'static str,
    pub(super) spec: &'static str,
}

/// MinIO, an S3-compatible server.
pub const MINIO: Package = Package {
    program: "minio",
    spec: "minio-server=2025.01.20.14.49.07",
};

/// MinIO's client.
pub const MINIO_CLIENT: Package = Package {
    program: "mc",
    spec: "minio-client=2025.08.13.08.35.41",
};

impl Package {
    /// Returns the program's path, if the pinned version of the package is in the cache.
    pub(super) fn installed(self) -> Option<PathBuf> {
        let prefix = self.prefix().ok()?;
        let is_complete = prefix.join(COMPLETE).is_file();
        is_complete.then(|| prefix.join("bin").join(self.program))
    }

    /// Returns the program's path in the cache, after installing the pinned version of the package if necessary.
    ///
    /// # Errors
    /// Fails if the installation fails.
    pub fn install(self) -> Result<PathBuf> {
        let _lock = cache::lock("conda")?;
        if let Some(program) = self.installed() {
            return Ok(program);
        }
        let (name, prefix) = (self.program, self.prefix()?);
        let micromamba = shell::find("micromamba")
            .with_context(|| format!("{name} is needed; put micromamba on your PATH"))?;
        if prefix.exists() {
            fs::remove_dir_all(&prefix)?;
        }
        let mut command = Command::new(micromamba);
        command.args(["create", "--yes", "--override-channels"]);
        command.args(["--channel", "conda-forge", self.spec, "--prefix"]);
        shell::run(command.arg(&prefix))?;
        fs::write(prefix.join(COMPLETE), "")?;
        Ok(prefix.join("bin").join(name))
    }

    fn prefix(self) -> Result<PathBuf> {
        let name = self.spec.replace('=', "-");
        Ok(cache::directory()?.join("conda").join(name))
    }
}
