//! Tests `--before-delete` with the ways in which subtrees get deleted.

use zk_wire::txn::{CreateKind, TxnBody};
use zk_wire::{Acl, SessionId, Zxid};

use super::fake_ensemble::{FakeEnsemble, HOUR_MS, SESSION, create, delete};
use super::faulty_store::FaultyStore;
use super::restored;
use crate::{BackupError, DeletionDoubt, RestoreTarget};

/// Executes `steps` on `/app` with the children a, b and c. Returns the zxid at the step `here`, and the restored zxid.
///
/// Other steps are `gap`, `wait MINUTES`, and `SESSION OPERATION PATH`. Session 0 is the server.
async fn play(steps: &str) -> (Zxid, Result<Zxid, DeletionDoubt>) {
    let (mut fake, store) = (FakeEnsemble::new(0), FaultyStore::default().store());
    let (mut agent, mut here) = (fake.agent(&store).await, Zxid::ZERO);
    for path in ["/other", "/app", "/app/a", "/app/b", "/app/c"] {
        fake.commit(SESSION, create(path, CreateKind::Persistent, 0));
    }
    fake.now_ms += 2 * HOUR_MS;
    for step in steps.split(", ") {
        fake.back_up(&mut agent).await;
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["here"] => here = fake.committed,
            ["wait", minutes] => fake.now_ms += 60_000 * minutes.parse::<i64>().unwrap(),
            ["gap"] => {
                fake.go_offline();
                fake.write(1);
                fake.rejoin_by_snapshot();
            }
            [session, operation, path] => {
                let body = match operation {
                    "create" => create(path, CreateKind::Persistent, 0),
                    "lock" => create(path, CreateKind::Ephemeral, 0),
                    "delete" => delete(path),
                    "rename" => TxnBody::Multi(vec![
                        create("/app/new", CreateKind::Persistent, 0),
                        delete(path),
                    ]),
                    "acl" => TxnBody::SetAcl {
                        path: path.into(),
                        acl: Some(vec![Acl::world(31)]),
                        version: 1,
                    },
                    "set" => TxnBody::SetData {
                        path: path.into(),
                        data: None,
                        version: 1,
                        reconfig: false,
                    },
                    _ => panic!("{step}"),
                };
                fake.commit(SessionId(session.parse().unwrap()), body);
            }
            _ => panic!("{step}"),
        }
    }
    fake.back_up(&mut agent).await;
    match restored(&store, RestoreTarget::BeforeDelete("/app".into())).await {
        Err(BackupError::AmbiguousDeletion { doubt, .. }) => (here, Err(doubt)),
        other => (here, Ok(other.unwrap())),
    }
}

const REST: &str = "1 delete /app/b, 1 delete /app/c, 1 delete /app";

#[tokio::test]
async fn first_delete_of_subtree_is_found_despite_several_sessions_and_unrelated_writes() {
    for steps in [
        "here, 4 delete /app/a, 3 delete /app/b, 2 delete /app/c, 1 delete /app",
        "here, 1 delete /app/a, 1 delete /app/b, wait 90, 0 delete /app/c, wait 2, 0 delete /app",
        "1 delete /app/a, 1 delete /app/b, 1 delete /app/c, 1 set /app, here, wait 90, 0 delete /app",
        &format!("here, 1 delete /app/a, 2 set /app/c, {REST}"),
        &format!("here, 1 delete /app/a, 1 lock /app/l, 1 delete /app/l, {REST}"),
        &format!("2 delete /app/a, 2 set /app/c, here, {REST}"),
        &format!(
            "2 lock /app/k, 2 delete /app/k, 3 lock /app/l, 3 delete /app/l, here, 1 delete /app/a, {REST}"
        ),
        &format!("1 lock /app/l, 1 delete /app/l, 2 set /app/c, here, 1 delete /app/a, {REST}"),
        &format!(
            "1 lock /app/l, 1 delete /app/l, 2 create /app/d, here, 1 delete /app/d, 1 delete /app/a, {REST}"
        ),
        &format!("gap, wait 5, here, 1 delete /app/a, {REST}, 2 create /app, wait 30"),
    ] {
        let (here, found) = play(steps).await;
        assert_eq!(found, Ok(here), "{steps}");
    }
}

#[tokio::test]
async fn earlier_partial_deletion_is_reported_as_ambiguous() {
    for start in [
        "2 delete /app/a, wait 20",
        "1 delete /app/a, wait 20",
        "2 delete /app/a, 3 set /app/c",
        "2 delete /app/a, 2 acl /app/c",
        "1 delete /app/a, 1 set /app/c, wait 5",
        "1 delete /app/a, 2 create /app/d, 1 delete /app/d",
        "1 rename /app/a, 1 delete /app/new",
        "1 delete /app/a, 1 create /app/dropped, 1 delete /app/dropped",
    ] {
        let (here, found) = play(&format!("here, {start}, {REST}")).await;
        assert!(
            matches!(found, Err(DeletionDoubt::EarlierDeletes { nodes: 1, before, .. }) if before == here),
            "{start}: {found:?}"
        );
    }
}

#[tokio::test]
async fn deletion_lookup_fails_if_backup_has_later_gap_or_path_is_in_use_again() {
    let old = format!("1 delete /app/a, {REST}, 2 create /app");
    for end in ["gap", "gap, 2 set /other"] {
        let (here, found) = play(&format!("{old}, here, {end}")).await;
        assert_eq!(found, Err(DeletionDoubt::LaterGap(here)));
    }
    let (_, found) = play(&format!("{old}, 2 create /app/a, wait 90, 1 delete /app/a")).await;
    assert!(
        matches!(found, Err(DeletionDoubt::InUseAgain(_))),
        "{found:?}"
    );
}

#[tokio::test]
async fn deletion_lookup_reports_earlier_larger_deletion_if_root_was_recreated_and_deleted_again() {
    let (here, found) = play(&format!(
        "here, 1 delete /app/a, {REST}, 2 create /app, 3 delete /app"
    ))
    .await;
    assert!(
        matches!(found, Err(DeletionDoubt::EarlierDeletes { nodes: 4, before, .. }) if before == here),
        "{found:?}"
    );
}
