//! Tests which servers, agents and encryption keys may continue an existing backup.

use std::time::Duration;

use zk_wire::txn::{CreateKind, TxnBody};

use super::fake_ensemble::{DAY_MS, FakeEnsemble, OPTIONS, SESSION, create, delete};
use super::faulty_store::FaultyStore;
use super::{faults, keys, new_key, origin, restored, z};
use crate::continuation::NodeSample;
use crate::server_dir::ServerDir;
use crate::{
    Archive, BackupError, BackupOptions, BackupSource, ContinuationRefusal, Continuity, Reader,
    RestoreTarget, StateSource, read_state,
};

const AFTER_RESTORE: BackupOptions = BackupOptions {
    after_restore: true,
    ..OPTIONS
};

/// An ensemble with nine nodes, its backup, and its agent.
async fn backed_up(id: Option<&str>) -> (FakeEnsemble, FaultyStore, Archive) {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    fake.ensemble_id = id.map(str::to_owned);
    fake.write(9);
    let mut agent = fake.agent(&bucket.store()).await;
    fake.back_up(&mut agent).await;
    (fake, bucket, agent)
}

/// Runs one backup pass, which must fail without writing anything, and returns its error.
async fn refusal(fake: &mut FakeEnsemble, bucket: &FaultyStore, mut agent: Archive) -> BackupError {
    let before = bucket.paths("");
    let error = agent.pass(&fake.observe()).await.unwrap_err();
    agent.close(None).await.unwrap();
    assert_eq!(bucket.paths(""), before, "{error}");
    error
}

async fn copy_of(bucket: &FaultyStore, id: Option<&str>) -> FakeEnsemble {
    let mut copy = FakeEnsemble::new(DAY_MS);
    copy.restore_from(origin(&bucket.store()), RestoreTarget::Newest)
        .await;
    copy.ensemble_id = id.map(str::to_owned);
    copy.write(1);
    copy
}

#[tokio::test]
async fn agent_refuses_to_continue_backup_of_another_ensemble() {
    let (_, bucket, _) = backed_up(None).await;
    // The other ensemble has the same zxids with other timestamps, or fewer transactions, or only transactions of a later epoch.
    for (elections, writes) in [(0, 20), (0, 4), (4, 9)] {
        let mut other = FakeEnsemble::new(77);
        (0..elections).for_each(|_| other.elect());
        other.write(writes);
        let agent = other.agent(&bucket.store()).await;
        let error = refusal(&mut other, &bucket, agent).await.to_string();
        assert!(error.contains("another ensemble"), "{error}");
    }
}

/// Returns a server with the ensemble id "ours" that has copied a neighbour in `epoch` by a snapshot.
fn misled_server(epoch: u32) -> FakeEnsemble {
    let mut misled = FakeEnsemble::new(77);
    misled.ensemble_id = Some("ours".to_owned());
    misled.committed = z(epoch, 0);
    misled.write(20);
    misled.rejoin_by_snapshot();
    misled
}

#[tokio::test]
async fn server_that_has_joined_a_neighbour_never_continues_the_backup_despite_its_ensemble_id() {
    // A neighbour that was once restored has a far higher epoch.
    for (epoch, options) in [
        (3, OPTIONS),
        (3, AFTER_RESTORE),
        (1 << 20, OPTIONS),
        (1 << 20, AFTER_RESTORE),
    ] {
        let (mut fake, bucket, agent) = backed_up(Some("ours")).await;
        agent.close(None).await.unwrap();
        let mut misled = misled_server(epoch);
        let agent = misled.agent_with(&bucket.store(), None, options).await;
        let error = refusal(&mut misled, &bucket, agent).await;
        assert!(error.to_string().contains("another lineage"), "{error}");
        let mut agent = fake.agent(&bucket.store()).await;
        fake.write(1);
        fake.back_up(&mut agent).await;
    }
}

#[tokio::test]
async fn running_agent_does_not_record_a_lineage_that_it_refuses() {
    let (mut fake, bucket, mut agent) = backed_up(Some("ours")).await;
    let (own, misled) = (fake.lineage.clone(), misled_server(3));
    (fake.db, fake.committed, fake.lineage) = (misled.db, misled.committed, misled.lineage);
    fake.rejoin_by_snapshot();
    assert!(agent.pass(&fake.observe()).await.unwrap_err().is_fatal());
    agent.close(None).await.unwrap();
    assert_eq!(fake.agent(&bucket.store()).await.catalog().lineage, own);
}

#[tokio::test]
async fn backup_continues_after_a_gap_with_its_lineage_or_with_one_of_its_znodes() {
    for keeps_lineage in [true, false] {
        let (mut fake, bucket, mut agent) = backed_up(Some("ours")).await;
        fake.go_offline();
        match keeps_lineage {
            true => (0..9).for_each(|counter| {
                fake.commit(SESSION, delete(&format!("/n{}", z(1, counter))));
            }),
            // With Apache members, an ensemble can get a second lineage.
            false => fake.lineage = Some("second".to_owned()),
        }
        fake.write(3);
        fake.rejoin_by_snapshot();
        fake.back_up(&mut agent).await;
        let catalog = fake.agent(&bucket.store()).await.catalog().clone();
        assert_eq!(
            (catalog.gaps().count(), &catalog.lineage),
            (1, &fake.lineage)
        );
    }
}

/// Puts a log of an unrelated ensemble that starts at `first` into the bucket, and returns its path.
fn copy_foreign_log(bucket: &FaultyStore, first: u32, has_digests: bool) -> String {
    let mut other = FakeEnsemble::new(77);
    other.has_digests = has_digests;
    other.write(first - 1);
    other.roll();
    other.write(3);
    let path = format!("version-2/log.{:x}", z(1, first).as_u64());
    let content = std::fs::read(other.path().join(&path)).unwrap();
    bucket.bucket().objects.insert(path.clone(), content.into());
    path
}

#[tokio::test]
async fn new_backup_is_rejected_if_folder_already_contains_unrelated_log_file() {
    let (fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    copy_foreign_log(&bucket, 1, true);
    let refused = Archive::open(bucket.store(), None, fake.server(), OPTIONS).await;
    assert!(
        matches!(refused, Err(BackupError::FolderInUse { .. })),
        "{refused:?}"
    );
}

#[tokio::test]
async fn unrelated_log_file_past_end_of_backup_is_reported_by_agent_verification_and_restore() {
    for (first, has_digests) in [(11, true), (11, false), (50, true)] {
        let (mut fake, bucket, mut agent) = backed_up(None).await;
        let (store, path) = (
            bucket.store(),
            copy_foreign_log(&bucket, first, has_digests),
        );
        fake.write(1);
        fake.back_up(&mut agent).await;
        for error in [
            agent.check_strays().unwrap_err().to_string(),
            faults(&bucket.reader()).await.concat(),
            restored(&store, RestoreTarget::Newest)
                .await
                .unwrap_err()
                .to_string(),
        ] {
            assert!(error.contains(&path), "{error}");
        }
        assert_eq!(
            restored(&store, RestoreTarget::Zxid(z(1, 10)))
                .await
                .unwrap(),
            z(1, 10)
        );
        bucket.bucket().objects.remove(&path);
        fake.back_up(&mut agent).await;
        agent.check_strays().unwrap();
    }
}

#[tokio::test]
async fn unrelated_log_file_within_backup_range_is_reported_and_never_deleted_by_retention() {
    let (mut fake, bucket, mut agent) = backed_up(None).await;
    let path = copy_foreign_log(&bucket, 4, true);
    for _ in 0..9 {
        fake.write(1);
        fake.now_ms += 1000 * DAY_MS;
        fake.back_up(&mut agent).await;
    }
    assert!(
        agent
            .check_strays()
            .unwrap_err()
            .to_string()
            .contains(&path)
    );
    assert!(faults(&bucket.reader()).await.concat().contains(&path));
}

#[tokio::test]
async fn backup_continues_after_gap_in_transaction_log_and_restore_inside_gap_fails() {
    let (mut fake, bucket, mut agent) = backed_up(None).await;
    for counter in 0..8 {
        fake.commit(SESSION, delete(&format!("/n{}", z(1, counter))));
    }
    fake.write(3);
    fake.snapshot();
    fake.write(1);
    fake.back_up(&mut agent).await;
    fake.go_offline();
    fake.write(8);
    fake.rejoin_by_snapshot();
    fake.write(6);
    fake.back_up(&mut agent).await;
    let gaps = agent
        .catalog()
        .gaps()
        .map(|gap| (gap.after, gap.snapshot.piece.first_zxid));
    assert_eq!(gaps.collect::<Vec<_>>(), [(z(1, 21), z(1, 29))]);
    let store = bucket.store();
    let period = agent.catalog().gaps().next().unwrap().period;
    let instant = jiff::SignedDuration::from_nanos(1);
    for (time, is_restorable) in [
        (period.start, true),
        (period.start + instant, false),
        (period.end - instant, false),
        (period.end, true),
    ] {
        let outcome = restored(&store, RestoreTarget::Time(time)).await;
        assert_eq!(outcome.is_ok(), is_restorable, "{time}: {outcome:?}");
    }
    for counter in [9, 21, 29, 35] {
        let zxid = z(1, counter);
        assert_eq!(
            restored(&store, RestoreTarget::Zxid(zxid)).await.unwrap(),
            zxid
        );
    }
    let error = restored(&store, RestoreTarget::Zxid(z(1, 25)))
        .await
        .unwrap_err();
    assert!(
        matches!(error, BackupError::Gap { after, until } if (after, until) == (z(1, 21), z(1, 29)))
    );
    assert_eq!(faults(&bucket.reader()).await, [""; 0]);
}

#[tokio::test]
async fn apaches_uncommitted_tail_is_not_uploaded_even_if_it_leaves_the_digest_unchanged() {
    let (mut fake, bucket, mut agent) = backed_up(None).await;
    fake.is_apache = true;
    fake.depose(vec![TxnBody::CreateSession { timeout_ms: 4000 }]);
    fake.rejoin_by_snapshot();
    fake.write(1);
    // Purge the leader's snapshot, which shows that the server skipped transactions. Keep the log file with the uncommitted
    // proposal.
    fake.snapshot();
    fake.purge(1);
    fake.back_up(&mut agent).await;
    assert!(
        restored(&bucket.store(), RestoreTarget::Zxid(z(1, 10)))
            .await
            .is_err()
    );
    assert_eq!(
        restored(&bucket.store(), RestoreTarget::Newest)
            .await
            .unwrap(),
        z(2, 1)
    );
}

#[tokio::test]
async fn backup_fails_if_transaction_log_file_of_server_is_missing() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    fake.write(5);
    std::fs::remove_file(fake.path().join("version-2/log.100000001")).unwrap();
    // The second round runs right after an election, when the server's zxid is the start of an epoch and not a transaction.
    for _ in 0..2 {
        let agent = fake.agent(&bucket.store()).await;
        let error = refusal(&mut fake, &bucket, agent).await;
        assert!(matches!(error, BackupError::LogBehind { .. }), "{error}");
        fake.elect();
    }
}

#[tokio::test]
async fn backup_of_idle_ensemble_advances_recovery_point_and_uploads_only_one_new_snapshot() {
    let (mut fake, bucket, mut agent) = backed_up(None).await;
    fake.elect();
    for _ in 0..3 {
        fake.now_ms += DAY_MS;
        fake.back_up(&mut agent).await;
    }
    let files = ["log.100000001", "snapshot.0", "snapshot.100000009"];
    assert_eq!(
        bucket.paths("version-2"),
        files.map(|name| format!("version-2/{name}"))
    );
    let restarted = fake.agent(&bucket.store()).await;
    assert_eq!(
        restarted.catalog().recovery_point(),
        Some((fake.now(), z(1, 9)))
    );
}

#[tokio::test]
async fn ensemble_restored_from_backup_continues_that_backup_only_with_explicit_option() {
    for (own, other) in [(None, None), (Some("first"), Some("second"))] {
        let (mut first, bucket, agent) = backed_up(own).await;
        agent.close(None).await.unwrap();
        let (store, mut copy) = (bucket.store(), copy_of(&bucket, other).await);
        let agent = copy.agent(&store).await;
        assert!(refusal(&mut copy, &bucket, agent).await.is_fatal());
        let mut agent = copy.agent_with(&store, None, AFTER_RESTORE).await;
        copy.back_up(&mut agent).await;
        let snapshot = agent.catalog().newest_snapshot().unwrap();
        assert_eq!(snapshot.start, Continuity::Fork);
        assert!(snapshot.history.parent.is_some());
        assert_eq!(
            restored(&store, RestoreTarget::Newest).await.unwrap(),
            copy.committed
        );
        assert_eq!(
            restored(&store, RestoreTarget::Zxid(z(1, 5)))
                .await
                .unwrap(),
            z(1, 5)
        );
        first.write(1);
        let agent = first.agent_with(&store, None, AFTER_RESTORE).await;
        let error = refusal(&mut first, &bucket, agent).await.to_string();
        assert!(error.contains("another ensemble"), "{error}");
    }
}

/// Keeps the agent `first` running backup passes until the competing pass `second` fails, and returns that error.
async fn run_competing_pass(
    fake: &mut FakeEnsemble,
    first: &mut Archive,
    second: impl Future<Output = Result<(), BackupError>>,
) -> BackupError {
    let mut second = std::pin::pin!(second);
    loop {
        tokio::select! {
            outcome = &mut second => return outcome.unwrap_err(),
            () = tokio::time::sleep(Duration::from_millis(10)) => fake.back_up(first).await,
        }
    }
}

/// Returns an agent that uploads every 30 s. A competing agent waits for more than a minute before it takes over the backup, and
/// gives up if the returned agent writes a journal record meanwhile.
async fn slow_agent(fake: &mut FakeEnsemble, bucket: &FaultyStore) -> Archive {
    let options = BackupOptions {
        log_every: Duration::from_secs(30),
        ..OPTIONS
    };
    let mut agent = fake.agent_with(&bucket.store(), None, options).await;
    fake.back_up(&mut agent).await;
    agent
}

#[tokio::test]
async fn restored_ensemble_that_saw_original_agent_running_cannot_continue_backup_after_it_stops() {
    let (mut first, bucket, _) = backed_up(Some("production")).await;
    let mut agent = slow_agent(&mut first, &bucket).await;
    let mut copy = copy_of(&bucket, Some("staging")).await;
    let mut second = copy.agent_with(&bucket.store(), None, AFTER_RESTORE).await;
    let error = run_competing_pass(&mut first, &mut agent, second.pass(&copy.observe())).await;
    assert!(matches!(error, BackupError::OtherAgent { .. }), "{error}");
    agent.close(None).await.unwrap();
    let second = copy.agent_with(&bucket.store(), None, AFTER_RESTORE).await;
    let error = refusal(&mut copy, &bucket, second).await;
    assert!(
        matches!(
            error,
            BackupError::OtherEnsemble {
                reason: ContinuationRefusal::Copy(_),
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn second_backup_agent_fails_while_first_is_running_and_takes_over_after_it_stops() {
    let (mut fake, bucket, _) = backed_up(None).await;
    let mut first = slow_agent(&mut fake, &bucket).await;
    let elsewhere = BackupSource {
        host: "zk-2".into(),
        ..fake.server()
    };
    let mut second = Archive::open(bucket.store(), None, elsewhere, OPTIONS)
        .await
        .unwrap();
    let seen = fake.observe();
    let error = run_competing_pass(&mut fake, &mut first, second.pass(&seen))
        .await
        .to_string();
    assert!(
        error.contains("in use by another agent") && error.contains("zk-1"),
        "{error}"
    );
    // If the previous agent uploads often, a successor has to wait only briefly before it takes over.
    let mut first = fake.agent(&bucket.store()).await;
    fake.back_up(&mut first).await;
    fake.back_up(&mut second).await;
    let refused = first.pass(&fake.observe()).await;
    assert!(
        matches!(refused, Err(BackupError::Conflict { .. })),
        "{refused:?}"
    );
}

#[tokio::test]
async fn changed_encryption_key_is_rejected_unless_previous_key_is_also_listed() {
    let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
    let (store, old, new) = (bucket.store(), &*new_key(), &*new_key());
    let public = keys(&[old]).unwrap().recipients().remove(0);
    for (lines, is_accepted) in [
        (vec![old], true),
        (vec![], false),
        (vec![new], false),
        // The old public key is enough to continue the backup under a new key, because the old secret key may have been lost.
        (vec![&*public, new], true),
        (vec![new], true),
        (vec![old], false),
    ] {
        fake.commit(
            SESSION,
            create(&format!("/{}", fake.now_ms), CreateKind::Persistent, 0),
        );
        let mut agent = fake.agent_with(&store, keys(&lines), OPTIONS).await;
        if !is_accepted {
            let error = refusal(&mut fake, &bucket, agent).await;
            assert!(matches!(error, BackupError::OtherKey { .. }), "{error}");
            continue;
        }
        fake.back_up(&mut agent).await;
        let reader = Reader::new(store.clone(), keys(&lines[lines.len() - 1..]));
        let state = read_state(StateSource::Backup(reader), RestoreTarget::Newest)
            .await
            .unwrap();
        assert_eq!(state.last_applied(), fake.committed);
    }
    assert!(
        bucket
            .paths("version-2")
            .iter()
            .all(|path| path.ends_with(".age"))
    );
    assert_eq!(
        faults(&Reader::new(store, keys(&[old, new]))).await,
        [""; 0]
    );
}

#[tokio::test]
async fn first_backup_starts_at_the_servers_snapshot_and_keeps_its_clone_only_for_a_short_log() {
    for (writes, is_kept) in [(2, true), (30, false)] {
        let (mut fake, bucket) = (FakeEnsemble::new(0), FaultyStore::default());
        let first = fake.commit(SESSION, create("/large", CreateKind::Persistent, 500_000));
        let digest = fake.db.digest();
        fake.snapshot();
        fake.write(writes);
        let (dir, last) = (ServerDir::new(&fake.path(), None), fake.committed);
        let replay = move || dir.state_until(last, NodeSample::default(), true);
        let state = tokio::task::spawn_blocking(replay).await.unwrap().unwrap();
        let kept = state.first_state.map(|state| state.digest());
        assert_eq!(kept, is_kept.then_some(digest));

        let mut agent = fake.agent(&bucket.store()).await;
        fake.back_up(&mut agent).await;
        let oldest = read_state(origin(&bucket.store()), RestoreTarget::Zxid(first)).await;
        assert_eq!(oldest.unwrap().digest(), digest);
        assert_eq!(faults(&bucket.reader()).await, [""; 0]);
    }
}
