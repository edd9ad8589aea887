//! Compatibility tests for the backups of earlier releases. The fixtures of format 1 were written by release ea9faa90. They
//! hold two snapshots and three logs up to zxid 0x2f, from a server that later reached 0x34. Release 854160fd wrote format 2.

use std::path::PathBuf;

use jiff::Timestamp;
use zk_wire::Zxid;

use super::fake_ensemble::OPTIONS;
use super::faulty_store::FaultyStore;
use super::{faults, keys, new_key, restored, z};
use crate::{
    Archive, BackupError, BackupSource, Catalog, Keys, Observation, Reader, RestoreTarget,
    StateSource, read_state,
};

const ARCHIVED: (u32, u64) = (0x2f, 0x16_e553_cd4c);
const COMMITTED: (u32, u64) = (0x34, 0x18_a470_124c);

fn fixture(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "fixtures/format-1", name]
        .iter()
        .collect()
}

fn bucket_of(name: &str) -> FaultyStore {
    let bucket = FaultyStore::default();
    for folder in std::fs::read_dir(fixture(name)).unwrap() {
        let folder = folder.unwrap();
        for entry in std::fs::read_dir(folder.path()).unwrap() {
            let entry = entry.unwrap();
            let path = format!(
                "{}/{}",
                folder.file_name().display(),
                entry.file_name().display()
            );
            let content = std::fs::read(entry.path()).unwrap();
            bucket.bucket().objects.insert(path, content.into());
        }
    }
    bucket
}

async fn state(reader: &Reader, target: RestoreTarget) -> (u32, u64) {
    let state = read_state(StateSource::Backup(reader.clone()), target)
        .await
        .unwrap();
    (state.last_applied().counter(), state.digest())
}

async fn pass(reader: &Reader) -> Result<(), BackupError> {
    let server = BackupSource {
        data_dir: fixture("data"),
        log_dir: None,
        host: "zk-2".into(),
        process: "new".into(),
    };
    let mut agent =
        Archive::open(reader.store.clone(), reader.keys.clone(), server, OPTIONS).await?;
    let seen = Observation {
        committed: z(0, COMMITTED.0),
        asked_at: "2026-12-30T00:00:00Z".parse().unwrap(),
        ensemble_id: None,
        lineage: None,
        digest: None,
    };
    agent.pass(&seen).await
}

#[tokio::test]
async fn format_1_backup_restores_and_upgraded_agent_continues_it() {
    let key = Keys::read(&fixture("test-key.txt")).unwrap();
    for (name, keys) in [("plain", None), ("encrypted", Some(key.into()))] {
        let reader = Reader::new(bucket_of(name).store(), keys);
        assert_eq!(state(&reader, RestoreTarget::Newest).await, ARCHIVED);
        let (until, _) = Catalog::read(&reader.store)
            .await
            .unwrap()
            .recovery_point()
            .unwrap();
        assert_eq!(faults(&reader).await, [""; 0]);
        pass(&reader).await.unwrap();
        assert_eq!(state(&reader, RestoreTarget::Newest).await, COMMITTED);
        assert_eq!(state(&reader, RestoreTarget::Time(until)).await, ARCHIVED);
        for counter in 0..=COMMITTED.0 {
            assert_eq!(
                state(&reader, RestoreTarget::Zxid(z(0, counter))).await.0,
                counter
            );
        }
        assert_eq!(faults(&reader).await, [""; 0]);
    }
}

#[tokio::test]
async fn continuing_encrypted_backup_of_earlier_release_fails_with_missing_or_wrong_key() {
    for lines in [vec![], vec![new_key()]] {
        let reader = Reader::new(bucket_of("encrypted").store(), keys(&lines));
        let refused = pass(&reader).await;
        assert!(
            matches!(refused, Err(BackupError::OtherKey { .. })),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn restore_with_one_manifest_missing_returns_newest_state_or_fails_but_never_older_state() {
    let whole = Catalog::read(&bucket_of("plain").store()).await.unwrap();
    let last: Timestamp = whole.logs.last().unwrap().time;
    for lost in ["manifest/0.json", "manifest/17.json", "manifest/agent.json"] {
        let bucket = bucket_of("plain");
        bucket.bucket().objects.remove(lost);
        assert_eq!(
            state(&bucket.reader(), RestoreTarget::Newest).await,
            ARCHIVED,
            "{lost}"
        );
        let by_time = restored(&bucket.store(), RestoreTarget::Time(last))
            .await
            .ok();
        let is_newest = lost == "manifest/17.json";
        assert_eq!(by_time, (!is_newest).then_some(z(0, ARCHIVED.0)), "{lost}");
        assert_eq!(
            faults(&bucket.reader()).await.is_empty(),
            !is_newest,
            "{lost}"
        );
    }
}

#[tokio::test]
async fn a_manifest_of_more_than_64_mib_is_read() {
    let bucket = bucket_of("plain");
    let mut manifest = bucket.bucket().objects["manifest/17.json"].to_vec();
    manifest.resize(65 << 20, b' ');
    (bucket.bucket().objects).insert("manifest/17.json".into(), manifest.into());
    let catalog = Catalog::read(&bucket.store()).await.unwrap();
    assert_eq!(
        catalog.newest_snapshot().unwrap().piece.first_zxid,
        Zxid::from_u64(0x17)
    );
}

#[tokio::test]
async fn format_2_backup_fixture_restores_to_recorded_zxids_and_digests() {
    let reader = Reader::new(bucket_of("../format-2").store(), None);
    let earlier = state(&reader, RestoreTarget::Zxid(z(0, 3))).await;
    assert_eq!(earlier, (3, 0x1_49eb_0a75));
    assert_eq!(
        state(&reader, RestoreTarget::Newest).await,
        (9, 0xf115_4a78)
    );
    assert_eq!(faults(&reader).await, [""; 0]);
}
