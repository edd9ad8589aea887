//! Tests which epoch promises, acknowledgements and heartbeats a leader counts towards a quorum.

use zk_core::PeerEvent;
use zk_wire::client::Request;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::quorum::{Heartbeat, Instance, LearnerInfo, Packet};
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Id, Sid, Zxid};

use crate::helpers::{THREE, create};
use crate::leader::{proposals, proposes, sync, three};
use crate::scripted::{SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, apache, info, z};

const SYNC_MS: u64 = SYNC_LIMIT * TICK_MS;

fn fifth_of_five() -> ScriptedServer {
    let members = format!("{THREE}\nserver.4=d:2888:3888\nserver.5=e:2888:3888");
    Setup::new(5, &members).start()
}

fn promised(sid: i64, epoch: u32) -> LearnerInfo {
    LearnerInfo {
        accepted_epoch: Epoch(epoch),
        ..info(sid)
    }
}

fn with_heartbeats(sid: i64) -> LearnerInfo {
    LearnerInfo {
        supports_heartbeats: true,
        ..info(sid)
    }
}

#[test]
fn new_epoch_waits_for_a_quorum_and_exceeds_all_its_accepted_epochs() {
    let mut s = fifth_of_five();
    s.all_agree();
    let [one, two] = [(); 2].map(|()| s.accept_link());
    s.receive(one, Packet::FollowerInfo(promised(1, 3)));
    assert_eq!(s.take_sent(one), []);
    s.receive(two, Packet::FollowerInfo(promised(2, 7)));
    assert_eq!(s.take_sent(one), [Packet::LeaderInfo(Epoch(8))]);
}

#[test]
fn only_a_voter_or_quorate_learner_with_a_higher_accepted_epoch_deposes_the_leader() {
    let non_voter = |current: u32, accepted| LearnerInfo {
        instance: Some(Instance {
            lineage: None,
            id: 7,
            current_epoch: Some(Epoch(current)),
        }),
        ..promised(7, accepted)
    };
    for (info, leads) in [
        (promised(1, 1), true),
        (promised(7, 2), true),
        (promised(1, 2), false),
        (non_voter(0, 2), false),
        (non_voter(1, 2), false),
        (non_voter(1, 1 << 17), false),
    ] {
        let mut s = Setup::new(3, THREE).start();
        s.lead(&[crate::scripted::info(2)]);
        for _ in 0..3 {
            let link = s.accept_link();
            s.receive(link, Packet::FollowerInfo(info.clone()));
            s.close_link(link);
            s.run(TICK_MS);
        }
        let state = s.peer.status().state;
        assert_eq!(state == ServerState::Leading, leads, "{info:?}");
    }
}

#[test]
fn ack_is_discarded_when_its_voter_reconnects_without_the_proposal() {
    let mut s = fifth_of_five();
    let links = s.lead(&[info(1), info(2), info(3)]);
    s.client();
    s.ack(&links[..1]);
    s.close_link(links[0]);
    let again = s.connect_followers(&[promised(1, 1)], Zxid::ZERO);
    s.ack(&links[1..2]);
    assert!(
        s.peer.status().zxid_applied < z(1, 1),
        "two of five have it"
    );
    s.finish_sync(&again);
    s.ack(&again);
    assert_eq!(s.peer.status().zxid_applied, z(1, 1));
}

#[test]
fn uncommitted_proposals_go_to_a_joining_follower_and_not_to_an_observer() {
    let mut s = Setup::new(3, &format!("{THREE}\nserver.4=d:2888:3888:observer")).start();
    s.lead(&[info(2)]);
    s.client();
    let follower = s.connect_followers(&[info(1)], Zxid::ZERO)[0];
    assert_eq!(proposals(&s.take_sent(follower)), [z(1, 1)]);
    s.events.clear();
    let observer = s.accept_link();
    s.receive(observer, Packet::ObserverInfo(info(4)));
    s.ack_epoch(observer, Zxid::ZERO);
    let said = s.take_sent(observer);
    assert!(matches!(said.last(), Some(Packet::NewLeader { .. })));
    assert_eq!(proposals(&said), []);
    let both = |event: &PeerEvent| matches!(event, PeerEvent::SyncsInProgress { count: 2, .. });
    assert!(s.events.iter().any(both), "{:?}", s.events);
}

#[test]
fn ack_is_cumulative_for_all_earlier_proposals() {
    let (mut s, links) = three();
    s.client();
    s.client();
    s.ack(&links);
    s.run(3 * SYNC_MS);
    assert_eq!(s.closed, []);
    assert_eq!(s.peer.status().txns_in_memory, 2);
}

#[test]
fn sync_is_confirmed_only_by_acks_of_a_proposal_made_after_it() {
    let (mut s, links) = three();
    let (writer, reader) = (s.client(), s.client());
    s.ack(&links);
    s.asks(writer, 1, create("/before", 0));
    s.mute.extend(links);
    s.asks(reader, 1, sync());
    s.ack(&links);
    assert_eq!(
        (s.answers(writer), s.answers(reader)),
        (vec![(1, 0)], vec![])
    );
    s.asks(writer, 2, create("/after", 0));
    s.ack(&links);
    assert_eq!(s.answers(reader), [(1, 0)]);
}

#[test]
fn sync_is_confirmed_only_by_the_reply_to_a_probe_sent_after_it() {
    let (mut s, links) = three();
    let client = s.client();
    s.ack(&links);
    s.asks(client, 1, sync());
    assert_eq!(s.answers(client), [(1, 0)]);
    s.mute.extend(links);
    s.asks(client, 2, sync());
    let beat = Heartbeat {
        stamp: s.now_ms,
        interval_ms: 100,
        timeout_ms: 2000,
    };
    s.receive(links[0], Packet::Heartbeat(beat));
    for (round, answers) in [(1, 0), (3, 0), (2, 1)] {
        let (zxid, touched) = (zk_wire::quorum::probe_zxid(round), Vec::new());
        s.receive(links[0], Packet::PingReply { zxid, touched });
        assert_eq!(s.answers(client).len(), answers, "round {round}");
    }
}

#[test]
fn heartbeats_are_used_only_where_both_sides_have_them() {
    let beats = |said: Vec<Packet>| said.iter().any(|p| matches!(p, Packet::Heartbeat(_)));
    for timeout_ms in [0, 1000] {
        let mut setup = Setup::new(3, THREE);
        setup.config.heartbeat_timeout_ms = timeout_ms;
        let mut s = setup.start();
        let links = s.lead(&[with_heartbeats(1), info(2)]);
        assert_eq!(beats(s.take_sent(links[0])), timeout_ms > 0);
        assert!(!beats(s.take_sent(links[1])));
    }
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[with_heartbeats(1)]);
    let client = s.client();
    s.ack(&links);
    s.asks(client, 1, sync());
    assert_eq!(s.answers(client), [(1, 0)], "syncLimit counts alone");
}

#[test]
fn learner_that_needs_a_snap_causes_no_log_read() {
    let mut setup = Setup::new(3, THREE);
    setup.log = vec![z(1, 1), z(2, 1)];
    let mut s = setup.start();
    s.lead(&[info(2)]);
    let link = s.connect_followers(&[apache(1)], z(1, 9))[0];
    assert!(s.pending_disk_op().is_none());
    assert!(
        s.take_sent(link)
            .iter()
            .any(|p| matches!(p, Packet::Snap(_)))
    );
}

#[test]
fn restore_request_is_proposed_only_for_the_superuser() {
    for (identities, is_proposed) in [(vec![], false), (vec![Id::new("super", "")], true)] {
        let (mut s, links) = three();
        let client = s.client_as(identities);
        s.ack(&links);
        s.take_sent(links[0]);
        s.asks(client, 1, Request::Restore(TxnBody::Multi(Vec::new())));
        assert_eq!(!proposals(&s.take_sent(links[0])).is_empty(), is_proposed);
    }
}

#[test]
fn lag_of_an_observer_that_answers_no_pings_is_the_number_of_txns_committed_since_its_sync() {
    let mut s = Setup::new(3, &format!("{THREE}\nserver.4=d:2888:3888:observer")).start();
    let links = s.lead(&[info(2)]);
    s.client();
    s.ack(&links);
    s.client();
    let observer = s.accept_link();
    s.receive(observer, Packet::ObserverInfo(info(4)));
    s.ack_epoch(observer, z(1, 1));
    s.finish_sync(&[observer]);
    s.mute.push(observer);
    s.client();
    s.ack(&links);
    s.client();
    s.run(TICK_MS + 1);
    let learners = s.peer.status().learners;
    let lag = learners.iter().find(|learner| learner.observer).unwrap();
    assert_eq!(lag.lag_txns, 2, "the second and the third");
}

#[test]
fn removed_leader_designates_the_follower_that_acked_the_most_as_successor() {
    let (mut s, links) = proposes(&[info(1), info(2)], None, Some("3"));
    s.client();
    s.receive(links[0], Packet::Ack(z(1, 2)));
    s.receive(links[1], Packet::Ack(z(1, 3)));
    let (zxid, leader) = (z(1, 2), Sid(2));
    assert!(
        s.take_sent(links[0])
            .contains(&Packet::CommitAndActivate { zxid, leader })
    );
}

#[test]
fn voter_still_in_its_handshake_does_not_keep_the_leaders_quorum_alive() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(2)]);
    let joins = s.accept_link();
    s.receive(joins, Packet::FollowerInfo(info(1)));
    s.close_link(links[0]);
    s.run(TICK_MS);
    assert!(s.has_closed(joins), "the leader has given up");
}

#[test]
fn repeated_timer_ticks_send_no_extra_heartbeats() {
    let mut setup = Setup::new(3, THREE);
    setup.config.heartbeat_timeout_ms = 1000;
    let mut s = setup.start();
    let links = s.lead(&[with_heartbeats(1)]);
    s.give(zk_core::Input::Tick);
    s.take_sent(links[0]);
    s.give(zk_core::Input::Tick);
    assert_eq!(s.take_sent(links[0]), []);
}

#[test]
fn leader_returns_to_election_when_a_quorum_has_a_newer_history() {
    let mut s = Setup::new(3, THREE).start();
    s.all_agree();
    s.connect_followers(&[info(1), info(2)], z(1, 9));
    s.run(TICK_MS);
    assert_eq!(s.peer.status().state, ServerState::Looking);
}

#[test]
fn follower_without_heartbeat_support_is_exempt_from_the_heartbeat_timeout() {
    let mut setup = Setup::new(3, THREE);
    setup.config.heartbeat_timeout_ms = 300;
    let mut s = setup.start();
    s.lead(&[info(1)]);
    s.run(SYNC_MS);
    assert_eq!(s.closed, []);
}

#[test]
fn follower_joining_during_a_reconfig_gets_the_proposed_config_in_newleader() {
    let (mut s, _) = proposes(
        &[info(2)],
        Some("server.4=h4:2888:3888:observer;2181"),
        None,
    );
    let link = s.connect_followers(&[info(1)], z(1, 1))[0];
    let Some(Packet::NewLeader { config, .. }) = s.take_sent(link).pop() else {
        panic!("it is not synchronized");
    };
    assert!(String::from_utf8_lossy(&config.unwrap()).contains("server.4="));
}

/// Servers 2 and 4 are a quorum of the proposed config, and may have committed transactions that this leader lacks.
#[test]
fn joining_voter_with_a_newer_history_does_not_count_toward_the_epoch_quorum() {
    let lines = |sids: [i64; 3]| {
        sids.map(|sid| format!("server.{sid}=h{sid}:2888:3888\n"))
            .concat()
    };
    for (its_last, goes_on) in [(z(1, 1), true), (z(1, 2), false)] {
        let mut setup = Setup::new(3, &lines([1, 3, 5]));
        let mut proposed = Membership::parse(&lines([2, 3, 4])).unwrap();
        proposed.version = z(1, 1).to_wire();
        (setup.config.proposed, setup.log) = (Some(proposed), vec![z(1, 1)]);
        let mut s = setup.start();
        let own = s.votes.last().cloned().unwrap();
        for from in [1, 2, 4, 5] {
            s.votes(Sid(from), ServerState::Looking, own.vote, own.round);
        }
        let [one, two] = [1, 2].map(|sid| {
            let link = s.accept_link();
            s.receive(link, Packet::FollowerInfo(info(sid)));
            link
        });
        s.ack_epoch(one, z(1, 1));
        s.ack_epoch(two, its_last);
        let is_new_leader = |packet: &Packet| matches!(packet, Packet::NewLeader { .. });
        assert_eq!(s.take_sent(one).iter().any(is_new_leader), goes_on);
    }
}
