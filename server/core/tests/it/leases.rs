//! Tests session leases: a lock holder's read timeout must fire before its session can expire.

use zk_core::{ConnId, PeerEvent};
use zk_wire::client::Request;

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, exists, three};

const STEP_MS: u64 = 50;
const EPHEMERAL: i32 = 1;
const GRACE_MS: i32 = 500;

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
/// then. The connection must be closed before the expiry.
fn silence_at_expiry(
    (mut c, conn): (Cluster, ConnId),
    sid: i64,
    flap_steps: u64,
    request: &Request,
) -> u64 {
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
            assert!(is_closed);
            return silent_ms;
        }
        silent_ms += STEP_MS;
        for got in c.take(conn) {
            match got {
                ClientEvent::Frame(_) => silent_ms = 0,
                ClientEvent::Closed(_) => is_closed = true,
            }
        }
    }
    panic!("the session never expires");
}

#[test]
fn server_that_cannot_renew_a_session_stops_replying_one_client_read_timeout_before_expiry() {
    for place in TOPOLOGIES {
        for timeout_ms in TIMEOUTS_MS {
            for flap_steps in [6, 18, u64::MAX] {
                for request in [Request::Ping, exists("/lock", false)] {
                    let holder = lock_holder(place, timeout_ms);
                    let silent_ms = silence_at_expiry(holder, place.0, flap_steps, &request);
                    assert!(
                        silent_ms > timeout_ms * 2 / 3,
                        "{place:?} {timeout_ms} {flap_steps} {request:?}: {silent_ms:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn idle_lock_holders_pings_are_answered_within_100_ms_and_its_session_does_not_expire() {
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
fn dead_lock_holders_session_expires_within_a_bounded_delay_after_a_watch_notification() {
    let (mut c, conn) = lock_holder((1, false, &[]), 20_000);
    c.send(1, conn, 2, exists("/a", true));
    c.run(7900);
    let (writer, _) = c.connect(3, None);
    c.send(3, writer, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(2, -101), (-1, 0)]);
    // The session must outlive the client's read timeout, counted from the notification. It expires at the first tick after 5/4
    // of the session timeout.
    c.run(13_400);
    assert!(!has_expired(&c));
    c.run(4700);
    assert!(has_expired(&c));
}

#[test]
fn reconnect_asking_for_a_longer_timeout_gets_only_the_original_plus_the_grace_period() {
    let mut c = three();
    let (_, session) = c.connect(1, None);
    c.session_timeout_ms = 20_000;
    assert_eq!(
        c.connect(2, Some(&session)).1.timeout_ms,
        session.timeout_ms + GRACE_MS
    );
}

/// Lets ten sessions with a timeout of 6 s ping in turn, and checks that each ping is answered within `within_ms`.
#[track_caller]
fn assert_pings_are_answered(
    place: (i64, bool, &[i64]),
    flags: i32,
    within_ms: usize,
    fault: impl Fn(&mut Cluster),
) {
    let ((mut c, first), sid) = (lock_holder(place, 6000), place.0);
    c.send(sid, first, 2, Request::CloseSession);
    let conns = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9].map(|n| {
        let (conn, _) = c.connect(sid, None);
        c.send(sid, conn, 1, create(&format!("/{n}"), flags));
        assert_eq!(c.headers(conn), [(1, 0)]);
        conn
    });
    fault(&mut c);
    for step in 0..45_usize {
        c.send(sid, conns[step % 10], -2, Request::Ping);
        c.run(200);
        if let Some(due) = (step + 1).checked_sub(within_ms / 200) {
            assert_eq!(c.headers(conns[due % 10]), [(-2, 0)], "{place:?} {step}");
        }
    }
}

#[test]
fn pings_are_answered_if_renewals_take_a_fifth_of_the_timeout_plus_half_a_tick() {
    for (sid, one_way_ms) in [(1, 840), (3, 840), (4, 420)] {
        assert_pings_are_answered((sid, false, &[]), EPHEMERAL, 1800, |c| {
            c.delays_ms = (one_way_ms, one_way_ms)
        });
    }
}

#[test]
fn session_expires_only_after_its_grace_period_when_an_apache_server_becomes_leader() {
    let (mut c, conn) = lock_holder((3, false, &[1, 2]), 2000);
    c.run(300);
    c.send(3, conn, -2, Request::Ping);
    c.run(STEP_MS);
    c.kill(3);
    c.run(2500);
    assert!(c.leader().is_some() && !has_expired(&c));
    c.run(2000);
    assert!(has_expired(&c));
}

#[test]
fn follower_that_cannot_renew_a_session_stops_answering_pings_sooner_under_an_apache_leader() {
    for (like_apache, replies) in [(&[][..], 2), (&[3], 1)] {
        let (mut c, conn) = lock_holder((1, false, like_apache), 2000);
        c.run(300);
        c.send(1, conn, -2, Request::Ping);
        c.run(STEP_MS);
        c.loses_touches = Some(1);
        c.run(700);
        c.send(1, conn, -2, Request::Ping);
        assert_eq!(c.headers(conn).len(), replies);
    }
}

#[test]
fn a_leader_keeps_and_accepts_clients_during_a_brief_pause_of_its_followers() {
    let (mut c, holder) = lock_holder((3, false, &[]), 6000);
    c.run(700);
    c.send(3, holder, -2, Request::Ping);
    c.run(2900);
    (1..=2).for_each(|sid| c.pause(sid));
    c.send(3, holder, -2, Request::Ping);
    c.run(2300);
    let newcomer = c.begin_to_connect(3, None);
    c.resume(1, |_| {});
    c.send(3, holder, -2, Request::Ping);
    c.run(200);
    assert_eq!(c.headers(holder), [(-2, 0); 3]);
    assert!(matches!(c.take(newcomer)[..], [ClientEvent::Frame(_)]));
}

#[test]
fn pings_are_answered_if_either_the_replication_link_or_the_lease_renewal_link_is_fast() {
    for (sid, masters) in [(1, false), (3, false), (4, false), (4, true)] {
        for delays_ms in [(1500, 0), (0, 60_000)] {
            assert_pings_are_answered((sid, masters, &[]), EPHEMERAL, 200, |c| {
                c.delays_ms = delays_ms
            });
        }
    }
}

#[test]
fn pings_of_a_lock_holder_are_answered_while_all_disks_hang_even_under_an_apache_leader() {
    for like_apache in [&[][..], &[3]] {
        assert_pings_are_answered((1, false, like_apache), EPHEMERAL, 200, |c| {
            (1..=3).for_each(|sid| c.hang_disk(sid));
            c.connect(3, None);
        });
    }
}

#[test]
fn pings_of_a_session_without_ephemerals_are_answered_despite_slow_lease_renewals() {
    assert_pings_are_answered((1, false, &[]), 0, 200, |c| c.delays_ms = (1500, 1500));
}

#[test]
fn reconnect_whose_lease_renewal_is_too_slow_is_closed_before_the_session_expires() {
    let (mut c, first) = lock_holder((1, false, &[]), 6000);
    c.send(1, first, 2, Request::CloseSession);
    let (conn, session) = c.connect(1, None);
    c.send(1, conn, 1, create("/lock", EPHEMERAL));
    c.delays_ms = (900, 900);
    let conn = c.begin_to_connect(2, Some(&session));
    c.run(6000);
    assert!(matches!(c.take(conn)[..], [ClientEvent::Closed(_)]));
    assert!(!has_expired(&c));
}

#[test]
fn reconnect_waits_for_the_slow_replication_link_even_if_lease_renewals_are_fast() {
    let (mut c, holder) = lock_holder((3, false, &[]), 6000);
    let (_, session) = c.connect(1, None);
    c.run(2000);
    c.delays_ms = (400, 0);
    let moved = c.begin_to_connect(3, Some(&session));
    c.send(3, holder, -2, Request::Ping);
    c.run(200);
    assert_eq!((c.headers(holder), c.take(moved)), (vec![(-2, 0)], vec![]));
    c.run(700);
    assert!(matches!(c.take(moved)[..], [ClientEvent::Frame(_)]));
}
