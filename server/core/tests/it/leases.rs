//! Tests session leases: a lock holder's read timeout must fire before its session can expire.

use zk_core::{ConnId, PeerEvent};
use zk_wire::client::Request;

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, exists, three};

const STEP_MS: u64 = 50;
const EPHEMERAL: i32 = 1;

/// Test topologies: the lock holder's server id, whether observer masters are enabled, and the members that behave like
/// Apache ZooKeeper.
const TOPOLOGIES: [(i64, bool, &[i64]); 6] = [
    (1, false, &[]),
    (4, false, &[]),
    (4, true, &[]),
    (1, false, &[3]),
    (4, false, &[3]),
    (4, true, &[1, 2, 3]),
];

/// The session timeouts to test, starting at the minimum of two ticks.
const TIMEOUTS_MS: [u64; 4] = [2000, 3000, 6000, 20_000];

fn lock_holder(
    (sid, masters, like_apache): (i64, bool, &[i64]),
    timeout_ms: u64,
) -> (Cluster, ConnId) {
    let mut c = Cluster::new(&format!("{THREE}\nserver.4=d:2888:3888:observer"));
    (c.observer_masters, c.like_apache) = (masters, like_apache.to_vec());
    c.sync_limit = 10;
    c.session_timeout_ms = timeout_ms.try_into().unwrap();
    (1..=4).for_each(|sid| c.start(sid));
    c.run(5000);
    assert_eq!(c.leader(), Some(3));
    let (conn, _) = c.connect(sid, None);
    c.send(sid, conn, 1, create("/lock", EPHEMERAL));
    assert_eq!(c.headers(conn), [(1, 0)]);
    (c, conn)
}

fn has_expired(c: &Cluster) -> bool {
    let mut events = c.events.iter();
    events.any(|(_, event)| matches!(event, PeerEvent::SessionExpired { .. }))
}

/// Sends `request` at every step until the session expires, and returns for how long the client had heard nothing by
/// then; `None` if its connection was closed.
fn silence_at_expiry(
    (mut c, conn): (Cluster, ConnId),
    sid: i64,
    flap_steps: u64,
    request: &Request,
) -> Option<u64> {
    c.loses_touches = Some(sid);
    let (mut silent_ms, mut is_closed) = (0, false);
    for step in 1..2000 {
        if step % flap_steps == 0 && c.has_link(sid) {
            c.link_breaks(sid);
        }
        c.send(
            sid,
            conn,
            if *request == Request::Ping { -2 } else { 2 },
            request.clone(),
        );
        c.run(STEP_MS);
        if has_expired(&c) {
            return (!is_closed).then_some(silent_ms);
        }
        silent_ms += STEP_MS;
        for got in c.take(conn) {
            silent_ms = 0;
            is_closed |= matches!(got, ClientEvent::Closed(_));
        }
    }
    panic!("the session never expires");
}

#[test]
fn a_server_whose_touches_are_lost_falls_silent_a_read_timeout_before_the_expiry() {
    for place in TOPOLOGIES {
        for timeout_ms in TIMEOUTS_MS {
            for flap_steps in [6, 18, u64::MAX] {
                for request in [Request::Ping, exists("/lock", false)] {
                    let holder = lock_holder(place, timeout_ms);
                    let silent_ms = silence_at_expiry(holder, place.0, flap_steps, &request);
                    assert!(
                        silent_ms.is_none_or(|ms| ms > timeout_ms * 2 / 3),
                        "{place:?} {timeout_ms} {flap_steps} {request:?}: {silent_ms:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn the_pings_of_an_idle_client_are_answered_in_time() {
    for place in TOPOLOGIES {
        for timeout_ms in TIMEOUTS_MS {
            let (mut c, conn) = lock_holder(place, timeout_ms);
            for _ in 0..10 {
                c.run(timeout_ms / 3 - 100);
                c.send(place.0, conn, -2, Request::Ping);
                c.run(100);
                assert_eq!(c.headers(conn), [(-2, 0)], "{place:?} {timeout_ms}");
            }
            assert!(!has_expired(&c));
        }
    }
}

#[test]
fn a_leader_without_a_quorum_stops_answering_pings_before_it_notices() {
    let (mut c, conn) = lock_holder((3, false, &[]), 2000);
    (1..=2).for_each(|sid| c.pause(sid));
    c.run(450);
    c.send(3, conn, -2, Request::Ping);
    c.run(100);
    assert_eq!((c.leader(), c.headers(conn)), (Some(3), vec![]));
    c.resume(1, |_| {});
    assert_eq!(c.headers(conn), [(-2, 0)]);
}

#[test]
fn a_notification_postpones_the_expiry_of_a_dead_lock_holder_only_briefly() {
    let (mut c, conn) = lock_holder((1, false, &[]), 20_000);
    c.send(1, conn, 2, exists("/a", true));
    c.run(7900);
    let (writer, _) = c.connect(3, None);
    c.send(3, writer, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(2, -101), (-1, 0)]);
    // The session lives until the client's read timeout, and expires at the first tick after 5/4 of its timeout.
    c.run(13_400);
    assert!(!has_expired(&c));
    c.run(4700);
    assert!(has_expired(&c));
}

#[test]
fn a_reconnect_does_not_lengthen_the_session_timeout() {
    let mut c = three();
    let (_, session) = c.connect(1, None);
    c.session_timeout_ms = 20_000;
    assert_eq!(
        c.connect(2, Some(&session)).1.timeout_ms,
        session.timeout_ms
    );
}
