//! Tests backups against object stores that fail, lose or corrupt objects, or restrict writes and deletions.

use std::time::Duration;

use zk_wire::txn::CreateKind;

use super::fake_ensemble::{DAY_MS, FakeEnsemble, OPTIONS, SESSION, create};
use super::faulty_store::FaultyStore;
use super::{faults, keys, load, new_key, restored, z};
use crate::format::record_path;
use crate::{Archive, BackupError, BackupOptions, Reader, RestoreTarget};

/// A backup with two snapshots, and two logs after each.
async fn two_chains() -> (FakeEnsemble, FaultyStore, Archive) {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let mut agent = fake.agent(&bucket.store()).await;
    for round in 0..4 {
        fake.write(5);
        fake.now_ms += DAY_MS * i64::from(round == 1);
        fake.back_up(&mut agent).await;
    }
    (fake, bucket, agent)
}

/// Copies the backup's `version-2` folder to a data directory, and returns the tree digest that a server loads from it.
fn digest_of_copy(bucket: &FaultyStore) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("version-2")).unwrap();
    for path in bucket.paths("version-2") {
        std::fs::write(dir.path().join(&path), &bucket.bucket().objects[&path]).unwrap();
    }
    load(dir.path()).digest()
}

#[tokio::test]
async fn backup_interrupted_at_any_store_write_is_continued_by_next_agent_and_verifies() {
    let secret = new_key();
    let public = keys(&[&secret]).unwrap().recipients();
    let options = BackupOptions {
        snapshot_every: Duration::ZERO,
        ..OPTIONS
    };
    for (lines, writes) in (0..16).flat_map(|writes| [(vec![], writes), (public.clone(), writes)]) {
        let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
        bucket.bucket().writes_left = Some(writes);
        for _ in 0..3 {
            fake.write(10);
            let mut agent = fake
                .agent_with(&bucket.store(), keys(&lines), options)
                .await;
            if agent.pass(&fake.observe()).await.is_err() {
                bucket.bucket().writes_left = None;
            }
        }
        assert_eq!(
            bucket.bucket().writes_left,
            None,
            "{writes} writes were enough"
        );
        fake.write(3);
        let mut agent = fake
            .agent_with(&bucket.store(), keys(&lines), OPTIONS)
            .await;
        fake.back_up(&mut agent).await;
        let reader = Reader::new(bucket.store(), keys(&[&secret]));
        assert_eq!(faults(&reader).await, [""; 0], "{writes} writes");
        assert!(!lines.is_empty() || digest_of_copy(&bucket) == fake.db.digest());
    }
}

#[tokio::test]
async fn each_damaged_or_missing_object_is_named_and_blocks_only_the_states_that_need_it() {
    let (fake, bucket, _) = two_chains().await;
    let whole = bucket.bucket().objects.clone();
    let last_record = bucket.paths("journal").pop();
    for (path, content) in &whole {
        for fault in 0..3 {
            match fault {
                0 => bucket.damage(path),
                1 => drop(
                    bucket
                        .bucket()
                        .objects
                        .insert(path.clone(), content.slice(..100)),
                ),
                _ => drop(bucket.bucket().objects.remove(path)),
            }
            let found = faults(&bucket.reader()).await.join("\n");
            let is_traceless = fault == 2 && Some(path) == last_record.as_ref();
            assert!(
                found.contains(path) || is_traceless,
                "{path}, fault {fault}: {found}"
            );
            let newest = restored(&bucket.store(), RestoreTarget::Newest).await;
            if ["version-2/log.10000000b", "version-2/log.100000010"].contains(&path.as_str()) {
                let error = newest.unwrap_err().to_string();
                assert!(error.contains(path) && error.contains("--zxid"), "{error}");
            } else {
                assert_eq!(newest.unwrap(), fake.committed, "{path}, fault {fault}");
            }
            bucket.bucket().objects.clone_from(&whole);
        }
    }
}

#[tokio::test]
async fn restore_after_backup_gap_fails_if_log_has_lost_its_snapshot_and_catalog_record() {
    let (mut fake, bucket, mut agent) = two_chains().await;
    fake.go_offline();
    fake.write(1);
    fake.elect();
    fake.rejoin_by_snapshot();
    fake.write(1);
    fake.back_up(&mut agent).await;
    let record = agent.catalog().logs.last().unwrap().record;
    for path in [record_path(record), "version-2/snapshot.200000000".into()] {
        bucket.bucket().objects.remove(&path).unwrap();
    }
    for counter in [0, 1] {
        let refused = restored(&bucket.store(), RestoreTarget::Zxid(z(2, counter))).await;
        assert!(refused.is_err(), "{refused:?}");
    }
}

#[tokio::test]
async fn lost_objects_are_uploaded_again() {
    for folder in ["version-2", "manifest", ""] {
        let (mut fake, bucket, mut agent) = two_chains().await;
        bucket
            .bucket()
            .objects
            .retain(|path, _| !path.starts_with(folder));
        fake.back_up(&mut agent).await;
        assert_eq!(agent.lost_objects(), 0);
        assert_eq!(faults(&bucket.reader()).await, [""; 0], "{folder}");
        assert_eq!(
            restored(&bucket.store(), RestoreTarget::Zxid(z(1, 3)))
                .await
                .unwrap(),
            z(1, 3)
        );
        assert_eq!(digest_of_copy(&bucket), fake.db.digest());
    }
}

#[tokio::test]
async fn agent_uploads_new_snapshot_if_backed_up_log_is_damaged_and_server_has_purged_it() {
    let (mut fake, bucket, mut agent) = two_chains().await;
    fake.snapshot();
    fake.write(1);
    fake.back_up(&mut agent).await;
    std::fs::remove_file(fake.path().join("version-2/log.100000001")).unwrap();
    bucket.damage("version-2/log.10000000b");
    let proof = crate::Catalog::read(&bucket.store())
        .await
        .unwrap()
        .last_read_back();
    fake.now_ms += DAY_MS;
    let options = BackupOptions {
        snapshot_every: Duration::from_hours(100),
        ..OPTIONS
    };
    let mut agent = fake.agent_with(&bucket.store(), None, options).await;
    agent.pass(&fake.observe()).await.unwrap();
    let read_back = agent.read_back_if_due().unwrap().await;
    assert!(agent.record_read_back(read_back).await.is_err());
    assert_eq!(agent.catalog().last_read_back(), proof);
    fake.back_up(&mut agent).await;
    assert_eq!(agent.lost_objects(), 1);
    assert_eq!(
        restored(&bucket.store(), RestoreTarget::Newest)
            .await
            .unwrap(),
        fake.committed
    );
}

#[tokio::test]
async fn large_snapshot_round_trips_through_store_that_requires_checksums_and_interrupts_downloads()
{
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    for node in 0..9 {
        fake.commit(
            SESSION,
            create(&format!("/{node}"), CreateKind::Persistent, 1 << 20),
        );
    }
    fake.snapshot();
    // Let a first agent write only the object that claims the backup folder, so that the snapshot is the next agent's first
    // write.
    let mut killed = fake.agent(&bucket.store()).await;
    bucket.bucket().writes_left = Some(1);
    killed.pass(&fake.observe()).await.unwrap_err();
    killed.close(None).await.unwrap_err();
    bucket.bucket().writes_left = None;
    bucket.bucket().demands_checksums = true;
    bucket.bucket().lacks_conditional_put = true;
    bucket.bucket().breaks_after = Some(100_000);
    let mut agent = fake.agent(&bucket.store()).await;
    assert!(
        agent
            .pass(&fake.observe())
            .await
            .unwrap_err()
            .is_transient()
    );
    assert_eq!(bucket.bucket().open_uploads, 1);
    fake.back_up(&mut agent).await;
    assert_eq!(bucket.bucket().open_uploads, 0);
    assert_eq!(
        restored(&bucket.store(), RestoreTarget::Newest)
            .await
            .unwrap(),
        z(1, 9)
    );
    bucket.bucket().breaks_after = Some(0);
    let stalled = restored(&bucket.store(), RestoreTarget::Newest).await;
    assert!(
        matches!(stalled, Err(BackupError::Store { .. })),
        "{stalled:?}"
    );
}

#[tokio::test]
async fn expired_objects_are_deleted_after_object_lock_ends_and_clock_jump_keeps_recent_backups() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let options = BackupOptions {
        keep: Some(Duration::from_hours(24 * 8)),
        ..OPTIONS
    };
    let mut agent = fake.agent_with(&bucket.store(), None, options).await;
    bucket.bucket().is_locked = true;
    for _ in 0..20 {
        fake.write(1);
        fake.now_ms += DAY_MS;
        fake.back_up(&mut agent).await;
    }
    let oldest = |agent: &Archive| {
        agent
            .catalog()
            .chains()
            .next()
            .unwrap()
            .snapshot
            .piece
            .first_zxid
    };
    assert_eq!(
        (oldest(&agent), bucket.paths("manifest").len()),
        (z(1, 12), 20)
    );
    bucket.bucket().is_locked = false;
    fake.now_ms += 9000 * DAY_MS;
    for _ in 0..5 {
        fake.back_up(&mut agent).await;
    }
    assert_eq!(
        (oldest(&agent), bucket.paths("manifest").len()),
        (z(1, 14), 7)
    );
    assert_eq!(bucket.paths("version-2").len(), 2 * 7);
    assert_eq!(faults(&bucket.reader()).await, [""; 0]);
}
