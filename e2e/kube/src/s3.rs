//! Runs MinIO as an S3 server that pods of the harness's cluster can reach, with fault injection.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use quorate_testkit::peers::process::Process;
use quorate_testkit::peers::{ports, wait_for};
use quorate_testkit::plain_http;
use quorate_testkit::relay::{Hooks, Relay};
use quorate_testkit::tools::conda;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::small_disk::SmallDisk;

/// Name of the bucket for backups.
pub(super) const BUCKET: &str = "backups";

const USER: &str = "harness";
const PASSWORD: &str = "right-password";

const START_LIMIT: Duration = Duration::from_secs(60);

/// Number of bytes that a slow store relays per connection between pauses of [`SLOW_PAUSE`].
const SLOW_BYTES: usize = 100;
const SLOW_PAUSE: Duration = Duration::from_millis(100);

/// Returns the data of a Secret for the store at `address`. With an endpoint and a key, the S3 client looks up no other
/// credentials.
pub(super) fn credentials(address: SocketAddr, password: &str) -> Value {
    json!({
        "AWS_ENDPOINT": format!("http://{address}"),
        "AWS_ALLOW_HTTP": "true",
        "AWS_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": USER,
        "AWS_SECRET_ACCESS_KEY": password,
    })
}

/// A fault to inject into the object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreFault {
    Away,
    Slow,
    Full,
    WrongCredentials,
}

/// MinIO on loopback, behind a TCP relay that can be throttled. Dropping it stops both.
pub(super) struct S3 {
    process: Option<Process>,
    disk: SmallDisk,
    home: TempDir,
    minio_address: SocketAddr,
    relay: Relay,
    throttle: Arc<Throttle>,
}

/// The relay hooks for [`StoreFault::Slow`].
#[derive(Default)]
struct Throttle {
    is_slow: AtomicBool,
}

impl Hooks for Throttle {
    fn before_read(&self) -> usize {
        if !self.is_slow.load(Ordering::Relaxed) {
            return usize::MAX;
        }
        thread::sleep(SLOW_PAUSE);
        SLOW_BYTES
    }
}

impl S3 {
    /// Starts MinIO behind a relay that listens on `here`, an address of the current network namespace.
    pub(super) fn start(here: IpAddr) -> Result<Self> {
        let home = tempfile::tempdir()?;
        let data = home.path().join("data");
        fs::create_dir(&data)?;
        let disk = SmallDisk::new(&data)?;
        fs::create_dir_all(data.join("store").join(BUCKET))?;
        let minio_address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
        let throttle = Arc::<Throttle>::default();
        let mut store = Self {
            process: None,
            disk,
            home,
            minio_address,
            relay: Relay::with_hooks(here, minio_address, Arc::clone(&throttle))?,
            throttle,
        };
        store.run(PASSWORD)?;
        Ok(store)
    }

    /// Returns the data of a Secret with valid credentials for this store.
    pub(super) fn credentials(&self) -> Value {
        credentials(self.relay.address(), PASSWORD)
    }

    pub(super) fn fail(&mut self, fault: StoreFault) -> Result<()> {
        match fault {
            StoreFault::Away => self.process = None,
            StoreFault::Slow => self.throttle.is_slow.store(true, Ordering::Relaxed),
            StoreFault::Full => self.disk.fill(0)?,
            StoreFault::WrongCredentials => self.run("another-password")?,
        }
        Ok(())
    }

    pub(super) fn repair(&mut self, fault: StoreFault) -> Result<()> {
        match fault {
            StoreFault::Away | StoreFault::WrongCredentials => self.run(PASSWORD)?,
            StoreFault::Slow => self.throttle.is_slow.store(false, Ordering::Relaxed),
            StoreFault::Full => self.disk.free()?,
        }
        Ok(())
    }

    /// Starts or restarts MinIO with this root password, and waits until it is healthy.
    fn run(&mut self, password: &str) -> Result<()> {
        self.process = None;
        let home = self.home.path();
        let mut command = Command::new(conda::MINIO.install()?);
        command
            .args([
                "server",
                "--quiet",
                "--address",
                &self.minio_address.to_string(),
            ])
            .arg(home.join("data/store"))
            .env("HOME", home)
            .envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", password)])
            .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let process = Process::start(&mut command, &home.join("minio.log"))?;
        let is_ready = || -> Result<()> {
            plain_http::send(self.minio_address, "GET /minio/health/cluster", START_LIMIT)?.ok()?;
            Ok(())
        };
        wait_for("MinIO", START_LIMIT, || {
            is_ready().map_err(|error| anyhow!("{error:#}: {}", process.log_tail()))
        })?;
        self.process = Some(process);
        Ok(())
    }
}
