//! Installs programs from conda-forge into the cache with micromamba.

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

/// MinIO's client. An `mc` on the `PATH` cannot be used, because it may be Midnight Commander.
pub const MINIO_CLIENT: Package = Package {
    program: "mc",
    spec: "minio-client=2025.08.13.08.35.41",
};

/// Node.js, including npm.
pub const NODE: Package = Package {
    program: "node",
    spec: "nodejs=20",
};

/// A link checker.
pub const LYCHEE: Package = Package {
    program: "lychee",
    spec: "lychee=0.23.0",
};

/// mdBook, which builds the documentation site.
pub const MDBOOK: Package = Package {
    program: "mdbook",
    spec: "mdbook=0.5.2",
};

/// A command-line client for container registries.
pub const CRANE: Package = Package {
    program: "crane",
    spec: "crane=0.21.6",
};

/// Cosign, which signs images and files.
pub const COSIGN: Package = Package {
    program: "cosign",
    spec: "cosign=2.6.0",
};

/// Whether micromamba is available to install packages.
pub fn is_available() -> bool {
    shell::find("micromamba").is_some()
}

impl Package {
    /// Returns the program's path. Uses the `PATH` if possible, and otherwise installs the package into the cache.
    ///
    /// # Errors
    /// Fails if neither the program nor micromamba is available, or the installation fails.
    pub fn program(self) -> Result<PathBuf> {
        shell::find(self.program).map_or_else(|| self.install(), Ok)
    }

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
            .with_context(|| format!("{name} is needed; put it or micromamba on your PATH"))?;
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
