//! Tests recovery when a separate `dataLogDir` is lost, omitted from the settings, or moved.

use super::*;
use crate::mem_fs::MemFs;

fn separate() -> StorageConfig {
    StorageConfig {
        log_dir: "/log".into(),
        ..config()
    }
}

/// Returns a disk with a snapshot of the first transaction, and a second transaction in a separate `dataLogDir`.
fn written() -> MemFs {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, separate()).unwrap();
    install(&mut storage, &[z(1, 1)]);
    log(&mut storage, &[z(1, 2)]);
    fs
}

fn install(storage: &mut Storage<MemFs>, history: &[Zxid]) {
    let last = *history.last().unwrap();
    storage.write_accepted_epoch(Epoch(1)).unwrap();
    let installed = storage.replace_history(last, [body(history)], (last, 0));
    installed.unwrap();
    storage.begin_epoch(Epoch(1)).unwrap();
}

fn lose_log(fs: &MemFs) {
    for name in fs.names("/log/version-2") {
        fs.delete(&format!("/log/version-2/{name}"));
    }
}

#[track_caller]
fn assert_lost(fs: &MemFs, config: StorageConfig) {
    let before = fs.all();
    let error = start(fs, config).err().unwrap();
    assert!(error.is_damage(), "{error}");
    assert!(error.to_string().contains("set dataLogDir"), "{error}");
    assert_eq!(fs.all(), before);
}

#[test]
fn lost_log_dir_fails_recovery_until_a_snapshot_is_installed() {
    let fs = written();
    lose_log(&fs);
    assert_lost(&fs, separate());
    let mut storage = Storage::open(fs.clone(), separate()).unwrap();
    assert!(storage.recover(&mut History::default()).is_err());
    assert!(!storage.continue_without_data().unwrap().trusted);
    install(&mut storage, &[z(1, 1), z(1, 2)]);
    drop(storage);
    assert_eq!(start(&fs, separate()).unwrap().2, [z(1, 1), z(1, 2)]);
}

#[test]
fn start_fails_if_the_separate_log_dir_is_no_longer_configured() {
    let fs = written();
    assert_lost(&fs, config());
    assert_eq!(start(&fs, separate()).unwrap().2, [z(1, 1), z(1, 2)]);
}

#[test]
fn lost_log_dir_fails_startup_even_if_the_has_log_dir_marker_file_is_also_lost() {
    let fs = written();
    lose_log(&fs);
    fs.delete("/data/version-2/quorate.has-log-dir");
    assert!(matches!(
        start(&fs, separate()),
        Err(StorageError::Incomplete { .. })
    ));
}

#[test]
fn recovery_succeeds_after_log_files_are_moved_from_the_log_dir_to_the_data_dir() {
    let fs = written();
    let moved = fs.get("/log/version-2/log.100000002");
    fs.put("/data/version-2/log.100000002", &moved);
    let (mut storage, _, history) = start(&fs, config()).unwrap();
    assert_eq!(history, [z(1, 1), z(1, 2)]);
    install(&mut storage, &history);
    drop(storage);
    assert_eq!(start(&fs, config()).unwrap().2, history);
}
