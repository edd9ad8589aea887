//! Recovers a [`Storage`]: scans the history, verifies it against the mark and the timeline, and only then writes.

use zk_wire::recovery::RecoverySink;
use zk_wire::{Epoch, Zxid};

use super::Storage;
use crate::error::StorageError;
use crate::evidence::Evidence;
use crate::fs::Fs;
use crate::mark::Mark;
use crate::recovery::{self, Recovered, Scan, ScanOptions};
use crate::{epochs, install, log_dir, repair, timeline};

impl<F: Fs> Storage<F> {
    /// Loads the newest valid snapshot and replays the log into `sink`, then truncates any torn write. Must be called
    /// before the first write, and again after [`Storage::truncate_log`].
    ///
    /// # Errors
    /// Fails on an I/O error, or if the data is damaged. Damage leaves the directory unchanged.
    pub fn recover(&mut self, sink: &mut dyn RecoverySink) -> Result<Recovered, StorageError> {
        let recovered = self.recover_deferring_sync(sink)?;
        self.sync_deferred()?;
        Ok(recovered)
    }

    /// Like [`Storage::recover`], but the transactions that a crashed process never flushed may become durable only with
    /// the next flush or write of an epoch. They must not be acknowledged before.
    ///
    /// # Errors
    /// Fails like [`Storage::recover`].
    pub fn recover_deferring_sync(
        &mut self,
        sink: &mut dyn RecoverySink,
    ) -> Result<Recovered, StorageError> {
        let result = self.sync_deferred().and_then(|()| self.try_recover(sink));
        self.poison_on_io_error(result)
    }

    /// Continues after [`Storage::recover`] rejected the directory as damaged or diverged.
    ///
    /// Until [`Storage::install_snapshot`] moves the old files to a subdirectory, only the epochs can be written, and
    /// appends fail.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn continue_without_data(&mut self) -> Result<Recovered, StorageError> {
        self.check_not_poisoned()?;
        let Evidence {
            mark,
            timeline,
            is_current,
            ..
        } = Evidence::read(&self.fs, &self.dirs.snap)?;
        let (accepted_epoch, current_epoch) = self.surviving_epochs(mark)?;
        epochs::unsynced(&self.fs, &self.dirs.snap)?.sync(&self.fs)?;
        // Transactions after the end of a fully readable history are gone. Behind other damage, they may still exist.
        let committed = self
            .readable_to
            .map_or(mark.committed, |last| last.min(mark.committed));
        self.mark.commit_point().set(committed);
        if is_current {
            self.mark.open(&self.fs, mark.durable)?;
        }
        self.damaged = true;
        self.last = Some(Zxid::ZERO);
        Ok(Recovered {
            last_zxid: self.readable_to.unwrap_or_default(),
            committed,
            timeline,
            snapshot_zxid: None,
            accepted_epoch,
            current_epoch,
            empty: false,
            trusted: false,
            fully_read: self.readable_to.is_some(),
            torn_tail: None,
        })
    }

    /// Returns the highest accepted and current epoch that the readable epoch files or `mark` have.
    pub(super) fn surviving_epochs(
        &self,
        mark: Mark,
    ) -> Result<(Option<Epoch>, Option<Epoch>), StorageError> {
        let read = |name, marked: Epoch| {
            let found =
                StorageError::none_if_damaged(epochs::read(&self.fs, &self.dirs.snap, name));
            found.map(|found| found.max(Some(marked).filter(|epoch| epoch.0 > 0)))
        };
        let current = read(epochs::CURRENT, mark.current)?;
        Ok((read(epochs::ACCEPTED, mark.accepted)?.max(current), current))
    }

    fn try_recover(&mut self, sink: &mut dyn RecoverySink) -> Result<Recovered, StorageError> {
        self.readable_to = None;
        install::check_not_outvoted(&self.fs, &self.dirs.snap)?;
        let extent = ScanOptions {
            limit: None,
            trusts_log_alone: self.config.trust_log_alone,
            is_live: false,
        };
        let scan = recovery::scan(&self.fs, &self.dirs, extent, sink)?;
        log_dir::check(&self.fs, &self.dirs)?;
        let mut evidence = Evidence::read(&self.fs, &self.dirs.snap)?;
        let verdict = evidence.check_log(&self.dirs, &scan);
        // A log that only ends too early is a valid prefix of the history.
        if let Ok(()) | Err(StorageError::Incomplete { .. }) = verdict {
            let dir = self.dirs.log.clone();
            (sink.end_log()).map_err(|reason| StorageError::Inconsistent { dir, reason })?;
            self.readable_to = Some(scan.last);
        }
        verdict?;
        let (accepted_epoch, current_epoch) = self.verified_epochs(&scan, &mut evidence)?;

        let empty = scan.snapshot.is_none();
        self.has_initialize_file = !self.initialize_files()?.is_empty();
        let trusted = !empty || self.has_initialize_file;
        self.purge_after_scan(&scan)?;
        self.round = repair::repair(&self.fs, &self.dirs, &scan)?;
        self.restore_epochs(&mut evidence, [accepted_epoch, current_epoch])?;
        // Defer the fsyncs only if recovery writes nothing else, because such a write must follow them. A sole voter
        // never defers them: it may serve the recovered data before its first disk operation.
        if evidence.is_settled(scan.last)
            && !(empty || self.has_initialize_file || self.config.sole_voter)
            && log_dir::is_recorded(&self.fs, &self.dirs)?
        {
            self.mark.commit_point().set(evidence.mark.committed);
            self.mark.open_unsynced(&self.fs)?;
            self.recovered_to = Some(scan.last).filter(|last| *last > evidence.mark.durable);
        } else {
            self.sync_deferred()?;
            log_dir::record(&self.fs, &self.dirs)?;
            if !empty {
                self.remove_initialize()?;
            }
            self.renew_evidence(&mut evidence, scan.last, current_epoch.unwrap_or_default())?;
        }
        self.writer = self.new_writer();
        self.last = Some(scan.last);
        self.has_snapshot = !empty;
        self.base = scan.snapshot.unwrap_or(Zxid::ZERO);
        assert!(
            self.base <= scan.last,
            "the history ends before its snapshot"
        );
        Ok(Recovered {
            last_zxid: scan.last,
            committed: evidence.mark.committed,
            timeline: evidence.timeline,
            snapshot_zxid: scan.snapshot,
            accepted_epoch,
            current_epoch,
            empty,
            trusted,
            fully_read: true,
            torn_tail: scan.end.torn,
        })
    }

    /// Returns the accepted and the current epoch. Fails if their files, the mark or the timeline are damaged, unless
    /// this is the only voter: no other server relies on its promises, or could repair it.
    fn verified_epochs(
        &self,
        scan: &Scan,
        evidence: &mut Evidence,
    ) -> Result<(Option<Epoch>, Option<Epoch>), StorageError> {
        let (fs, dir, last) = (&self.fs, &self.dirs.snap, scan.snapshot.map(|_| scan.last));
        if self.config.sole_voter {
            if let Some(damage) = &evidence.damage {
                tracing::warn!(%damage, "there is no other voter: continuing with the snapshot and the log");
            }
            return epochs::load_as_sole_voter(fs, dir, last);
        }
        let found = epochs::load(fs, dir, last)?;
        evidence.check_epochs(dir, found)?;
        evidence.damage.take().map_or(Ok(found), Err)
    }

    /// Rewrites lost or outdated epoch files from `quorate.mark`. An epoch that is only derived from the log would
    /// decrease if the log were truncated. `acceptedEpoch` comes first: `currentEpoch` without it counts as damage.
    fn restore_epochs(
        &mut self,
        evidence: &mut Evidence,
        [accepted, current]: [Option<Epoch>; 2],
    ) -> Result<(), StorageError> {
        let [stored_accepted, stored_current] = &mut evidence.epoch_files;
        let mark = evidence.mark;
        for (name, stored, marked, found) in [
            (epochs::ACCEPTED, stored_accepted, mark.accepted, accepted),
            (epochs::CURRENT, stored_current, mark.current, current),
        ] {
            if stored.unwrap_or_default() < marked && Some(marked) <= found {
                self.sync_deferred()?;
                self.write_epoch(name, marked)?;
                *stored = Some(marked);
            }
        }
        Ok(())
    }

    /// Makes the mark and the timeline describe the recovered history, which is durable up to `last`.
    fn renew_evidence(
        &mut self,
        evidence: &mut Evidence,
        last: Zxid,
        current: Epoch,
    ) -> Result<(), StorageError> {
        if evidence.is_current {
            let (stored, [accepted, _]) = (&mut evidence.timeline, evidence.epoch_files);
            timeline::redo_rename(&self.fs, &self.dirs.snap, stored, last.epoch(), accepted)?;
        }
        let stored = evidence.timeline.clone();
        evidence.timeline.truncate(last);
        evidence.timeline.epoch = evidence.timeline.epoch.max(current);
        evidence.mark.committed = evidence.mark.committed.min(last);
        self.mark.commit_point().set(evidence.mark.committed);
        self.mark.open(&self.fs, Zxid::ZERO)?;
        if !evidence.is_current {
            self.mark.update(|mark| *mark = Mark::default())?;
            self.mark.lower(Zxid::ZERO)?;
        }
        if !evidence.is_current || evidence.timeline != stored {
            self.write_timeline(&evidence.timeline)?;
        }
        // An epoch that was only derived from the last zxid is no lower bound, because a truncation can lower it.
        let [accepted, current] = evidence.epoch_files.map(Option::unwrap_or_default);
        let renewed = Mark {
            durable: last,
            accepted,
            current,
            ..evidence.mark
        };
        if evidence.is_current && evidence.mark == renewed {
            return Ok(());
        }
        self.mark.update(|mark| *mark = renewed)
    }
}
