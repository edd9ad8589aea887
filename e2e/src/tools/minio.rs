//! MinIO, a server with the protocol of S3, from conda-forge.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{cache, shell};

const PACKAGE: &str = "minio-server=2025.01.20.14.49.07";

/// Returns the program: the one in `PATH`, or one that micromamba installs into the cache.
///
/// # Errors
/// When there is neither, or the installation fails.
pub fn program() -> Result<PathBuf> {
    if let Some(program) = shell::find("minio") {
        return Ok(program);
    }
    let prefix = cache::directory()?.join("minio");
    let program = prefix.join("bin/minio");
    if !program.is_file() {
        let micromamba = shell::find("micromamba")
            .context("the checks of backups need MinIO; put minio or micromamba on your PATH")?;
        let options = [
            "create",
            "--yes",
            "--channel",
            "conda-forge",
            PACKAGE,
            "--prefix",
        ];
        shell::run(Command::new(micromamba).args(options).arg(&prefix))?;
    }
    Ok(program)
}
