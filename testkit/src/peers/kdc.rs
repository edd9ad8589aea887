//! Runs a private Kerberos KDC on loopback, with its configuration and database in a temporary directory.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::{Process, ports, wait_for};
use crate::shell;
use crate::tools::kerberos::Kerberos;

/// Timeout for the KDC to start listening.
const START_LIMIT: Duration = Duration::from_secs(20);

/// The libfaketime library, preloaded to set a program's clock back. The `faketime` wrapper is not used because it
/// would be the KDC's parent process, and the KDC would survive when it is killed.
const FAKETIME: &str = "/usr/$LIB/faketime/libfaketime.so.1";

/// A Kerberos realm and its running KDC processes.
#[derive(Debug)]
pub struct Kdc {
    programs: Kerberos,
    directory: TempDir,
    realm: String,
    processes: Vec<Process>,
}

/// Selects one of a realm's two KDCs, which share their keys but have different clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// The KDC with the correct time.
    Right,
    /// The KDC whose clock is one hour behind.
    Slow,
}

impl Clock {
    fn name(self) -> &'static str {
        match self {
            Self::Right => "right",
            Self::Slow => "slow",
        }
    }

    /// Makes `command` run with this clock.
    pub fn set(self, command: &mut Command) -> &mut Command {
        match self {
            Self::Right => command,
            Self::Slow => command.env("LD_PRELOAD", FAKETIME).env("FAKETIME", "-1h"),
        }
    }
}

impl Kdc {
    /// Creates the realm and starts its KDCs.
    ///
    /// # Errors
    /// Fails if the Kerberos programs cannot be installed or fail.
    pub fn start(realm: &str) -> Result<Self> {
        let mut kdc = Self {
            programs: Kerberos::bring()?,
            directory: tempfile::Builder::new().prefix("quorate-kdc-").tempdir()?,
            realm: realm.to_owned(),
            processes: Vec::new(),
        };
        let mut addresses = Vec::new();
        for clock in [Clock::Right, Clock::Slow] {
            let address = format!("127.0.0.1:{}", ports::free()?);
            kdc.configure(clock, &address)?;
            addresses.push(address);
        }
        let create = ["create", "-s", "-P", "secret", "-r", realm];
        shell::run(kdc.command("sbin/kdb5_util", Clock::Right).args(create))?;
        for clock in [Clock::Right, Clock::Slow] {
            let pid = kdc.file(&format!("{}.pid", clock.name()));
            let mut command = kdc.command("sbin/krb5kdc", clock);
            command.arg("-n").arg("-P").arg(pid);
            let log = kdc.file(&format!("{}.log", clock.name()));
            kdc.processes
                .push(Process::start(clock.set(&mut command), &log)?);
        }
        for address in addresses {
            wait_for("the KDC", START_LIMIT, || Ok(TcpStream::connect(&address)?))?;
        }
        Ok(kdc)
    }

    /// The directory with the realm's configuration, database and keytabs.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The path of the file `name` in the realm's directory.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The path of the `krb5.conf` that directs clients to the KDC with this clock.
    #[must_use]
    pub fn krb5_conf(&self, clock: Clock) -> PathBuf {
        self.file(&format!("{}.krb5.conf", clock.name()))
    }

    fn configure(&self, clock: Clock, address: &str) -> Result<()> {
        let (realm, at) = (&self.realm, self.directory.path().display());
        let client = format!(
            "[libdefaults]\n default_realm = {realm}\n dns_lookup_kdc = false\n dns_lookup_realm = false\n \
             dns_canonicalize_hostname = false\n rdns = false\n udp_preference_limit = 1\n\
             [realms]\n {realm} = {{\n  kdc = {address}\n }}\n[domain_realm]\n localhost = {realm}\n"
        );
        fs::write(self.krb5_conf(clock), client)?;
        let modules = self.programs.modules();
        let server = format!(
            "[kdcdefaults]\n kdc_listen = {address}\n kdc_tcp_listen = {address}\n[dbmodules]\n {modules}\n\
             [realms]\n {realm} = {{\n  database_name = {at}/principal\n  key_stash_file = {at}/stash\n  \
             max_life = 10h\n }}\n"
        );
        fs::write(self.file(&format!("{}.kdc.conf", clock.name())), server)?;
        Ok(())
    }

    fn command(&self, program: &str, clock: Clock) -> Command {
        let mut command = self.programs.command(program);
        command.env("KRB5_CONFIG", self.krb5_conf(clock)).env(
            "KRB5_KDC_PROFILE",
            self.file(&format!("{}.kdc.conf", clock.name())),
        );
        command
    }

    fn administer(&self, query: &str) -> Result<()> {
        let mut command = self.command("sbin/kadmin.local", Clock::Right);
        shell::run(command.args(["-r", &self.realm, "-q", query]))?;
        Ok(())
    }

    /// Creates a principal, and returns the path of its keytab.
    ///
    /// # Errors
    /// When `kadmin.local` fails.
    pub fn principal(&self, name: &str) -> Result<PathBuf> {
        self.administer(&format!("addprinc -randkey {name}"))?;
        let keytab = self.file(&format!("{}.keytab", name.replace('/', "-")));
        self.renew(name, &keytab)?;
        Ok(keytab)
    }

    /// Gives a principal a new key, and replaces `keytab` by one that holds only the new key.
    ///
    /// # Errors
    /// As [`Kdc::principal`].
    pub fn renew(&self, name: &str, keytab: &Path) -> Result<()> {
        let new = keytab.with_extension("new");
        self.administer(&format!("ktadd -k {} {name}", new.display()))?;
        fs::rename(&new, keytab).context("kadmin.local wrote no keytab")?;
        Ok(())
    }

    /// Obtains a ticket with the lifetime `life` (such as `10h`) for a user, and returns the path of the credential cache.
    ///
    /// # Errors
    /// When `kinit` fails.
    pub fn log_in(&self, name: &str, clock: Clock, life: &str) -> Result<PathBuf> {
        let cache = self.file(&format!("{name}-{}-{life}.cache", clock.name()));
        let keytab = self.file(&format!("{name}.keytab"));
        let mut command = self.command("bin/kinit", clock);
        command.arg("-c").arg(&cache).args(["-l", life, "-k", "-t"]);
        command.arg(keytab).arg(name);
        shell::run(clock.set(&mut command))?;
        Ok(cache)
    }

    /// Returns a directory for `PATH` with a `kinit` script that uses this realm.
    ///
    /// # Errors
    /// Fails if the script cannot be written.
    pub fn kinit_by_name(&self) -> Result<PathBuf> {
        let command = self.command("bin/kinit", Clock::Right);
        let mut script = "#!/bin/sh\n".to_owned();
        for (name, value) in command.get_envs() {
            let value = value.unwrap_or_default();
            script.push_str(&format!(
                "export {}='{}'\n",
                name.display(),
                value.display()
            ));
        }
        script.push_str(&format!(
            "exec '{}' \"$@\"\n",
            command.get_program().display()
        ));
        let directory = self.file("programs");
        fs::create_dir(&directory)?;
        let program = directory.join("kinit");
        fs::write(&program, script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        Ok(directory)
    }
}
