//! Tests client connections that are suspended and resumed during an election or a leadership transfer.

use zk_core::ConnId;
use zk_wire::client::{ConnectResponse, Request};

use crate::cluster::{ClientEvent, Cluster, NO_SESSION};
use crate::helpers::{THREE, create, exists};
use crate::syncs::five;

const UNKNOWABLE: ClientEvent = ClientEvent::Closed(
    "it is unknown whether its last requests were carried out before the leader changed",
);
const LOST: ClientEvent = ClientEvent::Closed("this server lost its leader");
pub(crate) const MOVED: ClientEvent =
    ClientEvent::Closed("its session may have moved to another server during the leader change");

/// Starts three members with server 3 as the leader, and connects a client to each. Connections stay open without a leader even
/// on an isolated server, as if `quorate.hold.timeMaxMs` were set.
fn three() -> (Cluster, [ConnId; 3]) {
    let mut c = Cluster::new(THREE);
    c.hold.waits_if_isolated = true;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    let conns = [1, 2, 3].map(|sid| c.connect(sid, None).0);
    (c, conns)
}

#[test]
fn reconnect_to_a_closed_session_is_refused_only_after_a_quorum_confirms_the_leader() {
    for sid in [1, 5] {
        let mut c = five(&[]);
        let (old, session) = c.connect(sid, None);
        c.send(sid, old, 1, Request::CloseSession);
        (2..=4).for_each(|sid| c.pause(sid));
        let (new, answer) = c.connect(sid, Some(&session));
        assert_eq!(answer.read_only, None, "{sid} has answered");
        c.resume(2, |_| {});
        let refusal = ClientEvent::Frame(ConnectResponse::refusal(Some(false)).encode());
        assert_eq!(
            c.take(new),
            [refusal, ClientEvent::Closed("the session has expired")]
        );
    }
}

#[test]
fn write_that_never_reached_the_dead_leader_is_resubmitted_to_the_next() {
    // Server 2 will be the next leader, so this covers a client of a follower and a client of the new leader.
    for sid in [1, 2] {
        let (mut c, _) = three();
        let (conn, _) = c.connect(sid, None);
        let asks = format!("{sid} says REQUEST");
        c.send_until(sid, conn, (1, create("/a", 0)), &asks);
        c.kill(3);
        c.run(2000);
        assert_eq!(c.leader(), Some(2));
        assert_eq!(c.full_headers(conn), [(1, 0x2_0000_0001, 0)], "of {sid}");
    }
}

#[test]
fn write_committed_across_a_leader_change_is_answered_from_the_history() {
    let (mut c, [one, ..]) = three();
    c.send(1, one, 1, exists("/a", true));
    c.take(one);
    c.cut_off(2);
    let before = c.status(1).zxid_applied.as_u64();
    // Hang the leader's disk. A follower that knew the write to be on that disk could commit it without waiting for COMMIT.
    c.hang_disk(3);
    c.send_until(1, one, (2, create("/a", 0)), "1 says Ack");
    assert_eq!(c.status(1).zxid_applied.as_u64(), before);
    c.kill(3);
    assert_eq!(c.take(one), [], "nobody can know yet that it is committed");
    c.end_cut_off(2);
    c.run(2900);
    assert_eq!(
        c.full_headers(one),
        [(-1, before + 1, 0), (2, before + 1, 0)]
    );
}

#[test]
fn requests_queued_for_a_new_leader_stop_counting_toward_the_limit_when_their_client_disconnects() {
    let mut c = Cluster::new(THREE);
    c.hold.requests_max = 2;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    let [first, second] = [(); 2].map(|()| c.connect(1, None).0);
    c.kill(2);
    c.kill(3);
    for xid in [1, 2] {
        c.send(1, first, xid, exists("/w", false));
    }
    c.leave(1, first);
    for xid in [1, 2] {
        c.send(1, second, xid, exists("/w", false));
    }
    assert_eq!(c.take(second), [], "two are held, as many as may be");
    c.send(1, second, 3, exists("/w", false));
    let closed = ClientEvent::Closed(
        "too many requests were waiting for a leader (quorate.hold.requestsMax)",
    );
    assert_eq!(c.take(second), [closed]);
}

#[test]
fn client_of_a_leaderless_server_is_disconnected_after_half_its_session_timeout() {
    let (mut c, [one, ..]) = three();
    for sid in [2, 3] {
        c.kill(sid);
    }
    c.run(2900);
    assert_eq!(c.take(one), []);
    c.run(200);
    let closed = ClientEvent::Closed("there was no leader for too long (quorate.hold.timeMaxMs)");
    assert_eq!(c.take(one), [closed]);
}

#[test]
fn client_of_a_leaderless_server_is_disconnected_at_the_configured_time_even_after_a_process_pause()
{
    for stands_still in [false, true] {
        let mut c = Cluster::new(THREE);
        c.hold.time_max_ms = 1500;
        c.hold.waits_if_isolated = true;
        (1..=3).for_each(|sid| c.start(sid));
        c.run(3000);
        let (conn, _) = c.connect(1, None);
        (2..=3).for_each(|sid| c.kill(sid));
        if stands_still {
            c.stall(2000);
        } else {
            c.run(1499);
        }
        assert_eq!(c.take(conn), []);
        c.run(1);
        let closed =
            ClientEvent::Closed("there was no leader for too long (quorate.hold.timeMaxMs)");
        assert_eq!(c.take(conn), [closed]);
    }
}

#[test]
fn leader_loss_closes_connections_but_keeps_sessions_if_waiting_for_a_leader_is_disabled() {
    let mut c = Cluster::new(THREE);
    c.hold.time_max_ms = 0;
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    let (conn, session) = c.connect(1, None);
    c.kill(3);
    assert_eq!(c.take(conn), [LOST]);
    assert_eq!(c.status(1).connections, 0);
    c.run(2000);
    assert_eq!(c.connect(1, Some(&session)).1.session, session.session);
}

/// Breaks the link from server 1 to its leader, and pauses server 1 as soon as it has started an election.
pub(crate) fn isolate_server_1(c: &mut Cluster) {
    let before = c.trace.len();
    c.link_breaks(1);
    c.run_until(|c| {
        let mut since = c.trace[before..].iter();
        since.any(|line| line.starts_with("1 is Looking"))
    });
    c.pause(1);
}

#[test]
fn rejoining_the_same_leader_closes_only_connections_with_in_flight_writes() {
    let (mut c, [reads, ..]) = three();
    let (writes, _) = c.connect(1, None);
    c.send_until(1, writes, (1, create("/once-", 2)), "1 says REQUEST");
    isolate_server_1(&mut c);
    c.resume(1, |_| {});
    c.run(2000);
    assert_eq!(c.take(writes), [UNKNOWABLE]);
    c.send(1, reads, 1, exists("/", false));
    assert_eq!(c.headers(reads), [(1, 0)], "the others go on");
}

#[test]
fn connection_awaiting_a_leader_is_closed_without_executing_its_requests_if_its_session_moved() {
    let (mut c, _) = three();
    let [(closes, first), (silent, second)] = [(); 2].map(|()| c.connect(1, None));
    isolate_server_1(&mut c);
    let [(one, _), (two, _)] = [first, second].map(|session| c.connect(2, Some(&session)));
    c.send(2, two, 1, create("/a", 0));
    c.send(1, closes, 1, Request::CloseSession);
    c.resume(1, |_| {});
    c.run(2000);
    assert_eq!(c.take(closes), [UNKNOWABLE]);
    assert_eq!(c.take(silent), [UNKNOWABLE], "it wrote elsewhere");
    c.send(2, one, 1, create("/b", 0));
    assert_eq!([one, two].map(|conn| c.headers(conn)), [[(1, 0)]; 2]);
}

#[test]
fn connection_with_watches_awaiting_a_leader_is_closed_after_a_snap_sync() {
    let mut c = crate::helpers::three();
    // Make server 2 catch up by a snapshot, so that it cannot send server 1 a DIFF later.
    c.kill(2);
    let [watches, writes] = [1, 3].map(|sid| c.connect(sid, None).0);
    let write = |c: &mut Cluster, name: &str| {
        for xid in 1..=600 {
            c.send(3, writes, xid, create(&format!("/{name}{xid}"), 0));
        }
    };
    write(&mut c, "a");
    c.start(2);
    c.run(1000);
    c.send(1, watches, 1, exists("/b1", true));
    assert_eq!(c.headers(watches), [(1, -101)]);
    isolate_server_1(&mut c);
    c.transfer(3, Some(2));
    write(&mut c, "b");
    c.resume(1, |_| {});
    c.run(2000);
    let trace = c.trace.join("\n");
    assert!(trace.contains("2 says SNAP") && c.status(1).serving);
    assert_eq!(c.take(watches), [UNKNOWABLE]);
}

/// Also covers a leader that does not tell its followers when a session moves to another server, such as an Apache server.
#[test]
fn old_connection_of_a_moved_session_is_not_kept_open_on_leader_loss() {
    for is_notified in [true, false] {
        let mut c = Cluster::new(THREE);
        c.transfer = is_notified;
        (1..=3).for_each(|sid| c.start(sid));
        c.run(3000);
        let (old, session) = c.connect(1, None);
        let (new, _) = c.connect(2, Some(&session));
        if !is_notified {
            c.send(2, new, 1, create("/a", 0));
            assert_eq!(c.headers(new), [(1, 0)]);
        }
        assert_eq!(c.take(old), []);
        c.kill(3);
        assert_eq!(c.take(old), [LOST], "reported: {is_notified}");
        c.run(2000);
        c.send(2, new, 2, create("/b", 0));
        assert_eq!(c.headers(new), [(2, 0)]);
    }
}

#[test]
fn rejoining_server_closes_connections_of_sessions_that_moved_meanwhile() {
    let (mut c, [stays, ..]) = three();
    let (old, session) = c.connect(1, None);
    isolate_server_1(&mut c);
    let (new, _) = c.connect(2, Some(&session));
    c.resume(1, |_| {});
    c.run(2000);
    assert!(c.status(1).serving);
    assert_eq!(c.take(old), [MOVED]);
    assert_eq!([stays, new].map(|conn| c.take(conn)), [[], []]);
}

#[test]
fn old_connection_of_a_session_that_moved_without_writing_is_closed_on_transfer() {
    let (mut c, [stays, ..]) = three();
    let (old, session) = c.connect(1, None);
    c.transfer(3, Some(2));
    c.run(100);
    let (new, _) = c.connect(3, Some(&session));
    c.transfer(2, Some(3));
    c.run(100);
    assert_eq!(c.take(old), [LOST]);
    assert_eq!([stays, new].map(|conn| c.take(conn)), [[], []]);
}

#[test]
fn client_that_reconnected_with_a_write_in_flight_stays_connected_across_the_election() {
    let (mut c, _) = three();
    let (first, session) = c.connect(1, None);
    c.send_until(1, first, (1, create("/a", 0)), "1 says REQUEST");
    let (second, _) = c.connect(1, Some(&session));
    c.kill(3);
    c.send(1, second, 1, exists("/a", false));
    c.run(2000);
    assert_eq!(c.headers(second), [(1, 0)]);
}

/// The `createSession` commits only after the leader has gone too long without confirming its quorum, so that leader cannot
/// answer the requests that follow it.
#[test]
fn requests_pipelined_after_the_connect_request_wait_for_the_next_leader() {
    let line = |sid| format!("server.{sid}=h{sid}:2888:3888\n");
    let mut c = Cluster::new(&(1..=5).map(line).collect::<String>());
    (c.session_timeout_ms, c.hold.waits_if_isolated) = (20_000, true);
    (1..=5).for_each(|sid| c.start(sid));
    c.run(3000);
    assert_eq!(c.leader(), Some(5));
    (2..=4).for_each(|sid| c.pause(sid));
    let (conn, _) = c.connect(5, None);
    let path = Some("/".to_owned());
    c.send_all(
        5,
        conn,
        [(1, Request::Sync { path }), (2, exists("/a", false))],
    );
    // Pause server 1, so that no quorum answers when the leader checks that it still has followers.
    c.pause(1);
    c.stall(3000);
    c.resume(2, |_| {});
    c.run(3000);
    assert!(!c.status(5).serving, "it leads no more");
    let [ClientEvent::Frame(welcome)] = &c.take(conn)[..] else {
        panic!("not one answer")
    };
    let session = ConnectResponse::decode(welcome.clone()).unwrap().session;
    assert_ne!(session, NO_SESSION);
    for sid in [1, 3, 4] {
        c.resume(sid, |_| {});
    }
    c.run(2000);
    assert_eq!(c.headers(conn), [(1, 0), (2, -101)]);
}

#[test]
fn a_ping_during_a_long_election_is_answered_when_the_lease_is_renewed() {
    let (mut c, [pings, ..]) = three();
    c.send(1, pings, 9, create("/lock", 1));
    assert_eq!(c.headers(pings), [(9, 0)]);
    let silent = c.connect(1, None).0;
    c.cut_off(2);
    c.kill(3);
    c.run(1300);
    c.send(1, pings, -2, Request::Ping);
    c.send(1, pings, 1, create("/a", 0));
    assert_eq!(c.headers(pings), []);
    c.end_cut_off(2);
    c.run(1600);
    assert_eq!(c.headers(pings), [(-2, 0), (1, 0)]);
    assert_eq!(c.take(silent), []);
}

#[test]
fn write_truncated_from_the_old_leader_is_executed_once_and_clients_stay_connected() {
    let (mut c, [.., writes]) = three();
    let looks = c.connect(3, None).0;
    c.kill(1);
    c.kill(2);
    // The leader logs this write without a quorum, and has to truncate it later.
    c.send(3, writes, 1, create("/once-", 2));
    assert_eq!(c.take(writes), []);
    c.cut_off(3);
    c.start(1);
    c.start(2);
    c.run(1500);
    assert_eq!(c.leader(), Some(2));
    c.end_cut_off(3);
    c.run(1000);
    let trace = c.trace.join("\n");
    assert!(trace.contains("Trunc"), "{trace}");
    assert_eq!(c.headers(writes), [(1, 0)], "{trace}");
    for (xid, path, err) in [(2, "/once-0000000000", 0), (3, "/once-0000000001", -101)] {
        c.send(3, looks, xid, exists(path, false));
        assert_eq!(c.headers(looks), [(xid, err)], "{path}");
    }
}

#[test]
fn leadership_transfers_to_a_snap_synced_follower_before_the_epochs_first_write() {
    let (mut c, [.., three]) = three();
    c.send(3, three, 1, create("/a", 0));
    (1..=3).for_each(|sid| c.kill(sid));
    (1..=2).for_each(|sid| c.wipe(sid));
    (1..=3).for_each(|sid| c.start(sid));
    c.run(1000);
    assert!(c.status(1).serving, "{}", c.trace.join("\n"));
    let status = c.status(3);
    assert_eq!((status.zxid_logged.epoch().0, status.epoch.0), (1, 2));
    c.transfer(3, Some(1));
    assert_eq!(c.leader(), Some(1), "{}", c.trace.join("\n"));
    c.run(200);
    let (conn, _) = c.connect(3, None);
    c.send(3, conn, 1, create("/b", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
}

#[test]
fn former_leader_is_cleared_to_shut_down_only_once_the_other_voters_form_a_quorum() {
    let (mut c, _) = three();
    c.kill(1);
    c.transfer(3, None);
    assert_eq!(c.leader(), Some(2));
    c.ask_to_leave(3);
    let may_leave = |c: &Cluster| c.trace.iter().any(|s| s.contains("3: MayLeave"));
    assert!(!may_leave(&c), "server 2 alone is no quorum");
    c.start(1);
    c.run(3000);
    assert!(may_leave(&c), "{}", c.trace.join("\n"));
}

#[test]
fn transfer_to_an_unsynced_voter_is_refused_and_the_leader_keeps_serving() {
    let (mut c, [.., three]) = three();
    c.kill(1);
    c.transfer(3, Some(1));
    assert_eq!(c.leader(), Some(3));
    let refused = "UnfitSuccessor(Sid(1))";
    assert!(c.trace.iter().any(|s| s.contains(refused)));
    c.send(3, three, 1, create("/a", 0));
    assert_eq!(c.headers(three), [(1, 0)]);
}

#[test]
fn pipelined_writes_all_succeed_in_order_across_several_epoch_rollovers() {
    let mut c = Cluster::new("server.1=a:2888:3888");
    c.roll_over_at = 4;
    c.start(1);
    c.run(3000);
    let (conn, _) = c.connect(1, None);
    let writes = (1..=20).map(|xid| (xid, create(&format!("/n{xid}"), 0)));
    c.send_all(1, conn, writes.collect::<Vec<_>>());
    c.run(3000);
    let all: Vec<_> = (1..=20).map(|xid| (xid, 0)).collect();
    assert_eq!(c.headers(conn), all);
    assert!(c.status(1).epoch.0 > 3);
}

/// Starts three members that roll over to a new epoch after `zxids` transactions.
fn with_epochs_of(zxids: u32) -> Cluster {
    let mut c = Cluster::new(THREE);
    c.roll_over_at = zxids;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    c
}

/// The `createSession` has the epoch's last zxid, so its commit also makes the leader start a new epoch.
#[test]
fn request_pipelined_after_connect_survives_a_rollover_caused_by_create_session() {
    let mut c = with_epochs_of(2);
    c.connect(1, None);
    let conn = c.begin_to_connect(3, None);
    c.send(3, conn, 1, create("/a", 0));
    c.run(1000);
    assert_eq!(c.full_headers(conn)[1..], [(1, 0x2_0000_0001, 0)]);
}

#[test]
fn by_default_an_isolated_server_disconnects_its_clients_after_one_second() {
    let mut c = crate::helpers::three();
    let (conn, _) = c.connect(1, None);
    (2..=3).for_each(|sid| c.kill(sid));
    c.run(999);
    assert_eq!(c.take(conn), []);
    c.run(1);
    assert!(matches!(c.take(conn)[..], [ClientEvent::Closed(_)]));
}

#[test]
fn by_default_a_client_stays_connected_through_a_slow_leader_change_and_its_write_succeeds() {
    let mut c = crate::helpers::three();
    let (conn, _) = c.connect(1, None);
    c.hang_disk(2);
    c.kill(3);
    c.send(1, conn, 1, create("/a", 0));
    c.run(2500);
    c.heal_disk(2);
    c.run(0);
    assert_eq!(c.headers(conn), [(1, 0)]);
}
