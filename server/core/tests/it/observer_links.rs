//! Tests a follower in the role of an observer master, against a scripted leader and scripted observers.

use bytes::Bytes;
use zk_core::LinkId;
use zk_wire::client::OpCode;
use zk_wire::quorum::{
    ComparisonPacket, ForwardedRequest, LearnerInfo, MoveId, Packet, SessionPacket,
};
use zk_wire::{Epoch, SessionId, Xid, Zxid};

use crate::helpers::THREE;
use crate::learner::{new_leader, says, serves, start_learner};
use crate::scripted::{ScriptedServer, Setup, TICK_MS, apache, info, process, z};
use crate::stray_packets::{BEAT, proposal};

const SESSION: SessionId = SessionId(77);

fn setup(sid: i64, observer_masters: bool) -> Setup {
    let observed = format!("{THREE}\nserver.4=d:2888:3888:observer\nserver.5=e:2888:3888:observer");
    let mut setup = Setup::new(sid, &observed);
    setup.config.observer_masters = observer_masters;
    setup
}

/// Connects an observer that reports `last` as its last zxid.
fn joins(s: &mut ScriptedServer, info: LearnerInfo, last: Zxid) -> LinkId {
    let link = s.accept_link();
    s.receive(link, Packet::ObserverInfo(info));
    s.ack_epoch(link, last);
    link
}

fn is_served(s: &mut ScriptedServer, info: LearnerInfo) -> LinkId {
    let link = joins(s, info, Zxid::ZERO);
    s.finish_sync(&[link]);
    s.take_sent(link);
    link
}

/// Lets the observer revalidate [`SESSION`], and the leader confirm it.
fn revalidate_session(s: &mut ScriptedServer, observer: LinkId, leader: LinkId) {
    let (session, timeout_ms, valid) = (SESSION, 4000, true);
    s.receive(
        observer,
        Packet::Revalidate {
            session,
            timeout_ms,
        },
    );
    says(s, leader, [Packet::Revalidated { session, valid }]);
}

#[test]
fn only_a_follower_configured_as_observer_master_serves_observers() {
    for (sid, observer_masters, does) in [(1, true, true), (1, false, false), (4, true, false)] {
        let (mut s, leader) = start_learner(setup(sid, observer_masters), 1);
        let table = Packet::Sessions(SessionPacket::MovesEnd {
            complete_since: None,
        });
        says(
            &mut s,
            leader,
            [
                Packet::Diff(Zxid::ZERO),
                table,
                new_leader(1),
                Packet::UpToDate,
            ],
        );
        assert!(s.peer.status().serving);
        let link = joins(&mut s, info(5), Zxid::ZERO);
        assert_eq!(
            !s.take_sent(link).is_empty(),
            does,
            "{sid} {observer_masters}"
        );
    }
}

#[test]
fn sync_of_an_observer_ahead_of_its_master_waits_until_the_master_catches_up() {
    let (mut s, leader) = serves(setup(1, true));
    let commit =
        |s: &mut ScriptedServer, zxid| says(s, leader, [proposal(zxid), Packet::Commit(zxid)]);
    commit(&mut s, z(1, 1));
    let link = joins(&mut s, info(4), z(1, 2));
    assert!(matches!(s.take_sent(link)[..], [Packet::LeaderInfo(_)]));
    commit(&mut s, z(1, 2));
    assert!(matches!(s.take_sent(link).first(), Some(Packet::Diff(_))));
    let synced = |s: &ScriptedServer| s.peer.status().learners[0].synced;
    assert!(!synced(&s));
    s.finish_sync(&[link]);
    assert!(synced(&s));
    s.receive(link, Packet::Ack(z(1, 2)));
    assert!(s.has_closed(link), "observers acknowledge no transactions");
}

#[test]
fn a_delayed_request_on_a_superseded_link_of_an_observer_is_not_forwarded() {
    let (mut s, leader) = serves(setup(1, true));
    let old = is_served(&mut s, info(4));
    joins(&mut s, info(4), Zxid::ZERO);
    assert!(s.has_closed(old));
    s.take_sent(leader);
    let request = ForwardedRequest {
        session: SESSION,
        xid: Xid(1),
        op: OpCode::CloseSession.to_wire(),
        body: Bytes::new(),
        auth: Vec::new(),
    };
    s.receive(old, Packet::Request(request));
    assert_eq!(s.take_sent(leader), []);
}

#[test]
fn observer_master_forwards_session_touches_to_the_leader() {
    let (mut s, leader) = serves(setup(1, true));
    let link = is_served(&mut s, info(4));
    let zxid = z(1, 0);
    let alive = Packet::PingReply {
        zxid,
        touched: vec![(SESSION, 4000)],
    };
    s.receive(link, alive.clone());
    says(&mut s, leader, [Packet::Ping { zxid }]);
    assert_eq!(s.take_sent(leader), [alive]);
}

#[test]
fn heartbeats_and_digest_comparisons_go_only_to_observers_that_support_them() {
    let mut setup = setup(1, true);
    setup.config.heartbeat_timeout_ms = 1000;
    let (mut s, leader) = serves(setup);
    let ours = LearnerInfo {
        supports_heartbeats: true,
        ..info(4)
    };
    let [ours, other] = [ours, apache(5)].map(|info| is_served(&mut s, info));
    let ask = Packet::Comparison(ComparisonPacket::Ask);
    says(&mut s, leader, [ask.clone(), Packet::Heartbeat(BEAT)]);
    s.run(500);
    let said = s.take_sent(ours);
    assert!(said.contains(&ask), "{said:?}");
    assert!(said.iter().any(|p| matches!(p, Packet::Heartbeat(_))));
    assert_eq!(s.take_sent(other), []);
}

#[test]
fn stale_requests_from_an_observer_are_not_forwarded_except_close_session() {
    let (mut s, leader) = serves(setup(1, true));
    let [old, new] = [4, 5].map(|sid| is_served(&mut s, info(sid)));
    let session = SESSION;
    for link in [old, new] {
        revalidate_session(&mut s, link, leader);
    }
    s.take_sent(leader);
    for (op, is_forwarded) in [(OpCode::Delete, false), (OpCode::CloseSession, true)] {
        let request = Packet::Request(ForwardedRequest {
            session,
            xid: Xid(1),
            op: op.to_wire(),
            body: Bytes::new(),
            auth: Vec::new(),
        });
        s.receive(old, request.clone());
        assert_eq!(
            s.take_sent(leader).contains(&request),
            is_forwarded,
            "{op:?}"
        );
    }
}

#[test]
fn observer_link_stays_open_until_the_observer_or_the_leader_disconnects() {
    let (mut s, leader) = serves(setup(1, true));
    let [stays, goes] = [4, 5].map(|sid| is_served(&mut s, info(sid)));
    s.close_link(goes);
    assert_eq!(s.peer.status().learners.len(), 1);
    for _ in 0..40 {
        s.run(TICK_MS / 2);
        says(&mut s, leader, [Packet::Ping { zxid: z(1, 0) }]);
    }
    assert!(!s.has_closed(stays), "it answers the pings");
    s.close_link(leader);
    assert!(s.has_closed(stays));
}

#[test]
fn session_moves_are_relayed_only_to_observers_that_support_tracking_them() {
    let (mut s, leader) = serves(setup(1, true));
    let links = [process(4, 1), info(5), apache(6)].map(|info| is_served(&mut s, info));
    let id = MoveId {
        epoch: Epoch(1),
        counter: 1,
    };
    let moved = Packet::Sessions(SessionPacket::Moves(vec![(SESSION, id)]));
    says(&mut s, leader, [moved.clone()]);
    let heard = links.map(|link| s.take_sent(link).contains(&moved));
    assert_eq!(heard, [true, false, false]);
}

#[test]
fn observer_making_progress_on_a_long_packet_does_not_time_out() {
    let (mut s, leader) = serves(setup(1, true));
    let [busy, silent] = [4, 5].map(|sid| is_served(&mut s, info(sid)));
    s.mute = vec![busy, silent];
    for _ in 0..40 {
        s.run(TICK_MS / 2);
        s.give(zk_core::Input::LinkProgress { link: busy });
        says(&mut s, leader, [Packet::Ping { zxid: z(1, 0) }]);
    }
    assert_eq!([busy, silent].map(|link| s.has_closed(link)), [false, true]);
}
