//! Tests how a leader handles several links with the same server id, from a learner that reconnects, restarts or was
//! cloned.

use zk_core::LinkId;
use zk_wire::Zxid;
use zk_wire::quorum::{LearnerInfo, Packet};

use crate::helpers::THREE;
use crate::scripted::{ScriptedServer, Setup, apache, info, process, z};

fn leader_of(first: LearnerInfo) -> (ScriptedServer, LinkId) {
    let mut s = Setup::new(3, THREE).start();
    let link = s.lead(&[first, info(2)])[0];
    (s, link)
}

#[test]
fn a_delayed_ack_of_a_truncated_transaction_commits_nothing() {
    for follower in [process(1, 7), info(1), apache(1)] {
        let (mut s, old) = leader_of(follower.clone());
        s.client();
        let new = s.connect_followers(&[follower], z(1, 1))[0];
        let is_truncated = |packet: &Packet| matches!(packet, Packet::Trunc(_) | Packet::Snap(_));
        assert!(s.take_sent(new).iter().any(is_truncated));
        assert!(s.has_closed(old));

        s.receive(old, Packet::Ack(z(1, 1)));
        assert!(s.peer.status().zxid_applied < z(1, 1));
        s.finish_sync(&[new]);
        s.ack(&[new]);
        assert_eq!(s.peer.status().zxid_applied, z(1, 1));
    }
}

#[test]
fn clone_of_a_running_follower_is_rejected_as_a_duplicate_id() {
    let (mut s, original) = leader_of(process(1, 7));
    let clone = s.accept_link();
    s.receive(clone, Packet::FollowerInfo(process(1, 8)));
    let sent = s.take_sent(clone);
    assert!(
        matches!(sent[..], [Packet::History(_), Packet::DuplicateId]),
        "{sent:?}"
    );
    assert!(s.has_closed(clone) && !s.has_closed(original));
}

#[test]
fn a_restarted_follower_is_admitted_when_its_old_link_ends() {
    let (mut s, old) = leader_of(process(1, 7));
    s.mute.push(old);
    let new = s.accept_link();
    s.receive(new, Packet::FollowerInfo(process(1, 8)));
    let sent = s.take_sent(new);
    assert!(matches!(sent[..], [Packet::History(_)]), "{sent:?}");
    s.close_link(old);
    s.ack_epoch(new, Zxid::ZERO);
    s.finish_sync(&[new]);
    assert!(s.take_sent(new).contains(&Packet::UpToDate));
}
