//! Tests a leader's in-flight proposals: their outcome after a leader or epoch change, and how the status reports them.

use zk_core::Mono;
use zk_core::report::SessionReport;
use zk_core::status::LearnerStatus;
use zk_wire::client::Request;
use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::{Epoch, Sid, Zxid};

use crate::helpers::{THREE, create, exists, three};
use crate::scripted::{SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, info, process, z};

#[test]
fn uncommitted_proposal_is_committed_when_its_leader_is_reelected() {
    let mut c = three();
    let (conn, _) = c.connect(3, None);
    c.kill(1);
    c.kill(2);
    c.send(3, conn, 1, create("/a", 0));
    assert_eq!(c.headers(conn), []);
    c.leave(3, conn);
    c.run(3000);
    assert_eq!(c.leader(), None);
    c.start(1);
    c.run(3000);
    assert_eq!(c.leader(), Some(3), "it has most");
    let (conn, _) = c.connect(1, None);
    c.send(1, conn, 1, exists("/a", false));
    assert_eq!(c.headers(conn), [(1, 0)]);
}

/// A quorum still knows every session reconnect of the last epoch that served clients. That proves that the client's session has
/// not moved to another server.
#[test]
fn idle_client_keeps_its_connection_across_an_epoch_that_never_served() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(1)]);
    let client = s.client();
    s.ack(&links);
    s.run(6000);
    s.close_link(links[0]);
    s.run(1000);
    let rejoins = |s: &mut ScriptedServer| {
        // After a failed attempt to lead, the server holds back its vote to let the others elect a leader first. So they vote
        // twice.
        s.all_agree();
        s.run(1000);
        s.all_agree();
        let link = s.accept_link();
        s.receive(link, Packet::FollowerInfo(process(1, 1)));
        let complete_since = Some(Epoch(1));
        s.receive(
            link,
            Packet::Sessions(SessionPacket::MovesEnd { complete_since }),
        );
        s.ack_epoch(link, s.peer.status().zxid_logged);
        link
    };
    let silent = rejoins(&mut s);
    s.mute.push(silent);
    assert_eq!(
        (s.peer.status().epoch.0, s.peer.status().serving),
        (2, false)
    );
    // Nobody acknowledges NEWLEADER within initLimit.
    s.run(5000);
    let link = rejoins(&mut s);
    s.finish_sync(&[link]);
    assert_eq!(s.peer.status().epoch.0, 3);
    s.answers(client);
    s.asks(client, 1, exists("/", false));
    assert_eq!(s.answers(client), [(1, 0)]);
}

/// A standalone server needs no election to start the new epoch.
#[test]
fn standalone_server_starts_a_new_epoch_on_zxid_counter_overflow() {
    let mut setup = Setup::new(1, THREE);
    setup.config.membership = None;
    setup.log = vec![z(1, u32::MAX)];
    let mut s = setup.start();
    let client = s.client();
    s.asks(client, 1, create("/a", 0));
    assert_eq!(s.answers(client), [(1, 0)]);
    assert_eq!(s.peer.status().zxid_applied, z(2, 2));
    assert_eq!(s.reported("RoleLost"), 0);
}

fn learner(s: &ScriptedServer, sid: i64) -> LearnerStatus {
    let mut learners = s.peer.status().learners.into_iter();
    learners.find(|l| l.sid == Sid(sid)).unwrap()
}

#[test]
fn leader_status_reports_outstanding_proposals_pending_syncs_and_learner_lag() {
    let text = format!(
        "{THREE}\nserver.4=d:2888:3888\nserver.5=e:2888:3888\nserver.6=f:2888:3888:observer"
    );
    let mut s = Setup::new(3, &text).start();
    let links = s.lead(&[info(1), info(2), info(4)]);
    let observer = s.accept_link();
    s.receive(observer, Packet::ObserverInfo(info(6)));
    s.ack_epoch(observer, Zxid::ZERO);
    s.finish_sync(&[observer]);
    let client = s.client();
    s.ack(&links);
    s.now_ms = 100;
    for xid in 1..=3 {
        s.asks(client, xid, create(&format!("/n{xid}"), 0));
    }
    for xid in [4, 5] {
        let path = Some("/".to_owned());
        s.asks(client, xid, Request::Sync { path });
    }
    s.receive(links[0], Packet::Ack(z(1, 2)));
    let under_way = |s: &ScriptedServer| {
        let status = s.peer.status();
        let counts = (status.proposals_outstanding, status.pending_syncs);
        (status.zxid_committed, counts)
    };
    assert_eq!(under_way(&s), (z(1, 1), (3, 2)));
    let lags = [1, 2, 6].map(|sid| {
        let learner = learner(&s, sid);
        (learner.lag, learner.lag_txns, learner.waits_since)
    });
    let since = Some(Mono::from_ms(100));
    assert_eq!(lags, [(2, 2, since), (3, 3, since), (0, 0, None)]);

    s.receive(links[1], Packet::Ack(z(1, 2)));
    assert_eq!(
        under_way(&s),
        (z(1, 2), (2, 2)),
        "syncs wait for all before them"
    );
    s.now_ms = 200;
    s.connect_followers(&[info(5)], Zxid::ZERO);
    let joins = learner(&s, 5);
    assert_eq!(
        (joins.synced, joins.waits_since),
        (false, Some(Mono::from_ms(200)))
    );
    s.ack(&links);
    assert_eq!(under_way(&s), (z(1, 4), (0, 0)));
    assert_eq!(s.answers(client), [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)]);
}

#[test]
fn follower_lag_start_time_is_accurate_to_a_32nd_of_sync_limit() {
    const STEP_MS: u64 = 20;
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(1), info(2)]);
    let client = s.client();
    s.ack(&links);
    for n in 1..=95 {
        s.now_ms = n * STEP_MS;
        s.asks(
            client,
            i32::try_from(n).unwrap(),
            create(&format!("/n{n}"), 0),
        );
    }
    // The `createSession` was the first transaction, so this acknowledges the first 70 creates.
    s.receive(links[0], Packet::Ack(z(1, 71)));
    let oldest = Mono::from_ms(71 * STEP_MS);
    let since = learner(&s, 1).waits_since.unwrap();
    let precision_ms = SYNC_LIMIT * TICK_MS / 32;
    assert!(
        since >= oldest && since <= oldest.plus(precision_ms),
        "{since:?}"
    );
}

#[test]
fn leader_session_report_lists_sessions_by_expiry_deadline() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[info(1)]);
    s.client();
    s.ack(&links);
    let sessions: Vec<_> = s
        .peer
        .database()
        .sessions()
        .map(|(session, _)| session)
        .collect();
    assert_eq!(sessions.len(), 1);
    let SessionReport::ByDeadline(buckets) = s.peer.session_report() else {
        panic!("it knows")
    };
    let [(at, ending)] = buckets.as_slice() else {
        panic!("{buckets:?}")
    };
    assert_eq!(*ending, sessions);
    let (timeout_ms, bucket_ms) = (20_000, TICK_MS);
    assert!(
        (timeout_ms..=timeout_ms + bucket_ms).contains(&at.as_ms()),
        "{at:?}"
    );
}

#[test]
fn epoch_rolls_over_at_the_configured_zxid_counter() {
    let mut setup = Setup::new(3, THREE);
    setup.config.roll_over_at = 3;
    let mut s = setup.start();
    let links = s.lead(&[info(1), info(2)]);
    let client = s.client();
    for (counter, over) in [(1, 0), (2, 0), (3, 1)] {
        s.ack(&links);
        assert_eq!(s.peer.status().zxid_applied, z(1, counter));
        assert_eq!(s.reported("Transferred { to: Sid(3) }"), over, "{counter}");
        s.asks(client, 1, create("/a", 0));
    }
}
