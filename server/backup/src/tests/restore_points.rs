//! Tests finding a restore point by timestamp, and by searching the changes to a subtree.

use zk_wire::SessionId;
use zk_wire::txn::{CreateKind, TxnBody};

use super::fake_ensemble::{FakeEnsemble, HOUR_MS, SESSION, create, delete};
use super::faulty_store::FaultyStore;
use super::{restored, z};
use crate::format::timestamp;
use crate::{BackupError, Catalog, DeletionDoubt, Operation, RestoreTarget, changes};

const OTHER: SessionId = SessionId(0x0800);

fn persistent(path: &str) -> TxnBody {
    create(path, CreateKind::Persistent, 0)
}

#[tokio::test]
async fn restore_by_time_fails_outside_backup_range_or_where_leader_clock_went_backwards() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let (store, mut times) = (bucket.store(), Vec::new());
    let mut agent = fake.agent(&store).await;
    // The leader's clock goes back by half an hour in the third hour. Its hourly transactions still have increasing timestamps.
    for skew_ms in [0, 0, -HOUR_MS / 2, 0, 0] {
        fake.leader_skew_ms = skew_ms;
        fake.write(1);
        times.push(fake.now_ms);
        for _ in 0..6 {
            fake.back_up(&mut agent).await;
            fake.now_ms += HOUR_MS / 6;
        }
    }
    let at = async |ms| restored(&store, RestoreTarget::Time(timestamp(ms))).await;
    assert_eq!(at(times[1] - 1).await.unwrap(), z(1, 1));
    assert_eq!(at(times[1]).await.unwrap(), z(1, 2));
    let error = at(times[2] - HOUR_MS / 4).await.unwrap_err();
    assert!(
        matches!(error, BackupError::AmbiguousTime { first, last, .. } if (first, last) == (z(1, 2), z(1, 3)))
    );
    assert_eq!(at(times[2] + HOUR_MS / 4).await.unwrap(), z(1, 3));
    assert_eq!(at(times[4] + HOUR_MS / 2).await.unwrap(), z(1, 5));
    assert!(matches!(
        at(times[0] - 1).await,
        Err(BackupError::TooEarly { .. })
    ));
    assert!(matches!(
        at(fake.now_ms).await,
        Err(BackupError::TooLate { .. })
    ));
}

#[tokio::test]
async fn restore_before_delete_selects_last_zxid_at_which_subtree_was_complete() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let store = bucket.store();
    let mut agent = fake.agent(&store).await;
    for path in ["/app", "/app/old", "/app/a", "/app/b", "/app/c", "/apple"] {
        fake.commit(SESSION, persistent(path));
    }
    let before = fake.commit(SESSION, delete("/app/old"));
    fake.now_ms += HOUR_MS;
    // One recursive delete, across an election and several logs, with other writes in between.
    fake.elect();
    for (session, body) in [
        (SESSION, delete("/app/a")),
        (OTHER, delete("/app/b")),
        (SESSION, persistent("/beside")),
        (
            OTHER,
            TxnBody::Multi(vec![delete("/app/c"), TxnBody::Error { code: -101 }]),
        ),
        (
            SESSION,
            TxnBody::Multi(vec![delete("/app/c"), delete("/app")]),
        ),
        (OTHER, persistent("/app")),
    ] {
        fake.commit(session, body);
        fake.back_up(&mut agent).await;
    }
    let before_delete =
        async |path: &str| restored(&store, RestoreTarget::BeforeDelete(path.into())).await;
    assert_eq!(before_delete("/app").await.unwrap(), before);
    assert_eq!(before_delete("/app/old/").await.unwrap(), z(1, 6));
    assert!(matches!(
        before_delete("/apple").await,
        Err(BackupError::NotDeleted { .. })
    ));

    let catalog = Catalog::read(&store).await.unwrap();
    let found = changes(&bucket.reader(), &catalog, "/app", None, 5)
        .await
        .unwrap();
    let found: Vec<_> = found
        .iter()
        .map(|c| (c.before, c.session, c.operation, &*c.path))
        .collect();
    let expected = [
        (before, SESSION, Operation::Delete, "/app/a"),
        (z(2, 1), OTHER, Operation::Delete, "/app/b"),
        (z(2, 4), SESSION, Operation::Delete, "/app/c"),
        (z(2, 4), SESSION, Operation::Delete, "/app"),
        (z(2, 5), OTHER, Operation::Create, "/app"),
    ];
    assert_eq!(found, expected);
}

#[tokio::test]
async fn restore_before_delete_finds_subtree_created_and_deleted_just_after_backup_began() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    fake.write(2);
    fake.snapshot();
    fake.write(1);
    fake.snapshot();
    fake.write(1);
    fake.purge(1);
    let store = bucket.store();
    let mut agent = fake.agent(&store).await;
    fake.back_up(&mut agent).await;
    assert!(
        restored(&store, RestoreTarget::Zxid(z(1, 1)))
            .await
            .is_err()
    );
    fake.commit(OTHER, persistent("/app"));
    let before = fake.commit(OTHER, persistent("/app/a"));
    fake.commit(SESSION, delete("/app/a"));
    fake.commit(SESSION, delete("/app"));
    fake.back_up(&mut agent).await;
    let found = restored(&store, RestoreTarget::BeforeDelete("/app".into())).await;
    assert_eq!(found.unwrap(), before);
}

#[tokio::test]
async fn restore_before_delete_fails_if_deletion_may_have_begun_in_backup_gap() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let mut agent = fake.agent(&bucket.store()).await;
    for path in ["/app", "/app/a"] {
        fake.commit(SESSION, persistent(path));
    }
    fake.back_up(&mut agent).await;
    fake.go_offline();
    fake.commit(SESSION, delete("/app/a"));
    fake.rejoin_by_snapshot();
    fake.commit(SESSION, delete("/app"));
    fake.back_up(&mut agent).await;
    let refused = restored(&bucket.store(), RestoreTarget::BeforeDelete("/app".into())).await;
    assert!(
        matches!(
            refused,
            Err(BackupError::AmbiguousDeletion {
                doubt: DeletionDoubt::StartsInGap,
                ..
            })
        ),
        "{refused:?}"
    );
}
