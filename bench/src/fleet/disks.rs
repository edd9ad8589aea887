//! Places the servers' snapshots and transaction logs on the disks that the options select.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use quorate_testkit::peers::Server;
use tempfile::TempDir;

use crate::conditions::MEMORY_DIRECTORY;
use crate::conditions::disk::SlowDisk;
use crate::conditions::volume::Volume;
use crate::options::Options;

/// The disks of one ensemble.
#[derive(Debug)]
pub(super) enum Disks {
    /// The logs are in the data directories, which are under this directory.
    Shared(PathBuf),
    /// The logs are under `--log-directory`.
    LogDirectory(TempDir),
    /// The logs are on the disk of `--flush`.
    SlowLogs(SlowDisk),
    /// The logs are on the volume of `--volume`.
    LogVolume(Volume),
    /// With `--separate-volumes`, each server id has a volume for its snapshots and its log.
    PerServer(BTreeMap<u8, Volume>),
}

impl Disks {
    pub(super) fn new(options: &Options, servers: usize) -> Result<Self> {
        if let Some(limits) = options.conditions.separate_volume() {
            // The snapshots of a large tree would not fit into memory beside the servers.
            let backing = options.directory()?;
            let mount = |id| Ok((id, Volume::mount(&backing, limits)?));
            let volumes = (1..=u8::try_from(servers)?).map(mount);
            return Ok(Self::PerServer(volumes.collect::<Result<_>>()?));
        }
        let directory = options.log_directory.as_deref();
        let backing = directory.unwrap_or(MEMORY_DIRECTORY.as_ref());
        if let Some(limits) = options.conditions.volume {
            return Ok(Self::LogVolume(Volume::mount(backing, limits)?));
        }
        Ok(match (options.conditions.flush, directory) {
            (Some(flush), _) => {
                // One thread for the flush of each server and of the probe, and one for all other calls.
                Self::SlowLogs(SlowDisk::mount(backing, flush, servers + 2)?)
            }
            (None, Some(directory)) => Self::LogDirectory(
                TempDir::new_in(directory).context("cannot write to --log-directory")?,
            ),
            (None, None) => Self::Shared(options.directory()?),
        })
    }

    /// Sets the directories of a server that has never started.
    pub(super) fn assign(&self, server: &mut Server) -> Result<()> {
        let own = self.log_root(server.id)?.join(server.id.to_string());
        match self {
            Self::Shared(_) => {}
            Self::LogDirectory(_) | Self::SlowLogs(_) | Self::LogVolume(_) => {
                server.data_log_directory = Some(own);
            }
            Self::PerServer(_) => server.set_directory(own)?,
        }
        Ok(())
    }

    /// A directory on the disk that holds the log of the server `id`.
    pub(super) fn log_root(&self, id: u8) -> Result<&Path> {
        Ok(match self {
            Self::Shared(directory) => directory,
            Self::LogDirectory(directory) => directory.path(),
            Self::SlowLogs(disk) => disk.path(),
            Self::LogVolume(volume) => volume.path(),
            Self::PerServer(volumes) => volumes.get(&id).context("a server has no volume")?.path(),
        })
    }
}
