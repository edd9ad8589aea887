//! Tests which snapshots and logs a purge retains.

use super::damage::{SNAP2, disk};
use super::{body, config, start, z};
use crate::{SnapshotOutcome, StorageConfig};

const DIR: &str = "/data/version-2";

/// Adds the files `others` and writes a snapshot at transaction 6. Checks which files the purge keeps with `snap_retain`.
#[track_caller]
fn check(snap_retain: usize, others: &[(&str, &[u8])], expected: &[&str]) {
    let fs = disk();
    let config = StorageConfig {
        snap_retain,
        ..config()
    };
    let (mut storage, ..) = start(&fs, config).unwrap();
    storage.roll().unwrap();
    for (name, content) in others {
        fs.put(&format!("{DIR}/{name}"), content);
    }
    let all: Vec<_> = (1..=6).map(|n| z(1, n)).collect();
    let job = storage.snapshot_job(z(1, 6), [body(&all)], (z(1, 6), 5));
    let before = fs.data_files(DIR).len() + 1;
    let outcome = job.unwrap().run().unwrap();
    let names = fs.data_files(DIR);
    let purged = before - names.len();
    assert_eq!(outcome, SnapshotOutcome::Written { purged });
    assert_eq!(names, expected);
}

#[test]
fn purge_does_not_count_incomplete_snapshots_toward_retention() {
    let half = &disk().get(SNAP2)[..70];
    let others = [
        ("snapshot.100000003", half),
        ("snapshot.100000004", &b"\0\0\0\x01/"[..]),
        ("snapshot.100000005", &[]),
    ];
    let expected = [
        "log.100000001",
        "log.100000004",
        "snapshot.100000002",
        "snapshot.100000003",
        "snapshot.100000004",
        "snapshot.100000005",
        "snapshot.100000006",
    ];
    check(2, &others, &expected);
}

#[test]
fn purge_counts_compressed_snapshots_and_always_retains_at_least_one() {
    let packed = ("snapshot.100000004.gz", &b"nobody looks into it"[..]);
    let expected = ["log.100000004", packed.0, "snapshot.100000006"];
    check(2, &[packed], &expected);
    check(0, &[], &["log.100000004", "snapshot.100000006"]);
}

#[test]
fn recovery_purges_beyond_the_retention_but_keeps_the_snapshot_that_it_has_loaded() {
    let compressed = ["snapshot.100000004.gz", "snapshot.100000005.gz"];
    for others in [&[][..], &compressed] {
        let fs = disk();
        for name in others {
            fs.put(&format!("{DIR}/{name}"), b"unreadable");
        }
        let config = StorageConfig {
            snap_retain: 1,
            ..config()
        };
        start(&fs, config).unwrap();
        let kept = ["log.100000001", "log.100000004", "snapshot.100000002"];
        assert_eq!(fs.data_files(DIR), kept);
    }
}
