//! Tests early commits: a leader that has flushed a transaction lets a follower commit it as soon as the follower has flushed it
//! too. Covers who gets this offer and when, and how a follower that reconnects after an offer is synchronized.

use zk_core::LinkId;
use zk_wire::Zxid;
use zk_wire::quorum::{ComparisonPacket, LearnerInfo, Packet};

use crate::helpers::THREE;
use crate::leader::proposes;
use crate::scripted::{ScriptedServer, Setup, process, z};

fn willing(sid: i64) -> LearnerInfo {
    LearnerInfo {
        commits_early: true,
        ..process(sid, 1)
    }
}

/// Returns the zxids of the `CommitIfLogged` packets that the leader has sent on `link` since the last call.
fn offers(s: &mut ScriptedServer, link: LinkId) -> Vec<Zxid> {
    let offer = |packet| {
        let Packet::CommitIfLogged(zxid) = packet else {
            return None;
        };
        Some(zxid)
    };
    s.take_sent(link).into_iter().filter_map(offer).collect()
}

#[test]
fn early_commit_is_offered_only_if_both_servers_enable_it() {
    for (is_enabled, expected) in [(true, vec![z(1, 1)]), (false, Vec::new())] {
        let mut setup = Setup::new(3, THREE);
        setup.config.early_commit = is_enabled;
        let mut s = setup.start();
        let links = s.lead(&[willing(1), process(2, 1)]);
        s.client();
        assert_eq!(offers(&mut s, links[0]), expected);
        assert_eq!(offers(&mut s, links[1]), []);
    }
}

#[test]
fn early_commit_is_offered_only_to_a_follower_whose_weight_completes_a_quorum() {
    let members = format!("{THREE}\ngroup.1=1:2:3\nweight.1=3\nweight.2=1\nweight.3=1");
    let mut s = Setup::new(3, &members).start();
    let links = s.lead(&[willing(1), willing(2)]);
    s.client();
    assert_eq!(offers(&mut s, links[0]), [z(1, 1)]);
    assert_eq!(offers(&mut s, links[1]), []);
}

#[test]
fn no_early_commit_is_offered_while_a_reconfiguration_is_proposed() {
    let observer = Some("server.4=h4:2888:3888:observer;2181");
    let (mut s, links) = proposes(&[willing(1), willing(2)], observer, None);
    s.client();
    assert_eq!(offers(&mut s, links[0]), [z(1, 1)]);
    s.ack(&links);
    s.client();
    assert_eq!(offers(&mut s, links[0]), [z(1, 4)]);
}

#[test]
fn digest_comparison_stops_the_offers_and_waits_for_their_commit() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[willing(1), willing(2)]);
    let ask = Packet::Comparison(ComparisonPacket::Ask);
    s.client();
    assert_eq!(offers(&mut s, links[0]), [z(1, 1)]);
    s.receive(links[1], Packet::Comparison(ComparisonPacket::Differs));
    s.client();
    assert!(matches!(
        s.take_sent(links[0])[..],
        [Packet::Proposal { .. }]
    ));
    s.receive(links[1], Packet::Ack(z(1, 1)));
    assert_eq!(s.take_sent(links[0]), [Packet::Commit(z(1, 1)), ask]);
    s.client();
    assert_eq!(offers(&mut s, links[0]), [z(1, 3)]);
}

#[test]
fn returning_follower_is_synchronized_up_to_its_last_offer_and_gets_each_commit_once() {
    for (last, first, resent) in [
        (z(1, 1), Packet::Diff(z(1, 3)), &[2, 3][..]),
        (z(1, 2), Packet::Diff(z(1, 3)), &[3]),
        (z(1, 3), Packet::Diff(z(1, 3)), &[]),
        (z(1, 4), Packet::Trunc(z(1, 3)), &[]),
        (Zxid::ZERO, Packet::Snap(z(1, 3)), &[]),
    ] {
        let mut s = Setup::new(3, THREE).start();
        let links = s.lead(&[willing(1), willing(2)]);
        s.client();
        s.ack(&links);
        s.client();
        s.client();
        s.close_link(links[0]);
        s.client();
        let link = s.connect_followers(&[willing(1)], last)[0];
        s.finish_sync(&[link]);
        assert_eq!(s.peer.status().zxid_committed, z(1, 3), "{last}");
        s.ack(&[link]);
        let said = s.take_sent(link);
        assert!(said.contains(&first), "{last}: {said:?}");
        let commits: Vec<_> = said
            .into_iter()
            .filter(|p| matches!(p, Packet::Commit(_)))
            .collect();
        let expected = resent
            .iter()
            .chain(&[4])
            .map(|counter| Packet::Commit(z(1, *counter)));
        assert_eq!(commits, expected.collect::<Vec<_>>(), "{last}");
    }
}
