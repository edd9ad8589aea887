//! Installs the required Debian packages.
//!
//! Plain tools are installed normally. Packages that contain daemons are only unpacked into the cache: installing them
//! would start a system-wide containerd and etcd, and would replace the containerd of an existing Docker.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::cache;
use crate::progress::Progress;
use crate::shell;

/// Required programs, each with the package that provides it.
const INSTALLED: [(&str, &str); 11] = [
    ("conntrack", "conntrack"),
    ("ethtool", "ethtool"),
    ("ip", "iproute2"),
    ("ipset", "ipset"),
    ("iptables", "iptables"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("openssl", "openssl"),
    ("pip", "python3-pip"),
    ("setsid", "util-linux"),
    ("tar", "tar"),
];

/// The shared library that the unpacked runc links against, and its package.
const LIBRARY: (&str, &str) = ("libseccomp.so.2", "libseccomp2");

const UNPACKED: [&str; 4] = [
    "containerd",
    "containernetworking-plugins",
    "etcd-server",
    "runc",
];

/// The package that provides Prometheus and promtool.
const PROMETHEUS: &str = "prometheus";

/// Timeout for apt, long enough for a slow network.
const APT_LIMIT: Duration = Duration::from_secs(900);

/// Paths of the programs from the unpacked Debian packages.
#[derive(Debug, Clone)]
pub struct UnpackedPrograms {
    /// The containerd daemon. Its shim is in the same directory.
    pub containerd: PathBuf,
    /// containerd's command-line client.
    pub ctr: PathBuf,
    /// The OCI runtime.
    pub runc: PathBuf,
    /// etcd, the API server's data store.
    pub etcd: PathBuf,
    /// The directory with the CNI plugins.
    pub cni: PathBuf,
}

impl UnpackedPrograms {
    /// Locates the programs that were unpacked into the cache.
    ///
    /// # Errors
    /// Fails if a program is missing.
    pub fn locate() -> Result<Self> {
        let root = root()?;
        let at = |path: &str| {
            let path = root.join(path);
            if path.exists() {
                Ok(path)
            } else {
                bail!("{} is not there", path.display())
            }
        };
        at("usr/bin/containerd-shim-runc-v2")?;
        Ok(Self {
            containerd: at("usr/bin/containerd")?,
            ctr: at("usr/bin/ctr")?,
            runc: at("usr/sbin/runc")?,
            etcd: at("usr/bin/etcd")?,
            cni: at("usr/lib/cni/bridge")?
                .parent()
                .context("cni has no parent")?
                .to_owned(),
        })
    }
}

/// Returns the required system programs that are not installed.
pub fn missing() -> Vec<&'static str> {
    let programs = INSTALLED
        .iter()
        .filter(|(program, _)| shell::find(program).is_none());
    let library = (!has_library()).then_some(LIBRARY.0);
    programs
        .map(|(program, _)| *program)
        .chain(library)
        .collect()
}

/// Installs the missing tool packages, and unpacks the missing daemon packages into the cache.
///
/// # Errors
/// Fails if the machine has no apt, or apt fails.
pub fn install(progress: &Progress) -> Result<()> {
    let unpacked = UnpackedPrograms::locate().is_ok();
    if missing().is_empty() && unpacked {
        return Ok(());
    }
    if shell::find("apt-get").is_none() {
        bail!(
            "this machine has no apt-get, so that missing programs cannot be installed ({}); \
             set KUBECONFIG to a cluster that is already there instead",
            missing().join(", ")
        );
    }
    let log = cache::directory()?.join("logs/apt.log");
    let apt = |what: &str, arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command
            .args(arguments)
            .env("DEBIAN_FRONTEND", "noninteractive");
        shell::run_logged(progress, what, &mut command, &log, APT_LIMIT)
    };
    apt("reading package lists", &["update"])?;
    let mut packages: Vec<&str> = INSTALLED
        .iter()
        .filter(|(program, _)| shell::find(program).is_none())
        .map(|(_, package)| *package)
        .chain((!has_library()).then_some(LIBRARY.1))
        .collect();
    packages.dedup();
    if !packages.is_empty() {
        let mut arguments = vec!["install", "-y", "--no-install-recommends"];
        arguments.extend(&packages);
        apt(&format!("installing {}", packages.join(" ")), &arguments)?;
    }
    if !unpacked {
        unpack(progress, &UNPACKED)?;
    }
    Ok(())
}

/// Returns the path of promtool, after unpacking the Prometheus package if necessary.
///
/// # Errors
/// Fails if promtool is missing and apt cannot download it.
pub fn promtool(progress: &Progress) -> Result<PathBuf> {
    of_prometheus(progress, "promtool")
}

/// Returns the path of Prometheus, after unpacking its package if necessary.
///
/// # Errors
/// As [`promtool`].
pub fn prometheus(progress: &Progress) -> Result<PathBuf> {
    of_prometheus(progress, "prometheus")
}

fn of_prometheus(progress: &Progress, program: &str) -> Result<PathBuf> {
    let _lock = cache::lock(PROMETHEUS)?;
    let unpacked = root()?.join("usr/bin").join(program);
    if unpacked.is_file() {
        return Ok(unpacked);
    }
    if let Some(found) = shell::find(program) {
        return Ok(found);
    }
    if shell::find("apt-get").is_none() {
        bail!("no {program}; install the one that comes with Prometheus");
    }
    // Try the download first, which needs no root. Update the package lists only if it fails.
    if unpack(progress, &[PROMETHEUS]).is_err() {
        let log = cache::directory()?.join("logs/apt.log");
        let mut update = Command::new("apt-get");
        let update = update.arg("update");
        shell::run_logged(progress, "reading package lists", update, &log, APT_LIMIT)?;
        unpack(progress, &[PROMETHEUS])?;
    }
    Ok(unpacked)
}

fn unpack(progress: &Progress, packages: &[&str]) -> Result<()> {
    progress.say(format!("unpacking {} into the cache", packages.join(" ")));
    let downloads = tempfile::tempdir()?;
    shell::run(
        Command::new("apt-get")
            .arg("download")
            .args(packages)
            .current_dir(downloads.path()),
    )?;
    let root = root()?;
    fs::create_dir_all(&root)?;
    for package in fs::read_dir(downloads.path())? {
        shell::run(
            Command::new("dpkg-deb")
                .arg("-x")
                .arg(package?.path())
                .arg(&root),
        )?;
    }
    Ok(())
}

fn root() -> Result<PathBuf> {
    Ok(cache::directory()?.join("debian"))
}

fn has_library() -> bool {
    shell::find("ldconfig")
        .and_then(|ldconfig| shell::call(ldconfig, &["-p"]).ok())
        .is_some_and(|list| list.contains(LIBRARY.0))
}
