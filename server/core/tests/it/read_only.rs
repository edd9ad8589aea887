//! Tests read-only mode, in which a server without a quorum serves reads to clients that allow it.

use zk_core::SessionModes;
use zk_wire::client::{ReadOp, Request};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, exists};

/// Starts three members with read-only mode enabled, and server 3 as the leader.
fn three() -> Cluster {
    let mut c = Cluster::new(THREE);
    c.hold.waits_if_isolated = true;
    c.sessions = SessionModes {
        read_only_mode: true,
        ..SessionModes::default()
    };
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c.wants_read_only = true;
    c
}

fn lose_the_quorum(c: &mut Cluster) {
    for sid in [2, 3] {
        c.kill(sid);
    }
}

const REFUSED: i32 = -119;

#[test]
fn read_only_capable_client_keeps_its_session_into_and_out_of_read_only_mode() {
    let mut c = three();
    c.wants_read_only = false;
    let (writes, _) = c.connect(1, None);
    c.wants_read_only = true;
    let (held, session) = c.connect(1, None);
    assert_eq!(session.read_only, Some(false));
    c.send(1, held, 1, create("/a", 0));
    assert_eq!(c.headers(held), [(1, 0)]);
    lose_the_quorum(&mut c);
    c.run(1900);
    assert_eq!(c.take(held), [], "there may be a leader soon");
    c.run(200);
    let called = ClientEvent::Closed(
        "this server is in read-only mode, and the client can reconnect to read",
    );
    assert_eq!(c.take(held), [called]);
    assert_eq!(c.take(writes), [], "who wants to write waits on");
    let (conn, again) = c.connect(1, Some(&session));
    assert_eq!(again.session, session.session);
    assert_eq!(again.read_only, Some(true));
    let reads = [ReadOp::GetData { path: "/a".into() }];
    for (xid, request, err) in [
        (1, exists("/a", true), 0),
        (2, Request::MultiRead(reads.to_vec()), 0),
        (3, create("/b", 0), REFUSED),
        (4, create("/lock", 1), REFUSED),
        (5, Request::Multi(Vec::new()), REFUSED),
        // A read-only server cannot commit the close, so the session stays open.
        (6, Request::CloseSession, REFUSED),
    ] {
        c.send(1, conn, xid, request);
        assert_eq!(c.headers(conn), [(xid, err)]);
    }
    c.start(2);
    c.run(2000);
    let found = ClientEvent::Closed("this server has found a leader, so read-only mode ended");
    assert_eq!(c.take(conn), [found]);
    let (conn, back) = c.connect(1, Some(&session));
    assert_eq!(
        (back.session, back.read_only),
        (session.session, Some(false))
    );
    c.send(1, conn, 1, create("/b", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
}

#[test]
fn session_with_ephemerals_cannot_reconnect_to_a_read_only_server() {
    let mut c = three();
    let (owner, session) = c.connect(1, None);
    c.send(1, owner, 1, create("/lock", 1));
    assert_eq!(c.headers(owner), [(1, 0)]);
    lose_the_quorum(&mut c);
    c.run(2100);
    assert!(c.status(1).read_only);
    assert_eq!(
        c.take(owner),
        [],
        "it waits for a leader as long as others do"
    );
    c.connect(1, Some(&session));
    let why = "a session with ephemeral znodes cannot continue on a read-only server";
    assert_eq!(c.refused_connect, [ClientEvent::Closed(why)]);
}

#[test]
fn read_only_server_grants_new_sessions_even_with_local_sessions_disabled() {
    let mut c = three();
    lose_the_quorum(&mut c);
    c.run(2100);
    let (conn, session) = c.connect(1, None);
    assert_eq!((session.timeout_ms, session.read_only), (6000, Some(true)));
    c.send(1, conn, 1, exists("/", false));
    c.send(1, conn, 2, Request::CloseSession);
    assert_eq!(c.headers(conn), [(1, 0), (2, 0), (i32::MIN, 0)]);
}

#[test]
fn a_leader_whose_followers_have_disconnected_hands_out_no_session() {
    let mut c = Cluster::new(THREE);
    c.sessions = SessionModes {
        read_only_mode: true,
        local: true,
        ..SessionModes::default()
    };
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    c.wants_read_only = true;
    c.kill(1);
    c.kill(2);
    c.connect(3, None);
    assert_eq!(
        c.refused_connect,
        [ClientEvent::Closed("this leader has lost its quorum")]
    );
    c.run(4000);
    assert_eq!(c.connect(3, None).1.read_only, Some(true));
}
