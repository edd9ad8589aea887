//! Tests recovery from the loss of a quorum: an administrator forces a membership in which one surviving server is the
//! only voter.

use zk_core::{Blocker, Input};
use zk_wire::Sid;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;

use crate::cluster::Cluster;
use crate::helpers::{create, exists, three};

/// A duration that is long enough for several elections.
const LONG_MS: u64 = 10_000;

/// A forced membership of only server 3. The epoch in its version is 1 plus 0x10000, the number of epochs that a recovery skips.
const FORCED: &str = "server.3=c:2888:3888\nversion=1000100000000";

#[track_caller]
fn ask(c: &mut Cluster, sid: i64, request: Request) -> i32 {
    let (conn, _) = c.connect(sid, None);
    c.send(sid, conn, 1, request);
    c.run(100);
    let answers = c.headers(conn);
    answers.first().expect("an answer").1
}

/// Checks that server `sid` keeps its data and reports a conflict with the recovered history. Then runs `accept-loss`, which lets
/// it give up the conflicting transactions.
#[track_caller]
fn accept_loss(c: &mut Cluster, sid: i64) {
    let (status, fork) = (c.status(sid), c.status(3).forks[0]);
    let Some(Blocker::Conflict { forked, .. }) = status.blocker else {
        panic!("{status:?}");
    };
    assert_eq!((forked, status.serving), (Some(fork.at), false));
    assert!(c.durable(sid) > fork.at);
    c.deliver((Sid(sid), Input::AcceptLoss));
    c.run(LONG_MS);
}

/// Returns a stopped ensemble in which only server 3 has `/tail`, and servers 1 and 2 have written `/b` in epoch 2.
fn with_uncommitted_tail() -> Cluster {
    let mut c = three();
    assert_eq!(ask(&mut c, 1, create("/a", 0)), 0);
    let (conn, _) = c.connect(3, None);
    c.pause(1);
    c.pause(2);
    c.send(3, conn, 1, create("/tail", 0));
    c.power_fails(&[3]);
    for sid in [1, 2] {
        c.resume(sid, |waiting| {
            waiting.retain(|input| matches!(input, Input::LinkClosed { .. }));
        });
    }
    c.run(LONG_MS);
    assert_eq!((c.leader(), c.status(2).epoch.0), (Some(2), 2));
    assert_eq!(ask(&mut c, 1, create("/b", 0)), 0);
    c.power_fails(&[1, 2]);
    c
}

#[test]
fn ensemble_continues_from_the_survivors_history_after_forced_recovery() {
    let mut c = with_uncommitted_tail();
    c.auth.skip_acl = true;
    c.set_file(FORCED);
    c.start(3);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(3));
    assert!(c.status(3).epoch.0 > 0x1_0001, "later than the config");
    assert_eq!(ask(&mut c, 3, create("/c", 0)), 0);

    for sid in [1, 2] {
        c.start(sid);
        c.run(LONG_MS);
        accept_loss(&mut c, sid);
    }
    assert_eq!(c.leader(), Some(3));
    for sid in [1, 2, 3] {
        assert!(c.status(sid).serving, "server {sid}");
        assert_eq!(c.status(sid).digest, c.status(3).digest, "server {sid}");
        let found = ["/a", "/tail", "/b", "/c"].map(|path| ask(&mut c, sid, exists(path, false)));
        assert_eq!(found, [0, 0, -101, 0], "server {sid}");
    }

    // Reconfiguration works again after the recovery, and all servers restart with the resulting config.
    for line in ["server.1=a:2888:3888;2181", "server.2=b:2888:3888;2181"] {
        let change = ReconfigRequest {
            joining: Some(line.to_owned()),
            leaving: None,
            new_members: None,
            from_config: -1,
        };
        assert_eq!(ask(&mut c, 3, Request::Reconfig(change)), 0);
    }
    c.power_fails(&[1, 2, 3]);
    for sid in [1, 2] {
        c.start(sid);
    }
    c.run(LONG_MS);
    assert!(c.leader().is_some(), "two of three");
    assert_eq!(ask(&mut c, 1, exists("/c", false)), 0);
}

#[test]
fn stale_looking_member_adopts_the_forced_config_from_the_leader() {
    let mut c = with_uncommitted_tail();
    let before = c.disk(1);
    c.start(1);
    c.run(LONG_MS);
    assert_eq!(c.leader(), None);
    c.set_file(FORCED);
    c.start(3);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(3));
    accept_loss(&mut c, 1);
    assert!(c.status(1).serving && !c.status(1).has_vote);
    assert_eq!(c.status(1).digest, c.status(3).digest);
    // Even with its old disk and the old member list, server 1 must not win the election with its longer history.
    c.power_fails(&[1]);
    c.put_disk(1, before);
    c.set_file("server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888");
    c.start(1);
    c.run(LONG_MS);
    assert_eq!(c.leader(), Some(3));
    accept_loss(&mut c, 1);
    assert_eq!(ask(&mut c, 1, exists("/b", false)), -101);
}

/// Returns a stopped ensemble in which server 3 took part in the bootstrap, but has missed every transaction.
fn survivor_without_transactions() -> Cluster {
    let mut c = three();
    c.transfer(3, Some(2));
    c.run(LONG_MS);
    c.kill(3);
    assert_eq!(ask(&mut c, 1, create("/a", 0)), 0);
    c.power_fails(&[1, 2]);
    c.set_file(FORCED);
    c
}

#[test]
fn member_with_data_refuses_to_follow_a_force_recovered_server_whose_disk_was_wiped() {
    let mut c = survivor_without_transactions();
    c.wipe(3);
    for sid in [3, 1] {
        c.start(sid);
        c.run(LONG_MS);
    }
    assert!(matches!(
        c.status(1).blocker,
        Some(Blocker::Conflict { .. })
    ));
    assert_eq!(c.durable(1), c.durable(2));
}

#[test]
fn only_a_session_that_has_seen_a_lost_transaction_expires() {
    let mut c = three();
    let [(_, reader), (conn, holder)] = [1, 1].map(|sid| c.connect(sid, None));
    c.run(100);
    let shared = c.status(3).zxid_applied;
    c.kill(3);
    c.run(3_000);
    c.send(1, conn, 1, create("/lock", 1));
    c.run(100);
    let lost = c.status(1).zxid_applied;
    assert!(lost > shared);
    c.power_fails(&[1, 2]);
    c.set_file(FORCED);
    c.start(3);
    c.run(1_000);
    for (session, seen, survives) in [(holder, lost, false), (reader, shared, true)] {
        c.last_zxid_seen = seen;
        let (_, response) = c.connect(3, Some(&session));
        assert_eq!(response.timeout_ms > 0, survives, "{seen}");
    }
}

#[test]
fn member_ahead_of_the_recovered_server_rejoins_only_after_accept_loss_and_one_behind_at_once() {
    let mut c = three();
    assert_eq!(ask(&mut c, 1, create("/a", 0)), 0);
    let (conn, _) = c.connect(3, None);
    c.run(100);
    c.kill(2);
    let survivor = c.disk(3);
    c.send(3, conn, 1, create("/tail", 0));
    c.run(100);
    c.power_fails(&[1, 3]);
    // Without its recorded commit point, server 1 does not know that the write is committed.
    let unmarked = c.disk(1).unmarked();
    c.put_disk(1, unmarked);
    c.put_disk(3, survivor);
    c.set_file(FORCED);
    for sid in [3, 1, 2] {
        c.start(sid);
        c.run(LONG_MS);
    }
    assert!(c.status(2).serving);
    accept_loss(&mut c, 1);
    assert!(c.status(1).serving);
}
