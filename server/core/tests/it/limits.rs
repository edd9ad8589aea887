//! Tests the limits on watches, sessions and reply sizes, and the errors that clients get when they exceed them.

use zk_core::config::{ClientLimits, MultiReadLimits};
use zk_core::{ConnId, SessionModes};
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{
    OpCode, ReadOp, ReadResult, ReplyHeader, Request, Response, SetWatchesRequest,
};
use zk_wire::jute::Reader;
use zk_wire::{Acl, Id};

use crate::cluster::{ClientEvent, Cluster, NO_SESSION};
use crate::helpers::{THREE, create, exists};

/// The xid of watch notifications.
const EVENT: i32 = -1;

/// The error code `OPERATIONTIMEOUT`, returned when a limit is reached.
const REFUSED: i32 = -7;

/// A watch memory limit, in bytes, that fits two watches on short paths.
const TWO_WATCHES: u64 = 400;

fn three(limits: ClientLimits) -> Cluster {
    let mut c = Cluster::new(THREE);
    c.limits = limits;
    (1..=3).for_each(|sid| c.start(sid));
    c.run(8000);
    assert_eq!(c.leader(), Some(3));
    c
}

fn few_watches() -> Cluster {
    three(ClientLimits {
        watches_bytes: TWO_WATCHES,
        ..ClientLimits::default()
    })
}

fn ask(c: &mut Cluster, conn: ConnId, xid: i32, request: Request) -> Vec<(i32, i32)> {
    c.send(1, conn, xid, request);
    c.headers(conn)
}

fn said(c: &Cluster, what: &str) -> usize {
    c.trace.iter().filter(|line| line.contains(what)).count()
}

#[test]
fn watch_over_the_memory_limit_is_refused_and_the_session_continues() {
    let mut c = few_watches();
    let (conn, _) = c.connect(1, None);
    let (other, _) = c.connect(1, None);
    assert_eq!(ask(&mut c, conn, 1, exists("/a", true)), [(1, -101)]);
    assert_eq!(ask(&mut c, conn, 2, exists("/b", true)), [(2, -101)]);
    assert_eq!(ask(&mut c, conn, 3, exists("/c", true)), [(3, REFUSED)]);
    assert_eq!(ask(&mut c, other, 1, exists("/c", true)), [(1, REFUSED)]);
    let lasting = Request::AddWatch {
        path: "/c".into(),
        mode: 0,
    };
    assert_eq!(ask(&mut c, conn, 4, lasting), [(4, REFUSED)]);
    assert_eq!(c.status(1).watches, 2);
    assert_eq!(said(&c, "LimitReached { limit: Watches }"), 3);
    // Setting an existing watch again needs no memory, and the limit does not affect reads without a watch.
    assert_eq!(ask(&mut c, conn, 5, exists("/a", true)), [(5, -101)]);
    assert_eq!(ask(&mut c, conn, 6, exists("/c", false)), [(6, -101)]);
    // A watch that fires frees its memory.
    assert_eq!(ask(&mut c, other, 2, create("/a", 0)), [(2, 0)]);
    assert_eq!(c.headers(conn), [(EVENT, 0)]);
    assert_eq!(ask(&mut c, conn, 7, exists("/c", true)), [(7, -101)]);
    assert_eq!(ask(&mut c, other, 3, create("/c", 0)), [(3, 0)]);
    assert_eq!(c.headers(conn), [(EVENT, 0)]);
}

#[test]
fn client_that_fills_the_watch_table_leaves_room_for_clients_with_few_watches() {
    let mut c = three(ClientLimits {
        watches_bytes: 400_000,
        ..ClientLimits::default()
    });
    let [greedy, other] = [(); 2].map(|()| c.connect(1, None).0);
    let mut watch = |conn, n: i32| ask(&mut c, conn, 1, exists(&format!("/{n}"), true))[0].1;
    assert!((0..5000).any(|n| watch(greedy, n) == REFUSED));
    assert!((5000..5100).all(|n| watch(other, n) == -101));
}

#[test]
fn set_watches_over_the_memory_limit_closes_the_connection() {
    let mut c = few_watches();
    let (conn, _) = c.connect(1, None);
    let bring = |paths: &[&str]| {
        Request::SetWatches(SetWatchesRequest {
            exist: paths.iter().map(|path| (*path).to_owned()).collect(),
            ..SetWatchesRequest::default()
        })
    };
    c.send(1, conn, -8, bring(&["/a", "/b", "/c"]));
    let why = "the limit of watches is reached (quorate.watches.bytesMax)";
    assert_eq!(c.take(conn), [ClientEvent::Closed(why)]);
    assert_eq!(c.status(1).watches, 0);
    assert_eq!(said(&c, "LimitReached { limit: Watches }"), 1);
    let (conn, _) = c.connect(1, None);
    assert_eq!(ask(&mut c, conn, -8, bring(&["/a", "/b"])), [(-8, 0)]);
    assert_eq!(c.status(1).watches, 2);
}

/// Returns a request that creates `/large` with `len` bytes of data.
fn large(len: usize) -> Request {
    let create = CreateRequest {
        path: "/large".into(),
        data: Some(vec![b'x'; len].into()),
        acl: Some(vec![Acl::world(31)]),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    Request::Create {
        create,
        op: CreateOp::Create,
    }
}

#[test]
fn multi_read_results_beyond_the_reply_size_cap_become_errors() {
    let mut c = three(ClientLimits::default());
    let (conn, _) = c.connect(1, None);
    assert_eq!(ask(&mut c, conn, 1, large(1_000_000)), [(1, 0)]);
    let get = ReadOp::GetData {
        path: "/large".into(),
    };
    c.send(1, conn, 2, Request::MultiRead(vec![get; 1000]));
    let Some(ClientEvent::Frame(frame)) = c.take(conn).pop() else {
        panic!("no answer");
    };
    let mut reader = Reader::unlimited(frame);
    assert_eq!(ReplyHeader::decode(&mut reader).unwrap().err, 0);
    let answer = Response::decode(OpCode::MultiRead, &mut reader).unwrap();
    let Response::MultiRead(results) = answer else {
        panic!("{answer:?}");
    };
    let is_data = |result: &ReadResult| matches!(result, ReadResult::Data(..));
    assert_eq!(results.len(), 1000);
    assert!(results[..16].iter().all(is_data));
    let refused = ReadResult::Error(-5);
    assert!(results[16..].iter().all(|result| *result == refused));
}

#[test]
fn queued_reads_over_the_reply_limit_close_only_their_own_connection() {
    let mut c = three(ClientLimits {
        replies_bytes: 1000,
        ..ClientLimits::default()
    });
    let (writer, _) = c.connect(1, None);
    assert_eq!(ask(&mut c, writer, 1, large(700)), [(1, 0)]);
    let (conn, _) = c.connect(1, None);
    let get = || Request::GetData {
        path: "/large".into(),
        watch: false,
    };
    // Sent one at a time, the reads stay within the limit on queued replies.
    for xid in 1..=3 {
        assert_eq!(ask(&mut c, conn, xid, get()), [(xid, 0)]);
    }
    c.send_all(1, conn, [(4, create("/a", 0)), (5, get()), (6, get())]);
    assert_eq!(c.headers(conn), [(4, 0), (5, 0), (i32::MIN, 0)]);
    assert_eq!(said(&c, "LimitReached { limit: Replies }"), 1);
    assert_eq!(ask(&mut c, writer, 2, get()), [(2, 0)]);
}

#[test]
fn queued_replies_may_reach_the_byte_limit_exactly_but_not_exceed_it() {
    // The size of a `getData` reply: header, data length, data and `Stat`.
    const ANSWER_LEN: u64 = 16 + 4 + 700 + 68;
    for (replies_bytes, last) in [(2 * ANSWER_LEN, 4), (2 * ANSWER_LEN - 1, i32::MIN)] {
        let mut c = three(ClientLimits {
            replies_bytes,
            ..ClientLimits::default()
        });
        let (conn, _) = c.connect(1, None);
        assert_eq!(ask(&mut c, conn, 1, large(700)), [(1, 0)]);
        let get = || Request::GetData {
            path: "/large".into(),
            watch: false,
        };
        c.send_all(1, conn, [(2, create("/a", 0)), (3, get()), (4, get())]);
        assert_eq!(c.headers(conn), [(2, 0), (3, 0), (last, 0)]);
    }
}

#[test]
fn session_limit_refuses_new_sessions_but_admits_reconnects_and_super() {
    for local in [false, true] {
        let mut c = Cluster::new(THREE);
        c.limits.sessions = 2;
        c.sessions = SessionModes {
            local,
            ..SessionModes::default()
        };
        (1..=3).for_each(|sid| c.start(sid));
        c.run(8000);
        let (_, first) = c.connect(1, None);
        let (second, _) = c.connect(1, None);
        assert_eq!(c.connect(1, None).1.session, NO_SESSION);
        let why = "the maximum number of sessions is reached (quorate.sessions.max)";
        assert_eq!(c.refused_connect, [ClientEvent::Closed(why)]);
        assert_eq!(said(&c, "LimitReached { limit: Sessions }"), 1);
        let (_, again) = c.connect(1, Some(&first));
        assert_eq!(again.session, first.session);
        c.proven = vec![Id::new("super", "")];
        let (from_within, operator) = c.connect(1, None);
        assert_ne!(operator.session, NO_SESSION, "whoever operates it gets in");
        c.send(1, from_within, 1, Request::CloseSession);
        c.proven.clear();
        assert_eq!(ask(&mut c, second, 1, Request::CloseSession)[0], (1, 0));
        assert_ne!(c.connect(1, None).1.session, NO_SESSION);
    }
}

/// Tries each memory limit around the smallest one that fits two watches.
#[test]
fn watches_that_fit_the_limit_also_fit_when_restored_by_set_watches() {
    let mut c = Cluster::new("server.1=a:2888:3888");
    let mut fitted = 0;
    for watches_bytes in 250..TWO_WATCHES {
        c.limits.watches_bytes = watches_bytes;
        c.start(1);
        let (first, _) = c.connect(1, None);
        c.send_all(1, first, [(1, exists("/a", true)), (2, exists("/b", true))]);
        let had_room = c.headers(first)[1] == (2, -101);
        c.leave(1, first);
        let (second, _) = c.connect(1, None);
        let exist = vec!["/a".to_owned(), "/b".to_owned()];
        let carried = SetWatchesRequest {
            exist,
            ..SetWatchesRequest::default()
        };
        let came = ask(&mut c, second, -8, Request::SetWatches(carried));
        assert_eq!(came == [(-8, 0)], had_room, "{watches_bytes}");
        fitted += u64::from(had_room);
        c.kill(1);
        // Session ids derive from the server's start time, so advance the clock to keep them unique.
        c.stall(1);
    }
    assert!(0 < fitted && fitted < TWO_WATCHES - 250, "{fitted}");
}

#[test]
fn a_multi_read_beyond_a_configured_limit_fails_as_a_whole() {
    let multi_read = MultiReadLimits {
        ops: Some(3),
        bytes: Some(200),
    };
    let mut c = three(ClientLimits {
        multi_read,
        ..ClientLimits::default()
    });
    let (conn, _) = c.connect(1, None);
    assert_eq!(ask(&mut c, conn, 1, large(100)), [(1, 0)]);
    for (path, count, code) in [
        ("/", 3, 0),
        ("/", 4, -8),
        ("/large", 2, 0),
        ("/large", 3, -8),
    ] {
        let request = Request::MultiRead(vec![ReadOp::GetData { path: path.into() }; count]);
        assert_eq!(
            ask(&mut c, conn, 2, request),
            [(2, code)],
            "{count} times {path}"
        );
    }
}
