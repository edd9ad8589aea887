//! Tests the status and log events that servers report about elections and learner synchronization.

use zk_core::Mono;
use zk_core::status::Synchronization;

use crate::cluster::Cluster;
use crate::helpers::{THREE, create, three};

#[test]
fn server_without_a_quorum_reports_unreachable_voters_with_backoff() {
    let mut c = Cluster::new(THREE);
    c.start(1);
    c.run(31_000);
    let reports: Vec<&str> = c.trace.iter().map(String::as_str).collect();
    let reports = reports.into_iter().filter(|line| line.contains("elected"));
    let expected = [2, 6, 14, 30].map(|s| format!("nobody is elected at 1 after {s} s"));
    assert_eq!(reports.collect::<Vec<_>>(), expected);
    let election = c.status(1).election.unwrap();
    let now = Mono::from_ms(31_000);
    let voters = election.voters.iter();
    let seen: Vec<_> = voters
        .map(|v| {
            let vote = v.vote.and_then(|vote| vote.leader);
            (v.sid.0, vote.map(|sid| sid.0), v.unreachable_ms(now))
        })
        .collect();
    let away = Some(31_000);
    assert_eq!(seen, [(1, None, None), (2, None, away), (3, None, away)]);
}

#[test]
fn leader_that_lost_its_quorum_reports_time_since_last_contact_per_voter() {
    let mut c = three();
    for sid in [1, 2] {
        c.pause(sid);
    }
    c.run(10_000);
    let election = c.status(3).election.unwrap();
    let silent: Vec<u64> = election
        .voters
        .iter()
        .filter_map(|v| v.unreachable_ms(Mono::from_ms(13_000)))
        .collect();
    assert_eq!(silent.len(), 2);
    assert!(
        silent.iter().all(|ms| (10_000..11_000).contains(ms)),
        "{silent:?}"
    );
}

#[test]
fn leader_status_reports_sync_method_and_size_per_learner() {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    c.send(3, conn, 1, create("/n1", 0));
    c.kill(1);
    for xid in 2..=5 {
        c.send(3, conn, xid, create(&format!("/n{xid}"), 0));
    }
    c.start(1);
    c.run(1000);
    let learners = c.status(3).learners;
    let sync = |sid| {
        let learner = learners.iter().find(|l| l.sid.0 == sid);
        learner.and_then(|l| l.sync).unwrap()
    };
    let Synchronization {
        method: how,
        txns,
        bytes,
    } = sync(1);
    assert_eq!((how, txns), ("DIFF", 4));
    assert!(bytes > 100, "{bytes}");
    assert_eq!(sync(2).txns, 0);
}
