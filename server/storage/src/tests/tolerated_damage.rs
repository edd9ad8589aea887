//! Tests recovery from directories with missing or damaged files, which succeeds if the remaining files hold the
//! complete history.

use std::path::PathBuf;

use bytes::Bytes;
use zk_wire::snapshot::SnapshotItem;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

use super::damage::{LOG1, LOG4, SNAP0, SNAP2, disk, record};
use super::{body, config, log, start_unmarked as start, txn, z};
use crate::mem_fs::MemFs;
use crate::{RecoverySink, Storage, StorageConfig, StorageError};

const DIR: &str = "/data/version-2";

fn six() -> Vec<Zxid> {
    (1..=6).map(|n| z(1, n)).collect()
}

fn flip(fs: &MemFs, path: &str, at: usize) -> Vec<u8> {
    let mut data = fs.get(path);
    data[at] ^= 1 << (at % 8);
    fs.put(path, &data);
    data
}

#[test]
fn any_bit_flip_in_a_snapshot_falls_back_to_the_older_snapshot_and_the_log() {
    for at in 0..disk().get(SNAP2).len() {
        let fs = disk();
        let damaged = flip(&fs, SNAP2, at);
        for round in 0..2 {
            let (_, recovered, history) = start(&fs, config()).unwrap();
            assert_eq!(history, six(), "byte {at}, start {round}");
            assert_eq!(recovered.snapshot_zxid, Some(Zxid::ZERO), "byte {at}");
        }
        let aside = format!("{DIR}/quorate-set-aside.100000006/snapshot.100000002");
        assert_eq!(fs.get(&aside), damaged, "byte {at}: it is kept");
    }
}

#[test]
fn damaged_snapshot_newer_than_the_log_fails_recovery() {
    let fs = disk();
    let job_of = |history: &[Zxid]| {
        let (storage, ..) = start(&fs, config()).unwrap();
        let last = *history.last().unwrap();
        storage
            .snapshot_job(last, [body(history)], (last, 5))
            .unwrap()
    };
    let mut job = job_of(&[six(), vec![z(1, 7)]].concat());
    // Give the snapshot's trailer an earlier zxid than its file name. Recovery must still require the log to reach the later one.
    job.sections.digest.0 = z(1, 3);
    job.run().unwrap();
    flip(&fs, &format!("{DIR}/snapshot.100000007"), 50);
    let before = fs.all();
    let refused = start(&fs, config()).map(drop).unwrap_err().to_string();
    assert!(refused.contains("snapshot.100000007"), "{refused}");
    assert!(refused.contains("end with 0x100000006"), "{refused}");
    assert_eq!(fs.all(), before);
}

/// An Apache leader names its first snapshot after its new epoch, with counter 0. Only the snapshot's trailer shows its last
/// transaction, which the log must reach.
#[test]
fn damaged_epoch_start_snapshot_is_skipped_only_if_the_log_covers_it() {
    for (held, is_enough) in [(z(1, 6), true), (z(1, 7), false), (Zxid::ZERO, false)] {
        let fs = disk();
        let (storage, ..) = start(&fs, config()).unwrap();
        let job = storage.snapshot_job(z(2, 0), [body(&six())], (held, 5));
        job.unwrap().run().unwrap();
        drop(storage);
        flip(&fs, &format!("{DIR}/snapshot.200000000"), 50);
        let found = start(&fs, config()).map(|(.., history)| history);
        assert_eq!(found.ok(), is_enough.then(six), "{held}");
    }
}

#[test]
fn log_damage_below_the_snapshot_zxid_is_ignored() {
    for at in 0..record(2) {
        let fs = disk();
        flip(&fs, LOG1, at);
        let (_, recovered, history) = start(&fs, config()).unwrap();
        assert_eq!(history, six(), "byte {at}");
        assert_eq!(recovered.snapshot_zxid, Some(z(1, 2)), "byte {at}");
    }
}

#[test]
fn a_damaged_last_record_is_ignored_only_when_the_snapshot_has_it() {
    // `last` is the index of the final record in the second log file (transaction 4 + `last`). `snapshot` is the number of
    // transactions in the snapshot.
    for (last, snapshot) in [(0, 3), (0, 4), (0, 6), (2, 5), (2, 6)] {
        for at in record(last)..record(last + 1) - 1 {
            let name = format!("byte {at}, snapshot of {snapshot}");
            let held = &six()[..snapshot];
            let zxid = held[snapshot - 1];
            let fs = disk();
            let (storage, ..) = start(&fs, config()).unwrap();
            let job = storage.snapshot_job(zxid, [body(held)], (zxid, 5));
            job.unwrap().run().unwrap();
            drop(storage);
            fs.put(LOG4, &fs.get(LOG4)[..record(last + 1)]);
            flip(&fs, LOG4, at);
            let started = start(&fs, config());
            if snapshot < 4 + last {
                assert!(
                    matches!(started, Err(StorageError::Corrupt { .. })),
                    "{name}"
                );
                continue;
            }
            let (mut storage, _, history) = started.unwrap();
            assert_eq!(history, held, "{name}");
            log(&mut storage, &[zxid.next().unwrap()]);
            drop(storage);
            let (.., longer) = start(&fs, config()).unwrap();
            assert_eq!(longer.len(), snapshot + 1, "{name}");
        }
    }
}

#[test]
fn duplicate_log_record_fails_recovery_even_if_the_snapshot_covers_it() {
    let fs = disk();
    let raw = fs.get(LOG1);
    fs.put(LOG1, &[&raw[..record(1)], &raw[record(0)..]].concat());
    let said = start(&fs, config()).map(drop).unwrap_err().to_string();
    assert!(said.contains("0x100000001 follows"), "{said}");
}

#[test]
fn recovery_without_a_snapshot_needs_trust_empty_and_a_complete_log() {
    let trusting = StorageConfig {
        trust_log_alone: true,
        ..config()
    };
    let lost = |fs: &MemFs| {
        fs.delete(SNAP0);
        fs.delete(SNAP2);
    };
    let rotten = |fs: &MemFs| {
        fs.put(SNAP0, &[b'x'; 600]);
        flip(fs, SNAP2, 50);
    };
    for (name, damage) in [("lost", &lost as &dyn Fn(&MemFs)), ("rotten", &rotten)] {
        let fs = disk();
        damage(&fs);
        let before = fs.all();
        let refused = start(&fs, config()).map(drop).unwrap_err();
        let said = refused.to_string();
        assert!(said.contains("snapshot.trust.empty=true"), "{name}: {said}");
        assert_eq!(fs.all(), before, "{name}");
        let (.., history) = start(&fs, trusting.clone()).unwrap();
        assert_eq!(history, six(), "{name}");
        let (mut storage, _, history) = start(&fs, config()).unwrap();
        assert_eq!(history, six(), "{name}: said once is enough");
        log(&mut storage, &[z(1, 7)]);
    }
    let fs = disk();
    lost(&fs);
    fs.delete(LOG1);
    let refused = start(&fs, trusting.clone()).map(drop).unwrap_err();
    assert!(
        matches!(&refused, StorageError::Missing { reason, .. } if reason.contains("begins with 0x100000004")),
        "{refused}"
    );
    assert!(start(&MemFs::default(), trusting).unwrap().1.empty);
}

/// Apache does not sync `snapshot.0`, so only the log may survive a power loss soon after the first start.
#[test]
fn incomplete_initial_snapshot_is_treated_as_the_empty_tree() {
    for left in [&b""[..], b"ZKSN", &[0; 478]] {
        let fs = disk();
        fs.delete(SNAP2);
        fs.put(SNAP0, left);
        assert_eq!(start(&fs, config()).unwrap().2, six());
        for log in ["log.100000001", "log.100000004"] {
            fs.delete(&format!("{DIR}/{log}"));
        }
        fs.put(SNAP0, left);
        assert_eq!(start(&fs, config()).unwrap().2, []);
        let (mut storage, _, _) = start(&fs, config()).unwrap();
        log(&mut storage, &[z(1, 1)]);
    }
    // A zeroed file that is longer than the snapshot of an empty tree must have held data.
    let fs = MemFs::default();
    fs.put(SNAP0, &[0; 479]);
    assert!(start(&fs, config()).is_err());
}

#[test]
fn recovery_deletes_a_first_log_file_without_records_and_starts_empty() {
    for left in [&b""[..], b"ZKLG", b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0"] {
        let fs = MemFs::default();
        fs.put(LOG1, left);
        assert!(start(&fs, config()).unwrap().1.empty);
        assert_eq!(fs.data_files(DIR), [""; 0]);
    }
}

/// A recovery sink that rejects one transaction and records the paths of the snapshot's nodes.
#[derive(Default)]
struct RejectingSink {
    refused: Zxid,
    paths: Vec<String>,
}

impl RecoverySink for RejectingSink {
    fn begin(&mut self, _: Zxid) {
        self.paths.clear();
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        if let SnapshotItem::Node { path, .. } = item {
            self.paths.push(path);
        }
        Ok(())
    }

    fn end_snapshot(&mut self, _: Option<(Zxid, u64)>) -> Result<(), String> {
        Ok(())
    }

    fn txn(&mut self, txn: Txn, _: Bytes) -> Result<(), String> {
        match txn.header.zxid == self.refused {
            true => Err("odd".to_owned()),
            false => Ok(()),
        }
    }
}

#[test]
fn recovery_without_a_snapshot_starts_from_the_built_in_nodes() {
    let fs = disk();
    fs.delete(SNAP0);
    fs.delete(SNAP2);
    let trusting = StorageConfig {
        trust_log_alone: true,
        ..config()
    };
    let mut sink = RejectingSink::default();
    let mut storage = Storage::open(fs, trusting).unwrap();
    storage.recover(&mut sink).unwrap();
    let every = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
    assert_eq!(sink.paths, every);
}

#[test]
fn rejected_or_out_of_order_txn_is_reported_with_file_and_offset() {
    let refusal = |fs: MemFs, refused: Zxid| {
        let mut sink = RejectingSink {
            refused,
            ..RejectingSink::default()
        };
        let mut storage = Storage::open(fs, config()).unwrap();
        match storage.recover(&mut sink) {
            Err(StorageError::Corrupt { file, offset, .. }) => (file, offset),
            other => panic!("{other:?}"),
        }
    };
    // If the sink rejects a transaction, the error has the offset just after that record.
    let log4 = format!("{DIR}/log.100000004");
    let place = |n| (PathBuf::from(&log4), record(n) as u64);
    assert_eq!(refusal(disk(), z(1, 5)), place(2));
    // If a record is out of order, the error has the offset of that record.
    let fs = disk();
    let mut twice = fs.get(&log4);
    let second = twice[record(1)..record(2)].to_vec();
    twice.extend(second);
    fs.put(&log4, &twice);
    assert_eq!(refusal(fs, Zxid::ZERO), place(3));
}

#[test]
fn sole_voter_repairs_missing_corrupt_or_inconsistent_epoch_files() {
    let alone = StorageConfig {
        sole_voter: true,
        ..config()
    };
    for (accepted, current, expected) in [
        (None, Some("4"), (4, 4)),
        (Some("2"), Some("2"), (3, 3)),
        (Some("x"), Some("5"), (5, 5)),
        (Some("7"), Some(""), (7, 3)),
        (Some("3"), Some("4"), (4, 4)),
        (Some("5"), Some("4"), (5, 4)),
    ] {
        let fs = MemFs::default();
        log(&mut start(&fs, config()).unwrap().0, &[z(3, 1)]);
        for (name, text) in [("acceptedEpoch", accepted), ("currentEpoch", current)] {
            if let Some(text) = text {
                fs.put(&format!("{DIR}/{name}"), text.as_bytes());
            }
        }
        let (_, found, _) = start(&fs, alone.clone()).unwrap();
        let found = (found.accepted_epoch, found.current_epoch);
        let (accepted_now, current_now) = expected;
        let expected = (Some(Epoch(accepted_now)), Some(Epoch(current_now)));
        assert_eq!(found, expected, "{accepted:?} {current:?}");
    }
}

#[test]
fn record_whose_fsync_failed_is_not_recovered() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    log(&mut storage, &[z(1, 1), z(1, 2)]);
    storage.append(z(1, 3), &txn(z(1, 3), 900)).unwrap();
    fs.fail_sync_after(0);
    assert!(matches!(storage.flush(), Err(StorageError::Io { .. })));
    drop(storage);
    let (mut storage, _, history) = start(&fs, config()).unwrap();
    assert_eq!(history, [z(1, 1), z(1, 2)]);
    log(&mut storage, &[z(1, 3)]);
}
