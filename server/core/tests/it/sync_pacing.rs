//! Tests that the leader throttles client writes so that a learner's repeated synchronization can finish, and that the throttling
//! is limited in time.

use zk_core::{ConnId, LinkId};
use zk_wire::Zxid;
use zk_wire::client::Request;

use crate::helpers::{THREE, create};
use crate::scripted::{SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, info};

const QUEUE_BYTES: u64 = 8 << 20;
const WRITE_BYTES: u64 = 100_000;
const WINDOW_MS: u64 = SYNC_LIMIT * TICK_MS;
const DELAY_MAX_MS: u64 = TICK_MS / 4;
const STEP_MS: u64 = 10;

/// A leader with one follower, and a client that writes once per step unless its last write is unanswered.
struct Load {
    leader: ScriptedServer,
    follower: Vec<LinkId>,
    conn: ConnId,
    sent: i32,
    is_waiting: bool,
}

impl Load {
    fn start() -> Self {
        let mut setup = Setup::new(3, THREE);
        setup.config.limits.disk_backlog_bytes = QUEUE_BYTES;
        setup.config.session_timeout_min_ms = (8 * DELAY_MAX_MS).try_into().unwrap();
        let mut leader = setup.start();
        let follower = leader.lead(&[info(1)]);
        let conn = leader.client();
        leader.ack(&follower);
        let mut load = Self {
            leader,
            follower,
            conn,
            sent: 1,
            is_waiting: false,
        };
        load.leader.asks(conn, 1, create("/a", 0));
        load.leader.ack(&load.follower);
        assert_eq!(load.leader.answers(conn), [(1, 0)]);
        load
    }

    /// Begins a synchronization of server 2, which then stays silent.
    fn join(&mut self) -> LinkId {
        let link = self.leader.connect_followers(&[info(2)], Zxid::ZERO)[0];
        self.leader.mute.extend([link]);
        link
    }

    fn rejoin(&mut self, old: LinkId) -> LinkId {
        self.leader.close_link(old);
        self.join()
    }

    fn write(&mut self) {
        self.sent += 1;
        let request = Request::SetData {
            path: "/a".into(),
            data: Some(vec![0; WRITE_BYTES.try_into().unwrap()].into()),
            version: -1,
        };
        self.leader.asks(self.conn, self.sent, request);
    }

    /// Runs the client for `ms`, and returns the number of writes that succeeded.
    fn writes_in(&mut self, ms: u64) -> u64 {
        let mut count = 0;
        for _ in 0..ms / STEP_MS {
            if !self.is_waiting {
                self.write();
            }
            self.leader.run(STEP_MS);
            self.leader.ack(&self.follower);
            self.is_waiting = self.leader.answers(self.conn) != [(self.sent, 0)];
            count += u64::from(!self.is_waiting);
        }
        count
    }

    fn is_paced(&mut self) -> bool {
        self.writes_in(20 * STEP_MS) < 20
    }
}

#[test]
fn writes_during_a_repeated_sync_fit_into_the_queues() {
    let mut load = Load::start();
    let first = load.join();
    assert!(load.writes_in(WINDOW_MS / 2) * WRITE_BYTES > QUEUE_BYTES);
    load.rejoin(first);
    let bytes = load.writes_in(WINDOW_MS) * WRITE_BYTES;
    assert!((QUEUE_BYTES / 4..QUEUE_BYTES).contains(&bytes), "{bytes}");
}

#[test]
fn pacing_ends_when_the_learner_disconnects_or_catches_up() {
    let mut load = Load::start();
    let first = load.join();
    let second = load.rejoin(first);
    assert!(load.is_paced());
    load.leader.close_link(second);
    assert!(!load.is_paced());

    let third = load.join();
    assert!(load.is_paced());
    load.leader.mute.clear();
    load.leader.finish_sync(&[third]);
    load.writes_in(TICK_MS / 2);
    assert!(!load.is_paced());
    load.rejoin(third);
    assert!(!load.is_paced(), "this is a first attempt again");
}

#[test]
fn stuck_learner_slows_writes_for_one_window_in_four() {
    let mut load = Load::start();
    let mut link = load.join();
    let paced = [(); 5].map(|()| {
        link = load.rejoin(link);
        let is_paced = load.is_paced();
        load.leader.run(WINDOW_MS / 2);
        load.writes_in(STEP_MS);
        load.leader.run(WINDOW_MS / 2);
        assert!(!load.is_paced());
        is_paced
    });
    assert_eq!(paced, [true, false, false, false, true]);
}

#[test]
fn burst_of_writes_waits_for_an_eighth_of_the_shortest_session_timeout() {
    let mut load = Load::start();
    let first = load.join();
    load.rejoin(first);
    (0..30).for_each(|_| load.write());
    let mut replies_in = |ms| {
        load.leader.run(ms);
        load.leader.ack(&load.follower);
        load.leader.answers(load.conn).len()
    };
    let early = replies_in(DELAY_MAX_MS - STEP_MS);
    assert!(early < 10, "{early}");
    assert_eq!(early + replies_in(3 * STEP_MS), 30);
}
