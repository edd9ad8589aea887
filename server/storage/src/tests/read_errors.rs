//! Tests that a read error is reported as an I/O error, is not treated as corruption, and changes nothing on disk.

use zk_wire::Zxid;

use super::damage::disk;
use super::{History, config, log, start, z};
use crate::mem_fs::MemFs;
use crate::{Storage, StorageConfig, StorageError};

/// Runs `act` once for each file read that it makes, with that read failing. `act` must return the I/O error and leave the disk
/// unchanged.
#[track_caller]
fn each_read_fails<T>(
    prepare: impl Fn() -> (MemFs, T),
    act: impl Fn(&MemFs, T) -> Result<(), StorageError>,
) {
    for n in 0.. {
        let (fs, with) = prepare();
        let before = fs.all();
        fs.fail_read_after(n);
        let result = act(&fs, with);
        if !fs.failed_a_read() {
            assert!(n > 0 && result.is_ok(), "{n}: {result:?}");
            return;
        }
        let said = matches!(&result, Err(StorageError::Io { op: "read", .. }));
        assert!(said, "read {n}: {result:?}");
        assert!(fs.all() == before, "read {n} changed the disk");
    }
}

fn alone() -> StorageConfig {
    StorageConfig {
        sole_voter: true,
        ..config()
    }
}

fn with_epochs() -> MemFs {
    let fs = disk();
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs.put(&format!("/data/version-2/{name}"), b"1");
    }
    fs
}

#[test]
fn read_error_fails_startup() {
    for config in [config(), alone()] {
        each_read_fails(
            || (with_epochs(), ()),
            |fs, ()| start(fs, config.clone()).map(drop),
        );
    }
}

#[test]
fn sole_voter_tolerates_a_corrupt_epoch_file_but_not_a_read_error() {
    let damaged = || {
        let fs = with_epochs();
        fs.put("/data/version-2/currentEpoch", b"x");
        (fs, ())
    };
    each_read_fails(damaged, |fs, ()| start(fs, alone()).map(drop));
}

#[test]
fn read_error_during_truncation_is_returned_instead_of_need_snapshot() {
    let started = || {
        let fs = with_epochs();
        let (storage, ..) = start(&fs, config()).unwrap();
        (fs, storage)
    };
    // Truncate to the current end of the log, so that even a successful call changes nothing on disk.
    each_read_fails(started, |_, mut storage| {
        storage.truncate_log(z(1, 6), true).map(drop)
    });
}

#[test]
fn read_error_during_a_log_diff_is_returned_instead_of_falling_back_to_snap() {
    let started = || {
        let fs = MemFs::default();
        let config = StorageConfig {
            diff_factor: Some(9.0),
            ..config()
        };
        let (mut storage, ..) = start(&fs, config).unwrap();
        log(&mut storage, &[z(1, 1), z(1, 2)]);
        (fs, storage)
    };
    each_read_fails(started, |_, mut storage| {
        let found = storage.log_after(z(1, 1), u64::MAX)?;
        assert_eq!(found.map(|(_, behind)| behind.len()), Some(1));
        Ok(())
    });
}

#[test]
fn read_error_when_starting_without_damaged_data_is_not_treated_as_missing_epoch_files() {
    let refused = || {
        let fs = with_epochs();
        fs.put("/data/version-2/log.100000004", b"rotten");
        let mut storage = Storage::open(fs.clone(), config()).unwrap();
        storage.recover(&mut History::default()).unwrap_err();
        (fs, storage)
    };
    each_read_fails(refused, |_, mut storage| {
        let found = storage.continue_without_data()?;
        assert_eq!(found.last_zxid, Zxid::ZERO);
        Ok(())
    });
}
