//! Tests how a learner handles packets that are meant for another role, are duplicated, or leave a gap in the zxids.

use zk_core::{HistoryState, Input, LinkId};
use zk_wire::client::Request;
use zk_wire::election::ServerState;
use zk_wire::quorum::{Heartbeat, Packet, TransferPacket};
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Sid, Xid, Zxid};

use crate::helpers::{THREE, create};
use crate::learner::{new_leader, reconfig, says, serves, start_learner};
use crate::scripted::{ScriptedServer, Setup, entry, no_change, z};

pub(crate) const BEAT: Heartbeat = Heartbeat {
    stamp: 7,
    interval_ms: 100,
    timeout_ms: 1000,
};

fn follower() -> (ScriptedServer, LinkId) {
    serves(Setup::new(1, THREE))
}

fn observer() -> (ScriptedServer, LinkId) {
    serves(Setup::new(
        4,
        &format!("{THREE}\nserver.4=d:2888:3888:observer"),
    ))
}

pub(crate) fn proposal(zxid: Zxid) -> Packet {
    let txn = no_change(zxid).raw;
    Packet::Proposal { zxid, txn }
}

#[test]
fn follower_ignores_observer_packets_and_observer_ignores_follower_packets() {
    let (zxid, leader) = (z(1, 1), Sid(3));
    let txn = reconfig(zxid);
    let inform = Packet::Inform {
        zxid,
        txn: txn.clone(),
    };
    let cases = [
        (follower(), inform),
        (follower(), Packet::InformAndActivate { zxid, leader, txn }),
        (observer(), proposal(zxid)),
        (observer(), Packet::Commit(zxid)),
        (observer(), Packet::CommitAndActivate { zxid, leader }),
        (follower(), Packet::Transfer(TransferPacket::Follow(Sid(9)))),
    ];
    for ((mut s, link), packet) in cases {
        says(&mut s, link, [packet.clone()]);
        let status = s.peer.status();
        assert!(status.serving && status.zxid_logged < zxid, "{packet:?}");
    }
}

#[test]
fn follower_returns_to_election_on_a_proposal_gap_or_an_out_of_order_commit() {
    for packets in [
        vec![proposal(z(1, 1)), proposal(z(1, 3))],
        vec![
            proposal(z(1, 1)),
            proposal(z(1, 2)),
            Packet::Commit(z(1, 2)),
        ],
    ] {
        let (mut s, link) = follower();
        says(&mut s, link, packets);
        let status = s.peer.status();
        assert_eq!(status.state, ServerState::Looking);
        assert!(status.zxid_logged < z(1, 3));
    }
}

#[test]
fn duplicate_commit_packet_is_ignored() {
    let (first, second) = (z(1, 1), z(1, 2));
    let (mut s, link) = follower();
    let commit = Packet::Commit(first);
    says(
        &mut s,
        link,
        [proposal(first), commit.clone(), commit.clone()],
    );
    assert!(s.peer.status().serving);
    assert_eq!(s.take_sent(link), [Packet::Ack(first)]);

    let mut setup = Setup::new(1, THREE);
    setup.log = vec![first];
    let (mut s, link) = start_learner(setup, 2);
    let diff = [
        Packet::Diff(second),
        proposal(first),
        commit,
        proposal(second),
        Packet::Commit(second),
    ];
    says(&mut s, link, diff);
    says(&mut s, link, [new_leader(2), Packet::UpToDate]);
    let status = s.peer.status();
    assert_eq!((status.serving, status.zxid_logged), (true, second));
}

#[test]
fn leadership_offer_is_accepted_only_by_a_caught_up_voter_with_nothing_uncommitted() {
    let (begin, first) = (z(1, 0), z(1, 1));
    let cases = [
        (follower(), None, begin, TransferPacket::Accepted),
        (follower(), None, first, TransferPacket::Refused),
        (
            follower(),
            Some(proposal(first)),
            first,
            TransferPacket::Refused,
        ),
        (observer(), None, begin, TransferPacket::Refused),
    ];
    for ((mut s, link), before, offered, answer) in cases {
        says(&mut s, link, before);
        says(
            &mut s,
            link,
            [Packet::Transfer(TransferPacket::Offer(offered))],
        );
        assert_eq!(s.take_sent(link).last(), Some(&Packet::Transfer(answer)));
    }
}

#[test]
fn new_epoch_is_reported_as_a_rollover_under_the_same_leader_and_as_a_transfer_otherwise() {
    for (leader, cause) in [(3, "RollOver"), (2, "Transfer")] {
        let (mut s, link) = follower();
        s.events.clear();
        says(
            &mut s,
            link,
            [Packet::Transfer(TransferPacket::Follow(Sid(leader)))],
        );
        let (link, _) = *s.dialed.last().unwrap();
        s.give(Input::LeaderConnected { link });
        let next = [
            Packet::LeaderInfo(Epoch(2)),
            Packet::Diff(Zxid::ZERO),
            new_leader(2),
            Packet::UpToDate,
        ];
        says(&mut s, link, next);
        let events = format!("{:?}", s.events);
        assert!(events.contains(&format!("cause: {cause}")), "{events}");
    }
}

#[test]
fn ackepoch_for_an_already_accepted_epoch_omits_the_current_epoch() {
    let mut setup = Setup::new(1, THREE);
    setup.log = vec![z(1, 1)];
    let (mut s, link) = start_learner(setup, 1);
    let again = Packet::AckEpoch {
        last_zxid: z(1, 1),
        current_epoch: None,
    };
    assert_eq!(s.take_sent(link).last(), Some(&again));
}

#[test]
fn server_with_a_damaged_history_rejects_diff_sync() {
    let mut setup = Setup::new(1, THREE);
    setup.history_state = HistoryState::Damaged;
    let (mut s, link) = start_learner(setup, 1);
    says(&mut s, link, [Packet::Diff(z(1, 1))]);
    assert!(s.has_closed(link));
}

#[test]
fn newleader_is_not_acknowledged_before_the_disk_has_the_history() {
    for history_state in [HistoryState::Lost, HistoryState::Whole] {
        let mut setup = Setup::new(1, THREE);
        setup.history_state = history_state;
        let (mut s, link) = start_learner(setup, 1);
        says(&mut s, link, [Packet::Diff(Zxid::ZERO)]);
        let packet = new_leader(1);
        assert_eq!(
            s.sent_before_flush(Input::LeaderPacket { link, packet }),
            []
        );
        assert_eq!(s.take_sent(link).last(), Some(&Packet::Ack(z(1, 0))));
    }
}

#[test]
fn follower_echoes_heartbeats_and_leaves_a_silent_leader_once_a_peer_is_looking() {
    let setup = || {
        let mut setup = Setup::new(1, THREE);
        setup.config.heartbeat_timeout_ms = 1000;
        setup
    };
    let (mut s, link) = serves(setup());
    says(&mut s, link, [Packet::Heartbeat(BEAT)]);
    let said = s.take_sent(link);
    assert!(matches!(said[..], [Packet::Heartbeat(beat)] if beat.stamp == BEAT.stamp));

    let (mut s, link) = start_learner(setup(), 1);
    let packets = [
        Packet::Diff(Zxid::ZERO),
        new_leader(1),
        Packet::Heartbeat(BEAT),
        Packet::UpToDate,
    ];
    says(&mut s, link, packets);
    s.run(1500);
    assert!(!s.has_closed(link), "no other leader can be elected yet");
    let nobody = zk_wire::election::WireVote {
        leader: None,
        zxid: None,
        epoch: None,
    };
    s.votes(
        zk_wire::Sid(2),
        zk_wire::election::ServerState::Looking,
        nobody,
        zk_wire::Round(1),
    );
    assert!(s.has_closed(link));
}

#[test]
fn pending_request_gets_no_reply_from_an_unrelated_committed_txn_of_its_session() {
    for (request, other_xid) in [(create("/a", 0), 9), (Request::CloseSession, 1)] {
        let (mut s, link) = follower();
        let client = s.client();
        let Some(Packet::Request(begins)) = s.take_sent(link).pop() else {
            panic!("the leader is asked for a session");
        };
        let commit = |s: &mut ScriptedServer, zxid, xid, body| {
            let mut txn = entry(zxid, body).txn;
            (txn.header.session, txn.header.xid) = (begins.session, Xid(xid));
            let txn = txn.encode();
            says(
                s,
                link,
                [Packet::Proposal { zxid, txn }, Packet::Commit(zxid)],
            );
        };
        commit(
            &mut s,
            z(1, 1),
            0,
            TxnBody::CreateSession { timeout_ms: 20_000 },
        );
        s.answers(client);
        s.asks(client, 1, request);
        commit(&mut s, z(1, 2), other_xid, TxnBody::Error { code: -101 });
        assert_eq!(s.answers(client), []);
    }
}

#[test]
fn election_after_a_sync_timeout_still_waits_for_the_old_leaders_vote() {
    let (mut s, link) = start_learner(Setup::new(1, THREE), 1);
    s.run(crate::scripted::INIT_LIMIT * crate::scripted::TICK_MS);
    assert!(s.has_closed(link));
    let own = s.votes.last().cloned().unwrap();
    s.votes(Sid(2), ServerState::Looking, own.vote, own.round);
    assert_eq!(s.peer.status().state, ServerState::Looking);
}
