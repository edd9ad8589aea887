//! Tests the flow control: when reads run, when sockets are read, and which connection is reset at the memory limit.

use zk_core::config::{ClientLimits, FlowLimits};
use zk_core::socket::{SocketCommand, SocketEvent, Unsent};
use zk_core::{ConnId, Input, MemoryPressure, SHED_REASON, ShedScope};
use zk_wire::Sid;
use zk_wire::client::{ReadOp, Request};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, exists};

const VALUE_BYTES: usize = 100_000;
/// The budget for requests, and a third of the limit for slow clients.
const BUDGET: u64 = 1_000_000;
const TIMEOUT_MS: u64 = 20_000;
const EPHEMERAL: i32 = 1;

/// Starts an ensemble with the large znodes `/0` to `/19`, and a send window of two such values. Clients use follower 1.
fn ensemble() -> (Cluster, ConnId) {
    let mut c = Cluster::new(THREE);
    c.session_timeout_ms = 20_000;
    c.limits = ClientLimits {
        replies_bytes: BUDGET,
        flow: FlowLimits {
            requests_bytes: BUDGET,
            window_bytes: 2 * VALUE_BYTES as u64,
            outstanding: 10,
            ..FlowLimits::default()
        },
        ..ClientLimits::default()
    };
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    let (writer, _) = c.connect(1, None);
    c.send_all(1, writer, (1..=20).map(|xid| (xid, create(&path(xid), 0))));
    replace_values(&mut c, writer);
    (c, writer)
}

fn path(n: i32) -> String {
    format!("/{}", n % 20)
}

fn replace_values(c: &mut Cluster, writer: ConnId) {
    let set = |xid| Request::SetData {
        path: path(xid),
        data: Some(vec![7; VALUE_BYTES].into()),
        version: -1,
    };
    c.send_all(1, writer, (21..=40).map(|xid| (xid, set(xid))));
    c.run(0);
    assert!(c.headers(writer).iter().all(|(_, error)| *error == 0));
}

fn get(n: i32) -> (i32, Request) {
    let (path, watch) = (path(n), false);
    (n, Request::GetData { path, watch })
}

/// Returns a multiRead that gets the data of the same znode `count` times.
fn copies(count: usize) -> (i32, Request) {
    (
        1,
        Request::MultiRead(vec![ReadOp::GetData { path: path(0) }; count]),
    )
}

/// Connects a client that sends `requests`, and whose socket accepts nothing.
fn slow(c: &mut Cluster, requests: impl IntoIterator<Item = (i32, Request)>) -> ConnId {
    let (conn, _) = c.connect(1, None);
    c.blocked_sockets.insert(conn);
    c.send_all(1, conn, requests);
    c.run(0);
    conn
}

fn report(c: &mut Cluster, conn: ConnId, event: SocketEvent) {
    c.deliver((Sid(1), Input::ClientSocket { conn, event }));
    c.run(0);
}

/// Returns a report on a send queue of `bytes`, of which `reply_bytes` are no notifications.
fn unsent(bytes: u64, reply_bytes: u64) -> SocketEvent {
    SocketEvent::Unsent(Unsent {
        bytes,
        reply_bytes,
        own_bytes: bytes,
        values: Vec::new(),
    })
}

fn uploading(len: u64, received: u64) -> SocketEvent {
    SocketEvent::Uploading { len, received }
}

/// Returns a write whose notification is about 10 kB long.
fn touch_watched() -> Request {
    let (path, data, version) = (format!("/0/{}", "x".repeat(10_000)), None, -1);
    Request::SetData {
        path,
        data,
        version,
    }
}

/// Connects a lock holder with a recursive watch that [`touch_watched`] fires. Its socket accepts nothing.
fn watcher(c: &mut Cluster, writer: ConnId, lock: &str) -> ConnId {
    let watched = touch_watched().path().unwrap().to_owned();
    c.send(1, writer, 50, create(&watched, 0));
    let watch = Request::AddWatch {
        path: path(0),
        mode: 1,
    };
    let conn = slow(c, [(1, create(lock, EPHEMERAL)), (2, watch)]);
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    report(c, conn, unsent(0, 0));
    conn
}

fn notify(c: &mut Cluster, writer: ConnId, count: i32) {
    c.send_all(
        1,
        writer,
        (100..100 + count).map(|xid| (xid, touch_watched())),
    );
    c.run(0);
    c.take(writer);
}

fn is_present(c: &mut Cluster, conn: ConnId, path: &str) -> bool {
    c.send(1, conn, 60, exists(path, false));
    c.headers(conn).pop() == Some((60, 0))
}

fn commands(c: &mut Cluster, conn: ConnId) -> Vec<SocketCommand> {
    let taken = c.commands.extract_if(.., |(to, _)| *to == conn);
    taken.map(|(_, command)| command).collect()
}

#[test]
fn reads_beyond_the_window_wait_for_the_client_and_do_not_count_as_in_progress() {
    let (mut c, _) = ensemble();
    let conn = slow(&mut c, (1..=400).map(get));
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    assert_eq!(c.status(1).outstanding, 0);
    report(&mut c, conn, SocketEvent::Received(600));
    assert_eq!(commands(&mut c, conn), [SocketCommand::Admit]);
    report(&mut c, conn, unsent(0, 0));
    assert_eq!(c.headers(conn), [(3, 0), (4, 0)]);
}

#[test]
fn short_replies_pass_a_full_window_and_let_a_write_through() {
    let (mut c, other) = ensemble();
    let conn = slow(&mut c, [get(1), get(2)]);
    let list = Request::GetChildren {
        path: "/".into(),
        watch: false,
    };
    let short = [(3, exists("/1", false)), (4, list), (-2, Request::Ping)];
    c.send_all(
        1,
        conn,
        short
            .into_iter()
            .chain([(5, create("/a", 0)), get(6), (7, create("/b", 0))]),
    );
    c.run(0);
    assert_eq!(c.headers(conn), [1, 2, 3, 4, -2, 5].map(|xid| (xid, 0)));
    assert!(!is_present(&mut c, other, "/b"));
}

#[test]
fn unread_notifications_do_not_fill_the_window() {
    let (mut c, writer) = ensemble();
    let conn = watcher(&mut c, writer, "/lock");
    notify(&mut c, writer, 100);
    let release = Request::Delete {
        path: "/lock".into(),
        version: -1,
    };
    c.send_all(1, conn, [get(3), (4, release)]);
    c.run(0);
    assert!(!is_present(&mut c, writer, "/lock"));
}

#[test]
fn deep_pipeline_gets_backpressure_below_the_limit_and_delays_no_upload() {
    let (mut c, other) = ensemble();
    let conn = slow(&mut c, (1..=3500).map(get));
    report(&mut c, conn, SocketEvent::Received(600));
    assert_eq!(commands(&mut c, conn), [SocketCommand::Admit]);
    c.send_all(1, conn, (3501..=4500).map(get));
    report(&mut c, conn, SocketEvent::Received(600));
    report(&mut c, other, uploading(50_000, 0));
    assert_eq!(commands(&mut c, other), [SocketCommand::Admit]);
    c.leave(1, other);
    c.run(TIMEOUT_MS - 1000);
    assert_eq!((commands(&mut c, conn), &c.resets[..]), (vec![], &[][..]));
    // The client reads nothing, so its unread pings do not keep its session alive.
    c.run(4000);
    assert_eq!((c.status(1).sessions, &c.resets[..]), (0, &[conn][..]));
}

#[test]
fn client_with_a_backlog_is_shed_after_it_unless_it_holds_a_lock() {
    for flags in [0, EPHEMERAL] {
        let (mut c, _) = ensemble();
        let conn = slow(&mut c, [(2, create("/a", flags)), copies(1)]);
        let scope = ShedScope::All;
        c.deliver((Sid(1), Input::Shed { conn, scope }));
        let is_shed = c.take(conn).pop() == Some(ClientEvent::Closed(SHED_REASON));
        assert_eq!((is_shed, c.resets.len()), (flags == 0, 0));
    }
}

#[test]
fn session_outlasts_its_timeout_while_the_server_does_not_read_its_socket() {
    let (mut c, other) = ensemble();
    let (conn, _) = c.connect(1, None);
    // A complete frame fills the budget for requests.
    report(&mut c, other, SocketEvent::Received(BUDGET));
    report(&mut c, conn, uploading(50_000, 0));
    c.run(TIMEOUT_MS * 3 / 4);
    report(&mut c, other, unsent(100, 100));
    report(&mut c, other, unsent(0, 0));
    c.run(TIMEOUT_MS * 3 / 4);
    assert_eq!(commands(&mut c, conn), []);
    assert_eq!((c.status(1).sessions, c.take(conn)), (2, vec![]));
}

#[test]
fn writes_that_wait_for_the_disk_get_backpressure_and_no_reset_however_little_memory_is_free() {
    let (mut c, writer) = ensemble();
    let herd = [(); 10].map(|()| c.connect(1, None).0);
    (2..=3).for_each(|sid| c.hang_disk(sid));
    let write = Request::SetData {
        path: path(0),
        data: Some(vec![7; VALUE_BYTES].into()),
        version: -1,
    };
    c.send_all(1, writer, (1..=10).map(|xid| (xid, write.clone())));
    let pressure = MemoryPressure {
        queue_bytes: VALUE_BYTES as u64,
        paces_writes: false,
    };
    c.deliver((Sid(1), Input::MemoryPressure(pressure)));
    for conn in herd {
        report(&mut c, conn, uploading(VALUE_BYTES as u64, 0));
    }
    c.run(500);
    assert_eq!((&c.commands[..], &c.resets[..]), (&[][..], &[][..]));
    (2..=3).for_each(|sid| c.heal_disk(sid));
    c.run(0);
    let admitted = c.commands.drain(..).map(|(conn, _)| conn);
    assert_eq!(
        admitted.collect::<Vec<_>>(),
        herd[..4],
        "their first pieces fill the budget"
    );
    for conn in &herd[..4] {
        report(&mut c, *conn, uploading(VALUE_BYTES as u64, 33_000));
    }
    assert!(
        c.commands.len() < 4 && c.resets.is_empty(),
        "{:?}",
        c.commands
    );
}

#[test]
fn reading_replies_keeps_a_session_alive_and_reading_nothing_ends_it() {
    let (mut c, _) = ensemble();
    let [reading, stalled] = [(); 2].map(|()| slow(&mut c, [copies(2)]));
    for left in (1..=6).rev() {
        c.run(TIMEOUT_MS / 4);
        report(&mut c, reading, unsent(left * 20_000, left * 20_000));
    }
    assert_eq!(c.status(1).sessions, 1);
    assert!(c.resets.contains(&stalled) && !c.resets.contains(&reading));
}

#[test]
fn client_that_pings_and_reads_nothing_is_reset_after_three_session_timeouts() {
    let (mut c, writer) = ensemble();
    c.leave(1, writer);
    let conn = slow(&mut c, [copies(2)]);
    for _ in 0..12 {
        assert_eq!(c.resets, []);
        c.send(1, conn, -2, Request::Ping);
        c.run(TIMEOUT_MS / 4 + 20);
    }
    let why = "it has not read its replies for three session timeouts";
    assert_eq!(c.take(conn).pop(), Some(ClientEvent::Closed(why)));
    assert_eq!(c.resets, [conn]);
}

#[test]
fn no_read_waits_for_slow_clients_and_the_limit_resets_the_oldest_backlog() {
    let (mut c, healthy) = ensemble();
    let stalled = [(); 4].map(|()| {
        c.run(100);
        slow(&mut c, [copies(7)])
    });
    c.run(5000);
    assert_eq!(c.resets, []);
    c.send_all(1, healthy, [get(5), copies(8)]);
    c.run(0);
    assert_eq!(c.headers(healthy), [(5, 0), (1, 0)]);
    assert_eq!(c.resets, stalled[..1]);
}

#[test]
fn client_that_keeps_up_with_a_long_stream_is_not_reset_before_stalled_ones() {
    let (mut c, _) = ensemble();
    let streaming = slow(&mut c, [copies(9)]);
    for _ in 0..20 {
        c.run(100);
        report(&mut c, streaming, unsent(100_000, 100_000));
        c.send_all(1, streaming, [copies(8)]);
        c.run(0);
    }
    let stalled = [(); 4].map(|()| slow(&mut c, [copies(5)]));
    c.run(300);
    report(&mut c, streaming, unsent(100_000, 100_000));
    c.send_all(1, streaming, [copies(10)]);
    c.run(0);
    assert_eq!(c.resets, stalled[..1]);
}

#[test]
fn deep_pipelines_together_get_backpressure_below_the_limit() {
    let (mut c, _) = ensemble();
    let conns = [(); 2].map(|()| slow(&mut c, (1..=2400).map(get)));
    for conn in conns {
        report(&mut c, conn, SocketEvent::Received(600));
    }
    assert_eq!((&c.commands[..], &c.resets[..]), (&[][..], &[][..]));
}

#[test]
fn value_counts_once_and_only_after_the_tree_has_replaced_it() {
    for (versions, has_resets) in [(1, false), (2, true)] {
        let (mut c, writer) = ensemble();
        for _ in 0..versions {
            for n in 0..40 {
                slow(&mut c, [get(n)]);
            }
            c.run(100);
            assert_eq!(c.resets, []);
            replace_values(&mut c, writer);
        }
        c.run(100);
        assert_eq!(!c.resets.is_empty(), has_resets, "{versions} versions");
    }
}

#[test]
fn upload_is_charged_as_it_arrives_and_reserves_little_unless_it_progresses() {
    let (mut c, healthy) = ensemble();
    let stalled = [(); 4].map(|()| c.connect(1, None).0);
    for conn in stalled {
        report(&mut c, conn, uploading(BUDGET, 10));
    }
    report(&mut c, healthy, uploading(50_000, 0));
    assert_eq!(
        (commands(&mut c, healthy), &c.resets[..]),
        (vec![SocketCommand::Admit], &[][..])
    );
    for conn in stalled {
        report(&mut c, conn, uploading(BUDGET, 40_000));
        c.run(150);
        assert_eq!(commands(&mut c, conn), [SocketCommand::Admit; 2]);
    }
    for conn in stalled {
        report(&mut c, conn, uploading(BUDGET, BUDGET - 1));
    }
    assert_eq!(c.resets, stalled[..1]);
}

#[test]
fn withheld_notifications_are_charged_like_unsent_ones() {
    let (mut c, writer) = ensemble();
    let conn = watcher(&mut c, writer, "/lock");
    c.run(TIMEOUT_MS / 2);
    notify(&mut c, writer, 290);
    assert_eq!(c.take(conn), []);
    notify(&mut c, writer, 20);
    let [ClientEvent::Closed(why)] = c.take(conn)[..] else {
        panic!("the connection is open");
    };
    assert!(why.contains("memory limit"), "{why}");
}

#[test]
fn reader_of_notifications_outlasts_a_late_ping_but_not_one_and_a_half_timeouts() {
    // Each case is the end of an outage, and the least silence that the connection survives, in tenths of the timeout.
    for (outage, survived) in [(0, 11), (5, 11), (8, 11), (u64::MAX, 8)] {
        let (mut c, writer) = ensemble();
        let conn = watcher(&mut c, writer, "/lock");
        notify(&mut c, writer, 100);
        // A cache has replies among its notifications.
        c.send_all(1, conn, (3..=100).map(|xid| (xid, exists("/", false))));
        for tenth in 1..=15 {
            c.run(TIMEOUT_MS / 10);
            if tenth >= outage {
                report(
                    &mut c,
                    conn,
                    unsent(1_000_000 - tenth * 20_000, 8_000 - tenth * 100),
                );
            }
            notify(&mut c, writer, 1);
            let is_reset = c.resets.contains(&conn);
            assert!(!is_reset || tenth > survived, "{tenth} after {outage}");
            assert!(is_reset || is_present(&mut c, writer, "/lock"));
        }
        assert!(!is_present(&mut c, writer, "/lock"), "after {outage}");
    }
}

#[test]
fn backlog_of_a_lock_holder_pauses_without_a_renewal_and_is_dropped_when_the_lease_lapses() {
    let (mut c, _) = ensemble();
    let conn = slow(&mut c, [(2, create("/lock", EPHEMERAL)), copies(5)]);
    c.loses_touches = Some(1);
    c.run(TIMEOUT_MS / 3);
    report(&mut c, conn, unsent(400_000, 400_000));
    assert_eq!(commands(&mut c, conn), [SocketCommand::PauseWrites(true)]);
    c.run_until(|c| c.resets.contains(&conn));
    let (other, _) = c.connect(3, None);
    c.send(3, other, 1, exists("/lock", false));
    assert_eq!(c.headers(other), [(1, 0)]);
}

#[test]
fn request_with_the_xid_of_a_notification_is_released_by_its_reply() {
    let (mut c, conn) = ensemble();
    c.send_all(1, conn, (0..300).map(|_| (-1, exists("/", false))));
    report(&mut c, conn, SocketEvent::Received(600));
    assert_eq!(commands(&mut c, conn), [SocketCommand::Admit]);
}

#[test]
fn throttle_delays_even_a_first_request_until_another_is_answered() {
    let mut c = Cluster::new(THREE);
    c.limits.flow.throttle = Some(1);
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    let [first, second] = [(); 2].map(|()| c.connect(1, None).0);
    for conn in [first, second] {
        report(&mut c, conn, SocketEvent::Received(600));
    }
    assert_eq!(commands(&mut c, first), [SocketCommand::Admit]);
    assert_eq!(commands(&mut c, second), [SocketCommand::Throttled]);
    c.send(1, first, 1, create("/a", 0));
    assert_eq!(commands(&mut c, second), [SocketCommand::Admit]);
}
