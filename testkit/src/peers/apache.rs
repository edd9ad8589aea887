//! Fetches and caches the jars of Apache ZooKeeper 3.9.7 with Maven, and builds the command that runs a server.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache;
use crate::tools::maven;

/// The reference version of Apache ZooKeeper. It must match `peers-java/pom.xml`.
pub const VERSION: &str = zk_wire::APACHE_VERSION;

/// An old Apache release, used as a migration source.
pub const OLD_VERSION: &str = "3.5.10";

/// JVM options for tests. The heap is small enough for five servers on one machine. The optimizing compiler is off,
/// because most servers exit before it pays off.
pub const TEST_OPTIONS: [&str; 3] = ["-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// JVM options that shorten the start.
pub const QUICK_START_OPTIONS: [&str; 3] = [
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-XX:-UsePerfData",
];

/// Marker file that holds the POM of the completed fetch. It is written last, so an interrupted fetch is repeated.
const COMPLETE: &str = "complete";

/// Returns the directory with the sources of the Java test programs.
#[must_use]
pub fn java_sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("peers-java")
}

/// Makes sure that the jars are in the cache, and returns their directory.
///
/// # Errors
/// When there is no Maven, or it fails.
pub fn jars() -> Result<PathBuf> {
    fetch(
        &format!("apache-{VERSION}"),
        &java_sources().join("pom.xml"),
    )
}

/// Like [`jars`], for any release of Apache ZooKeeper.
///
/// # Errors
/// As [`jars`].
pub fn release_jars(version: &str) -> Result<PathBuf> {
    if version == VERSION {
        return jars();
    }
    let template = fs::read_to_string(java_sources().join("old/pom.xml"))?;
    let pom = tempfile::NamedTempFile::new()?;
    fs::write(&pom, template.replace("${release}", version))?;
    fetch(&format!("apache-{version}"), pom.path())
}

/// Like [`jars`], for Curator and the Apache client that it uses.
///
/// # Errors
/// As [`jars`].
pub fn curator_jars() -> Result<PathBuf> {
    fetch("curator", &java_sources().join("curator/pom.xml"))
}

fn fetch(name: &str, pom: &Path) -> Result<PathBuf> {
    let _lock = cache::lock("maven")?;
    let directory = cache::directory()?.join(name);
    let complete = directory.join(COMPLETE);
    let wanted = fs::read_to_string(pom)?;
    if fs::read_to_string(&complete).is_ok_and(|fetched| fetched == wanted) {
        return Ok(directory);
    }
    fs::create_dir_all(&directory)?;
    maven::copy_dependencies(pom, &directory).with_context(|| format!("cannot fetch {name}"))?;
    fs::write(&complete, wanted)?;
    Ok(directory)
}

/// Returns the class path of the jars.
///
/// # Errors
/// As [`jars`].
pub fn class_path() -> Result<OsString> {
    Ok(jars()?.join("*").into_os_string())
}

/// Returns the command that runs an Apache server with the configuration file `config` and these system properties.
///
/// # Errors
/// As [`jars`].
pub fn command(config: &Path, properties: &[String]) -> Result<Command> {
    let options = TEST_OPTIONS.map(str::to_owned);
    Ok(command_of(&jars()?, &options, config, properties))
}

/// Like [`command`], with the release in the directory `jars` and these JVM options.
#[must_use]
pub fn command_of(
    jars: &Path,
    options: &[String],
    config: &Path,
    properties: &[String],
) -> Command {
    let logback = java_sources().join("logback.xml");
    let mut command = Command::new("java");
    command
        .args(options)
        .arg(format!("-Dlogback.configurationFile={}", logback.display()))
        .args(properties.iter().map(|property| format!("-D{property}")))
        .arg("-cp")
        .arg(jars.join("*"))
        .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
        .arg(config);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pom_files_pin_apache_version_that_quorate_reports() {
        let version = format!("<version>{VERSION}</version>");
        for pom in [
            include_str!("../../peers-java/pom.xml"),
            include_str!("../../../e2e/suites/curator/pom.xml"),
        ] {
            assert!(pom.contains(&version), "no {version} in {pom}");
        }
    }
}
