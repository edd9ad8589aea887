//! Tests how many serial rounds of fsyncs a server needs to join a leader, and that the fsyncs of one round may finish in any
//! order.

use zk_wire::timeline::Term;

use super::*;

/// Returns the timeline (the list of leader terms) up to `epoch`, with two transactions in each earlier epoch.
fn timeline(epoch: u32) -> Timeline {
    let mut timeline = Timeline::default();
    for n in 1..=epoch {
        let base = if n == 1 { Zxid::ZERO } else { z(n - 1, 2) };
        timeline.push_term(Term {
            id: n.into(),
            epoch: Epoch(n),
            base,
        });
    }
    timeline
}

fn layouts() -> [StorageConfig; 2] {
    ["/data", "/log"].map(|dir| StorageConfig {
        log_dir: dir.into(),
        sole_voter: false,
        ..config()
    })
}

/// Makes the storage calls of a learner that joins a leader in a new epoch and receives one transaction.
fn join(storage: &mut Storage<MemFs>, timeline: &Timeline) -> Result<(), StorageError> {
    let zxid = Zxid::new(timeline.epoch, 1);
    storage.prepare_epoch(timeline.epoch, timeline.clone())?;
    storage.switch_timeline(timeline)?;
    storage.append(zxid, &txn(zxid, 2000))?;
    storage.flush()?;
    storage.write_current_epoch(timeline.epoch)
}

/// The disk of a server that was killed between the write and the fsync of its second transaction.
fn killed(config: &StorageConfig) -> MemFs {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config.clone()).unwrap();
    join(&mut storage, &timeline(1)).unwrap();
    storage.append(z(1, 2), &txn(z(1, 2), 20)).unwrap();
    fs.set_crash_point(1);
    storage.flush().unwrap_err();
    fs.copy()
}

fn restart(fs: &MemFs, config: &StorageConfig) -> Result<Storage<MemFs>, StorageError> {
    let mut storage = Storage::open(fs.clone(), config.clone())?;
    storage.recover_deferring_sync(&mut History::default())?;
    Ok(storage)
}

#[test]
fn restart_and_election_each_take_three_fsync_rounds() {
    let under_apache = Timeline {
        epoch: Epoch(2),
        ..timeline(1)
    };
    for config in layouts() {
        for next in [&timeline(2), &under_apache] {
            let fs = killed(&config);
            let mut storage = restart(&fs, &config).unwrap();
            join(&mut storage, next).unwrap();
            assert_eq!(fs.sync_rounds(), 3);
            let mut next = next.clone();
            next.push_term(Term {
                id: 3,
                epoch: Epoch(3),
                base: z(2, 1),
            });
            join(&mut storage, &next).unwrap();
            assert_eq!(fs.sync_rounds(), 6);
        }
    }
}

#[test]
fn restart_within_an_epoch_takes_two_fsync_rounds() {
    for config in layouts() {
        let fs = killed(&config);
        let mut storage = restart(&fs, &config).unwrap();
        log(&mut storage, &[z(1, 3)]);
        storage.write_current_epoch(Epoch(1)).unwrap();
        assert_eq!(fs.sync_rounds(), 2);
    }
}

#[test]
fn roll_for_a_snapshot_delays_the_next_flush_by_one_fsync_round() {
    for config in layouts() {
        let fs = killed(&config);
        let mut storage = restart(&fs, &config).unwrap();
        log(&mut storage, &[z(1, 3)]);
        let before = fs.sync_rounds();
        storage.roll_and_stage().unwrap();
        log(&mut storage, &[z(1, 4)]);
        assert_eq!(fs.sync_rounds() - before, 2);
        drop(storage);
        fs.lose_power_keeping(|_| false);
        assert_eq!(start(&fs, config).unwrap().2, [1, 2, 3, 4].map(|n| z(1, n)));
    }
}

#[test]
fn writing_accepted_or_current_epoch_makes_the_recovered_log_survive_a_power_loss() {
    for write in [Storage::write_accepted_epoch, Storage::write_current_epoch] {
        let [config, _] = layouts();
        let fs = killed(&config);
        write(&mut restart(&fs, &config).unwrap(), Epoch(1)).unwrap();
        fs.lose_power_keeping(|_| false);
        assert_eq!(start(&fs, config).unwrap().2, [z(1, 1), z(1, 2)]);
    }
}

/// Restarts and rejoins a leader, and cuts the power after `calls` file system calls. Checks that recovery finds the new epoch
/// only together with its log and timeline. Returns whether the rejoin was complete.
fn interrupt(
    fs: &MemFs,
    config: &StorageConfig,
    next: &Timeline,
    calls: usize,
    rng: &mut SeededRng,
) -> bool {
    fs.set_crash_point(calls);
    let joined = restart(fs, config).and_then(|mut storage| join(&mut storage, next));
    rng.cut_power(fs, Tearing::Sectors);
    let (_, found, history) = start(fs, config.clone()).unwrap();
    assert_eq!(history[0], z(1, 1));
    if joined.is_ok() || found.current_epoch == Some(Epoch(2)) {
        assert_eq!(history, [z(1, 1), z(1, 2), z(2, 1)]);
        assert_eq!(found.timeline, *next);
    }
    joined.is_ok()
}

#[test]
fn power_loss_during_an_epoch_change_never_leaves_the_new_epoch_without_its_log_and_metadata() {
    let (mut rng, mut rewritten) = (SeededRng::new(1), timeline(2));
    rewritten.terms[0].id = 7;
    for config in layouts() {
        let fs = killed(&config);
        for next in [&timeline(2), &rewritten].repeat(30) {
            assert!((0..100).any(|calls| interrupt(&fs.copy(), &config, next, calls, &mut rng)));
        }
    }
}

#[test]
fn epoch_switch_succeeds_after_its_staged_temp_files_are_deleted() {
    let [config, _] = layouts();
    let fs = killed(&config);
    let mut storage = restart(&fs, &config).unwrap();
    storage.prepare_epoch(Epoch(2), timeline(2)).unwrap();
    for name in ["quorate-next.tmp", "quorate.timeline.tmp"] {
        fs.remove(&config.data_dir.join("version-2").join(name))
            .unwrap();
    }
    storage.switch_timeline(&timeline(2)).unwrap();
    storage.append(z(2, 1), &txn(z(2, 1), 20)).unwrap();
    storage.flush().unwrap();
    drop(storage);
    assert_eq!(restart(&fs, &config).unwrap().last_zxid().unwrap(), z(2, 1));
}
