//! Tests elections with empty voters, and servers whose leader lacks their committed transactions.

use zk_core::{Blocker, HistoryState, Input, PeerEvent};
use zk_wire::Sid;
use zk_wire::recovery::SetAside;

use crate::cluster::Cluster;
use crate::helpers::{THREE, found, has, start, three, write};

fn accept_loss(c: &mut Cluster, sid: i64) {
    c.deliver((Sid(sid), Input::AcceptLoss));
    c.run(10_000);
}

fn refuses(c: &Cluster, sid: i64) -> bool {
    let status = c.status(sid);
    !status.serving && matches!(status.blocker, Some(Blocker::Conflict { .. }))
}

/// A stopped ensemble in which server 1 lags, server 2 has lost its disk, and only server 3 has `/acked`.
fn last_copy_on_3() -> Cluster {
    let mut c = three();
    write(&mut c, 3, "/old");
    c.kill(1);
    write(&mut c, 3, "/acked");
    c.kill(2);
    c.kill(3);
    c.wipe(2);
    c
}

#[test]
fn last_voter_with_data_replicates_it_to_wiped_voters_once_all_voters_are_up() {
    for order in [[3, 1, 2], [1, 3, 2], [2, 3, 1]] {
        let mut c = last_copy_on_3();
        c.wipe(1);
        for sid in order {
            assert_eq!(c.leader(), None);
            start(&mut c, &[sid]);
        }
        assert!((1..=3).all(|sid| has(&mut c, sid, "/acked")), "{order:?}");
    }
}

#[test]
fn first_start_waits_for_all_voters_and_survives_a_restart_without_writes() {
    let mut c = Cluster::new(THREE);
    start(&mut c, &[1, 2]);
    let absent = vec![Sid(3)];
    assert_eq!(c.status(1).blocker, Some(Blocker::FirstStart { absent }));
    assert_eq!(c.leader(), None);
    start(&mut c, &[3]);
    c.kill(3);
    c.kill(1);
    c.kill(2);
    start(&mut c, &[1, 2]);
    write(&mut c, 1, "/first");
}

#[test]
fn server_with_data_refuses_a_newly_founded_ensemble_whatever_its_epoch_and_zxid() {
    for (own_elections, new_elections) in [(0, 0), (3, 0), (0, 3)] {
        let mut c = three();
        let restart = |c: &mut Cluster, sids: &[i64]| {
            sids.iter().for_each(|sid| c.kill(*sid));
            start(c, sids);
        };
        (0..own_elections).for_each(|_| restart(&mut c, &[1, 2, 3]));
        write(&mut c, 3, "/acked");
        (1..=3).for_each(|sid| c.kill(sid));
        (1..=2).for_each(|sid| c.wipe(sid));
        found(&mut c, &[1, 2]);
        (0..9).for_each(|n| write(&mut c, 1, &format!("/new{n}")));
        (0..new_elections).for_each(|_| restart(&mut c, &[1, 2]));
        start(&mut c, &[3]);
        assert!(refuses(&c, 3), "{own_elections}, {new_elections}");

        restart(&mut c, &[1, 2]);
        assert!(
            refuses(&c, 3) && has(&mut c, 1, "/new0"),
            "server 3 must not disturb the election"
        );

        (1..=2).for_each(|sid| c.kill(sid));
        (1..=2).for_each(|sid| c.wipe(sid));
        start(&mut c, &[1, 2]);
        assert!((1..=3).all(|sid| has(&mut c, sid, "/acked")));
    }
}

#[test]
fn ensemble_id_is_confirmed_without_an_election_once_a_quorum_is_upgraded_from_apache() {
    let mut c = Cluster::new(THREE);
    c.like_apache = vec![1, 2];
    start(&mut c, &[1, 2, 3]);
    write(&mut c, 3, "/old");
    assert_eq!((c.leader(), c.status(3).lineage), (Some(3), None));
    c.like_apache.clear();
    for sid in [1, 2] {
        c.kill(sid);
        start(&mut c, &[sid]);
    }
    let status = c.status(3);
    assert!(status.epoch.0 == 1 && status.lineage.is_some_and(|claim| claim.is_final));
    assert!((1..=2).all(|sid| c.status(sid).lineage == status.lineage));
}

#[test]
fn server_without_history_metadata_rejoins_its_own_ensemble_and_refuses_a_newly_founded_one() {
    for is_new in [false, true] {
        let mut c = three();
        write(&mut c, 3, "/acked");
        (1..=3).for_each(|sid| c.kill(sid));
        c.put_disk(3, c.disk(3).unmarked());
        if is_new {
            (1..=2).for_each(|sid| c.wipe(sid));
            found(&mut c, &[1, 2]);
        } else {
            start(&mut c, &[1, 2]);
        }
        (0..9).for_each(|n| write(&mut c, 1, &format!("/new{n}")));
        start(&mut c, &[3]);
        assert_eq!((refuses(&c, 3), c.status(3).serving), (is_new, !is_new));
    }
}

/// Returns an ensemble in which servers 1 and 2 have continued without `/acked` after `accept-loss`, and written `/since`. Server
/// 3 still has `/acked` and a higher epoch, and refuses to follow them.
fn diverged() -> Cluster {
    let mut c = three();
    write(&mut c, 3, "/old");
    c.kill(1);
    for _ in 0..4 {
        c.kill(3);
        start(&mut c, &[3]);
    }
    write(&mut c, 3, "/acked");
    (2..=3).for_each(|sid| c.kill(sid));
    c.wipe(2);
    start(&mut c, &[1, 2]);
    accept_loss(&mut c, 2);
    write(&mut c, 1, "/since");
    start(&mut c, &[3]);
    assert!(refuses(&c, 3));
    c
}

#[test]
fn accept_loss_command_keeps_the_local_history_if_the_conflicting_leader_is_gone() {
    let mut c = diverged();
    (1..=2).for_each(|sid| c.kill(sid));
    c.run(10_000);
    accept_loss(&mut c, 3);
    assert!(!c.disk(3).distrusted);
}

#[test]
fn snap_sync_archives_logged_txns_that_another_program_may_have_appended() {
    let mut c = three();
    write(&mut c, 3, "/old");
    let (marked, after) = (c.disk(1), c.peer(1).committed());
    write(&mut c, 3, "/unmarked");
    c.kill(1);
    c.put_disk(1, marked.with_log_of(c.disk(1)));
    write(&mut c, 3, "/later");
    for sid in [2, 3] {
        c.kill(sid);
        c.put_disk(sid, c.disk(sid).compacted());
    }
    start(&mut c, &[1, 2, 3]);
    assert_eq!(c.disk(1).set_aside, Some(SetAside::Tail { after }));
}

#[test]
fn snap_sync_from_apache_archives_local_data_unless_the_leader_has_a_later_txn_of_that_epoch() {
    for (has_later_write, kept) in [(true, SetAside::Nothing), (false, SetAside::State)] {
        let mut c = Cluster::new(THREE);
        c.like_apache = vec![2, 3];
        start(&mut c, &[1, 2, 3]);
        write(&mut c, 3, "/old");
        c.connect(3, None);
        c.kill(1);
        if has_later_write {
            write(&mut c, 3, "/later");
        }
        c.kill(3);
        start(&mut c, &[3]);
        write(&mut c, 3, "/next");
        // Replace both logs by snapshots, so that no leader can send a DIFF.
        for sid in [2, 3] {
            c.kill(sid);
            c.put_disk(sid, c.disk(sid).compacted());
            start(&mut c, &[sid]);
        }
        start(&mut c, &[1]);
        assert_eq!(c.disk(1).set_aside, Some(kept));
    }
}

/// Returns three running members with unrelated histories: each has first run standalone and written its own znodes.
fn three_histories() -> Cluster {
    let mut c = Cluster::new(THREE);
    c.standalone = true;
    for sid in 1..=3 {
        c.start(sid);
        (0..sid).for_each(|n| write(&mut c, sid, &format!("/of-{sid}-{n}")));
        c.kill(sid);
        c.run(1);
    }
    c.standalone = false;
    start(&mut c, &[1, 2, 3]);
    c
}

#[test]
fn voters_with_different_histories_say_so_and_keep_the_one_that_is_chosen() {
    let mut c = three_histories();
    let (others, nodes) = (vec![Sid(1), Sid(3)], 2);
    let status = c.status(2);
    assert_eq!(
        status.blocker,
        Some(Blocker::SplitHistory { others, nodes })
    );
    assert_eq!(status.election.unwrap().problem(), None);
    (2..=3).for_each(|sid| accept_loss(&mut c, sid));
    assert!((1..=3).all(|sid| has(&mut c, sid, "/of-1-0")));
    assert_eq!(c.disk(3).set_aside, Some(SetAside::State));
}

#[test]
fn loss_accepted_on_all_servers_at_once_keeps_a_history() {
    let mut c = three_histories();
    (1..=3).for_each(|sid| c.pause(sid));
    (1..=3).for_each(|sid| c.deliver((Sid(sid), Input::AcceptLoss)));
    (1..=3).for_each(|sid| c.resume(sid, |_| ()));
    c.run(10_000);
    let replies = c.events.iter().filter_map(|(_, event)| {
        let PeerEvent::LossAccepted(reply) = event else {
            return None;
        };
        Some(reply.is_ok())
    });
    let accepted: Vec<bool> = replies.collect();
    assert!(
        accepted.len() == 3 && accepted.contains(&false),
        "{accepted:?}"
    );
    assert!((1..=3).any(|sid| c.status(sid).history == HistoryState::Whole));

    (1..=3).for_each(|sid| accept_loss(&mut c, sid));
    assert!((1..=3).any(|kept| has(&mut c, 1, &format!("/of-{kept}-0"))));
}

#[test]
fn unused_history_gives_way_to_a_used_one_without_a_leader_or_a_person() {
    let mut c = Cluster::new(THREE);
    start(&mut c, &[2, 3]);
    c.connect(2, None);
    (2..=3).for_each(|sid| c.kill(sid));
    c.standalone = true;
    c.start(1);
    write(&mut c, 1, "/a");
    c.kill(1);
    c.run(1);
    c.standalone = false;
    for sids in [&[1, 2][..], &[3]] {
        start(&mut c, sids);
        c.run(30_000);
    }
    assert!((1..=3).all(|sid| has(&mut c, sid, "/a")));
}

#[test]
fn abandoned_history_does_not_win_an_election_after_a_second_accepted_loss() {
    let mut c = three_histories();
    c.kill(2);
    c.run(10_000);
    (0..2).for_each(|_| accept_loss(&mut c, 3));
    assert!(has(&mut c, 3, "/of-1-0"));
}

#[test]
fn server_to_which_no_client_has_written_follows_another_ensemble_unasked() {
    let mut c = three();
    c.connect(3, None);
    (1..=3).for_each(|sid| c.kill(sid));
    (1..=2).for_each(|sid| c.wipe(sid));
    found(&mut c, &[1, 2]);
    write(&mut c, 1, "/new");
    start(&mut c, &[3]);
    assert!(has(&mut c, 3, "/new"));
}

#[test]
fn server_without_a_quorum_names_the_voters_to_start() {
    let mut c = Cluster::new(THREE);
    start(&mut c, &[2]);
    let problem = c.status(2).election.unwrap().problem().unwrap();
    assert!(
        problem.contains("server 1 and server 3. Start"),
        "{problem}"
    );
}
