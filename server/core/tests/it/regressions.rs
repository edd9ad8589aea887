//! Regression tests for bugs that the simulator found, with each fault injected at the exact step that triggers the
//! bug.

use zk_core::{ElectionCause, HistoryState, Input};
use zk_wire::election::ServerState;
use zk_wire::quorum::Packet;
use zk_wire::{Epoch, Sid, Zxid};

use crate::cluster::Cluster;
use crate::helpers::{THREE, create, exists, three, write};

/// A duration that is long enough for several elections.
const LONG_MS: u64 = 10_000;

/// Whether the next input is a LEADERINFO packet with `epoch`.
fn announces(c: &Cluster, epoch: u32) -> bool {
    let Some((_, Input::LeaderPacket { packet, .. })) = c.next() else {
        return false;
    };
    matches!(packet, Packet::LeaderInfo(new) if new.0 == epoch)
}

/// The second highest of `voters` tries to lead twice. Each time, the power fails after it has stored its new
/// `acceptedEpoch` and before any learner has received it. The other servers then establish a lower epoch without it.
#[track_caller]
fn check_unannounced_epoch(voters: i64) {
    let line = |sid| format!("server.{sid}=h{sid}:2888:3888\n");
    let mut c = Cluster::new(&(1..=voters).map(line).collect::<String>());
    let all: Vec<i64> = (1..=voters).collect();
    let (last, one) = (voters, voters - 1);
    let without = |gone: i64| all.iter().copied().filter(move |sid| *sid != gone);
    for sid in &all {
        c.start(*sid);
    }
    c.run(LONG_MS);
    assert_eq!((c.leader(), c.status(one).epoch.0), (Some(last), 1));
    c.power_fails(&all);
    for epoch in [2, 3] {
        for sid in without(last) {
            c.start(sid);
        }
        c.run_until(|c| announces(c, epoch));
        c.power_fails(&without(last).collect::<Vec<_>>());
        assert_eq!(c.promised(one).0, epoch);
    }
    for sid in without(one) {
        assert_eq!(c.promised(sid).0, 1, "server {sid} heard of nothing");
        c.start(sid);
    }
    c.run(LONG_MS);
    assert_eq!((c.leader(), c.status(last).epoch.0), (Some(last), 2));
    let (conn, _) = c.connect(last, None);
    c.send(last, conn, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);

    c.boot(one);
    c.run_slowly(200);
    let trace = c.trace.join("\n");
    let refused = format!("{one} closes: the leader's epoch 2 is older than the accepted epoch 3");
    assert!(trace.contains(&refused), "{trace}");
    assert!(!c.status(one).serving);
    c.run_slowly(LONG_MS);
    for sid in &all {
        let status = c.status(*sid);
        assert!(status.serving && status.epoch.0 > 3, "{sid}: {status:?}");
    }
    let (conn, _) = c.connect(one, None);
    c.send(one, conn, 1, exists("/a", false));
    c.send(one, conn, 2, create("/b", 0));
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
}

#[test]
fn voter_of_three_that_accepted_an_unestablished_epoch_rejoins_the_quorum() {
    check_unannounced_epoch(3);
}

#[test]
fn voter_of_five_that_accepted_an_unestablished_epoch_rejoins_the_quorum() {
    check_unannounced_epoch(5);
}

/// Whether the next input tells server 3 that server `from` follows it.
fn learns_that_it_leads(c: &Cluster, from: i64) -> bool {
    let Some((
        3,
        Input::Notification {
            from: who,
            notification,
            ..
        },
    )) = c.next()
    else {
        return false;
    };
    (*who, notification.state, notification.vote.leader)
        == (Sid(from), ServerState::Following, Some(Sid(3)))
}

/// Servers 2 and 3 have `/a`, and server 1 is empty. Server 3 is elected and loses its disk at that moment. It restarts
/// while the others still try to connect to it, and then server 2 fails.
fn elected_and_emptied() -> Cluster {
    let mut c = Cluster::new(THREE);
    c.autocreate = false;
    for sid in [1, 2, 3] {
        c.start(sid);
        c.bootstrap(sid);
        if sid == 1 {
            c.kill(1);
        }
    }
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(3));
    let (conn, _) = c.connect(2, None);
    c.send(2, conn, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
    c.power_fails(&[2, 3]);

    for sid in [1, 2] {
        c.start(sid);
    }
    c.boot(3);
    c.power_fails(&[3]);
    for sid in [1, 2] {
        let status = c.status(sid);
        let follows = (status.state, status.leader);
        assert_eq!(follows, (ServerState::Following, Some(Sid(3))), "{sid}");
    }
    c.wipe(3);
    c.boot(3);
    assert_eq!(c.status(3).history, HistoryState::Lost);
    for from in [1, 2] {
        c.run_until(|c| learns_that_it_leads(c, from));
    }
    c.power_fails(&[2]);
    c.run(LONG_MS);
    c
}

#[test]
fn server_wiped_right_after_winning_an_election_does_not_become_leader() {
    let mut c = elected_and_emptied();
    assert_eq!(c.leader(), None, "neither 1 nor 3 has what was written");
    c.start(2);
    c.run(LONG_MS);
    assert_eq!(
        (c.leader(), c.status(3).history),
        (Some(2), HistoryState::Whole)
    );
    let (conn, _) = c.connect(3, None);
    c.send(3, conn, 1, exists("/a", false));
    assert_eq!(c.headers(conn), [(1, 0)]);
}

#[test]
fn successor_counts_a_follower_whose_snapshot_is_from_an_epoch_without_transactions() {
    let mut c = three();
    c.kill(1);
    write(&mut c, 3, "/a");
    (2..=3).for_each(|sid| c.kill(sid));
    c.put_disk(3, c.disk(3).compacted());
    (2..=3).for_each(|sid| c.start(sid));
    c.run(500);
    c.start(1);
    c.run(100);
    assert_eq!(c.status(1).zxid_logged, Zxid::new(Epoch(2), 0));
    let transfer = Input::Transfer {
        to: Some(Sid(2)),
        timeout_ms: 1000,
        cause: ElectionCause::Transfer,
    };
    c.deliver((Sid(3), transfer));
    c.run_until(|c| c.status(1).leader == Some(Sid(2)));
    c.kill(3);
    c.run(100);
    assert!(c.status(1).serving && c.leader() == Some(2));
}
