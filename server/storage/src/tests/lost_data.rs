//! Tests that recovery detects lost transactions, and that transactions which a leader's history replaces are kept on disk.

use zk_wire::timeline::Term;

use super::*;
use crate::TruncOutcome;

const LOG: &str = "/data/version-2/log.100000001";
const TAILS: &str = "/data/version-2/quorate-truncated";

/// A directory with the transactions 1 to 9 of epoch 1, of which five are committed.
fn nine() -> (MemFs, Storage<MemFs>) {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    storage.mark().commit_point().set(z(1, 5));
    log(&mut storage, &(1..=9).map(|n| z(1, n)).collect::<Vec<_>>());
    storage.roll().unwrap();
    (fs, storage)
}

fn has_file_with(fs: &MemFs, zxid: Zxid) -> bool {
    let raw = txn(zxid, 20);
    fs.all()
        .values()
        .any(|file| file.windows(raw.len()).any(|part| part == raw))
}

#[track_caller]
fn assert_damaged(fs: &MemFs) -> Recovered {
    let before = fs.all();
    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    let error = storage.recover(&mut History::default()).unwrap_err();
    assert!(error.is_damage(), "{error}");
    let found = storage.continue_without_data().unwrap();
    assert!(fs.all() == before, "the files were changed");
    found
}

#[test]
fn log_truncated_or_zeroed_at_any_offset_fails_recovery_after_a_process_crash() {
    let (fs, _) = nine();
    let whole = fs.get(LOG);
    for len in 0..whole.len() {
        let mut rest = whole[..len].to_vec();
        fs.put(LOG, &rest);
        assert_damaged(&fs);
        rest.resize(whole.len(), 0);
        fs.put(LOG, &rest);
        assert_damaged(&fs);
    }
}

#[test]
fn commit_position_file_survives_a_power_loss_and_reports_damage_only_if_the_log_is_lost() {
    for seed in 0..200 {
        let (fs, mut storage) = nine();
        storage.mark().sync().unwrap();
        log(&mut storage, &[z(1, 10)]);
        fs.set_crash_point(1);
        assert!(storage.mark().sync().is_err());
        drop(storage);
        SeededRng::new(seed).cut_power(&fs, Tearing::Prefix);
        assert_eq!(start(&fs.copy(), config()).unwrap().1.committed, z(1, 5));
        fs.delete(LOG);
        fs.delete("/data/version-2/log.10000000a");
        assert!(assert_damaged(&fs).fully_read);
    }
}

#[test]
fn lost_commit_position_or_epoch_history_file_fails_recovery_except_on_a_sole_voter() {
    for name in ["quorate.mark", "quorate.timeline"] {
        let (fs, _) = nine();
        let path = format!("/data/version-2/{name}");
        fs.put(&path, &[0; 99]);
        assert_damaged(&fs);
        fs.delete(&path);
        assert_eq!(assert_damaged(&fs).last_zxid, z(1, 9));
        let alone = StorageConfig {
            sole_voter: true,
            ..config()
        };
        assert_eq!(start(&fs, alone).unwrap().2.len(), 9);
    }
}

#[test]
fn recovery_fails_if_the_log_file_of_an_earlier_epoch_is_missing() {
    let (fs, mut storage) = nine();
    let mut timeline = Timeline::default();
    timeline.push_term(Term {
        id: 1,
        epoch: Epoch(2),
        base: z(1, 9),
    });
    storage.write_timeline(&timeline).unwrap();
    log(&mut storage, &[z(2, 1)]);
    drop(storage);
    fs.delete(LOG);
    assert!(!assert_damaged(&fs).fully_read);
}

#[test]
fn log_shorter_than_last_recorded_is_accepted_if_apache_has_since_stored_a_newer_epoch() {
    let (fs, _) = nine();
    let whole = fs.get(LOG);
    fs.put(LOG, &whole[..whole.len() - txn(z(1, 9), 20).len() - 13]);
    fs.put("/data/version-2/acceptedEpoch", b"2");
    fs.put("/data/version-2/currentEpoch", b"2");
    assert_eq!(start(&fs, config()).unwrap().1.last_zxid, z(1, 8));
    fs.delete(LOG);
    assert_damaged(&fs);
}

#[test]
fn lost_current_epoch_does_not_fall_when_the_log_of_that_epoch_is_truncated() {
    let (fs, mut storage) = nine();
    let mut timeline = Timeline {
        epoch: Epoch(2),
        ..Timeline::default()
    };
    timeline.push_term(Term {
        id: 1,
        epoch: Epoch(2),
        base: z(1, 9),
    });
    storage.write_accepted_epoch(Epoch(2)).unwrap();
    storage.write_timeline(&timeline).unwrap();
    storage.write_current_epoch(Epoch(2)).unwrap();
    log(&mut storage, &[z(2, 1)]);
    drop(storage);
    fs.delete("/data/version-2/currentEpoch");
    let (mut storage, ..) = start(&fs, config()).unwrap();
    storage.truncate_log(z(1, 9), false).unwrap();
    let recovered = storage.recover(&mut History::default()).unwrap();
    assert_eq!(
        (recovered.last_zxid, recovered.current_epoch),
        (z(1, 9), Some(Epoch(2)))
    );
}

#[test]
fn truncation_refuses_to_drop_committed_txns_and_archives_the_last_64_removed_log_tails() {
    let (fs, mut storage) = nine();
    let refused = storage.truncate_log(z(1, 4), true).unwrap();
    assert!(matches!(refused, TruncOutcome::NeedSnapshot { .. }));
    storage.truncate_log(z(1, 5), true).unwrap();
    assert_eq!(fs.names(TAILS), ["1-log.100000006"]);
    assert!((6..=9).all(|n| has_file_with(&fs, z(1, n))));
    for _ in 0..70 {
        storage.recover(&mut History::default()).unwrap();
        log(&mut storage, &[z(1, 6)]);
        storage.truncate_log(z(1, 5), true).unwrap();
    }
    assert_eq!(fs.names(TAILS).len(), 64);
}

#[test]
fn power_loss_during_snapshot_installation_loses_no_txn_that_must_be_archived() {
    for (keep, first) in [(SetAside::State, 1), (SetAside::Tail { after: z(1, 5) }, 6)] {
        for calls in 0.. {
            let (fs, mut storage) = nine();
            let timeline = Timeline::restored(z(1, 5), Epoch(2));
            fs.set_crash_point(calls);
            let done = storage.install_snapshot(
                z(2, 1),
                [body(&[z(2, 1)])],
                (z(2, 1), 0),
                &timeline,
                keep,
            );
            drop(storage);
            SeededRng::new(calls as u64).cut_power(&fs, Tearing::Sectors);
            let (_, found, _) = start(&fs, config()).unwrap();
            assert_eq!(
                found.last_zxid == z(2, 1),
                found.timeline == timeline,
                "{calls}"
            );
            assert!(
                (first..=9).all(|n| has_file_with(&fs, z(1, n))),
                "{keep:?}, {calls}"
            );
            if done.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn archived_data_files_are_never_overwritten() {
    let (fs, mut storage) = nine();
    for _ in 0..2 {
        storage.mark_diverged().unwrap();
        storage
            .replace_history(Zxid::ZERO, [body(&[])], (Zxid::ZERO, 0))
            .unwrap();
        log(&mut storage, &[z(1, 1)]);
    }
    assert!(has_file_with(&fs, z(1, 9)));
}

#[test]
fn staged_restore_completes_after_a_power_loss_at_any_step_of_its_installation() {
    let data = std::path::Path::new("/data");
    for calls in 0.. {
        let fs = MemFs::default();
        start(&fs, config()).unwrap();
        let (mut staged, ..) = start(&fs, StorageConfig::new("/data/restored")).unwrap();
        staged
            .replace_history(z(9, 3), [body(&[z(9, 3)])], (z(9, 3), 0))
            .unwrap();
        crate::restored::commit(&fs, data).unwrap();
        fs.set_crash_point(calls);
        let done = crate::restored::finish_commit(&fs, data, data);
        SeededRng::new(calls as u64).cut_power(&fs, Tearing::Sectors);
        crate::restored::finish_commit(&fs, data, data).unwrap();
        assert_eq!(start(&fs, config()).unwrap().2, [z(9, 3)], "{calls}");
        if done.is_ok() {
            break;
        }
    }
}
