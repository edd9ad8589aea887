//! Tests servers that are short of memory: a learner that cannot hold a leader's snapshot beside its own tree, and a leader that
//! must throttle writes.

use zk_core::{Input, MemoryPressure};
use zk_wire::Sid;
use zk_wire::quorum::Packet;
use zk_wire::recovery::SetAside;

use crate::cluster::Cluster;
use crate::helpers::{create, three};

/// Runs until a snapshot is about to reach `sid`, and first delivers the SNAP packet, as the real network layer does.
fn announce_snapshot(c: &mut Cluster, sid: i64) {
    c.run_until(|c| matches!(c.next(), Some((to, Input::LeaderSnapshot { .. })) if to == sid));
    let Some((_, &Input::LeaderSnapshot { link, zxid, .. })) = c.next() else {
        panic!("no snapshot")
    };
    let packet = Packet::Snap(zxid);
    c.deliver((Sid(sid), Input::LeaderPacket { link, packet }));
}

/// Returns an ensemble whose server 3 has an uncommitted write, and has dropped its tree to make room for the leader's snapshot.
fn unloaded() -> Cluster {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    c.send(3, conn, 1, create("/a", 0));
    c.send(3, conn, 2, create("/a/b", 0));
    c.kill(1);
    c.kill(2);
    c.send(3, conn, 3, create("/a/lost", 0));
    c.kill(3);
    c.start(1);
    c.start(2);
    c.run(3000);
    c.boot(3);
    c.deliver((Sid(3), Input::MemoryCapacity(1000)));
    announce_snapshot(&mut c, 3);
    assert!(c.peer(3).is_unloaded() && !c.peer(3).needs_restart());
    assert!(c.status(3).nodes < c.status(2).nodes);
    c
}

fn assert_joins(c: &mut Cluster) {
    c.run(3000);
    let [own, other] = [3, 2].map(|sid| c.status(sid));
    assert!(own.serving);
    assert_eq!((own.digest, own.nodes), (other.digest, other.nodes));
}

#[test]
fn diverged_server_short_of_memory_rejoins_by_snapshot_and_archives_its_uncommitted_txns() {
    let mut c = unloaded();
    assert_joins(&mut c);
    assert!(matches!(c.disk(3).set_aside, Some(SetAside::Tail { .. })));
}

#[test]
fn server_that_unloaded_its_tree_joins_no_quorum_until_restarted() {
    let mut c = unloaded();
    let log = c.disk(3).txns();
    c.withhold_next();
    c.kill(2);
    c.run(20_000);
    assert!(c.peer(3).needs_restart());
    assert!(!c.status(1).serving && !c.status(3).serving);
    assert_eq!(c.disk(3).txns(), log);
    c.kill(3);
    c.start(3);
    c.start(2);
    assert_joins(&mut c);
}

#[test]
fn leader_throttles_writes_under_memory_pressure_and_stops_when_it_ends() {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    let paced = MemoryPressure {
        paces_writes: true,
        ..MemoryPressure::NONE
    };
    c.deliver((Sid(3), Input::MemoryPressure(paced)));
    c.send_all(3, conn, (1..=50).map(|n| (n, create(&format!("/{n}"), 0))));
    c.run(1000);
    let answered = c.headers(conn).len();
    assert!((1..=11).contains(&answered), "{answered}");
    c.deliver((Sid(3), Input::MemoryPressure(MemoryPressure::NONE)));
    c.run(10);
    assert_eq!(c.headers(conn).len(), 50 - answered);
}
