//! Tests that an ensemble with empty disks needs an explicit bootstrap, and that non-members join without a vote
//! regardless of their disk contents.

use zk_core::HistoryState;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::election::ServerState;
use zk_wire::membership::{Membership, Role};

use crate::cluster::Cluster;
use crate::helpers::create;

/// A duration that is long enough for several elections.
const LONG_MS: u64 = 10_000;

fn line(sid: i64) -> String {
    format!("server.{sid}=h{sid}:2888:3888:participant;0.0.0.0:2181")
}

fn list(sids: &[i64], version: i64) -> String {
    let lines: Vec<String> = sids.iter().map(|sid| line(*sid)).collect();
    format!("{}\nversion={version:x}", lines.join("\n"))
}

/// Starts the servers `sids` with empty disks and `db.autocreate=false`, so that none of them votes before a bootstrap.
fn empty(sids: &[i64]) -> Cluster {
    let mut c = Cluster::new(&list(sids, 0));
    c.auth.skip_acl = true;
    c.autocreate = false;
    c.reconfig.standalone_enabled = false;
    for sid in sids {
        c.start(*sid);
    }
    c.run(LONG_MS);
    assert_eq!(c.leader(), None, "nobody vouched for them");
    c
}

fn formed(sids: &[i64]) -> Cluster {
    let mut c = empty(sids);
    for sid in sids {
        c.bootstrap(*sid);
    }
    c.run(LONG_MS);
    assert!(c.leader().is_some());
    c
}

fn change(joining: &[i64], leaving: &[i64]) -> Request {
    let joining: Vec<String> = joining.iter().map(|sid| line(*sid)).collect();
    let leaving: Vec<String> = leaving.iter().map(ToString::to_string).collect();
    Request::Reconfig(ReconfigRequest {
        joining: Some(joining.join(",")),
        leaving: Some(leaving.join(",")),
        new_members: None,
        from_config: -1,
    })
}

/// Reconfigures the ensemble through its leader, and returns the new config.
fn reconfig(c: &mut Cluster, joining: &[i64], leaving: &[i64]) -> Membership {
    let leader = c.leader().unwrap();
    let (conn, _) = c.connect(leader, None);
    c.send(leader, conn, 1, change(joining, leaving));
    c.run(1000);
    assert_eq!(c.headers(conn).first(), Some(&(1, 0)));
    c.status(leader).configs.unwrap().committed
}

fn stop(c: &mut Cluster, sids: &[i64]) {
    for sid in sids {
        c.kill(*sid);
    }
}

fn said(c: &Cluster, sid: i64, what: &str) -> bool {
    let start = format!("{sid}: ");
    let mut lines = c.trace.iter();
    lines.any(|line| line.starts_with(&start) && line.contains(what))
}

#[test]
fn empty_ensemble_forms_once_a_quorum_is_told_to_bootstrap() {
    let mut c = empty(&[1, 2, 3]);
    assert_eq!(c.status(1).history, HistoryState::Lost);
    c.bootstrap(1);
    c.run(LONG_MS);
    assert!(said(&c, 1, "Bootstrapped") && c.status(1).has_vote);
    assert_eq!(c.leader(), None, "one of three");
    c.bootstrap(2);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(2));
    // Server 3 gets its vote by synchronizing with the leader. Repeating the bootstrap on any server is harmless.
    assert!(c.status(3).has_vote && c.status(3).serving);
    for sid in [1, 2, 3] {
        c.bootstrap(sid);
    }
    assert!(said(&c, 3, "Bootstrapped") && !c.trace.iter().any(|s| s.contains("BootstrapRefused")));
    assert_eq!(c.leader(), Some(2), "nobody is disturbed");
    // A bootstrap survives a restart, even though the servers have no transactions yet.
    stop(&mut c, &[1, 2, 3]);
    for sid in [1, 2] {
        c.start(sid);
    }
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(2));
}

#[test]
fn wiped_voter_does_not_count_for_elections_and_a_non_member_cannot_bootstrap() {
    let mut c = formed(&[1, 2, 3]);
    let (conn, _) = c.connect(3, None);
    c.run(100);
    c.take(conn);
    stop(&mut c, &[1, 2, 3]);
    c.wipe(1);
    c.start(1);
    assert_eq!(c.status(1).history, HistoryState::Lost);
    c.start(2);
    c.run(LONG_MS);
    assert_eq!(c.leader(), None, "one that lost everything does not help");
    c.start(3);
    c.run(LONG_MS);
    assert!(c.leader().is_some());
    assert_eq!(c.status(1).history, HistoryState::Whole, "brought level");

    stop(&mut c, &[1, 2, 3]);
    c.join(4, &list(&[1, 2, 3], 0));
    c.bootstrap(4);
    assert!(said(&c, 4, "not in the list of members"));
}

#[test]
fn unlisted_server_joins_a_single_node_ensemble_and_votes_after_reconfig() {
    let mut c = formed(&[1]);
    c.join(2, &list(&[1], 0));
    c.run(LONG_MS);
    assert!(c.status(2).joining && c.status(2).serving && !c.status(2).has_vote);
    let two = reconfig(&mut c, &[2], &[]);
    assert_eq!(two.voters().count(), 2);
    assert!(!c.status(2).joining && c.status(2).has_vote);
    c.kill(2);
    c.run(LONG_MS);
    assert_eq!(c.leader(), None, "one of two");
    c.start(2);
    c.run(LONG_MS);
    assert!(c.leader().is_some() && c.status(2).has_vote);
}

#[test]
fn unlisted_observer_keeps_observing_across_reconfigs_and_restarts() {
    let mut c = formed(&[1]);
    c.outside = Role::Observer;
    c.join(5, &list(&[1], 0));
    c.run(LONG_MS);
    let observes = |c: &Cluster| {
        let five = c.status(5);
        (five.state, five.serving, five.has_vote) == (ServerState::Observing, true, false)
    };
    assert!(observes(&c), "with an empty disk");
    assert!(c.status(1).learners.iter().all(|l| l.synced && !l.voter));
    c.outside = Role::Participant;
    c.join(2, &list(&[1], 0));
    c.run(LONG_MS);
    let (conn, _) = c.connect(5, None);
    reconfig(&mut c, &[2], &[]);
    assert!(observes(&c));
    assert_eq!(c.status(5).configs.unwrap().committed.voters().count(), 2);
    c.send(5, conn, 1, create("/a", 0));
    c.run(100);
    assert_eq!(c.headers(conn), [(1, 0)], "on the same connection");
    stop(&mut c, &[1, 2]);
    c.run(LONG_MS);
    assert!(!c.status(5).serving);
    c.start(1);
    c.start(2);
    c.run(LONG_MS);
    assert!(observes(&c) && c.leader().is_some());
}

/// Servers 2 and 3 restart from disks that date from when they were a majority of three voters.
#[test]
fn removed_members_restarted_from_old_disks_do_not_elect_a_leader() {
    let mut c = formed(&[1, 2, 3]);
    let (two, three) = (c.disk(2), c.disk(3));
    let one = reconfig(&mut c, &[], &[2, 3]);
    assert_eq!(one.voters().count(), 1);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(1));
    stop(&mut c, &[1, 2, 3]);
    c.put_disk(2, two.clone());
    c.put_disk(3, three.clone());
    c.set_file(&list(&[1], one.version));
    for sid in [2, 3] {
        c.start(sid);
        assert_eq!(
            c.status(sid).history,
            HistoryState::Whole,
            "the disk is trusted"
        );
    }
    c.run(LONG_MS);
    assert_eq!(c.leader(), None, "neither elects the other");
    c.start(1);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(1));
    for sid in [2, 3] {
        assert!(c.status(sid).joining && !c.status(sid).has_vote && c.status(sid).serving);
    }

    // Both servers have old disks, and server 2 also has the old member list. It must adopt the newer config of server 3.
    stop(&mut c, &[1, 2, 3]);
    c.put_disk(2, two);
    c.put_disk(3, three);
    c.start(3);
    c.set_file(&list(&[1, 2, 3], 0));
    c.start(2);
    c.run(LONG_MS);
    assert_eq!(c.leader(), None, "the older list is not enough");
    assert!(c.status(2).joining);
}

/// Server 2 loses its disk after the config that adds it was proposed, and restarts with a member list that lacks it.
#[test]
fn server_wiped_during_the_reconfig_that_adds_it_does_not_count_toward_the_election_quorum() {
    let mut c = formed(&[1]);
    c.join(2, &list(&[1], 0));
    c.run(LONG_MS);
    let (conn, _) = c.connect(1, None);
    c.send_until(1, conn, (1, change(&[2], &[])), "1 says PROPOSAL");
    stop(&mut c, &[1, 2]);
    let two = c.disk(2);
    c.wipe(2);
    c.start(1);
    let proposed = c.status(1).configs.unwrap().proposed;
    assert!(proposed.is_some(), "from its log");
    c.set_file(&list(&[1], 0));
    let before = c.trace.len();
    c.start(2);
    c.run(LONG_MS);
    assert!(c.status(2).joining);
    let trace = c.trace[before..].join("\n");
    assert!(
        !trace.contains("Leading"),
        "it may have acknowledged something: {trace}"
    );
    c.kill(2);
    c.put_disk(2, two);
    c.start(2);
    c.run(LONG_MS);
    assert!(c.leader().is_some(), "with its disk it helps");
    assert!(c.status(2).has_vote, "and the change is carried out");
}
