//! Tests that the running totals of memory use and snapshot size stay correct under random writes.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{SessionId, Xid, Zxid};

use super::*;

fn apply(db: &mut Database, body: TxnBody) {
    let header = TxnHeader {
        session: SessionId(1),
        xid: Xid(0),
        zxid: Zxid::from_u64(1),
        time_ms: 0,
    };
    db.apply(
        &Txn {
            header,
            body,
            digest: None,
        },
        &mut Vec::new(),
    );
}

fn delete(path: String) -> TxnBody {
    TxnBody::Delete {
        path,
        container: false,
    }
}

/// Returns a write to one of `paths`, or the creation of a child, which is added to `paths`.
fn random_write(random: &mut ChaCha8Rng, paths: &mut Vec<String>) -> TxnBody {
    let mut below = |end: usize| random.next_u32() as usize % end;
    let path = paths[below(paths.len())].clone();
    let len_max = [10, 1000, 5000][below(3)];
    let data = Some(vec![0; below(len_max)].into());
    let acl = Some(vec![Acl::world(1); 1 + below(50)]);
    match below(8) {
        0 if path != paths[0] => delete(path),
        1 => TxnBody::SetAcl {
            path,
            acl,
            version: 1,
        },
        2 => TxnBody::SetData {
            path,
            data,
            version: 1,
            reconfig: false,
        },
        _ => {
            let path = format!("{path}/{}{}", "x".repeat(below(300)), paths.len());
            paths.push(path.clone());
            let kind = [
                CreateKind::Persistent,
                CreateKind::Ephemeral,
                CreateKind::Container,
            ][below(3)];
            TxnBody::Create(CreateTxn {
                path,
                data,
                acl,
                kind,
                parent_cversion: -1,
                create2: false,
            })
        }
    }
}

fn assert_accounted(db: &Database) {
    assert!(db.tree.is_accounted());
    let written: u64 = db.snapshot().map(|chunk| chunk.len() as u64).sum();
    assert!((written..written + 100).contains(&db.snapshot_len()));
    let values: u64 = db.descendants("/").map(|(_, node)| node.data_len()).sum();
    assert!((values..3 * written + 10_000).contains(&db.memory_bytes()));
}

#[test]
fn memory_accounting_matches_a_recount_and_shrinks_after_deletes() {
    for seed in 0..10 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let (mut db, mut paths) = (Database::new(), vec!["/zookeeper".to_owned()]);
        for _ in 0..10 {
            let clone = db.clone();
            for _ in 0..300 {
                apply(&mut db, random_write(&mut random, &mut paths));
            }
            let before: Vec<_> = db.snapshot().collect();
            assert!(db.defragment() + db.defragment() > 0);
            assert!(db.snapshot().eq(before));
            assert_accounted(&db);
            assert_accounted(&clone);
        }
        assert!(db.memory_bytes() > 300_000, "seed {seed}");
        apply(&mut db, TxnBody::CloseSession { paths: None });
        for path in paths.into_iter().rev() {
            apply(&mut db, delete(path));
        }
        assert_accounted(&db);
        assert!(db.memory_bytes() < 20_000, "seed {seed}");
    }
}
