//! Tests a voter that the leader has refused because another process has its id.

use zk_core::{Blocker, Input};
use zk_wire::Sid;
use zk_wire::quorum::Packet;

use crate::cluster::Cluster;
use crate::helpers::{create, three};

/// Lets the process with the id 1 acknowledge a write. Then starts an older copy in its place, which is refused once.
fn refused(mut c: Cluster) -> Cluster {
    let (conn, _) = c.connect(3, None);
    let copy = c.disk(1);
    c.send(3, conn, 1, create("/a", 0));
    c.kill(1);
    c.put_disk(1, copy);
    c.boot(1);
    c.run_until(|c| matches!(c.next(), Some((1, Input::LeaderPacket { .. }))));
    let (to, mut input) = c.withhold_next();
    if let Input::LeaderPacket { packet, .. } = &mut input {
        *packet = Packet::DuplicateId;
    }
    c.deliver((to, input));
    c.run(100);
    assert_eq!(
        c.status(1).blocker,
        Some(Blocker::Duplicate { leader: Sid(3) })
    );
    c
}

fn assert_rejoined(c: &Cluster) {
    let status = c.status(1);
    assert!(status.serving && status.has_vote, "{:#?}", c.trace);
    assert_eq!(status.blocker, None);
    assert_eq!(status.nodes, three().status(1).nodes + 1);
}

#[test]
fn a_refused_voter_rejoins_after_a_pause() {
    let mut c = refused(three());
    c.run(1000);
    assert!(c.status(2).serving && !c.status(1).serving);
    c.run(5000);
    assert_rejoined(&c);
}

#[test]
fn a_refused_voter_elects_no_leader_that_lacks_the_writes_of_the_other_process() {
    let c = three();
    let without_write = c.disk(2);
    let mut c = refused(c);
    c.kill(2);
    c.put_disk(2, without_write);
    c.deliver((Sid(1), Input::AcceptLoss));
    c.kill(3);
    c.start(2);
    c.run(30_000);
    assert_eq!(c.leader(), None);
    assert!(matches!(
        c.status(1).blocker,
        Some(Blocker::MissingWitness { .. })
    ));
    c.start(3);
    c.run(5000);
    assert_rejoined(&c);
}

/// The other process and server 2 could be a second quorum behind a partition.
#[test]
fn a_refused_voter_does_not_complete_the_quorum_of_its_leader() {
    let mut c = refused(three());
    c.kill(2);
    c.run(30_000);
    assert!(!c.status(1).serving && !c.status(3).serving);
}
