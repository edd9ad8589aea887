//! Fixture for the corruption tests: three servers that have every kind of file on disk, and an intact copy of the
//! directory of the victim, the server whose files are corrupted.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::load::{Acknowledged, Load};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings};
use tempfile::TempDir;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;

use crate::lab::check;

/// Id of the server whose files are corrupted.
pub(super) const VICTIM: u8 = 3;

/// Session timeout of the test clients.
const LIMIT: Duration = Duration::from_secs(20);

/// Number of writes in each phase that builds the on-disk history.
const WRITES: u64 = 300;

/// Number of writer threads.
const WRITERS: usize = 3;

/// A three-server ensemble in which the victim server is stopped.
pub(super) struct CorruptionFixture {
    pub(super) ensemble: Ensemble,
    /// The writes that were acknowledged before the victim (the server whose files are corrupted) was stopped.
    acknowledged: Acknowledged,
    /// Number of znodes written after the victim stopped.
    late: u32,
    /// A copy of the victim server's directory from before any corruption, from which the directory is restored.
    good: TempDir,
}

impl CorruptionFixture {
    /// Starts an ensemble, writes until it has several epochs, snapshots, logs and configs, and stops the victim server.
    ///
    /// # Errors
    /// Fails if a server does not start.
    pub(super) fn prepare() -> Result<Self> {
        // Keep the files small, so that a random offset rarely falls into their padding.
        let settings = Settings {
            extra: [
                "snapCount=250",
                "preAllocSize=16",
                "quorate.ensembleId=disks",
                "reconfigEnabled=true",
                "skipACL=yes",
            ]
            .map(str::to_owned)
            .into(),
            ..Settings::default()
        };
        let mut ensemble = Ensemble::start(Kind::Quorate, 3, &settings)?;
        reconfigure(&mut ensemble)?;
        let load = Load::start(&ensemble.addresses(), WRITERS)?;
        for _ in 0..2 {
            load.wait_progress(WRITES, START_LIMIT)?;
            let leader = ensemble.leader()?;
            ensemble.server(leader)?.terminate()?;
            load.wait_progress(1, START_LIMIT)?;
            ensemble.start_all()?;
            ensemble.wait_serving()?;
        }
        load.wait_progress(WRITES, START_LIMIT)?;
        ensemble.server(VICTIM)?.kill()?;
        let acknowledged = load.stop()?;
        let good = TempDir::new()?;
        copy(&directory(&mut ensemble)?, good.path())?;
        Ok(Self {
            ensemble,
            acknowledged,
            late: 0,
            good,
        })
    }

    /// The directory of the server whose files are corrupted.
    ///
    /// # Errors
    /// When there is no such server.
    pub(super) fn directory(&mut self) -> Result<PathBuf> {
        directory(&mut self.ensemble)
    }

    /// Stops all servers, keeps their directories for debugging, and returns the path.
    ///
    /// # Errors
    /// Fails if a server cannot be killed.
    pub(super) fn keep(mut self) -> Result<String> {
        for server in &mut self.ensemble.servers {
            if server.is_started() {
                server.kill()?;
            }
        }
        Ok(self.ensemble.keep().display().to_string())
    }

    /// Restores the victim server's directory from the intact copy.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub(super) fn restore(&mut self) -> Result<()> {
        let directory = self.directory()?;
        fs::remove_dir_all(&directory)?;
        copy(self.good.path(), &directory)
    }

    /// Creates one more znode while the victim server is stopped.
    ///
    /// # Errors
    /// Fails if the two running servers do not commit the write.
    pub(super) fn write_late(&mut self) -> Result<()> {
        self.late += 1;
        let address = self.ensemble.server(1)?.client_address();
        let mut client = Client::connect(address, LIMIT)?;
        client.create(&format!("/late-{}", self.late), b"late", PERSISTENT)?;
        client.close()?;
        Ok(())
    }

    /// Checks that all servers have the same tree digest, and that the server whose files were corrupted has the znodes that were
    /// created while it was stopped.
    ///
    /// # Errors
    /// Fails if a digest differs or a znode is missing.
    pub(super) fn check(&mut self) -> Result<()> {
        check::equal_digests(&self.ensemble)?;
        let address = self.ensemble.server(VICTIM)?.client_address();
        let mut client = Client::connect(address, LIMIT)?;
        client.sync()?;
        for n in 1..=self.late {
            client
                .get(&format!("/late-{n}"), false)
                .with_context(|| format!("/late-{n} is acknowledged and not there"))?;
        }
        client.close()?;
        Ok(())
    }

    /// Checks that the victim server has every write that was acknowledged before it stopped.
    ///
    /// # Errors
    /// Fails if a write is missing.
    pub(super) fn check_all(&mut self) -> Result<()> {
        let address = self.ensemble.server(VICTIM)?.client_address();
        self.acknowledged.check(address)
    }
}

fn directory(ensemble: &mut Ensemble) -> Result<PathBuf> {
    let data = ensemble.server(VICTIM)?.data_directory();
    Ok(data.parent().context("no directory")?.to_owned())
}

/// Sends a `reconfig` with unchanged members, which makes each server write a new dynamic config file.
///
/// # Errors
/// Fails if the `reconfig` fails.
pub(super) fn reconfigure(ensemble: &mut Ensemble) -> Result<()> {
    let members: Vec<String> = ensemble
        .servers
        .iter()
        .map(|server| format!("{};127.0.0.1:{}", server.member_line(), server.ports.client))
        .collect();
    let mut client = Client::connect(ensemble.server(1)?.client_address(), LIMIT)?;
    let mut answer = client.call(&Request::Reconfig(ReconfigRequest {
        joining: Some(members.join(",")),
        leaving: None,
        new_members: None,
        from_config: -1,
    }))?;
    ensure!(answer.buffer()?.is_some(), "no config in the answer");
    client.close()?;
    Ok(())
}

/// Copies a directory recursively, except for `server.log`.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else if entry.file_name() != "server.log" {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}
