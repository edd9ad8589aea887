//! Tests failure detection by heartbeats: how fast a lost server is detected, and that short pauses are tolerated.

use zk_core::Input;
use zk_wire::client::Request;

use crate::cluster::Cluster;
use crate::helpers::{THREE, create, exists};

/// Starts three servers with a `syncLimit` of ten seconds, so that only heartbeats can detect a failure quickly.
fn with_heartbeats(heartbeat_timeout_ms: u64) -> Cluster {
    let mut c = Cluster::new(THREE);
    c.sync_limit = 10;
    c.heartbeat_timeout_ms = heartbeat_timeout_ms;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c
}

#[test]
fn leader_detects_quorum_loss_by_heartbeat_timeout_and_refuses_new_clients() {
    let mut c = with_heartbeats(2000);
    c.pause(1);
    c.run(5000);
    assert_eq!(c.leader(), Some(3), "a quorum is left");
    c.pause(2);
    c.run(2200);
    assert!(c.status(3).learners.iter().all(|learner| !learner.synced));
    // The leader refuses new clients only after another tick, in case its followers are only paused.
    c.run(1000);
    c.connect(3, None);
    assert_eq!(
        c.refused_connect,
        [crate::cluster::ClientEvent::Closed(
            "this leader has lost its quorum"
        )]
    );
    (1..=2).for_each(|sid| c.resume(sid, |_| ()));
    c.run(1000);
    assert_eq!(
        (c.leader(), c.status(3).epoch.0),
        (Some(3), 1),
        "no election"
    );
}

#[test]
fn dead_session_expires_although_every_leader_pauses_beyond_the_heartbeat_timeout() {
    let mut c = with_heartbeats(2000);
    c.session_timeout_ms = 20_000;
    let (holder, _) = c.connect(1, None);
    c.send(1, holder, 1, create("/lock", 1));
    assert_eq!(c.headers(holder), [(1, 0)]);
    c.leave(1, holder);
    for _ in 0..6 {
        let leader = c.leader().unwrap();
        c.pause(leader);
        c.run(2600);
        c.resume(leader, |_| ());
        c.run(7400);
    }
    assert_eq!(c.status(1).sessions, 0);
}

#[test]
fn without_heartbeats_a_silent_leader_is_replaced_only_after_sync_limit() {
    let mut c = with_heartbeats(0);
    c.pause(3);
    c.run(8000);
    assert_eq!(c.status(1).leader.map(|sid| sid.0), Some(3));
    c.run(3000);
    assert_eq!(c.leader(), Some(2));
}

#[test]
fn pause_shorter_than_the_heartbeat_timeout_causes_no_election() {
    let mut c = with_heartbeats(2000);
    for sid in [1, 2, 3, 3, 2, 1] {
        c.pause(sid);
        c.run(1500);
        c.resume(sid, |_| ());
        c.run(1000);
        assert_eq!(c.leader(), Some(3), "after {sid}");
    }
    assert_eq!(c.status(3).epoch.0, 1);
}

#[test]
fn only_the_time_with_a_quorum_counts_against_a_session_also_across_repeated_losses() {
    let mut c = with_heartbeats(1000);
    c.kill(2);
    c.session_timeout_ms = 4000;
    let (holder, _) = c.connect(3, None);
    c.send(3, holder, 1, crate::helpers::create("/lock", 1));
    c.leave(3, holder);
    let is_locked = |c: &Cluster| c.peer(3).database().session_count() > 0;
    let mut rounds = 0;
    while is_locked(&c) && rounds < 10 {
        c.pause(1);
        c.run(c.heartbeat_timeout_ms + 600);
        c.resume(1, |_| {});
        c.run(1000);
        rounds += 1;
    }
    assert_eq!(c.leader(), Some(3));
    assert!((4..=7).contains(&rounds), "{rounds}");
}

#[test]
fn simultaneous_pause_of_all_servers_causes_no_election() {
    let mut c = with_heartbeats(2000);
    for ms in [3000, 30_000, 300_000] {
        c.stall(ms);
        c.run(3000);
        assert_eq!((c.leader(), c.status(3).epoch.0), (Some(3), 1), "{ms}");
    }
}

#[test]
fn leader_deposed_during_a_pause_serves_no_stale_read_after_a_sync() {
    let mut c = with_heartbeats(2000);
    let sync = || Request::Sync {
        path: Some("/".into()),
    };
    let (reader, _) = c.connect(3, None);
    c.send(3, reader, 1, sync());
    assert_eq!(c.headers(reader), [(1, 0)], "who is sure answers at once");
    c.pause(3);
    c.run(3000);
    let (writer, _) = c.connect(2, None);
    c.send(2, writer, 1, create("/new", 0));
    assert_eq!(c.headers(writer), [(1, 0)]);
    c.send(3, reader, 2, sync());
    c.send(3, reader, 3, exists("/new", false));
    // The old leader receives its client's requests before it learns that its followers have left.
    let is_client = |input: &Input| matches!(input, Input::ClientFrame { .. });
    c.resume(3, |waiting| {
        let (first, then): (Vec<_>, Vec<_>) = waiting.drain(..).partition(is_client);
        waiting.extend(first);
        waiting.extend(then);
    });
    c.run(1000);
    assert_eq!(c.headers(reader), [(2, 0), (3, 0)]);
}

#[test]
fn a_silent_follower_keeps_its_link_and_its_writes_until_the_sync_limit() {
    let mut c = with_heartbeats(2000);
    let (conn, _) = c.connect(1, None);
    c.begin_to_send(1, conn, [(1, create("/a", 0))]);
    c.pause(1);
    c.run(4000);
    assert_eq!(c.status(3).learners.iter().filter(|l| l.synced).count(), 1);
    c.resume(1, |_| ());
    assert_eq!(c.headers(conn), [(1, 0)]);
    assert_eq!(c.status(3).learners.iter().filter(|l| l.synced).count(), 2);
}

#[test]
fn no_server_gives_up_its_role_if_no_other_leader_can_be_elected() {
    for silent in [1, 3] {
        let mut c = with_heartbeats(2000);
        c.kill(2);
        c.pause(silent);
        c.run(8000);
        c.resume(silent, |_| ());
        c.run(1000);
        assert_eq!((c.leader(), c.status(3).epoch.0), (Some(3), 1), "{silent}");
    }
}

#[test]
fn no_session_expires_while_the_leader_refuses_reconnects() {
    let mut c = with_heartbeats(2000);
    let (_, session) = c.connect(3, None);
    (1..=2).for_each(|sid| c.pause(sid));
    c.run(8500);
    (1..=2).for_each(|sid| c.resume(sid, |_| ()));
    c.run(3000);
    assert_eq!(c.connect(3, Some(&session)).1.session, session.session);
}

#[test]
fn a_leader_that_sends_but_hears_nothing_is_replaced_in_about_two_seconds() {
    let mut c = with_heartbeats(2000);
    c.deaf = Some(3);
    c.run(2500);
    assert_eq!(c.leader(), Some(2));
}

#[test]
fn leader_that_stops_receiving_before_the_first_heartbeat_is_replaced_in_two_seconds() {
    let mut c = with_heartbeats(2000);
    c.power_fails(&[1, 2, 3]);
    (1..=3).for_each(|sid| c.boot(sid));
    c.run_until(|c| c.status(3).learners.iter().filter(|l| l.synced).count() == 2);
    c.deaf = Some(3);
    // Also lose the heartbeats that are already on their way.
    c.pause(3);
    c.run(0);
    c.resume(3, |waiting| {
        waiting.retain(|input| !matches!(input, Input::LearnerPacket { .. }))
    });
    c.run(2500);
    assert_eq!(c.leader(), Some(2));
}
