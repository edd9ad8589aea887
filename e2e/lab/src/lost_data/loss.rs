//! The kinds of damage to a data directory.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use quorate_testkit::peers::files::numbered;
use quorate_testkit::peers::{Kind, Server};

use super::fixture::{Directories, Moment};
use crate::disk_faults::damage::Damage;
use crate::disk_faults::fixture::copy;

/// Length of a log's file header in bytes.
const LOG_HEADER_LEN: usize = 16;

/// Length of the checksum that precedes a record's length field.
const CHECKSUM_LEN: usize = 8;

/// Number of bytes that frame each transaction in a log: checksum, length and end marker.
const FRAMING_LEN: usize = CHECKSUM_LEN + 4 + 1;

/// The second disk block of a file.
const BLOCK: Range<usize> = 4096..8192;

/// A kind of damage to the data directory of a stopped server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Loss {
    /// A new disk, which has only `myid`.
    Wiped,
    /// The directory `version-2` is removed.
    #[value(name = "version-2-removed")]
    Version2Removed,
    /// The newest log is removed.
    NewestLogRemoved,
    /// The log of the previous epoch is removed.
    OlderLogRemoved,
    /// All logs are removed.
    AllLogsRemoved,
    /// The newest log ends after half of its records.
    LogCutAtRecord,
    /// The newest log ends inside a record.
    LogCutInRecord,
    /// The second half of the newest log's records are zeros.
    LogTailZeroed,
    /// One block in the middle of the newest log is zeros.
    LogBlockZeroed,
    /// One bit in the middle of the newest log is flipped.
    LogBitFlipped,
    /// The log of the previous epoch is replaced by an old copy of itself.
    OldLog,
    /// All snapshots are removed.
    SnapshotsRemoved,
    /// One bit of each snapshot is flipped.
    SnapshotsCorrupt,
    /// `acceptedEpoch` and `currentEpoch` are removed.
    EpochsRemoved,
    /// The newest log and `quorate.mark` are removed. On Apache, which has no such file, only the log is removed.
    LogAndMarkRemoved,
    /// The log of the previous epoch and `quorate.timeline` are removed. On Apache, which has no such
    /// file, only the log is removed.
    LogAndTimelineRemoved,
    /// The whole directory is replaced by a copy from the last epoch.
    OldDirectory,
    /// The whole directory is replaced by a copy from the previous epoch.
    OlderDirectory,
}

impl Loss {
    /// Whether a server can tell from its files that it may have lost data.
    pub(super) fn is_detectable(self) -> bool {
        !matches!(self, Self::OldDirectory | Self::OlderDirectory)
    }

    pub(super) fn inflict(self, server: &Server, directories: &Directories) -> Result<()> {
        let data = server.data_directory();
        let files = data.join("version-2");
        let (logs, snapshots) = (numbered(&files, "log.")?, numbered(&files, "snapshot.")?);
        let [older, newest] = logs.last_chunk().context("fewer than two logs")?;
        let (middle, end) = middle_and_end(newest)?;
        let inside = middle + 2 * FRAMING_LEN;
        let old = |moment| directories.copy_of(server.id, moment);
        let remove_with = |log: &PathBuf, own: &str| match server.kind {
            Kind::Apache => Ok(fs::remove_file(log)?),
            Kind::Quorate => remove(&[log.clone(), files.join(own)]),
        };
        match self {
            Self::Wiped => {
                fs::remove_dir_all(&data)?;
                fs::create_dir(&data)?;
                Ok(fs::write(data.join("myid"), server.id.to_string())?)
            }
            Self::Version2Removed => Ok(fs::remove_dir_all(&files)?),
            Self::NewestLogRemoved => Ok(fs::remove_file(newest)?),
            Self::OlderLogRemoved => Ok(fs::remove_file(older)?),
            Self::AllLogsRemoved => remove(&logs),
            Self::LogCutAtRecord => Damage::Cut { to: middle }.inflict(newest),
            Self::LogCutInRecord => Damage::Cut { to: inside }.inflict(newest),
            Self::LogTailZeroed => zero(newest, middle..end),
            Self::LogBlockZeroed => zero(newest, BLOCK),
            Self::LogBitFlipped => Damage::Flip { at: inside, bit: 0 }.inflict(newest),
            Self::OldLog => {
                let copy = old(Moment::PreviousEpoch).join(older.strip_prefix(&data)?);
                Ok(fs::copy(copy, older).map(drop)?)
            }
            Self::SnapshotsRemoved => remove(&snapshots),
            Self::SnapshotsCorrupt => snapshots.iter().try_for_each(|file| {
                let at = fs::read(file)?.len() / 2;
                Damage::Flip { at, bit: 0 }.inflict(file)
            }),
            Self::EpochsRemoved => {
                remove(&["acceptedEpoch", "currentEpoch"].map(|f| files.join(f)))
            }
            Self::LogAndMarkRemoved => remove_with(newest, "quorate.mark"),
            Self::LogAndTimelineRemoved => remove_with(older, "quorate.timeline"),
            Self::OldDirectory => replace(&data, &old(Moment::LastEpoch)),
            Self::OlderDirectory => replace(&data, &old(Moment::PreviousEpoch)),
        }
    }
}

/// Returns the offsets of a log's middle record and of the end of its last record.
fn middle_and_end(log: &Path) -> Result<(usize, usize)> {
    let content = fs::read(log)?;
    let len_at = |at: usize| {
        let len = u32::from_be_bytes(*content.get(at + CHECKSUM_LEN..)?.first_chunk()?);
        usize::try_from(len).ok().filter(|len| *len > 0)
    };
    let (mut offsets, mut end) = (Vec::new(), LOG_HEADER_LEN);
    while let Some(len) = len_at(end) {
        offsets.push(end);
        end += FRAMING_LEN + len;
    }
    ensure!(end > BLOCK.end, "{} is too short", log.display());
    Ok((*offsets.get(offsets.len() / 2).context("no record")?, end))
}

fn zero(file: &Path, range: Range<usize>) -> Result<()> {
    let mut content = fs::read(file)?;
    content.get_mut(range).context("no such bytes")?.fill(0);
    Ok(fs::write(file, content)?)
}

fn remove(files: &[PathBuf]) -> Result<()> {
    Ok(files.iter().try_for_each(fs::remove_file)?)
}

fn replace(directory: &Path, with: &Path) -> Result<()> {
    fs::remove_dir_all(directory)?;
    copy(with, directory)
}
