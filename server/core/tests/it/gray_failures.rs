//! Tests gray failures: servers that still respond, but whose disk hangs or whose quorum port is unreachable.

use zk_core::PeerEvent;
use zk_core::config::ClientLimits;
use zk_core::status::{DiskLag, TransferRefusal};

use crate::cluster::Cluster;
use crate::helpers::{THREE, create, three, write};

fn step_downs(c: &Cluster, sid: i64) -> usize {
    let is_step_down = |event: &PeerEvent| matches!(event, PeerEvent::DiskTooSlow { .. });
    c.events
        .iter()
        .filter(|(at, event)| *at == sid && is_step_down(event))
        .count()
}

#[test]
fn leader_with_a_hung_disk_keeps_leading_while_the_followers_commit() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    c.hang_disk(3);
    c.send(1, conn, 1, create("/a", 0));
    c.run(3000);
    assert_eq!((c.leader(), step_downs(&c, 3)), (Some(3), 0));
    c.send(1, conn, 2, create("/b", 0));
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    c.heal_disk(3);
    c.run(3000);
    assert!(c.status(3).serving);
    assert_eq!(c.durable(3), c.durable(1));
}

#[test]
fn leader_keeps_leading_while_all_disks_are_equally_slow() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    (1..=3).for_each(|sid| c.hang_disk(sid));
    c.send(1, conn, 1, create("/a", 0));
    c.run(1500);
    (1..=3).for_each(|sid| c.heal_disk(sid));
    c.run(100);
    assert_eq!(c.headers(conn), [(1, 0)]);
    assert_eq!((c.leader(), step_downs(&c, 3)), (Some(3), 0));
}

#[test]
fn writes_queued_for_a_hung_disk_are_bounded_in_every_server_role() {
    const BACKLOG_MAX: u64 = 10_000;
    for sick in [2, 3, 4] {
        let mut c = Cluster::new(&format!("{THREE}\nserver.4=d:2888:3888:observer"));
        c.limits = ClientLimits {
            disk_backlog_bytes: BACKLOG_MAX,
            ..ClientLimits::default()
        };
        (1..=4).for_each(|sid| c.start(sid));
        c.run(3000);
        assert_eq!(c.leader(), Some(3));
        let (conn, _) = c.connect(1, None);
        c.hang_disk(sick);
        for xid in 1..=200 {
            c.send(1, conn, xid, create(&format!("/{xid}"), 0));
            assert!(
                c.status(sick).disk_backlog_bytes < 2 * BACKLOG_MAX,
                "server {sick}"
            );
        }
        c.run(2900);
        let all: Vec<_> = (1..=200).map(|xid| (xid, 0)).collect();
        assert_eq!(c.headers(conn), all, "server {sick}");
        assert_eq!(step_downs(&c, sick), 1, "server {sick}");
        c.heal_disk(sick);
        c.run(3000);
        assert!(c.status(sick).serving, "server {sick}");
    }
}

#[test]
fn leader_reports_the_lag_of_its_own_disk_while_the_followers_commit() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    assert_eq!(c.status(3).disk_lag, DiskLag::default());
    c.hang_disk(3);
    c.send(1, conn, 1, create("/a", 0));
    let first = c.status(3).disk_lag;
    c.run(1500);
    c.send(1, conn, 2, create("/b", 0));
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    assert!(first.since.is_some());
    assert_eq!(c.status(3).disk_lag, DiskLag { txns: 2, ..first });
    c.heal_disk(3);
    c.run(100);
    assert_eq!(c.status(3).disk_lag, DiskLag::default());
}

#[test]
fn former_leader_that_lost_its_quorum_is_reelected_when_one_other_voter_returns() {
    let mut c = three();
    c.kill(1);
    c.kill(2);
    c.run(5000);
    c.start(1);
    c.run(2000);
    assert_eq!(c.leader(), Some(3), "{:#?}", c.trace);
}

#[test]
fn equally_slow_disks_elect_a_leader_at_the_first_attempt() {
    let mut c = three();
    (1..=3).for_each(|sid| c.hang_disk(sid));
    c.transfer(3, Some(2));
    // Let the disks flush twice, for `acceptedEpoch` and for `currentEpoch`. Each flush takes just under `initLimit`.
    for _ in 0..2 {
        c.run(4500);
        for sid in [1, 3, 2] {
            c.heal_disk(sid);
            c.hang_disk(sid);
            c.run(100);
        }
    }
    assert_eq!((c.leader(), c.status(2).epoch.0), (Some(2), 2));
}

#[test]
fn leadership_returns_to_the_old_leader_if_the_disk_of_the_transfer_target_hangs() {
    let mut c = three();
    c.hang_disk(2);
    c.transfer(3, Some(2));
    c.run(2000);
    assert_eq!((c.leader(), step_downs(&c, 2)), (Some(3), 1));
}

#[test]
fn a_reconnect_waits_only_for_the_writes_of_its_own_session() {
    for sid in [2, 3] {
        let mut c = three();
        let [(conn, writer), (_, idle)] = [(); 2].map(|()| c.connect(1, None));
        (1..=3).for_each(|sid| c.hang_disk(sid));
        c.send(1, conn, 1, create("/a", 0));
        assert_eq!(c.connect(sid, Some(&idle)).1.session, idle.session);
        assert_eq!(
            c.connect(sid, Some(&writer)).1.session,
            crate::cluster::NO_SESSION
        );
    }
}

/// Keeps the queue of unflushed writes full for 12 s. The disks of the servers `slow` flush every `flush_ms`, which is often
/// enough not to count as hung.
fn saturate(slow: &[i64], flush_ms: u64) -> Cluster {
    let mut c = Cluster::new(THREE);
    (c.sync_limit, c.session_timeout_ms) = (10, 20_000);
    c.limits.disk_backlog_bytes = 2000;
    (1..=3).for_each(|sid| c.start(sid));
    c.run(3000);
    let (conn, _) = c.connect(1, None);
    slow.iter().for_each(|sid| c.hang_disk(*sid));
    (1..=200).for_each(|xid| c.send(1, conn, xid, create(&format!("/{xid}"), 0)));
    for _ in 0..12_000 / flush_ms {
        c.run(flush_ms);
        for &sid in slow {
            c.heal_disk(sid);
            c.hang_disk(sid);
        }
    }
    c
}

#[test]
fn a_leader_whose_slow_disk_keeps_pausing_the_writes_steps_down() {
    let c = saturate(&[3], 2000);
    assert_eq!(step_downs(&c, 3), 1);
    assert_eq!(c.status(1).nodes, three().status(1).nodes + 200);
}

#[test]
fn leader_with_a_full_disk_queue_keeps_leading_if_write_pauses_are_short_or_no_quorum_is_faster() {
    for (slow, flush_ms) in [(&[3][..], 400), (&[2, 3], 2000), (&[1, 2, 3], 2000)] {
        let c = saturate(slow, flush_ms);
        assert!(c.status(3).disk_backlog_bytes > 1000, "{slow:?}");
        assert_eq!((c.leader(), step_downs(&c, 3)), (Some(3), 0), "{slow:?}");
    }
}

#[test]
fn leadership_goes_to_a_voter_that_a_quorum_can_reach() {
    let mut c = three();
    c.unreachable_port = Some(2);
    c.transfer(3, Some(2));
    write(&mut c, 1, "/during-the-search");
    c.run(5000);
    let reason = TransferRefusal::NoReachableSuccessor;
    assert!(
        c.events
            .contains(&(3, PeerEvent::TransferRefused { reason }))
    );
    assert_eq!((c.leader(), c.status(3).epoch.0), (Some(3), 1));

    c.transfer(3, None);
    c.run(500);
    assert_eq!((c.leader(), c.status(1).epoch.0), (Some(1), 2));
}
