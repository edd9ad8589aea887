//! Fixtures shared by all example configurations: key stores generated as the guide describes, and a JVM class data
//! archive that speeds up Apache's startup.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use quorate_testkit::peers::{Kind, apache};
use quorate_testkit::shell;
use tempfile::TempDir;

use super::examples::{self, Outcome};
use super::{outcome, start};
use crate::interop::stores::keytool;

/// The directory of the key stores in the guide's examples.
const STORES: &str = "path/to";

/// The `keytool` commands from Apache's administrator's guide, for a server on the host `zoo1`.
const STEPS: [&str; 3] = [
    "-genkeypair -alias zoo1 -keyalg RSA -keysize 2048 -dname cn=zoo1 -keypass password -keystore keystore.jks \
     -storepass password",
    "-exportcert -alias zoo1 -keystore keystore.jks -storepass password -file zoo1.cer -rfc",
    "-importcert -alias zoo1 -file zoo1.cer -keystore truststore.jks -storepass password",
];

/// The key stores and JVM options, prepared once for all example configurations.
pub(super) struct SharedFixtures {
    directory: TempDir,
    java_options: String,
}

impl SharedFixtures {
    pub(super) fn prepare() -> Result<Self> {
        apache::jars()?;
        let directory = tempfile::tempdir()?;
        let at = directory.path();
        for step in STEPS {
            keytool(at, step)?;
        }
        let mut convert = Command::new("openssl");
        convert.args(
            "pkcs12 -in keystore.jks -passin pass:password -nodes -out keystore.pem".split(' '),
        );
        shell::run(convert.current_dir(at))?;
        fs::rename(at.join("zoo1.cer"), at.join("truststore.pem"))?;
        fs::write(at.join("password"), "password\n")?;
        let mut shared = Self {
            java_options: option("ArchiveClassesAtExit", at),
            directory,
        };
        shared.archive_classes()?;
        shared.java_options = option("SharedArchiveFile", shared.directory.path());
        Ok(shared)
    }

    /// Runs an Apache server once to write a JVM class data archive, which halves the startup time of later servers.
    fn archive_classes(&self) -> Result<()> {
        let home = tempfile::tempdir()?;
        let (mut process, probe) = start(Kind::Apache, &examples::TYPICAL, home.path(), self)?;
        let outcome = outcome(&mut process, &probe)?;
        ensure!(outcome == Outcome::Serves, "{}", process.log_tail());
        process.terminate()?;
        Ok(())
    }

    /// Copies the key stores to the path below `home` that the example configurations use.
    pub(super) fn copy_key_stores(&self, home: &Path) -> Result<()> {
        let to = home.join(STORES);
        fs::create_dir_all(&to)?;
        for entry in fs::read_dir(self.directory.path())? {
            let entry = entry?;
            if entry.file_name() != ARCHIVE {
                fs::copy(entry.path(), to.join(entry.file_name()))?;
            }
        }
        Ok(())
    }

    /// Returns the name and value of an environment variable with JVM options that favour a fast start.
    pub(super) fn java_options(&self) -> (&'static str, &str) {
        ("JDK_JAVA_OPTIONS", &self.java_options)
    }
}

/// File name of the JVM class data archive, which is in the same directory as the key stores.
const ARCHIVE: &str = "classes.jsa";

fn option(name: &str, directory: &Path) -> String {
    let archive = directory.join(ARCHIVE);
    format!("-XX:TieredStopAtLevel=1 -XX:{name}={}", archive.display())
}
