//! Tests dynamic reconfiguration, both without faults and with the leader failing midway.

use std::collections::VecDeque;

use zk_core::{ConnId, DiskOp, Input, PeerEvent};
use zk_wire::client::request::ReconfigRequest;
use zk_wire::client::{ConnectResponse, Request};
use zk_wire::membership::Membership;
use zk_wire::{Sid, election::ServerState};

use crate::cluster::{Cluster, NO_SESSION};
use crate::helpers::{create, exists};
use crate::scripted::{Setup, z};

const ADDED: &str = "server.4=d:2888:3888:participant;2181";

pub(crate) fn line(sid: i64) -> String {
    let host = ["a", "b", "c", "d", "e"][usize::try_from(sid - 1).unwrap()];
    format!("server.{sid}={host}:2888:3888;2181")
}

pub(crate) fn lines(sids: &[i64]) -> String {
    let lines: Vec<String> = sids.iter().map(|sid| line(*sid)).collect();
    lines.join("\n")
}

pub(crate) fn change(joining: Option<&str>, leaving: Option<&str>, from_config: i64) -> Request {
    Request::Reconfig(ReconfigRequest {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
        new_members: None,
        from_config,
    })
}

pub(crate) fn replace(members: &str) -> Request {
    Request::Reconfig(ReconfigRequest {
        new_members: Some(members.to_owned()),
        from_config: -1,
        ..ReconfigRequest::default()
    })
}

/// Starts three members with ACL checks disabled, and server 3 as the leader.
fn three() -> Cluster {
    let mut c = Cluster::new(&lines(&[1, 2, 3]));
    c.auth.skip_acl = true;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c
}

pub(crate) fn config(c: &Cluster, sid: i64) -> Membership {
    let configs = c.status(sid).configs.unwrap();
    assert_eq!(configs.proposed, None, "server {sid}");
    configs.committed
}

/// Sends one request over a new connection to server `sid`, and returns the error code of the reply.
pub(crate) fn ask(c: &mut Cluster, sid: i64, request: Request) -> i32 {
    let (conn, welcome) = c.connect(sid, None);
    assert_ne!(Some(welcome.session), Some(NO_SESSION));
    c.send(sid, conn, 1, request);
    c.run(100);
    let answers = c.headers(conn);
    answers.first().expect("an answer").1
}

#[test]
fn skipped_acls_do_not_let_a_client_change_the_members_if_that_needs_a_super_user() {
    let mut c = Cluster::new(&lines(&[1, 2, 3]));
    (c.auth.skip_acl, c.reconfig.needs_super) = (true, true);
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    let disabled = zk_wire::client::ErrorCode::ReconfigDisabled.to_wire();
    assert_eq!(ask(&mut c, 1, change(None, Some("2"), -1)), disabled);
    c.proven = vec![zk_wire::Id::new("super", "")];
    assert_eq!(ask(&mut c, 1, change(None, Some("2"), -1)), 0);
}

fn members(c: &Cluster, sid: i64) -> Vec<i64> {
    config(c, sid).servers.keys().map(|sid| sid.0).collect()
}

#[test]
fn new_server_syncs_as_a_non_voting_follower_and_votes_after_reconfig() {
    let mut c = three();
    c.join(4, &lines(&[1, 2, 3, 4]));
    c.run(3000);
    let learners = c.status(3).learners;
    let four = learners.iter().find(|l| l.sid == Sid(4)).unwrap();
    assert!(four.synced && !four.voter);
    assert_eq!(ask(&mut c, 1, change(Some(ADDED), None, -1)), 0);
    assert!(c.trace.contains(&"3 says COMMITANDACTIVATE 3".to_owned()));
    let version = config(&c, 3).version;
    for sid in 1..=4 {
        assert_eq!(members(&c, sid), [1, 2, 3, 4]);
        assert_eq!(config(&c, sid).version, version, "server {sid}");
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3), "nobody loses a leader that stays");
    // With four voters, a quorum needs three.
    c.kill(1);
    c.kill(2);
    c.run(10_000);
    assert_eq!(c.leader(), None);
    c.start(1);
    c.run(5000);
    assert_eq!(c.leader(), Some(4));
    assert_eq!(members(&c, 1), [1, 2, 3, 4], "from what it wrote down");
}

#[test]
fn leader_removed_by_reconfig_hands_over_without_an_election_and_becomes_a_non_voting_follower() {
    let mut c = three();
    let before = c.trace.len();
    assert_eq!(ask(&mut c, 1, change(None, Some("3"), -1)), 0);
    c.run(1000);
    let trace = c.trace[before..].join("\n");
    assert!(trace.contains("3 says COMMITANDACTIVATE 1"), "{trace}");
    assert!(!trace.contains("Looking"), "no election: {trace}");
    assert_eq!(c.leader(), Some(1));
    assert_eq!(c.status(3).state, ServerState::Following);
    assert_eq!((members(&c, 3), members(&c, 1)), (vec![1, 2], vec![1, 2]));
    // The removed server 3 no longer counts towards the quorum.
    c.kill(2);
    c.run(5000);
    assert_eq!(c.leader(), None);
}

/// Runs until leader 3 has sent the commit of its own removal. Returns the cluster, a client of server 2, and the
/// connection that requested the removal.
fn with_leader_just_removed() -> (Cluster, (ConnId, ConnectResponse), ConnId) {
    let mut c = three();
    let client = c.connect(2, None);
    let (admin, _) = c.connect(1, None);
    let removes = (1, change(None, Some("3"), -1));
    c.send_until(1, admin, removes, "3 says COMMITANDACTIVATE");
    (c, client, admin)
}

#[test]
fn in_flight_writes_complete_when_reconfig_removes_the_leader() {
    let (mut c, (conn, _), admin) = with_leader_just_removed();
    let before = c.trace.len();
    c.send_all(2, conn, [(1, create("/a", 0)), (2, exists("/a", false))]);
    assert_eq!(c.leader(), Some(1));
    let trace = c.trace[before..].join("\n");
    let (asked, ended) = (
        trace.find("2 says REQUEST"),
        trace.find("the members changed"),
    );
    assert!(asked.is_some() && asked < ended, "under way: {trace}");
    c.run(100);
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    assert_eq!(c.headers(admin), [(1, 0)]);
}

#[test]
fn removed_leader_defers_a_reconnect_to_its_successor() {
    let (mut c, (_, session), _) = with_leader_just_removed();
    let before = c.trace.len();
    let (conn, welcome) = c.connect(3, Some(&session));
    assert_eq!(welcome.session, session.session);
    c.run(100);
    c.send(3, conn, 1, create("/a", 0));
    assert_eq!(c.headers(conn), [(1, 0)]);
    let trace = c.trace[before..].join("\n");
    assert!(
        trace.contains("3 says Revalidate"),
        "asks the next leader: {trace}"
    );
}

#[test]
fn leader_demoted_to_observer_observes_its_successor_and_can_be_promoted_again() {
    let mut c = three();
    let observer = line(3).replace(";", ":observer;");
    assert_eq!(ask(&mut c, 1, change(Some(&observer), None, -1)), 0);
    c.run(1000);
    assert_eq!(c.leader(), Some(1));
    assert_eq!(c.status(3).state, ServerState::Observing);
    assert_eq!(ask(&mut c, 3, change(Some(&line(3)), None, -1)), 0);
    c.run(5000);
    assert_eq!(c.status(3).state, ServerState::Following);
    assert_eq!((c.leader(), members(&c, 3)), (Some(1), vec![1, 2, 3]));
    assert_eq!(c.status(1).learners.iter().filter(|l| l.voter).count(), 2);
}

#[test]
fn promoted_observer_keeps_connections_with_in_flight_writes() {
    let mut c = three();
    let observer = ADDED.replace("participant", "observer");
    let with_observer = format!("{}\n{observer}", lines(&[1, 2, 3]));
    c.join(4, &with_observer);
    c.run(3000);
    assert_eq!(ask(&mut c, 1, change(Some(&observer), None, -1)), 0);
    assert_eq!(c.status(4).state, ServerState::Observing);
    let (conn, _) = c.connect(4, None);
    let (admin, _) = c.connect(1, None);
    let promotes = (1, change(Some(ADDED), None, -1));
    c.send_until(1, admin, promotes, "3 says COMMITANDACTIVATE");
    let before = c.trace.len();
    c.send_all(
        4,
        conn,
        [
            (1, create("/under-way", 0)),
            (2, exists("/under-way", false)),
        ],
    );
    let trace = c.trace[before..].join("\n");
    let (asked, turned) = (
        trace.find("4 says REQUEST"),
        trace.find("the members changed"),
    );
    assert!(
        asked.is_some() && asked < turned,
        "the write was under way: {trace}"
    );
    c.run(3000);
    assert_eq!(c.status(4).state, ServerState::Following);
    assert_eq!(c.headers(conn), [(1, 0), (2, 0)]);
    c.send(4, conn, 3, create("/afterwards", 0));
    c.run(100);
    assert_eq!(c.headers(conn), [(3, 0)], "on the same connection");
}

#[test]
fn promoted_observer_changes_role_only_after_in_flight_writes_complete() {
    let mut c = three();
    let observer = ADDED.replace("participant", "observer");
    c.join(4, &format!("{}\n{observer}", lines(&[1, 2, 3])));
    c.run(3000);
    assert_eq!(ask(&mut c, 1, change(Some(&observer), None, -1)), 0);
    let (conn, _) = c.connect(4, None);
    let (admin, _) = c.connect(1, None);
    let promotes = (1, change(Some(ADDED), None, -1));
    c.send_until(1, admin, promotes, "3 says COMMITANDACTIVATE");
    // Two of four voters are no quorum, so the write waits for server 1.
    c.pause(1);
    c.send(4, conn, 1, create("/a", 0));
    c.run(500);
    assert_eq!(c.take(conn), []);
    assert_eq!(c.status(4).state, ServerState::Observing);
    c.resume(1, |_| {});
    c.run(3000);
    assert_eq!(c.headers(conn), [(1, 0)]);
    assert_eq!(c.status(4).state, ServerState::Following);
}

#[test]
fn reconfig_applies_port_and_weight_changes_and_a_new_quorum_port_moves_leadership() {
    let mut c = three();
    // Changing a client port changes no server's role.
    let moved = line(2).replace("2181", "2182");
    assert_eq!(ask(&mut c, 2, change(Some(&moved), None, 0)), 0);
    assert_eq!(
        (c.leader(), c.status(2).state),
        (Some(3), ServerState::Following)
    );
    let version = config(&c, 1).version;
    assert_eq!(ask(&mut c, 2, change(Some(&moved), None, 0)), -103);
    // Changing the leader's quorum port moves the leadership.
    let moved = line(3).replace("2888", "2889");
    assert_eq!(ask(&mut c, 2, change(Some(&moved), None, version)), 0);
    c.run(3000);
    assert!(matches!(c.leader(), Some(1 | 2)), "{:?}", c.leader());
    assert_eq!(c.status(3).state, ServerState::Following);
    let groups = format!(
        "{}\ngroup.1=1:2:3\nweight.1=3\nweight.2=1\nweight.3=1",
        lines(&[1, 2, 3])
    );
    assert_eq!(ask(&mut c, 1, replace(&groups)), 0);
    c.run(3000);
    for sid in 1..=3 {
        assert_eq!(config(&c, sid).weights.get(&Sid(1)), Some(&3));
    }
    assert_eq!(
        ask(&mut c, 1, change(None, Some("3"), -1)),
        -8,
        "groups change as a whole"
    );
    let lost = [c.leader().unwrap(), 2, 3];
    c.kill(2);
    c.kill(3);
    c.run(10_000);
    assert_eq!(c.leader(), Some(1), "its weight is a quorum: {lost:?}");
}

#[test]
fn non_incremental_reconfig_requires_a_connected_quorum_of_the_new_config() {
    let mut c = three();
    assert_eq!(ask(&mut c, 1, replace(&lines(&[1, 4, 5]))), -13);
    assert_eq!(ask(&mut c, 1, replace(&lines(&[1]))), -8);
    assert_eq!(ask(&mut c, 1, change(None, Some("1,2"), -1)), -8);
    for sid in [4, 5] {
        c.join(sid, &lines(&[1, 2, 3, sid]));
    }
    c.run(5000);
    assert_eq!(ask(&mut c, 1, replace(&lines(&[1, 4, 5]))), 0);
    c.run(3000);
    assert!(matches!(c.leader(), Some(1 | 4 | 5)), "{:?}", c.leader());
    for sid in 1..=5 {
        assert_eq!(members(&c, sid), [1, 4, 5]);
    }
}

#[test]
fn first_leader_assigns_a_version_to_the_initial_config_if_enabled() {
    let mut c = Cluster::new(&lines(&[1, 2, 3]));
    c.reconfig.versions_initial_config = true;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    for sid in 1..=3 {
        assert_eq!(config(&c, sid).version, 0x1_0000_0000);
    }
    c.kill(3);
    c.run(3000);
    assert_eq!(config(&c, 1).version, 0x1_0000_0000);
    c.start(3);
    c.run(3000);
    assert_eq!(config(&c, 3).version, 0x1_0000_0000);
}

#[test]
fn transfer_is_aborted_if_a_pending_reconfig_takes_the_successors_vote() {
    let mut c = three();
    let (admin, _) = c.connect(3, None);
    c.send_until(
        3,
        admin,
        (1, change(None, Some("1"), -1)),
        "3 says PROPOSAL",
    );
    [1, 2].into_iter().for_each(|sid| c.hang_disk(sid));
    c.transfer(3, Some(1));
    [1, 2].into_iter().for_each(|sid| c.heal_disk(sid));
    c.run(500);
    let reason = "the chosen server is no longer a voter";
    assert!(
        c.events
            .contains(&(3, PeerEvent::TransferFailed { reason }))
    );
    assert_eq!((c.leader(), members(&c, 3)), (Some(3), vec![2, 3]));
}

#[test]
fn server_that_was_down_during_a_reconfig_learns_the_new_config_on_restart() {
    let mut c = three();
    c.kill(1);
    c.join(4, &lines(&[2, 3, 4]));
    c.run(3000);
    assert_eq!(ask(&mut c, 2, change(Some(&line(4)), None, -1)), 0);
    c.start(1);
    c.run(3000);
    assert_eq!(members(&c, 1), [1, 2, 3, 4]);
    assert_eq!(c.status(1).leader, Some(Sid(3)));
}

/// Returns a reconfiguration request that changes the client port of server 2.
fn change_client_port() -> (i32, Request) {
    let moved = line(2).replace("2181", "2182");
    (1, change(Some(&moved), None, -1))
}

#[test]
fn writes_at_a_leader_that_was_removed_are_proposed_by_the_next() {
    let mut c = three();
    let (client, _) = c.connect(3, None);
    let (admin, _) = c.connect(1, None);
    let removes = (1, change(None, Some("3"), -1));
    c.send_until(1, admin, removes, "3 says COMMITANDACTIVATE");
    let before = c.trace.len();
    c.send(3, client, 1, create("/a", 0));
    c.run(1000);
    assert_eq!(c.headers(client), [(1, 0)]);
    let trace = c.trace[before..].join("\n");
    let by = |sid: i64| trace.contains(&format!("{sid} says PROPOSAL"));
    assert!(by(1) && !by(3), "{trace}");
}

#[test]
fn follower_syncing_during_a_reconfig_activates_the_config_only_on_commit() {
    let mut c = three();
    c.kill(1);
    let (admin, _) = c.connect(3, None);
    let before = c.trace.len();
    let says = |c: &Cluster, what: &str| c.trace[before..].iter().any(|line| line == what);
    c.boot(1);
    c.run_until(|c| says(c, "1 is Following, discovery, leader 3"));
    // Pause server 2, so that the reconfiguration stays uncommitted while server 1 synchronizes.
    c.pause(2);
    c.send_until(3, admin, change_client_port(), "3 says PROPOSAL");
    c.run_until(|c| says(c, "1 is Following, broadcast, leader 3"));
    let configs = c.status(1).configs.unwrap();
    assert_eq!(configs.committed.version, 0, "nobody has committed another");
    assert!(configs.proposed.is_some());
    c.resume(2, |_| {});
    assert_eq!(c.headers(admin), [(1, 0)]);
    assert_ne!(config(&c, 1).version, 0);
}

#[test]
fn uncommitted_config_is_recovered_from_the_txn_log_when_the_config_files_are_lost() {
    let mut c = three();
    let (admin, _) = c.connect(2, None);
    c.send_until(2, admin, change_client_port(), "1 says Ack(");
    c.power_fails(&[1]);
    c.lose_config_files(1);
    c.boot(1);
    let configs = c.status(1).configs.unwrap();
    assert_eq!(configs.committed.version, 0);
    let proposed = configs.proposed.unwrap();
    let client = proposed.servers[&Sid(2)].client.clone();
    assert!(format!("{client:?}").contains("2182"), "{client:?}");
}

#[test]
fn reconfig_that_moves_leadership_cancels_the_old_leaders_pending_epoch_change() {
    let mut c = three();
    let (admin, _) = c.connect(3, None);
    c.pause(1);
    c.pause(2);
    c.send(
        3,
        admin,
        1,
        change(Some("server.3=c:2889:3888;2181"), None, -1),
    );
    c.transfer(3, Some(3));
    let before = c.trace.len();
    for sid in [1, 2] {
        c.resume(sid, |_| ());
    }
    c.run(3000);
    let trace = c.trace[before..].join("\n");
    assert!(!trace.contains("3 is Leading"), "{trace}");
    assert!(matches!(c.leader(), Some(1 | 2)), "{trace}");
    assert!(c.status(3).serving, "{trace}");
}

#[test]
fn reconfig_truncated_from_the_log_is_no_longer_the_pending_config() {
    let mut c = three();
    let (admin, _) = c.connect(3, None);
    c.pause(1);
    c.pause(2);
    let (xid, request) = change_client_port();
    c.send(3, admin, xid, request);
    c.power_fails(&[3]);
    for sid in [1, 2] {
        c.resume(sid, VecDeque::clear);
        c.kill(sid);
    }
    for sid in [1, 2] {
        c.start(sid);
    }
    c.run(3000);
    c.boot(3);
    c.run_until(|c| matches!(c.next(), Some((3, Input::Truncated { .. }))));
    let proposed = |c: &Cluster| c.status(3).configs.unwrap().proposed;
    assert!(proposed(&c).is_some());
    c.link_breaks(3);
    let before = c.trace.len();
    let looks = "3 is Looking, election, leader nobody".to_owned();
    c.run_until(|c| c.trace[before..].contains(&looks));
    assert_eq!(proposed(&c), None);
}

/// The proposed config has the voters 1 and 4. Server 4 cannot win under it, because server 1 has never seen that config, so
/// server 4 must not block the election by voting for itself in every round.
#[test]
fn leader_is_elected_after_a_crash_mid_reconfig_although_a_new_server_lists_itself_as_a_voter() {
    let mut c = three();
    let (admin, _) = c.connect(3, None);
    c.join(4, &lines(&[1, 2, 3, 4]));
    c.run(5000);
    c.pause(1);
    c.send(3, admin, 1, replace(&lines(&[1, 4])));
    c.power_fails(&[2, 3, 4]);
    c.resume(1, VecDeque::clear);
    c.kill(1);
    (1..=4).for_each(|sid| c.boot(sid));
    c.run_slowly(30_000);
    assert!(c.leader().is_some(), "{}", c.trace.join("\n"));
}

#[test]
fn joining_servers_follow_a_leader_that_lost_their_reconfiguration() {
    let mut c = three();
    let (admin, _) = c.connect(3, None);
    for sid in [4, 5] {
        c.join(sid, &lines(&[1, 2, 3, sid]));
    }
    c.run(5000);
    // Only the joining servers 4 and 5 keep the proposed config {3, 4, 5}. Of its voters, only server 3 will then report a leader
    // to them, which is less than a quorum of that config.
    let disks = [1, 2, 3].map(|sid| (sid, c.disk(sid)));
    c.pause(1);
    c.pause(2);
    c.send(3, admin, 1, replace(&lines(&[3, 4, 5])));
    for sid in [1, 2] {
        c.resume(sid, VecDeque::clear);
    }
    c.power_fails(&[1, 2, 3]);
    for sid in [4, 5] {
        assert!(c.status(sid).configs.unwrap().proposed.is_some());
        c.cut_off(sid);
    }
    for (sid, disk) in disks {
        c.put_disk(sid, disk);
        c.start(sid);
    }
    c.run(3000);
    for sid in [4, 5] {
        c.end_cut_off(sid);
    }
    c.run(5000);
    for sid in [4, 5] {
        assert!(c.status(sid).serving, "server {sid}");
        assert_eq!(config(&c, sid).version, config(&c, 3).version);
    }
    assert_eq!(ask(&mut c, 4, replace(&lines(&[3, 4, 5]))), 0);
}

#[test]
fn proposed_config_without_its_transaction_is_removed_from_the_disk_at_startup() {
    let mut setup = Setup::new(3, &lines(&[1, 2, 3]));
    let truncated = format!("{}\nversion=100000006", lines(&[1, 2, 3, 4]).trim_end());
    setup.config.proposed = Some(Membership::parse(&truncated).unwrap());
    setup.log = vec![z(1, 1)];
    let s = setup.start();
    assert!(
        matches!(&s.done[..], [DiskOp::Config(configs)] if configs.proposed.is_none()),
        "{:?}",
        s.done
    );
    assert!(!s.votes.is_empty(), "the election starts after that write");
}
