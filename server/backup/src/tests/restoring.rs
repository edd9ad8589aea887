//! Tests the data directory that a restore writes.

use std::collections::BTreeMap;
use std::path::Path;

use zk_core::db::Database;
use zk_storage::inspect::validate_log;
use zk_wire::Epoch;
use zk_wire::txn::{CreateKind, TxnBody};

use super::fake_ensemble::{DAY_MS, FakeEnsemble, SESSION, create};
use super::faulty_store::FaultyStore;
use super::{load, origin, z};
use crate::{BackupError, RestoreTarget, Restored, StateSource, Store, restore};

/// All files below a directory.
fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(dir).unwrap().map(Result::unwrap);
    let read = |entry: std::fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        (name, std::fs::read(entry.path()).unwrap())
    };
    entries.map(read).collect()
}

async fn restore_and_load(store: &Store, target: RestoreTarget, to: &Path) -> (Restored, Database) {
    (restore(origin(store), target, to).await.unwrap(), load(to))
}

#[tokio::test]
async fn every_state_restores_by_zxid_and_by_timestamp() {
    let (mut fake, store) = (FakeEnsemble::new(0), FaultyStore::default().store());
    let mut agent = fake.agent(&store).await;
    let mut states = Vec::new();
    for counter in 1..=12 {
        fake.write(1);
        states.push((fake.committed, fake.now(), fake.db.digest()));
        if counter % 3 == 0 {
            fake.now_ms += DAY_MS / 2;
            fake.back_up(&mut agent).await;
        }
    }
    let dir = tempfile::tempdir().unwrap();
    for (zxid, time, digest) in states {
        for (how, target) in [
            ("zxid", RestoreTarget::Zxid(zxid)),
            ("time", RestoreTarget::Time(time)),
        ] {
            let (restored, db) =
                restore_and_load(&store, target, &dir.path().join(format!("{how}-{zxid}"))).await;
            assert_eq!((restored.through, db.digest()), (zxid, digest), "{how}");
            assert_eq!(db.last_applied().epoch(), Epoch(1 + 65_536));
        }
    }
    let [once, again] = ["once", "again"].map(|name| dir.path().join(name));
    restore_and_load(&store, RestoreTarget::Newest, &once).await;
    restore_and_load(&store, RestoreTarget::Newest, &again).await;
    let [once, again] = [once, again].map(|dir| files(&dir.join("version-2")));
    assert_eq!(once, again);
    assert_eq!(
        once.keys().collect::<Vec<_>>(),
        [
            "acceptedEpoch",
            "currentEpoch",
            "quorate.mark",
            "quorate.timeline",
            "snapshot.1000100000001"
        ]
    );
}

#[tokio::test]
async fn a_restore_closes_sessions_and_frees_their_locks() {
    let (mut fake, store) = (FakeEnsemble::new(0), FaultyStore::default().store());
    let mut agent = fake.agent(&store).await;
    fake.write(4);
    fake.commit(SESSION, TxnBody::CreateSession { timeout_ms: 4000 });
    fake.commit(SESSION, create("/lock", CreateKind::Ephemeral, 0));
    fake.back_up(&mut agent).await;
    let dir = tempfile::tempdir().unwrap();
    let (restored, db) =
        restore_and_load(&store, RestoreTarget::Newest, &dir.path().join("a")).await;
    assert_eq!(restored.sessions, 1);
    assert_eq!((db.session_count(), db.ephemeral_count()), (0, 0));
    assert_eq!(db.node_count() + 1, fake.db.node_count());
    // Repeat the restore from the server's data directory, and then from its snapshot file alone.
    fake.snapshot();
    fake.write(1);
    let (from, to) = (StateSource::Server(fake.path(), None), dir.path().join("b"));
    assert_eq!(
        restore(from, RestoreTarget::Newest, &to)
            .await
            .unwrap()
            .through,
        z(1, 7)
    );
    let from = StateSource::Snapshot(fake.path().join("version-2/snapshot.100000006"));
    restore(from, RestoreTarget::Newest, &dir.path().join("c"))
        .await
        .unwrap();
    assert_eq!(load(&dir.path().join("c")).digest(), db.digest());
}

#[tokio::test]
async fn restore_succeeds_over_interrupted_restore_and_rejects_version_2_subdirectory_as_target() {
    let mut fake = FakeEnsemble::new(0);
    fake.write(2);
    let (dir, from) = (tempfile::tempdir().unwrap(), || {
        StateSource::Server(fake.path(), None)
    });
    let below = dir.path().join("version-2");
    let refused = restore(from(), RestoreTarget::Newest, &below).await;
    assert!(
        matches!(refused, Err(BackupError::VersionDir(_))),
        "{refused:?}"
    );
    std::fs::create_dir_all(below.join("quorate-restore.tmp/version-2")).unwrap();
    std::fs::write(
        below.join("quorate-restore.tmp/version-2/snapshot.0"),
        "cut off",
    )
    .unwrap();
    std::fs::write(below.join("acceptedEpoch"), "7").unwrap();
    restore(from(), RestoreTarget::Newest, dir.path())
        .await
        .unwrap();
    assert_eq!(
        (load(dir.path()).digest(), files(&below).len()),
        (fake.db.digest(), 5)
    );
}

#[tokio::test]
async fn backup_folder_loads_as_server_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::with_client(
        "file:///b",
        std::sync::Arc::new(object_store::local::LocalFileSystem::new()),
        object_store::path::Path::from_absolute_path(folder.path()).unwrap(),
    );
    let mut fake = FakeEnsemble::new(0);
    fake.write(4);
    fake.elect();
    fake.write(2);
    let mut agent = fake.agent(&store).await;
    fake.back_up(&mut agent).await;
    let found = files(&folder.path().join("version-2"));
    let names: Vec<_> = found.keys().collect();
    assert_eq!(names, ["log.100000001", "log.200000001", "snapshot.0"]);
    for name in names.into_iter().filter(|name| name.starts_with("log")) {
        let log = folder.path().join("version-2").join(name);
        assert_eq!(validate_log(&log, &mut |_| {}).unwrap().torn, None);
    }
    assert_eq!(load(folder.path()).digest(), fake.db.digest());
}
