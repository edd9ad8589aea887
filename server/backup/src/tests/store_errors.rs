//! Whatever happens, the backup is right or says what is wrong.

use zk_wire::{Epoch, Zxid};

use super::failing::Failing;
use super::fake::{Fake, until};
use super::in_memory;
use crate::catalog::Catalog;
use crate::manifest::{FILES, Proof};
use crate::{BackupError, Origin, Store, Target, prove, restore};

fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Reads everything back; the last transaction.
async fn all_is_well(store: &Store) -> Result<Zxid, BackupError> {
    let mut last = Zxid::ZERO;
    for chain in Catalog::read(store).await?.chains {
        let Proof { zxid, .. } = prove(store.clone(), None, chain).await?;
        last = zxid;
    }
    Ok(last)
}

#[tokio::test]
async fn whoever_is_killed_between_two_uploads_leaves_a_backup_that_goes_on() {
    for writes in 0..12 {
        let failing = Failing::after(writes);
        let store = failing.store();
        let mut server = Fake::new(0);
        let mut failed = false;
        for counter in 1..=3 {
            server.write(1, counter * 10 - 9..=counter * 10);
            // A new process each time.
            if let Ok(mut agent) = server.agent(&store).await {
                failed |= agent.pass(&until(server.last())).await.is_err();
            } else {
                failed = true;
            }
            server.snapshot();
        }
        assert_eq!(failed, writes < 12, "{writes} writes");
        failing.mend();
        let mut agent = server.agent(&store).await.unwrap();
        server.write(1, 31..=33);
        assert!(agent.pass(&until(server.last())).await.unwrap());
        assert_eq!(
            all_is_well(&store).await.unwrap(),
            z(1, 33),
            "{writes} writes"
        );
    }
}

#[tokio::test]
async fn what_a_later_leader_cuts_was_never_uploaded() {
    let store = in_memory();
    let mut server = Fake::new(0);
    let mut agent = server.agent(&store).await.unwrap();
    server.write(1, 1..=9);
    assert!(agent.pass(&until(z(1, 5))).await.unwrap());
    server.cut(z(1, 6));
    server.write(2, 1..=4);
    assert!(agent.pass(&until(z(2, 4))).await.unwrap());
    assert_eq!(all_is_well(&store).await.unwrap(), z(2, 4));
}

#[tokio::test]
async fn transactions_that_were_removed_too_early_leave_a_gap_that_is_reported() {
    let store = in_memory();
    let mut server = Fake::new(0);
    let mut agent = server.agent(&store).await.unwrap();
    server.write(1, 1..=9);
    agent.pass(&until(server.last())).await.unwrap();
    server.write(1, 10..=19);
    server.snapshot();
    server.write(1, 20..=29);
    server.snapshot();
    server.write(1, 30..=35);
    assert!(agent.pass(&until(server.last())).await.unwrap());
    assert_eq!(all_is_well(&store).await.unwrap(), z(1, 35));
    let to = tempfile::tempdir().unwrap();
    let at = async |zxid| {
        let to = to.path().join(format!("{zxid}"));
        restore(Origin::Backup(store.clone(), None), Target::Zxid(zxid), &to).await
    };
    assert_eq!(at(z(1, 9)).await.unwrap().through, z(1, 9));
    assert_eq!(at(z(1, 29)).await.unwrap().through, z(1, 29));
    let refused = at(z(1, 15)).await.unwrap_err().to_string();
    assert!(
        refused.contains("0x100000009") && refused.contains("0x10000001d"),
        "{refused}"
    );
    // A leader sent its state in place of the log.
    server.replace(z(3, 7));
    assert!(agent.pass(&until(z(3, 7))).await.unwrap());
    assert_eq!(at(z(3, 7)).await.unwrap().through, z(3, 7));
    assert!(matches!(at(z(2, 1)).await, Err(BackupError::Gap { .. })));
}

#[tokio::test]
async fn each_damaged_or_missing_file_is_named() {
    let store = in_memory();
    let mut server = Fake::new(0);
    let mut agent = server.agent(&store).await.unwrap();
    server.write(1, 1..=9);
    agent.pass(&until(server.last())).await.unwrap();
    server.write(1, 10..=20);
    agent.pass(&until(server.last())).await.unwrap();
    let files = store.list(FILES).await.unwrap();
    assert_eq!(files.len(), 3, "{files:?}");
    for (file, _) in files {
        let name = format!("{FILES}/{file}");
        let (whole, _) = store.read(&name).await.unwrap().unwrap();
        let mut damaged = whole.to_vec();
        let middle = damaged.len() / 2;
        damaged[middle] ^= 4;
        for content in [damaged, whole[..middle].to_vec()] {
            store.write(&name, content.into()).await.unwrap();
            let said = all_is_well(&store).await.unwrap_err().to_string();
            assert!(said.contains(&file) && said.contains("damaged"), "{said}");
        }
        store.delete(vec![name.clone()]).await.unwrap();
        let said = all_is_well(&store).await.unwrap_err().to_string();
        assert!(said.contains(&file) && said.contains("missing"), "{said}");
        store.write(&name, whole).await.unwrap();
    }
    all_is_well(&store).await.unwrap();
}

#[tokio::test]
async fn the_backup_of_another_ensemble_is_left_alone() {
    let store = in_memory();
    let mut server = Fake::new(0);
    server.write(1, 1..=9);
    let mut agent = server.agent(&store).await.unwrap();
    agent.pass(&until(server.last())).await.unwrap();
    agent.close().await.unwrap();
    let before = store.list(FILES).await.unwrap();
    // The same transactions at other times, fewer of them, and later ones only.
    for (first, last, counters) in [
        (1, z(1, 20), 1..=20),
        (1, z(1, 4), 1..=4),
        (5, z(5, 9), 1..=9),
    ] {
        let mut other = Fake::new(77);
        other.write(first, counters);
        if first > 1 {
            other.snapshot();
        }
        let mut agent = other.agent(&store).await.unwrap();
        let refused = agent.pass(&until(last)).await.unwrap_err();
        assert!(
            refused.to_string().contains("another ensemble"),
            "{refused}"
        );
        agent.close().await.unwrap();
    }
    assert_eq!(store.list(FILES).await.unwrap(), before);
}

#[tokio::test]
async fn an_ensemble_that_nobody_writes_to_stays_up_to_date() {
    let store = in_memory();
    let mut server = Fake::new(0);
    server.write(1, 1..=3);
    let mut agent = server.agent(&store).await.unwrap();
    agent.pass(&until(server.last())).await.unwrap();
    let before = store.list(FILES).await.unwrap();
    // Its leader changed.
    let pass = until(z(2, 0));
    assert!(agent.pass(&pass).await.unwrap());
    assert_eq!(store.list(FILES).await.unwrap(), before);
    let found = Catalog::read(&store).await.unwrap();
    assert_eq!(found.complete_until, Some(pass.asked_at));
}

#[tokio::test]
async fn only_an_ensemble_that_was_restored_from_a_backup_continues_it() {
    let store = in_memory();
    let pass = |server: &Fake, id: &str| crate::Pass {
        ensemble_id: Some(id.to_owned()),
        ..until(server.last())
    };
    let mut first = Fake::new(0);
    first.write(1, 1..=9);
    let mut agent = first.agent(&store).await.unwrap();
    agent.pass(&pass(&first, "first")).await.unwrap();
    agent.close().await.unwrap();
    // Servers with the same start time have the same nodes.
    for (began, after_restore, continues) in [(0, false, false), (77, true, false), (0, true, true)]
    {
        let mut second = Fake::new(began);
        second.write(1, 1..=5);
        second.write(9, 1..=3);
        second.snapshot();
        let mut agent = second.agent_with(&store, after_restore).await.unwrap();
        let outcome = agent.pass(&pass(&second, "second")).await;
        assert_eq!(outcome.is_ok(), continues, "{outcome:?}");
        assert_eq!(agent.archived(), if continues { z(9, 3) } else { z(1, 9) });
        agent.close().await.unwrap();
    }
    let mut agent = first.agent_with(&store, true).await.unwrap();
    let refused = agent.pass(&pass(&first, "first")).await.unwrap_err();
    assert!(
        refused.to_string().contains("another ensemble"),
        "{refused}"
    );
}
