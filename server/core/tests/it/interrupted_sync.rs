//! Tests learners whose synchronization is slow, or is interrupted by the loss of the leader.

use zk_core::{ConnId, Input};
use zk_wire::Zxid;
use zk_wire::quorum::Packet;

use crate::cluster::Cluster;
use crate::helpers::{create, three};

/// Returns a cluster and a client of its leader, server 3. Server 1 is starting, and lags by more than the leader's
/// in-memory history, so it needs a snapshot.
fn far_behind() -> (Cluster, ConnId) {
    let mut c = three();
    c.kill(1);
    let (conn, _) = c.connect(3, None);
    for xid in 1..=600 {
        c.send(3, conn, xid, create(&format!("/n{xid}"), 0));
    }
    c.take(conn);
    c.boot(1);
    (c, conn)
}

/// Whether the next input is a NEWLEADER packet for server 1.
fn is_new_leader(next: Option<(i64, &Input)>) -> bool {
    let Some((1, Input::LeaderPacket { packet, .. })) = next else {
        return false;
    };
    matches!(packet, Packet::NewLeader { .. })
}

fn is_proposal(input: &Input) -> bool {
    if let Input::LeaderPacket { packet, .. } = input {
        matches!(packet, Packet::Proposal { .. })
    } else {
        false
    }
}

/// Breaks the link of learner `sid` now, and checks that it enters the next election with the last zxid that is on its disk.
#[track_caller]
fn break_link(c: &mut Cluster, sid: i64) {
    c.link_breaks(sid);
    let before = c.trace.len();
    let looks = format!("{sid} is Looking, election, leader nobody");
    c.run_until(|c| c.trace[before..].contains(&looks));
    assert_eq!(c.status(sid).zxid_logged, c.durable(sid));
}

#[test]
fn interrupted_snap_sync_leaves_the_in_memory_database_unchanged() {
    let (mut c, _) = far_behind();
    let state = |c: &Cluster| (c.status(1).zxid_applied, c.status(1).digest);
    let before = state(&c);
    c.run_until(|c| is_new_leader(c.next()));
    assert!(c.trace.iter().any(|line| line.contains("says SNAP")));
    break_link(&mut c, 1);
    assert_eq!(state(&c), before);
    c.run(1000);
    let digests = [1, 3].map(|sid| c.status(sid).digest);
    assert_eq!(digests[0], digests[1], "the next snapshot is taken");
}

#[test]
fn trunc_that_completes_after_the_link_broke_also_applies_in_memory() {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    for sid in [1, 2] {
        c.kill(sid);
    }
    c.send(3, conn, 1, create("/lost", 0));
    let tail = c.status(3).zxid_logged;
    c.kill(3);
    for sid in [1, 2] {
        c.start(sid);
    }
    c.run(3000);
    c.boot(3);
    c.run_until(|c| matches!(c.next(), Some((3, Input::Truncated { .. }))));
    assert!(c.status(3).zxid_logged == tail && c.durable(3) < tail);
    break_link(&mut c, 3);
    c.run(1000);
    assert_eq!(c.status(3).digest, c.status(2).digest);
}

/// `initLimit` is five ticks here and `syncLimit` two.
#[test]
fn proposal_sent_during_sync_may_stay_unacknowledged_beyond_sync_limit() {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    c.kill(1);
    let before = c.trace.len();
    c.boot(1);
    c.run_until(|c| is_new_leader(c.next()));
    c.pause(1);
    c.send(3, conn, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
    c.run(4000);
    c.resume(1, |waiting| assert!(waiting.iter().any(is_proposal)));
    c.run(1000);
    let trace = c.trace[before..].join("\n");
    assert!(!trace.contains("3 closes"), "{trace}");
    assert!(c.status(1).serving);
    assert_eq!(c.status(1).digest, c.status(3).digest);
}

/// An Apache leader keeps committing while it sends a snapshot, so the snapshot may contain later writes.
/// The test cluster fails on any digest mismatch.
#[test]
fn digests_after_a_fuzzy_snapshot_are_checked_only_from_its_end_zxid() {
    let (mut c, conn) = far_behind();
    let begun = c.status(3).zxid_applied;
    c.run_until(|c| matches!(c.next(), Some((1, Input::LeaderSnapshot { .. }))));
    c.pause(1);
    for xid in [601, 602] {
        c.send(3, conn, xid, create(&format!("/n{xid}"), 0));
    }
    let state = c.state_as_of(3, begun);
    c.resume(1, |waiting| {
        let Some(Input::LeaderSnapshot { zxid, database, .. }) = waiting.front_mut() else {
            panic!("{waiting:?}")
        };
        assert_eq!(*zxid, begun);
        *database = state;
        // Move NEWLEADER behind the writes that were committed while the snapshot was sent.
        let at = waiting
            .iter()
            .position(|input| is_new_leader(Some((1, input))));
        let end = waiting.remove(at.unwrap()).unwrap();
        waiting.push_back(end);
    });
    c.run(1000);
    c.send(3, conn, 603, create("/n603", 0));
    let of = |sid| -> (bool, Zxid, u64) {
        let status = c.status(sid);
        (status.serving, status.zxid_applied, status.digest)
    };
    assert!(of(1).0);
    assert_eq!(of(1), of(3));
}
