//! Installs kubectl and Helm from conda-forge.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::{Result, bail};

use crate::cache;
use crate::progress::Progress;
use crate::tools::bin_directory;
use crate::tools::conda::Package;

const PACKAGES: [Package; 2] = [
    Package {
        program: "kubectl",
        spec: "kubernetes-client=1.34.3",
    },
    Package {
        program: "helm",
        spec: "kubernetes-helm=4.1.3",
    },
];

/// Returns the path of `program`, which is `kubectl` or `helm`, in the cache.
///
/// # Errors
/// Fails if the program is not in the cache.
pub fn locate(program: &str) -> Result<PathBuf> {
    let path = bin_directory()?.join(program);
    if path.is_file() {
        Ok(path)
    } else {
        bail!("{} is not there", path.display())
    }
}

/// Returns the path of Helm, after installing it if necessary.
///
/// # Errors
/// Fails if Helm is missing and cannot be downloaded.
pub fn helm(progress: &Progress) -> Result<PathBuf> {
    install(progress)?;
    locate("helm")
}

/// Installs kubectl and Helm into the cache, unless they are cached.
///
/// # Errors
/// Fails if the download fails, or micromamba is not on the `PATH`.
pub fn install(progress: &Progress) -> Result<()> {
    let _lock = cache::lock("clients")?;
    let bin = bin_directory()?;
    fs::create_dir_all(&bin)?;
    for package in PACKAGES {
        let name = package.program;
        if locate(name).is_ok() {
            continue;
        }
        progress.say(format!("installing {name} into the cache"));
        let program = package.install()?;
        let link = bin.join(name);
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        symlink(program, link)?;
    }
    Ok(())
}
