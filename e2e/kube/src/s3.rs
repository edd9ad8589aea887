//! Runs MinIO as an S3 server that pods of the harness's cluster can reach, with fault injection.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use quorate_testkit::peers::process::Process;
use quorate_testkit::peers::{ports, wait_for};
use quorate_testkit::plain_http;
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
    address: SocketAddr,
    relay: Arc<Relay>,
}

#[derive(Default)]
struct Relay {
    is_slow: AtomicBool,
    ends: AtomicBool,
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
        let listener = TcpListener::bind((here, 0))?;
        let mut store = Self {
            process: None,
            disk,
            home,
            minio_address,
            address: listener.local_addr()?,
            relay: Arc::default(),
        };
        let relay = store.relay.clone();
        thread::spawn(move || relay.serve(&listener, minio_address));
        store.run(PASSWORD)?;
        Ok(store)
    }

    /// Returns the data of a Secret with valid credentials for this store.
    pub(super) fn credentials(&self) -> Value {
        credentials(self.address, PASSWORD)
    }

    pub(super) fn fail(&mut self, fault: StoreFault) -> Result<()> {
        match fault {
            StoreFault::Away => self.process = None,
            StoreFault::Slow => self.relay.is_slow.store(true, Ordering::Relaxed),
            StoreFault::Full => self.disk.fill(0)?,
            StoreFault::WrongCredentials => self.run("another-password")?,
        }
        Ok(())
    }

    pub(super) fn repair(&mut self, fault: StoreFault) -> Result<()> {
        match fault {
            StoreFault::Away | StoreFault::WrongCredentials => self.run(PASSWORD)?,
            StoreFault::Slow => self.relay.is_slow.store(false, Ordering::Relaxed),
            StoreFault::Full => self.disk.free()?,
        }
        Ok(())
    }

    /// Starts or restarts MinIO with this root password, and waits until it is healthy.
    fn run(&mut self, password: &str) -> Result<()> {
        self.process = None;
        let home = self.home.path();
        let mut command = Command::new(conda::MINIO.program()?);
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
            is_ready().map_err(|error| format!("{error:#}: {}", process.log_tail()))
        })?;
        self.process = Some(process);
        Ok(())
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.relay.ends.store(true, Ordering::Relaxed);
        // The relay waits for a connection. If that fails, it has ended.
        drop(TcpStream::connect(self.address));
    }
}

impl Relay {
    fn serve(self: Arc<Self>, listener: &TcpListener, server: SocketAddr) {
        for client in listener.incoming().flatten() {
            if self.ends.load(Ordering::Relaxed) {
                return;
            }
            let relay = self.clone();
            // The client hears of a failure by the end of its connection.
            thread::spawn(move || drop(relay.connect(&client, server)));
        }
    }

    fn connect(&self, client: &TcpStream, server: SocketAddr) -> io::Result<()> {
        let server = TcpStream::connect(server)?;
        thread::scope(|scope| {
            scope.spawn(|| self.pass_on(&server, client));
            self.pass_on(client, &server);
        });
        Ok(())
    }

    fn pass_on(&self, mut from: &TcpStream, mut to: &TcpStream) {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let mut len = buffer.len();
            if self.is_slow.load(Ordering::Relaxed) {
                thread::sleep(SLOW_PAUSE);
                len = SLOW_BYTES;
            }
            let part = buffer.split_at_mut(len).0;
            let passed = from
                .read(part)
                .and_then(|len| to.write_all(part.split_at(len).0).map(|()| len));
            if !passed.is_ok_and(|len| len > 0) {
                // It may be closed already.
                drop(to.shutdown(Shutdown::Both));
                return;
            }
        }
    }
}
