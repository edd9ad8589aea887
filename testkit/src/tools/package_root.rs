//! Unpacks Debian daemon packages and their missing dependencies into the cache. Installing them would start the
//! daemons.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{cache, shell};

/// Marker file that is written last, so that an interrupted download is repeated.
const COMPLETE: &str = "complete";

/// The location of the programs of a set of Debian packages.
#[derive(Debug, Clone)]
pub struct PackageRoot {
    /// The directory that the packages were unpacked into, or `None` if they are installed system-wide.
    root: Option<PathBuf>,
}

impl PackageRoot {
    /// Uses the system's installation if it has all `programs`, such as `sbin/krb5kdc`. Otherwise unpacks `packages` into the
    /// cache directory `name`.
    ///
    /// # Errors
    /// Fails if the programs are missing and apt cannot download the packages.
    pub fn bring(name: &str, packages: &[&str], programs: &[&str]) -> Result<Self> {
        let usr = Path::new("/usr");
        if programs.iter().all(|program| usr.join(program).is_file()) {
            return Ok(Self { root: None });
        }
        let _lock = cache::lock(name)?;
        let root = cache::directory()?.join(name);
        if !root.join(COMPLETE).is_file() {
            unpack(packages, &root).with_context(|| {
                let packages = packages.join(" ");
                format!("cannot bring {packages} (apt-get update may help)")
            })?;
        }
        Ok(Self { root: Some(root) })
    }

    /// Returns a command that runs `program`, with the unpacked libraries on its search path.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        let Some(root) = &self.root else {
            return Command::new(Path::new("/usr").join(program));
        };
        let mut command = Command::new(root.join("usr").join(program));
        let libraries = ["usr/lib", "lib"].map(|directory| libraries(&root.join(directory)));
        let [first, second] = libraries.map(PathBuf::into_os_string);
        let mut path = first;
        path.push(":");
        path.push(second);
        command.env("LD_LIBRARY_PATH", path);
        command
    }

    /// The directory of the libraries, if the packages are unpacked.
    #[must_use]
    pub fn libraries(&self) -> Option<PathBuf> {
        self.root
            .as_ref()
            .map(|root| libraries(&root.join("usr/lib")))
    }
}

fn libraries(directory: &Path) -> PathBuf {
    directory.join(format!("{}-linux-gnu", env::consts::ARCH))
}

fn unpack(packages: &[&str], root: &Path) -> Result<()> {
    let downloads = tempfile::tempdir()?;
    fs::create_dir_all(downloads.path().join("partial"))?;
    let archives = format!("Dir::Cache::archives={}", downloads.path().display());
    let options = [
        "--yes",
        "--quiet",
        "--download-only",
        "-o",
        &archives,
        // Skip apt's lock: parallel tests each download into their own directory, and install nothing.
        "-o",
        "Debug::NoLocking=true",
        "install",
    ];
    shell::run(Command::new("apt-get").args(options).args(packages))?;
    fs::create_dir_all(root)?;
    for file in fs::read_dir(downloads.path())? {
        let file = file?.path();
        if file.extension().is_some_and(|extension| extension == "deb") {
            shell::run(Command::new("dpkg-deb").arg("-x").arg(file).arg(root))?;
        }
    }
    fs::write(root.join(COMPLETE), "")?;
    Ok(())
}
