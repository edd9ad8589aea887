//! Crash tests: a random workload is stopped at each mutating file system call, and then recovered. All acknowledged
//! writes must survive, and nothing may appear that was never written.

use zk_wire::{Epoch, Zxid};

use super::{SeededRng, body, start, txn, z};
use crate::mem_fs::{MemFs, Tearing};
use crate::{SnapshotOutcome, Storage, StorageConfig, StorageError, TruncOutcome};

/// A model of the state that recovery may find on the disk.
#[derive(Debug, Clone, Default)]
struct Model {
    /// The transactions that are guaranteed to be durable.
    history: Vec<Zxid>,
    /// The transactions that were appended but not yet flushed.
    tail: Vec<Zxid>,
    accepted: Option<Epoch>,
    current: Option<Epoch>,
}

/// Additional states that recovery may find if the crash interrupted an operation.
#[derive(Debug, Clone, Default)]
struct InFlightEffects {
    /// Set during a snapshot installation: the new history, which recovery may find instead of the old one.
    history: Option<Vec<Zxid>>,
    /// Set during a truncation: any prefix of the old history with at least this length is valid.
    at_least: Option<usize>,
    accepted: Option<Epoch>,
    current: Option<Epoch>,
}

#[derive(Debug)]
struct Run {
    fs: MemFs,
    config: StorageConfig,
    tearing: Tearing,
    rng: SeededRng,
    model: Model,
    in_flight: InFlightEffects,
}

fn config(separate: bool) -> StorageConfig {
    let log_dir = if separate { "/logs" } else { "/data" };
    StorageConfig {
        log_dir: log_dir.into(),
        ..super::config()
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        Self {
            fs: MemFs::default(),
            config: config(seed % 2 == 1),
            tearing: [Tearing::Prefix, Tearing::Sectors][usize::from(seed % 4 < 2)],
            rng: SeededRng::new(seed),
            model: Model::default(),
            in_flight: InFlightEffects::default(),
        }
    }

    /// Runs this seed's random workload until it ends or a file system call fails.
    fn run_workload(&mut self) -> Result<(), StorageError> {
        let mut storage = self.restart()?;
        for _ in 0..18 {
            match self.rng.below(12) {
                0..=4 => self.append(&mut storage)?,
                5 => storage.roll().map(|()| self.flushed())?,
                6 => self.snapshot(&mut storage)?,
                7 => self.install(&mut storage)?,
                8 => self.truncate(&mut storage)?,
                9 => self.epochs(&mut storage)?,
                10 => {
                    drop(storage);
                    // Unflushed transactions were only in the writer's buffer, and are lost with the process.
                    self.model.tail.clear();
                    storage = self.restart()?;
                }
                _ => storage.flush().map(|()| self.flushed())?,
            }
        }
        Ok(())
    }

    fn restart(&mut self) -> Result<Storage<MemFs>, StorageError> {
        let (storage, recovered, history) = start(&self.fs, self.config.clone())?;
        assert_eq!(history, self.model.history);
        assert_eq!(recovered.last_zxid, self.last());
        Ok(storage)
    }

    fn last(&self) -> Zxid {
        let all = self.model.history.last();
        self.model.tail.last().or(all).copied().unwrap_or_default()
    }

    fn flushed(&mut self) {
        self.model.history.append(&mut self.model.tail);
    }

    fn append(&mut self, storage: &mut Storage<MemFs>) -> Result<(), StorageError> {
        for _ in 0..=self.rng.below(3) {
            let last = self.last();
            let epochs = if self.rng.below(8) == 0 { 1 } else { 0 };
            let next = match (last, epochs) {
                (Zxid::ZERO, _) => z(1, 1),
                (_, 0) => last.next().unwrap(),
                _ => z(last.epoch().0 + 1, 1),
            };
            if self
                .model
                .accepted
                .is_some_and(|accepted| next.epoch() > accepted)
            {
                self.accept(storage, next.epoch())?;
            }
            let size = [10, 600, 3000][self.rng.below(3)];
            self.model.tail.push(next);
            storage.append(next, &txn(next, size))?;
        }
        storage.flush()?;
        self.flushed();
        Ok(())
    }

    fn snapshot(&mut self, storage: &mut Storage<MemFs>) -> Result<(), StorageError> {
        storage.roll()?;
        self.flushed();
        // As in a real server, the snapshotted state may lag the log by a few transactions.
        let history = &self.model.history;
        let len = history.len() - self.rng.below(history.len().min(3) + 1).min(history.len());
        let applied = &history[..len];
        let zxid = applied.last().copied().unwrap_or_default();
        let job = storage.snapshot_job(zxid, [body(applied)], (zxid, 1))?;
        assert!(matches!(job.run()?, SnapshotOutcome::Written { .. }));
        Ok(())
    }

    /// Installs the snapshot of a diverged history, which shares only a prefix with the current one.
    fn install(&mut self, storage: &mut Storage<MemFs>) -> Result<(), StorageError> {
        let mut history = self.model.history.clone();
        history.truncate(self.rng.below(history.len() + 1));
        let from = history.last().map_or(z(1, 0), |z| *z);
        let more = 1 + u32::try_from(self.rng.below(9)).unwrap();
        history.extend((1..=more).map(|n| z(from.epoch().0, from.counter() + n)));
        let zxid = *history.last().unwrap();
        self.in_flight.history = Some(history.clone());
        storage.replace_history(zxid, [body(&history)], (zxid, 1))?;
        self.model.history = history;
        self.model.tail.clear();
        self.in_flight = InFlightEffects::default();
        Ok(())
    }

    fn truncate(&mut self, storage: &mut Storage<MemFs>) -> Result<(), StorageError> {
        storage.flush()?;
        self.flushed();
        let len = self.rng.below(self.model.history.len() + 1);
        let to = len
            .checked_sub(1)
            .map_or(Zxid::ZERO, |i| self.model.history[i]);
        self.in_flight.at_least = Some(len);
        if let TruncOutcome::Truncated { last_zxid } = storage.truncate_log(to, true)? {
            assert_eq!(last_zxid, to);
            self.model.history.truncate(len);
            let mut sink = super::History::default();
            storage.recover(&mut sink)?;
            assert_eq!(sink.0, self.model.history);
        }
        self.in_flight = InFlightEffects::default();
        Ok(())
    }

    fn epochs(&mut self, storage: &mut Storage<MemFs>) -> Result<(), StorageError> {
        let least = self
            .last()
            .epoch()
            .max(self.model.accepted.unwrap_or_default());
        let next = Epoch(least.0 + 1);
        self.accept(storage, next)?;
        self.in_flight.current = Some(next);
        storage.begin_epoch(next)?;
        self.model.current = Some(next);
        self.in_flight = InFlightEffects::default();
        Ok(())
    }

    fn accept(&mut self, storage: &mut Storage<MemFs>, epoch: Epoch) -> Result<(), StorageError> {
        self.in_flight.accepted = Some(epoch);
        storage.write_accepted_epoch(epoch)?;
        self.model.accepted = Some(epoch);
        self.in_flight = InFlightEffects::default();
        Ok(())
    }

    /// Runs recovery, checks that the model allows the result, and then updates the model to that result.
    fn check(&mut self) -> Storage<MemFs> {
        let (storage, recovered, found) = start(&self.fs, self.config.clone()).unwrap();
        assert!(found.is_empty() || recovered.snapshot_zxid.is_some());
        let Self {
            model, in_flight, ..
        } = self;
        let all: Vec<_> = model.history.iter().chain(&model.tail).copied().collect();
        let least = in_flight
            .at_least
            .unwrap_or(usize::MAX)
            .min(model.history.len());
        let kept = all.starts_with(&found) && found.len() >= least;
        let replaced = in_flight.history.as_ref() == Some(&found);
        assert!(kept || replaced, "{found:?}\n{model:?}\n{in_flight:?}");
        for (found, before, after) in [
            (recovered.accepted_epoch, model.accepted, in_flight.accepted),
            (recovered.current_epoch, model.current, in_flight.current),
        ] {
            let from_data = (!recovered.empty).then(|| recovered.last_zxid.epoch());
            let allowed = [before, after, from_data];
            assert!(
                found.is_none() || allowed.contains(&found),
                "{found:?} {allowed:?}"
            );
            assert!(found >= before, "{found:?} {before:?}");
        }
        // Everything that a recovery has reported must survive the next power loss.
        model.accepted = recovered.accepted_epoch;
        model.current = recovered.current_epoch;
        model.history = found;
        model.tail.clear();
        storage
    }

    fn crash(&mut self, power_loss: bool) {
        if power_loss {
            self.rng.cut_power(&self.fs, self.tearing);
        } else {
            self.fs.clear_crash_point();
        }
    }
}

#[test]
fn crash_at_any_io_call_recovers_all_durable_txns_and_no_unwritten_ones() {
    let seeds = std::env::var_os("QUORATE_EXHAUSTIVE").map_or(2, |_| 10);
    for seed in 0..seeds {
        let mut whole = Run::new(seed);
        whole.run_workload().unwrap();
        let calls = whole.fs.mutations();
        for at in 0..calls {
            for power_loss in [true, false] {
                let mut run = Run::new(seed);
                run.fs.set_crash_point(at);
                let error = run.run_workload().unwrap_err();
                assert!(
                    matches!(error, StorageError::Io { .. }),
                    "seed {seed} at {at}: {error}"
                );
                run.rng = SeededRng::new(seed << 32 | at as u64);
                run.crash(power_loss);
                // Crash during the recovery as well.
                let again = run.rng.below(8);
                run.fs.set_crash_point(again);
                let recovered = start(&run.fs, run.config.clone()).is_ok();
                run.crash(power_loss && !recovered);
                let mut storage = run.check();
                run.append(&mut storage).unwrap();
                drop(storage);
                run.in_flight = InFlightEffects::default();
                run.rng.cut_power(&run.fs, run.tearing);
                run.check();
            }
        }
    }
}

/// The kernel reports a failed fsync only once, and keeps serving the unwritten data from its page cache until a reboot.
#[test]
fn failed_fsync_then_restart_and_power_loss_lose_no_acknowledged_txn() {
    for seed in 0..10 {
        let mut whole = Run::new(seed);
        whole.run_workload().unwrap();
        for at in 0..whole.fs.file_syncs() {
            let mut run = Run::new(seed);
            run.fs.fail_sync_after(at);
            let error = run.run_workload().unwrap_err();
            assert!(
                matches!(error, StorageError::Io { op: "sync", .. }),
                "seed {seed} at {at}: {error}"
            );
            let mut storage = run.check();
            run.append(&mut storage).unwrap();
            drop(storage);
            run.in_flight = InFlightEffects::default();
            run.rng.cut_power(&run.fs, run.tearing);
            run.check();
        }
    }
}

#[test]
fn recovery_succeeds_after_a_power_loss_drops_random_sectors_of_an_unsynced_log_batch() {
    let batch: Vec<_> = (2..=9).map(|n| z(1, n)).collect();
    let mut lengths = [0; 10];
    for seed in 0..600 {
        let mut rng = SeededRng::new(seed);
        let fs = MemFs::default();
        let (mut storage, ..) = start(&fs, config(false)).unwrap();
        super::log(&mut storage, &[z(1, 1)]);
        for zxid in &batch {
            let size = [10, 100, 500, 2500][rng.below(4)];
            storage.append(*zxid, &txn(*zxid, size)).unwrap();
        }
        fs.set_crash_point(2);
        while storage.flush().is_ok() {
            let next = storage.last_zxid().unwrap().next().unwrap();
            storage.append(next, &txn(next, 10)).unwrap();
            fs.set_crash_point(1);
        }
        assert!(matches!(storage.flush(), Err(StorageError::Poisoned)));
        drop(storage);
        rng.cut_power(&fs, Tearing::Sectors);
        let (.., history) = start(&fs, config(false)).unwrap();
        assert!(!history.is_empty(), "seed {seed}");
        lengths[history.len().min(9)] += 1;
    }
    // The seeds must cover the loss of the whole batch, of none of it, and several cases in between.
    assert!(
        lengths[1..6].iter().all(|n| *n > 0) && lengths[9] > 0,
        "{lengths:?}"
    );
}

/// Regression test: the simulator found that a server could not start after this kind of torn write.
#[test]
fn recovery_discards_an_unsynced_log_batch_that_lost_its_first_sector_but_kept_later_ones() {
    const LOG: &str = "/data/version-2/log.100000001";
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config(false)).unwrap();
    super::log(&mut storage, &[z(1, 1)]);
    let before = fs.get(LOG);
    let batch: Vec<_> = (2..=9).map(|n| z(1, n)).collect();
    for zxid in &batch {
        storage.append(*zxid, &txn(*zxid, 300)).unwrap();
    }
    // Cut the power after the batch is written, but before it is synced.
    fs.set_crash_point(1);
    assert!(matches!(
        storage.flush(),
        Err(StorageError::Io { op: "sync", .. })
    ));
    drop(storage);
    fs.lose_power_keeping(|sector| sector > 0);
    let torn = fs.get(LOG);
    let has = |zxid: &Zxid| {
        let record = txn(*zxid, 300);
        torn.windows(record.len()).any(|bytes| *bytes == *record)
    };
    assert!(torn[..512] == before[..512] && !has(&batch[0]));
    assert!(batch[2..].iter().all(has), "later records are whole");

    let (mut storage, recovered, history) = start(&fs, config(false)).unwrap();
    assert_eq!(history, [z(1, 1)]);
    assert!(recovered.torn_tail.is_some());
    super::log(&mut storage, &[z(1, 2)]);
    drop(storage);
    let (_, recovered, history) = start(&fs, config(false)).unwrap();
    assert_eq!(history, [z(1, 1), z(1, 2)], "nothing of the batch is back");
    assert_eq!(recovered.torn_tail, None);
}

/// Recovery may return the old history only if the crash came before `mark_diverged` succeeded.
#[test]
fn history_flagged_as_diverged_is_not_recovered_after_a_crash_at_any_point() {
    let (old, new) = ([z(1, 1), z(1, 2)], [z(2, 1)]);
    let mut refused = 0;
    for at in 0.. {
        let mut installed = false;
        for power_loss in [true, false] {
            let fs = MemFs::default();
            let (mut storage, ..) = start(&fs, config(true)).unwrap();
            super::log(&mut storage, &old);
            fs.set_crash_point(at);
            let said = storage.mark_diverged().is_ok();
            let digest = (z(2, 1), 1);
            installed = said
                && storage
                    .replace_history(z(2, 1), [body(&new)], digest)
                    .is_ok();
            drop(storage);
            if power_loss {
                SeededRng::new(at as u64).cut_power(&fs, Tearing::Prefix);
            } else {
                fs.clear_crash_point();
            }
            match start(&fs, config(true)) {
                Ok((.., history)) if history == old => assert!(!said, "at {at}"),
                Ok((.., history)) => assert!(said && history == new, "at {at}: {history:?}"),
                Err(StorageError::Outvoted { .. }) if !installed => refused += 1,
                Err(other) => panic!("at {at}: {other}"),
            }
        }
        if installed {
            break;
        }
    }
    assert!(refused > 5, "{refused}");
}
