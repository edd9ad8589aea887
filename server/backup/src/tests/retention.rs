//! Tests that the retention period is stored in the backup and outlasts the agent that set it, and that deleting expired objects
//! makes room in a full store.

use std::time::Duration;

use super::fake_ensemble::{DAY_MS, FakeEnsemble, OPTIONS};
use super::faulty_store::FaultyStore;
use super::{faults, restored, z};
use crate::format::Record;
use crate::{Archive, BackupOptions, RestoreTarget};

fn days(count: u64) -> Option<Duration> {
    Some(Duration::from_hours(24 * count))
}

async fn agent(fake: &FakeEnsemble, bucket: &FaultyStore, keep: Option<Duration>) -> Archive {
    fake.agent_with(&bucket.store(), None, BackupOptions { keep, ..OPTIONS })
        .await
}

/// A backup with one write and one snapshot on each of 30 days.
async fn month(keep: Option<Duration>) -> (FakeEnsemble, FaultyStore, Archive) {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let mut agent = agent(&fake, &bucket, keep).await;
    for _ in 0..30 {
        fake.write(1);
        fake.now_ms += DAY_MS;
        fake.back_up(&mut agent).await;
    }
    (fake, bucket, agent)
}

async fn has_first_write(bucket: &FaultyStore) -> bool {
    restored(&bucket.store(), RestoreTarget::Zxid(z(1, 1)))
        .await
        .is_ok()
}

#[tokio::test]
async fn stored_retention_period_is_shortened_only_by_explicit_setting() {
    let (mut fake, bucket, _) = month(days(90)).await;
    for (keep, expected) in [(None, 90), (None, 90), (days(7), 7), (None, 7)] {
        let mut agent = agent(&fake, &bucket, keep).await;
        fake.back_up(&mut agent).await;
        assert_eq!(agent.catalog().retention(), days(expected));
        assert_eq!(has_first_write(&bucket).await, expected == 90);
    }
}

#[tokio::test]
async fn backup_of_earlier_release_without_stored_retention_period_keeps_oldest_write() {
    // Make all journal records, or all but the first, look as if an earlier release had written them.
    for (kept, expected) in [(0, 30), (1, 90)] {
        let (mut fake, bucket, _) = month(days(90)).await;
        for path in bucket.paths("journal").into_iter().skip(kept) {
            let objects = &mut bucket.bucket().objects;
            let (mut record, _) = Record::decode_all(&path, &objects[&path])
                .unwrap()
                .remove(0);
            record.writer.keep_ms = None;
            objects.insert(path, record.encode().unwrap());
        }
        let mut agent = agent(&fake, &bucket, None).await;
        fake.back_up(&mut agent).await;
        assert_eq!(agent.catalog().retention(), days(expected));
        assert!(has_first_write(&bucket).await);
    }
}

#[tokio::test]
async fn backup_to_full_store_resumes_once_old_objects_expire_or_retention_is_shortened() {
    for shorter in [None, days(7)] {
        let (mut fake, bucket, mut running) = month(None).await;
        assert_eq!(running.catalog().retention(), days(14));
        let (count, before) = (bucket.paths("").len(), running.catalog().recovery_point());
        bucket.bucket().objects_max = Some(count);
        match shorter {
            Some(_) => running = agent(&fake, &bucket, shorter).await,
            None => fake.now_ms += 3 * DAY_MS,
        }
        fake.write(1);
        assert!(
            running
                .pass(&fake.observe())
                .await
                .unwrap_err()
                .is_store_error()
        );
        assert_eq!(running.catalog().recovery_point(), before);
        assert_eq!(faults(&bucket.reader()).await, [""; 0]);
        fake.back_up(&mut running).await;
        assert_eq!(
            restored(&bucket.store(), RestoreTarget::Newest)
                .await
                .unwrap(),
            fake.committed
        );
    }
}
