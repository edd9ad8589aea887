//! Tests how a restore finds a snapshot of ClickHouse Keeper in files, directories and object stores.

use std::fs;
use std::path::Path;

use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use zk_wire::Zxid;

use super::faulty_store::FaultyStore;
use super::{load, origin};
use crate::keeper::KeeperError;
use crate::keeper::testing::{Node, Snapshot, log_record};
use crate::{BackupError, RestoreTarget, StateSource, is_keeper, read_state, restore};

fn snapshot(zxid: i64) -> Vec<u8> {
    let mut snapshot = Snapshot::new(6, [Node::new("/a")]);
    snapshot.zxid = zxid;
    snapshot.file()
}

/// Returns the files of three Keeper snapshots, each with the log index in its name as its zxid. The newest is incomplete, as its
/// `tmp_` marker file shows.
fn snapshots() -> [(&'static str, Vec<u8>); 4] {
    [
        ("snapshot_9.bin.zstd", snapshot(9)),
        ("snapshot_10_00000000000000ab.bin.zstd", snapshot(10)),
        ("snapshot_11.bin.zstd", Vec::new()),
        ("tmp_snapshot_11.bin.zstd", Vec::new()),
    ]
}

fn put(file: &Path, content: &[u8]) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, content).unwrap();
}

async fn imported(path: &Path, log_dir: Option<&Path>) -> Result<u64, BackupError> {
    assert!(is_keeper(path).unwrap(), "{}", path.display());
    let source = StateSource::Keeper(path.to_owned(), log_dir.map(Path::to_owned));
    let state = read_state(source, RestoreTarget::Newest).await?;
    Ok(state.last_applied().as_u64())
}

fn cause(result: Result<u64, BackupError>) -> KeeperError {
    match result {
        Err(BackupError::Keeper { source, .. }) => source,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn directory_import_uses_newest_complete_snapshot_and_fails_if_changelog_has_later_writes() {
    let root = tempfile::tempdir().unwrap();
    let coordination = root.path().join("coordination");
    let (dir, log) = (coordination.join("snapshots"), "changelog_1_100000.bin");
    for (name, content) in snapshots() {
        put(&dir.join(name), &content);
    }
    let idle = [log_record(10, Some(1)), log_record(11, Some(11))].concat();
    put(&coordination.join("log").join(log), &idle);
    for path in [root.path(), &coordination, &dir] {
        assert_eq!(imported(path, None).await.unwrap(), 10);
    }
    let busy = [idle, log_record(12, Some(5))].concat();
    let elsewhere = root.path().join("elsewhere");
    put(&elsewhere.join(log), &busy);
    let refused = cause(imported(&dir, Some(&elsewhere)).await);
    assert!(matches!(refused, KeeperError::LaterWrite { index: 12 }));
    put(&coordination.join("log").join(log), &busy);
    let refused = cause(imported(root.path(), None).await);
    assert!(matches!(refused, KeeperError::LaterWrite { index: 12 }));
    let named = dir.join("snapshot_9.bin.zstd");
    assert_eq!(imported(&named, None).await.unwrap(), 9);
}

#[tokio::test]
async fn directory_import_reads_a_compressed_changelog_and_fails_without_a_readable_one() {
    let frame = |index, opcode| {
        compress_to_vec(
            &log_record(index, Some(opcode))[..],
            CompressionLevel::Fastest,
        )
    };
    let (idle, ping, write) = (frame(10, 1), frame(11, 11), frame(12, 5));
    let whole = "changelog_1_100000.bin.zstd";
    for (name, content, expected) in [
        (whole, [&idle[..], &ping].concat(), None),
        (
            whole,
            [&idle[..], &ping, &write].concat(),
            Some("a write at index 12"),
        ),
        (
            whole,
            [&idle[..], &write[..write.len() - 5]].concat(),
            Some("has not closed it"),
        ),
        (
            "changelog_20_100.bin",
            Vec::new(),
            Some("no changelog continues from index 10"),
        ),
        (
            "other",
            Vec::new(),
            Some("no changelog continues from index 10"),
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("snapshot_10.bin.zstd");
        put(&file, &snapshot(10));
        put(&dir.path().join(name), &content);
        let result = imported(dir.path(), None).await;
        match expected {
            None => assert_eq!(result.unwrap(), 10),
            Some(part) => assert!(cause(result).to_string().contains(part), "{part}"),
        }
        assert_eq!(imported(&file, None).await.unwrap(), 10);
    }
}

#[tokio::test]
async fn import_of_keeper_directory_without_complete_snapshot_fails() {
    for name in ["snapshots/tmp_snapshot_5.bin.zstd", "changelog_1_9.bin"] {
        let dir = tempfile::tempdir().unwrap();
        put(&dir.path().join(name), b"");
        let refused = cause(imported(dir.path(), None).await);
        assert!(matches!(refused, KeeperError::NoSnapshot), "{name}");
    }
}

#[test]
fn keeper_files_are_detected_by_content_or_name_unless_directory_has_zookeeper_data() {
    let dir = tempfile::tempdir().unwrap();
    for (name, content, expected) in [
        ("renamed", snapshot(1), true),
        ("chunked", b"CKFS".to_vec(), true),
        ("snapshot_1.bin", vec![9; 40], true),
        ("snapshot_2.bin", b"ZKSN".to_vec(), false),
        ("other", vec![9; 40], false),
    ] {
        let file = dir.path().join(name);
        put(&file, &content);
        assert_eq!(is_keeper(&file).unwrap(), expected, "{name}");
    }
    assert!(is_keeper(dir.path()).unwrap());
    put(&dir.path().join("version-2/snapshot.0"), b"");
    assert!(!is_keeper(dir.path()).unwrap());
}

#[tokio::test]
async fn keeper_snapshot_in_object_store_is_restored_with_higher_epoch() {
    let bucket = FaultyStore::default();
    let zxid = Zxid::from_u64(0x5_0000_0007);
    let newest = [("snapshot_12.bin.zstd", snapshot(zxid.to_wire()))];
    for (name, content) in snapshots().into_iter().chain(newest) {
        bucket.bucket().objects.insert(name.into(), content.into());
    }
    let folder = read_state(origin(&bucket.store()), RestoreTarget::Newest).await;
    let refusal = folder.err().unwrap().to_string();
    assert!(
        refusal.contains("/snapshot_12.bin.zstd") && refusal.contains("cannot be checked"),
        "{refusal}"
    );
    let object = "snapshot_12.bin.zstd";
    let store = crate::Store::with_client("memory:///", std::sync::Arc::new(bucket), object.into());
    let to = tempfile::tempdir().unwrap();
    let earlier = read_state(origin(&store), RestoreTarget::Zxid(zxid)).await;
    assert!(matches!(earlier, Err(BackupError::SingleSnapshot(_))));
    let restored = restore(origin(&store), RestoreTarget::Newest, to.path()).await;
    let restored = restored.unwrap();
    assert_eq!((restored.through, restored.nodes), (zxid, 5));
    assert_eq!(restored.keeper.unwrap().version, 6);
    assert!(load(to.path()).last_applied().epoch() > zxid.epoch());
}
