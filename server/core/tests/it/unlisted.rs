//! Tests servers that no config lists, in an ensemble that has no way to authenticate them.

use zk_core::trust::Distrust;
use zk_core::{Input, PeerEvent};
use zk_wire::{Sid, Zxid};

use crate::cluster::Cluster;
use crate::helpers::{has, start, write};
use crate::reconfig::{change, line, lines};

fn ensemble(voters: &[i64]) -> Cluster {
    let mut c = Cluster::new(&lines(voters));
    (c.admits_unlisted, c.reconfig.standalone_enabled) = (false, false);
    (c.reconfig.versions_initial_config, c.auth.skip_acl) = (true, true);
    start(&mut c, voters);
    write(&mut c, 1, "/secret");
    c
}

fn reconfigure(c: &mut Cluster, joining: Option<&str>, leaving: Option<&str>) {
    let (conn, _) = c.connect(1, None);
    c.send(1, conn, 1, change(joining, leaving, -1));
    c.run(3000);
    assert_eq!(c.headers(conn), [(1, 0)]);
}

#[test]
fn unlisted_server_gets_no_data_until_a_reconfiguration_adds_it() {
    for voters in [&[1][..], &[1, 2], &[1, 2, 3]] {
        let mut c = ensemble(voters);
        let leader = c.leader();
        c.join(4, &lines(&[voters, &[4]].concat()));
        c.run(60_000);
        assert!(!c.status(4).serving, "{voters:?}");
        assert_eq!((c.durable(4), c.leader()), (Zxid::ZERO, leader));
        let is_refusal = |event: &PeerEvent| {
            matches!(
                event,
                PeerEvent::PeerRefused {
                    sid: Sid(4),
                    reason: Distrust::Unlisted,
                    ..
                }
            )
        };
        assert!(c.events.iter().any(|(_, event)| is_refusal(event)));
        let is_told =
            |(sid, event): &(i64, _)| *sid == 4 && matches!(event, PeerEvent::Unlisted { .. });
        assert!(c.events.iter().any(is_told));

        reconfigure(&mut c, Some(&line(4)), None);
        assert!(c.status(4).has_vote && has(&mut c, 4, "/secret"));
    }
}

#[test]
fn removed_server_stops_serving_and_gets_no_later_write() {
    for removed in [2, 3] {
        let mut c = ensemble(&[1, 2, 3]);
        reconfigure(&mut c, None, Some(&removed.to_string()));
        let before = c.durable(removed);
        write(&mut c, 1, "/later");
        assert!(!c.status(removed).serving, "{removed}");
        assert_eq!(c.durable(removed), before);
    }
}

#[test]
fn new_servers_that_outnumber_the_members_never_elect_a_second_leader() {
    let mut c = Cluster::new(&lines(&[1]));
    start(&mut c, &[1]);
    write(&mut c, 1, "/kept");
    (2..=3).for_each(|sid| c.join(sid, &lines(&[1, 2, 3])));
    c.run(10_000);
    (2..=3).for_each(|sid| c.deliver((Sid(sid), Input::AcceptLoss)));
    c.run(10_000);
    for status in [2, 3].map(|sid| c.status(sid)) {
        assert_eq!((status.serving, status.blocker), (false, None));
        let problem = status.election.unwrap().problem().unwrap();
        assert!(problem.contains("quorate members add"), "{problem}");
    }
}

#[test]
fn ensemble_serves_again_if_the_second_voter_fails_before_it_is_synchronized() {
    for restarts_leader in [false, true] {
        let mut c = ensemble(&[1]);
        c.join(4, &lines(&[1, 4]));
        c.run(3000);
        c.hang_disk(4);
        let (conn, _) = c.connect(1, None);
        c.send(1, conn, 1, change(Some(&line(4)), None, -1));
        c.run(500);
        c.kill(4);
        if restarts_leader {
            c.kill(1);
            c.start(1);
        }
        c.run(3000);
        write(&mut c, 1, "/alone");
    }
}
