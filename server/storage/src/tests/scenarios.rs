//! Tests the public `Storage` API, one usage scenario per test.

use bytes::Bytes;
use zk_wire::{Epoch, Sid, Zxid};

use super::{History, SeededRng, body, config, log, start, txn, z};
use crate::mem_fs::{MemFs, Tearing};
use crate::{SnapshotOutcome, StdFs, Storage, StorageConfig, StorageError, TruncOutcome};

const DIR: &str = "/data/version-2";

fn started(fs: &MemFs) -> Storage<MemFs> {
    start(fs, config()).unwrap().0
}

#[test]
fn log_epochs_and_identity_survive_a_restart_on_the_real_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let config = StorageConfig {
        log_dir: dir.path().join("logs"),
        ensemble_id: Some("prod-1".into()),
        server_id: Some(Sid(3)),
        ..StorageConfig::new(dir.path().join("data"))
    };
    let (mut storage, recovered, _) = start(&StdFs, config.clone()).unwrap();
    assert!(recovered.empty && !recovered.trusted);
    storage.write_accepted_epoch(Epoch(1)).unwrap();
    storage.begin_epoch(Epoch(1)).unwrap();
    log(&mut storage, &[z(1, 1), z(1, 2), z(1, 3)]);
    assert!(matches!(
        Storage::open(StdFs, config.clone()),
        Err(StorageError::Locked { .. })
    ));
    let path = config.log_dir.join("version-2/log.100000001");
    assert_eq!(std::fs::metadata(&path).unwrap().len(), 16 + (64 << 20));
    drop(storage);

    let (storage, recovered, history) = start(&StdFs, config.clone()).unwrap();
    assert_eq!(history, [z(1, 1), z(1, 2), z(1, 3)]);
    assert_eq!(recovered.last_zxid, z(1, 3));
    assert_eq!(recovered.snapshot_zxid, Some(Zxid::ZERO));
    assert_eq!(recovered.accepted_epoch, Some(Epoch(1)));
    assert_eq!(recovered.current_epoch, Some(Epoch(1)));
    assert!(
        std::fs::metadata(&path).unwrap().len() < 1000,
        "padding is cut"
    );
    let from_2: Vec<_> = storage
        .read_txns_from(z(1, 2))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(from_2.len(), 2);
    assert_eq!(from_2[0].1, txn(z(1, 2), 20));
    let identity = std::fs::read_to_string(dir.path().join("data/quorate.identity")).unwrap();
    assert_eq!(identity, "ensemble=prod-1\nserver=3\n");
}

#[test]
fn initial_snapshot_and_first_log_file_have_apache_zookeepers_headers_and_expected_lengths() {
    let fs = MemFs::default();
    log(&mut started(&fs), &[z(0, 1)]);
    let snapshot = fs.get("/data/version-2/snapshot.0");
    assert_eq!(snapshot.len() as u64, crate::snapshot::pristine::FILE_LEN);
    assert_eq!(snapshot[..8], *b"ZKSN\0\0\0\x02");
    assert!(snapshot.ends_with(&[0, 0, 0, 1, b'/']));
    let log = fs.get("/data/version-2/log.1");
    assert_eq!(log[..16], *b"ZKLG\0\0\0\x02\0\0\0\x01\0\0\0\x01");
    assert_eq!(log.len(), 16 + 8192);
}

#[test]
fn flushing_a_batch_of_txns_takes_exactly_one_fsync() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &[z(1, 1)]);
    let before = fs.file_syncs();
    log(&mut storage, &(2..=50).map(|n| z(1, n)).collect::<Vec<_>>());
    assert_eq!(fs.file_syncs(), before + 1);
    storage.flush().unwrap();
    assert_eq!(fs.file_syncs(), before + 1);
}

#[test]
fn append_rejects_out_of_order_zxids_and_use_before_recovery() {
    let fs = MemFs::default();
    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    assert!(matches!(
        storage.append(z(1, 1), &txn(z(1, 1), 1)),
        Err(StorageError::NotRecovered)
    ));
    storage.recover(&mut History::default()).unwrap();
    log(&mut storage, &[z(1, 1), z(1, 2)]);
    for (zxid, raw) in [
        (z(1, 2), z(1, 2)),
        (z(1, 4), z(1, 4)),
        (z(0, 9), z(0, 9)),
        (z(2, 2), z(2, 2)),
        (z(1, 3), z(1, 4)),
    ] {
        let result = storage.append(zxid, &txn(raw, 1));
        assert!(
            matches!(result, Err(StorageError::OutOfOrder { .. })),
            "{zxid}"
        );
    }
    log(&mut storage, &[z(1, 3), z(4, 1)]);
    assert_eq!(storage.last_zxid().unwrap(), z(4, 1));
}

#[test]
fn open_with_another_ensemble_or_server_id_fails_and_modifies_nothing() {
    let fs = MemFs::default();
    let with = |ensemble: Option<&str>, server: Option<i64>| StorageConfig {
        ensemble_id: ensemble.map(str::to_owned),
        server_id: server.map(Sid),
        ..config()
    };
    Storage::open(fs.clone(), with(Some("a"), Some(1))).unwrap();
    let before = fs.all();
    for (ensemble, server) in [(Some("b"), Some(1)), (Some("a"), Some(2)), (None, Some(2))] {
        let result = Storage::open(fs.clone(), with(ensemble, server));
        let Err(StorageError::Identity { file, .. }) = result else {
            panic!("{ensemble:?} {server:?}");
        };
        assert_eq!(file.to_str(), Some("/data/quorate.identity"));
    }
    assert!(Storage::open(fs.clone(), with(Some("a"), None)).is_ok());
    assert_eq!(fs.all(), before);
    fs.put("/data/quorate.identity", b"nonsense");
    let result = Storage::open(fs.clone(), with(Some("a"), Some(1)));
    assert!(matches!(result, Err(StorageError::Corrupt { .. })));
    for no_word in ["a\nb", "", " a"] {
        let result = Storage::open(MemFs::default(), with(Some(no_word), None));
        assert!(
            matches!(result, Err(StorageError::Config(_))),
            "{no_word:?}"
        );
    }
}

#[test]
fn identity_file_requires_the_ensemble_key_and_ignores_unknown_keys() {
    let fs = MemFs::default();
    let open = |text: &[u8]| {
        fs.put("/data/quorate.identity", text);
        let config = StorageConfig {
            ensemble_id: Some("a".to_owned()),
            server_id: Some(Sid(1)),
            ..config()
        };
        match Storage::open(fs.clone(), config) {
            Ok(_) => None,
            Err(StorageError::Corrupt { offset, .. }) => Some(offset),
            Err(other) => panic!("{other}"),
        }
    };
    assert_eq!(open(b"ensemble=a"), None);
    assert_eq!(open(b"ensemble=a\n\nlater=x\nserver=1\n"), None);
    assert_eq!(open(b"server=1\n"), Some(0));
    assert_eq!(open(b"ensemble=a\nserver=x\n"), Some(11));
    assert_eq!(open(b"ensemble=a\n\nnonsense"), Some(12));
}

#[test]
fn open_rejects_missing_or_misplaced_data_and_log_dirs() {
    let fs = MemFs::default();
    let strict = StorageConfig {
        autocreate: false,
        ..config()
    };
    let result = Storage::open(fs.clone(), strict);
    assert!(matches!(result, Err(StorageError::Missing { .. })));
    assert_eq!(fs.mutations(), 0);
    log(&mut started(&fs), &[z(1, 1)]);
    let apart = StorageConfig {
        log_dir: "/logs".into(),
        ..config()
    };
    let calls = fs.mutations();
    let result = Storage::open(fs.clone(), apart);
    assert!(matches!(result, Err(StorageError::Misplaced { .. })));
    assert_eq!(fs.mutations(), calls);
    let swapped = StorageConfig {
        data_dir: "/snapshots".into(),
        log_dir: "/data".into(),
        ..config()
    };
    fs.delete("/data/version-2/log.100000001");
    let result = Storage::open(fs.clone(), swapped);
    assert!(matches!(result, Err(StorageError::Misplaced { .. })));
}

#[test]
fn reported_log_file_length_counts_appended_bytes_and_excludes_preallocated_space() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    assert_eq!(storage.log_file_len(), 0);
    let record = txn(z(1, 1), 20).len() as u64 + 13;
    storage.append(z(1, 1), &txn(z(1, 1), 20)).unwrap();
    assert_eq!(storage.log_file_len(), 16 + record);
    log(&mut storage, &[z(1, 2)]);
    assert_eq!(storage.log_file_len(), 16 + 2 * record);
    storage.roll().unwrap();
    assert_eq!(storage.log_file_len(), 0);
}

#[test]
fn empty_data_dir_is_trusted_only_with_an_initialize_file() {
    let careful = config();
    let fs = MemFs::default();
    assert!(!start(&fs, careful.clone()).unwrap().1.trusted);
    fs.put("/data/initialize", b"");
    assert!(start(&fs, careful.clone()).unwrap().1.trusted);
    let (mut storage, recovered, _) = start(&fs, careful.clone()).unwrap();
    assert!(recovered.trusted, "still nothing to lose");
    log(&mut storage, &[z(1, 1)]);
    drop(storage);
    assert!(fs.names("/data").is_empty(), "the word holds once");
    assert!(start(&fs, careful).unwrap().1.trusted);
}

#[test]
fn initialize_file_is_honored_in_the_data_dir_and_the_log_dir() {
    for place in ["/data", "/logs"] {
        let careful = StorageConfig {
            log_dir: "/logs".into(),
            ..config()
        };
        let fs = MemFs::default();
        fs.put(&format!("{place}/initialize"), b"");
        let (mut storage, found, _) = start(&fs, careful).unwrap();
        assert!(found.trusted, "{place}");
        assert_eq!(fs.names(place), ["initialize"], "nothing to lose yet");
        log(&mut storage, &[z(1, 1)]);
        assert!(fs.names(place).is_empty(), "{place}");
    }
}

#[test]
fn initialize_at_runtime_survives_power_loss_and_is_cleared_by_the_first_txn() {
    let careful = config();
    let fs = MemFs::default();
    let (mut storage, found, _) = start(&fs, careful.clone()).unwrap();
    assert!(!found.trusted);
    storage.initialize().unwrap();
    drop(storage);
    SeededRng::new(1).cut_power(&fs, Tearing::Sectors);
    let (mut storage, found, _) = start(&fs, careful.clone()).unwrap();
    assert!(found.trusted);
    storage.initialize().unwrap();
    let is_marked = || {
        fs.names("/data/version-2")
            .contains(&"initialize".to_owned())
    };
    assert!(is_marked() && fs.names("/data").is_empty());
    log(&mut storage, &[z(1, 1)]);
    assert!(!is_marked(), "there is something to lose");
    storage.initialize().unwrap();
    assert!(!is_marked(), "and it stays so");
}

#[test]
fn epoch_files_are_repaired_from_the_log_only_if_accepted_epoch_allows() {
    let check = |accepted: Option<&str>, current: Option<&str>| {
        let fs = MemFs::default();
        log(&mut started(&fs), &[z(3, 1)]);
        for (name, text) in [("acceptedEpoch", accepted), ("currentEpoch", current)] {
            if let Some(text) = text {
                fs.put(&format!("{DIR}/{name}"), text.as_bytes());
            }
        }
        let before = fs.all();
        match start(&fs, config()) {
            Ok((_, r, _)) => Some((r.accepted_epoch.unwrap().0, r.current_epoch.unwrap().0)),
            Err(StorageError::Epochs { .. } | StorageError::Missing { .. }) => {
                assert_eq!(fs.all(), before);
                None
            }
            Err(e) => panic!("{e}"),
        }
    };
    assert_eq!(check(None, None), Some((3, 3)));
    assert_eq!(check(Some("5"), Some("4\n")), Some((5, 4)));
    assert_eq!(check(Some("3"), Some("2")), Some((3, 3)));
    assert_eq!(check(Some("5"), Some("2")), Some((5, 3)));
    assert_eq!(check(Some("2"), Some("2")), None);
    assert_eq!(check(Some("3"), Some("4")), None);
    assert_eq!(check(None, Some("4")), None);
    assert_eq!(check(None, Some("3")), None, "a promise may be lost");
    assert_eq!(check(Some("5"), None), Some((5, 3)));
    assert_eq!(check(Some("x"), Some("3")), None);
    assert_eq!(check(Some("3"), Some("")), None);
}

#[test]
fn startup_removes_only_its_own_temp_files() {
    let fs = MemFs::default();
    log(&mut started(&fs), &[z(1, 1)]);
    fs.put(&format!("{DIR}/quorate-snapshot.100000001.tmp"), b"half");
    fs.put(&format!("{DIR}/notes.tmp"), b"of a person");
    started(&fs);
    assert_eq!(
        fs.data_files(DIR),
        ["log.100000001", "notes.tmp", "snapshot.0"]
    );
}

#[test]
fn snapshots_purge_old_files_but_keep_enough_to_recover_from_the_previous_one() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let mut history = Vec::new();
    for round in 0..5_u32 {
        let zxids = [z(1, 2 * round + 1), z(1, 2 * round + 2)];
        log(&mut storage, &zxids);
        history.extend(zxids);
        storage.roll().unwrap();
        let zxid = zxids[1];
        let job = storage
            .snapshot_job(zxid, [body(&history)], (zxid, 9))
            .unwrap();
        let before = fs.data_files(DIR).len() + 1;
        let outcome = job.run().unwrap();
        let purged = before - fs.data_files(DIR).len();
        assert_eq!(outcome, SnapshotOutcome::Written { purged });
    }
    assert_eq!(
        fs.data_files(DIR),
        [
            "log.100000007",
            "log.100000009",
            "snapshot.100000008",
            "snapshot.10000000a"
        ]
    );
    drop(storage);
    fs.put("/data/version-2/snapshot.10000000a", b"rotten");
    assert_eq!(start(&fs, config()).unwrap().2, history);
}

#[test]
fn snapshot_job_created_before_a_truncation_is_discarded() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let all = [z(1, 1), z(1, 2), z(1, 3)];
    log(&mut storage, &all);
    let job = storage
        .snapshot_job(z(1, 3), [body(&all)], (z(1, 3), 9))
        .unwrap();
    storage.truncate_log(z(1, 1), true).unwrap();
    assert_eq!(job.run().unwrap(), SnapshotOutcome::Superseded);
    let mut sink = History::default();
    storage.recover(&mut sink).unwrap();
    assert_eq!(sink.0, all[..1]);
    assert_eq!(fs.data_files(DIR), ["log.100000001", "snapshot.0"]);
}

#[test]
fn truncation_removes_newer_snapshots_and_logs() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let all: Vec<_> = (1..=9).map(|n| z(1, n)).collect();
    for part in all.chunks(3) {
        log(&mut storage, part);
        storage.roll().unwrap();
    }
    let job = storage
        .snapshot_job(z(1, 6), [body(&all[..6])], (z(1, 6), 9))
        .unwrap();
    job.run().unwrap();
    let outcome = storage.truncate_log(z(1, 5), true).unwrap();
    assert_eq!(outcome, TruncOutcome::Truncated { last_zxid: z(1, 5) });
    let result = storage.append(z(1, 6), &txn(z(1, 6), 1));
    assert!(matches!(result, Err(StorageError::NotRecovered)));
    assert_eq!(
        fs.data_files(DIR),
        ["log.100000001", "log.100000004", "snapshot.0"]
    );
    let mut sink = History::default();
    storage.recover(&mut sink).unwrap();
    assert_eq!(sink.0, all[..5]);
    log(&mut storage, &[z(2, 1)]);
    drop(storage);
    assert_eq!(start(&fs, config()).unwrap().1.last_zxid, z(2, 1));
}

#[test]
fn truncation_below_the_oldest_snapshot_returns_need_snapshot() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let all: Vec<_> = (1..=9).map(|n| z(1, n)).collect();
    storage
        .replace_history(z(1, 9), [body(&all)], (z(1, 9), 9))
        .unwrap();
    log(&mut storage, &[z(1, 10)]);
    storage.roll().unwrap();
    let before = fs.all();
    let outcome = storage.truncate_log(z(1, 8), true).unwrap();
    assert!(matches!(outcome, TruncOutcome::NeedSnapshot { .. }));
    assert_eq!(fs.all(), before);
    log(&mut storage, &[z(1, 11)]);
}

#[test]
fn truncation_to_the_oldest_snapshot_succeeds_without_earlier_logs() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let all = [z(1, 1), z(1, 2)];
    storage
        .replace_history(z(1, 2), [body(&all)], (z(1, 2), 9))
        .unwrap();
    log(&mut storage, &[z(1, 3)]);
    let outcome = storage.truncate_log(z(1, 2), true).unwrap();
    assert_eq!(outcome, TruncOutcome::Truncated { last_zxid: z(1, 2) });
    let mut sink = History::default();
    storage.recover(&mut sink).unwrap();
    assert_eq!(sink.0, all);
}

#[test]
fn truncation_inside_a_fuzzy_snapshots_range_discards_that_snapshot() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    let all = [z(1, 1), z(1, 2), z(1, 3)];
    log(&mut storage, &all);
    // A fuzzy snapshot: it is named after transaction 2, but its trailer shows that it includes transaction 3.
    let job = storage
        .snapshot_job(z(1, 2), [body(&all)], (z(1, 3), 9))
        .unwrap();
    job.run().unwrap();
    storage.truncate_log(z(1, 2), true).unwrap();
    let mut sink = History::default();
    storage.recover(&mut sink).unwrap();
    assert_eq!(sink.0, all[..2]);
}

#[test]
fn installing_a_snapshot_removes_all_other_logs_and_snapshots() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &[z(1, 1), z(2, 1), z(2, 2)]);
    storage.append(z(2, 3), &txn(z(2, 3), 1)).unwrap();
    let branch = [z(1, 1), z(1, 2)];
    storage
        .replace_history(z(1, 2), [body(&branch)], (z(1, 2), 9))
        .unwrap();
    assert_eq!(fs.data_files(DIR), ["snapshot.100000002"]);
    log(&mut storage, &[z(1, 3)]);
    drop(storage);
    let history = start(&fs, config()).unwrap().2;
    assert_eq!(history, [z(1, 1), z(1, 2), z(1, 3)]);
}

#[test]
fn failed_fsync_poisons_all_later_operations() {
    let fs = MemFs::default();
    let mut storage = started(&fs);
    log(&mut storage, &[z(1, 1)]);
    storage.append(z(1, 2), &txn(z(1, 2), 1)).unwrap();
    fs.set_crash_point(1);
    let Err(StorageError::Io { op, path, .. }) = storage.flush() else {
        panic!("the disk had stopped");
    };
    assert_eq!(
        (op, path.to_str()),
        ("sync", Some("/data/version-2/log.100000001"))
    );
    fs.clear_crash_point();
    let poisoned = |r: Result<(), StorageError>| matches!(r, Err(StorageError::Poisoned));
    assert!(poisoned(storage.flush()));
    assert!(poisoned(storage.append(z(1, 3), &txn(z(1, 3), 1))));
    assert!(poisoned(storage.write_current_epoch(Epoch(1))));
    assert!(poisoned(storage.truncate_log(z(1, 1), true).map(|_| ())));
    assert!(poisoned(
        storage.recover(&mut History::default()).map(|_| ())
    ));
    assert!(poisoned(
        storage
            .snapshot_job(z(1, 1), [Bytes::new()], (z(1, 1), 0))
            .map(|_| ())
    ));
}
