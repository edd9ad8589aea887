//! Sets up the Kerberos realm for kazoo's tests, as kazoo's `init_krb5.sh` does.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use quorate_testkit::peers::kdc::{Clock, Kdc};

/// The realm name that kazoo's tests expect.
const NAME: &str = "KAZOOTEST.ORG";

/// A KDC, and the files that kazoo's tests expect.
#[derive(Debug)]
pub(super) struct Realm {
    kdc: Kdc,
    /// The directory with `kinit`, which the tests run from the `PATH`.
    pub(super) programs: PathBuf,
}

impl Realm {
    /// Starts the KDC.
    pub(super) fn start() -> Result<Self> {
        let kdc = Kdc::start(NAME)?;
        kdc.principal("client")?;
        let keytab = kdc.principal("zookeeper/127.0.0.1")?;
        fs::rename(keytab, kdc.file("server.keytab"))?;
        let programs = kdc.kinit_by_name()?;
        Ok(Self { kdc, programs })
    }

    /// Sets the environment variables through which kazoo's tests find the Kerberos realm.
    pub(super) fn show(&self, command: &mut Command) {
        command
            .env("KRB5_TEST_ENV", self.kdc.directory())
            .env("KRB5_CONFIG", self.kdc.krb5_conf(Clock::Right))
            .env("KRB5CCNAME", self.kdc.file("tickets"));
    }
}
