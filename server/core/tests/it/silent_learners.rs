//! Tests when the leader expires the session of a client whose server has stopped answering pings.

use zk_core::{Input, LinkId};
use zk_wire::client::OpCode;
use zk_wire::quorum::{ForwardedRequest, LearnerInfo, Packet};
use zk_wire::{SessionId, Xid, Zxid};

use crate::helpers::THREE;
use crate::scripted::{ScriptedServer, Setup, TICK_MS, apache, info, process};

const SESSION: SessionId = SessionId(0x77);
const TIMEOUT_MS: i32 = 2000;
const SYNC_LIMIT: u64 = 5;

/// Returns a leader whose learner has been silent for four ticks, which is twice the timeout of its session.
fn after_silence(learner: LearnerInfo) -> (ScriptedServer, LinkId) {
    let mut setup = Setup::new(3, THREE);
    setup.config.sync_limit = SYNC_LIMIT;
    let mut s = setup.start();
    let links = s.lead(&[learner, info(2)]);
    s.run(TICK_MS);
    let create = ForwardedRequest {
        session: SESSION,
        xid: Xid(0),
        op: OpCode::CreateSession.to_wire(),
        body: bytes::Bytes::copy_from_slice(&TIMEOUT_MS.to_be_bytes()),
        auth: Vec::new(),
    };
    s.receive(links[0], Packet::Request(create));
    s.ack(&links);
    s.mute.push(links[0]);
    s.run(4 * TICK_MS);
    (s, links[0])
}

fn report(touched: Vec<(SessionId, i32)>) -> Packet {
    let zxid = Zxid::ZERO;
    Packet::PingReply { zxid, touched }
}

#[test]
fn constant_delay_of_session_touch_reports_does_not_prevent_expiry() {
    let (mut s, _) = after_silence(apache(1));
    s.mute.clear();
    s.run(5 * TICK_MS);
    assert_eq!(s.reported("SessionExpired"), 1);
}

#[test]
fn a_session_on_a_silent_apache_learner_lasts_until_the_learner_has_timed_out() {
    let (mut s, link) = after_silence(apache(1));
    s.run((2 * SYNC_LIMIT - 4) * TICK_MS);
    assert!(s.closed.iter().any(|(closed, _)| *closed == link));
    assert_eq!(s.reported("SessionExpired"), 0);
    s.run(2 * TICK_MS);
    assert_eq!(s.reported("SessionExpired"), 1);
}

#[test]
fn session_expires_only_if_the_delayed_touch_reports_omit_it() {
    for (touched, expired) in [(vec![(SESSION, TIMEOUT_MS)], 0), (vec![], 1)] {
        let (mut s, link) = after_silence(apache(1));
        s.receive(link, report(vec![]));
        s.run(TICK_MS);
        assert_eq!(
            s.reported("SessionExpired"),
            0,
            "one report covers only half a tick"
        );
        s.receive(link, report(touched));
        for _ in 0..8 {
            s.receive(link, report(vec![]));
        }
        s.run(TICK_MS);
        assert_eq!(s.reported("SessionExpired"), expired);
    }
}

#[test]
fn expiry_does_not_wait_for_a_learner_that_closed_its_link() {
    let (mut s, link) = after_silence(apache(1));
    s.give(Input::LinkClosed { link });
    s.run(TICK_MS / 2);
    assert_eq!(s.reported("SessionExpired"), 1);
}

#[test]
fn session_expiry_does_not_wait_for_a_silent_learner_that_uses_session_leases() {
    let (s, _) = after_silence(process(1, 7));
    assert_eq!(s.reported("SessionExpired"), 1);
}
