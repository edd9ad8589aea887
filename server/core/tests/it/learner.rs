//! Tests a learner against rare packet sequences from a scripted leader, and in the role of an observer master.

use bytes::Bytes;
use zk_core::{DiskOp, HistoryState, Input, LinkId};
use zk_wire::election::{ServerState, WireVote};
use zk_wire::membership::Membership;
use zk_wire::quorum::{Heartbeat, Packet};
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Round, Sid, Zxid};

use crate::cluster::Cluster;
use crate::helpers::THREE;
use crate::scripted::{
    INIT_LIMIT, SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, entry, info, no_change, z,
};

/// Starts a learner of server 3. It has received LEADERINFO with `epoch`, but no DIFF, TRUNC or SNAP yet.
pub(crate) fn start_learner(setup: Setup, epoch: u32) -> (ScriptedServer, LinkId) {
    let mut s = setup.start();
    s.all_follow(3);
    let link = complete_dial(&mut s);
    says(&mut s, link, [Packet::LeaderInfo(Epoch(epoch))]);
    (s, link)
}

/// Completes the server's latest connection attempt, which must go to server 3.
#[track_caller]
fn complete_dial(s: &mut ScriptedServer) -> LinkId {
    let (link, leader) = *s.dialed.last().unwrap();
    assert_eq!(leader, Sid(3));
    s.give(Input::LeaderConnected { link });
    link
}

pub(crate) fn says(
    s: &mut ScriptedServer,
    link: LinkId,
    packets: impl IntoIterator<Item = Packet>,
) {
    for packet in packets {
        s.give(Input::LeaderPacket { link, packet });
    }
}

pub(crate) fn new_leader(epoch: u32) -> Packet {
    Packet::NewLeader {
        zxid: z(epoch, 0),
        config: None,
    }
}

/// The transaction of a reconfiguration that adds an observer.
pub(crate) fn reconfig(zxid: Zxid) -> Bytes {
    let text = format!("{THREE}\nserver.4=d:2888:3888:observer\nserver.5=e:2888:3888:observer");
    let mut next = Membership::parse(&text).unwrap();
    next.version = zxid.to_wire();
    let body = TxnBody::SetData {
        path: "/zookeeper/config".into(),
        data: Some(next.to_text().into()),
        version: 1,
        reconfig: true,
    };
    entry(zxid, body).raw
}

/// Checks that the server is serving, has applied everything up to `applied`, and has the committed config `version`.
#[track_caller]
fn has_config_of(s: &ScriptedServer, version: Zxid, applied: Zxid) {
    let status = s.peer.status();
    let configs = status.configs.unwrap();
    let in_force = (configs.committed.version, configs.proposed);
    assert_eq!(in_force, (version.to_wire(), None));
    assert_eq!((status.zxid_applied, status.serving), (applied, true));
}

#[test]
fn reconfig_committed_between_newleader_and_uptodate_is_active_at_uptodate() {
    let (first, second) = (z(1, 1), z(1, 2));
    let leader = Sid(3);
    let (mut s, link) = start_learner(Setup::new(1, THREE), 1);
    let proposal = |zxid, txn| Packet::Proposal { zxid, txn };
    let live = [
        Packet::Diff(Zxid::ZERO),
        new_leader(1),
        proposal(first, no_change(first).raw),
        Packet::Commit(first),
        proposal(second, reconfig(second)),
        Packet::CommitAndActivate {
            zxid: second,
            leader,
        },
        Packet::UpToDate,
    ];
    says(&mut s, link, live);
    has_config_of(&s, second, second);

    let observed = format!("{THREE}\nserver.4=d:2888:3888:observer");
    let (mut s, link) = start_learner(Setup::new(4, &observed), 1);
    let live = [
        Packet::Diff(Zxid::ZERO),
        new_leader(1),
        Packet::InformAndActivate {
            zxid: first,
            leader,
            txn: reconfig(first),
        },
        Packet::Inform {
            zxid: second,
            txn: no_change(second).raw,
        },
        Packet::UpToDate,
    ];
    says(&mut s, link, live);
    has_config_of(&s, first, second);
}

#[test]
fn reconfig_in_a_diff_switches_to_the_designated_leader_without_an_election() {
    let zxid = z(1, 1);
    let (mut s, link) = start_learner(Setup::new(1, THREE), 1);
    let history = [
        Packet::Diff(zxid),
        Packet::Proposal {
            zxid,
            txn: reconfig(zxid),
        },
        Packet::CommitAndActivate {
            zxid,
            leader: Sid(2),
        },
        new_leader(1),
    ];
    says(&mut s, link, history);
    assert_eq!(s.dialed.len(), 1);
    says(&mut s, link, [Packet::UpToDate]);
    assert_eq!(s.dialed.last().map(|(_, leader)| *leader), Some(Sid(2)));
    assert_eq!(s.reported("Phase { state: Looking"), 1, "at its start");
}

/// Returns a learner that has received a TRUNC, and whose disk has not completed the truncation yet.
fn truncating_learner() -> (ScriptedServer, LinkId) {
    let mut setup = Setup::new(1, THREE);
    setup.log = vec![z(1, 1), z(1, 2)];
    let (mut s, link) = start_learner(setup, 2);
    says(&mut s, link, [Packet::Trunc(z(1, 1))]);
    assert!(matches!(s.pending_disk_op(), Some(DiskOp::Truncate { to, .. }) if *to == z(1, 1)));
    (s, link)
}

#[test]
fn learner_that_cannot_truncate_its_log_requests_a_snapshot() {
    let (mut s, _) = truncating_learner();
    s.complete_disk_op(|seq| Input::TruncateImpossible { seq });
    assert_eq!(s.peer.status().state, ServerState::Looking);
    s.all_follow(3);
    let link = complete_dial(&mut s);
    says(&mut s, link, [Packet::LeaderInfo(Epoch(3))]);
    // This server's history is newer than the leader's. The zxid 0 that requests a snapshot hides this, so the server omits its
    // epoch to keep the leader from counting it towards a quorum.
    let asks = Packet::AckEpoch {
        last_zxid: Zxid::ZERO,
        current_epoch: None,
    };
    assert_eq!(s.take_sent(link).last(), Some(&asks));
}

#[test]
fn proposals_that_wait_for_the_disk_during_synchronization_are_limited() {
    let truncating = vec![Packet::Trunc(z(1, 1))];
    let before_up_to_date = vec![Packet::Diff(z(1, 2)), new_leader(2)];
    for start in [truncating, before_up_to_date] {
        let mut setup = Setup::new(1, THREE);
        setup.log = vec![z(1, 1), z(1, 2)];
        setup.config.limits.disk_backlog_bytes = 10_000;
        let (mut s, link) = start_learner(setup, 2);
        says(&mut s, link, start);
        let proposal = |counter| {
            let zxid = z(2, counter);
            let txn = no_change(zxid).raw;
            Packet::Proposal { zxid, txn }
        };
        says(&mut s, link, (1..=10).map(proposal));
        assert!(!s.has_closed(link));
        says(&mut s, link, (11..=500).map(proposal));
        assert!(s.has_closed(link));
        assert_eq!(s.reported("DiskTooSlow"), 1);
    }
}

#[test]
fn invalid_packet_queued_during_truncation_triggers_an_election() {
    let (mut s, link) = truncating_learner();
    says(&mut s, link, [Packet::Commit(z(9, 9)), Packet::UpToDate]);
    s.votes.clear();
    let recovery = Box::new(zk_core::RecoveryBuilder::new().finish(Epoch(2), Epoch(1)));
    s.complete_disk_op(|seq| Input::Truncated { seq, recovery });
    assert!(s.has_closed(link) && !s.votes.is_empty());
}

#[test]
fn failed_truncation_for_a_previous_leader_does_not_abort_following_the_next() {
    let (mut s, link) = truncating_learner();
    s.give(Input::LinkClosed { link });
    let vote = WireVote {
        leader: Some(Sid(3)),
        zxid: Some(z(1, 9)),
        epoch: Some(Epoch(1)),
    };
    for from in [2, 3] {
        s.votes(Sid(from), ServerState::Looking, vote, Round(2));
    }
    s.complete_disk_op(|seq| Input::TruncateImpossible { seq });
    assert_eq!(s.dialed.len(), 2);
    assert_eq!(s.peer.status().state, ServerState::Following);
}

/// An empty disk looks like lost data, so the learner persists an empty snapshot to record that the history really is empty.
#[test]
fn learner_with_lost_history_persists_an_empty_snapshot_before_the_current_epoch() {
    for (history_state, writes) in [(HistoryState::Lost, true), (HistoryState::Whole, false)] {
        let mut setup = Setup::new(1, THREE);
        setup.history_state = history_state;
        let (mut s, link) = start_learner(setup, 1);
        says(&mut s, link, [Packet::Diff(Zxid::ZERO), new_leader(1)]);
        let written = |op: &DiskOp| matches!(op, DiskOp::InstallSnapshot { .. });
        let begun = |op: &DiskOp| matches!(op, DiskOp::CurrentEpoch(Epoch(1)));
        let epoch = s.done.iter().position(begun).unwrap();
        assert_eq!(s.done[..epoch].iter().any(written), writes);
        assert_eq!(s.take_sent(link).last(), Some(&Packet::Ack(z(1, 0))));
        assert_eq!(s.peer.status().history, HistoryState::Whole);
    }
}

/// Starts a learner, and synchronizes it with an empty leader so that it serves clients.
pub(crate) fn serves(setup: Setup) -> (ScriptedServer, LinkId) {
    let (mut s, link) = start_learner(setup, 1);
    says(
        &mut s,
        link,
        [Packet::Diff(Zxid::ZERO), new_leader(1), Packet::UpToDate],
    );
    assert!(s.peer.status().serving);
    s.take_sent(link);
    (s, link)
}

#[test]
fn follower_does_not_announce_its_shutdown_to_a_leader_not_known_to_support_that_packet() {
    let (mut s, link) = serves(Setup::new(1, THREE));
    s.give(Input::Leave);
    assert_eq!(s.take_sent(link), []);
}

#[test]
fn observer_master_closes_links_on_a_stalled_handshake_or_protocol_error() {
    let mut setup = Setup::new(1, THREE);
    setup.config.observer_masters = true;
    let (mut s, link) = serves(setup);
    let [mute, stuck, errs] = [(); 3].map(|()| s.accept_link());
    s.receive(stuck, Packet::ObserverInfo(info(4)));
    s.receive(errs, Packet::Ack(z(1, 0)));
    assert!(s.has_closed(errs));
    assert_eq!(s.closed.len(), 1);
    let half_ticks = 2 * (INIT_LIMIT + SYNC_LIMIT);
    for half_tick in 1..=half_ticks {
        s.run(TICK_MS / 2);
        says(&mut s, link, [Packet::Ping { zxid: z(1, 0) }]);
        let closed = [mute, stuck].map(|link| s.has_closed(link));
        assert_eq!(
            closed,
            [half_tick == half_ticks; 2],
            "after {half_tick} half ticks"
        );
    }
}

#[test]
fn followers_that_serve_observers_do_not_wait_for_the_vote_of_a_leader_that_died() {
    let mut c = Cluster::new(THREE);
    c.observer_masters = true;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c.kill(3);
    c.run(100);
    assert_eq!(c.leader(), Some(2));
}

/// Returns a serving observer, its link to the leader, and a client with an established session.
pub(crate) fn with_client(setup: Setup) -> (ScriptedServer, LinkId, zk_core::ConnId) {
    let (mut s, link) = serves(setup);
    let client = s.client();
    let Some(Packet::Request(begins)) = s.take_sent(link).pop() else {
        panic!("the leader is asked for a session");
    };
    let zxid = z(1, 1);
    let mut txn = entry(zxid, TxnBody::CreateSession { timeout_ms: 20_000 }).txn;
    txn.header.session = begins.session;
    let txn = txn.encode();
    says(&mut s, link, [Packet::Inform { zxid, txn }]);
    s.answers(client);
    (s, link, client)
}

/// A pending reconfiguration may make the observer a voter that the quorum needs. No observer master (a follower that feeds
/// observers) could then serve until the observer has connected to the leader.
#[test]
fn an_observer_that_reaches_no_master_connects_to_the_leader() {
    let mut c = Cluster::new(&format!("{THREE}\nserver.4=d:2888:3888:observer"));
    (1..=3).for_each(|sid| c.start(sid));
    c.observer_masters = true;
    c.start(4);
    c.run(3000);
    assert!(c.status(4).serving);
}

#[test]
fn follower_sends_one_ack_per_flush_to_a_leader_with_heartbeats_and_one_per_proposal_otherwise() {
    for (has_heartbeats, counters) in [(false, vec![1, 2, 3]), (true, vec![3])] {
        let (mut s, link) = start_learner(Setup::new(1, THREE), 1);
        says(
            &mut s,
            link,
            [Packet::Diff(Zxid::ZERO), new_leader(1), Packet::UpToDate],
        );
        let beat = Heartbeat {
            stamp: 1,
            interval_ms: 200,
            timeout_ms: 2000,
        };
        says(
            &mut s,
            link,
            has_heartbeats.then_some(Packet::Heartbeat(beat)),
        );
        s.take_sent(link);

        s.give_at_once([1, 2, 3].map(|counter| {
            let (zxid, txn) = (z(1, counter), no_change(z(1, counter)).raw);
            let packet = Packet::Proposal { zxid, txn };
            Input::LeaderPacket { link, packet }
        }));
        let acks: Vec<_> = counters.iter().map(|n| Packet::Ack(z(1, *n))).collect();
        assert_eq!(s.take_sent(link), acks);
    }
}

#[test]
fn a_link_that_closes_before_the_leaders_first_packet_is_redialed() {
    let mut s = Setup::new(1, THREE).start();
    s.all_follow(3);
    let first = complete_dial(&mut s);
    s.close_link(first);
    s.run(10);
    let second = complete_dial(&mut s);
    assert_ne!(second, first);
    assert!(matches!(s.take_sent(second)[..], [Packet::FollowerInfo(_)]));

    // Once the leader has answered, a broken link causes an election instead of another connection attempt.
    says(&mut s, second, [Packet::LeaderInfo(Epoch(1))]);
    s.close_link(second);
    assert_eq!(s.peer.status().state, ServerState::Looking);
}

#[test]
fn redials_stop_on_connection_refusal_or_after_repeated_unanswered_attempts() {
    let mut s = Setup::new(1, THREE).start();
    s.all_follow(3);
    let link = complete_dial(&mut s);
    s.close_link(link);
    s.run(10);
    s.close_link(s.dialed.last().unwrap().0);
    assert_eq!(s.peer.status().state, ServerState::Looking);

    let mut s = Setup::new(1, THREE).start();
    s.all_follow(3);
    for _ in 0..8 {
        assert_eq!(s.peer.status().state, ServerState::Following);
        let link = complete_dial(&mut s);
        s.close_link(link);
        s.run(320);
    }
    assert_eq!(s.peer.status().state, ServerState::Looking);
}
