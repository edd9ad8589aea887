//! Tests ensembles whose observers replicate from a follower (an observer master) instead of the leader.

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{create, exists};

const OBSERVED: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n\
    server.4=d:2888:3888:observer\nserver.5=e:2888:3888:observer";

/// Starts three voters with server 3 as the leader, and two observers that replicate from follower 1.
fn observed() -> Cluster {
    let mut c = Cluster::new(OBSERVED);
    c.observer_masters = true;
    for sid in 1..=5 {
        c.start(sid);
    }
    c.run(3000);
    assert_eq!(c.leader(), Some(3));
    c
}

#[test]
fn observers_are_served_by_a_follower_and_their_clients_write() {
    let mut c = observed();
    let learners = |c: &Cluster, sid| -> Vec<i64> {
        let status = c.status(sid);
        let mut sids: Vec<i64> = status.learners.iter().map(|l| l.sid.0).collect();
        sids.sort_unstable();
        sids
    };
    assert_eq!(
        learners(&c, 3),
        [1, 2],
        "the leader has nothing to do with them"
    );
    assert_eq!(learners(&c, 1), [4, 5]);
    let [four, five] = [4, 5].map(|sid| c.connect(sid, None).0);
    c.send(5, five, 1, exists("/a", true));
    c.send(4, four, 1, create("/a", 0));
    assert_eq!(c.headers(four), [(1, 0)]);
    assert_eq!(c.headers(five), [(1, -101), (-1, 0)]);
    c.kill(1);
    c.run(3000);
    assert_eq!(learners(&c, 2), [4, 5], "another one takes them");
    let (again, _) = c.connect(4, None);
    c.send(4, again, 1, create("/b", 0));
    assert_eq!(c.headers(again), [(1, 0)]);
}

#[test]
fn stale_request_through_a_sessions_previous_observer_is_not_executed() {
    let mut c = observed();
    let (old, session) = c.connect(4, None);
    let (new, renewed) = c.connect(5, Some(&session));
    assert_eq!(renewed.session, session.session);
    c.send(4, old, 1, create("/late", 0));
    assert_eq!(c.headers(old), [], "its client is elsewhere");
    c.send(5, new, 1, exists("/late", false));
    c.send(5, new, 2, create("/a", 0));
    assert_eq!(c.headers(new), [(1, -101), (2, 0)]);
    // The session moves back to server 4, so now the writes through server 5 must have no effect.
    let (back, _) = c.connect(4, Some(&session));
    c.send(5, new, 3, create("/later", 0));
    c.send(4, back, 1, exists("/later", false));
    c.send(4, back, 2, create("/b", 0));
    assert_eq!(c.headers(back), [(1, -101), (2, 0)]);
}

#[test]
fn an_observer_that_missed_an_epoch_is_synchronized_by_a_follower() {
    let mut c = observed();
    c.kill(5);
    c.kill(3);
    c.run(3000);
    c.start(3);
    c.start(5);
    c.run(3000);
    assert!(c.status(5).serving);
    assert_eq!(c.status(5).epoch, c.status(3).epoch);
}

#[test]
fn observer_with_a_digest_mismatch_resyncs_from_its_observer_master() {
    let mut c = observed();
    c.may_differ = true;
    let (conn, _) = c.connect(2, None);
    c.send(2, conn, 1, create("/as-it-was-written", 0));
    c.kill(4);
    c.change_log(4, b"/as-it-was-written", b"/as-nobody-knows-i");
    c.start(4);
    c.run(3000);
    assert_ne!(c.status(4).digest, c.status(1).digest);
    c.send(2, conn, 2, create("/b", 0));
    c.run(3000);
    assert!(
        c.trace
            .iter()
            .any(|line| line.contains("1: Outvoted { sid: Sid(4) }"))
    );
    assert!(
        !c.trace
            .iter()
            .any(|line| line.contains("Outvoted { sid: Sid(5) }"))
    );
    assert!(c.status(4).serving);
    assert_eq!(c.status(4).digest, c.status(1).digest);
    let (reader, _) = c.connect(4, None);
    c.send(4, reader, 1, exists("/as-it-was-written", false));
    assert_eq!(c.headers(reader), [(1, 0)]);
}

#[test]
fn follower_closes_the_connection_of_a_session_that_moved_to_its_observer() {
    let mut c = observed();
    let (old, session) = c.connect(1, None);
    let (new, renewed) = c.connect(4, Some(&session));
    assert_eq!(renewed.session, session.session);
    assert_eq!(
        c.take(old),
        [ClientEvent::Closed(
            "the session continued on another server"
        )]
    );
    c.send(1, old, 1, create("/late", 0));
    c.send(4, new, 1, exists("/late", false));
    assert_eq!(c.headers(new), [(1, -101)]);
}
