//! Fuzz target for the import of ClickHouse Keeper's snapshots.

use bytes::BytesMut;
use quorate_backup::keeper::convert;
use quorate_backup::keeper::testing::{Node, Snapshot, frame};
use zk_core::{Database, RecoveryBuilder};
use zk_wire::Acl;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{BodyParser, Progress};

use crate::Target;

/// Fuzzes the import of a Keeper snapshot twice: with the input as the whole file, and wrapped in a valid zstd frame.
pub(crate) const KEEPER_SNAPSHOT: Target = Target {
    name: "keeper-snapshot",
    run: |data| {
        import(data);
        import(&frame(data));
    },
    seeds,
};

fn import(file: &[u8]) {
    if let Ok(converted) = convert(file) {
        assert_loadable(&converted.database);
    }
}

/// Checks that a server can load the snapshot of an imported tree, and gets the same digest.
fn assert_loadable(database: &Database) {
    let chunks: Vec<_> = database.snapshot().collect();
    let mut body = BytesMut::from(chunks.concat().as_slice());
    let (mut parser, mut builder) = (BodyParser::new(64 << 20), RecoveryBuilder::new());
    let zxid = database.last_applied();
    builder.begin(zxid);
    while let Progress::Item(item) = parser.next(&mut body).expect("a valid snapshot") {
        builder.item(item).expect("a valid item");
    }
    builder.end_snapshot(None).expect("a valid tree");
    assert_eq!(builder.digest(), database.digest());
}

fn seeds() -> Vec<Vec<u8>> {
    let snapshot = |version| {
        let parent = Node {
            data: b"some data".to_vec(),
            acl_id: 1,
            counter: 3,
            ..Node::new("/a")
        };
        let expiring = Node {
            ttl_ms: Some(1000),
            ..Node::new("/a/ttl")
        };
        let lock = Node::new("/a/lock").owned_by(7);
        let container = Node::new("/a/container").owned_by(i64::MIN);
        let nodes = [parent, expiring, lock, container, Node::new("/zookeeper")];
        Snapshot {
            acls: vec![(1, vec![Acl::world(3)])],
            sessions: vec![7],
            ..Snapshot::new(version, nodes)
        }
    };
    let snapshots = (5..=9).map(snapshot);
    snapshots.flat_map(|s| [s.content(), s.file()]).collect()
}
