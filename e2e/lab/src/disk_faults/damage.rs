//! Classifies the files in a server's directory, and corrupts them in various ways.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use quorate_testkit::peers::files::numbered;
use quorate_testkit::random::Random;

/// The role of a file in a server's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    NewestSnapshot,
    OlderSnapshot,
    NewestLog,
    OlderLog,
    AcceptedEpoch,
    CurrentEpoch,
    /// A marker file that Apache servers create during an epoch change.
    UpdatingEpoch,
    Mark,
    Timeline,
    MyId,
    Identity,
    DynamicConfig,
}

impl Role {
    pub(super) const ALL: [Self; 12] = [
        Self::NewestSnapshot,
        Self::OlderSnapshot,
        Self::NewestLog,
        Self::OlderLog,
        Self::AcceptedEpoch,
        Self::CurrentEpoch,
        Self::UpdatingEpoch,
        Self::Mark,
        Self::Timeline,
        Self::MyId,
        Self::Identity,
        Self::DynamicConfig,
    ];

    /// Returns the path of this kind of file, such as the newest log, in the server directory `server`.
    ///
    /// # Errors
    /// Fails if the role needs an existing snapshot, log or dynamic config, and there is none.
    pub(super) fn file(self, server: &Path) -> Result<PathBuf> {
        let data = server.join("data");
        let version_2 = data.join("version-2");
        let found = match self {
            Self::NewestSnapshot => numbered(&version_2, "snapshot.")?.pop(),
            Self::OlderSnapshot => numbered(&version_2, "snapshot.")?.into_iter().rev().nth(1),
            Self::NewestLog => numbered(&version_2, "log.")?.pop(),
            Self::OlderLog => numbered(&version_2, "log.")?.into_iter().rev().nth(1),
            Self::AcceptedEpoch => Some(version_2.join("acceptedEpoch")),
            Self::CurrentEpoch => Some(version_2.join("currentEpoch")),
            Self::UpdatingEpoch => Some(version_2.join("updatingEpoch")),
            Self::Mark => Some(version_2.join("quorate.mark")),
            Self::Timeline => Some(version_2.join("quorate.timeline")),
            Self::MyId => Some(data.join("myid")),
            Self::Identity => Some(data.join("quorate.identity")),
            Self::DynamicConfig => numbered(server, "zoo.cfg.dynamic.")?.pop(),
        };
        found.with_context(|| format!("no {self} in {}", server.display()))
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewestSnapshot => "newest snapshot",
            Self::OlderSnapshot => "older snapshot",
            Self::NewestLog => "newest log",
            Self::OlderLog => "older log",
            Self::AcceptedEpoch => "acceptedEpoch",
            Self::CurrentEpoch => "currentEpoch",
            Self::UpdatingEpoch => "updatingEpoch",
            Self::Mark => "mark",
            Self::Timeline => "timeline",
            Self::MyId => "myid",
            Self::Identity => "identity file",
            Self::DynamicConfig => "dynamic config",
        })
    }
}

/// A way to corrupt a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    /// Flips one bit of the byte at offset `at`.
    Flip {
        at: usize,
        bit: u8,
    },
    /// Truncates the file to `to` bytes.
    Cut {
        to: usize,
    },
    Empty,
    Missing,
    /// Replaces the whole content with unrelated bytes.
    Garbage,
}

impl Damage {
    /// Returns `samples` corruptions of a file: removal, emptying and garbage, and then bit flips and
    /// truncations at random offsets.
    pub(super) fn choose(content: &[u8], samples: usize, random: &mut Random) -> Vec<Self> {
        // Ignore the zeros with which a transaction log is preallocated.
        let end = content.iter().rposition(|byte| *byte != 0);
        let len = end.map_or(0, |end| end + 1);
        let mut all = vec![Self::Missing, Self::Empty, Self::Garbage];
        while len > 0 && all.len() < samples {
            let at = random.below(len);
            let bit = u8::try_from(random.below(8)).unwrap_or_default();
            all.push(if all.len() % 2 == 0 {
                Self::Cut { to: at }
            } else {
                Self::Flip { at, bit }
            });
        }
        // If `samples` is less than the three fixed corruptions, drop random ones, so that each is still tried on some files.
        while all.len() > samples {
            all.swap_remove(random.below(all.len()));
        }
        all
    }

    /// Applies this corruption to `file`.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the offset of a bit flip is past the end of the file.
    pub(crate) fn inflict(self, file: &Path) -> Result<()> {
        let mut content = fs::read(file).unwrap_or_default();
        match self {
            Self::Flip { at, bit } => {
                *content.get_mut(at).context("no such byte")? ^= 1 << bit;
            }
            Self::Cut { to } => content.truncate(to),
            Self::Empty => content.clear(),
            Self::Garbage => content = (0..=255).collect(),
            Self::Missing => {
                if file.exists() {
                    fs::remove_file(file)?;
                }
                return Ok(());
            }
        }
        fs::write(file, content)?;
        Ok(())
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flip { at, bit } => write!(f, "bit {bit} of byte {at} flipped"),
            Self::Cut { to } => write!(f, "cut to {to} bytes"),
            Self::Empty => f.write_str("emptied"),
            Self::Missing => f.write_str("removed"),
            Self::Garbage => f.write_str("replaced by other bytes"),
        }
    }
}
