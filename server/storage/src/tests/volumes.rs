//! Tests early purges, checkpoints and the reserved free space on a volume of limited size.

use std::path::Path;

use super::damage::{SNAP2, disk};
use super::{SeededRng, body, config, log, start, z};
use crate::mem_fs::{MemFs, Tearing};
use crate::space::Demand;
use crate::{Fs, SnapshotOutcome, StorageConfig};

const DIR: &str = "/data/version-2";

/// A volume with two snapshots and six transactions.
fn volume() -> MemFs {
    let fs = disk();
    fs.mount(Path::new("/data"), 4 << 20);
    fs
}

fn fill(fs: &MemFs) {
    fs.leave_free(Path::new("/data"), 0);
}

fn has_first_snapshot(fs: &MemFs) -> bool {
    fs.names(DIR).contains(&"snapshot.0".to_owned())
}

#[test]
fn purge_to_free_disk_space_keeps_the_oldest_snapshot_if_the_newer_one_is_corrupt() {
    for is_damaged in [false, true] {
        let fs = volume();
        let (mut storage, ..) = start(&fs, config()).unwrap();
        fs.flip(Path::new(SNAP2), 60, u8::from(is_damaged)).unwrap();
        assert_eq!(storage.purge_oldest().unwrap(), !is_damaged);
        assert_eq!(has_first_snapshot(&fs), is_damaged);
        assert_eq!(storage.measure_files().unwrap().old_snapshots, 0);
        drop(storage);
        let (storage, _, history) = start(&fs, config()).unwrap();
        assert_eq!(history.len(), 6);
        assert_eq!(storage.measure_files().unwrap().set_aside > 0, is_damaged);
    }
}

#[test]
fn startup_on_a_full_volume_purges_old_snapshots_or_fails_if_purging_is_disabled() {
    for (snap_retain, keeps) in [(3, false), (usize::MAX, true)] {
        let fs = volume();
        fill(&fs);
        let started = start(
            &fs,
            StorageConfig {
                snap_retain,
                ..config()
            },
        );
        let recovered = started
            .map(|(_, _, history)| history.len())
            .map_err(|error| error.is_no_space());
        assert_eq!(recovered, if keeps { Err(true) } else { Ok(6) });
        assert_eq!(has_first_snapshot(&fs), keeps);
    }
}

#[test]
fn on_a_full_volume_snapshots_are_abandoned_and_the_log_is_written_to_reserved_space() {
    let fs = volume();
    let (mut storage, _, history) = start(&fs, config()).unwrap();
    storage.adjust_reserves(&storage.measure_volumes().unwrap(), Demand::default());
    fill(&fs);
    let before = fs.names(DIR);
    let job = storage.snapshot_job(z(1, 6), [body(&history)], (z(1, 6), 5));
    assert_eq!(job.unwrap().run().unwrap(), SnapshotOutcome::NoSpace);
    assert!(!storage.checkpoint(z(1, 6), [body(&history)], 5).unwrap());
    assert_eq!(fs.names(DIR), before);

    storage.adjust_reserves(&storage.measure_volumes().unwrap(), Demand::log(200));
    assert!(storage.allocate_log(z(1, 7), 200).unwrap());
    fill(&fs);
    log(&mut storage, &[z(1, 7)]);
    assert!(!storage.allocate_log(z(1, 8), 200).unwrap());
    drop(storage);
    assert!(fs.volume(Path::new(DIR)).unwrap().free > 100_000);
}

#[test]
fn power_loss_while_replacing_all_files_with_a_snapshot_recovers_the_old_or_the_new_state() {
    let all: Vec<_> = (1..=9).map(|n| z(1, n)).collect();
    let mut completed = 0;
    for (calls, seed) in (0..40).flat_map(|calls| (0..8).map(move |seed| (calls, seed))) {
        let fs = volume();
        let (mut storage, ..) = start(&fs, config()).unwrap();
        fs.set_crash_point(calls);
        let is_written = storage
            .checkpoint(z(1, 9), [body(&all)], 5)
            .unwrap_or(false);
        completed += usize::from(is_written);
        drop(storage);
        SeededRng::new(seed).cut_power(&fs, Tearing::Sectors);
        let (_, _, history) = start(&fs, config()).unwrap();
        assert!(
            history == all || !is_written && history == all[..6],
            "{calls} {seed}: {history:?}"
        );
    }
    assert!(completed > 0);
}

#[test]
fn purge_to_free_disk_space_deletes_nothing_if_the_new_snapshot_was_corrupted_after_verification() {
    let fs = volume();
    let (mut storage, _, history) = start(&fs, config()).unwrap();
    storage.verify_snapshots(true);
    let job = storage
        .snapshot_job(z(1, 6), [body(&history)], (z(1, 6), 5))
        .unwrap();
    let path = job.path();
    job.run().unwrap();
    storage.expire_verification();
    fs.flip(&path, 60, 1).unwrap();
    assert!(!storage.purge_oldest().unwrap());
}
