//! Installs the programs of the test cluster: Kubernetes and CoreDNS from conda-forge, and the pause image.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};

use crate::cache;
use crate::image::{self, Image};
use crate::progress::Progress;
use crate::shell;
use crate::tools::bin_directory;
use crate::tools::conda::Package;

/// Environment variable that selects the cluster's Kubernetes version, such as `1.32`.
const CHOICE: &str = "QUORATE_KUBERNETES";

/// Image reference of the pod sandbox (pause) container.
pub const PAUSE_IMAGE: &str = "quorate.invalid/pause:1";

/// A Kubernetes version that the test cluster supports.
#[derive(Debug, Clone, Copy)]
pub struct Release {
    /// The short version name, such as `1.32`.
    pub name: &'static str,
    /// The conda-forge package with all components.
    spec: &'static str,
}

/// The default version.
const DEFAULT_RELEASE: Release = Release {
    name: "1.34",
    spec: "kubernetes-server=1.34.3",
};

/// The selectable Kubernetes versions: the oldest supported version and the default version.
const RELEASES: [Release; 2] = [
    Release {
        name: "1.32",
        spec: "kubernetes-server=1.32.3",
    },
    DEFAULT_RELEASE,
];

impl Release {
    /// Returns the Kubernetes version that `QUORATE_KUBERNETES` selects, or else the default.
    ///
    /// # Errors
    /// Fails if the variable names an unsupported version.
    pub fn chosen() -> Result<Self> {
        match env::var(CHOICE) {
            Ok(name) if !name.is_empty() => Self::named(&name),
            _ => Ok(DEFAULT_RELEASE),
        }
    }

    fn package(self) -> Package {
        Package {
            program: "kubelet",
            spec: self.spec,
        }
    }

    fn named(name: &str) -> Result<Self> {
        let found = RELEASES.into_iter().find(|release| release.name == name);
        found.with_context(|| {
            let names = RELEASES.map(|release| release.name).join(", ");
            format!("{CHOICE} is {name:?}, and there are {names}")
        })
    }

    /// Checks that the running cluster has this Kubernetes version. `running` is the cluster's version, or `None` for the
    /// default.
    ///
    /// # Errors
    /// Fails if the versions differ.
    pub fn check_runs(self, running: Option<&str>) -> Result<()> {
        let running = running.unwrap_or(DEFAULT_RELEASE.name);
        if running == self.name {
            return Ok(());
        }
        bail!(
            "a cluster of Kubernetes {running} is running, and not of {}: set {CHOICE}={running}, or take it \
             down with `quorate-e2e cluster down`",
            self.name
        )
    }
}

const COREDNS: Package = Package {
    program: "coredns",
    spec: "coredns=1.8.4",
};

const PAUSE_SOURCE: &str = include_str!("pause.c");

/// Paths of the installed Kubernetes components, the DNS server and the pause image.
#[derive(Debug, Clone)]
pub struct Programs {
    components: PathBuf,
    /// Path of the DNS server.
    pub coredns: PathBuf,
    /// Path of the pause image's archive.
    pub pause: PathBuf,
}

impl Programs {
    /// Returns the path of one component, such as `kubelet`.
    pub fn component(&self, name: &str) -> PathBuf {
        self.components.join(name)
    }

    /// Finds the installed programs.
    ///
    /// # Errors
    /// Fails if a program is not installed yet.
    pub fn locate() -> Result<Self> {
        let kubelet = locate(Release::chosen()?.package())?;
        let pause = pause_archive()?;
        ensure!(pause.is_file(), "the pause image is not built");
        Ok(Self {
            components: kubelet.parent().context("no directory")?.to_owned(),
            coredns: locate(COREDNS)?,
            pause,
        })
    }
}

fn locate(package: Package) -> Result<PathBuf> {
    let installed = package.installed();
    installed.with_context(|| format!("{} is not installed", package.spec))
}

/// Installs the programs that are missing, and builds the pause image.
///
/// # Errors
/// Fails if micromamba or the C compiler is missing or fails.
pub fn install(progress: &Progress) -> Result<()> {
    for package in [COREDNS, Release::chosen()?.package()] {
        if package.installed().is_none() {
            progress.say(format!("installing {} into the cache", package.spec));
            package.install()?;
        }
    }
    build_pause()
}

fn pause_archive() -> Result<PathBuf> {
    let key = cache::key(&Sha256::digest(PAUSE_SOURCE));
    Ok(bin_directory()?.join(format!("pause-{key}.tar")))
}

fn build_pause() -> Result<()> {
    let archive = pause_archive()?;
    if archive.is_file() {
        return Ok(());
    }
    fs::create_dir_all(bin_directory()?)?;
    let scratch = tempfile::tempdir_in(bin_directory()?)?;
    let path = |name: &str| scratch.path().join(name);
    fs::write(path("pause.c"), PAUSE_SOURCE)?;
    let mut cc = Command::new("cc");
    cc.args(["-static", "-Os", "-s", "-o", "pause", "pause.c"]);
    shell::run(cc.current_dir(scratch.path()))?;
    let image = Image {
        binary: path("pause"),
        reference: PAUSE_IMAGE.to_owned(),
        entrypoint: Vec::new(),
    };
    image::write(&image, &path("pause.tar"))?;
    Ok(fs::rename(path("pause.tar"), archive)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_release_is_found_by_minor_version_and_unknown_version_error_lists_choices() {
        assert_eq!(Release::named("1.32").unwrap().name, "1.32");
        let error = Release::named("1.2").unwrap_err().to_string();
        assert!(error.contains("there are 1.32, 1.34"), "{error}");
    }

    #[test]
    fn cluster_with_other_kubernetes_version_is_rejected() {
        assert!(DEFAULT_RELEASE.check_runs(None).is_ok());
        let error = DEFAULT_RELEASE
            .check_runs(Some("1.32"))
            .unwrap_err()
            .to_string();
        assert!(error.contains("QUORATE_KUBERNETES=1.32"), "{error}");
    }
}
