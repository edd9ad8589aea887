//! Tests slow synchronizations: they time out only if they stop making progress, and the number of concurrent snapshots is
//! limited.

use zk_core::LinkId;
use zk_wire::Zxid;
use zk_wire::quorum::{LearnerInfo, Packet};

use crate::helpers::THREE;
use crate::scripted::{INIT_LIMIT, SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, info, process, z};

const TIMEOUT_TICKS: u64 = INIT_LIMIT + SYNC_LIMIT + 1;

fn current(sid: i64) -> LearnerInfo {
    LearnerInfo {
        supports_heartbeats: true,
        ..process(sid, 1)
    }
}

fn report_progress(s: &mut ScriptedServer, link: LinkId, ticks: u64) {
    s.mute.extend([link]);
    for _ in 0..ticks {
        s.run(TICK_MS);
        s.receive(
            link,
            Packet::PingReply {
                zxid: Zxid::ZERO,
                touched: Vec::new(),
            },
        );
    }
}

#[test]
fn learner_sync_times_out_only_when_it_stops_making_progress() {
    let mut s = Setup::new(3, THREE).start();
    s.all_agree();
    let link = s.connect_followers(&[current(1)], Zxid::ZERO)[0];
    report_progress(&mut s, link, 3 * TIMEOUT_TICKS);
    assert!(!s.has_closed(link));
    s.run(TIMEOUT_TICKS * TICK_MS);
    assert!(s.has_closed(link));
}

#[test]
fn a_follower_may_lag_by_more_than_the_sync_limit_while_it_makes_progress() {
    let mut s = Setup::new(3, THREE).start();
    let link = s.lead(&[current(1)])[0];
    for _ in 0..10 {
        s.client();
    }
    report_progress(&mut s, link, 3 * SYNC_LIMIT);
    s.mute.clear();
    for counter in 1..=10 {
        s.receive(link, Packet::Ack(z(1, counter)));
        s.client();
        s.run(TICK_MS);
    }
    assert!(!s.has_closed(link));
    s.run(SYNC_LIMIT * TICK_MS);
    assert!(s.has_closed(link));
}

#[test]
fn concurrent_snap_sync_limit_delays_an_observer_but_not_a_voter() {
    let mut setup = Setup::new(3, THREE);
    setup.config.history.concurrent_snapshots = 1;
    setup.config.history.len = 1;
    let mut s = setup.start();
    let follower = s.lead(&[info(1)]);
    for _ in 0..3 {
        s.client();
        s.ack(&follower);
    }
    let links = [
        Packet::ObserverInfo(info(4)),
        Packet::ObserverInfo(info(5)),
        Packet::FollowerInfo(info(2)),
    ]
    .map(|first| {
        let link = s.accept_link();
        s.receive(link, first);
        s.ack_epoch(link, Zxid::ZERO);
        link
    });
    let has_history = |s: &mut ScriptedServer, link| {
        s.take_sent(link)
            .iter()
            .any(|p| matches!(p, Packet::NewLeader { .. }))
    };
    assert_eq!(
        links.map(|link| has_history(&mut s, link)),
        [true, false, true]
    );
    s.receive(links[0], Packet::Ack(z(1, 0)));
    s.close_link(links[2]);
    s.run(200);
    assert!(has_history(&mut s, links[1]));
}

#[test]
fn leader_steps_down_if_its_followers_only_keep_reconnecting_without_a_promise() {
    let mut s = Setup::new(3, THREE).start();
    s.all_agree();
    for _ in 0..2 * INIT_LIMIT {
        let link = s.accept_link();
        s.receive(link, Packet::FollowerInfo(current(1)));
        s.run(TICK_MS);
        s.close_link(link);
    }
    assert_eq!(s.reported("RoleLost"), 1);
}
