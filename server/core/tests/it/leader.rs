//! Tests a leader against scripted learners that are slow, misconfigured, without extensions, or have a conflicting
//! history.

use zk_core::{DiskOp, Input, LinkId};
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::election::ServerState;
use zk_wire::quorum::{ComparisonPacket, LearnerInfo, Packet, TransferPacket};
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use crate::helpers::{THREE, create};
use crate::scripted::{
    INIT_LIMIT, SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, apache, info, no_change, z,
};

const SYNC_MS: u64 = SYNC_LIMIT * TICK_MS;

pub(crate) fn sync() -> Request {
    Request::Sync {
        path: Some("/".to_owned()),
    }
}

/// Returns server 3 as the leader of two scripted followers, and their links.
pub(crate) fn three() -> (ScriptedServer, [LinkId; 2]) {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(1), info(2)]);
    (s, links.try_into().unwrap())
}

/// Returns server 3 as the leader of `followers`, after it has proposed a reconfiguration with `joining` and `leaving`.
pub(crate) fn proposes(
    followers: &[LearnerInfo],
    joining: Option<&str>,
    leaving: Option<&str>,
) -> (ScriptedServer, Vec<LinkId>) {
    let line = |sid| format!("server.{sid}=h{sid}:2888:3888;2181\n");
    let mut setup = Setup::new(3, &(1..=3).map(line).collect::<String>());
    setup.config.auth.skip_acl = true;
    let mut s = setup.start();
    let links = s.lead(followers);
    let client = s.client();
    s.ack(&links);
    let change = ReconfigRequest {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
        from_config: -1,
        ..ReconfigRequest::default()
    };
    s.asks(client, 1, Request::Reconfig(change));
    (s, links)
}

pub(crate) fn proposals(said: &[Packet]) -> Vec<Zxid> {
    let zxid = |packet: &Packet| {
        if let Packet::Proposal { zxid, .. } = packet {
            Some(*zxid)
        } else {
            None
        }
    };
    said.iter().filter_map(zxid).collect()
}

#[test]
fn leader_disconnects_a_voter_with_a_newer_history_before_sync() {
    let mut s = Setup::new(3, THREE).start();
    s.all_agree();
    let links = s.connect_followers(&[info(1)], z(1, 9));
    assert!(s.has_closed(links[0]));
    let said = s.take_sent(links[0]);
    assert_eq!(
        said,
        [Packet::LeaderInfo(Epoch(1))],
        "what it has more may be committed"
    );
}

#[test]
fn learner_with_the_leaders_id_a_newer_config_or_an_implausible_epoch_is_dropped() {
    let mut s = Setup::new(3, &format!("{THREE}\nversion=5")).start();
    s.lead(&[info(1), info(2)]);
    let strange = [
        info(3),
        LearnerInfo {
            config_version: 6,
            ..info(7)
        },
        LearnerInfo {
            accepted_epoch: Epoch(u32::MAX / 2),
            ..info(7)
        },
    ];
    for info in strange {
        let link = s.accept_link();
        s.receive(link, Packet::FollowerInfo(info.clone()));
        assert!(s.has_closed(link), "{info:?}");
    }
    for config_version in [4, 5] {
        let link = s.accept_link();
        let info = LearnerInfo {
            config_version,
            ..info(7)
        };
        s.receive(link, Packet::FollowerInfo(info));
        assert_eq!(s.take_sent(link), [Packet::LeaderInfo(Epoch(1))]);
    }
}

#[test]
fn stalled_learner_handshake_is_closed_after_init_limit_plus_sync_limit() {
    let (mut s, serving) = three();
    let mute = s.accept_link();
    let stuck = s.accept_link();
    s.receive(stuck, Packet::FollowerInfo(info(7)));
    s.run((INIT_LIMIT + SYNC_LIMIT) * TICK_MS - 1);
    assert_eq!(s.closed, []);
    s.run(TICK_MS);
    assert!(s.has_closed(mute) && s.has_closed(stuck));
    assert!(!serving.iter().any(|link| s.has_closed(*link)));
}

#[test]
fn learners_are_pinged_twice_per_tick_regardless_of_timer_frequency() {
    let (mut s, [one, _]) = three();
    s.run(TICK_MS);
    s.take_sent(one);
    for _ in 0..40 {
        s.now_ms += TICK_MS / 20;
        s.give(Input::Tick);
    }
    assert_eq!(s.pings(one), 4);
}

#[test]
fn learner_still_in_its_handshake_does_not_confirm_the_quorum_for_a_sync() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(2)]);
    let client = s.client();
    s.ack(&links);
    s.answers(client);
    s.mute.extend(links);
    // A learner in its handshake may have followed another leader until now, so it does not prove that this server still leads.
    let link = s.accept_link();
    s.receive(link, Packet::FollowerInfo(info(1)));
    s.asks(client, 1, sync());
    assert_eq!(s.answers(client), []);
}

/// The leader's committed history, as (epoch, counter) pairs. The leader then starts epoch 3.
const LOG: [(u32, u32); 7] = [(1, 1), (1, 2), (1, 3), (1, 4), (1, 5), (2, 1), (2, 2)];

fn zxids(of: &[(u32, u32)]) -> Vec<Zxid> {
    of.iter()
        .map(|(epoch, counter)| z(*epoch, *counter))
        .collect()
}

/// Checks that a learner whose log ends at `last` is synchronized by the method `how` with the transactions `by`.
/// The leader has the last `in_memory` entries of [`LOG`] in memory, and a read of its log returns `on_disk`.
#[track_caller]
fn check_sync(
    in_memory: usize,
    last: (u32, u32),
    on_disk: Option<&[(u32, u32)]>,
    how: &str,
    by: &[(u32, u32)],
) {
    let mut setup = Setup::new(3, THREE);
    setup.config.history.len = in_memory;
    setup.log = zxids(&LOG);
    let mut s = setup.start();
    s.lead(&[info(2)]);
    let link = s.connect_followers(&[info(1)], z(last.0, last.1))[0];
    if let Some(on_disk) = on_disk {
        let Some(DiskOp::ReadLog { after, .. }) = s.pending_disk_op() else {
            panic!("the log is not read");
        };
        assert_eq!(*after, z(last.0, last.1));
        assert_eq!(
            s.take_sent(link),
            [Packet::LeaderInfo(Epoch(3))],
            "it waits"
        );
        let last = z(last.0, last.1);
        let has = zxids(&LOG).into_iter().filter(|zxid| *zxid <= last);
        let common = has.max().unwrap();
        let entries = zxids(on_disk).into_iter().map(no_change).collect();
        s.complete_disk_op(|seq| Input::LogRead {
            seq,
            link,
            found: Some((common, entries)),
        });
    }
    assert!(s.pending_disk_op().is_none());
    let said = s.take_sent(link);
    assert_eq!(proposals(&said), zxids(by));
    assert!(matches!(said.last(), Some(Packet::NewLeader { .. })));
    let synchronized =
        format!("Synchronized {{ sid: Sid(1), sync: Synchronization {{ method: {how:?},");
    assert_eq!(s.reported(&synchronized), 1, "{:?}", s.events);
}

#[test]
fn diff_from_the_log_falls_back_to_snap_if_a_gap_precedes_the_in_memory_history() {
    let behind = &LOG[2..];
    check_sync(3, (1, 2), Some(behind), "DIFF from the log", behind);
    check_sync(2, (1, 2), Some(behind), "DIFF from the log", behind);
    // The log read ends before the in-memory history begins, because that history has advanced meanwhile. The missing zxids are
    // within an epoch, or at the start of the next.
    check_sync(3, (1, 2), Some(&[(1, 3)]), "SNAP", &[]);
    check_sync(1, (1, 2), Some(&LOG[2..5]), "SNAP", &[]);
    check_sync(3, (1, 2), Some(&[]), "SNAP", &[]);
}

#[test]
fn log_is_read_for_sync_only_if_memory_is_insufficient_and_no_snap_is_requested() {
    check_sync(3, (2, 1), None, "DIFF", &[(2, 2)]);
    // Zxid 0 requests a snapshot. Zxid 1:9 is not in the leader's history, so that learner must truncate.
    check_sync(3, (0, 0), None, "SNAP", &[]);
    check_sync(3, (1, 9), None, "TRUNC", &[(2, 1), (2, 2)]);
    check_sync(2, (1, 9), Some(&LOG[5..]), "TRUNC", &[(2, 1), (2, 2)]);
    check_sync(1, (1, 9), Some(&LOG[5..]), "TRUNC", &[(2, 1), (2, 2)]);
}

/// Takes the leadership transfer packets that the leader has sent on `link`.
fn transfers(s: &mut ScriptedServer, link: LinkId) -> Vec<TransferPacket> {
    let step = |packet| {
        if let Packet::Transfer(step) = packet {
            Some(step)
        } else {
            None
        }
    };
    s.take_sent(link).into_iter().filter_map(step).collect()
}

fn request_transfer(s: &mut ScriptedServer, to: i64) {
    s.give(Input::Transfer {
        to: Some(Sid(to)),
        timeout_ms: TICK_MS,
        cause: zk_core::ElectionCause::Transfer,
    });
}

#[test]
fn leadership_is_offered_once_the_successor_caught_up_and_writes_wait_for_its_reply() {
    let (mut s, [one, two]) = three();
    let client = s.client();
    s.ack(&[one, two]);
    s.asks(client, 1, create("/a", 0));
    s.ack(&[one]);
    assert_eq!(s.answers(client), [(1, 0)], "committed");
    request_transfer(&mut s, 2);
    assert_eq!(transfers(&mut s, two), [], "it does not have that yet");
    s.asks(client, 2, sync());
    assert_eq!(s.answers(client), [(2, 0)], "nothing waits");
    s.take_sent(one);
    s.asks(client, 3, create("/b", 0));
    s.asks(client, 4, sync());
    assert_eq!(proposals(&s.take_sent(one)), []);
    s.ack(&[two]);
    let last = s.peer.status().zxid_logged;
    assert_eq!(transfers(&mut s, two), [TransferPacket::Offer(last)]);
    for answer in [TransferPacket::Refused, TransferPacket::Accepted] {
        s.receive(one, Packet::Transfer(answer));
        assert_eq!(
            s.reported("TransferFailed") + s.reported("Transferred"),
            0,
            "nobody asked it"
        );
    }
    assert_eq!(s.answers(client), []);
    s.receive(two, Packet::Transfer(TransferPacket::Refused));
    assert_eq!(s.reported("TransferFailed"), 1);
    s.ack(&[one]);
    assert_eq!(s.answers(client), [(3, 0), (4, 0)], "it leads on");
}

#[test]
fn leadership_is_not_offered_while_a_proposal_is_uncommitted() {
    let five = format!("{THREE}\nserver.4=d:2888:3888\nserver.5=e:2888:3888");
    let mut s = Setup::new(3, &five).start();
    let links = s.lead(&[info(1), info(2), info(4)]);
    s.client();
    s.ack(&links[1..2]);
    request_transfer(&mut s, 2);
    assert_eq!(transfers(&mut s, links[1]), [], "two of five have it");
    s.ack(&links[2..]);
    assert_eq!(transfers(&mut s, links[1]).len(), 1);
}

#[test]
fn the_leadership_can_be_transferred_before_anything_is_written() {
    let (mut s, [one, two]) = three();
    request_transfer(&mut s, 2);
    assert_eq!(transfers(&mut s, two), [TransferPacket::Offer(Zxid::ZERO)]);
    s.receive(two, Packet::Transfer(TransferPacket::Accepted));
    assert_eq!(transfers(&mut s, one), [TransferPacket::Follow(Sid(2))]);
    assert_eq!(s.dialed.last().map(|(_, leader)| *leader), Some(Sid(2)));
}

/// Returns a leader that has begun a leadership transfer to server 2, which has not acknowledged all proposals yet.
fn with_pending_transfer() -> (ScriptedServer, [LinkId; 2]) {
    let (mut s, [one, two]) = three();
    s.client();
    s.ack(&[one]);
    request_transfer(&mut s, 2);
    (s, [one, two])
}

#[test]
fn leadership_transfer_fails_if_the_successor_times_out_or_disconnects() {
    let (mut s, _) = with_pending_transfer();
    s.run(TICK_MS - 1);
    assert_eq!(s.reported("TransferFailed"), 0);
    s.run(1);
    assert_eq!(
        s.reported("TransferFailed { reason: \"it takes too long\" }"),
        1
    );
    assert!(s.peer.status().serving);

    let (mut s, [_, two]) = with_pending_transfer();
    s.close_link(two);
    assert_eq!(
        s.reported("TransferFailed { reason: \"the chosen server disconnected\" }"),
        1
    );
    assert!(s.peer.status().serving);
}

#[test]
fn leadership_transfer_fails_when_over_20_000_requests_are_queued() {
    let (mut s, [one, _]) = with_pending_transfer();
    let request = zk_wire::quorum::ForwardedRequest {
        session: SessionId(99),
        xid: zk_wire::Xid(1),
        op: zk_wire::client::OpCode::Delete.to_wire(),
        body: bytes::Bytes::new(),
        auth: Vec::new(),
    };
    for _ in 0..20_000 {
        s.receive(one, Packet::Request(request.clone()));
    }
    s.give(Input::Tick);
    assert_eq!(s.reported("TransferFailed"), 0);
    s.receive(one, Packet::Request(request));
    s.give(Input::Tick);
    assert_eq!(
        s.reported("TransferFailed { reason: \"too many requests are waiting for it\" }"),
        1
    );
}

/// If too few followers support a direct transfer, the leader starts an election and votes for its successor.
#[test]
fn transfer_falls_back_to_an_election_if_no_quorum_supports_direct_transfer() {
    let five = format!("{THREE}\nserver.4=d:2888:3888\nserver.5=e:2888:3888");
    let mut s = Setup::new(3, &five).start();
    let links = s.lead(&[apache(1), info(2), apache(4)]);
    s.votes.clear();
    request_transfer(&mut s, 2);
    for link in links {
        assert_eq!(transfers(&mut s, link), []);
    }
    assert_eq!(s.peer.status().state, ServerState::Looking);
    assert_eq!(s.votes.last().and_then(|n| n.vote.leader), Some(Sid(2)));
}

#[test]
fn leadership_transfer_is_announced_only_to_synced_learners_that_support_it() {
    let observed = format!("{THREE}\nserver.4=d:2888:3888:observer");
    let mut s = Setup::new(3, &observed).start();
    let links = s.lead(&[apache(1), info(2)]);
    let observer = s.accept_link();
    s.receive(observer, Packet::ObserverInfo(info(4)));
    s.ack_epoch(observer, Zxid::ZERO);
    s.finish_sync(&[observer]);
    let connecting = s.accept_link();
    s.receive(connecting, Packet::ObserverInfo(info(5)));
    request_transfer(&mut s, 2);
    s.receive(links[1], Packet::Transfer(TransferPacket::Accepted));
    assert_eq!(
        transfers(&mut s, observer),
        [TransferPacket::Follow(Sid(2))]
    );
    assert_eq!(
        transfers(&mut s, links[1]),
        [TransferPacket::Offer(Zxid::ZERO)]
    );
    for link in [links[0], connecting] {
        assert_eq!(transfers(&mut s, link), []);
    }
}

#[test]
fn leader_approves_a_followers_shutdown_only_once_another_voter_is_synced() {
    let mut s = Setup::new(3, THREE).start();
    let one = s.lead(&[info(1)])[0];
    let two = s.connect_followers(&[info(2)], Zxid::ZERO)[0];
    s.receive(one, Packet::Transfer(TransferPacket::Leaves));
    assert_eq!(transfers(&mut s, one), [], "the other one is not level yet");
    s.finish_sync(&[two]);
    assert_eq!(transfers(&mut s, one), [TransferPacket::MayLeave]);
    s.receive(one, Packet::Transfer(TransferPacket::Leaves));
    assert_eq!(transfers(&mut s, one), [], "it knows");
    assert_eq!(transfers(&mut s, two), [], "it did not ask");
}

#[test]
fn removed_leader_ignores_revalidation_and_steps_down_by_sync_limit() {
    let (mut s, links) = proposes(&[info(1), apache(2)], None, Some("3"));
    for link in &links {
        s.take_sent(*link);
    }
    s.ack(&links);
    let zxid = s.peer.status().zxid_applied;
    let leader = Sid(1);
    let activate = Packet::CommitAndActivate { zxid, leader };
    for link in &links {
        assert_eq!(s.take_sent(*link), std::slice::from_ref(&activate));
    }

    let returns = Packet::Revalidate {
        session: SessionId(1),
        timeout_ms: 6000,
    };
    s.receive(links[1], returns);
    assert_eq!(s.take_sent(links[1]), [], "the next leader is to be asked");
    s.run(SYNC_MS - 1);
    assert_eq!(s.peer.status().state, ServerState::Leading);
    s.run(1);
    assert_ne!(s.peer.status().state, ServerState::Leading);
}

#[test]
fn digest_comparison_asks_only_capable_learners_at_most_once_per_sync_limit() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(1), apache(2)]);
    let differs = Packet::Comparison(ComparisonPacket::Differs);
    let ask = [Packet::Comparison(ComparisonPacket::Ask)];
    s.take_sent(links[0]);
    s.take_sent(links[1]);
    s.receive(links[0], differs.clone());
    assert_eq!(s.take_sent(links[0]), ask);
    s.receive(links[0], differs.clone());
    assert_eq!(s.take_sent(links[0]), [], "that is under way");
    assert_eq!(s.take_sent(links[1]), [], "it would not understand");
    s.run(SYNC_MS - 1);
    assert_eq!(s.reported("NoDigestQuorum"), 0, "there may be answers yet");
    s.run(SYNC_MS);
    assert_eq!(s.reported("NoDigestQuorum"), 1);
    s.receive(links[0], differs.clone());
    s.take_sent(links[0]);
    s.now_ms += SYNC_MS;
    s.receive(links[0], differs);
    assert_eq!(s.take_sent(links[0]), ask);
}

/// An observer receives only committed transactions, so it cannot have logged the proposal that it acknowledges.
#[test]
fn observer_ack_does_not_count_for_the_reconfig_that_promotes_it() {
    let line = |sid| format!("server.{sid}=h{sid}:2888:3888;2181\n");
    let voters = (1..=3).map(line).collect::<String>();
    let observer = line(4).replace(';', ":observer;");
    let mut setup = Setup::new(3, &format!("{voters}{observer}"));
    setup.config.auth.skip_acl = true;
    let mut s = setup.start();
    let links = s.lead(&[info(1), info(2)]);
    let four = s.accept_link();
    s.receive(four, Packet::ObserverInfo(info(4)));
    s.ack_epoch(four, Zxid::ZERO);
    s.finish_sync(&[four]);
    let client = s.client();
    s.ack(&links);
    let promotes = ReconfigRequest {
        joining: Some(line(4)),
        from_config: -1,
        ..ReconfigRequest::default()
    };
    s.asks(client, 1, Request::Reconfig(promotes));
    let (proposed, committed) = (z(1, 2), z(1, 1));
    s.ack(&links[..1]);
    s.receive(four, Packet::Ack(proposed));
    assert_eq!(
        s.peer.status().zxid_committed,
        committed,
        "two of four have it"
    );
    s.ack(&links);
    assert_eq!(s.peer.status().zxid_committed, proposed);
}
