//! Tests subtree restores through planning, preparation and application.

use super::quotas::with_data;
use super::*;
use crate::db::{CONFIG_PATH, RestoreEffect, RestoreStep};

fn superuser() -> Fixture {
    let mut b = Fixture::new();
    b.auth.push(Id::new("super", ""));
    b.cfg.node_settings.extended_types = true;
    b
}

fn all(b: &mut Fixture, writes: impl IntoIterator<Item = Write>) -> Database {
    for write in writes {
        check(b, write, 0);
    }
    b.apply();
    b.db.clone()
}

fn plan(
    b: &Fixture,
    earlier: &Database,
    path: &str,
) -> (Vec<(RestoreEffect, String)>, Vec<TxnBody>) {
    let (mut named, mut writes) = (Vec::new(), Vec::new());
    let earlier = earlier.only_subtree(path);
    b.db.check_restore(&earlier, path).unwrap();
    let planned = b.db.plan_restore::<()>(&earlier, path, &mut |step| {
        match step {
            RestoreStep::Node(effect, path) => named.push((effect, path)),
            RestoreStep::Write(_, body) => writes.push(body),
        }
        Ok(())
    });
    planned.unwrap();
    (named, writes)
}

fn request(body: TxnBody) -> Write {
    Write::Client(Request::Restore(body))
}

fn restore(b: &mut Fixture, earlier: &Database, path: &str) -> Vec<String> {
    let (named, writes) = plan(b, earlier, path);
    all(b, writes.into_iter().map(request));
    assert_eq!(plan(b, earlier, path).1, [], "nothing is left to do");
    named
        .iter()
        .map(|(effect, path)| format!("{effect:?} {path}"))
        .collect()
}

#[test]
fn sequential_nodes_get_the_next_number_after_a_restore() {
    let mut b = superuser();
    all(
        &mut b,
        ["/a", "/a/queue", "/a/lock"].map(|path| create(path, 0)),
    );
    all(&mut b, [(); 3].map(|()| create("/a/queue/n", 2)));
    let earlier = all(
        &mut b,
        [delete("/a/queue/n0000000002", 0), create("/a/lock/n", 3)],
    );
    let mut b = superuser();
    restore(&mut b, &earlier, "/a");
    all(&mut b, [create("/a/queue/n", 2), create("/a/lock/n", 3)]);
    let children = |path| b.db.children(path).collect::<Vec<_>>();
    assert_eq!(
        children("/a/queue"),
        ["n0000000000", "n0000000001", "n0000000003"]
    );
    assert_eq!(children("/a/lock"), ["n0000000001"]);
}

#[test]
fn restore_keeps_live_ephemerals_and_new_sequential_nodes_sort_after_them() {
    let mut b = superuser();
    let earlier = all(
        &mut b,
        [create("/a", 0), create("/a/gone", 0), create("/a/set", 0)],
    );
    all(
        &mut b,
        [
            delete("/a/gone", 0),
            set("/a/set", 0),
            create("/a/new", 0),
            create("/a/n", 3),
            create("/a/up", 0),
            create("/a/up/e", 1),
        ],
    );
    let named = restore(&mut b, &earlier, "/a");
    assert_eq!(
        named,
        [
            "Added /a/gone",
            "Changed /a/set",
            "Kept /a/up/e",
            "Kept /a/n0000000003",
            "Removed /a/new",
            "Kept /a/up"
        ]
    );
    all(&mut b, [create("/a/n", 3)]);
    assert!(b.db.node("/a/n0000000006").is_some());
}

#[test]
fn stale_malformed_or_unauthorized_restore_write_fails_and_changes_nothing() {
    let mut b = superuser();
    let earlier = all(&mut b, [create("/a", 0), create("/a/gone", 0)]);
    all(&mut b, [delete("/a/gone", 0), create("/a/new", 0)]);
    let planned = TxnBody::Multi(plan(&b, &earlier, "/a").1);
    let before = all(&mut b, [delete("/a/new", 0), create("/a/new", 1)]);
    check(&mut b, request(planned.clone()), -103);
    let members = TxnBody::SetData {
        path: CONFIG_PATH.into(),
        data: None,
        version: 1,
        reconfig: true,
    };
    let acl = TxnBody::SetAcl {
        path: "/a".into(),
        acl: None,
        version: 1,
    };
    for body in [
        members,
        TxnBody::Multi(vec![acl]),
        TxnBody::CloseSession { paths: None },
    ] {
        check(&mut b, request(body), -8);
    }
    b.auth.pop();
    check(&mut b, request(planned), -102);
    b.apply();
    assert_eq!(b.db.digest(), before.digest());
}

#[test]
fn restore_of_an_invalid_missing_ephemeral_or_parentless_path_fails_with_the_reason() {
    let earlier = all(
        &mut superuser(),
        [create("/a", 0), create("/a/b", 0), create("/e", 1)],
    );
    for (path, part) in [
        ("a", "not a path"),
        ("/a/", "not a path"),
        ("/b", "did not exist"),
        ("/e", "ephemeral"),
        ("/a/b", "restore /a"),
    ] {
        let why = Database::new()
            .check_restore(&earlier.only_subtree(path), path)
            .unwrap_err();
        assert!(why.contains(part), "{path}: {why}");
    }
}

#[test]
fn restoring_the_root_restores_quotas_with_correct_usage() {
    let usage = "/zookeeper/quota/a/zookeeper_stats";
    let paths = [
        "/a",
        "/zookeeper/quota/a",
        "/zookeeper/quota/a/zookeeper_limits",
        usage,
        "/a/b",
        "/a/b/c",
        "/a/b/c/d",
        "/a/b/c/d/e",
    ];
    let earlier = all(&mut superuser(), paths.map(|path| create(path, 0)));
    let mut b = superuser();
    restore(&mut b, &earlier, "/");
    assert_eq!(
        b.db.node(usage).unwrap().data(),
        earlier.node(usage).unwrap().data()
    );
}

const RECORD: &str = "/zookeeper/tenants/roots/:apps:a";

const OF_SOLR: &str = r#"{"tenant":"shop/solr","sites":[""]}"#;

/// Returns a tree in which the tenant `shop/solr` has the root `/apps/a`.
fn with_tenant() -> Fixture {
    let mut b = superuser();
    let registry = [
        "/zookeeper/tenants",
        "/zookeeper/tenants/roots",
        "/zookeeper/tenants/logins",
    ];
    all(&mut b, registry.map(|path| create(path, 0)));
    all(
        &mut b,
        [
            create("/apps", 0),
            create("/apps/a", 0),
            with_data(RECORD, OF_SOLR),
        ],
    );
    b
}

fn is_root_recorded(b: &Fixture) -> bool {
    let [root, record] = ["/apps/a", RECORD].map(|path| b.db.node(path).unwrap().stat());
    root.czxid <= record.mzxid
}

#[test]
fn restore_gives_a_deleted_or_replaced_root_back_to_its_tenant() {
    for path in ["/", "/apps", "/apps/a"] {
        for is_replaced in [false, true] {
            let mut b = with_tenant();
            let earlier = b.db.clone();
            assert!(
                earlier
                    .only_subtree("/apps")
                    .node("/zookeeper/tenants/logins")
                    .is_none()
            );
            all(&mut b, [delete("/apps/a", 0)]);
            all(&mut b, is_replaced.then(|| create("/apps/a", 0)));
            restore(&mut b, &earlier, path);
            assert!(is_root_recorded(&b), "{path} {is_replaced}");
            assert_eq!(b.db.node(RECORD).unwrap().data(), Some(OF_SOLR.as_bytes()));
        }
    }
}

#[test]
fn restore_gives_no_tenant_a_root_that_was_another_clients_or_another_tenants() {
    let released = r#"{"tenant":"shop/solr","sites":[]}"#;
    let of_kafka = r#"{"tenant":"shop/kafka","sites":[""]}"#;
    for (was_replaced, record, expected) in [
        (false, released, true),
        (false, of_kafka, false),
        (false, "", false),
        (true, OF_SOLR, false),
    ] {
        let mut b = with_tenant();
        if was_replaced {
            all(&mut b, [delete("/apps/a", 0), create("/apps/a", 0)]);
        }
        let earlier = b.db.clone();
        all(
            &mut b,
            [
                delete("/apps/a", 0),
                delete(RECORD, 0),
                with_data(RECORD, record),
            ],
        );
        restore(&mut b, &earlier, "/apps/a");
        assert_eq!(is_root_recorded(&b), expected, "{was_replaced} {record}");
    }
}

#[test]
fn restore_of_a_root_fails_if_its_record_has_changed_since_the_plan() {
    let mut b = with_tenant();
    let earlier = b.db.clone();
    all(&mut b, [delete("/apps/a", 0)]);
    let planned = plan(&b, &earlier, "/apps/a").1.remove(0);
    all(&mut b, [set(RECORD, 0)]);
    check(&mut b, request(planned), -103);
    b.apply();
    assert!(b.db.node("/apps/a").is_none());
}

const PATHS: [&str; 8] = [
    "/a", "/a/x", "/a/y", "/a/x/1", "/a/x/2", "/a/y/1", "/ab", "/ab/x",
];

fn random_writes(b: &mut Fixture, state: &mut u64) -> Database {
    let mut next = || {
        *state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state.to_be_bytes()[0]
    };
    for _ in 0..60 {
        let path = PATHS[usize::from(next()) % PATHS.len()];
        let of_kind = |op, flags, ttl_ms| {
            let create = CreateRequest {
                ttl_ms,
                ..create_request(path, flags)
            };
            Write::Client(Request::Create { create, op })
        };
        let write = match next() % 10 {
            0 | 1 => create(path, 0),
            2 if path != "/a" => create(path, 1),
            3 => of_kind(CreateOp::Container, 4, NO_TTL),
            4 => of_kind(CreateOp::Ttl, 5, 5000),
            5 => set(path, -1),
            6 => {
                let acl = Some(vec![Acl::world(i32::from(next() % 32))]);
                Write::Client(Request::SetAcl {
                    path: path.into(),
                    acl,
                    version: -1,
                })
            }
            _ => delete(path, -1),
        };
        b.prep(1, write);
    }
    all(b, [])
}

#[test]
fn random_subtree_restore_matches_the_backup_and_spares_ephemerals_and_siblings() {
    for seed in 0..2000 {
        let (mut b, mut state) = (superuser(), seed);
        all(&mut b, [create("/a", 0)]);
        let earlier = random_writes(&mut b, &mut state);
        if earlier.node("/a").is_none() {
            continue;
        }
        let before = random_writes(&mut b, &mut state);
        restore(&mut b, &earlier, "/a");
        let held: Vec<_> = before.ephemerals().map(|(_, path)| path).collect();
        let is_below = |path: &str, above: &str| path.starts_with(&format!("{above}/"));
        for path in PATHS {
            let at = format!("seed {seed}, {path}");
            let [then, was, now] = [&earlier, &before, &b.db].map(|db| db.node(path));
            if path.starts_with("/ab") || held.iter().any(|e| e == path || is_below(path, e)) {
                assert_eq!(
                    now.map(|n| n.header.digest),
                    was.map(|n| n.header.digest),
                    "{at}"
                );
            } else if let Some(then) = then.filter(|n| n.stat().ephemeral_owner == 0) {
                let now = now.unwrap();
                assert_eq!(
                    (now.data(), b.db.acl_of(&now)),
                    (then.data(), earlier.acl_of(&then)),
                    "{at}"
                );
                let (now, then) = (now.header.stat, then.header.stat);
                assert_eq!(
                    (now.version, now.aversion),
                    (then.version, then.aversion),
                    "{at}"
                );
                match was {
                    Some(was) => assert!(
                        now.cversion >= then.cversion.max(was.header.stat.cversion),
                        "{at}"
                    ),
                    None => assert_eq!(
                        (now.cversion, now.ephemeral_owner),
                        (then.cversion, then.ephemeral_owner),
                        "{at}"
                    ),
                }
            } else {
                assert_eq!(
                    now.is_some(),
                    held.iter().any(|e| is_below(e, path)),
                    "{at}"
                );
            }
        }
    }
}

#[test]
fn restoring_a_ttl_node_fails_when_extended_types_are_disabled() {
    let mut b = superuser();
    let node = TxnBody::Create(zk_wire::txn::CreateTxn {
        path: "/a".into(),
        data: None,
        acl: None,
        kind: zk_wire::txn::CreateKind::Ttl(5000),
        parent_cversion: 1,
        create2: false,
    });
    b.cfg.node_settings.extended_types = false;
    check(&mut b, request(TxnBody::Multi(vec![node])), -6);
}
