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

/// The other process may only be cut off, and would then share its vote.
#[test]
fn a_refused_voter_reports_the_cause_and_rejoins_only_after_a_restart() {
    let mut c = refused(three());
    c.deliver((Sid(1), Input::AcceptLoss));
    c.run(30_000);
    assert!(c.status(2).serving && !c.status(1).serving);
    assert_eq!(
        c.status(1).blocker,
        Some(Blocker::Duplicate { leader: Sid(3) })
    );
    c.kill(1);
    c.start(1);
    c.run(1000);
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
