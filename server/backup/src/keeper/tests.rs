//! Tests the import of ClickHouse Keeper snapshots in each supported format version, and the refusal of unsupported or damaged
//! ones.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};
use zk_core::config::DigestAlgorithm;
use zk_core::db::{Database, container_owner, ttl_owner};
use zk_wire::data::{Id, perms};
use zk_wire::snapshot::{ACL_OPEN_UNSAFE, BodyParser, Progress, SnapshotItem};
use zk_wire::{Acl, StatPersisted, Zxid};

use super::changelog::first_write;
use super::error::{VERSION_MAX, VERSION_MIN};
use super::testing::{Node, Snapshot, frame, log_record};
use super::{Converted, KeeperError, KeeperSummary, convert};

/// A version 6 snapshot made without our encoder (`testing`): its fields were packed by hand, and libzstd compressed them.
/// It has `/log` with the counter 17 and a digest ACL for `u:p`, an ephemeral child, one session, and `/keeper`.
const FOREIGN_V6: &str = "\
    28b52ffd0458cd06004408062e0132000100300004efcdab00030001011f000000066469676573741e753a4a7137774d\
    79412f7732566435574944414b6475344f49494645513d042f02000000000000072f6b656570657202042f6c6f67b401\
    616263040968e5cf8b010000f469020000001e010000002811000000092f6c6f672f6c6f636b02307500000000150027\
    20d00222a2ea200414d76f2367b68eb1a945648583c8816608760222086056d4c98a1cbe88de19c745ee996796b02e45\
    a1d75d3b10f14e4d24c03e016b1050008fbb02296749be00090f1eb4018360ac6801a39855c3";

fn converted(snapshot: &Snapshot) -> Converted {
    convert(snapshot.file().as_slice()).unwrap()
}

fn refused(file: &[u8]) -> KeeperError {
    convert(file).unwrap_err()
}

/// Serializes `database` as a ZooKeeper snapshot, and returns the items parsed from it.
fn items(database: &Database) -> Vec<SnapshotItem> {
    let mut body = BytesMut::from(database.snapshot().collect::<Vec<_>>().concat().as_slice());
    let mut parser = BodyParser::new(64 << 20);
    let next = || match parser.next(&mut body).unwrap() {
        Progress::Item(item) => Some(item),
        Progress::NeedMore | Progress::End => None,
    };
    std::iter::from_fn(next).collect()
}

/// The data, ACL and stored stat of a node. The ACL is `None` if it is open to everyone.
fn node(database: &Database, wanted: &str) -> Option<(Bytes, Option<Vec<Acl>>, StatPersisted)> {
    let mut acls = std::collections::BTreeMap::from([(ACL_OPEN_UNSAFE, None)]);
    items(database).into_iter().find_map(|item| match item {
        SnapshotItem::AclEntry { id, acl } => acls.insert(id, Some(acl)).and(None),
        SnapshotItem::Node {
            path,
            data,
            acl_id,
            stat,
        } if path == wanted => Some((data.unwrap(), acls.get(&acl_id).unwrap().clone(), stat)),
        SnapshotItem::Node { .. } | SnapshotItem::Session { .. } => None,
    })
}

fn digest_acl() -> Vec<Acl> {
    let id = Id::new("digest", &DigestAlgorithm::Sha1.identity(b"u:p"));
    vec![Acl {
        perms: perms::ALL,
        id,
    }]
}

fn with(path: &str, edit: impl FnOnce(&mut Node)) -> Node {
    let mut node = Node::new(path);
    edit(&mut node);
    node
}

#[test]
fn import_of_every_snapshot_version_preserves_data_acls_stats_and_sequence_counters() {
    let stat = StatPersisted {
        czxid: 11,
        mzxid: 12,
        ctime: 13,
        mtime: 14,
        version: 15,
        cversion: 900,
        aversion: 17,
        ephemeral_owner: 0,
        pzxid: 18,
    };
    for version in VERSION_MIN..=VERSION_MAX {
        let parent = with("/t", |node| {
            (node.data, node.acl_id, node.stat) = (vec![7; 300], 5, stat);
            node.counter = i32::MAX.into();
        });
        let nodes = [
            with("/t/before-its-parent", |node| node.acl_id = 6),
            parent,
            Node::new("/t/lock").owned_by(3),
            Node::new("/keeper/api_version"),
            Node::new("/keeper2"),
        ];
        let mut snapshot = Snapshot::new(version, nodes);
        snapshot.acls = vec![(5, digest_acl()), (6, Vec::new())];
        snapshot.sessions = vec![3, 4];
        let result = converted(&snapshot);
        let summary = KeeperSummary {
            version,
            sessions: 2,
            ephemerals: 1,
            system_nodes: 2,
        };
        assert_eq!((result.summary, result.warnings), (summary, Vec::new()));
        let (db, cversion) = (result.database, i32::MAX);
        let expected = StatPersisted { cversion, ..stat };
        let expected = (vec![7; 300].into(), Some(digest_acl()), expected);
        assert_eq!(node(&db, "/t"), Some(expected), "{version}");
        assert_eq!(node(&db, "/t/before-its-parent").unwrap().1, None);
        assert!(node(&db, "/keeper2").is_some());
        assert_eq!((node(&db, "/t/lock"), node(&db, "/keeper")), (None, None));
        assert_eq!((db.session_count(), result.end_ms), (0, 14));
        assert_eq!(db.last_applied(), Zxid::from_u64(1000));
    }
}

#[test]
fn snapshot_fixture_from_independent_encoder_imports_with_expected_data() {
    let file = hex::decode(FOREIGN_V6).unwrap();
    let result = convert(file.as_slice()).unwrap();
    let (data, acl, stat) = node(&result.database, "/log").unwrap();
    assert_eq!((data, acl), ("abc".repeat(60).into(), Some(digest_acl())));
    assert_eq!((stat.cversion, stat.version, stat.pzxid), (17, 2, 40));
    assert_eq!((result.summary.sessions, result.summary.ephemerals), (1, 1));
    assert_eq!(result.highest, Zxid::from_u64(48));
}

#[test]
fn empty_keeper_snapshot_imports_as_empty_database_with_or_without_optional_fields() {
    let mut snapshot = Snapshot::new(6, []);
    for (digest, raft_config) in [(Some(1), Some(vec![1])), (None, None)] {
        (snapshot.digest, snapshot.raft_config) = (digest, raft_config);
        let (db, new) = (converted(&snapshot).database, Database::new());
        assert_eq!((items(&db), db.digest()), (items(&new), new.digest()));
    }
}

#[test]
fn import_keeps_zookeeper_quota_znode_and_resets_zookeeper_config_znode() {
    let nodes = [
        with("/zookeeper", |node| node.acl_id = u64::MAX),
        with("/zookeeper/config", |node| node.data = b"server.1=".into()),
        with("/zookeeper/quota", |node| node.counter = 2).owned_by(container_owner()),
        with("/a", |node| node.stat.mzxid = 0x7_0000_0001),
    ];
    let result = converted(&Snapshot::new(6, nodes));
    let (db, config) = (&result.database, "/zookeeper/config");
    assert_eq!(node(db, config), node(&Database::new(), config));
    let (_, _, quota) = node(db, "/zookeeper/quota").unwrap();
    assert_eq!((quota.cversion, quota.ephemeral_owner), (2, 0));
    assert_eq!(result.highest, Zxid::from_u64(0x7_0000_0001));
}

#[test]
fn containers_and_ttl_nodes_keep_their_type() {
    let nodes = [
        Node::new("/container").owned_by(i64::MIN),
        with("/ttl", |node| node.ttl_ms = Some(5000)),
    ];
    let result = converted(&Snapshot::new(9, nodes));
    let owner = |path| node(&result.database, path).unwrap().2.ephemeral_owner;
    assert_eq!(owner("/container"), container_owner());
    assert_eq!(owner("/ttl"), ttl_owner(5000));
    assert!(result.warnings.concat().contains("extendedTypesEnabled"));
}

#[test]
fn data_over_the_default_request_size_is_imported_with_a_warning() {
    let large = with("/large", |node| node.data = vec![1; 2 << 20]);
    let result = convert(frame(&Snapshot::new(7, [large]).content()).as_slice()).unwrap();
    assert_eq!(node(&result.database, "/large").unwrap().0.len(), 2 << 20);
    let warnings = result.warnings.concat();
    assert!(warnings.contains("\"/large\"") && warnings.contains("jute.maxbuffer"));
}

#[test]
fn import_of_znodes_that_zookeeper_cannot_represent_fails_with_count_and_reasons() {
    let huge = with("/a", |n| n.data = vec![0; (64 << 20) + 1]);
    for (version, node, reason) in [
        (7, with("/a", |n| n.counter = 1 << 31), "counter 2147483648"),
        (6, with("/a", |n| n.counter = -1), "counter -1"),
        (8, with("/a", |n| n.ttl_ms = Some(1 << 40)), "TTL"),
        (8, with("/a", |n| n.ttl_ms = Some(0)), "TTL"),
        (7, with("/a", |n| n.acl_id = 1), "ACL"),
        (7, huge, "bytes of data"),
        (7, Node::new("/a\n\u{1b}"), r#""/a\n\u{1b}" is not a valid"#),
        (7, Node::new("/\u{1f600}"), "not a valid path"),
        (7, Node::new(b"/\xff"), "not a valid path"),
        (7, Node::new("/.."), "not a valid path"),
        (7, Node::new(""), "not a valid path"),
    ] {
        let error = refused(&frame(&Snapshot::new(version, [node]).content()));
        assert!(matches!(error, KeeperError::Unsupported { count: 1, .. }));
        assert!(error.to_string().contains(reason), "{reason}: {error}");
    }
    let many = (0..50).map(|n| Node::new(format!("relative-{n}")));
    let error = refused(&Snapshot::new(7, many).file());
    assert!(
        matches!(error, KeeperError::Unsupported { count: 50, examples } if examples.len() == 10)
    );
}

#[test]
fn unsupported_snapshot_version_or_compression_is_rejected_with_specific_error() {
    let of_version = |version| refused(&Snapshot::new(version, []).file());
    assert!(matches!(of_version(4), KeeperError::TooOld(4)));
    assert!(matches!(of_version(10), KeeperError::TooNew(10)));
    assert!(matches!(refused(b"CKFS\x08...."), KeeperError::Chunked));
    let blocks = [[9; 16].as_slice(), &[0x82], &[0; 30]].concat();
    assert!(matches!(refused(&blocks), KeeperError::NotZstd));
}

#[track_caller]
fn assert_damaged(file: &[u8], reason: &str) {
    let error = refused(file);
    let is_expected = matches!(&error, KeeperError::Damaged(why) if why.contains(reason));
    assert!(is_expected, "{reason}: {error}");
}

#[test]
fn snapshot_truncated_at_any_byte_is_reported_as_damaged() {
    let mut snapshot = Snapshot::new(9, [with("/a", |node| node.acl_id = 1)]);
    (snapshot.acls, snapshot.sessions) = (vec![(1, digest_acl())], vec![1]);
    snapshot.raft_config = None;
    let (file, content) = (snapshot.file(), snapshot.content());
    for len in 0..file.len() {
        assert_damaged(file.get(..len).unwrap(), "truncated");
    }
    for len in 0..content.len() {
        assert_damaged(&frame(content.get(..len).unwrap()), "ends early");
    }
}

#[test]
fn snapshot_with_bad_checksum_invalid_tree_or_trailing_bytes_is_reported_as_damaged() {
    let of = |nodes: &[&str]| Snapshot::new(7, nodes.iter().map(|path| Node::new(*path)));
    assert_damaged(&of(&["/a", "/a"]).file(), "twice");
    assert_damaged(&of(&["/a/b"]).file(), "no parent");
    assert_damaged(&[of(&[]).file(), vec![0]].concat(), "follows its zstd");
    let longer = [of(&[]).content(), vec![0]].concat();
    assert_damaged(&frame(&longer), "follows its last field");
    let mut negative = of(&[]);
    negative.zxid = -1;
    assert_damaged(&negative.file(), "zxid");
    let mut flipped = frame(&of(&["/name"]).content());
    let name_at = flipped.windows(4).position(|w| w == b"name").unwrap();
    *flipped.get_mut(name_at).unwrap() = 0;
    assert_damaged(&flipped, "checksum");
}

#[test]
fn absurd_counts_and_lengths_allocate_nothing() {
    let header = [[7, 0].as_slice(), &[0; 17]].concat();
    let (none, one, all) = ([0; 8], 1_u64.to_le_bytes(), [0xff; 8]);
    for (rest, reason) in [
        (all.to_vec(), "ACL entries"),
        ([one.as_slice(), &[1; 4], &all].concat(), "ACL entries"),
        ([none, all].concat(), "ends early"),
        ([none, none, all].concat(), "ends early"),
        ([none.as_slice(), &one, &all, &[1]].concat(), "the limit"),
        ([none, one, all, all].concat(), "63 bits"),
    ] {
        assert_damaged(&frame(&[header.clone(), rest].concat()), reason);
    }
}

#[test]
fn snapshot_with_zstd_decompression_bomb_is_reported_as_damaged() {
    let magic = [0x28, 0xb5, 0x2f, 0xfd].as_slice();
    // A zstd frame header with a 128 KiB window, then a raw block of 7 bytes: the snapshot version, and 2^35 as the metadata
    // length.
    let start = [0, 0x38, 7 << 3, 0, 0, 7, 0x80, 0x80, 0x80, 0x80, 0x80, 1];
    // Each of these run-length blocks expands to 128 KiB.
    let blocks = [2, 0, 0x10, 0].repeat(100_000);
    assert_damaged(&[magic, &start, &blocks].concat(), "expands");
    assert_damaged(&[magic, &[0, 0xf0]].concat(), "zstd frame is invalid");
}

#[test]
fn a_failed_read_is_not_reported_as_damage() {
    struct Failing;
    impl Read for Failing {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::ErrorKind::TimedOut.into())
        }
    }
    let file = Snapshot::new(7, []).file();
    let error = convert(file.as_slice().take(20).chain(Failing)).unwrap_err();
    assert!(matches!(error, KeeperError::Read(e) if e.kind() == io::ErrorKind::TimedOut));
}

#[test]
fn changelog_scan_finds_first_write_after_snapshot_and_ignores_pings_and_session_closes() {
    let (create, multi, ping, close, unknown) = (Some(1), Some(14), Some(11), Some(-11), Some(999));
    for (opcodes, expected) in [
        (vec![], None),
        (vec![create, create], None),
        (vec![create, create, ping, None, close], None),
        (vec![create, create, ping, multi, create], Some(4)),
        (vec![ping, ping, unknown], Some(3)),
    ] {
        let records = (1..).zip(&opcodes).map(|(at, op)| log_record(at, *op));
        let file = records.collect::<Vec<_>>().concat();
        let found = first_write(file.as_slice(), &(1..=100), 2).unwrap();
        assert_eq!(found, expected, "{opcodes:?}");
    }
    let record = log_record(3, ping);
    for len in 1..record.len() {
        assert!(first_write(record.get(..len).unwrap(), &(1..=100), 2).is_err());
    }
    assert!(first_write(record.as_slice(), &(4..=100), 2).is_err());
}
