//! Tests when a leader synchronizes a follower by sending its log in segments, if the follower asks for that in place of a
//! snapshot.

use zk_core::db::LogEntry;
use zk_core::{DiskOp, Input, LinkId};
use zk_wire::Zxid;
use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::txn::TxnBody;

use crate::helpers::{THREE, create};
use crate::scripted::{ScriptedServer, Setup, entry, info, no_change, process, z};

/// Returns a leader that has committed 1:1 to 1:9 and has the last two in memory, and the link of its only follower.
fn leader() -> (ScriptedServer, LinkId) {
    let mut setup = Setup::new(3, THREE);
    setup.config.history.len = 2;
    let mut s = setup.start();
    let links = s.lead(&[info(2)]);
    let client = s.client();
    s.ack(&links);
    for xid in 1..=8 {
        s.asks(client, xid, create(&format!("/n{xid}"), 0));
        s.ack(&links);
    }
    assert_eq!(s.peer.status().zxid_applied, z(1, 9));
    (s, links[0])
}

/// Connects a follower that has a backup agent, and so asks for log segments. Its log ends at `last`.
fn join(s: &mut ScriptedServer, last: Zxid) -> LinkId {
    let info = LearnerInfo {
        wants_log: true,
        ..process(1, 7)
    };
    let link = s.connect_followers(&[info], last)[0];
    s.take_sent(link);
    link
}

fn reads_segment(s: &ScriptedServer) -> bool {
    let Some(DiskOp::ReadLog { is_segment, .. }) = s.pending_disk_op() else {
        panic!("the log is not read");
    };
    *is_segment
}

/// Completes the read of a segment with `entries`, and returns the packets that the leader then sends.
fn answer(s: &mut ScriptedServer, link: LinkId, entries: Vec<LogEntry>) -> Vec<Packet> {
    assert!(reads_segment(s));
    let Some(DiskOp::ReadLog { after, .. }) = s.pending_disk_op() else {
        unreachable!();
    };
    let found = Some((*after, entries));
    s.complete_disk_op(|seq| Input::LogRead { seq, link, found });
    s.take_sent(link)
}

fn entries(counters: impl IntoIterator<Item = u32>) -> Vec<LogEntry> {
    counters.into_iter().map(|n| no_change(z(1, n))).collect()
}

#[test]
fn segments_follow_each_other_until_one_reaches_the_history_in_memory() {
    let (mut s, _) = leader();
    let link = join(&mut s, z(1, 1));
    let said = answer(&mut s, link, entries(2..=4));
    assert_eq!(said.last(), Some(&Packet::SegmentEnd(z(1, 4))));
    assert!(s.pending_disk_op().is_none(), "it waits for the follower");
    s.ack_epoch(link, z(1, 4));
    let said = answer(&mut s, link, entries(5..=9));
    let commits = said.iter().filter(|p| matches!(p, Packet::Commit(_)));
    assert!(
        commits
            .cloned()
            .eq((5..=9).map(|n| Packet::Commit(z(1, n))))
    );
    assert!(said.iter().any(|p| matches!(p, Packet::NewLeader { .. })));
}

#[test]
fn segment_ends_before_a_hole_and_is_not_sent_across_one() {
    let (mut s, _) = leader();
    let link = join(&mut s, z(1, 1));
    let said = answer(&mut s, link, entries([2, 3, 5]));
    assert_eq!(said.last(), Some(&Packet::SegmentEnd(z(1, 3))));
    s.ack_epoch(link, z(1, 3));
    assert_eq!(answer(&mut s, link, entries(5..=9)), []);
    assert!(!reads_segment(&s));
}

#[test]
fn follower_gets_no_segment_with_a_reconfiguration() {
    let (mut s, _) = leader();
    let link = join(&mut s, z(1, 1));
    let reconfig = TxnBody::SetData {
        path: "/zookeeper/config".into(),
        data: Some(THREE.into()),
        version: -1,
        reconfig: true,
    };
    assert_eq!(answer(&mut s, link, vec![entry(z(1, 2), reconfig)]), []);
    assert!(!reads_segment(&s));
}

#[test]
fn follower_that_the_quorum_needs_gets_no_further_segment() {
    let (mut s, other) = leader();
    let link = join(&mut s, z(1, 1));
    answer(&mut s, link, entries(2..=4));
    s.close_link(other);
    s.ack_epoch(link, z(1, 4));
    assert!(!reads_segment(&s));
}
