//! Tests the flow control: when reads run, when sockets are read, and which connection is closed when a memory budget is full.

use zk_core::config::{ClientLimits, FlowLimits};
use zk_core::socket::{SocketCommand, SocketEvent, Unsent};
use zk_core::{ConnId, Input, SHED_REASON, ShedScope};
use zk_wire::Sid;
use zk_wire::client::{ReadOp, Request};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, create, exists};

const VALUE_BYTES: usize = 100_000;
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

fn unsent(bytes: u64, own_bytes: u64) -> SocketEvent {
    let values = Vec::new();
    SocketEvent::Unsent(Unsent {
        bytes,
        own_bytes,
        values,
    })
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
fn parked_requests_get_backpressure_and_run_beyond_the_window_only_once_their_client_stalls() {
    let (mut c, _) = ensemble();
    let conn = slow(&mut c, (1..=600).map(get));
    report(&mut c, conn, SocketEvent::Received(600));
    c.run(900);
    assert_eq!((c.headers(conn).len(), commands(&mut c, conn)), (2, vec![]));
    c.run(300);
    assert!(c.headers(conn).len() > 50);
    assert_eq!(commands(&mut c, conn), [SocketCommand::Admit]);
}

#[test]
fn paused_client_with_all_the_room_it_may_take_stays_connected_until_its_session_expires() {
    let (mut c, writer) = ensemble();
    c.leave(1, writer);
    let conn = slow(&mut c, (0..1500).map(|_| copies(1)));
    report(&mut c, conn, SocketEvent::Received(600));
    c.run(TIMEOUT_MS - 1000);
    assert_eq!((commands(&mut c, conn), &c.resets[..]), (vec![], &[][..]));
    c.run(4000);
    assert_eq!((c.status(1).sessions, &c.resets[..]), (0, &[conn][..]));
}

#[test]
fn herd_that_reads_gets_more_time_than_one_client_with_the_same_memory() {
    for (clients, count, must_pay) in [(11, 1, false), (1, 11, true)] {
        let (mut c, healthy) = ensemble();
        let herd: Vec<_> = (0..clients)
            .map(|_| slow(&mut c, [copies(count.min(6))]))
            .collect();
        let own_bytes = (count * VALUE_BYTES) as u64;
        for left in (1..=8).rev() {
            for conn in &herd {
                report(&mut c, *conn, unsent(left * 10_000, own_bytes));
            }
            c.send_all(1, healthy, [copies(1)]);
            c.run(500);
        }
        assert_eq!(!c.resets.is_empty(), must_pay, "{clients} clients");
    }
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
    let (mut c, _) = ensemble();
    let (conn, _) = c.connect(1, None);
    // A second connection fills the memory budget for requests. Its frame is complete, so the server does not close it as
    // stalled.
    let (other, _) = c.connect(1, None);
    report(&mut c, other, SocketEvent::Received(BUDGET));
    report(&mut c, conn, SocketEvent::Announced(50_000));
    c.run(TIMEOUT_MS * 3 / 4);
    assert_eq!(commands(&mut c, conn), []);
    report(&mut c, other, SocketEvent::Receiving);
    c.run(TIMEOUT_MS * 3 / 4);
    assert_eq!((c.status(1).sessions, c.take(conn)), (2, vec![]));
}

#[test]
fn reading_replies_keeps_a_session_alive_and_reading_nothing_ends_it() {
    let (mut c, _) = ensemble();
    let [reading, stalled] = [(); 2].map(|()| slow(&mut c, [copies(2)]));
    for left in (1..=6).rev() {
        c.run(TIMEOUT_MS / 4);
        report(&mut c, reading, unsent(left * 20_000, 200_000));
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
fn full_budget_delays_copies_but_not_values_and_then_stalled_clients_keep_a_quarter() {
    let (mut c, healthy) = ensemble();
    let [small, large, middle] = [1, 6, 4].map(|count| slow(&mut c, [copies(count)]));
    c.run(5000);
    assert_eq!(c.resets, [], "no request needs the memory");
    c.send_all(1, healthy, [get(5), copies(1)]);
    c.run(0);
    assert_eq!(c.headers(healthy), [(5, 0)]);
    c.run(100);
    assert_eq!(c.headers(healthy), [(1, 0)]);
    assert_eq!(
        c.resets,
        [large, middle],
        "{small:?} holds less than a quarter"
    );
}

#[test]
fn stalled_lock_holders_and_then_small_charges_get_the_quarter_that_they_fit_into() {
    const LOCK: i32 = EPHEMERAL;
    // Each client is (flags of the znode that it creates, values in its unread reply). `kept` is the index of the only
    // client that must stay connected.
    for (clients, kept) in [
        (vec![(0, 1), (0, 3), (0, 4), (LOCK, 2)], 3),
        (vec![(LOCK, 2), (LOCK, 3), (LOCK, 4), (LOCK, 1)], 3),
        (vec![(LOCK, 6), (0, 1), (0, 3)], 1),
    ] {
        let (mut c, healthy) = ensemble();
        let mut conns = Vec::new();
        for (n, &(flags, count)) in clients.iter().enumerate() {
            let path = format!("/client-{n}");
            conns.push(slow(&mut c, [(2, create(&path, flags)), copies(count)]));
        }
        c.send_all(1, healthy, [copies(1)]);
        c.run(2500);
        assert_eq!(c.headers(healthy), [(1, 0)]);
        conns.remove(kept);
        c.resets.sort_unstable();
        assert_eq!(c.resets, conns, "{clients:?}");
    }
}

#[test]
fn stalled_clients_pay_before_a_larger_one_that_reads() {
    let (mut c, healthy) = ensemble();
    let [stalled, reading] = [4, 7].map(|count| slow(&mut c, [copies(count)]));
    c.send_all(1, healthy, [copies(1)]);
    for left in (1..=6).rev() {
        c.run(500);
        report(&mut c, reading, unsent(left * 100_000, 700_000));
    }
    assert_eq!(
        (c.headers(healthy), &c.resets[..]),
        (vec![(1, 0)], &[stalled][..])
    );
}

#[test]
fn value_counts_once_and_only_after_the_tree_has_replaced_it() {
    for (distinct, must_pay) in [(4, false), (20, true)] {
        let (mut c, healthy) = ensemble();
        for n in 0..40 {
            slow(&mut c, [get(1 + n % distinct)]);
        }
        c.run(3000);
        c.send_all(1, healthy, [copies(1)]);
        c.run(0);
        assert_eq!(c.headers(healthy), [(1, 0)]);
        replace_values(&mut c, healthy);
        c.run(100);
        c.send_all(1, healthy, [get(5)]);
        c.run(3000);
        assert_eq!(c.headers(healthy), [(5, 0)]);
        assert_eq!(!c.resets.is_empty(), must_pay, "{distinct} values");
    }
}

#[test]
fn stalled_uploads_pay_when_another_needs_their_memory() {
    let (mut c, healthy) = ensemble();
    let (stalled, _) = c.connect(1, None);
    report(&mut c, stalled, SocketEvent::Announced(BUDGET));
    report(&mut c, healthy, SocketEvent::Announced(50_000));
    c.run(1900);
    assert_eq!(commands(&mut c, healthy), []);
    c.run(300);
    assert_eq!(
        (commands(&mut c, healthy), &c.resets[..]),
        (vec![SocketCommand::Admit], &[stalled][..])
    );
}

#[test]
fn backlog_of_a_lock_holder_pauses_without_a_renewal_and_is_dropped_when_the_lease_lapses() {
    let (mut c, _) = ensemble();
    let conn = slow(&mut c, [(2, create("/lock", EPHEMERAL)), copies(5)]);
    c.loses_touches = Some(1);
    c.run(TIMEOUT_MS / 3);
    report(&mut c, conn, unsent(400_000, 500_000));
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
