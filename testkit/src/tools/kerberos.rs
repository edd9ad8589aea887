//! Locates or unpacks the MIT Kerberos programs.

use std::process::Command;

use anyhow::Result;

use super::package_root::PackageRoot;

/// The Debian packages with the KDC, `kadmin.local` and the client tools.
const PACKAGES: [&str; 3] = ["krb5-kdc", "krb5-admin-server", "krb5-user"];

/// One program from each package, used to detect an existing installation.
const PROGRAMS: [&str; 3] = ["sbin/krb5kdc", "sbin/kadmin.local", "bin/kinit"];

/// The installed or unpacked MIT Kerberos programs.
#[derive(Debug, Clone)]
pub struct Kerberos {
    root: PackageRoot,
}

impl Kerberos {
    /// Locates the MIT Kerberos programs, after unpacking their packages into the cache if necessary.
    ///
    /// # Errors
    /// Fails if the programs are missing and apt cannot download them.
    pub fn bring() -> Result<Self> {
        let root = PackageRoot::bring("kerberos", &PACKAGES, &PROGRAMS)?;
        Ok(Self { root })
    }

    /// Returns a command that runs a Kerberos program, such as `sbin/krb5kdc`.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        self.root.command(program)
    }

    /// Returns the `db_module_dir` line for the KDC's `[dbmodules]` section; empty if Kerberos is installed system-wide.
    #[must_use]
    pub fn modules(&self) -> String {
        let libraries = self.root.libraries();
        let line = |at: std::path::PathBuf| {
            format!("db_module_dir = {}", at.join("krb5/plugins/kdb").display())
        };
        libraries.map(line).unwrap_or_default()
    }
}
