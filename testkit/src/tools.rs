//! Installs and locates the external tools that the test cluster needs: Debian packages, kubectl, Helm and Kubernetes
//! itself.
//!
//! Each installer first checks whether its tool is present, so repeated calls take milliseconds.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use crate::cache;
use crate::progress::Progress;
use crate::shell;

/// kubectl and Helm.
pub mod clients;
pub mod conda;
/// Debian packages.
pub mod debian;
/// The Go compiler.
pub mod go_compiler;
/// The MIT Kerberos KDC.
pub mod kerberos;
/// Kubernetes, CoreDNS and the pause image.
pub mod kubernetes;
/// Java dependencies, fetched with Maven.
pub mod maven;
/// Debian daemon packages, unpacked into the cache.
pub mod package_root;

/// Paths of the installed tools. Every path exists.
#[derive(Debug, Clone)]
pub struct Tools {
    /// Programs unpacked from Debian packages.
    pub debian: debian::UnpackedPrograms,
    /// Kubernetes, CoreDNS and the pause image.
    pub kubernetes: kubernetes::Programs,
    /// kubectl.
    pub kubectl: PathBuf,
    /// Helm.
    pub helm: PathBuf,
}

impl Tools {
    /// Locates the tools, after installing any that are missing.
    ///
    /// # Errors
    /// Fails if a package cannot be installed or a program cannot be built.
    pub fn ensure(progress: &Progress) -> Result<Self> {
        if let Ok(tools) = Self::locate() {
            return Ok(tools);
        }
        debian::install(progress)?;
        clients::install(progress)?;
        kubernetes::install(progress)?;
        Self::locate()
    }

    /// Locates the tools without installing any.
    ///
    /// # Errors
    /// Fails if a tool is missing. The error names the tool.
    pub fn locate() -> Result<Self> {
        let missing = debian::missing();
        if !missing.is_empty() {
            bail!("missing programs: {}", missing.join(", "));
        }
        Ok(Self {
            debian: debian::UnpackedPrograms::locate()?,
            kubernetes: kubernetes::Programs::locate()?,
            kubectl: clients::locate("kubectl")?,
            helm: clients::locate("helm")?,
        })
    }
}

/// Returns the path of kubectl, after installing it if necessary.
///
/// # Errors
/// Fails if the installation fails.
pub fn kubectl() -> Result<PathBuf> {
    clients::install(&Progress::default())?;
    clients::locate("kubectl")
}

/// Returns the path of a program of `.ci/environment.yml`, which `./run` puts on the `PATH`.
///
/// # Errors
/// Fails if the program is not on the `PATH`.
pub fn of_run(program: &str) -> Result<PathBuf> {
    shell::find(program)
        .with_context(|| format!("no {program} on the PATH; use ./run, which installs it"))
}

fn bin_directory() -> Result<PathBuf> {
    Ok(cache::directory()?.join("bin"))
}
