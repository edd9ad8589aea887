//! Tests local sessions, their upgrade to global sessions, and sessions that reconnect or move to another server.

use zk_core::{ConnId, SessionModes};
use zk_wire::Acl;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ConnectResponse, MultiOp, Request};

use crate::cluster::{ClientEvent, Cluster, NO_SESSION};

const FOUR: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\nserver.4=d:2888:3888:observer";

/// The sentinel that represents a closed connection in a list of reply headers.
const CLOSED: (i32, u64, i32) = (i32::MIN, 0, 0);

fn with_op(path: &str, flags: i32, op: CreateOp) -> (CreateRequest, CreateOp) {
    let create = CreateRequest {
        path: path.into(),
        data: None,
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    };
    (create, op)
}

fn create(path: &str, flags: i32) -> Request {
    let (create, op) = with_op(path, flags, CreateOp::Create);
    Request::Create { create, op }
}

fn multi(nodes: &[(&str, i32)]) -> Request {
    let op = |(path, flags): &(&str, i32)| {
        let (create, op) = with_op(path, *flags, CreateOp::Create2);
        MultiOp::Create { create, op }
    };
    Request::Multi(nodes.iter().map(op).collect())
}

fn exists(path: &str) -> Request {
    Request::Exists {
        path: path.into(),
        watch: false,
    }
}

fn sync() -> Request {
    let path = Some("/".into());
    Request::Sync { path }
}

fn four(sessions: SessionModes) -> Cluster {
    let mut c = Cluster::new(FOUR);
    c.hold.waits_if_isolated = true;
    c.sessions = sessions;
    for sid in [1, 2, 3, 4] {
        c.start(sid);
    }
    c.run(8000);
    assert_eq!(c.leader(), Some(3));
    c
}

const LOCAL: SessionModes = SessionModes {
    local: true,
    local_upgrading: false,
    read_only_mode: false,
};

const UPGRADING: SessionModes = SessionModes {
    local_upgrading: true,
    ..LOCAL
};

/// Returns the counter part of the last zxid that server 3 has applied.
fn counter(c: &Cluster) -> u64 {
    c.status(3).zxid_applied.as_u64() & 0xffff_ffff
}

fn refused(response: &ConnectResponse) -> bool {
    (response.timeout_ms, response.session) == (0, NO_SESSION)
}

#[test]
fn local_session_reads_and_writes_without_session_txns() {
    let mut c = four(LOCAL);
    let start = counter(&c);
    for sid in [1, 3, 4] {
        let (conn, session) = c.connect(sid, None);
        assert_eq!(session.timeout_ms, 6000);
        assert_eq!(session.session.0 >> 56, sid);
        c.send(sid, conn, 1, exists("/"));
        assert_eq!(c.headers(conn), [(1, 0)], "{sid}");
        assert_eq!(c.status(sid).local_sessions, 1);
        c.send(sid, conn, 2, create(&format!("/of{sid}"), 0));
        c.send(sid, conn, 3, Request::CloseSession);
        assert_eq!(c.headers(conn), [(2, 0), (3, 0), (i32::MIN, 0)], "{sid}");
        let status = c.status(sid);
        assert_eq!((status.local_sessions, status.sessions), (0, 0));
        assert!(refused(&c.connect(sid, Some(&session)).1));
    }
    assert_eq!(counter(&c), start + 3, "one for each node");
}

#[test]
fn local_session_can_reconnect_only_to_its_own_server() {
    let mut c = four(LOCAL);
    for sid in [1, 3, 4] {
        let other = if sid == 1 { 2 } else { 1 };
        let (old, session) = c.connect(sid, None);
        assert!(refused(&c.connect(other, Some(&session)).1), "{sid}");
        let (new, again) = c.connect(sid, Some(&session));
        assert_eq!(again.session, session.session);
        assert_eq!(c.headers(old), [(i32::MIN, 0)]);
        c.send(sid, new, 1, exists("/"));
        assert_eq!(c.headers(new), [(1, 0)]);
    }
}

#[test]
fn the_timeout_of_a_local_session_counts_from_the_answer_to_its_reconnect() {
    for (sid, slow) in [(3, &[1, 2][..]), (1, &[3])] {
        let mut c = four(LOCAL);
        let (old, session) = c.connect(sid, None);
        slow.iter().for_each(|sid| c.pause(*sid));
        c.send(sid, old, 1, create("/uncommitted", 0));
        let (new, _) = c.connect(sid, Some(&session));
        c.run(1200);
        assert_eq!(c.take(new), [], "{sid}");
        slow.iter().for_each(|sid| c.resume(*sid, |_| {}));
        c.run(5900);
        let got = c.take(new);
        assert!(matches!(got[..], [ClientEvent::Frame(_)]), "{sid}: {got:?}");
    }
}

#[test]
fn idle_local_session_expires_on_its_server_without_a_txn() {
    let mut c = four(LOCAL);
    let start = counter(&c);
    for sid in [1, 3, 4] {
        let (silent, _) = c.connect(sid, None);
        let (pinging, _) = c.connect(sid, None);
        for _ in 0..10 {
            c.run(1000);
            c.send(sid, pinging, -2, Request::Ping);
        }
        assert_eq!(c.take(silent), [ClientEvent::Closed("the session ended")]);
        assert_eq!(c.take(pinging).len(), 10);
    }
    assert_eq!(counter(&c), start);
}

#[test]
fn a_local_session_survives_a_leader_change_with_its_connection() {
    let changes: [fn(&mut Cluster); 2] = [|c| c.kill(3), |c| c.transfer(3, Some(2))];
    for (change, sid) in changes
        .into_iter()
        .flat_map(|change| [1, 2, 4].map(|sid| (change, sid)))
    {
        let mut c = four(LOCAL);
        let (conn, session) = c.connect(sid, None);
        // An empty history would be synchronized by a snapshot, which closes all connections.
        c.send(sid, conn, 9, create("/first", 0));
        c.take(conn);
        c.begin_to_send(sid, conn, [(1, create("/a", 0)), (2, create("/e", 1))]);
        change(&mut c);
        c.run(2000);
        assert_ne!(c.leader(), Some(3));
        c.send(sid, conn, 3, exists("/a"));
        assert_eq!(c.headers(conn), [(1, 0), (2, -120), (3, 0)], "{sid}");
        assert_eq!(c.connect(sid, Some(&session)).1.session, session.session);
    }
}

#[test]
fn a_local_session_ends_if_the_outcome_of_its_write_is_unknown() {
    let mut c = four(LOCAL);
    let (conn, session) = c.connect(1, None);
    c.send_until(1, conn, (1, create("/a", 0)), "1 says REQUEST");
    c.link_breaks(1);
    c.run(1000);
    assert!(c.status(1).serving);
    assert_eq!(c.headers(conn), [(i32::MIN, 0)]);
    assert!(refused(&c.connect(1, Some(&session)).1));
}

#[test]
fn first_ephemeral_upgrades_a_local_session_to_global() {
    let mut c = four(UPGRADING);
    for (sid, first) in [
        (1, create("/e1", 1)),
        (3, create("/e3", 3)),
        (4, multi(&[("/e4", 0), ("/e4/e", 1)])),
    ] {
        let before = counter(&c);
        let (conn, session) = c.connect(sid, None);
        c.send(sid, conn, 1, create(&format!("/plain{sid}"), 0));
        c.send(sid, conn, 2, first);
        let headers = c.full_headers(conn);
        let zxids: Vec<u64> = headers.iter().map(|h| h.1 & 0xffff_ffff).collect();
        assert_eq!(zxids, [before + 1, before + 3], "{sid}: {headers:?}");
        for member in [1, 2, 3, 4] {
            let status = c.status(member);
            assert_eq!((status.sessions, status.local_sessions), (1, 0), "{member}");
        }
        let (moved, again) = c.connect(2, Some(&session));
        assert_eq!(again.session, session.session);
        c.send(2, moved, 1, Request::CloseSession);
        assert_eq!(c.headers(moved), [(1, 0), (i32::MIN, 0)]);
        assert_eq!(c.status(2).ephemerals, 0);
    }
}

/// The reconnect reaches the leader before the createSession of the upgrade. If the client were accepted, its new
/// connection would get the replies to the requests of the old one.
#[test]
fn reconnect_that_overtakes_the_upgrade_of_its_session_is_refused() {
    for to in [2, 3, 4] {
        let mut c = four(UPGRADING);
        let (old, session) = c.connect(1, None);
        for sid in [1, 2] {
            c.pause(sid);
        }
        c.send(1, old, 1, create("/e", 1));
        let new = c.begin_to_connect(to, Some(&session));
        if to == 2 {
            c.resume(2, |_| {});
        }
        c.run(10);
        c.resume(1, |_| {});
        c.run(10);
        assert_eq!(c.status(3).ephemerals, 1, "the upgrade has arrived");
        let Some(ClientEvent::Frame(frame)) = c.take(new).first().cloned() else {
            panic!("server {to} does not answer");
        };
        assert!(refused(&ConnectResponse::decode(frame).unwrap()), "{to}");
    }
}

#[test]
fn local_session_cannot_create_ephemerals_if_upgrading_is_disabled() {
    let mut c = four(LOCAL);
    for sid in [1, 3, 4] {
        let (conn, _) = c.connect(sid, None);
        let before = counter(&c);
        c.send(sid, conn, 1, create("/e", 1));
        c.send(sid, conn, 2, create("/p", 0));
        c.send(sid, conn, 3, exists("/e"));
        c.send(
            sid,
            conn,
            4,
            Request::Delete {
                path: "/p".into(),
                version: -1,
            },
        );
        let results: Vec<i32> = c.full_headers(conn).iter().map(|h| h.2).collect();
        assert_eq!(results, [-120, 0, -101, 0], "{sid}");
        assert_eq!(counter(&c), before + 3, "the refused one took a zxid");
    }
}

#[test]
fn upgraded_session_is_kept_alive_by_pings_and_expires_globally() {
    let mut c = four(UPGRADING);
    let (conn, _) = c.connect(1, None);
    c.send(1, conn, 1, create("/e", 1));
    for _ in 0..9 {
        c.run(1000);
        c.send(1, conn, -2, Request::Ping);
    }
    assert_eq!(c.status(2).ephemerals, 1);
    c.take(conn);
    c.run(9000);
    assert_eq!(c.take(conn), [ClientEvent::Closed("the session ended")]);
    assert_eq!((c.status(2).ephemerals, c.status(2).sessions), (0, 0));
}

#[test]
fn reconnect_with_a_wrong_password_is_refused_and_keeps_the_owners_connection() {
    for (kinds, sid) in [(SessionModes::default(), 1), (LOCAL, 1), (LOCAL, 3)] {
        let mut c = four(kinds);
        let (conn, session) = c.connect(sid, None);
        let thief = ConnectResponse {
            password: [7; 16],
            ..session
        };
        assert!(refused(&c.connect(sid, Some(&thief)).1));
        c.send(sid, conn, 1, exists("/"));
        assert_eq!(c.headers(conn), [(1, 0)]);
    }
}

fn moved_away(from: i64) -> (Cluster, ConnId, ConnId, ConnectResponse) {
    let mut c = four(SessionModes::default());
    let (old, session) = c.connect(from, None);
    c.send(from, old, 1, create("/e", 1));
    assert_eq!(c.headers(old), [(1, 0)]);
    let (new, again) = c.connect(2, Some(&session));
    assert_eq!(again.session, session.session);
    assert_eq!(c.take(old), [], "a move closes nothing elsewhere");
    (c, old, new, session)
}

#[test]
fn old_connection_of_a_moved_session_can_still_read_on_a_follower_but_not_on_the_leader() {
    for (from, reads) in [(1, true), (4, true), (3, false)] {
        let (mut c, old, new, _) = moved_away(from);
        c.send(from, old, 2, exists("/e"));
        if reads {
            c.send(from, old, -2, Request::Ping);
            c.send(from, old, 3, sync());
            assert_eq!(c.headers(old), [(2, 0), (-2, 0), (3, 0)]);
            c.send(from, old, 4, multi(&[("/m", 0)]));
        }
        assert_eq!(
            c.take(old),
            [ClientEvent::Closed(
                "the session continued on another server"
            )],
            "{from}"
        );
        c.send(2, new, 1, exists("/m"));
        assert_eq!(c.headers(new), [(1, -101)]);
    }
}

/// The session's close is committed, but the server that receives the write has not learned of that yet.
#[test]
fn write_after_a_global_sessions_close_is_not_accepted_as_a_local_session_write() {
    let mut c = four(UPGRADING);
    let (old, session) = c.connect(1, None);
    c.send(1, old, 1, create("/e", 1));
    let (new, _) = c.connect(2, Some(&session));
    // Hang server 1's disk. Otherwise it could commit the close as soon as it has logged it, before the leader's COMMIT arrives.
    c.hang_disk(1);
    c.send_until(2, new, (1, Request::CloseSession), "3 says Commit(");
    let before = c.trace.len();
    c.send(1, old, 2, create("/late", 0));
    let trace = c.trace[before..].join("\n");
    assert!(trace.contains("1 says REQUEST"), "{trace}");
    let (conn, _) = c.connect(3, None);
    c.send(3, conn, 1, exists("/late"));
    assert_eq!(c.headers(conn), [(1, -101)]);
}

/// The test cluster's wall clock starts at 1,000,000 ms, and its monotonic clock at 0.
#[test]
fn session_ids_are_seeded_from_the_wall_clock_at_startup() {
    let mut c = four(SessionModes::default());
    let clock = |session: ConnectResponse| (session.session.0 >> 16) & 0xff_ffff_ffff;
    assert_eq!(clock(c.connect(1, None).1), 1_000_000);
    c.kill(1);
    c.start(1);
    assert_eq!(clock(c.connect(1, None).1), 1_008_000, "none comes twice");
}

#[test]
fn close_session_sent_on_the_old_connection_closes_a_session_that_moved() {
    for from in [1, 3] {
        let (mut c, old, new, session) = moved_away(from);
        c.send(from, old, 2, Request::CloseSession);
        assert_eq!(c.headers(old), [(2, 0), (i32::MIN, 0)]);
        assert_eq!(c.take(new), [ClientEvent::Closed("the session ended")]);
        assert!(refused(&c.connect(2, Some(&session)).1));
    }
}

fn read_only(local: bool) -> SessionModes {
    SessionModes {
        local,
        local_upgrading: local,
        read_only_mode: true,
    }
}

#[test]
fn member_without_a_quorum_serves_reads_to_read_only_clients_until_a_leader_returns() {
    let mut c = four(read_only(true));
    let (conn, _) = c.connect(1, None);
    c.send(1, conn, 1, create("/a", 0));
    c.send(1, conn, 2, create("/e", 1));
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    for sid in [2, 3] {
        c.kill(sid);
    }
    assert_eq!(c.take(conn), [], "it is held");
    let held = conn;
    c.wants_read_only = true;
    c.run(1900);
    let (early, none) = c.connect(1, None);
    assert!(refused(&none) && c.take(early).is_empty());
    c.run(200);
    assert!(c.status(1).read_only && !c.status(1).serving);
    let (conn, session) = c.connect(1, None);
    assert_eq!((session.timeout_ms, session.read_only), (6000, Some(true)));
    let applied = c.status(1).zxid_applied.as_u64();
    for (xid, request) in (1..).zip([exists("/a"), create("/b", 0), sync(), multi(&[("/c", 1)])]) {
        c.send(1, conn, xid, request);
    }
    c.send(1, conn, -2, Request::Ping);
    let refused = -119;
    assert_eq!(
        c.full_headers(conn),
        [
            (1, applied, 0),
            (2, applied, refused),
            (3, applied, refused),
            (4, applied, refused),
            (-2, applied, 0)
        ]
    );
    let (renewed, again) = c.connect(1, Some(&session));
    assert_eq!(again.session, session.session);
    c.send(1, renewed, 5, Request::CloseSession);
    assert_eq!(c.full_headers(renewed), [(5, applied, 0), CLOSED]);
    let (last, _) = c.connect(1, None);
    c.start(2);
    c.run(3000);
    assert_eq!(
        c.take(last),
        [ClientEvent::Closed(
            "this server has found a leader, so read-only mode ended"
        )]
    );
    let status = c.status(1);
    assert!(status.serving && !status.read_only && status.local_sessions == 0);
    assert_eq!(
        c.take(held),
        [crate::suspended_connections::MOVED],
        "it waited until there was a leader"
    );
    let (_, session) = c.connect(1, None);
    assert_eq!(session.read_only, Some(false));
}

#[test]
fn read_only_server_refuses_read_write_clients_and_sessions_with_ephemerals() {
    let mut c = four(SessionModes::default());
    let (conn, global) = c.connect(1, None);
    c.send(1, conn, 1, create("/lock", 1));
    assert_eq!(c.headers(conn), [(1, 0)]);
    c.kill(1);
    c.sessions = read_only(false);
    c.start(1);
    c.run(1000);
    for sid in [2, 3] {
        c.kill(sid);
    }
    c.run(12_000);
    assert!(c.status(1).read_only);
    let mut refusals = Vec::new();
    for (wants, old) in [(false, None), (true, Some(&global))] {
        c.wants_read_only = wants;
        assert!(refused(&c.connect(1, old).1));
        refusals.append(&mut c.refused_connect);
    }
    assert_eq!(
        refusals,
        [
            ClientEvent::Closed(
                "this server is in read-only mode, which the client does not accept"
            ),
            ClientEvent::Closed(
                "a session with ephemeral znodes cannot continue on a read-only server"
            ),
        ]
    );
}

#[test]
fn sessions_of_server_255_own_their_ephemerals() {
    let mut c = Cluster::new("server.255=a:2888:3888\nserver.1001=b:2888:3888");
    [255, 1001].into_iter().for_each(|sid| c.start(sid));
    c.run(3000);
    let (conn, _) = c.connect(255, None);
    c.send(255, conn, 1, crate::helpers::create("/a", 1));
    assert_eq!(c.status(1001).ephemerals, 1);
    c.send(255, conn, 2, Request::CloseSession);
    c.run(100);
    assert_eq!(
        (c.status(255).ephemerals, c.status(1001).ephemerals),
        (0, 0)
    );
}
