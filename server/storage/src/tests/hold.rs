//! Tests the purge hold, by which a backup agent keeps files that it has not uploaded yet. A hold must never let the server run
//! out of disk space.

use std::ops::RangeInclusive;
use std::path::Path;

use super::{body, config, log, start, z};
use crate::mem_fs::MemFs;
use crate::{Storage, files, hold};

const DIR: &str = "/data/version-2";

/// Logs a transaction for each zxid counter in `counters`, with a snapshot after each. Returns the counter of the oldest snapshot
/// that survives the purges.
fn oldest_after(storage: &mut Storage<MemFs>, counters: RangeInclusive<u32>) -> u32 {
    for zxid in counters.map(|counter| z(1, counter)) {
        log(storage, &[zxid]);
        storage.roll().unwrap();
        let job = storage.snapshot_job(zxid, [body(&[zxid])], (zxid, 5));
        job.unwrap().run().unwrap();
    }
    let mut snapshots = files::snapshots(storage.fs(), Path::new(DIR)).unwrap();
    snapshots.pop().unwrap().zxid.counter()
}

/// Returns a storage at transaction 9 that normally retains two snapshots, but keeps all from transaction 2 on for a backup
/// agent.
fn held() -> (MemFs, Storage<MemFs>) {
    let fs = MemFs::default();
    fs.mount(Path::new("/data"), 1 << 30);
    let (mut storage, ..) = start(&fs, config()).unwrap();
    assert!(!hold::replace(&fs, Path::new(DIR), "a", Some(z(1, 2))).unwrap());
    assert_eq!(oldest_after(&mut storage, 1..=9), 2);
    (fs, storage)
}

#[test]
fn backup_retention_pin_prevents_purging_across_a_restart_until_advanced_or_released() {
    let (fs, storage) = held();
    drop(storage);
    let (mut storage, ..) = start(&fs, config()).unwrap();
    assert_eq!(oldest_after(&mut storage, 10..=10), 2);
    assert_eq!(storage.read_txns_from(z(1, 2)).unwrap().count(), 9);
    assert!(hold::replace(&fs, Path::new(DIR), "a", Some(z(1, 5))).unwrap());
    assert_eq!(oldest_after(&mut storage, 11..=11), 5);
    hold::replace(&fs, Path::new(DIR), "a", None).unwrap();
    assert_eq!(oldest_after(&mut storage, 12..=12), 11);
}

#[test]
fn backup_retention_pin_is_dropped_permanently_when_it_keeps_too_many_snapshots() {
    let (_, mut storage) = held();
    assert_eq!(oldest_after(&mut storage, 10..=103), 2);
    assert_eq!(oldest_after(&mut storage, 104..=110), 109);
}

#[test]
fn backup_retention_pin_is_dropped_when_its_files_exceed_a_quarter_of_the_available_space() {
    let (fs, mut storage) = held();
    oldest_after(&mut storage, 10..=90);
    let usage = storage.measure_files().unwrap();
    let bytes = usage.old_snapshots + usage.old_logs;
    fs.leave_free(Path::new("/data"), 4 * bytes);
    assert_eq!(oldest_after(&mut storage, 91..=91), 2);
    fs.leave_free(Path::new("/data"), 2 * bytes);
    assert_eq!(oldest_after(&mut storage, 92..=92), 91);
}

#[test]
fn purge_to_free_disk_space_deletes_files_despite_a_backup_retention_pin() {
    let (_, mut storage) = held();
    assert!(storage.purge_oldest().unwrap());
    assert_eq!(oldest_after(&mut storage, 10..=10), 9);
}

#[test]
fn retention_pins_of_two_backups_are_independent() {
    let (fs, mut storage) = held();
    hold::replace(&fs, Path::new(DIR), "b", Some(z(1, 9))).unwrap();
    assert_eq!(oldest_after(&mut storage, 10..=20), 2);
    assert_eq!(oldest_after(&mut storage, 21..=106), 9);
}
