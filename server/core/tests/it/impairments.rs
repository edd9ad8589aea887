//! Tests when a serving server reports that new clients should avoid it.

use zk_core::LinkId;
use zk_core::status::Impairment;
use zk_wire::Zxid;
use zk_wire::quorum::{Heartbeat, Packet};

use crate::cluster::Cluster;
use crate::helpers::{THREE, create};
use crate::learner::{new_leader, says, start_learner};
use crate::scripted::{ScriptedServer, Setup, no_change, z};

fn members() -> String {
    format!("{THREE}\nserver.4=d:2888:3888:observer")
}

/// A serving observer whose sessions last at most 20 s.
fn observer(local_sessions: bool) -> (ScriptedServer, LinkId) {
    let mut setup = Setup::new(4, &members());
    setup.config.session_timeout_max_ms = 20_000;
    setup.config.session_modes.local = local_sessions;
    let (mut s, link) = start_learner(setup, 1);
    says(
        &mut s,
        link,
        [Packet::Diff(Zxid::ZERO), new_leader(1), Packet::UpToDate],
    );
    (s, link)
}

/// Delivers a transaction and a heartbeat each second. Given the observer's time when they arrive, `clocks` returns the leader's
/// monotonic time and wall time when it sent them.
fn stream(
    (s, link): &mut (ScriptedServer, LinkId),
    seconds: u64,
    clocks: impl Fn(u64) -> (u64, u64),
) -> Option<Impairment> {
    for _ in 0..seconds {
        s.run(1000);
        let (stamp, wall_ms) = clocks(s.now_ms);
        let zxid = z(1, s.peer.status().zxid_applied.counter() + 1);
        let mut txn = no_change(zxid).txn;
        txn.header.time_ms = 1_000_000 + wall_ms.cast_signed();
        let beat = Heartbeat {
            stamp,
            interval_ms: 1000,
            timeout_ms: 2000,
        };
        let txn = txn.encode();
        says(
            s,
            *link,
            [Packet::Inform { zxid, txn }, Packet::Heartbeat(beat)],
        );
    }
    let status = s.peer.status();
    assert!(status.serving);
    status.impairment
}

fn half_speed(now_ms: u64) -> (u64, u64) {
    (777_000 + now_ms / 2, now_ms / 2)
}

#[test]
fn learner_reports_degraded_health_while_its_lag_exceeds_the_maximum_session_timeout() {
    let mut o = observer(false);
    assert_eq!(stream(&mut o, 41, half_speed), None);
    let behind = Impairment::Behind { delay_ms: 20_500 };
    assert_eq!(stream(&mut o, 1, half_speed), Some(behind));
    assert_eq!(stream(&mut o, 1, |now| (777_000 + now, now)), None);
}

#[test]
fn lagging_learner_does_not_report_degraded_health_if_local_sessions_are_enabled() {
    assert_eq!(stream(&mut observer(true), 200, half_speed), None);
}

#[test]
fn skewed_clock_is_not_mistaken_for_replication_delay() {
    assert_eq!(
        stream(&mut observer(false), 200, |now| (now / 2, now)),
        None
    );
    assert_eq!(stream(&mut observer(false), 200, |now| (now, 0)), None);
}

#[test]
fn server_with_a_stalled_disk_reports_degraded_health_only_as_a_voter_while_others_commit() {
    for (hung, expected) in [(&[2, 4][..], &[2][..]), (&[1, 2, 3, 4], &[])] {
        let mut c = Cluster::new(&members());
        (1..=4).for_each(|sid| c.start(sid));
        c.run(3000);
        let (conn, _) = c.connect(1, None);
        hung.iter().for_each(|sid| c.hang_disk(*sid));
        c.send(1, conn, 1, create("/a", 0));
        c.run(1500);
        assert!((1..=4).all(|sid| c.status(sid).serving));
        let impaired =
            (1..=4).filter(|sid| c.status(*sid).impairment == Some(Impairment::StalledDisk));
        assert_eq!(impaired.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn learner_that_misses_leader_heartbeats_reports_degraded_health() {
    let mut setup = Setup::new(1, THREE);
    setup.config.heartbeat_timeout_ms = 500;
    let (mut s, link) = start_learner(setup, 1);
    let beat = Packet::Heartbeat(Heartbeat {
        stamp: 1,
        interval_ms: 50,
        timeout_ms: 500,
    });
    says(
        &mut s,
        link,
        [
            Packet::Diff(Zxid::ZERO),
            new_leader(1),
            Packet::UpToDate,
            beat.clone(),
        ],
    );
    s.run(1000);
    assert_eq!(s.peer.status().impairment, Some(Impairment::SilentLeader));
    says(&mut s, link, [beat]);
    assert_eq!(s.peer.status().impairment, None);
}
