//! Tests a second fault that occurs before the first one is repaired.

use super::*;

/// Starts as a member of an ensemble does, and requires that recovery finds damage.
#[track_caller]
fn start_damaged(fs: &MemFs) -> Storage<MemFs> {
    let mut storage = Storage::open(fs.clone(), config()).unwrap();
    let error = storage.recover(&mut History::default()).unwrap_err();
    assert!(error.is_damage(), "{error}");
    storage.continue_without_data().unwrap();
    storage
}

#[test]
fn deleted_log_that_failed_recovery_once_fails_it_again_after_a_power_loss() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    log(&mut storage, &[z(1, 1)]);
    drop(storage);
    fs.delete("/data/version-2/log.100000001");
    start_damaged(&fs);
    fs.lose_power_keeping(|_| false);
    start_damaged(&fs);
}

#[test]
fn epoch_files_that_are_both_lost_are_both_rewritten() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    storage.write_accepted_epoch(Epoch(1)).unwrap();
    let timeline = Timeline::restored(Zxid::ZERO, Epoch(1));
    storage.write_timeline(&timeline).unwrap();
    storage.write_current_epoch(Epoch(1)).unwrap();
    log(&mut storage, &[z(1, 1)]);
    drop(storage);
    fs.delete("/data/version-2/acceptedEpoch");
    fs.delete("/data/version-2/currentEpoch");
    start(&fs, config()).unwrap();
    let (_, found, _) = start(&fs, config()).unwrap();
    let epochs = [found.accepted_epoch, found.current_epoch];
    assert_eq!(epochs, [Some(Epoch(1)); 2]);
}

#[test]
fn snapshot_lost_in_an_interrupted_installation_fails_recovery_until_a_new_one_is_installed() {
    let fs = MemFs::default();
    start(&fs, config()).unwrap();
    fs.put("/data/version-2/quorate.install", b"100000005\n");
    let last = z(1, 9);
    start_damaged(&fs)
        .replace_history(last, [body(&[last])], (last, 0))
        .unwrap();
    assert_eq!(start(&fs, config()).unwrap().2, [last]);
}
