//! Caches trials (single runs of a fault schedule) on disk. Each has a directory `SEED-SCHEDULE/LINEUP-BUILD-ROUND` with its
//! result and logs. `SCHEDULE` is a digest of the schedule, `LINEUP` says which implementations ran, `BUILD` is Apache's version
//! or a digest of the Quorate binary, and `ROUND` numbers the repetitions.

use std::fs::{self, File};
use std::path::{self, Path, PathBuf};
use std::time::Instant;

use anyhow::Result;
use quorate_testkit::cache;
use quorate_testkit::peers::{apache, quorate};
use quorate_testkit::progress::Progress;
use sha2::{Digest, Sha256};

use super::schedule::Schedule;
use super::trial::{self, Lineup};
use super::verdict::Measurements;

/// Increment this when a change of the harness makes earlier results incomparable.
const REVISION: u32 = 3;

pub(super) struct Store<'a> {
    progress: &'a Progress,
    directory: PathBuf,
    binary_digest: String,
    deadline: Option<Instant>,
}

impl<'a> Store<'a> {
    pub(super) fn open(
        progress: &'a Progress,
        directory: &Path,
        deadline: Option<Instant>,
    ) -> Result<Self> {
        Ok(Self {
            progress,
            directory: path::absolute(directory)?,
            binary_digest: cache::key(&Sha256::digest(fs::read(quorate::binary()?)?)),
            deadline,
        })
    }

    /// Returns the cached result of a trial, or runs the trial. Returns `None` if it is not cached and the deadline has passed.
    pub(super) fn load_or_run(
        &self,
        schedule: &Schedule,
        lineup: Lineup,
        round: usize,
    ) -> Result<Option<Measurements>> {
        let key = cache::key(&Sha256::digest(format!("{REVISION} {schedule:?}")));
        let build = if lineup == Lineup::Apache {
            apache::VERSION
        } else {
            &self.binary_digest
        };
        let name = format!("{}-{key}/{lineup:?}-{build}-{round}", schedule.seed).to_lowercase();
        let directory = self.directory.join(&name);
        fs::create_dir_all(&directory)?;
        // Lock the trial's directory, because two concurrent comparisons can need the same Apache trial.
        let lock = File::open(&directory)?;
        lock.lock()?;
        let file = directory.join("result.json");
        if let Ok(stored) = serde_json::from_slice(&fs::read(&file).unwrap_or_default()) {
            return Ok(Some(stored));
        }
        if self.deadline.is_some_and(|at| Instant::now() >= at) {
            return Ok(None);
        }
        let result = trial::run(self.progress, schedule, lineup, &directory)?;
        self.progress.say(format!("{name}: {result}"));
        fs::write(file, serde_json::to_vec(&result)?)?;
        Ok(Some(result))
    }
}
