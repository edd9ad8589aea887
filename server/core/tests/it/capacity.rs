//! Tests that the leader refuses a write that grows the data unless a quorum of the voters has room for it.

use zk_core::capacity::Resource;
use zk_core::db::SITE_REGISTRY_PATH;
use zk_core::{ConnId, Input};
use zk_wire::client::{MultiOp, Request};
use zk_wire::{Acl, Id, Sid};

use crate::cluster::Cluster;
use crate::helpers::{create, exists, three};
use crate::identities::{SUPER, auth, super_is};

const REFUSED: i32 = -8;
const EPHEMERAL: i32 = 1;

fn sized(path: &str, flags: i32, len: usize) -> Request {
    let mut request = create(path, flags);
    if let Request::Create { create, .. } = &mut request {
        create.data = Some(vec![0; len].into());
    }
    request
}

fn set(path: &str, len: usize) -> Request {
    Request::SetData {
        path: path.into(),
        data: Some(vec![1; len].into()),
        version: -1,
    }
}

fn delete(path: &str) -> Request {
    Request::Delete {
        path: path.into(),
        version: -1,
    }
}

fn limit(c: &mut Cluster, sids: &[i64], bytes: u64) {
    for sid in sids {
        c.deliver((Sid(*sid), Input::MemoryCapacity(bytes)));
    }
    c.run(10);
}

fn code(c: &mut Cluster, conn: ConnId, request: Request) -> i32 {
    c.send(1, conn, 1, request);
    if !c.inbox.contains_key(&conn) {
        // After a refusal, the server delays the next write, so wait for the reply.
        c.run(100);
    }
    c.headers(conn)[0].1
}

/// Returns an ensemble with the node `/a` of 20 kB, and a client of server 1.
fn with_data() -> (Cluster, ConnId) {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    assert_eq!(code(&mut c, conn, sized("/a", 0, 20_000)), 0);
    (c, conn)
}

/// Creates children of `/` until one is refused. The children of one znode may use only a share of the reserve above the capacity
/// limit.
fn use_allowance(c: &mut Cluster, conn: ConnId) {
    let mut n = 0;
    for len in [1000, 0] {
        while code(c, conn, sized(&format!("/leak-{}-{n}", conn.0), 0, len)) == 0 {
            n += 1;
        }
    }
}

#[test]
fn small_changes_elsewhere_work_while_a_leak_is_refused_even_in_a_new_session() {
    let (mut c, conn) = with_data();
    assert_eq!(code(&mut c, conn, create("/a/b", 0)), 0);
    limit(&mut c, &[1, 2, 3], 100_000);
    use_allowance(&mut c, conn);
    let (leaking, _) = c.connect(1, None);
    for request in [
        set("/a/b", 2),
        create("/a/c", 0),
        create("/a/c/l", EPHEMERAL),
    ] {
        assert_eq!(code(&mut c, leaking, create("/more", 0)), REFUSED);
        assert_eq!(code(&mut c, conn, request), 0);
    }
}

#[test]
fn queue_whose_consumer_keeps_up_works_in_a_full_ensemble() {
    let (mut c, producer) = with_data();
    limit(&mut c, &[1, 2, 3], 0);
    use_allowance(&mut c, producer);
    let (consumer, _) = c.connect(1, None);
    for _ in 0..100 {
        assert_eq!(code(&mut c, producer, sized("/a/item", 0, 1000)), 0);
        assert_eq!(code(&mut c, consumer, delete("/a/item")), 0);
    }
}

#[test]
fn leak_below_ever_new_parents_leaves_room_for_longer_values_and_locks() {
    let (mut c, conn) = with_data();
    limit(&mut c, &[1, 2, 3], 0);
    let is_refused = |depth| code(&mut c, conn, sized(&"/a".repeat(depth), 0, 4000)) == REFUSED;
    assert!((2..100).any(is_refused));
    assert_eq!(code(&mut c, conn, set("/a", 25_000)), 0);
    assert_eq!(code(&mut c, conn, sized("/l", EPHEMERAL, 5000)), 0);
}

#[test]
fn refusal_has_no_transaction_keeps_the_order_of_replies_and_delays_only_a_retry() {
    for sid in [1, 3] {
        let (mut c, _) = with_data();
        let (conn, _) = c.connect(sid, None);
        limit(&mut c, &[1, 2, 3], 0);
        let large = || sized("/b", 0, 20_000);
        let before = c.peer(3).database().last_applied();
        let mixed = [set("/a", 9), large(), exists("/b", false), delete("/a")];
        c.send_all(sid, conn, (1..).zip(mixed));
        c.run(100);
        assert_eq!(c.headers(conn), [(1, 0), (2, REFUSED), (3, -101), (4, 0)]);
        c.send(sid, conn, 5, large());
        c.send_all(sid, conn, [(6, exists("/b", false)), (7, large())]);
        assert_eq!(c.headers(conn), [(5, REFUSED), (6, -101)]);
        c.run(100);
        assert_eq!(c.headers(conn), [(7, REFUSED)]);
        let after = c.peer(3).database().last_applied();
        assert_eq!(after.counter() - before.counter(), 2);
    }
}

#[test]
fn refusal_carries_the_zxid_of_the_write_before_it() {
    let (mut c, _) = with_data();
    let (conn, _) = c.connect(1, None);
    limit(&mut c, &[1, 2, 3], 0);
    c.send_all(1, conn, [(1, set("/a", 9)), (2, sized("/b", 0, 20_000))]);
    c.run(100);
    let zxid = c.peer(1).database().last_applied().as_u64();
    assert_eq!(c.full_headers(conn), [(1, zxid, 0), (2, zxid, REFUSED)]);
}

#[test]
fn pipelined_writes_are_refused_at_the_memory_limit_and_accepted_again_after_deletes() {
    let (mut c, conn) = with_data();
    limit(&mut c, &[1, 2, 3], 200_000);
    c.send_all(
        1,
        conn,
        (0..200).map(|n| (n + 2, sized(&format!("/{n}"), 0, 2000))),
    );
    c.run(100);
    assert_eq!(c.headers(conn).last(), Some(&(201, REFUSED)));
    let status = c.status(3).capacity;
    assert!(
        (170_000..232_000).contains(&status.memory_bytes),
        "{status:?}"
    );
    assert_eq!(code(&mut c, conn, sized("/b", 0, 30_000)), REFUSED);
    assert_eq!(c.status(3).capacity.exhausted, Some(Resource::Memory));
    for n in 0..30 {
        assert_eq!(code(&mut c, conn, delete(&format!("/{n}"))), 0);
    }
    assert_eq!(c.status(3).capacity.exhausted, None);
    assert_eq!(code(&mut c, conn, sized("/b", 0, 30_000)), 0);
    assert!((1..=3).all(|sid| c.status(sid).digest_mismatches == 0));
}

#[test]
fn ensemble_at_its_memory_limit_refuses_only_writes_that_grow_the_data() {
    let (mut c, _) = with_data();
    limit(&mut c, &[1, 2, 3], 0);
    let (conn, _) = c.connect(1, None);
    use_allowance(&mut c, conn);
    let set_acl = |acl| Request::SetAcl {
        path: "/a".into(),
        acl: Some(acl),
        version: -1,
    };
    for (request, expected) in [
        (create("/b", 0), REFUSED),
        (create("/a", 0), -110),
        (set("/a", 20_500), REFUSED),
        (set("/a", 20_000), 0),
        (set_acl((16..32).map(Acl::world).collect()), REFUSED),
        (set_acl(vec![Acl::world(31)]), 0),
        (sized("/large", EPHEMERAL, 20_000), REFUSED),
        (create("/lock", EPHEMERAL), 0),
        (exists("/b", true), -101),
        (delete("/a"), 0),
    ] {
        let op = request.op();
        assert_eq!(code(&mut c, conn, request), expected, "{op:?}");
    }
    assert_eq!(c.status(1).digest_mismatches, 0);
}

#[test]
fn superuser_can_write_the_multi_cluster_registry_node_at_the_memory_limit() {
    let (mut c, conn) = with_data();
    limit(&mut c, &[1, 2, 3], 0);
    use_allowance(&mut c, conn);
    assert_eq!(
        code(&mut c, conn, create(SITE_REGISTRY_PATH, 20_000)),
        REFUSED
    );
    c.set_credentials(1, super_is(&[SUPER]));
    assert_eq!(code(&mut c, conn, auth("digest", "super:pw")), 0);
    assert_eq!(code(&mut c, conn, create(SITE_REGISTRY_PATH, 0)), 0);
    assert_eq!(code(&mut c, conn, set(SITE_REGISTRY_PATH, 20_000)), 0);
    assert_eq!(code(&mut c, conn, create("/b", 0)), REFUSED);
}

#[test]
fn acl_reused_by_another_node_frees_no_capacity_for_a_new_acl() {
    let set_acl = |path: &str, perms| Request::SetAcl {
        path: path.into(),
        // This ACL is too large for the reserve above the capacity limit, from which small writes may borrow.
        acl: Some(
            (0..300)
                .map(|n| Acl {
                    perms,
                    id: Id::new("ip", &format!("10.0.{}.{}", n / 200, n % 200)),
                })
                .chain([Acl::world(perms)])
                .collect(),
        ),
        version: -1,
    };
    for order in [[("/a", 17), ("/b", 18)], [("/b", 18), ("/a", 17)]] {
        let (mut c, conn) = with_data();
        for request in [create("/b", 0), create("/c", 0), set_acl("/b", 17)] {
            assert_eq!(code(&mut c, conn, request), 0);
        }
        limit(&mut c, &[1, 2, 3], 0);
        c.send_all(
            1,
            conn,
            (2..).zip(order.map(|(path, perms)| set_acl(path, perms))),
        );
        assert_eq!(c.headers(conn), [(2, 0), (3, REFUSED)]);
    }
}

#[test]
fn multi_is_checked_against_capacity_by_its_net_growth() {
    let (mut c, conn) = with_data();
    limit(&mut c, &[1, 2, 3], 0);
    for (len, expected) in [(30_000, -101), (20_000, 0)] {
        let Request::Create { create, op } = sized("/b", 0, len) else {
            unreachable!()
        };
        let ops = vec![
            MultiOp::Create { create, op },
            MultiOp::Delete {
                path: "/a".into(),
                version: -1,
            },
        ];
        code(&mut c, conn, Request::Multi(ops));
        assert_eq!(code(&mut c, conn, exists("/b", false)), expected);
    }
    assert_eq!(c.status(1).digest_mismatches, 0);
}

#[test]
fn one_session_cannot_exhaust_the_ephemeral_reserve_even_across_elections() {
    let (mut c, greedy) = with_data();
    limit(&mut c, &[1, 2, 3], 100_000);
    let refused_at = (0..500)
        .find(|n| code(&mut c, greedy, sized(&format!("/{n}"), EPHEMERAL, 2000)) == REFUSED);
    assert!(refused_at > Some(60), "{refused_at:?}");
    c.kill(3);
    c.run(1000);
    let more = |n| sized(&format!("/more-{n}"), EPHEMERAL, 8000);
    assert!((0..3).any(|n| code(&mut c, greedy, more(n)) == REFUSED));
    let (other, _) = c.connect(1, None);
    for _ in 0..200 {
        assert_eq!(code(&mut c, other, sized("/a/lock", EPHEMERAL, 2000)), 0);
        assert_eq!(code(&mut c, other, delete("/a/lock")), 0);
    }
}

#[test]
fn low_capacity_member_limits_writes_only_while_the_quorum_needs_it() {
    for small in [1, 3] {
        let (mut c, conn) = with_data();
        limit(&mut c, &[small], 0);
        assert_eq!(code(&mut c, conn, sized("/b", 0, 20_000)), 0);
        c.kill(2);
        c.run(100);
        assert_eq!(code(&mut c, conn, sized("/c", 0, 20_000)), REFUSED);
        limit(&mut c, &[small], 1 << 20);
        assert_eq!(code(&mut c, conn, sized("/c", 0, 20_000)), 0);
    }
}

#[test]
fn full_log_disk_also_refuses_large_same_size_overwrites() {
    let (mut c, conn) = with_data();
    for sid in [1, 2] {
        c.deliver((
            Sid(sid),
            Input::DiskCapacity {
                snapshot_bytes: u64::MAX,
                is_log_full: true,
            },
        ));
    }
    c.run(10);
    assert_eq!(c.status(3).capacity.exhausted, Some(Resource::Disk));
    assert_eq!(code(&mut c, conn, set("/a", 20_000)), REFUSED);
    assert_eq!(code(&mut c, conn, sized("/b", 0, 20_000)), REFUSED);
    let failing = vec![
        MultiOp::SetData {
            path: "/a".into(),
            data: Some(vec![0; 20_000].into()),
            version: -1,
        },
        MultiOp::Delete {
            path: "/missing".into(),
            version: -1,
        },
    ];
    let before = c.peer(3).database().last_applied();
    code(&mut c, conn, Request::Multi(failing));
    assert_eq!(c.peer(3).database().last_applied(), before);
    for request in [set("/a", 0), create("/lock", EPHEMERAL), delete("/a")] {
        assert_eq!(code(&mut c, conn, request), 0);
    }
}
