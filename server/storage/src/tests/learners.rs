//! Tests the storage side of learner synchronization: replacing damaged data with a leader's snapshot, and reading the
//! log for a DIFF.

use zk_wire::Zxid;

use super::damage::SNAP2;
use super::{body, config, log, start, z};
use crate::mem_fs::MemFs;
use crate::{Storage, StorageConfig, StorageError};

const LOG: &str = "/data/version-2/log.100000001";

fn started(fs: &MemFs) -> Storage<MemFs> {
    start(fs, config()).unwrap().0
}

fn three() -> Vec<Zxid> {
    (1..=3).map(|n| z(1, n)).collect()
}

/// Installs a leader's snapshot. Checks that the old log is set aside unchanged, and that recovery continues from the snapshot.
#[track_caller]
fn check_replaced(fs: &MemFs, mut storage: Storage<MemFs>, history: &[Zxid], before: &[u8]) {
    storage
        .replace_history(z(2, 1), [body(history)], (z(2, 1), 7))
        .unwrap();
    log(&mut storage, &[z(2, 2)]);
    drop(storage);
    let aside = format!("/data/version-2/quorate-set-aside.{:x}", z(2, 1).as_u64());
    assert_eq!(fs.get(&format!("{aside}/log.100000001")), before);
    let (_, found, recovered) = start(fs, config()).unwrap();
    assert!(found.trusted);
    assert_eq!(recovered, [history, &[z(2, 2)]].concat());
}

#[test]
fn damaged_log_is_left_untouched_until_a_leaders_snapshot_replaces_it() {
    let fs = MemFs::default();
    log(&mut started(&fs), &three());
    let mut raw = fs.get(LOG);
    raw[40] ^= 1;
    fs.put(LOG, &raw);
    let before = fs.get(LOG);

    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    let damage = storage.recover(&mut super::History::default()).unwrap_err();
    assert!(damage.is_damage(), "{damage}");
    let found = storage.continue_without_data().unwrap();
    assert!(!found.trusted && found.last_zxid == Zxid::ZERO);
    assert_eq!(fs.get(LOG), before, "nothing is touched yet");
    let refused = storage.append(z(1, 4), &super::txn(z(1, 4), 6));
    assert!(matches!(refused, Err(StorageError::NotRecovered)));

    let history = [three(), vec![z(2, 1)]].concat();
    check_replaced(&fs, storage, &history, &before);
}

/// The leader's snapshot can have the same zxid, and so the same file name, as the damaged one.
#[test]
fn damaged_snapshot_is_archived_when_one_with_the_same_name_is_installed() {
    let fs = super::damage::disk();
    fs.put(LOG, b"rotten");
    let mut damaged = fs.get(SNAP2);
    damaged[50] ^= 1;
    fs.put(SNAP2, &damaged);
    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    storage.recover(&mut super::History::default()).unwrap_err();
    storage.continue_without_data().unwrap();
    let history = [z(1, 1), z(1, 2)];
    let digest = (z(1, 2), 7);
    storage
        .replace_history(z(1, 2), [body(&history)], digest)
        .unwrap();
    drop(storage);
    let aside = "/data/version-2/quorate-set-aside.100000002/snapshot.100000002";
    assert_eq!(fs.get(aside), damaged);
    assert_eq!(start(&fs, config()).unwrap().2, history);
}

#[test]
fn data_flagged_as_diverged_fails_recovery_after_a_kill_until_a_snapshot_replaces_it() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &three());
    let before = fs.get(LOG);
    storage.mark_diverged().unwrap();
    // Kill the process before a leader's snapshot has arrived.
    drop(storage);

    for _ in 0..2 {
        let refused = start(&fs, config()).err().unwrap();
        assert!(refused.is_damage(), "{refused}");
        assert!(
            refused.to_string().contains("quorate.outvoted"),
            "{refused}"
        );
        assert_eq!(fs.get(LOG), before);
    }
    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    storage.recover(&mut super::History::default()).unwrap_err();
    assert!(!storage.continue_without_data().unwrap().trusted);
    let history = vec![z(1, 1), z(2, 1)];
    check_replaced(&fs, storage, &history, &before);
}

/// Returns the zxids that follow `zxid` in the log, or `None` if no DIFF is possible. The log must contain `zxid`.
fn diff_after(storage: &mut Storage<MemFs>, zxid: Zxid) -> Option<Vec<Zxid>> {
    let (common, all) = common_and_diff(storage, zxid)?;
    assert_eq!(common, zxid);
    Some(all)
}

fn common_and_diff(storage: &mut Storage<MemFs>, zxid: Zxid) -> Option<(Zxid, Vec<Zxid>)> {
    let (common, all) = storage.log_after(zxid, u64::MAX).unwrap()?;
    let zxids = all.iter().map(|(txn, _)| txn.header.zxid);
    Some((common, zxids.collect()))
}

#[test]
fn log_diff_returns_the_txns_after_the_learners_last_zxid() {
    let fs = MemFs::default();
    let config = |factor| StorageConfig {
        diff_factor: factor,
        ..config()
    };
    let (mut storage, ..) = start(&fs, config(Some(1.0))).unwrap();
    log(&mut storage, &three());
    log(&mut storage, &[z(2, 1)]);
    assert_eq!(
        diff_after(&mut storage, z(1, 2)),
        Some(vec![z(1, 3), z(2, 1)])
    );
    assert_eq!(diff_after(&mut storage, z(2, 0)), Some(vec![z(2, 1)]));
    let last_common = Some((z(1, 3), vec![z(2, 1)]));
    assert_eq!(
        common_and_diff(&mut storage, z(1, 9)),
        last_common,
        "nobody knows it"
    );
    drop(storage);
    let (mut off, ..) = start(&fs, config(None)).unwrap();
    assert_eq!(diff_after(&mut off, z(1, 2)), None);
    drop(off);
    let (mut little, ..) = start(&fs, config(Some(0.0))).unwrap();
    assert_eq!(diff_after(&mut little, z(1, 2)), None, "a snapshot is less");
}

#[test]
fn no_log_diff_from_an_epoch_start_once_its_first_txns_are_purged() {
    let fs = MemFs::default();
    let config = StorageConfig {
        diff_factor: Some(9.0),
        ..config()
    };
    let (mut storage, ..) = start(&fs, config).unwrap();
    log(&mut storage, &three());
    storage.roll().unwrap();
    log(&mut storage, &[z(3, 1), z(3, 2)]);
    storage.roll().unwrap();
    log(&mut storage, &[z(3, 3)]);
    let all = [z(3, 1), z(3, 2), z(3, 3)];
    assert_eq!(diff_after(&mut storage, z(2, 0)), Some(all.to_vec()));
    for old in [LOG, "/data/version-2/log.300000001"] {
        fs.delete(old);
    }
    assert_eq!(
        diff_after(&mut storage, z(2, 0)),
        None,
        "3:1 and 3:2 are missing"
    );
    assert_eq!(diff_after(&mut storage, z(3, 0)), None);
    assert_eq!(diff_after(&mut storage, z(3, 3)), Some(vec![]));
}

#[test]
fn no_log_diff_from_before_an_installed_snapshot() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &three());
    let history = [three(), vec![z(2, 5)]].concat();
    storage
        .replace_history(z(2, 5), [body(&history)], (z(2, 5), 7))
        .unwrap();
    log(&mut storage, &[z(2, 6)]);
    assert_eq!(diff_after(&mut storage, z(1, 3)), None);
}

#[test]
fn log_diff_is_served_only_up_to_the_configured_fraction_of_the_snapshot_size() {
    let fs = MemFs::default();
    let transaction = super::txn(z(1, 1), 20).len();
    let snapshot = crate::snapshot::pristine::FILE_LEN;
    let factor = (2 * transaction) as f64 / (snapshot as f64 - 0.5);
    let config = StorageConfig {
        diff_factor: Some(factor),
        ..config()
    };
    let (mut storage, ..) = start(&fs, config).unwrap();
    log(&mut storage, &[three(), vec![z(1, 4)]].concat());
    assert_eq!(
        diff_after(&mut storage, z(1, 2)),
        Some(vec![z(1, 3), z(1, 4)])
    );
    assert_eq!(
        diff_after(&mut storage, z(1, 1)),
        None,
        "three are too much"
    );
}

/// Apache keeps its old log when it receives a snapshot from its leader, which leaves a gap (ZOOKEEPER-2846).
#[test]
fn no_log_diff_across_a_gap_in_the_log() {
    let config = StorageConfig {
        diff_factor: Some(9.0),
        ..config()
    };
    let other = MemFs::default();
    let mut storage = started(&other);
    let history = [three(), vec![z(2, 5)]].concat();
    storage
        .replace_history(z(2, 5), [body(&history)], (z(2, 5), 7))
        .unwrap();
    log(&mut storage, &[z(3, 1)]);
    let fs = MemFs::default();
    log(&mut started(&fs), &three());
    for name in ["snapshot.200000005", "log.300000001"] {
        let path = format!("/data/version-2/{name}");
        fs.put(&path, &other.get(&path));
    }
    let (mut storage, ..) = start(&fs, config.clone()).unwrap();
    assert_eq!(diff_after(&mut storage, z(1, 3)), None);
    // A snapshot that the server took itself leaves no gap in the log.
    let fs = super::damage::disk();
    let (mut storage, ..) = start(&fs, config).unwrap();
    let behind: Vec<_> = (3..=6).map(|n| z(1, n)).collect();
    assert_eq!(diff_after(&mut storage, z(1, 2)), Some(behind));
}

#[test]
fn no_log_diff_from_the_zxid_of_an_epoch_start_snapshot() {
    const SNAPSHOT: &str = "/data/version-2/snapshot.200000000";
    let (fs, other) = (MemFs::default(), MemFs::default());
    let installed = started(&other).replace_history(z(2, 0), [body(&three())], (z(1, 3), 7));
    installed.unwrap();
    log(
        &mut started(&fs),
        &[z(1, 1), z(1, 2), z(1, 3), z(2, 1), z(2, 2)],
    );
    fs.put(SNAPSHOT, &other.get(SNAPSHOT));
    let config = StorageConfig {
        diff_factor: Some(9.0),
        ..config()
    };
    let (mut storage, ..) = start(&fs, config).unwrap();
    assert_eq!(diff_after(&mut storage, z(2, 1)), Some(vec![z(2, 2)]));
    assert_eq!(diff_after(&mut storage, z(2, 0)), None);
}

#[test]
fn log_segments_are_bounded_and_continue_across_files() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &three());
    storage.roll().unwrap();
    log(&mut storage, &[z(2, 1), z(2, 2)]);
    let mut segment = |after, bytes_max| -> Vec<Zxid> {
        let records = storage.log_segment(after, bytes_max).unwrap();
        records.iter().map(|(txn, _)| txn.header.zxid).collect()
    };
    assert_eq!(segment(Zxid::ZERO, 0), [z(1, 1)]);
    assert_eq!(segment(z(1, 1), 0), [z(1, 2)]);
    assert_eq!(segment(z(1, 2), 400), [z(1, 3), z(2, 1)]);
    assert_eq!(segment(z(2, 1), u64::MAX), [z(2, 2)]);
    assert_eq!(segment(z(2, 2), u64::MAX), []);
    assert_eq!(segment(z(1, 1), 0), [z(1, 2)], "a learner starts again");
}
