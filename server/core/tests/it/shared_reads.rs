//! Tests reads that are served concurrently under the shared lock: which requests qualify, and that their replies match
//! those of the normal path.

use zk_core::{ClientFrame, ConnId, Input, LinkId, Mono, Now, Output, Outputs, PeerEvent};
use zk_wire::Xid;
use zk_wire::client::Request;
use zk_wire::quorum::Packet;

use crate::helpers::{THREE, create, exists};
use crate::scripted::{ScriptedServer, Setup, TICK_MS, info};

fn frame(request: &Request) -> ClientFrame {
    ClientFrame::decode(request.encode_with_header(Xid(9)), 1 << 20).unwrap()
}

/// A leader with one client, which has created `/a`.
fn leader() -> (ScriptedServer, Vec<LinkId>, ConnId) {
    leader_from(Setup::new(3, THREE))
}

fn leader_from(setup: Setup) -> (ScriptedServer, Vec<LinkId>, ConnId) {
    let mut s = setup.start();
    let links = s.lead(&[info(1), info(2)]);
    let conn = s.client();
    s.ack(&links);
    s.asks(conn, 1, create("/a", 0));
    s.ack(&links);
    (s, links, conn)
}

fn is_shared(s: &ScriptedServer, conn: ConnId, request: &Request) -> bool {
    let now = Mono::from_ms(s.now_ms);
    s.peer.read_shared(now, conn, &frame(request)).is_some()
}

#[test]
fn read_under_the_shared_lock_has_the_same_reply_and_metrics_as_under_the_exclusive_lock() {
    let (mut s, _, conn) = leader();
    let now = Now {
        mono: Mono::from_ms(s.now_ms),
        wall_ms: 0,
    };
    for path in [
        "/",
        "/a",
        "/zookeeper",
        "/zookeeper/config",
        "/absent",
        "no path",
    ] {
        let (path, watch) = (|| path.to_owned(), false);
        for request in [
            Request::Exists {
                path: path(),
                watch,
            },
            Request::GetData {
                path: path(),
                watch,
            },
            Request::GetChildren {
                path: path(),
                watch,
            },
            Request::GetChildren2 {
                path: path(),
                watch,
            },
        ] {
            let asked = frame(&request);
            let shared = s.peer.read_shared(now.mono, conn, &asked).unwrap();
            let mut out = Outputs::new();
            let frame = asked.clone();
            s.peer
                .handle(now, Input::ClientFrame { conn, frame }, &mut out);

            let Some(Output::ToClient { frame, .. }) = out.pop() else {
                panic!("no reply to {request:?}");
            };
            assert_eq!(shared.reply, frame, "{request:?}");
            let traffic = match &out[..] {
                [
                    Output::Event(PeerEvent::Read {
                        namespace,
                        bytes,
                        count: 1,
                    }),
                ] => Some((&**namespace, *bytes)),
                [] => None,
                more => panic!("{more:?}"),
            };
            assert_eq!(shared.traffic, traffic, "{request:?}");
        }
    }
}

#[test]
fn watch_set_under_the_shared_lock_fires_once_before_the_reply_to_the_triggering_write() {
    let (mut s, links, conn) = leader();
    let children = Request::GetChildren {
        path: "/a".into(),
        watch: true,
    };
    assert!(is_shared(&s, conn, &exists("/a/new", true)));
    assert!(is_shared(&s, conn, &children));
    assert_eq!(s.peer.watch_counts(), [1, 1, 1]);
    s.answers(conn);
    s.asks(conn, 2, create("/a/new", 0));
    s.asks(conn, 3, create("/a/other", 0));
    s.ack(&links);
    assert_eq!(s.answers(conn), [(-1, 0), (-1, 0), (2, 0), (3, 0)]);
    assert_eq!(s.peer.watch_counts(), [0, 0, 0]);
}

#[test]
fn read_whose_watch_exceeds_the_memory_limit_is_not_served_under_the_shared_lock() {
    let mut setup = Setup::new(3, THREE);
    setup.config.limits.watches_bytes = 200;
    let (s, _, conn) = leader_from(setup);
    assert!(is_shared(&s, conn, &exists("/a", true)));
    assert!(!is_shared(&s, conn, &exists("/b", true)));
    assert!(is_shared(&s, conn, &exists("/a", true)));
    assert_eq!(s.peer.watch_counts(), [1, 1, 1]);
}

#[test]
fn large_get_children_is_served_under_the_shared_lock_only_while_its_result_is_cached() {
    let (mut s, links, conn) = leader();
    let list = Request::GetChildren2 {
        path: "/a".into(),
        watch: false,
    };
    let mut sizes = Vec::new();
    for (xid, children) in [(2, 0..20), (40, 20..21)] {
        for n in children {
            s.asks(conn, xid + n, create(&format!("/a/{n:x<4000}"), 0));
            s.ack(&links);
        }
        assert!(!is_shared(&s, conn, &list));
        s.asks(conn, xid + 30, list.clone());
        s.give(Input::Tick);
        let asked = frame(&list);
        let shared = s.peer.read_shared(Mono::from_ms(s.now_ms), conn, &asked);
        sizes.push(shared.unwrap().reply.size());
    }
    assert_eq!(sizes, [20, 21].map(|names| 88 + names * 4004));
}

#[test]
fn writes_and_reads_queued_behind_a_write_are_not_served_under_the_shared_lock() {
    let (mut s, links, conn) = leader();
    assert!(!is_shared(&s, conn, &create("/b", 0)));
    assert!(!is_shared(&s, ConnId(77), &exists("/a", false)));

    s.asks(conn, 2, create("/b", 0));
    assert!(!is_shared(&s, conn, &exists("/a", false)));
    s.ack(&links);
    assert!(is_shared(&s, conn, &exists("/a", false)));
}

#[test]
fn read_that_extends_its_session_deadline_is_not_served_under_the_shared_lock() {
    let (mut s, _, conn) = leader();
    s.run(TICK_MS - 1 - s.now_ms % TICK_MS);
    s.asks(conn, 2, exists("/a", false));
    assert!(is_shared(&s, conn, &exists("/a", false)));
    s.run(1);
    assert!(!is_shared(&s, conn, &exists("/a", false)));
    s.asks(conn, 3, exists("/a", false));
    assert!(is_shared(&s, conn, &exists("/a", false)));
}

#[test]
fn reads_are_not_served_under_the_shared_lock_after_session_close_session_move_or_quorum_loss() {
    let ends: [fn(&mut ScriptedServer, &[LinkId], ConnId); 3] = [
        |s, _, conn| s.asks(conn, 2, Request::CloseSession),
        |s, links, _| {
            let (session, timeout_ms) = s.peer.database().sessions().next().unwrap();
            s.receive(
                links[0],
                Packet::Revalidate {
                    session,
                    timeout_ms,
                },
            );
        },
        |s, links, conn| {
            links.iter().for_each(|link| s.close_link(*link));
            s.run(TICK_MS);
            assert!(!s.peer.status().serving);
            s.asks(conn, 2, Request::Ping);
        },
    ];
    for (case, end) in ends.into_iter().enumerate() {
        let (mut s, links, conn) = leader();
        assert!(is_shared(&s, conn, &exists("/a", false)));
        end(&mut s, &links, conn);
        assert!(!is_shared(&s, conn, &exists("/a", false)), "case {case}");
    }
}
