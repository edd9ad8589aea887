//! Tests snapshot round trips of unusual databases: a very deep tree, and a session id that resembles a TTL.

use zk_core::{Database, RecoveryBuilder};
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{Acl, SessionId, Xid};

use crate::cluster::{body_of, load};

fn apply(db: &mut Database, session: SessionId, body: TxnBody) {
    let zxid = db.last_applied().next().unwrap();
    let header = TxnHeader {
        session,
        xid: Xid(1),
        zxid,
        time_ms: 1,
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

fn create(path: &str, kind: CreateKind) -> TxnBody {
    TxnBody::Create(CreateTxn {
        path: path.to_owned(),
        data: None,
        acl: Some(vec![Acl::world(31)]),
        kind,
        parent_cversion: -1,
        create2: false,
    })
}

fn reloaded(db: &Database) -> Database {
    let mut builder = RecoveryBuilder::new();
    load(&mut builder, db.last_applied(), &body_of(db));
    *builder.into_database().unwrap()
}

#[test]
fn very_deep_tree_round_trips_without_stack_overflow() {
    let round_trip = || {
        let mut db = Database::new();
        for depth in 1..=5_000 {
            apply(
                &mut db,
                SessionId(1),
                create(&"/d".repeat(depth), CreateKind::Persistent),
            );
        }
        assert!(db.node_count() > 5_000);
        assert_eq!(reloaded(&db).digest(), db.digest());
    };
    let thread = std::thread::Builder::new().stack_size(128 << 10);
    thread.spawn(round_trip).unwrap().join().unwrap();
}

/// An Apache server with id 255 generates such session ids in the first hours after its machine has booted.
#[test]
fn session_id_that_resembles_a_ttl_owner_still_owns_its_ephemerals() {
    let session = SessionId(0xff00_0012_3456_0000_u64.cast_signed());
    let mut db = Database::new();
    apply(
        &mut db,
        session,
        TxnBody::CreateSession { timeout_ms: 4000 },
    );
    apply(&mut db, session, create("/lock", CreateKind::Ephemeral));
    apply(&mut db, session, create("/ttl", CreateKind::Ttl(60_000)));
    for mut db in [reloaded(&db), db] {
        assert_eq!(
            db.ephemerals().collect::<Vec<_>>(),
            [(session, "/lock".to_owned())]
        );
        let nodes = db.node_count();
        apply(&mut db, session, TxnBody::CloseSession { paths: None });
        assert_eq!(db.node_count(), nodes - 1);
    }
}
