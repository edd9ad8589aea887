//! Compiles the harness's Go programs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use sha2::{Digest, Sha256};

use crate::cache;
use crate::progress::Progress;
use crate::shell;

const BUILD_LIMIT: Duration = Duration::from_secs(300);

/// Compiles a Go program from `sources`, which are pairs of file name and content. Reuses a cached build.
///
/// # Errors
/// Fails if the Go compiler is missing or fails.
pub fn build(progress: &Progress, name: &str, sources: &[(&str, &str)]) -> Result<PathBuf> {
    let mut digest = Sha256::new();
    for (file, content) in sources {
        digest.update(file);
        digest.update(content);
    }
    let key = cache::key(&digest.finalize());
    let directory = cache::directory()?.join(format!("bin/{name}-{key}"));
    let _lock = cache::lock(name)?;
    let program = directory.join(name);
    if program.is_file() {
        return Ok(program);
    }
    let go = super::of_run("go")?;
    fs::create_dir_all(&directory)?;
    for (file, content) in sources {
        fs::write(directory.join(file), content)?;
    }
    let partial = directory.join("partial");
    let mut command = Command::new(go);
    command
        .args(["build", "-trimpath", "-o"])
        .arg(&partial)
        .arg(".")
        .current_dir(&directory)
        .env("GOTOOLCHAIN", "local")
        .env("GOFLAGS", "-mod=readonly")
        .env("GOWORK", "off")
        .env_remove("GOROOT");
    let log = directory.join("build.log");
    let what = &format!("compiling {name}");
    shell::run_logged(progress, what, &mut command, &log, BUILD_LIMIT)?;
    fs::rename(partial, &program)?;
    Ok(program)
}
