//! Tests that expensive requests are refused, split or deferred, so that they delay mostly their own client.

use zk_core::config::ClientLimits;
use zk_core::status::Oversized;
use zk_core::{ConnId, PeerEvent};
use zk_wire::client::{MultiOp, Request};
use zk_wire::{Acl, Id};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, create_with, exists};

/// The xid of watch notifications.
const EVENT: i32 = -1;

const BAD_ARGUMENTS: i32 = -8;

fn three(limits: ClientLimits) -> Cluster {
    let mut c = Cluster::new(THREE);
    (c.limits, c.session_timeout_ms) = (limits, 20_000);
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c
}

fn small_transactions() -> Cluster {
    three(ClientLimits {
        txn_bytes: 50_000,
        identities_bytes: 10_000,
        ..ClientLimits::default()
    })
}

fn login(name: &str) -> Request {
    Request::Auth {
        scheme: Some("digest".into()),
        auth: Some(format!("{name}:password").into()),
    }
}

fn refusals(c: &Cluster) -> Vec<Oversized> {
    let limit = |(_, event): &(i64, PeerEvent)| {
        if let PeerEvent::RequestRefused { limit, .. } = event {
            Some(*limit)
        } else {
            None
        }
    };
    c.events.iter().filter_map(limit).collect()
}

/// Creates `count` children of the root through server 1, in multis.
fn fill(c: &mut Cluster, conn: ConnId, count: i32, flags: i32) {
    for xid in 0..count / 500 {
        let op = |n| {
            let Request::Create { create, op } = create(&format!("/{xid:04}-{n:04}"), flags) else {
                return None;
            };
            Some(MultiOp::Create { create, op })
        };
        c.send(
            1,
            conn,
            xid + 1,
            Request::Multi((0..500).filter_map(op).collect()),
        );
        c.run(0);
        assert_eq!(c.headers(conn), [(xid + 1, 0)]);
    }
}

fn children(watch: bool) -> Request {
    Request::GetChildren {
        path: "/".into(),
        watch,
    }
}

#[test]
fn request_whose_expanded_txn_exceeds_the_size_limit_is_refused() {
    for sid in [1, 3] {
        let mut c = small_transactions();
        let (conn, _) = c.connect(sid, None);
        c.send(sid, conn, -4, login(&"u".repeat(5_000)));
        let acl = |entries| {
            (1..=entries)
                .map(|perms| Acl {
                    perms,
                    id: Id::new("auth", ""),
                })
                .collect()
        };
        c.send(sid, conn, 1, create_with("/a", acl(11), 0));
        c.send(sid, conn, 2, create_with("/a", acl(9), 0));
        c.run(0);
        assert_eq!(c.headers(conn), [(-4, 0), (1, BAD_ARGUMENTS), (2, 0)]);
        assert_eq!(refusals(&c), [Oversized::Transaction]);
    }
}

#[test]
fn a_login_beyond_the_limit_of_identities_closes_its_connection() {
    let mut c = small_transactions();
    let (conn, _) = c.connect(1, None);
    for name in ["a", "b"] {
        c.send(1, conn, -4, login(&name.repeat(6_000)));
    }
    c.run(0);
    let why = "it has too many identities, or too long ones";
    assert_eq!(c.take(conn).pop(), Some(ClientEvent::Closed(why)));
    assert_eq!(refusals(&c), [Oversized::Identities]);
}

#[test]
fn a_sasl_login_beyond_the_limit_of_identities_closes_its_connection() {
    let mut c = small_transactions();
    let (conn, _) = c.connect(1, None);
    for name in ["a", "b"] {
        assert_eq!(refusals(&c), []);
        let (user, final_token) = (name.repeat(6_000), None);
        let judged = zk_core::sasl::SaslOutcome::Authenticated { user, final_token };
        let xid = zk_wire::Xid(1);
        c.give_frame(1, conn, zk_core::ClientFrame::Sasl { xid, judged });
        c.run(0);
    }
    let why = "it has too many identities, or too long ones";
    assert_eq!(c.take(conn).pop(), Some(ClientEvent::Closed(why)));
    assert_eq!(refusals(&c), [Oversized::Identities]);
}

#[test]
fn expiry_of_3000_sessions_completes_with_fewer_than_1500_proposals_in_the_first_batch() {
    let mut c = three(ClientLimits::default());
    for _ in 0..3_000 {
        let (conn, _) = c.connect(3, None);
        c.leave(3, conn);
    }
    c.run_until(|c| c.status(3).proposals_outstanding > 0);
    assert!(c.status(3).proposals_outstanding < 1_500);
    c.run(100);
    assert_eq!((c.status(3).sessions, c.leader()), (0, Some(3)));
}

#[test]
fn pipelined_large_reads_of_one_client_do_not_starve_another() {
    let mut c = three(ClientLimits::default());
    let [greedy, modest] = [(); 2].map(|()| c.connect(1, None).0);
    fill(&mut c, greedy, 5_000, 0);
    c.begin_to_send(1, greedy, (100..120).map(|xid| (xid, children(false))));
    c.begin_to_send(1, modest, [(1, exists("/", false)), (2, children(false))]);
    c.run_until(|c| c.inbox.get(&modest).is_some_and(|got| got.len() == 2));
    assert!(c.inbox.get(&greedy).map_or(0, Vec::len) <= 2);
    c.run(0);
    assert_eq!(
        c.headers(greedy),
        (100..120).map(|xid| (xid, 0)).collect::<Vec<_>>()
    );
}

#[test]
fn get_children_below_the_configured_cost_limit_is_answered_without_a_worker_thread() {
    let mut c = three(ClientLimits {
        locked_listing_cost: ClientLimits::LOCKED_LISTING_COST_MAX,
        ..ClientLimits::default()
    });
    let (conn, _) = c.connect(1, None);
    fill(&mut c, conn, 5_000, 0);
    c.begin_to_send(1, conn, [(100, children(false))]);
    c.deliver((zk_wire::Sid(1), zk_core::Input::Tick));
    assert_eq!(c.headers(conn), [(100, 0)]);
}

#[test]
fn a_change_during_a_large_read_is_notified_after_its_reply() {
    let mut c = three(ClientLimits::default());
    let [reader, writer] = [(); 2].map(|()| c.connect(1, None).0);
    fill(&mut c, writer, 5_000, 0);
    c.begin_to_send(1, reader, [(1, children(true)), (2, exists("/new", false))]);
    c.run_until(|c| matches!(c.next(), Some((1, zk_core::Input::ReadDone(_)))));
    let late = c.withhold_next();
    c.send(1, writer, 100, create("/new", 0));
    assert_eq!(
        (c.headers(writer), c.headers(reader)),
        (vec![(100, 0)], vec![])
    );
    c.deliver(late);
    c.run(0);
    assert_eq!(c.headers(reader), [(1, 0), (EVENT, 0), (2, 0)]);
}

#[test]
fn get_children_over_the_reply_size_limit_fails_and_the_connection_stays_usable() {
    let mut c = three(ClientLimits {
        replies_bytes: 50_000,
        ..ClientLimits::default()
    });
    let (conn, _) = c.connect(1, None);
    fill(&mut c, conn, 5_000, 0);
    c.send_all(1, conn, [(100, children(false)), (101, exists("/", false))]);
    c.run(0);
    assert_eq!(c.headers(conn), [(100, -5), (101, 0)]);
    assert_eq!(refusals(&c), [Oversized::Reply]);
}

#[test]
fn large_write_is_proposed_at_once_despite_200_uncommitted_smaller_writes_of_another_client() {
    let mut c = three(ClientLimits::default());
    let [bulk, large] = [(); 2].map(|()| c.connect(3, None).0);
    c.send(3, large, 1, create("/x", 0));
    (1..=3).for_each(|sid| c.hang_disk(sid));
    let set = |len| Request::SetData {
        path: "/x".into(),
        data: Some(vec![0; len].into()),
        version: -1,
    };
    c.send_all(3, bulk, (1..=200).map(|xid| (xid, set(50_000))));
    c.send(3, large, 2, set(100_000));
    assert_eq!(c.status(3).proposals_outstanding, 201);
}
