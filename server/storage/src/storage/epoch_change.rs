//! Writes the epochs and the timeline. Joining a leader takes three rounds of concurrent fsyncs:
//!
//! 1. `acceptedEpoch`, the recovered log, and under temporary names the timeline and the header of the next log.
//! 2. The leader's transactions, and the final names of both files.
//! 3. `currentEpoch`.

use zk_wire::Epoch;
use zk_wire::timeline::Timeline;

use super::Storage;
use crate::error::{IoContext, StorageError};
use crate::fs::Fs;
use crate::{epochs, timeline};

impl<F: Fs> Storage<F> {
    /// Like [`Storage::write_accepted_epoch`], and stages the next log file and `expected`, the timeline that the epoch
    /// is expected to begin with.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn prepare_epoch(&mut self, epoch: Epoch, expected: Timeline) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        // A server without a history installs a snapshot, which brings its own timeline.
        if self.has_snapshot && !self.damaged {
            let result = (self.writer.stage(&mut self.round)).and_then(|_| {
                timeline::stage(&self.fs, &self.dirs.snap, &expected, &mut self.round)
            });
            self.poison_on_io_error(result)?;
            self.staged_timeline = Some(expected);
        }
        self.write_accepted_epoch(epoch)
    }

    /// Durably writes the `acceptedEpoch` file.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn write_accepted_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        self.write_epoch(epochs::ACCEPTED, epoch)?;
        let result = self.mark.update(|mark| mark.accepted = epoch);
        self.poison_on_io_error(result)
    }

    /// Durably writes the `currentEpoch` file.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn write_current_epoch(&mut self, epoch: Epoch) -> Result<(), StorageError> {
        self.sync_deferred()?;
        if !self.damaged && epoch > Epoch(0) && self.mark.current_epoch() == Some(epoch) {
            return Ok(());
        }
        self.write_epoch(epochs::CURRENT, epoch)?;
        let result = self.mark.update(|mark| mark.current = epoch);
        self.poison_on_io_error(result)
    }

    pub(super) fn write_epoch(&mut self, name: &str, epoch: Epoch) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        let result = epochs::write(&self.fs, &self.dirs.snap, name, epoch, &mut self.round);
        self.poison_on_io_error(result)?;
        self.sync_deferred()
    }

    /// Durably writes the timeline. The history on disk must be a prefix of the one that it describes.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn write_timeline(&mut self, timeline: &Timeline) -> Result<(), StorageError> {
        self.switch_timeline(timeline)?;
        self.sync_deferred()
    }

    /// Like [`Storage::write_timeline`], but may leave the last fsync to [`Storage::flush`] or
    /// [`Storage::sync_deferred`]. Only appends may come before that call.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn switch_timeline(&mut self, timeline: &Timeline) -> Result<(), StorageError> {
        self.sync_deferred()?;
        let result = self.try_switch_timeline(timeline);
        self.poison_on_io_error(result)
    }

    fn try_switch_timeline(&mut self, new: &Timeline) -> Result<(), StorageError> {
        let (fs, dir) = (&self.fs, &self.dirs.snap);
        let path = dir.join(timeline::FILE);
        let staged = dir.join(timeline::STAGED);
        if self.staged_timeline.take().as_ref() != Some(new)
            || fs.len(&staged).on("access", &staged)?.is_none()
        {
            return timeline::write(fs, &path, new);
        }
        let old = StorageError::none_if_damaged(timeline::read(fs, &path))?;
        timeline::rename_staged(fs, dir, &mut self.round)?;
        if old.is_some_and(|old| timeline::extends(new, &old)) {
            return Ok(());
        }
        self.round.sync(fs)
    }
}
